// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// advance moves the clock, often to an instant at which something changes, or to just
// before or after it.
func (x *modelMachine) advance() {
	now, to := x.now(), []time.Time{}
	for _, k := range x.ref.keys {
		if r := x.ref.role(k.role); r.automatic() {
			for _, late := range []time.Duration{0, 2 * time.Minute} {
				if t := r.next(k.rotated).Add(late); t.After(now) {
					to = append(to, t)
				}
			}
		}
		if k.expire.After(now) {
			to = append(to, k.expire.Add(-time.Millisecond), k.expire)
		}
		for _, v := range k.versions {
			for _, t := range []time.Time{v.overlapEnds, v.until, v.expire, v.promoteAt, v.restorable} {
				for _, by := range []time.Duration{-time.Millisecond, 0, time.Millisecond} {
					if t.Add(by).After(now) && t.Sub(now) < 30*24*time.Hour {
						to = append(to, t.Add(by))
					}
				}
			}
		}
	}
	for _, c := range x.ref.claims {
		for _, by := range []time.Duration{-time.Millisecond, 0} {
			if t := c.expires.Add(by); t.After(now) && !c.used {
				to = append(to, t)
			}
		}
	}
	slices.SortFunc(to, time.Time.Compare)
	d := rapid.SampledFrom([]time.Duration{time.Second, 10 * time.Minute, 59 * time.Minute, 5 * time.Hour, 25 * time.Hour}).Draw(x.T, "for")
	if len(to) > 0 && rapid.Bool().Draw(x.T, "to an instant") {
		until := rapid.SampledFrom(to).Draw(x.T, "until")
		// The engine's clock counts whole milliseconds. Some instants, such as the middle
		// of an overlap, lie between two.
		d = until.Add(time.Millisecond - 1).Truncate(time.Millisecond).Sub(now)
	}
	x.m.clock.Advance(d)
	x.passCut()
	x.look()
	x.calm += d
}

func (x *modelMachine) jump() {
	x.m.clock.Jump(rapid.SampledFrom([]time.Duration{-30 * time.Hour, -2 * time.Hour, -10 * time.Minute, 10 * time.Minute, 3 * time.Hour}).Draw(x.T, "by"))
	x.passCut()
	x.calm = -72 * time.Hour
}

// tick does the periodic work, or asks for it with sweep.
func (x *modelMachine) tick() {
	crash, running := x.begin(), maps.Clone(x.jobs)
	sweep := rapid.IntRange(0, 3).Draw(x.T, "sweep") == 0
	elapsed := x.m.clock.Elapsed()
	if jumped := x.now().Sub(x.wall) - (elapsed - x.elapsed); jumped.Abs() > time.Hour {
		x.suspended = elapsed + 110*time.Second
	}
	x.wall, x.elapsed = x.now(), elapsed
	suspended := elapsed < x.suspended
	var err error
	if sweep {
		a := x.m.request(logical.UpdateOperation, "sweep", nil)
		if a.status >= 300 {
			err = fmt.Errorf("status %d", a.status)
		} else if a.data["suspended"] != suspended {
			x.Fatalf("sweep answers %s, the model says suspended: %t", a, suspended)
		}
	} else {
		e := x.m.engineNow()
		if _, err = e.ticker.Tick(x.Context()); suspended != (err != nil && strings.Contains(err.Error(), "suspended")) {
			x.Fatalf("a tick says %v, the model says suspended: %t", err, suspended)
		}
		if err == nil {
			err = e.bulk.Run(x.Context())
		}
		if err == nil {
			err = e.flush(x.Context())
		}
		if err == nil {
			err = e.endClaims(x.Context())
		}
		if err == nil {
			err = e.incidents.Sweep(x.Context())
		}
	}
	failed := x.end(crash)
	x.unflushed = x.unflushed && (err != nil || failed || suspended)
	switch {
	case err != nil && !failed && !suspended:
		x.Fatalf("a tick fails: %v", err)
	case failed:
		for role, running := range x.jobs {
			if running {
				x.askJob(role)
			}
		}
	case err == nil && !suspended:
		x.jobs = map[string]bool{}
	}
	x.follow(!suspended, err == nil && !suspended, running)
	x.tell(failed)
}

// follow updates the model with what the engine did by itself, and fails if that was not
// allowed. may is false while such work is suspended. done is set if everything due was
// done. running are the roles of which all keys were being rotated before.
func (x *modelMachine) follow(may, done bool, running map[string]bool) {
	for name, k := range x.ref.keys {
		stored := x.stored(name, k)
		if stored == nil {
			if k.leased && k.acceptedAt(k.now(x.latest)) == 0 {
				x.ref.remove(name) // a leased key is removed a day after its end
				continue
			}
			x.Fatalf("%s is gone", name)
		}
		r := x.ref.role(k.role)
		if may {
			x.putOff(name, k, stored, r)
		}
		if !may || x.differs(k, stored) == "" {
			continue
		}
		next := k.clone()
		if !x.passedOver(next, stored) {
			next.tick(x.now(), r)
		}
		x.drained(next, stored)
		x.rotations(name, next, stored, r, running[k.role], done)
		if diff := x.differs(next, stored); diff != "" {
			x.Fatalf("at %s, after a tick, %s: %s", clock.Stamp(x.now()), name, diff)
		}
		x.ref.keys[name] = next
	}
	for name, k := range x.ref.keys {
		k.waits = k.waits && !done
		// After a failure of storage, the model may have taken this rotation for a
		// scheduled one.
		if done && !x.failed && running[k.role] && x.ref.role(k.role).unattended() && !k.leased && !k.closed(x.now(), x.ref.role(k.role)) && !k.dormant && k.planned() == nil && k.job != x.rounds[k.role] && !x.sleeps(name, k.role) {
			x.Fatalf("at %s the rotation of role %s has finished and left %s out", clock.Stamp(x.now()), k.role, name)
		}
	}
	if done && x.calm > 4*time.Hour {
		x.nothingOverdue()
	}
}

// sleeps reports whether the rotation of a role has skipped a key because its clients may
// not ask for a new one in time. If the clock was set back, the time at which they ask
// again can be far ahead.
func (x *modelMachine) sleeps(name, role string) bool {
	return slices.ContainsFunc(list(x, x.m.read("roles/" + role + "/rotate")["failures"]), func(one any) bool {
		failure := aMap(x, one)
		return failure["key"] == name && strings.Contains(text(x, failure["error"]), "may sleep until")
	})
}

// putOff updates the model if a promotion was postponed by an hour, because nobody could
// claim the new version.
func (x *modelMachine) putOff(name string, k *refKey, stored object, r refRole) {
	v := k.in("pending")
	if v == nil {
		return
	}
	if len(v.got) > 0 {
		x.followFirstUse(name, k)
		return
	}
	for _, shown := range versions(x, stored) {
		if number(x, shown[fieldVersion]) != v.number || shown["promote_time"] == nil {
			continue
		}
		later := k.now(x.now()).Add(time.Hour)
		if at := moment(x, shown["promote_time"]); at.Equal(wholeSeconds(later)) && !at.Equal(wholeSeconds(v.promoteAt)) && v.handover && !r.claimable {
			v.promoteAt = later
		} else if !at.Equal(wholeSeconds(v.promoteAt)) {
			x.Fatalf("at %s version %d of %s is to be promoted at %s, the model says %s", clock.Stamp(x.now()), v.number, name, clock.Stamp(at),
				clock.Stamp(v.promoteAt))
		}
	}
}

// passedOver reports whether a rotation of the role without an overlap has ended the
// pending version, or any has superseded an offered one, before its promotion, which was due. That version may be gone by now.
func (x *modelMachine) passedOver(k *refKey, stored object) bool {
	v := k.in("pending")
	return v != nil && (x.cutOver[k.role] || v.offered()) && !slices.ContainsFunc(versions(x, stored), func(shown object) bool {
		lives := shown[fieldState] == "pending" || shown["activated_time"] != nil
		return number(x, shown[fieldVersion]) == v.number && lives || shown["superseded_by"] != nil && number(x, shown["superseded_by"]) == v.number
	})
}

// usedLately reports whether a version was used within the quiet period. It also returns
// true if that is unknown, because the process started within it. Such a version does not
// count as drained.
func (x *modelMachine) usedLately(v *refVersion) bool {
	return v.lastUsed.After(x.loaded) && x.now().Sub(v.lastUsed) < modelQuiet || x.now().Sub(x.loaded) < modelQuiet
}

// drained updates the model with versions that the engine has retired because they were
// drained. If they had leaked, they are compromised instead. A version that was used lately is
// not one of them.
func (x *modelMachine) drained(k *refKey, stored object) {
	now := k.now(x.now())
	for _, shown := range versions(x, stored) {
		v := k.version(number(x, shown[fieldVersion]))
		if v == nil || v.state != "retiring" || shown[fieldState] != "retired" && (!v.leaks || shown[fieldState] != "compromised") {
			continue
		}
		if x.usedLately(v) || now.Before(v.overlapEnds) || !v.until.After(v.overlapEnds) {
			continue // it can only have ended to make room for a rotation
		}
		v.retire(now)
	}
}

// rotations updates the model with the automatic rotations of a key since the last tick.
// There may be one by the schedule, if it was due, and one by a rotation of the whole role
// that had not reached the key before. A key that is not stored rotates only while somebody
// can claim it. If both explain the same rotation, it was that of the role if that has
// finished.
func (x *modelMachine) rotations(name string, k *refKey, stored object, r refRole, running, done bool) {
	latest := number(x, versions(x, stored)[0][fieldVersion])
	if latest == k.latest() {
		return
	}
	due, job := k.due(x.now(), r), running && k.job != x.rounds[k.role] && r.unattended()
	why := "neither is so"
	for _, way := range []struct{ due, job bool }{{due: !done, job: done}, {due: done, job: !done}, {due: true, job: true}} {
		if way.due && !due || way.job && !job {
			continue
		}
		next := k.clone()
		if way.due && !x.rotated(next, stored, r, false) || way.job && !x.rotated(next, stored, r, true) {
			why = "that is not allowed"
			continue
		}
		if why = x.differs(next, stored); why == "" {
			*k = *next
			return
		}
	}
	x.Fatalf("at %s %s was rotated from version %d to %d, its role being rotated: %t, it being due: %t; %s",
		clock.Stamp(x.now()), name, k.latest(), latest, job, due, why)
}

// rotated applies an automatic rotation to the model: one by the schedule, or with job one
// by a rotation of the whole role with force. It reports whether that is allowed.
func (x *modelMachine) rotated(k *refKey, stored object, r refRole, job bool) bool {
	now := k.now(x.now())
	o := rotation{force: job}
	// Shortly before age ends the active version, the key rotates even if
	// max_accepted_versions is reached.
	if _, final := k.lastChance(r); !job && !final.IsZero() && !now.Before(final) {
		o.room = 1
	}
	if job && x.cutOver[k.role] {
		o.overlap = new(time.Duration)
	} else if active := k.in("active"); active != nil {
		// If the role was changed, clients may still sleep as long as it told them before.
		// The overlap is then longer.
		kept, err := x.m.engineNow().store.Key(x.Context(), text(x, stored[fieldKeyID])) // answers have whole seconds
		if err != nil || kept == nil {
			x.Fatalf("the key that was rotated cannot be read: %v", err)
		}
		if v, _ := kept.Version(active.number); !v.OverlapEnds.IsZero() {
			if overlap := v.OverlapEnds.Sub(now); overlap > r.overlap {
				o.overlap, o.delay = &overlap, &r.delay
			}
		}
	}
	if _, ok := k.rotate(x.now(), r, o); !ok {
		return false
	}
	if job {
		k.job = x.rounds[k.role]
	}
	return true
}

// nothingOverdue fails if a planned rotation is more than two minutes late.
func (x *modelMachine) nothingOverdue() {
	for name, k := range x.ref.keys {
		if k.leased {
			continue
		}
		shown := x.m.read("keys/" + name)
		stored, err := x.m.engineNow().store.Key(x.Context(), x.m.keyID(name))
		if err != nil {
			x.Fatal(err)
		}
		if k.now(x.now()).Sub(stored.Recorded) < 3*time.Minute {
			continue // it was filed again in the due index, for the next minute at the earliest
		}
		if shown["rotation_blocked"] != nil || shown[fieldNextRotation] == nil || shown["pending_version"] != nil {
			continue
		}
		if next := moment(x, shown[fieldNextRotation]); x.now().Sub(next) > 2*time.Minute {
			x.Fatalf("at %s, after a tick, the rotation of %s planned for %s has not happened", clock.Stamp(x.now()), name, clock.Stamp(next))
		}
	}
}
