// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"slices"
	"time"
	"unicode/utf8"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

const (
	// RetainLimit is how many versions a key has at most, even if more of them could be rolled
	// back to. Versions that are accepted or compromised are always kept, and may exceed it.
	RetainLimit = 400
	// EntryLimit is how many bytes the entry of a key has at most, with the same exception.
	// Consul takes about 383 KiB as one entry, Raft a megabyte.
	EntryLimit = 360 << 10
	// ExchangedLimit is how many versions a key has at most because holders have exchanged them.
	ExchangedLimit = 100
)

// leastHistory is how many events a key keeps however large its entry is.
const leastHistory = 20

// prune removes the spare versions that can no longer be restored.
func (k *Key) prune(now time.Time, keep int) {
	for _, s := range k.spare(now, keep) {
		if len(k.Versions) > s.limit && !now.Before(s.restorableUntil) {
			k.forget(k.index(s.number))
		}
	}
}

// spareVersion is a version that may go while its key has more than limit.
type spareVersion struct {
	number, limit   int
	restorableUntil time.Time
}

// spare lists the retired and revoked versions of a key that has more than keep, the oldest first. Those
// exchanged for one in use come last, and only beyond ExchangedLimit. It leaves out the newest version,
// whose number must not be given out again.
func (k *Key) spare(now time.Time, keep int) []spareVersion {
	if len(k.Versions) <= keep {
		return nil
	}
	var first, last []spareVersion
	exchanged := k.exchanged(now)
	for i := range len(k.Versions) - 1 {
		switch v := &k.Versions[i]; {
		case !v.prunable():
		case !slices.Contains(exchanged, v.Number):
			first = append(first, spareVersion{v.Number, keep, v.RestorableUntil})
		case len(k.Versions) > ExchangedLimit:
			last = append(last, spareVersion{v.Number, ExchangedLimit, v.RestorableUntil})
		}
	}
	return append(first, last...)
}

// drop removes the oldest prunable versions for which may returns true, until keep versions are
// left.
func (k *Key) drop(keep int, may func(*Version) bool) {
	over := len(k.Versions) - keep
	for i := 0; i < len(k.Versions)-1 && over > 0; {
		if v := &k.Versions[i]; !v.prunable() || !may(v) {
			i++
			continue
		}
		k.forget(i)
		over--
	}
}

// forget removes the version at position i.
func (k *Key) forget(i int) {
	v := &k.Versions[i]
	k.ImportEnded = k.ImportEnded || v.Imported && v.State == StateRevoked
	k.forgetExchange(v)
	k.Versions = slices.Delete(k.Versions, i, i+1)
}

// Trim makes k ready to be stored. It removes the unqueued events, unless there are webhooks that wait
// for them, and then whatever is too much for one entry, see fit.
func (k *Key) Trim(awaited bool) {
	if !awaited {
		k.forgetUnqueued()
	}
	k.fit()
}

// forgetUnqueued removes all unqueued events from k, and with them each SealedForClaim, which only its event
// can deliver. A pending version keeps its SealedForClaim: its event is still to come.
func (k *Key) forgetUnqueued() {
	k.Unqueued, k.UnqueuedDropped = nil, 0
	for i := range k.Versions {
		if v := &k.Versions[i]; v.State != StatePending {
			v.SealedForClaim = nil
		}
	}
}

// fit removes the oldest versions beyond RetainLimit, and parts of k until its entry takes at most
// EntryLimit bytes: first the scopes of revoked and compromised versions, which allow nothing any
// more, then the oldest versions that are retired or revoked, then the oldest events of its
// history. Versions that are accepted or compromised stay.
func (k *Key) fit() {
	k.drop(RetainLimit, func(*Version) bool { return true })
	over := k.size() - EntryLimit
	for i := 0; i < len(k.Versions) && over > 0; i++ {
		if v := &k.Versions[i]; v.State == StateRevoked || v.State == StateCompromised {
			over -= textSize(v.OverlapScopes) + textSize(v.PlannedScopes)
			v.OverlapScopes, v.PlannedScopes = nil, nil
		}
	}
	k.drop(0, func(v *Version) bool {
		if over <= 0 {
			return false
		}
		over -= v.size()
		return true
	})
	for over > 0 && len(k.History) > leastHistory {
		over -= k.History[0].size()
		k.History = slices.Delete(k.History, 0, 1)
	}
}

// The bytes that the stored form takes beside its texts, rounded up: names of
// fields, numbers and times.
const (
	keyOverhead     = 1024
	versionOverhead = 640
	eventOverhead   = 192
	requestOverhead = 160
)

// size returns about how many bytes the entry of the key takes, rather too many than too few.
func (k *Key) size() int {
	n := keyOverhead + len(k.Blocked) + textSize(k.BoundCIDRs) + textSize([]string{k.CreatedBy, k.CreatedByID})
	if k.Scopes != nil {
		n += textSize(*k.Scopes)
	}
	for name, value := range k.CustomMetadata {
		n += textSize([]string{name, value})
	}
	for i := range k.Versions {
		n += k.Versions[i].size()
	}
	for _, events := range [][]Event{k.History, k.Unqueued} {
		for i := range events {
			n += events[i].size()
		}
	}
	for i := range k.Confirmations {
		n += eventOverhead + textSize([]string{k.Confirmations[i].Instance})
	}
	for _, requests := range [][]Request{k.Requests, k.Attempts} {
		for i := range requests {
			n += requestOverhead + textSize([]string{requests[i].ID, requests[i].Attempt, requests[i].Caller}) + extraSize(requests[i].Extra)
		}
	}
	for i := range k.Jobs {
		const number = 8 // bytes of one, with a comma
		n += requestOverhead + number*len(k.Jobs[i].Versions) + textSize([]string{k.Jobs[i].ID, k.Jobs[i].NoSuccessor, k.Jobs[i].ToldBy}) + extraSize(k.Jobs[i].Extra)
	}
	return n + extraSize(k.Extra)
}

func (e *Event) size() int {
	return eventOverhead + textSize([]string{e.Actor, e.EntityID, e.Accessor, e.Reason, e.Detail}) + extraSize(e.Extra)
}

func (v *Version) size() int {
	return versionOverhead + (len(v.Sealed)+len(v.SealedForClaim))*4/3 + textSize(v.PlannedScopes) + textSize(v.OverlapScopes) +
		textSize([]string{v.Reason, v.Incident, v.CreatedBy, v.CreatedByID}) + textSize(v.HandedTo) + 4*len(v.ExchangedFor) + extraSize(v.Extra)
}

// textSize returns how many bytes texts take in JSON, with quotes and separators.
func textSize(texts []string) int {
	n := 0
	for _, text := range texts {
		n += 4
		for _, r := range text {
			switch {
			case r == '"' || r == '\\':
				n += 2
			case r < ' ' || r == '<' || r == '>' || r == '&' || r == '\u2028' || r == '\u2029' || r == utf8.RuneError:
				n += len(`\u0000`)
			default:
				n += utf8.RuneLen(r)
			}
		}
	}
	return n
}

func extraSize(extra jsonkeep.Extra) int {
	n := 0
	for name, raw := range extra {
		n += len(name) + len(raw) + 4
	}
	return n
}
