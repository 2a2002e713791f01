// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// RotateOptions are the options of one rotation, with the role's defaults
// filled in.
type RotateOptions struct {
	// Overlap is how long the previous version stays accepted, unless its own age ends it before.
	// The role may extend that until the version has drained. With 0 the previous version ends at
	// once, drained or not.
	Overlap time.Duration
	// OverlapScopes, if not nil, limit the previous version at once.
	OverlapScopes []string
	// ActivationDelay is how long the new version is pending before it becomes active. With 0
	// it is active at once.
	ActivationDelay time.Duration
	// Force retires the oldest retiring versions if too many would be accepted.
	Force bool
	// EndOlder ends every other version when the new one becomes active, not only the one that
	// was active until then. Without a delay a pending version ends, too: it may have leaked
	// with the others.
	EndOlder bool
}

// Create returns a new key with the settings of k, whose version m is active from c.Now. The
// tokens in secondary are imported with it. They become earlier versions, which are accepted until
// the first rotation. The new key shares no collection with k.
func Create(k Key, c Cause, p Policy, m Material, secondary ...Material) *Key {
	k.Versions, k.Requests, k.Attempts, k.History = nil, nil, nil, nil
	k.BoundCIDRs, k.CustomMetadata = slices.Clone(k.BoundCIDRs), maps.Clone(k.CustomMetadata)
	if k.Scopes != nil {
		scopes := slices.Clone(*k.Scopes)
		k.Scopes = &scopes
	}
	k.Schema = Schema
	k.CreatedTime, k.CreatedBy, k.CreatedByID = c.Now, c.Actor, cmp.Or(c.EntityID, c.Accessor)
	k.Recorded = c.Now
	k.LastRotation = c.Now
	if !k.ExpiredAt(c.Now) {
		k.ExpiryWarned, _ = k.expirySteps(c.Now) // whoever makes a key for a day needs no warning
	}
	n := &k
	n.AddEvent(c, EventKeyCreated, 0, "")
	for _, other := range secondary {
		n.append(c, other)
	}
	number := n.append(c, m)
	n.at(number).Imported = k.Imported
	n.makeActive(c, p, number, RotateOptions{})
	for i := range secondary {
		n.Versions[i].acceptSecondary(c, p, secondary[i].ExpireTime)
	}
	return n
}

// Rotate makes m the next version. Without a delay it becomes active, and the previous one is
// retiring: accepted for the overlap, or with p.ExtendUntilDrained until it has drained, for
// p.MaxOverlap at most, and never past its own age. With a delay the new version is pending
// until the delay is over. The delay does not count for a key without an active version, which
// gets one at once, nor for a leased key, whose holder is the one who asks, nor if a version is
// offered, which gets the same overlap as the active one. With the delay UntilUsed, the new
// version is itself offered, and the schedule of the key stays as it is. Overlaps of earlier
// versions go on, unless o.EndOlder ends them when the new version becomes active. Old versions
// beyond p.MaxVersions go; see prune. The new key has an event for each change.
//
// It is refused while the key is disabled (ErrDisabled) or expired (ErrExpired), while a planned
// version is pending that it does not end (ErrPendingExists), if the overlap is longer than
// p.MaxOverlap (ErrOverlapTooLong), if more than p.MaxAccepted versions would be accepted
// (ErrWindowFull), and once all leases of a leased key have ended (ErrFinal).
func (k *Key) Rotate(c Cause, p Policy, m Material, o RotateOptions) (*Key, error) {
	n, c, _ := k.beginTransition(c)
	if err := k.refuseDisabledOrExpired(c.Now, p, notRotated); err != nil {
		return nil, err
	}
	if k.Leased() && len(n.Accepted(c.Now)) == 0 {
		return nil, refuse(ErrFinal, "%s has ended with its last lease: read a new one from creds/%s", k.Label(), k.Role)
	}
	active, hasActive := n.Active()
	delay := max(0, o.ActivationDelay)
	if !hasActive || k.Leased() {
		delay = 0
	}
	pending, waits := n.Pending()
	switch offered := pending.Offered(); {
	case offered && delay > 0 && o.EndOlder: // without its delay, this rotation would cut clients off
		return nil, refuse(ErrPendingExists, "a customer has got version %d of %s, so a rotation cannot be delayed: "+
			"omit activation_delay to end all older versions now, or give an overlap_period", pending.Number, k.Label())
	case offered:
		delay = 0
	case waits && (delay > 0 || !o.EndOlder):
		return nil, refuse(ErrPendingExists, "version %d of %s is pending: promote it before the next rotation", pending.Number, k.Label())
	}
	if err := n.checkOverlap(p, o.Overlap); err != nil {
		return nil, err
	}
	if cutOver := delay == 0 && (o.EndOlder || hasActive && o.Overlap == 0); !cutOver {
		remedy := "wait, retire it, or set force=true to retire it early"
		if k.Leased() {
			remedy = "wait, or give overlap_period=0 to end all older versions"
		}
		if err := n.makeRoom(c, p, o.Force, remedy, "give overlap_period=0, or raise max_accepted_versions"); err != nil {
			return nil, err
		}
	}
	next := n.append(c, m)
	if delay != UntilUsed {
		n.restartSchedule(c.Now)
	}
	if delay > 0 {
		v := n.at(next)
		v.PromoteAt = promotion(c.Now, delay, o.Overlap, active)
		v.PlannedOverlap = o.Overlap
		v.PlannedScopes = slices.Clone(o.OverlapScopes)
		v.PlannedEndOlder = o.EndOlder
	} else {
		n.makeActive(c, p, next, o)
	}
	n.prune(c.Now, p.MaxVersions)
	return n, nil
}

// restartSchedule makes the next automatic rotation count from now.
func (k *Key) restartSchedule(now time.Time) {
	k.LastRotation, k.RotateAt, k.Blocked = now, time.Time{}, ""
}

const notRotated = "%s %s and is not rotated: set %s first"

// ExpiryLead is how long before the maximum age of its active version a key gets a successor.
// It leaves time for a tick that is late, and for one more.
const ExpiryLead = 3 * time.Minute

// promotion returns when a version that is made at now becomes active: after the delay, but
// early enough before the end of the active version to leave it the overlap, or half of its
// remaining time if that is shorter.
func promotion(now time.Time, delay, overlap time.Duration, active Version) time.Time {
	at := now.Add(delay)
	if active.ExpireTime.IsZero() || delay == UntilUsed {
		return at
	}
	left := active.ExpireTime.Sub(now)
	return clock.NoLater(at, active.ExpireTime.Add(-min(max(overlap, ExpiryLead), left/2)))
}

// Promote makes the pending version active now. The overlap of the previous one counts from now.
// version is the number of the pending version, or 0.
func (k *Key) Promote(c Cause, p Policy, version int) (*Key, error) {
	n, c, _ := k.beginTransition(c)
	if k.Leased() {
		return nil, refuse(ErrLeased, "%s is leased: its versions are active from the start and there is nothing to promote", k.Label())
	}
	if version != 0 && n.index(version) < 0 {
		return nil, refuse(ErrNoSuchVersion, "%s has no version %d", k.Label(), version)
	}
	pending, ok := n.Pending()
	if !ok {
		return nil, refuse(ErrWrongState, "%s has no pending version to promote", k.Label())
	}
	if version != 0 && version != pending.Number {
		return nil, refuse(ErrWrongState, "version %d of %s is not pending: version %d is", version, k.Label(), pending.Number)
	}
	if err := k.refuseDisabledOrExpired(c.Now, p, notRotated); err != nil {
		return nil, err
	}
	n.promote(c, p, pending)
	n.prune(c.Now, p.MaxVersions)
	return n, nil
}

// promote makes the pending version active, with the options of the rotation that made it. For
// an offered version, the schedule counts from now.
func (k *Key) promote(c Cause, p Policy, pending Version) {
	k.at(pending.Number).dropPlan()
	if pending.Offered() {
		k.restartSchedule(c.Now)
	}
	if k.RotateAt.IsZero() {
		k.Blocked = "" // the promotion is no longer put off
	}
	k.makeActive(c, p, pending.Number, RotateOptions{
		Overlap: pending.PlannedOverlap, OverlapScopes: pending.PlannedScopes, EndOlder: pending.PlannedEndOlder,
	})
}

// dropPlan removes what v has only while it is pending.
func (v *Version) dropPlan() {
	v.PromoteAt, v.PlannedOverlap, v.PlannedScopes, v.PlannedEndOlder = time.Time{}, 0, nil, false
}

// append adds m as the next version, which is pending, and returns its number.
func (k *Key) append(c Cause, m Material) int {
	number := k.Latest() + 1
	k.Versions = append(k.Versions, Version{
		Number: number, State: StatePending, Digest: m.Digest, Sealed: m.Sealed, SealedForClaim: m.SealedForClaim, CreatedTime: c.Now,
		CreatedBy: c.Actor, CreatedByID: cmp.Or(c.EntityID, c.Accessor),
	})
	k.AddEvent(c, EventVersionCreated, number, "")
	return number
}

// makeActive makes the version with this number the active one, which supersedes the previous one,
// and an offered one that is pending.
// It also supersedes those that were imported in addition to it, unless it is such a version itself:
// after a rollback, the others still await the first rotation.
//
// The maximum age of a version counts from its first activation and is never set anew.
func (k *Key) makeActive(c Cause, p Policy, number int, o RotateOptions) {
	imported := k.at(number).Imported
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.Number != number && (v.State == StateActive || v.State == StatePending && v.Offered() || v.AwaitsRotation() && !imported) {
			k.supersede(c, p, v, number, o)
		}
	}
	if o.EndOlder {
		k.endOlder(c, number)
	}
	v := k.at(number)
	first := v.ActivatedTime.IsZero() && !v.Secondary
	v.State, v.Secondary = StateActive, false
	v.ActivatedTime = c.Now
	v.SupersededBy = 0
	v.SupersededTime, v.OverlapEnds, v.AcceptedUntil = time.Time{}, time.Time{}, time.Time{}
	v.EndedTime, v.RestorableUntil = time.Time{}, time.Time{}
	v.OverlapScopes = nil
	v.Reason = ""
	k.EndedByForce, k.Unclaimed = false, false
	if first && p.VersionTTL > 0 && !k.Leased() {
		v.ExpireTime = c.Now.Add(p.VersionTTL)
	}
	k.AddEvent(c, EventVersionActivated, number, "")
}

// supersede begins the overlap of v, which is replaced by version by, or retires v if the
// overlap is 0. With p.ExtendUntilDrained, v can be accepted for up to p.MaxOverlap, until it
// has drained. v is never accepted past its own age, or past the longest life of its lease.
func (k *Key) supersede(c Cause, p Policy, v *Version, by int, o RotateOptions) {
	v.Reason = ""
	v.dropPlan()
	v.SupersededBy, v.SupersededTime = by, c.Now
	v.Reminded, v.JudgedAtPercent, v.Health, v.HealthTime = 0, 0, "", time.Time{}
	v.RollbackWindow = p.RollbackWindow
	v.OverlapScopes = slices.Clone(o.OverlapScopes)
	v.OverlapEnds = c.Now.Add(o.Overlap)
	v.AcceptedUntil = v.OverlapEnds
	if k.Leased() {
		// The lease can still be renewed up to the end of the overlap, so its
		// present end does not cut it. A leased version never comes back.
		v.RollbackWindow = 0
		v.AcceptedUntil = clock.NoLater(v.AcceptedUntil, k.Lease.MaxExpireTime)
	} else {
		if p.ExtendUntilDrained && o.Overlap > 0 && p.MaxOverlap > o.Overlap {
			v.AcceptedUntil = c.Now.Add(p.MaxOverlap)
		}
		v.AcceptedUntil = clock.NoLater(v.AcceptedUntil, v.ExpireTime)
	}
	v.OverlapEnds = clock.NoLater(v.OverlapEnds, v.AcceptedUntil)
	if !v.AcceptedUntil.After(c.Now) {
		v.retire(v.AcceptedUntil, "superseded with no overlap")
		k.AddEvent(c, EventVersionRetired, v.Number, fmt.Sprintf("superseded by version %d with no overlap", by))
		return
	}
	v.State = StateRetiring
	k.AddEvent(c, EventVersionRetiring, v.Number, fmt.Sprintf("superseded by version %d, accepted until %s", by, clock.Stamp(v.AcceptedUntil)))
}

// endOlder retires all retiring versions, and a pending one other than by, so that only version
// by is accepted after it has become active.
func (k *Key) endOlder(c Cause, by int) {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.State == StateRetiring || v.State == StatePending && v.Number != by {
			k.retireEarly(c, v, fmt.Sprintf("version %d took over with no overlap for any other", by))
		}
	}
}

// retireEarly ends a retiring version before the end of its overlap, or a pending
// one before it was active.
func (k *Key) retireEarly(c Cause, v *Version, reason string) {
	v.retire(c.Now, reason)
	v.OverlapEnds = clock.NoLater(v.OverlapEnds, c.Now)
	k.AddEvent(c, v.endEvent(), v.Number, reason)
}

// makeRoom checks that one more version can be accepted without exceeding p.MaxAccepted. With
// force it retires the oldest retiring versions until that is so. If it is not, the error is
// ErrWindowFull. Its text ends with remedy if a retiring version is in the way, and else with
// otherwise.
func (k *Key) makeRoom(c Cause, p Policy, force bool, remedy, otherwise string) error {
	for after := k.countAccepted(c.Now) + 1; after > p.MaxAccepted; after-- {
		oldest := k.oldestRetiring(c.Now)
		if oldest == nil {
			return refuse(ErrWindowFull, "%s would have %d accepted versions, and max_accepted_versions is %d: %s", k.Label(), after, p.MaxAccepted, otherwise)
		}
		if !force {
			return refuse(ErrWindowFull, "version %d of %s is still accepted until %s and max_accepted_versions is %d: %s",
				oldest.Number, k.Label(), clock.Stamp(oldest.AcceptedUntil), p.MaxAccepted, remedy)
		}
		k.retireEarly(c, oldest, "retired early to make room")
	}
	return nil
}

// oldestRetiring returns the first retiring version that counts towards
// Policy.MaxAccepted, or nil.
func (k *Key) oldestRetiring(now time.Time) *Version {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.counts() && v.StateAt(now) == StateRetiring {
			return v
		}
	}
	return nil
}

func (k *Key) checkOverlap(p Policy, overlap time.Duration) error {
	if overlap < 0 || overlap > p.MaxOverlap {
		return refuse(ErrOverlapTooLong, "overlap_period must be between 0s and the role's max_overlap_period of %s, got %s", p.MaxOverlap, overlap)
	}
	return nil
}
