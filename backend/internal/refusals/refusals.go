// SPDX-License-Identifier: MPL-2.0

// Package refusals remembers which clients were refused in the last day, and what their
// requests asked for. So somebody can find out whom to help without reading every key.
//
// It is kept in memory alone: a client that is still refused is known again with its next
// request. [Recent.Since] returns from when on none is missing.
package refusals

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	// Kept is for how long a refusal is remembered.
	Kept = 24 * time.Hour
	// maxKeys bounds the keys, maxEach the refusals remembered of each, and maxScopes the
	// scopes of a request. With scopes of the greatest length that takes 30 MB, else 5.
	maxKeys   = 10_000
	maxEach   = 4
	maxScopes = 4
	// maxAhead is how much later than now a refusal can be that is remembered.
	maxAhead = time.Minute
)

// Refusal describes requests of one client that were refused for one reason.
type Refusal struct {
	// Code is the answer of verify. It is empty if a verifier did not report it.
	Code record.Code
	// Version is the one whose token was presented, 0 for a token that no version has.
	Version int
	// Source is where the requests arrived, as their use is counted.
	Source string
	// SourceIP is the address from which the last one came, if that is known.
	SourceIP netip.Addr
	// Scopes are some that the last one needed and did not have, if that is known.
	Scopes []string
	Count  uint64
	// First is the first request since the key was last accepted anywhere, which was at Accepted.
	First, Last, Accepted time.Time
}

// sameClient reports whether r and o are counted together.
func (r *Refusal) sameClient(o *Refusal) bool {
	return r.Code == o.Code && r.Version == o.Version && r.Source == o.Source
}

// isKept reports whether a refusal is remembered at now. It is not if it seems to be still to
// come: the wall clock was ahead when it was added, and has been set back.
func (r *Refusal) isKept(now time.Time) bool {
	age := now.Sub(r.Last)
	return age < Kept && age >= -maxAhead
}

// Recent has the refusals of the last day. It is safe for concurrent use.
type Recent struct {
	mu sync.Mutex
	// keys has the refusals by key, in the order of their last refusals.
	keys  *simplelru.LRU[string, []Refusal]
	since time.Time
	// added is when a refusal was last added.
	added time.Time
}

// New returns a Recent that knows of no refusal before now.
func New(now time.Time) *Recent {
	r := &Recent{since: now}
	keys := lrucache.Unlocked(maxKeys, func(_ string, all []Refusal) {
		for i := range all { // the key had to make room
			r.since = clock.Later(r.since, clock.NoLater(all[i].Last, r.added))
		}
	})
	r.keys = keys
	return r
}

// Add remembers a refusal of a key, which may have come some time before now. It is added to an
// earlier one with the same code, version and source; address and scopes are then those of the
// new one. If the wall clock is set back by less than a day, no count is lost.
func (r *Recent) Add(now time.Time, keyID string, one Refusal) {
	if len(one.Scopes) > maxScopes {
		one.Scopes = slices.Clone(one.Scopes[:maxScopes])
	}
	one.First = one.Last
	r.mu.Lock()
	defer r.mu.Unlock()
	r.added = now
	known, _ := r.keys.Get(keyID)
	all := make([]Refusal, 0, len(known)+1) // a copy, because Of reads what is there without the lock
	for _, old := range known {
		switch {
		case now.Sub(old.Last).Abs() >= Kept: // too old, or the wall clock was days ahead
		case old.sameClient(&one):
			one.Count += old.Count
			one.Last = clock.Later(one.Last, clock.NoLater(old.Last, now)) // reports can be late
			if one.First = one.Last; !one.Accepted.After(old.First) {
				one.First = clock.NoLater(old.First, one.Last)
			}
		default:
			all = append(all, old)
		}
	}
	if len(all) == maxEach {
		all = slices.Delete(all, 0, 1)
	}
	r.keys.Add(keyID, append(all, one))
}

// Of returns the refusals of a key in the last day, the latest first.
func (r *Recent) Of(keyID string, now time.Time) []Refusal {
	r.mu.Lock()
	known, _ := r.keys.Peek(keyID)
	r.mu.Unlock()
	return latest(known, now)
}

// latest returns the refusals of the last day, the latest first.
func latest(all []Refusal, now time.Time) []Refusal {
	fresh := slices.DeleteFunc(slices.Clone(all), func(r Refusal) bool { return !r.isKept(now) })
	slices.SortFunc(fresh, func(a, b Refusal) int { return b.Last.Compare(a.Last) })
	return fresh
}

// Keys returns the ids of the keys that were refused in the last day, the latest first and at
// most so many, and how many more there are.
func (r *Recent) Keys(now time.Time, most int) (ids []string, more int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Backward(r.keys.Keys()) {
		all, _ := r.keys.Peek(id)
		switch {
		case !slices.ContainsFunc(all, func(one Refusal) bool { return one.isKept(now) }):
		case len(ids) < most:
			ids = append(ids, id)
		default:
			more++
		}
	}
	return ids, more
}

// Since returns the time from which on no refusal is missing, and no later time than now.
func (r *Recent) Since(now time.Time) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return clock.NoLater(r.since, now)
}
