// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// This file has the rules for holders who replace their keys.

// offered reports whether v was made for a holder, and has never been active. v may be nil.
func (v *refVersion) offered() bool { return v != nil && len(v.got) > 0 && v.activated.IsZero() }

// planned returns the pending version unless it is offered.
func (k *refKey) planned() *refVersion {
	if v := k.in("pending"); !v.offered() {
		return v
	}
	return nil
}

// reach returns the versions that the holders of some can have got in exchange, with those.
func (k *refKey) reach(had []int) []int {
	all := slices.Clone(had)
	for i := 0; i < len(all); i++ {
		for _, v := range k.versions {
			if slices.Contains(v.got, all[i]) && !slices.Contains(all, v.number) {
				all = append(all, v.number)
			}
		}
	}
	return all
}

// exchange returns the version that the holder of an accepted one gets for it, nil for none.
func (k *refKey) exchange(t time.Time, r refRole, had *refVersion) *refVersion {
	now := k.now(t)
	active, pending := k.in("active"), k.in("pending")
	got := active
	switch {
	case had == pending:
		got = had
	case active == nil || !active.accepted(now), had != active && !now.Before(had.overlapEnds), had == active && pending != nil && len(pending.got) == 0:
		return nil
	case had != active:
	case pending != nil:
		got = pending
	case slices.ContainsFunc(k.versions, func(v *refVersion) bool { return v.at(now) == "retiring" && !v.secondary && now.Before(v.overlapEnds) }):
		return nil
	default:
		untilUsed := keyring.UntilUsed
		var ok bool
		if got, ok = k.rotate(t, r, rotation{delay: &untilUsed}); !ok {
			return nil
		}
		got.unused = true
	}
	if !got.readable {
		return nil
	}
	if got != had && !slices.Contains(got.got, had.number) {
		got.got = append(slices.Clone(got.got), had.number)
	}
	return got
}

// held returns the key and the version of a token if its holder may replace it, and else nil and the
// code with which a use of it is refused.
func (m *reference) held(t time.Time, ask refAsk) (*refKey, *refVersion, string) {
	code, k, v := m.verdict(t, ask)
	if code != "VALID" {
		return nil, nil, code
	}
	now := k.now(t)
	whole := len(m.scopesOf(k, v, now)) == len(m.scopesOf(k, &refVersion{state: "active"}, now))
	if !m.roles[k.role].self || k.leased || v.brought || v.leaks || !whole {
		return nil, nil, code
	}
	return k, v, code
}

// suspected reports whether an incident that is not over may name versions of the key.
func (m *reference) suspected(k *refKey) bool {
	for _, i := range m.incidents {
		if _, named := i.keys[k.id]; !i.closed && (named || i.role == k.role) {
			return true
		}
	}
	return false
}

// exchange has the holder of a token look it up, or replace it.
func (x *modelMachine) exchange() {
	ask := refAsk{token: rapid.SampledFrom(x.tokens[max(0, len(x.tokens)-8):]).Draw(x.T, "token"), ip: "10.1.2.3"}
	ask.imported = slices.Contains(modelImports, ask.token)
	path := rapid.SampledFrom([]string{rotateSelfPattern, rotateSelfPattern, lookupSelfPattern}).Draw(x.T, "path")
	faulty, version := x.fault != nil, 0
	a := x.attempt(path, func() *answer { return x.m.held(path, ask.token, ask.ip, "") }, func(ref *reference) int {
		k, v, _ := ref.held(x.now(), ask)
		if k == nil {
			return http.StatusBadRequest
		}
		suspected := ref.suspected(k)
		if path == rotateSelfPattern {
			v = k.exchange(x.now(), ref.role(k.role), v)
		}
		switch {
		case v == nil:
			return http.StatusBadRequest
		case suspected:
			version = v.number
			return undecided
		}
		version = v.number
		return http.StatusOK
	})
	k, _ := x.ref.find(ask.token)
	switch {
	case k == nil:
		return
	case a.status == http.StatusBadRequest:
	case a.status == http.StatusOK && number(x, a.data[fieldVersion]) != version:
		x.Fatalf("%s answers %v, the model says version %d", path, a.data, version)
	case path == lookupSelfPattern:
	case a.status == http.StatusOK && !faulty:
		x.ref.heard(k, version, false)
		x.issued(k.name, version, a)
	default:
		x.ref.mayHaveHeard(k, version, false)
	}
}

// followFirstUse updates the model with the time at which a version that a holder got can become
// active. It must have been used before.
func (x *modelMachine) followFirstUse(name string, k *refKey) {
	v := k.in("pending")
	if v == nil || len(v.got) == 0 {
		return
	}
	stored, err := x.m.engineNow().store.Key(x.Context(), k.id)
	if err != nil || stored == nil {
		x.Fatalf("%s: %v", name, err)
	}
	kept, _ := stored.Version(v.number)
	v.unused = kept.FirstUsedTime.IsZero()
	if v.unused || kept.FirstUsedTime.Equal(v.promoteAt) {
		return
	}
	if v.used == 0 && !x.failed {
		x.Fatalf("at %s version %d of %s is to be promoted at %s, and nobody has used it", clock.Stamp(x.now()), v.number, name, clock.Stamp(kept.FirstUsedTime))
	}
	v.promoteAt = kept.FirstUsedTime
}
