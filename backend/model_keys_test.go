// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

func (x *modelMachine) create(name, role, imported string) {
	spec := refSpec{name: name, role: role, imported: imported, hashed: imported != "" && rapid.Bool().Draw(x.T, "hashed")}
	data := object{fieldRole: role}
	switch {
	case spec.hashed:
		data[fieldImportSHA256] = token.Sum(imported).Hex()
	case imported != "":
		data[fieldImportKey] = imported
	}
	x.drawTerms(&spec, data)
	if rapid.Bool().Draw(x.T, "own scopes") {
		spec.scopes, data[fieldScopes] = []string{"a"}, []any{"a"}
	}
	switch rapid.IntRange(0, 5).Draw(x.T, "more") {
	case 0:
		spec.ranges, data[fieldBoundCIDRs] = []string{"10.1.0.0/16"}, []any{"10.1.0.0/16"}
	case 1:
		spec.note, data[fieldMetadata] = "x", object{"note": "x"}
	}
	now := x.now()
	a := x.ask(logical.UpdateOperation, "keys/"+name, data, func(ref *reference) int {
		if !ref.create(now, spec) {
			return http.StatusBadRequest
		}
		return http.StatusOK
	})
	if imported == "" && a.status < 300 {
		x.issued(name, 1, a)
	}
}

func (x *modelMachine) createSome() {
	name := x.name()
	if x.ref.keys[name] != nil {
		x.Skip("it exists")
	}
	x.create(name, x.role(), rapid.SampledFrom(append([]string{"", ""}, modelImports...)).Draw(x.T, "import"))
	// The flag for imports is set before the first one, and stays if that fails.
	x.ref.imports = x.ref.imports || x.hasImports()
}

func (x *modelMachine) rotate() {
	name, o, data := x.name(), rotation{}, object{}
	if rapid.Bool().Draw(x.T, "with an overlap") {
		overlap := rapid.SampledFrom([]time.Duration{0, 10 * time.Minute, 2 * time.Hour, 13 * time.Hour}).Draw(x.T, "overlap")
		o.overlap, data[fieldOverlapPeriod] = &overlap, int(overlap.Seconds())
	}
	if rapid.IntRange(0, 2).Draw(x.T, "with a delay") == 0 {
		delay := rapid.SampledFrom([]time.Duration{0, 20 * time.Minute}).Draw(x.T, "delay")
		o.delay, data[fieldActivationDelay] = &delay, int(delay.Seconds())
	}
	if o.force = rapid.Bool().Draw(x.T, "force"); o.force {
		data[fieldForce] = true
	}
	if rapid.IntRange(0, 3).Draw(x.T, "narrow") == 0 {
		o.narrowed, data[fieldOverlapScopes] = []string{"a"}, []any{"a"}
	}
	id := rapid.SampledFrom([]string{"", "", "once", "twice"}).Draw(x.T, "request_id")
	asked := toJSON(data)
	if id != "" {
		data["request_id"] = id
	}
	number, retired := 0, []int{}
	a := x.verb("rotate", name, data, func(k *refKey, r refRole) bool {
		now := k.now(x.now())
		if old, known := k.requests[id]; known && id != "" && now.Before(old.at.Add(24*time.Hour)) {
			number, retired = old.version, old.retired
			return old.asked == asked
		}
		before := k.acceptedNow(now)
		v, ok := k.rotate(x.now(), r, o)
		if !ok {
			return false
		}
		number = v.number
		retired = slices.DeleteFunc(before, func(n int) bool { return slices.Contains(k.acceptedNow(now), n) })
		if id != "" {
			k.requests[id] = refRequest{asked: asked, version: number, retired: retired, at: now}
		}
		return true
	})
	if a.status >= 300 {
		return
	}
	if got, ok := a.data[fieldVersion].(float64); !ok || int(got) != number {
		x.Fatalf("rotate answers version %v, the model says %d", a.data[fieldVersion], number)
	}
	if got, there := a.data[fieldRetired]; there != (len(retired) > 0) || there && toJSON(got) != toJSON(retired) {
		x.Fatalf("rotate answers that it has ended %v, the model says %v", got, retired)
	}
	x.issued(name, number, a)
}

func (x *modelMachine) promote() {
	x.verb("promote", x.name(), nil, x.unlessSuspect(func(k *refKey, r refRole) bool {
		now := k.now(x.now())
		k.settle(now)
		if k.in("pending") == nil || k.closed(now, r) {
			return false
		}
		k.promote(now, r)
		k.prune(now, r)
		return true
	}))
}

func (x *modelMachine) rollback() {
	number, newer, force := x.before(), rapid.IntRange(0, 3).Draw(x.T, "revoke_newer") == 0, rapid.Bool().Draw(x.T, "force")
	x.verb("rollback", x.name(), object{fieldVersion: number, fieldRevokeNewer: newer, fieldForce: force}, x.unlessSuspect(func(k *refKey, r refRole) bool {
		return k.rollback(x.now(), r, number, newer, force)
	}))
}

func (x *modelMachine) extend() {
	number := x.before()
	by := rapid.SampledFrom([]time.Duration{0, 30 * time.Minute, 3 * time.Hour, 11 * time.Hour}).Draw(x.T, "by")
	name := x.name()
	if k := x.ref.keys[name]; k != nil && slices.ContainsFunc(k.versions, func(v *refVersion) bool { return v.leaks }) {
		x.ref.stretched = true
	}
	x.verb("extend", name, object{fieldVersion: number, fieldOverlapPeriod: int(by.Seconds())}, x.unlessSuspect(func(k *refKey, r refRole) bool {
		return k.extend(x.now(), r, number, by)
	}))
}

func (x *modelMachine) retire() {
	number, name, force := x.before(), x.name(), rapid.IntRange(0, 2).Draw(x.T, "force") > 0
	x.ask(logical.UpdateOperation, "retire/"+name, object{fieldVersion: number, fieldForce: force}, func(ref *reference) int {
		k := ref.keys[name]
		if k == nil {
			return http.StatusNotFound
		}
		now := k.now(x.now())
		k.settle(now)
		v := k.candidate(number, func(v *refVersion) bool { return v.state == "retiring" })
		switch {
		case v == nil || v.state != "retiring", !force && x.usedLately(v):
			return http.StatusBadRequest
		case !force:
			k.retireNow(x.now(), ref.role(k.role), number)
			return undecided // some sources may not have moved to a newer version
		}
		k.retireNow(x.now(), ref.role(k.role), number)
		return http.StatusOK
	})
}

func (x *modelMachine) revoke() {
	number, name := x.version(), x.name()
	all := rapid.IntRange(0, 5).Draw(x.T, "all") == 0
	compromised, rotate, force := rapid.Bool().Draw(x.T, "compromised"), rapid.Bool().Draw(x.T, "rotate"), rapid.Bool().Draw(x.T, "force")
	data := object{fieldCompromised: compromised, fieldRotate: rotate, fieldForce: force}
	if all {
		data[fieldAll] = true
	} else {
		data[fieldVersion] = number
	}
	a := x.verb("revoke", name, data, func(k *refKey, r refRole) bool {
		_, ok := k.revoke(x.now(), r, number, all, compromised, rotate, force)
		return ok
	})
	if v, ok := a.data[fieldVersion].(float64); ok {
		x.issued(name, int(v), a)
	}
}

func (x *modelMachine) toggle() {
	name, enabled := x.name(), rapid.Bool().Draw(x.T, "enabled")
	x.ask(logical.PatchOperation, "keys/"+name, object{fieldEnabled: enabled}, func(ref *reference) int {
		if ref.keys[name] == nil {
			return http.StatusNotFound
		}
		ref.keys[name].disabled = !enabled
		return http.StatusNoContent
	})
}

func (x *modelMachine) rescope() {
	name := x.name()
	a := x.ask(logical.PatchOperation, "keys/"+name, object{fieldScopes: []any{"a"}}, func(ref *reference) int {
		if ref.keys[name] == nil {
			return http.StatusNotFound
		}
		ref.keys[name].scopes = []string{"a"}
		return http.StatusNoContent
	})
	x.ownScopes(name, a)
}

// ownScopes reads from storage whether a key has scopes of its own, after a change of them
// has failed. If the role has the same ones, no answer shows it.
func (x *modelMachine) ownScopes(name string, a *answer) {
	k := x.ref.keys[name]
	if k == nil || a.status < 500 {
		return
	}
	stored, err := x.m.engineNow().store.Key(x.Context(), x.m.keyID(name))
	if err != nil {
		x.Fatal(err)
	}
	k.scopes = nil
	if stored.Scopes != nil {
		k.scopes = *stored.Scopes
	}
}

func (x *modelMachine) remove() {
	name := x.name()
	if rapid.IntRange(0, 2).Draw(x.T, "seldom") > 0 {
		x.Skip("keys should live for a while")
	}
	x.ask(logical.DeleteOperation, "keys/"+name, nil, func(ref *reference) int {
		if k := ref.keys[name]; k != nil {
			ref.burySuspects(k, x.now())
			ref.remove(name)
		}
		return http.StatusNoContent
	})
}

func (x *modelMachine) confirm() {
	number := x.version()
	name := x.name()
	a := x.ask(logical.UpdateOperation, "confirm/"+name, object{fieldVersion: number, fieldInstance: "eu-1"}, func(ref *reference) int {
		switch k := ref.keys[name]; {
		case k == nil:
			return http.StatusNotFound
		case k.version(number) == nil:
			return http.StatusBadRequest
		}
		ref.heard(ref.keys[name], number, true)
		return http.StatusNoContent
	})
	k := x.ref.keys[name]
	if k == nil || k.version(number) == nil {
		return
	}
	if a.status >= 500 {
		x.ref.mayHaveHeard(k, number, true)
	}
	for _, v := range k.versions { // the instance has taken back what it said of another one, or may have
		if v.number != number && v.used == 0 {
			v.told, v.adopted = false, false
		}
	}
}

func (x *modelMachine) report() {
	name := x.name()
	k := x.ref.keys[name]
	if k == nil {
		x.Skip("no key")
	}
	v := rapid.SampledFrom(k.versions).Draw(x.T, "of")
	used, refused := v.used, 0
	if v.accepted(k.now(x.now())) {
		refused = 2 // refusals of an ended version would count as clients that were left behind
	}
	x.requests++
	a := x.ask(logical.UpdateOperation, "usage", object{"verifier": "edge", "boot": "b", "sequence": x.requests, "reported_through": x.now().Format(time.RFC3339Nano), "entries": []any{
		object{fieldKeyID: x.m.keyID(name), fieldVersion: v.number, fieldSource: "edge", "count": 3},
		object{fieldKeyID: x.m.keyID(name), fieldVersion: v.number, fieldSource: "edge", "refused": refused, "code": "INSUFFICIENT_SCOPE"},
	}}, func(ref *reference) int {
		ref.keys[name].refuse("INSUFFICIENT_SCOPE", refused)
		ref.heard(ref.keys[name], v.number, true)
		one := ref.keys[name].version(v.number)
		one.used += 3
		one.lastUsed = x.now()
		return http.StatusOK
	})
	if a.status >= 500 {
		x.ref.mayHaveHeard(x.ref.keys[name], v.number, true)
	}
	if one := x.ref.keys[name].version(v.number); a.status >= 500 && one.used == used {
		one.used += 3 // it may have been counted all the same
		x.ref.keys[name].refuse("INSUFFICIENT_SCOPE", refused)
	}
}
