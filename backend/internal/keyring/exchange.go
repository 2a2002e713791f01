// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// The holder of a key can exchange it for the version that takes its place. If there is none, a
// new one is offered: it is pending until it is first used, and until then the active version and
// the schedule stay as they are. A rotation or a rollback supersedes it like the active version.
// The holder of one version can so get the later ones, too: what a version was exchanged for is
// stored, and ends with it if it has leaked.

const (
	// UntilUsed is the ActivationDelay of a version that becomes active when it is first used.
	UntilUsed = secondaryTime
	// MaxHandedTo is how many networks a version remembers.
	MaxHandedTo = 16
)

// InExchangeFor returns the number of the version that the holder of an accepted version gets for
// it: the active one, or the pending one that was made for a holder. It is 0 if a new one is to be
// made, with Rotate. A version whose overlap is over is refused (ErrFinal). So is the active one
// while another is pending (ErrPendingExists) or in its overlap (ErrWindowFull). The texts of
// these errors are for the holder, and do not name the key.
func (k *Key) InExchangeFor(number int, now time.Time) (int, error) {
	now = k.Now(now)
	v, _ := k.Version(number)
	active, ok := k.Active()
	pending, waits := k.Pending()
	switch state := v.StateAt(now); {
	case state == StatePending:
		return number, nil // it is the newest already
	case state.Ended() || !ok || !active.AcceptedAt(now) || state == StateRetiring && !now.Before(v.OverlapEnds):
		return 0, refuse(ErrFinal, "the overlap of this API key is over")
	case number != active.Number:
		return active.Number, nil
	case waits && pending.Offered():
		return pending.Number, nil
	case waits:
		return 0, refuse(ErrPendingExists, "a newer API key will take the place of this one at %s: ask again then", clock.Stamp(pending.PromoteAt))
	}
	for i := range k.Versions {
		if old := &k.Versions[i]; !old.Secondary && old.StateAt(now) == StateRetiring && now.Before(old.OverlapEnds) {
			return 0, refuse(ErrWindowFull, "this API key is new: the one before it is accepted until %s, and this one can be replaced after that",
				clock.Stamp(old.OverlapEnds))
		}
	}
	return 0, nil
}

// WithExchange returns a copy of k that remembers that a holder of one version got another one for
// it, with an event. from says from where. It returns k itself if k remembers the same already, or
// if both are the same version.
func (k *Key) WithExchange(c Cause, number, got int, from string) *Key {
	v, _ := k.Version(got)
	known := slices.Contains(v.ExchangedFor, number)
	knownFrom := slices.Contains(v.HandedTo, from) || len(v.HandedTo) >= MaxHandedTo
	if number == got || known && knownFrom {
		return k
	}
	n := k.Clone()
	to := n.at(got)
	if !known {
		to.ExchangedFor = append(slices.Clone(v.ExchangedFor), number)
	}
	if !knownFrom {
		to.HandedTo = append(slices.Clone(v.HandedTo), from)
	}
	n.SetFirstRead(got, c.Now)
	n.AddEvent(c, EventKeyExchanged, number, fmt.Sprintf("for version %d, from %s", got, from))
	return n
}

// WithDoubt returns a copy of k in which a version is doubtful from now on, or k itself if that is
// recorded already.
func (k *Key) WithDoubt(number int, now time.Time) *Key {
	if v, ok := k.Version(number); !ok || !v.DoubtedTime.IsZero() {
		return k
	}
	n := k.Clone()
	n.at(number).DoubtedTime = now
	return n
}

// Doubtful reports whether a holder has got a version from a network in which the key was never
// used, and when. That holder may not be the customer.
func (k *Key) Doubtful(number int) (since time.Time, doubtful bool) {
	v, _ := k.Version(number)
	if !v.DoubtedTime.IsZero() {
		return v.DoubtedTime, true
	}
	for _, e := range k.History { // older plugins recorded only the finding
		if e.Type == EventAnomalyDetected && slices.Contains(v.ExchangedFor, e.Version) && !e.Time.Before(v.CreatedTime) &&
			strings.Contains(e.Detail, "was exchanged for a newer one") {
			return e.Time, true
		}
	}
	return time.Time{}, false
}

// ForHandover returns the version that a hand-over link delivers: the offered one unless it is
// doubtful, and otherwise the active one. A key without an active version has none.
func (k *Key) ForHandover() (Version, bool) {
	active, ok := k.Active()
	if pending, _ := k.Pending(); ok && pending.Offered() && len(pending.Sealed) > 0 {
		if _, doubtful := k.Doubtful(pending.Number); !doubtful {
			return pending, true
		}
	}
	return active, ok
}

// Offered reports whether a holder has got v in exchange for another version, and v has never been
// active. It is pending, or was superseded before it became active.
func (v *Version) Offered() bool { return len(v.HandedTo) > 0 && v.ActivatedTime.IsZero() }

// Planned returns a copy of the pending version if a rotation with a delay has made it, and not an
// exchange.
func (k *Key) Planned() (Version, bool) {
	if pending, ok := k.Pending(); ok && !pending.Offered() {
		return pending, true
	}
	return Version{}, false
}

// AwaitsUse reports whether v is pending until the holder who has asked for it first uses it. No
// rollover is under way because of such a version.
func (v *Version) AwaitsUse() bool {
	return v.State == StatePending && v.Offered() && v.FirstUsedTime.IsZero()
}

// PromoteTime returns when a pending version becomes active. It is zero if that is not known,
// because the version awaits its first use.
func (v *Version) PromoteTime() time.Time {
	if v.Offered() {
		return v.FirstUsedTime // whatever older plugins have left in PromoteAt
	}
	return v.PromoteAt
}

// SetFirstUse records the first use of a version, and reports whether that was new. A version that
// has awaited it can then become active. SetFirstUse changes k in place.
func (k *Key) SetFirstUse(c Cause, number int) bool {
	i := k.index(number)
	if i < 0 || !k.Versions[i].FirstUsedTime.IsZero() {
		return false
	}
	v := &k.Versions[i]
	if v.AwaitsUse() {
		v.PromoteAt = c.Now
	}
	v.FirstUsedTime = c.Now
	k.AddEvent(c, EventVersionFirstUsed, number, "")
	return true
}

// exchanged returns the numbers of the versions for which holders got one that is accepted or can
// be restored, directly or through others. If one of them is found in public, however late, its
// successors have to end.
func (k *Key) exchanged(now time.Time) []int {
	var numbers []int
	add := func(v *Version) {
		for _, number := range v.ExchangedFor {
			if !slices.Contains(numbers, number) {
				numbers = append(numbers, number)
			}
		}
	}
	for i := range k.Versions {
		if v := &k.Versions[i]; !v.State.Ended() || now.Before(v.RestorableUntil) {
			add(v)
		}
	}
	for i := 0; i < len(numbers); i++ {
		if index := k.index(numbers[i]); index >= 0 {
			add(&k.Versions[index])
		}
	}
	return numbers
}

// forgetExchange takes v, which is being removed, out of the chains of exchanges: a version that
// holders got for it counts as exchanged for what v was.
func (k *Key) forgetExchange(v *Version) {
	for i := range k.Versions {
		if later := &k.Versions[i]; slices.Contains(later.ExchangedFor, v.Number) {
			others := slices.DeleteFunc(slices.Clone(later.ExchangedFor), func(n int) bool { return n == v.Number })
			later.ExchangedFor = append(others, v.ExchangedFor...)
		}
	}
}

// Exposed reports whether a version has leaked, or one that holders got for it: whoever has found
// that one may have the first one, too.
func (k *Key) Exposed(number int) bool {
	return slices.ContainsFunc(k.withExchanged([]int{number}), func(n int) bool {
		v, _ := k.Version(n)
		return v.HasLeaked()
	})
}

// withExchanged returns numbers with those of the versions that holders got for one of them, or
// for one of those, in ascending order.
func (k *Key) withExchanged(numbers []int) []int {
	for i := 0; i < len(numbers); i++ {
		for j := range k.Versions {
			if v := &k.Versions[j]; slices.Contains(v.ExchangedFor, numbers[i]) && !slices.Contains(numbers, v.Number) {
				numbers = append(numbers, v.Number)
			}
		}
	}
	slices.Sort(numbers)
	return numbers
}
