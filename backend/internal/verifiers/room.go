// SPDX-License-Identifier: MPL-2.0

package verifiers

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// Max is how many runs of verifiers are remembered.
const Max = 1000

// leastHeard returns the run to forget if there are too many. It is one of the caller
// that has the most: the first in the order of compare. There must be at least one run.
func leastHeard[V any](all map[Run]V, compare func(a, b V) int) Run {
	count, most := map[string]int{}, 0
	for runID := range all {
		count[runID.Caller]++
		most = max(most, count[runID.Caller])
	}
	var least Run
	found := false
	for runID, v := range all {
		if count[runID.Caller] < most {
			continue
		}
		order := -1
		if found {
			order = compare(v, all[least])
		}
		if order < 0 || order == 0 && runID.compare(least) < 0 {
			least, found = runID, true
		}
	}
	return least
}

// makeRoom forgets the runs that are of no interest any more, and another one if there are
// still too many for one more. One that has signed off stays for a while, because a request that
// it had sent before may still come.
func (r *Reports) makeRoom(now time.Time) {
	for runID, b := range r.runs {
		if b.stopped && now.Sub(b.Heard) >= cacheLife || !b.stopped && r.isPast(runID, b, now) {
			r.drop(runID, now)
		}
	}
	if len(r.runs) >= Max {
		r.dropOldest(now)
	}
}

// dropOldest forgets a run of the caller that has the most: the one that was silent longest.
func (r *Reports) dropOldest(now time.Time) {
	r.drop(leastHeard(r.runs, func(a, b *run) int { return a.Heard.Compare(b.Heard) }), now)
}

// drop forgets a run.
func (r *Reports) drop(runID Run, now time.Time) {
	b := r.runs[runID]
	if !b.stopped {
		r.forget(r.public(runID, b), now)
	}
	delete(r.runs, runID)
	if r.latest[runID.ID] == runID.Boot {
		delete(r.latest, runID.ID)
	}
	if b.caller.runs--; b.caller.runs == 0 {
		delete(r.callers, runID.Caller)
	}
	r.dirty = true
}

// forget adds v to what stands for all forgotten runs. If v accepts nothing any more, only the
// use that it has not reported is lost.
func (r *Reports) forget(v Verifier, now time.Time) {
	f := r.forgotten
	if f != nil {
		if until := f.heardUntil().Add(f.maxStale(false)); !until.After(now) {
			r.lose(until)
			f = nil
		}
	}
	switch stale := int64(v.MaxStale / time.Second); {
	case !v.AcceptsUntil().After(now):
		r.lose(v.AcceptsUntil())
	case f == nil:
		f = &run{Heard: v.HeardUntil, Through: v.ReportedThrough, MaxStale: stale}
	default:
		f.Heard, f.MaxStale = clock.Later(f.Heard, v.HeardUntil), max(f.MaxStale, stale)
		if v.ReportedThrough.Before(f.Through) {
			f.Through = v.ReportedThrough
		}
	}
	r.forgotten = f
}
