// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"time"
)

func soonest(t, limit time.Time) time.Time {
	if !limit.IsZero() && limit.Before(t) {
		return limit
	}
	return t
}

// over returns when time ends the version, zero for never.
func (v *refVersion) over() time.Time {
	switch v.state {
	case "pending", "active":
		return v.expire
	case "retiring":
		return soonest(v.until, v.expire)
	}
	return time.Time{}
}

func (v *refVersion) at(now time.Time) string {
	if end := v.over(); !end.IsZero() && !now.Before(end) {
		if v.leaks {
			return "compromised"
		}
		return "retired"
	}
	return v.state
}

func (v *refVersion) accepted(now time.Time) bool {
	return slices.Contains([]string{"pending", "active", "retiring"}, v.at(now))
}

func (v *refVersion) final() bool { return v.state == "revoked" || v.state == "compromised" }

// agedOut reports whether a retired version was ended by its age or its lease, not by the
// end of its overlap.
func (v *refVersion) agedOut(now time.Time) bool {
	end := v.ended
	if over := v.over(); !over.IsZero() {
		end = over
	}
	expired := !v.expire.IsZero() && !end.Before(v.expire)
	return v.at(now) == "retired" && expired && (v.superseded.IsZero() || end.Before(v.overlapEnds))
}

func (v *refVersion) restorableAt(now time.Time) bool {
	end := v.restorable
	if v.state == "retiring" {
		end = soonest(soonest(v.until, v.expire).Add(v.window), v.expire)
	}
	return v.at(now) == "retired" && now.Before(end) && (v.expire.IsZero() || now.Before(v.expire))
}

func (v *refVersion) retire(at time.Time) {
	if v.leaks {
		v.end("compromised", at)
		return
	}
	v.state, v.ended = "retired", at
	if v.until.IsZero() || v.until.After(at) {
		v.until = at
	}
	v.restorable, v.handover = time.Time{}, false
	if (v.secondary || v.offered() || !v.activated.IsZero()) && v.window > 0 && (v.expire.IsZero() || at.Before(v.expire)) {
		v.restorable = soonest(at.Add(v.window), v.expire)
	} else {
		v.readable = false
	}
}

func (v *refVersion) end(state string, at time.Time) {
	if v.leaks {
		state = "compromised"
	}
	if v.ended.IsZero() || v.ended.After(at) {
		v.ended = at
	}
	if at.Before(v.restorable) {
		v.forfeited = at
	}
	v.state, v.readable, v.handover, v.restorable = state, false, false, time.Time{}
	if v.until.After(at) {
		v.until = at
	}
}

// end ends v for good. Accepted versions that it had superseded get its own successor.
func (k *refKey) end(v *refVersion, state string, now time.Time) {
	v.end(state, now)
	for _, other := range k.versions {
		if v.by > 0 && other.by == v.number && other.state == "retiring" {
			other.by = v.by
		}
	}
}

// settle records which versions time has ended by now.
func (k *refKey) settle(now time.Time) {
	for _, v := range k.versions {
		if end := v.over(); !end.IsZero() && !now.Before(end) {
			v.retire(end)
		}
		if v.state == "retired" && !now.Before(v.restorable) {
			v.readable = false
		}
	}
	k.recorded = now
}

func (k *refKey) version(number int) *refVersion {
	for _, v := range k.versions {
		if v.number == number {
			return v
		}
	}
	return nil
}

func (k *refKey) in(state string) *refVersion {
	for _, v := range k.versions {
		if v.state == state {
			return v
		}
	}
	return nil
}

func (k *refKey) latest() int { return k.versions[len(k.versions)-1].number }

// awaits reports whether the version was imported beside the active one and the key has not
// rotated since. Its overlap then has not begun.
func (v *refVersion) awaits() bool {
	return v.secondary && v.state == "retiring" && v.superseded.IsZero()
}

func (v *refVersion) counts() bool { return !v.secondary && !v.offered() }

// counted returns how many accepted versions count towards max_accepted_versions.
func (k *refKey) counted(now time.Time) (n int) {
	for _, v := range k.versions {
		if v.accepted(now) && v.counts() {
			n++
		}
	}
	return n
}

// closed reports whether the key is refused as a whole, and so is not rotated.
func (k *refKey) closed(now time.Time, r refRole) bool {
	return k.disabled || r.disabled || k.over(now)
}

func (k *refKey) over(now time.Time) bool { return !k.expire.IsZero() && !k.now(now).Before(k.expire) }

func (k *refKey) acceptedAt(now time.Time) (n int) {
	for _, v := range k.versions {
		if v.accepted(now) {
			n++
		}
	}
	return n
}

// acceptedNow returns the numbers of the accepted versions.
func (k *refKey) acceptedNow(now time.Time) []int {
	numbers := []int{}
	for _, v := range k.versions {
		if v.accepted(now) {
			numbers = append(numbers, v.number)
		}
	}
	return numbers
}

// ended reports whether no version is accepted, and none will be by itself.
func (k *refKey) ended(t time.Time, r refRole) bool {
	return k.acceptedAt(k.now(t)) == 0 && (k.dormant || !r.automatic())
}

// makeRoom reports whether the role allows one more accepted version. With force, it
// retires the oldest retiring versions until it does.
func (k *refKey) makeRoom(now time.Time, r refRole, force bool) bool {
	for k.counted(now)+1 > r.accepted {
		i := slices.IndexFunc(k.versions, func(v *refVersion) bool { return v.at(now) == "retiring" && v.counts() })
		if i < 0 || !force {
			return false
		}
		k.versions[i].retire(now)
		k.versions[i].overlapEnds = soonest(k.versions[i].overlapEnds, now)
	}
	return true
}

// prune drops the oldest ended versions if the key has more than the role keeps. It keeps those that
// holders have exchanged for a version that is accepted or can be restored.
func (k *refKey) prune(now time.Time, r refRole) {
	over := len(k.versions) - r.keep
	last := k.latest()
	var exchanged []int
	for _, v := range k.versions {
		for _, live := range k.versions {
			if live != v && (live.accepted(now) || now.Before(live.restorable)) && slices.Contains(k.reach([]int{v.number}), live.number) {
				exchanged = append(exchanged, v.number)
			}
		}
	}
	k.versions = slices.DeleteFunc(k.versions, func(v *refVersion) bool {
		goes := over > 0 && v.number != last && (v.state == "retired" || v.state == "revoked") && !now.Before(v.restorable) && !slices.Contains(exchanged, v.number)
		if goes {
			over--
			for _, later := range k.versions {
				if i := slices.Index(later.got, v.number); i >= 0 {
					later.got = append(slices.Concat(later.got[:i], later.got[i+1:]), v.got...)
				}
			}
			k.forgotten = k.forgotten || v.brought && v.state == "revoked"
		}
		return goes
	})
}
