// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"slices"
)

// After a reset of the feed it is not known which cached records are still right, so each is looked up
// before its key is accepted again. If Vault is lost before that was possible, the former records are
// accepted until MaxStale after Vault has last confirmed them, unless the feed has named them since.
//
// Vault must not conclude from the new position in the feed that the verifier has followed the changes before
// the reset. So it goes on under a new run. Incidents wait for the former one until it is signed off,
// which happens once the former records are not used any more, or until its MaxStale is over.

// keepBeforeReset lets next go on with the records of f, the state before a reset. The caller holds v.records.
func (v *Verifier) keepBeforeReset(f, next *feedState) {
	if f.generation == 0 || next.sent >= f.good || v.cache.len() == 0 {
		return
	}
	past := *f
	past.beforeReset = nil
	if n := len(next.beforeReset); v.followed || n == 0 {
		v.followed = false
		if runID := v.usage.leaveRun(); !v.file.hold(runID) {
			v.abandoned = append(v.abandoned, runID)
		}
	} else { // resets in a row: incidents wait only for the run before them
		past.good = min(past.good, next.beforeReset[n-1].good)
	}
	next.beforeReset = append(next.beforeReset, &past)
}

// beforeResetAt returns those states from before a reset whose records may still be accepted at now.
func (f *feedState) beforeResetAt(now mono) []*feedState {
	return slices.DeleteFunc(slices.Clone(f.beforeReset), func(past *feedState) bool { return now >= past.good })
}

// acceptedOffline reports whether e is accepted at now if Vault does not answer a lookup: the feed has confirmed the
// record less than MaxStale ago, and has not named its key or role since. The record may be from before a reset. It
// may also be too old to be used otherwise, until the feed is well again for recordLife.
func (f *feedState) acceptedOffline(e *entry, now mono) bool {
	if e.age.generation() != f.generation {
		return slices.ContainsFunc(f.beforeReset, func(past *feedState) bool { return past.acceptedOffline(e, now) })
	}
	young := f.lost || e.age.fetched() >= f.oldest || now < f.back+mono(recordLife)
	return young && now < f.good && !e.stale.Load() && !e.role.outdated.Load()
}

// outdateBeforeReset marks the records from before a reset whose role has changed since. The caller holds
// v.records.
func (v *Verifier) outdateBeforeReset(f *feedState, roles []string) {
	if len(f.beforeReset) == 0 || len(roles) == 0 {
		return
	}
	for e := range v.cache.entries() {
		if e.age.generation() != f.generation && slices.Contains(roles, e.role.name) {
			e.stale.Store(true)
		}
	}
}

// signOffAbandoned signs off the runs that the verifier has left because of a reset.
func (v *Verifier) signOffAbandoned(ctx context.Context) {
	for _, runID := range v.abandoned {
		v.signOff(ctx, runID)
	}
	v.abandoned = nil
}
