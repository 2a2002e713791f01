// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"fmt"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// minRecheck is the shortest time between two checks whether a version has drained: the
// interval of the periodic function.
const minRecheck = time.Minute

// Advance does everything that is due at c.Now, except rotations, in one transition: it records
// retirements, promotes, drops plaintext and prunes. drained says which versions that are past
// their overlap have drained. Advance returns k itself if nothing is due.
//
// A promotion happens when it is committed: its overlap counts from c.Now, however late that
// is. A retirement is recorded with the deadline at which it took effect.
func (k *Key) Advance(c Cause, p Policy, drained Drained) *Key {
	n, c, changed := k.beginTransition(c) // it retires the versions whose time is over
	_, hasActive := n.Active()
	if pending, ok := n.Pending(); ok && n.ClosedBy(c.Now, p) == nil && !n.EndedByForce && (!hasActive || clock.Reached(pending.PromoteTime(), c.Now)) {
		n.promote(c, p, pending)
		if pending.AwaitsUse() { // it only fills a gap: a key that rotates by itself gets a new version
			n.RotateAt = c.Now
		}
		changed = true
	}
	changed = n.beginMissedOverlaps(c, p) || changed
	for i := range n.Versions {
		changed = n.retireDrained(c, &n.Versions[i], drained) || changed
	}
	kept := len(n.Versions)
	n.prune(c.Now, p.MaxVersions)
	if !changed && kept == len(n.Versions) {
		return k
	}
	return n
}

// notDrained begins the reason of a version that is accepted past the end of
// its overlap.
const notDrained = "not drained: "

// retireDrained retires v if its overlap is over and it has drained. If it has not drained, v
// stays accepted and gets the reason, with an event the first time. It reports whether v has
// changed.
func (k *Key) retireDrained(c Cause, v *Version, drained Drained) (changed bool) {
	if v.State != StateRetiring || c.Now.Before(v.OverlapEnds) {
		return false
	}
	verdict := drained[v.Number]
	if verdict.Drained {
		v.retire(c.Now, "drained: "+verdict.Why)
		k.AddEvent(c, EventVersionDrained, v.Number, verdict.Why)
		k.AddEvent(c, v.endEvent(), v.Number, "drained")
		return true
	}
	wasOpen, reason := v.heldOpen(), notDrained+verdict.Why
	if v.Reason == reason {
		return false
	}
	v.Reason = reason
	if !wasOpen {
		k.AddEvent(c, EventOverlapExtended, v.Number, fmt.Sprintf("%s; accepted until %s at the latest", reason, clock.Stamp(v.AcceptedUntil)))
	}
	return true
}

// heldOpen reports whether v is recorded as accepted past the end of its overlap because it has
// not drained.
func (v *Version) heldOpen() bool { return strings.HasPrefix(v.Reason, notDrained) }

// NextDue returns when Advance has something to do next, zero for never.
func (k *Key) NextDue(now time.Time, p Policy, drained Drained) time.Time {
	now = k.Now(now)
	var due clock.Soonest
	warning, next := k.expirySteps(now)
	if due.Add(next); !k.ExpiryWarned.Equal(warning) {
		due.Add(warning)
	}
	_, hasActive := k.Active()
	for i := range k.Versions {
		v := &k.Versions[i]
		switch v.State {
		case StatePending:
			if k.ClosedBy(now, p) == nil && !k.EndedByForce {
				if !hasActive {
					due.Add(now)
				}
				due.Add(v.PromoteTime())
			}
			due.Add(v.ExpireTime)
		case StateActive:
			due.Add(v.ExpireTime)
		case StateRetiring:
			due.Add(v.ExpireTime)
			if v.AwaitsRotation() {
				if k.missedRotation(v) {
					due.Add(now)
				}
				break
			}
			due.Add(v.AcceptedUntil)
			if v.OverlapEnds.Before(v.AcceptedUntil) {
				due.Add(v.drainDue(now, drained[v.Number]))
			}
		case StateRetired:
			if v.Watched || len(v.Sealed) > 0 {
				due.Add(v.RestorableUntil)
			}
		case StateUnknown, StateRevoked, StateCompromised:
		}
	}
	for _, s := range k.spare(now, p.MaxVersions) {
		due.Add(clock.Later(now, s.restorableUntil))
	}
	due.Add(k.ForgetAt(now))
	return due.Time
}

// drainDue returns when to check next whether v has drained: at the end of its overlap, and
// after that when the last verdict says that it may have changed.
func (v *Version) drainDue(now time.Time, last DrainVerdict) time.Time {
	if now.Before(v.OverlapEnds) || !v.heldOpen() {
		return v.OverlapEnds
	}
	return clock.Later(now.Add(minRecheck), last.Next)
}

// Block returns a copy of k that records why an automatic rotation waits and when it is tried
// again. It returns k itself if that was recorded before.
func (k *Key) Block(c Cause, reason string, retry time.Time) *Key {
	if k.Blocked == reason && k.RotateAt.Equal(retry) {
		return k
	}
	n, c, _ := k.beginTransition(c)
	n.RotateAt = retry
	if n.Blocked != reason {
		n.Blocked = reason
		n.AddEvent(c, EventRotationBlocked, 0, reason)
	}
	return n
}

// Unblock makes k try a blocked rotation again now, because a request has made it of before, and
// may have made room for the rotation. If the request has promoted or ended a pending version, its
// promotion is blocked no more. Unblock changes k in place.
func (k *Key) Unblock(before *Key, now time.Time) {
	if k.Blocked == "" {
		return
	}
	if k.RotateAt.After(now) && k.RotateAt.Equal(before.RotateAt) {
		k.RotateAt = now
	}
	_, waited := before.Pending()
	if _, waits := k.Pending(); waited && !waits && k.RotateAt.IsZero() {
		k.Blocked = "" // what put its promotion off
	}
}

// PutOff returns a copy of k whose pending version is promoted at the given time, and not
// before. It records the reason, unless that is empty or was recorded before. It returns k
// itself if no version is pending any more.
func (k *Key) PutOff(c Cause, reason string, at time.Time) *Key {
	n, c, _ := k.beginTransition(c)
	pending, ok := n.Pending()
	if !ok {
		return k // its time was over
	}
	n.at(pending.Number).PromoteAt = at
	if reason != "" && n.Blocked != reason {
		n.Blocked = reason
		n.AddEvent(c, EventRotationBlocked, pending.Number, reason)
	}
	return n
}
