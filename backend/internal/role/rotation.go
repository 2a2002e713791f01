// SPDX-License-Identifier: MPL-2.0

package role

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// NextRotation returns when k, a key of r, is to rotate by itself, or when a rotation that was put
// off is looked at again. That is in the past if the rotation is overdue, and zero if the key does
// not rotate by itself.
func (r *Role) NextRotation(k *keyring.Key, now time.Time) time.Time {
	now = k.Now(now)
	if !r.Rotates(k, now) {
		return time.Time{}
	}
	next := k.RotateAt
	if next.IsZero() {
		_, next = r.Schedule().Due(k.LastRotation, now, k.ID)
	}
	if waits := k.Blocked != "" && !k.RotateAt.IsZero(); !waits {
		next = clock.NoLater(next, r.RotateBy(k))
	}
	next = clock.NoLater(next, ForceRotateAt(k))
	if !k.ExpireTime.IsZero() && !next.Before(k.ExpireTime) {
		return time.Time{} // the key is refused by then
	}
	return next
}

// PlannedRotation returns when k, a key of r, will rotate by itself at the earliest. Unlike
// NextRotation, it is never outside the window because the rotation was put off.
func (r *Role) PlannedRotation(k *keyring.Key, now time.Time) time.Time {
	next := r.NextRotation(k, now)
	if k.RotateAt.IsZero() || next.IsZero() {
		return next
	}
	if waiting, due := r.RotationDue(k, next); !due {
		return r.NextRotation(waiting, next)
	}
	return next
}

// RotateBy returns the latest time at which a key that rotates by itself has to do so,
// whatever its schedule and its window say. Then the active version gets its whole overlap
// before version_ttl ends it. It is zero if there is no active version, if that has no maximum
// age, or if a planned version is pending, which takes the place in time.
//
// It is never before the active version was active for a period, or for half of the time that
// it had left, if that is shorter, as after a rollback.
func (r *Role) RotateBy(k *keyring.Key) time.Time {
	active, ok := k.Active()
	if _, waiting := k.Planned(); !ok || waiting || active.ExpireTime.IsZero() {
		return time.Time{}
	}
	life := active.ExpireTime.Sub(active.ActivatedTime)
	lead := max(r.OverlapPeriod, keyring.ExpiryLead) + r.ActivationDelay
	lead = min(lead, max(life/2, life-r.Schedule().Interval(active.ActivatedTime)))
	return active.ExpireTime.Add(-lead)
}

// ForceRotateAt returns the time shortly before version_ttl ends the active version. From then on
// nothing may keep the key from a successor, not even the number of accepted versions. It is
// zero in the same cases as RotateBy.
func ForceRotateAt(k *keyring.Key) time.Time {
	active, ok := k.Active()
	if _, waiting := k.Planned(); !ok || waiting || active.ExpireTime.IsZero() {
		return time.Time{}
	}
	return active.ExpireTime.Add(-min(keyring.ExpiryLead, active.ExpireTime.Sub(active.ActivatedTime)/2))
}

// Rotates reports whether k, a key of r, rotates by the schedule.
func (r *Role) Rotates(k *keyring.Key, now time.Time) bool {
	return r.Schedule().Automatic() && k.ClosedBy(now, r.Policy()) == nil && !k.Leased() && !k.EndedByForce
}

// NextChange returns when static-creds will next answer something else than now: at
// a promotion, at a rotation, or at the end of the active version.
func (r *Role) NextChange(k *keyring.Key, now time.Time) time.Time {
	now = k.Now(now)
	var change clock.Soonest
	pending, waits := k.Pending()
	if waits && k.ClosedBy(now, r.Policy()) == nil {
		change.Add(pending.PromoteTime())
	}
	if t := r.NextRotation(k, now); !t.IsZero() && (!waits || pending.AwaitsUse()) {
		if !waits {
			t = t.Add(r.ActivationDelay)
		}
		change.Add(t)
	}
	if active, ok := k.Active(); ok {
		change.Add(active.ExpireTime)
	}
	return change.Time
}

// tickGrace is how late a tick may come before a rotation counts as having missed its window:
// the rounding up to a minute, and the interval of ticks.
const tickGrace = 2 * time.Minute

// RotationDue reports whether k, a key of r, is to be rotated now by its schedule. next is k, or, if
// the rotation is put off, a copy of k that says until when.
func (r *Role) RotationDue(k *keyring.Key, now time.Time) (next *keyring.Key, due bool) {
	if !r.Rotates(k, now) {
		return k, false
	}
	if clock.Reached(r.RotateBy(k), now) {
		return k, true // the active version ends soon, and a window must not prevent its rotation
	}
	if k.RotateAt.IsZero() {
		return r.scheduledRotationDue(k, now)
	}
	if k.RotateAt.After(now) && k.Blocked == "" {
		return k, false
	}
	// A rotation that was put off, by an outage or because it was refused, still has to wait
	// for the window. A key without an active version that its clients can get does not wait.
	if _, ok := k.Active(); ok && r.Schedule().Window > 0 && !k.Unclaimed {
		if due, _ := r.Schedule().Due(k.LastRotation, now, k.ID); !due {
			next := k.Clone()
			next.RotateAt = time.Time{}
			return next, false
		}
	}
	return k, true
}

// scheduledRotationDue does what RotationDue does, for a key whose rotation was not put off before.
func (r *Role) scheduledRotationDue(k *keyring.Key, now time.Time) (next *keyring.Key, due bool) {
	at, spec := now, r.Schedule()
	// planned is the rotation that the key was waiting for when it was last stored: the next one, if
	// a window was over then.
	_, planned := spec.Due(k.LastRotation, k.Recorded, k.ID)
	if planned.After(now) {
		return k, false
	}
	// A key keeps the window that it was due in if its minute was full or the tick came late: what
	// counts is how late it is after its filing. One that was late before that is late still.
	if late := now.Sub(time.Unix(k.DueMinute*60, 0)) - tickGrace; k.DueMinute*60 >= planned.Unix() {
		at = clock.Later(planned, k.Recorded).Add(max(0, late))
	}
	if due, _ := spec.Due(k.LastRotation, at, k.ID); !due {
		return k, false
	}
	if catchUp := spec.CatchUp(k.LastRotation, at, k.ID); catchUp.After(at) {
		next := k.Clone()
		next.RotateAt = clock.NoLater(now.Add(catchUp.Sub(at)), r.RotateBy(k))
		return next, false
	}
	return k, true
}
