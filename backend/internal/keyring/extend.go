// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"cmp"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// Extend moves the end of the overlap of a retiring version to now plus by: later, never
// earlier, and at most p.MaxOverlap after it was superseded. A retired version inside its
// rollback window becomes retiring again. version may be 0 if only one version can be extended.
func (k *Key) Extend(c Cause, p Policy, version int, by time.Duration) (*Key, error) {
	n, c, _ := k.beginTransition(c)
	if k.Leased() {
		return nil, refuse(ErrLeased, "%s lives by its leases and cannot be extended: renew them", k.Label())
	}
	number, err := n.candidate(version, func(v *Version) bool {
		return v.StateAt(c.Now) == StateRetiring && !v.AwaitsRotation() || v.RestorableAt(c.Now)
	}, "retiring or restorable")
	if err != nil {
		return nil, err
	}
	v := n.at(number)
	state := v.StateAt(c.Now)
	switch {
	case state.Final():
		return nil, refuse(ErrFinal, "version %d of %s is %s and cannot be extended", number, k.Label(), state)
	case state == StateRetired && !v.RestorableAt(c.Now):
		return nil, refuse(ErrNotRestorable, "version %d of %s is retired and outside its rollback window", number, k.Label())
	case state == StateActive || state == StatePending:
		return nil, refuse(ErrWrongState, "version %d of %s is %s and has no overlap to extend", number, k.Label(), state)
	case v.AwaitsRotation():
		return nil, refuse(ErrWrongState, "version %d of %s is accepted until the first rotation, and has no overlap to extend before", number, k.Label())
	}
	end := c.Now.Add(by)
	limit, why := v.SupersededTime.Add(p.MaxOverlap), fmt.Sprintf("max_overlap_period, %s after it was superseded", p.MaxOverlap)
	if !v.ExpireTime.IsZero() && v.ExpireTime.Before(limit) {
		limit, why = v.ExpireTime, "its version_ttl"
	}
	if end.After(limit) {
		most := limit.Sub(c.Now).Truncate(time.Second)
		if most <= 0 {
			return nil, refuse(ErrOverlapTooLong, "version %d of %s cannot be accepted past %s (%s): roll back to it, or let its clients take the active version",
				number, k.Label(), clock.Stamp(limit), why)
		}
		return nil, refuse(ErrOverlapTooLong, "overlap_period must be at most %s: version %d of %s can be accepted until %s (%s)",
			most, number, k.Label(), clock.Stamp(limit), why)
	}
	if state == StateRetiring && !end.After(v.OverlapEnds) {
		return nil, refuse(ErrNotLater, "the overlap of version %d of %s ends at %s; extend moves it later, never earlier",
			number, k.Label(), clock.Stamp(v.OverlapEnds))
	}
	if !end.After(c.Now) {
		return nil, refuse(ErrNotLater, "overlap_period must be above 0s to extend version %d of %s", number, k.Label())
	}
	if state == StateRetired {
		if v.counts() {
			if err := n.makeRoom(c, p, false, "wait, or retire it", "raise max_accepted_versions"); err != nil {
				return nil, err
			}
		}
		v.AcceptedUntil = end
		if p.ExtendUntilDrained {
			v.AcceptedUntil = limit
		}
	}
	v.State = StateRetiring
	v.EndedTime, v.RestorableUntil, v.Reason = time.Time{}, time.Time{}, ""
	v.OverlapEnds = end
	v.Reminded, v.JudgedAtPercent = 0, 0
	if v.AcceptedUntil.Before(end) {
		v.AcceptedUntil = end
	}
	n.AddEvent(c, EventOverlapExtended, number, fmt.Sprintf("accepted until %s", clock.Stamp(v.AcceptedUntil)))
	return n, nil
}

// storeSlack is how long storing a transition may take. If it takes longer, ExtendForSlowWrite
// extends the overlaps that began with it.
const storeSlack = time.Second

// storeMost is the longest time for which storing is believed to have taken. What looks like
// more is a jump of the wall clock, and extends nothing.
const storeMost = time.Hour

// ExtendForSlowWrite makes up for a slow write of k, which began at k.Recorded and ended at
// now. Clients may have been given the previous version until now, and are to have the whole
// overlap from now on. So it moves the ends of the overlaps that k has begun or extended since
// prev by the time that the write took, but never past the age of a version or the longest life
// of its lease. It reports whether it has changed k, which then has to be stored again.
func (k *Key) ExtendForSlowWrite(prev *Key, now time.Time) bool {
	late := now.Sub(k.Recorded)
	if prev == nil || late < storeSlack || late > storeMost {
		return false
	}
	moved := false
	hadUnqueued := len(k.Unqueued) > 0
	for i := range k.Versions {
		v := &k.Versions[i]
		before, _ := prev.Version(v.Number)
		if v.State != StateRetiring {
			continue
		}
		limit := v.ExpireTime
		if k.Leased() {
			limit = k.Lease.MaxExpireTime
		}
		until, ends := v.AcceptedUntil, v.OverlapEnds
		if before.State != StateRetiring || !before.AcceptedUntil.Equal(until) {
			until = clock.Later(until, clock.NoLater(until.Add(late), limit))
		}
		if before.State != StateRetiring || !before.OverlapEnds.Equal(ends) {
			ends = clock.Later(ends, clock.NoLater(ends.Add(late), until))
		}
		if until.Equal(v.AcceptedUntil) && ends.Equal(v.OverlapEnds) {
			continue
		}
		v.AcceptedUntil, v.OverlapEnds = until, ends
		k.AddEvent(Cause{Now: now, Actor: ActorPeriodic}, EventOverlapExtended, v.Number,
			fmt.Sprintf("it took %s to store; accepted until %s", late, clock.Stamp(until)))
		moved = true
	}
	if !moved {
		return false
	}
	k.Recorded = now
	if !hadUnqueued { // no webhook is waiting for events
		k.forgetUnqueued()
	}
	return true
}

// DrainVerdict says whether a version has drained: it is no longer in use.
type DrainVerdict struct {
	Drained bool
	// Why is the evidence, in words for a person.
	Why string
	// Next is the earliest moment at which the answer can change to drained.
	Next time.Time
}

// Drained has the verdicts by version number. A version without a verdict is not drained.
type Drained map[int]DrainVerdict

// Retire ends the overlap of a retiring version now. It is refused unless the version has
// drained, or force is set. version may be 0 if only one version is retiring.
func (k *Key) Retire(c Cause, p Policy, version int, drained Drained, force bool) (*Key, error) {
	n, c, _ := k.beginTransition(c)
	number, err := n.candidate(version, func(v *Version) bool { return v.StateAt(c.Now) == StateRetiring }, "retiring")
	if err != nil {
		return nil, err
	}
	v := n.at(number)
	if state := v.StateAt(c.Now); state != StateRetiring {
		return nil, refuse(ErrWrongState, "version %d of %s is %s: only a retiring version can be retired", number, k.Label(), state)
	}
	reason := "retired by force"
	if !force {
		verdict := drained[number]
		if !verdict.Drained {
			return nil, refuse(ErrNotDrained, "version %d of %s is not drained (%s): wait, or set force=true to end it all the same", number, k.Label(), verdict.Why)
		}
		reason = "drained: " + verdict.Why
		n.AddEvent(c, EventVersionDrained, number, verdict.Why)
	}
	reason = cmp.Or(c.Reason, reason)
	if v.AwaitsRotation() { // its clients have to take the active version from now on
		active, _ := n.Active()
		v.SupersededBy, v.SupersededTime, v.RollbackWindow = active.Number, c.Now, p.RollbackWindow
	}
	v.retire(c.Now, reason)
	v.OverlapEnds = clock.NoLater(v.OverlapEnds, c.Now)
	n.AddEvent(c, v.endEvent(), number, reason)
	return n, nil
}

// candidate returns version, if it exists, whether it fits or not. For 0 it returns the only
// version that fits. Otherwise the error says that there is no such version, or that there are
// several, and calls them by the adjective what.
func (k *Key) candidate(version int, fits func(*Version) bool, what string) (int, error) {
	if version != 0 {
		if k.index(version) < 0 {
			return 0, refuse(ErrNoSuchVersion, "%s has no version %d", k.Label(), version)
		}
		return version, nil
	}
	var found []int
	for i := range k.Versions {
		if fits(&k.Versions[i]) {
			found = append(found, k.Versions[i].Number)
		}
	}
	switch len(found) {
	case 0:
		return 0, refuse(ErrWrongState, "%s has no %s version", k.Label(), what)
	case 1:
		return found[0], nil
	}
	return 0, refuse(ErrVersionNeeded, "version is required: versions %v of %s are %s", found, k.Label(), what)
}
