// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// lookedUp returns the record that verifiers get of a key. Without some of its fields, it
// is what an older verifier understands.
func (m *mount) lookedUp(name string, presented []string, without ...string) *record.Record {
	m.t.Helper()
	digests := []any{}
	for _, p := range presented {
		digests = append(digests, token.Sum(p).Hex())
	}
	told := aMap(m.t, list(m.t, m.write("lookup", object{fieldKeyIDs: []any{m.keyID(name)}, fieldDigests: digests})[fieldRecords])[0])
	for _, field := range without {
		delete(told, field)
	}
	r := &record.Record{}
	into(m.t, told, r)
	return r
}

// events returns the types and details in the history of a key, newest first.
func (m *mount) events(name string) []string {
	m.t.Helper()
	var events []string
	for _, one := range m.transitions(name) {
		events = append(events, strings.TrimSpace(fmt.Sprint(one["type"], " ", shownText(one["detail"]), " ", shownText(one[fieldReason]))))
	}
	return events
}

func shownText(v any) string {
	s, _ := v.(string)
	return s
}

// wantWarning checks that an answer has a warning with these words.
func (m *mount) wantWarning(a *answer, words string) {
	m.t.Helper()
	if !slices.ContainsFunc(a.warnings, func(w string) bool { return strings.Contains(w, words) }) {
		m.t.Errorf("the answer %s does not warn of %q", a, words)
	}
}

func TestAKeyIsRefusedFromItsExpireTimeOn(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "3h", "rotation_period": "24h"})
	first := m.key("trial", object{"expire_time": "30h"})
	wantValues(t, "a key made to live for 30h", m.read("keys/trial"), object{"expire_time": "2026-01-06T06:00:00Z"})
	m.pass(2 * time.Hour)
	second := m.rotate("trial", nil)
	revoked := m.rotate("trial", object{"overlap_period": 0})
	m.write("revoke/trial", object{"version": 3, "rotate": true})
	m.pass(27*time.Hour + 59*time.Minute)
	current := text(t, m.read("static-creds/trial")["api_key"])
	m.wantCodes("VALID", current)
	m.clock.Advance(time.Minute)

	m.wantCodes("EXPIRED EXPIRED EXPIRED", first, second, current)
	verdict := m.write("verify", object{"api_key": current})
	wantValues(t, "a key that is over", verdict, object{"state": "active", "expire_time": "2026-01-06T06:00:00Z"})
	for verb, fields := range map[string]object{"rotate": nil, "rollback": {"version": 1, "force": true}} {
		m.refused(badStatus, logical.UpdateOperation, verb+"/trial", fields, "expire_time", "later")
	}
	m.wantWarning(m.request(logical.ReadOperation, "static-creds/trial", nil), "a later expire_time")
	states := m.states("trial")
	m.pass(30 * time.Hour)
	m.wantStates("trial", states)
	for _, event := range m.events("trial") {
		if strings.Contains(event, "stale") || strings.Contains(event, "anomaly") || strings.Contains(event, "failed") {
			t.Errorf("clients of a key that is over are told as %q", event)
		}
	}
	if got := m.events("trial"); !slices.Contains(got, "key.expired expire_time was 2026-01-06T06:00:00Z") {
		t.Errorf("the end of a key is not told: %q", got)
	}
	m.wantCodes("REVOKED", revoked) // a key that was revoked stays revoked

	m.write("keys/trial", object{"expire_time": "2026-03-01T01:00:00+01:00", "reason": "they have paid"})
	wantValues(t, "expire_time", m.read("keys/trial"), object{"expire_time": "2026-03-01T00:00:00Z"})
	wantEqual(t, "the event of a later end", m.events("trial")[0], "key.updated expire_time 2026-03-01T00:00:00Z they have paid")
	m.wantCodes("VALID", current)
	m.tick() // this does the rotation that was due
	m.tick()
	m.wantCurrent("after a later expire_time", "trial", 5)
}

func TestExpireTimeIsRemovedByNullAndByAnEmptyText(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	for _, op := range []logical.Operation{logical.UpdateOperation, logical.PatchOperation} {
		for _, none := range []any{nil, ""} {
			m.write("keys/acme", object{"expire_time": "2026-02-01T00:00:00Z"})
			m.answers(http.StatusNoContent, op, "keys/acme", object{"expire_time": none})
			if got, there := m.read("keys/acme")["expire_time"]; there {
				t.Errorf("after %s expire_time=%v it is %v", op, none, got)
			}
		}
	}
	m.refused(badStatus, logical.UpdateOperation, "keys/acme", object{"expire_time": "30d"}, "expire_time", "RFC 3339", "creation")
	for _, bad := range []any{"tomorrow", "2026-02-01", "0", "-1h", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59-05:00"} {
		m.refused(badStatus, logical.UpdateOperation, "keys/acme", object{"expire_time": bad}, "expire_time", "RFC 3339")
		m.refused(badStatus, logical.UpdateOperation, "keys/new", object{"role": "r", "expire_time": bad}, "expire_time", "RFC 3339")
	}
	// The request that made a key may be repeated.
	m.key("trial", object{"expire_time": "30d"})
	m.clock.Advance(time.Hour)
	m.write("keys/trial", object{"role": "r", "expire_time": "30d"})
	m.wantWarning(m.request(logical.UpdateOperation, "keys/acme", object{"expire_time": "2020-01-01T00:00:00Z"}), "expire_time")
}

// TestVerifiersOfBeforeHonourExpireTime checks that a verifier which does not know
// expire_time still refuses the key after it.
func TestVerifiersOfBeforeHonourExpireTime(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "24h"})
	tokens := []string{m.key("acme", object{"expire_time": "2026-01-05T02:00:00Z"})}
	tokens = append(tokens, m.rotate("acme", nil), m.rotate("acme", object{"activation_delay": "12h"}))
	want := func(code record.Code) {
		t.Helper()
		for _, unknown := range [][]string{nil, {fieldExpireTime}} {
			r := m.lookedUp("acme", nil, unknown...)
			for i, presented := range tokens {
				if got := r.Verify(m.clock.Now(), record.Query{Digest: token.Sum(presented)}).Code; got != code {
					t.Errorf("at %s a verifier that does not know %v answers %s to version %d, want %s", clock.Stamp(m.clock.Now()), unknown, got, i+1, code)
				}
			}
		}
	}
	m.clock.Advance(2*time.Hour - time.Second)
	want(record.CodeValid)
	m.clock.Advance(time.Second)
	want(record.CodeExpired)
	at := m.sync("", 0, nil)
	m.write("keys/acme", object{"expire_time": "2026-02-01T00:00:00Z"})
	wantEqual(t, "sync, with the key open again", m.since(at).Changed, []string{m.keyID("acme")})
	want(record.CodeValid)
}

func TestARoleRefusesAllItsKeysWithOneWrite(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "rotation_period": "24h", "ttl": "1h"})
	tokens := []string{m.key("acme", nil), m.key("globex", nil), m.rotate("acme", nil)}
	leased, _, lease := m.lease()
	tokens = append(tokens, leased)
	m.write("roles/other", nil)
	apart := text(t, m.write("keys/apart", object{"role": "other"})["api_key"])
	at, before := m.sync("", 0, nil), m.snapshot()

	m.write("roles/r", object{"enabled": false})
	wantEqual(t, "changes to disable a role", before.diff(m.snapshot()), "~role/r")
	m.wantCodes("DISABLED DISABLED DISABLED DISABLED VALID", append(slices.Clone(tokens), apart)...)
	if told := m.since(at); fmt.Sprint(told.Roles, told.Changed) != "[r] []" {
		t.Errorf("verifiers are told %+v", told)
	}
	if r := m.lookedUp("acme", nil); r.Enabled {
		t.Error("verifiers are told that a key of a disabled role is enabled")
	}
	m.wantWarning(m.request(logical.ReadOperation, "static-creds/acme", nil), "enabled=true at roles/r")
	m.wantWarning(m.request(logical.ReadOperation, "creds/r", nil), "enabled=true at roles/r")
	m.wantWarning(m.request(logical.ReadOperation, "keys/acme", nil), "enabled=true at roles/r")
	if a := m.renew(lease, 0); a.status >= 300 {
		t.Errorf("a lease of a disabled role is renewed with %s", a)
	}
	m.refused(badStatus, logical.UpdateOperation, "rotate/acme", nil, "disabled", "roles/r")
	m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", nil, "disabled", "enabled=true")
	if next, there := m.read("keys/acme")["next_vault_rotation"]; there {
		t.Errorf("a key of a disabled role is to be rotated at %v", next)
	}
	m.pass(26 * time.Hour)
	m.wantStates("globex", "active")

	m.patch("roles/r", object{"enabled": nil})
	m.wantCodes("VALID", tokens[1])
	m.tick()
	m.pass(time.Hour + time.Minute)
	m.wantCurrent("an hour after the role was enabled", "globex", 2) // what was due happens once, within an hour
	m.pass(3 * time.Hour)
	m.wantStates("globex", "retired active")
}
