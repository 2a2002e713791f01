// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

func (k *refKey) add(r refRole) *refVersion {
	v := &refVersion{number: 1, state: "pending", readable: !r.secret, handover: r.secret && r.claimable && !k.leased}
	if len(k.versions) > 0 {
		v.number = k.latest() + 1
	}
	k.versions = append(k.versions, v)
	return v
}

func (k *refKey) activate(now time.Time, r refRole, v *refVersion) {
	if v.activated.IsZero() && !v.secondary && r.ttl > 0 && !k.leased {
		v.expire = now.Add(r.ttl)
	}
	*v = refVersion{
		number: v.number, token: v.token, state: "active", readable: v.readable, handover: v.handover, activated: now, expire: v.expire, window: v.window,
		used: v.used, refused: v.refused, lastUsed: v.lastUsed, brought: v.brought, got: v.got,
		read: v.read, usedSince: v.usedSince, told: v.told, adopted: v.adopted, mayTold: v.mayTold, mayAdopted: v.mayAdopted,
	}
	k.dormant = false
	k.unqueued = append(k.unqueued, v.number)
}

// supersede begins the overlap of the active version, if there is one, of an offered one, and of imported
// versions whose overlap has not begun, unless it is an imported one that takes over.
func (k *refKey) supersede(now time.Time, r refRole, active *refVersion, by int, overlap time.Duration, narrowed []string) {
	for _, v := range k.versions {
		if v == active || v.state == "pending" && v.offered() && v.number != by || v.awaits() && !k.version(by).brought {
			k.overlap(now, r, v, by, overlap, narrowed)
		}
	}
}

func (k *refKey) overlap(now time.Time, r refRole, v *refVersion, by int, overlap time.Duration, narrowed []string) {
	v.superseded, v.by, v.window, v.narrowed = now, by, r.rollback, narrowed
	v.promoteAt, v.overlapEnds = time.Time{}, now.Add(overlap)
	v.until = v.overlapEnds
	if k.leased {
		v.window = 0
		v.until = soonest(v.until, k.maxExpire)
	} else {
		if r.drain && overlap > 0 && r.maxOverlap > overlap {
			v.until = now.Add(r.maxOverlap)
		}
		v.until = soonest(v.until, v.expire)
	}
	v.overlapEnds = soonest(v.overlapEnds, v.until)
	if !v.until.After(now) {
		v.retire(v.until)
		return
	}
	v.state = "retiring"
}

// endOlder ends all overlaps, and any other pending version. It is for a version that takes
// over without an overlap.
func (k *refKey) endOlder(now time.Time, by *refVersion) {
	for _, v := range k.versions {
		if v.state == "retiring" || v.state == "pending" && v != by {
			v.retire(now)
			v.overlapEnds = soonest(v.overlapEnds, now)
		}
	}
}

func (k *refKey) promote(now time.Time, r refRole) {
	v := k.in("pending")
	if v.offered() {
		k.rotated, k.waits = now, false
	}
	k.supersede(now, r, k.in("active"), v.number, v.plannedOverlap, v.plannedNarrowed)
	if v.plannedAlone {
		k.endOlder(now, v)
	}
	k.activate(now, r, v)
}

// lastChance returns by when a key has to rotate, so that the overlap of its active version
// fits in before age ends that version. From final on, the key rotates even if
// max_accepted_versions is reached.
func (k *refKey) lastChance(r refRole) (last, final time.Time) {
	active := k.in("active")
	if active == nil || active.expire.IsZero() || k.planned() != nil {
		return time.Time{}, time.Time{}
	}
	interval := r.period
	if r.daily > 0 && r.period == 0 {
		interval = wholeDay
	}
	life := active.expire.Sub(active.activated)
	lead := min(max(r.overlap, 3*time.Minute)+r.delay, max(life/2, life-interval))
	return active.expire.Add(-lead), active.expire.Add(-min(3*time.Minute, life/2))
}

// overdue reports whether a rotation is due, by the schedule or by the age of the active
// version. due reports whether the engine then does it by itself.
func (k *refKey) overdue(t time.Time, r refRole) bool {
	now := k.now(t)
	last, _ := k.lastChance(r)
	return r.automatic() && (!now.Before(r.next(k.rotated)) || k.in("active") == nil || !last.IsZero() && !now.Before(last))
}

func (k *refKey) due(t time.Time, r refRole) bool {
	return r.automatic() && r.unattended() && !k.closed(t, r) && !k.dormant && !k.leased && (k.waits || k.overdue(t, r))
}

// rotation has the parameters of a rotation. Those that are nil come from the role.
type rotation struct {
	overlap, delay *time.Duration
	narrowed       []string
	force          bool
	// room is how many versions may be accepted beyond the limit of the role.
	room int
}

// rotate makes the next version. It reports whether that is allowed.
func (k *refKey) rotate(t time.Time, r refRole, o rotation) (*refVersion, bool) {
	now := k.now(t)
	k.settle(now)
	overlap, delay := r.overlap, r.delay
	if o.overlap != nil {
		overlap = *o.overlap
		if overlap == 0 {
			delay = 0
		}
	}
	if o.delay != nil {
		delay = *o.delay
	}
	r.accepted += o.room
	alone := o.overlap != nil && overlap == 0 // an overlap of 0 in the request ends all other versions, too

	active := k.in("active")
	offer := k.in("pending").offered()
	if active == nil || k.leased || offer && !alone {
		delay = 0
	}
	if k.closed(now, r) || k.leased && k.acceptedAt(now) == 0 || k.in("pending") != nil && (delay > 0 || !alone && !offer) || overlap > r.maxOverlap {
		return nil, false
	}
	if cutOver := delay == 0 && (alone || active != nil && overlap == 0); !cutOver && !k.makeRoom(now, r, o.force) {
		return nil, false
	}
	v := k.add(r)
	if delay != keyring.UntilUsed {
		k.rotated, k.waits = now, false
	}
	if delay > 0 {
		v.promoteAt, v.plannedOverlap, v.plannedNarrowed, v.plannedAlone = now.Add(delay), overlap, o.narrowed, alone
		if !active.expire.IsZero() && delay != keyring.UntilUsed {
			left := active.expire.Sub(now)
			v.promoteAt = soonest(v.promoteAt, active.expire.Add(-min(max(overlap, 3*time.Minute), left/2)))
		}
	} else {
		k.supersede(now, r, active, v.number, overlap, o.narrowed)
		if alone {
			k.endOlder(now, v)
		}
		k.activate(now, r, v)
	}
	k.prune(now, r)
	return v, true
}

func (k *refKey) rollback(t time.Time, r refRole, number int, revokeNewer, force bool) bool {
	now := k.now(t)
	k.settle(now)
	previous := k.in("active")
	if k.closed(now, r) {
		return false
	}
	var target *refVersion
	if number != 0 {
		target = k.version(number)
	} else {
		for _, v := range slices.Backward(k.versions) {
			if previous != nil && v.number >= previous.number || v.state == "pending" || v.offered() || v.awaits() || v.leaks {
				continue
			}
			if target == nil {
				target = v
			}
			if v.state == "retiring" || v.restorableAt(now) {
				target = v
				break
			}
		}
	}
	if target == nil || target.final() || target.leaks || target.state == "active" || target.state == "pending" ||
		!target.expire.IsZero() && !now.Before(target.expire) || target.state == "retired" && !target.restorableAt(now) || !target.readable && !force {
		return false
	}
	if pending := k.planned(); pending != nil && !revokeNewer {
		pending.retire(now)
	}
	if revokeNewer {
		for _, v := range k.versions {
			if (v == previous || v.number > target.number) && !v.final() {
				k.end(v, "revoked", now)
			}
		}
	}
	leaves := previous != nil && (revokeNewer || r.overlap == 0)
	if (target.state == "retired" || !target.counts()) && !leaves && !k.makeRoom(now, r, force) {
		return false
	}
	k.supersede(now, r, k.in("active"), target.number, r.overlap, nil)
	k.activate(now, r, target)
	k.rotated, k.waits = now, false
	k.prune(now, r)
	return true
}

func (k *refKey) candidate(number int, fits func(*refVersion) bool) *refVersion {
	if number != 0 {
		return k.version(number)
	}
	var found *refVersion
	for _, v := range k.versions {
		if fits(v) {
			if found != nil {
				return nil
			}
			found = v
		}
	}
	return found
}

func (k *refKey) extend(t time.Time, r refRole, number int, by time.Duration) bool {
	now := k.now(t)
	k.settle(now)
	v := k.candidate(number, func(v *refVersion) bool { return v.state == "retiring" && !v.awaits() || v.restorableAt(now) })
	if v == nil || v.awaits() || v.final() || v.state == "active" || v.state == "pending" || v.state == "retired" && !v.restorableAt(now) {
		return false
	}
	end := now.Add(by)
	limit := soonest(v.superseded.Add(r.maxOverlap), v.expire)
	if end.After(limit) || !end.After(now) || v.state == "retiring" && !end.After(v.overlapEnds) {
		return false
	}
	if v.state == "retired" {
		if v.counts() && !k.makeRoom(now, r, false) {
			return false
		}
		if v.until = end; r.drain {
			v.until = limit
		}
	}
	v.state, v.ended, v.restorable, v.overlapEnds = "retiring", time.Time{}, time.Time{}, end
	if v.until.Before(end) {
		v.until = end
	}
	return true
}

func (k *refKey) retireNow(t time.Time, r refRole, number int) bool {
	now := k.now(t)
	k.settle(now)
	v := k.candidate(number, func(v *refVersion) bool { return v.state == "retiring" })
	if v == nil || v.state != "retiring" {
		return false
	}
	if v.awaits() {
		v.superseded, v.window = now, r.rollback
		if active := k.in("active"); active != nil {
			v.by = active.number
		}
	}
	v.retire(now)
	v.overlapEnds = soonest(v.overlapEnds, now)
	return true
}

// revoke ends versions. It returns the successor that it made, nil for none, and whether
// the request is allowed.
func (k *refKey) revoke(t time.Time, r refRole, number int, all, compromised, rotate, force bool) (made *refVersion, ok bool) {
	now := k.now(t)
	before := k.clone()
	k.settle(now)
	state := "revoked"
	if compromised {
		state = "compromised"
	}
	if !all && k.version(number) == nil {
		return nil, false
	}
	active, numbers := k.in("active"), []int{number}
	if compromised {
		numbers = k.reach(numbers)
	}
	endsActive, changed := false, false
	for _, v := range k.versions {
		if !all && !slices.Contains(numbers, v.number) || v.state == "compromised" || v.state == state {
			continue
		}
		changed = true
		endsActive = endsActive || v == active
		k.end(v, state, now)
	}
	revives := all && active == nil && rotate && !k.leased
	if !changed && !revives {
		*k = *before // nothing is recorded
		return nil, true
	}
	if endsActive || revives {
		if rotate && !k.leased {
			k.dropUnclaimable(now, r)
		}
		switch {
		case !rotate || k.leased:
			if !force && !rotate {
				return nil, false
			}
			k.dormant = true
		case k.planned() != nil:
			k.waits = false
			k.promote(now, r)
		default:
			made = k.add(r)
			k.rotated, k.waits = now, false
			k.supersede(now, r, nil, made.number, r.overlap, nil)
			k.activate(now, r, made)
		}
	} else if all && !rotate {
		k.dormant = true
	}
	k.prune(now, r)
	return made, true
}

// tick does what is due by the clock, without drains and automatic rotations. A version
// that can only be claimed does not replace an active one while nobody could claim it.
func (k *refKey) tick(t time.Time, r refRole) {
	now := k.now(t)
	k.settle(now)
	if v := k.in("pending"); v != nil && !k.closed(now, r) && !k.dormant &&
		(k.in("active") == nil || !v.promoteAt.After(now) && (!v.handover || r.claimable)) {
		unused := v.unused
		k.promote(now, r)
		k.waits = k.waits || unused
	}
	k.prune(now, r)
}
