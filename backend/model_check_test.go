// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// stored returns the answer of keys/<name>, or for a leased key the same fields from
// storage. It returns nil if there is no such key.
func (x *modelMachine) stored(name string, k *refKey) object {
	if !k.leased {
		return x.m.request(logical.ReadOperation, "keys/"+name, nil).data
	}
	kept, err := x.m.engineNow().store.Key(x.Context(), name)
	if err != nil {
		x.Fatal(err)
	}
	if kept == nil || !kept.Deleted.IsZero() {
		return nil
	}
	list := []any{}
	for _, v := range slices.Backward(kept.Versions) {
		data := object{fieldVersion: float64(v.Number), fieldState: v.StateAt(kept.Now(x.now())).String()}
		putTime(data, fieldOverlapEnds, v.OverlapEnds)
		putTime(data, fieldAcceptedUntil, v.AcceptedUntil)
		putTime(data, fieldExpireTime, v.ExpireTime)
		list = append(list, data)
	}
	return object{fieldEnabled: true, "versions": list}
}

// differs returns the first difference between an answer about a key and the model, "" if
// there is none.
func (x *modelMachine) differs(k *refKey, shown object) string {
	now := k.now(x.now())
	if shown[fieldEnabled] == k.disabled {
		return fmt.Sprintf("enabled is %v", shown[fieldEnabled])
	}
	if role, there := shown[fieldRole]; there && role != k.role {
		return fmt.Sprintf("its role is %v", role)
	}
	if ended, there := shown[fieldEnded]; there && ended != k.ended(now, x.ref.roles[k.role]) {
		return fmt.Sprintf("ended is %v", ended)
	}
	scopes := k.scopes
	if scopes == nil {
		scopes = x.ref.roles[k.role].scopes
	}
	if end := shown[fieldExpireTime]; !k.leased && (end == nil) != k.expire.IsZero() || end != nil && end != clock.Stamp(k.expire) {
		return fmt.Sprintf("its expire_time is %v, want %s", end, clock.Stamp(k.expire))
	}
	if own, there := shown[fieldScopes]; there && fmt.Sprint(own) != fmt.Sprint(scopes) {
		return fmt.Sprintf("its scopes are %v, want %v", own, scopes)
	}
	if meta, there := shown[fieldMetadata]; there {
		note, _ := aMap(x, meta)["note"].(string)
		if ranges := fmt.Sprint(shown[fieldBoundCIDRs]); note != k.note || ranges != fmt.Sprint(k.ranges) {
			return fmt.Sprintf("its note is %q and its ranges are %s, want %q and %v", note, ranges, k.note, k.ranges)
		}
	}
	list := versions(x, shown)
	if len(list) != len(k.versions) {
		return fmt.Sprintf("it has %d versions, the model %d", len(list), len(k.versions))
	}
	for i, v := range k.versions {
		one := list[len(list)-1-i]
		state := v.at(now)
		got := fmt.Sprint(one[fieldVersion], " ", one[fieldState])
		if want := fmt.Sprint(v.number, " ", state); got != want {
			return fmt.Sprintf("there is version %s, the model says %s", got, want)
		}
		want := map[string]time.Time{fieldExpireTime: v.expire}
		if state == "retiring" {
			want[fieldOverlapEnds], want[fieldAcceptedUntil] = v.overlapEnds, v.until
		}
		if state == "revoked" || state == "compromised" || state == "retired" {
			delete(want, fieldExpireTime)
		}
		for field, t := range want {
			if text, there := one[field].(string); there != !t.IsZero() || there && text != clock.Stamp(t) {
				return fmt.Sprintf("%s of version %d is %v, the model says %s", field, v.number, one[field], clock.Stamp(t))
			}
		}
	}
	return ""
}

// fits returns the first difference between the mount and ref, "" if there is none.
func (x *modelMachine) fits(ref *reference) string {
	for _, name := range modelNames {
		a := x.m.request(logical.ReadOperation, "keys/"+name, nil)
		k := ref.keys[name]
		if (a.status == http.StatusOK) != (k != nil) {
			return fmt.Sprintf("%s is answered with %d", name, a.status)
		}
		if k == nil {
			continue
		}
		if diff := x.differs(k, a.data); diff != "" {
			return name + ": " + diff
		}
	}
	for id, k := range ref.keys {
		if k.leased {
			shown := x.stored(id, k)
			if shown == nil {
				return id + " is gone"
			}
			if diff := x.differs(k, shown); diff != "" {
				return id + ": " + diff
			}
		}
	}
	for _, name := range modelRoleNames {
		a := x.m.request(logical.ReadOperation, "roles/"+name, nil)
		r, there := ref.roles[name]
		if there != (a.status == http.StatusOK) {
			return fmt.Sprintf("role %s is answered with %d", name, a.status)
		}
		if !there {
			continue
		}
		shown, schedule := a.data, ""
		switch {
		case r.zone != nil:
			schedule = "CRON_TZ=Europe/Berlin 30 2 * * *"
		case r.daily > 0:
			schedule = "0 6 * * *"
		}
		// Every variant of a role differs from the others in one of these fields.
		got := fmt.Sprint(shown["overlap_period"], shown["version_ttl"], shown["rotation_period"], shown["max_accepted_versions"],
			shown["rollback_window"], shown["activation_delay"], shown["extend_until_drained"], shown[fieldScopes], shown[fieldOverlapScopes], shown[fieldBoundCIDRs],
			shown["retrievable"], shown["rotation_schedule"], shown["rotation_jitter"], shown["disable_automated_rotation"], shown[fieldEnabled], shown["self_rotation"])
		if want := fmt.Sprint(r.overlap.Seconds(), r.ttl.Seconds(), r.period.Seconds(), r.accepted,
			r.rollback.Seconds(), r.delay.Seconds(), r.drain, r.scopes, r.late, r.ranges, !r.secret, schedule, r.jitter, r.manual, !r.disabled, r.self); got != want {
			return fmt.Sprintf("role %s is %s, want %s", name, got, want)
		}
	}
	return x.settingsFit(ref)
}

// check runs after every step. It compares the answers about keys and roles, the verdicts
// on tokens, and what clients are served with the model.
func (x *modelMachine) check() {
	fault := x.fault
	x.fault = nil
	defer func() { x.fault = fault }()
	x.look()
	if diff := x.fits(x.ref); diff != "" {
		x.Fatalf("at %s %s", clock.Stamp(x.now()), diff)
	}
	for name, k := range x.ref.keys {
		x.checkRecorded(name, k)
		if !k.leased {
			x.checkServed(name, k)
			x.checkUse(name, k)
			x.checkIdentity(name, k)
			x.checkPast(name, k)
		}
	}
	x.forgetful = false
	x.checkLists()
	x.checkIncidents()
	x.checkVerdicts()
	if x.requests%3 == 1 {
		x.followEdge()
	}
}

// checkRecorded checks the time of the last change of a key. It must not go back while the
// clock is behind it, and is never later than the clock has ever shown.
func (x *modelMachine) checkRecorded(name string, k *refKey) {
	stored, err := x.m.engineNow().store.Key(x.Context(), x.m.idOf(name, k.leased))
	if err != nil || stored == nil {
		x.Fatalf("%s: %v", name, err)
	}
	if stored.Recorded.Before(k.recorded) && x.now().Before(k.recorded) || stored.Recorded.After(x.latest) {
		x.Fatalf("%s was last changed at %s, the model says %s, and the clock has shown %s at most", name, clock.Stamp(stored.Recorded),
			clock.Stamp(k.recorded), clock.Stamp(x.latest))
	}
	k.recorded = stored.Recorded
}

// checkServed checks that clients are served the active version, and that it is accepted.
func (x *modelMachine) checkServed(name string, k *refKey) {
	a := x.m.request(logical.ReadOperation, "static-creds/"+name, nil)
	status, v := k.served(x.now())
	if a.status != status {
		x.Fatalf("at %s static-creds of %s answers %s, the model says %d", clock.Stamp(x.now()), name, a, status)
	}
	if status != http.StatusOK {
		aged := slices.ContainsFunc(k.versions, func(v *refVersion) bool { return !v.expire.IsZero() && !k.now(x.now()).Before(v.expire) })
		if active := k.in("active"); !k.dormant && !aged && (active == nil || active.readable) {
			x.Fatalf("at %s nobody can read %s, and nobody has ended it", clock.Stamp(x.now()), name)
		}
		return
	}
	if a.secret != nil {
		x.Fatalf("static-creds of %s has a lease", name)
	}
	if got := number(x, a.data[fieldVersion]); got != v.number {
		x.Fatalf("static-creds of %s answers version %d, the model says %d", name, got, v.number)
	}
	if ttl := number(x, a.data["ttl"]); ttl < 1 || ttl > 3600 {
		x.Fatalf("static-creds of %s answers a ttl of %d", name, ttl)
	}
	x.issued(name, v.number, a)
	x.ref.heard(k, v.number, false)
	if code, _, _ := x.ref.verdict(x.now(), refAsk{token: v.token, ip: "10.1.2.3"}); code != "VALID" && !k.closed(x.now(), x.ref.role(k.role)) {
		x.Fatalf("what static-creds of %s gives out is %s", name, code)
	}
}
