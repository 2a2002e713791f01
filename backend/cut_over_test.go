// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// threeAccepted returns the tokens of a key whose versions 1, 2 and 3 are all accepted.
func threeAccepted(m *mount, key object) (tokens []string) {
	m.t.Helper()
	first := cmp.Or(m.key("acme", key), shownText(key[fieldImportKey]))
	tokens = []string{first, m.rotate("acme", nil), m.rotate("acme", nil)}
	m.wantCodes("VALID VALID VALID", tokens...)
	return tokens
}

// TestARequestForNoOverlapLeavesTheNewVersionAlone checks that overlap_period=0 in a
// request ends all older versions, whatever max_accepted_versions is by then, and that a
// repeated request does so once.
func TestARequestForNoOverlapLeavesTheNewVersionAlone(t *testing.T) {
	t.Parallel()
	for name, key := range map[string]object{"made here": nil, "imported": {fieldRole: "r", fieldImportKey: "elsewhere-0123456789"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := mountWithRole(t, object{"overlap_period": "24h"})
			tokens := threeAccepted(m, key)
			m.role(object{"overlap_period": "24h", "max_accepted_versions": 2})
			ask := object{"overlap_period": "0", "request_id": "leak-7"}
			a := m.write("rotate/acme", ask)
			wantValues(t, "rotate", a, object{"retired": []any{1, 2, 3}, "overlap_ends": nil})
			m.wantCodes("RETIRED RETIRED RETIRED VALID", append(tokens, text(t, a["api_key"]))...)
			m = m.reopen()
			m.write("extend/acme", object{"version": 2, "overlap_period": "1h"})
			wantValues(t, "repeated", m.write("rotate/acme", ask), object{"retired": a["retired"], "version": a["version"]})
			m.wantStates("acme", "retired retiring retired active")
		})
	}
}

// TestARolesOwnZeroEndsTheFormerVersionAlone checks that an overlap_period of 0 in the role
// ends only the former version. Somebody may have extended another one.
func TestARolesOwnZeroEndsTheFormerVersionAlone(t *testing.T) {
	t.Parallel()
	for _, scheduled := range []bool{false, true} {
		m := mountWithRole(t, object{"overlap_period": "24h"})
		tokens := threeAccepted(m, nil)
		m.role(object{"overlap_period": 0, "refresh_interval": 60, "rotation_period": "2h"})
		if scheduled {
			m.pass(125 * time.Minute)
		} else if a := m.write("rotate/acme", nil); !same(a["retired"], []any{3}) {
			t.Errorf("rotate answers %v", without(a, "api_key"))
		}
		m.wantStates("acme", "retiring retiring retired active")
		m.wantCodes("VALID VALID RETIRED", tokens...)
	}
}

// TestNoOverlapAfterADelay checks that the other versions end when the new one is promoted:
// by time, by hand, or because the active one is revoked. A restart does not change that.
func TestNoOverlapAfterADelay(t *testing.T) {
	t.Parallel()
	for name, promote := range map[string]func(m *mount){
		"by time":         func(m *mount) { m.pass(31 * time.Minute) },
		"by hand":         func(m *mount) { m.write("promote/acme", nil) },
		"by a revocation": func(m *mount) { m.write("revoke/acme", object{"version": 2, "rotate": true}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, v1 := mountWithAcme(t, object{"overlap_period": "24h"})
			m.rotate("acme", nil)
			a := m.write("rotate/acme", object{"overlap_period": 0, "activation_delay": "30m"})
			wantValues(t, "rotate", a, object{"retired": nil, "state": "pending"})
			m.wantCodes("VALID", v1)
			m = m.reopen()
			promote(m)
			m.wantCodes("RETIRED VALID", v1, text(t, a["api_key"]))
		})
	}
}

// TestNoOverlapEndsAPendingVersionToo checks that overlap_period=0 also ends a pending
// version. It is accepted, and may have leaked with the others. That holds for one key and
// for a whole role.
func TestNoOverlapEndsAPendingVersionToo(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "24h", "activation_delay": "30m"})
	old := []string{m.key("acme", nil), m.rotate("acme", nil), m.key("globex", nil), m.rotate("globex", nil)}
	m.wantCodes("VALID VALID VALID VALID", old...)
	m.refused(badStatus, logical.UpdateOperation, "rotate/acme", nil, "pending", "promote")
	m.refused(badStatus, logical.UpdateOperation, "rotate/acme", object{"overlap_period": 0, "activation_delay": "1h"}, "pending", "promote")

	answer := m.request(logical.UpdateOperation, "rotate/acme", object{"overlap_period": 0})
	m.wantWarning(answer, "version 1 is refused from now on")
	a := answer.data
	wantValues(t, "rotate", a, object{"retired": []any{1, 2}, "state": "active", "version": 3})
	m.wantCodes("RETIRED RETIRED VALID", old[0], old[1], text(t, a["api_key"]))
	if v := versions(t, m.read("keys/acme"))[1]; v["promote_time"] != nil || !strings.Contains(text(t, v["reason"]), "version 3") {
		t.Errorf("the version that was pending reads %v", v)
	}

	m.remove("keys/acme")
	m.wantWarning(m.request(logical.UpdateOperation, "roles/r/rotate", object{"overlap_period": 0}), "the former versions are refused from now on")
	m.tick()
	wantValues(t, "the rotation of the role", m.read("roles/r/rotate"), object{"rotated": 1, "retired": 2, "failed": 0})
	m.wantCodes("RETIRED RETIRED", old[2:]...)
	m.wantStates("globex", "retired retired active")
	m.pass(time.Hour)
	m.wantStates("globex", "retired retired active")
}

// TestALeasedKeyIsRotatedWithoutOverlap checks that overlap_period=0 ends all older
// versions of a leased key.
func TestALeasedKeyIsRotatedWithoutOverlap(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "2h"})
	v1, id, _ := m.leased(m.request(logical.ReadOperation, "creds/r", nil))
	v2, _, _ := m.leased(m.request(logical.UpdateOperation, "rotate-leased/"+id, nil))
	m.wantCodes("VALID VALID", v1, v2)
	a := m.request(logical.UpdateOperation, "rotate-leased/"+id, object{"overlap_period": 0})
	v3, _, _ := m.leased(a)
	wantValues(t, "rotate-leased", a.data, object{"retired": []any{1, 2}})
	m.wantCodes("RETIRED RETIRED VALID", v1, v2, v3)
}

// TestARoleIsRotatedWithoutOverlap checks that every older version of each key ends, even
// if the job is interrupted and goes on after a restart, and that the job counts them
// exactly. It names keys that it could not rotate and that still accept an older version.
func TestARoleIsRotatedWithoutOverlap(t *testing.T) {
	t.Parallel()
	base := mountWithRole(t, object{"overlap_period": "24h"})
	const keys = 12
	for i := range keys {
		base.key(fmt.Sprintf("k%02d", i), nil)
		base.rotate(fmt.Sprintf("k%02d", i), nil)
	}
	base.key("dormant", nil)
	base.rotate("dormant", nil)
	base.write("revoke/dormant", object{"version": 2, "force": true})
	base.still()
	for at := 1; at < 60; at += 7 {
		memory := base.memory.Clone()
		faulty := storetest.NewFaulty(memory)
		m := newMountOn(t, memory, faulty, base.clock)
		m.still()
		m.write("roles/r/rotate", object{"overlap_period": 0})
		faulty.Inject(storetest.Fault{At: at, Applied: at%2 == 0, Rest: true})
		_ = m.engineNow().bulk.Run(t.Context()) // the job goes on below
		faulty.Heal()
		m = m.reopen()
		m.still()
		stopOn(t, m.engineNow().bulk.Run(t.Context()))
		for i := range keys {
			m.wantStates(fmt.Sprintf("k%02d", i), "retired retired active")
		}
		job := m.read("roles/r/rotate")
		wantValues(t, fmt.Sprint("cut off at ", at), job, object{"rotated": keys, "retired": 2 * keys, "failed": 1})
		wantValues(t, "its failure", aMap(t, list(t, job["failures"])[0]), object{"key": "dormant"})
	}
}

// TestARoleIsMovedInWaves checks that a job for some keys of a role leaves the others
// alone.
func TestARoleIsMovedInWaves(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("roles/other", nil)
	m.write("keys/stranger", object{fieldRole: "other"})
	for _, name := range []string{"a", "b", "c"} {
		m.key(name, nil)
	}
	for words, keys := range map[string]any{"between 1 and 1000": []any{}, "index 1": []any{"a", "nobody"}, "index 0": "stranger"} {
		m.refused(http.StatusBadRequest, logical.UpdateOperation, "roles/r/rotate", object{"keys": keys}, words)
	}
	m.write("roles/r/rotate", object{"keys": "a,b,a"})
	m.tick()
	wantValues(t, "the job", m.read("roles/r/rotate"), object{"rotated": 2, "percent": 100})
	for name, want := range map[string]string{"a": "retiring active", "b": "retiring active", "c": "active"} {
		m.wantStates(name, want)
	}
}
