// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Leak says which versions of a key have leaked, and what is to be done about them.
type Leak struct {
	// Incident is the UID of the incident. It is stored in the versions that end, and in the
	// successor.
	Incident string
	// Versions are the numbers of the versions that leaked. Nil means all that were accepted, or
	// could be restored, at some time from Opened to Since; those made later are left alone. A zero
	// Opened means Since. Clock is the wall clock's time. If the key was last changed later than
	// that, the clock has been set back since, and the time of that change takes the place of Since.
	Versions             []int
	Opened, Since, Clock time.Time
	// Digests are those of further tokens that leaked. Which versions they belong to was not
	// known when the leak was reported.
	Digests []token.Digest
	// Named is set if the incident names the key, and not only its role. Then the key gets a
	// successor also if an earlier leak has left it without an active version.
	Named bool
	// Complete says that the incident has already been through all its keys. A key without its
	// UID was then made or restored later, even if a clock that was set back gave it an
	// earlier time, and none of its versions ends.
	Complete bool
	// Overlap is how long the leaked versions are still accepted, 0 for not at all. Scopes, if
	// not nil, limit them in that time.
	Overlap time.Duration
	Scopes  []string
	// Successor, if not nil, becomes active in the same commit if the active version has leaked
	// and no pending one can take its place.
	Successor *Material
	// EndPending ends a pending version if the active one has leaked, because nobody would get
	// it. Otherwise nobody could rotate the key by hand.
	EndPending bool
}

// Leaked returns the numbers of the versions that a leak concerns: those that l describes, and each
// one that a holder has got for one of them, in use or not. Some may have ended before. Whatever ends,
// shows or protects the versions of a leak asks this function.
func (k *Key) Leaked(l Leak, now time.Time) []int {
	if _, applied := k.FindJob(l.Incident); l.Complete && !applied {
		return nil
	}
	since := l.Since
	if !l.Clock.IsZero() && k.Recorded.After(l.Clock) {
		since = k.Recorded
	}
	from := clock.NoLater(since, l.Opened)
	var numbers []int
	for i := range k.Versions {
		v := &k.Versions[i]
		wasThere := !v.CreatedTime.After(since) && v.usableAfter(from, k.Now(now))
		if l.Versions == nil && wasThere || slices.Contains(l.Versions, v.Number) || slices.ContainsFunc(l.Digests, v.Digest.Equal) {
			numbers = append(numbers, v.Number)
		}
	}
	return k.withExchanged(numbers)
}

// NeedsSuccessor reports whether l takes the active version from the client of k, or whether an
// earlier leak has done so and the key is named now.
func (k *Key) NeedsSuccessor(l Leak, now time.Time) bool {
	if k.Leased() {
		return false
	}
	now = k.Now(now)
	if active, ok := k.Active(); ok && active.AcceptedAt(now) {
		return slices.Contains(k.Leaked(l, now), active.Number)
	}
	var last Version
	for _, v := range k.Versions {
		if end := v.EndedAt(now); !end.IsZero() && !end.Before(last.EndedAt(now)) {
			last = v
		}
	}
	return l.Named && last.StateAt(now) == StateCompromised
}

// usableAfter reports whether v was accepted, or could be restored, after t, by what is known at now.
func (v *Version) usableAfter(t, now time.Time) bool {
	end := v.EndedAt(now)
	return end.IsZero() || end.After(t) || v.ForfeitedTime.After(t) || v.StateAt(now) == StateRetired && v.restorableUntil().After(t)
}

// HasLeaked reports whether v has ended as compromised, or does so after an overlap.
func (v *Version) HasLeaked() bool { return v.EndsCompromised || v.State == StateCompromised }

// Secondary returns the versions that were imported beside another one and have not leaked, and whose
// overlap has begun with the successor that the incident of m has made. end is that of the overlap.
func (k *Key) Secondary(m AppliedJob) (numbers []int, end time.Time) {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.Secondary && !v.HasLeaked() && m.Version > 0 && v.SupersededBy == m.Version {
			numbers, end = append(numbers, v.Number), clock.Later(end, v.OverlapEnds)
		}
	}
	return numbers, end
}

// voidHandover makes the hand-over code of k useless if it would deliver the successor of v, which is
// about to end as leaked: the code may have leaked with v. If another version is active, the code
// stays valid, because it may have just been sent to the right person.
func (k *Key) voidHandover(v *Version) {
	if active, ok := k.Active(); !ok || active.Number == v.Number {
		k.HandoverID = ""
	}
}

// WithLeakedImports returns a copy of k, which is about to be deleted, whose imported versions are
// compromised if l concerns them. Otherwise the next import would bring them back.
func (k *Key) WithLeakedImports(c Cause, l Leak) *Key {
	n := k.Clone()
	for _, number := range k.Leaked(l, c.Now) {
		if v := n.at(number); v.Imported && !v.HasLeaked() {
			v.end(StateCompromised, k.Now(c.Now), "deleted during an incident")
			v.Incident = l.Incident
		}
	}
	return n
}

// EndLeaked ends the versions that l is about as compromised: now, or once l.Overlap is over, and
// then nothing revives them. One that ends earlier anyway keeps its end. It returns the numbers of
// all these versions, and k itself if there are none and no successor is wanted.
//
// It refuses nothing. A key that is disabled, leased or without an active version
// has leaked like any other, and a full window does not hold up an emergency.
// Where the active version ends without a successor, the key has none until it is
// rotated.
func (k *Key) EndLeaked(c Cause, p Policy, l Leak) (next *Key, leaked []int) {
	n, c, _ := k.beginTransition(c)
	leaked = n.Leaked(l, c.Now)
	active, hasActive := n.Active()
	losesKey := hasActive && slices.Contains(leaked, active.Number) || !hasActive && (l.Successor != nil || l.EndPending)
	if len(leaked) == 0 && !losesKey {
		return k, nil
	}
	for _, number := range leaked {
		v := n.at(number)
		switch {
		case v.State == StateCompromised:
		case l.Overlap > 0 && v.AcceptedAt(c.Now):
			n.endLater(c, v, l)
		default:
			n.endFinally(c, v, StateCompromised)
		}
		v.Incident = l.Incident
	}
	if losesKey {
		if l.Successor != nil && !k.Leased() {
			n.endPlanned(c, leaked)
		}
		// With Force there is no refusal: a key without a successor is left without
		// an active version.
		_ = n.replaceEnded(c, p, RevokeOptions{Successor: l.Successor, EndPending: l.EndPending, Force: true}, active.Number)
		if successor, ok := n.Active(); ok {
			n.at(successor.Number).Incident = l.Incident
			n.supersedeLeaked(leaked, successor.Number)
		}
	}
	n.prune(c.Now, p.MaxVersions)
	return n, leaked
}

// endPlanned retires the versions that the pending one was to end when it becomes active
// (PlannedEndOlder), but not those that leaked: they have the overlap of the incident.
func (k *Key) endPlanned(c Cause, leaked []int) {
	pending, ok := k.Pending()
	if !ok || !pending.PlannedEndOlder {
		return
	}
	k.at(pending.Number).PlannedEndOlder = false
	for i := range k.Versions {
		if v := &k.Versions[i]; v.State == StateRetiring && !slices.Contains(leaked, v.Number) {
			k.retireEarly(c, v, fmt.Sprintf("version %d took over with no overlap for any other", pending.Number))
		}
	}
}

// endLater begins the overlap after which a leaked version is compromised. One that is in an
// overlap already is not accepted for longer because of that.
func (k *Key) endLater(c Cause, v *Version, l Leak) {
	k.voidHandover(v)
	until := c.Now.Add(l.Overlap)
	if k.Leased() { // its lease can still be renewed, so its present end does not cut it
		until = clock.NoLater(until, k.Lease.MaxExpireTime)
	} else {
		until = clock.NoLater(until, v.ExpireTime)
	}
	overlapEnds := until
	if v.State == StateRetiring && !v.AwaitsRotation() {
		until = clock.NoLater(until, v.AcceptedUntil)
		overlapEnds = clock.NoLater(until, v.OverlapEnds) // from then on it has fewer scopes, and ends once it has drained
	}
	if v.EndsCompromised && l.Scopes == nil && !until.Before(v.AcceptedUntil) {
		return
	}
	if v.SupersededTime.IsZero() {
		v.SupersededTime = c.Now
	}
	v.PromoteAt, v.PlannedOverlap, v.PlannedScopes, v.PlannedEndOlder = time.Time{}, 0, nil, false
	v.Reminded, v.JudgedAtPercent, v.Health, v.HealthTime = 0, 0, "", time.Time{}
	v.State, v.EndsCompromised, v.RollbackWindow, v.Reason = StateRetiring, true, 0, c.Reason
	v.OverlapEnds, v.AcceptedUntil = overlapEnds, until
	if l.Scopes != nil {
		scopes := slices.Clone(l.Scopes)
		if v.OverlapScopes != nil { // they only ever become fewer
			scopes = record.Intersect(v.OverlapScopes, scopes)
		}
		v.OverlapScopes = scopes
	}
	k.AddEvent(c, EventVersionRetiring, v.Number, fmt.Sprintf("leaked, accepted until %s", clock.Stamp(until)))
}

// supersedeLeaked records version by as the successor of the leaked versions that are still
// accepted.
func (k *Key) supersedeLeaked(leaked []int, by int) {
	for _, number := range leaked {
		if v := k.at(number); v.State == StateRetiring {
			v.SupersededBy = by
		}
	}
}
