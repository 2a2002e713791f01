// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// TestHistorySaysWhoWasDisabledAndWhy checks that the history records who changes enabled
// and why, by a write or a patch. A request that does not change it records nothing.
func TestHistorySaysWhoWasDisabledAndWhy(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"read"}})
	m.ok(logical.UpdateOperation, "keys/acme", object{"role": "r", "reason": "contract 4711"})
	last := func(want string) {
		t.Helper()
		e := m.transitions("acme")[0]
		wantEqual(t, "the history", fmt.Sprint(e["type"], ": ", e["detail"], " because ", e["reason"]), want)
	}
	if h := toJSON(m.read("history/acme")); strings.Count(h, "contract 4711") != 3 {
		t.Errorf("after the creation the history is %s", h)
	}
	m.ok(logical.UpdateOperation, "keys/acme", object{"enabled": false, "reason": "unpaid"})
	last("key.updated: disabled because unpaid")
	m.patch("keys/acme", object{"enabled": nil, "reason": "paid"})
	last("key.updated: enabled because paid")
	m.ok(logical.UpdateOperation, "keys/acme", object{"role": "r", "enabled": true, "scopes": []any{"read"}})
	last("key.updated: scopes because <nil>")
	m.ok(logical.UpdateOperation, "keys/acme", object{"enabled": "false", "custom_metadata": object{"a": "b"}})
	last("key.updated: custom_metadata, disabled because <nil>")
	a := m.request(logical.UpdateOperation, "keys/acme", object{"enabled": false, "reason": "again"})
	m.wantOnlyWarnings(a, "reason is not recorded")
	m.refused(badStatus, logical.UpdateOperation, "keys/acme", object{"enabled": true, "reason": strings.Repeat("x", 257)}, "reason", "256")
}

// TestADisabledRoleSaysByWhomAndWhy checks that reading a role shows that, and only while the role is
// disabled.
func TestADisabledRoleSaysByWhomAndWhy(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("roles/r", object{"enabled": false, "reason": "the log was public"})
	m.wantWarning(m.request(logical.UpdateOperation, "roles/r", object{"overlap_period": "1h", "reason": "another one"}), "reason is not recorded")
	wantValues(t, "the disabled role", m.read("roles/r"), object{"disabled_by": m.display, "disabled_time": clock.Stamp(epoch), "disabled_reason": "the log was public"})
	m.write("roles/r", object{"enabled": true})
	wantValues(t, "the enabled role", m.read("roles/r"), object{"disabled_by": nil})
}

// TestAKeyWhoseVersionsWereAllEndedSaysSo checks that ended shows that all versions of a
// key have ended. Tools such as Terraform compare it with ended=false, and see the
// difference. Writing that again revives nothing, and the error says what does.
func TestAKeyWhoseVersionsWereAllEndedSaysSo(t *testing.T) {
	t.Parallel()
	declared := object{"role": "r", "enabled": true, "ended": false}
	for name, end := range map[string][]object{
		"all at once":          {{"all": true, "force": true}},
		"one by one":           {{"version": 1}, {"version": 2, "force": true}},
		"the active one first": {{"version": 2, "compromised": true, "force": true}, {"version": 1}},
		"by age":               nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := mountWithRole(t, object{"version_ttl": "48h"})
			v1 := text(t, m.write("keys/acme", declared)["api_key"])
			v2 := m.rotate("acme", nil)
			for _, data := range end {
				m.ok(logical.UpdateOperation, "keys/acme", declared)
				wantValues(t, "while a version is accepted", m.read("keys/acme"), object{"ended": false})
				m.write("revoke/acme", data)
			}
			if end == nil {
				m.clock.Advance(48 * time.Hour)
			}
			codes := m.code(v1) + " " + m.code(v2)
			wantValues(t, "the key", m.read("keys/acme"), object{"ended": true, "enabled": true})
			m.refused(badStatus, logical.UpdateOperation, "keys/acme", declared, "ended", "rotate/acme")
			m.ok(logical.PatchOperation, "keys/acme", object{"ended": true, "custom_metadata": object{"a": "b"}})
			m.wantCodes(codes, v1, v2)
			m.wantCodes("VALID", m.rotate("acme", nil))
			m.ok(logical.UpdateOperation, "keys/acme", declared)
			m.refused(badStatus, logical.UpdateOperation, "keys/acme", object{"ended": true}, "ended", "revoke/acme")
		})
	}
	m := mountWithRole(t, nil)
	m.refused(badStatus, logical.UpdateOperation, "keys/new", object{"role": "r", "ended": true}, "ended")
}

// TestAKeyThatItsRoleDisablesIsNotHandedOutInSilence checks that each write after which a caller takes
// a key for accepted says that its role is disabled.
func TestAKeyThatItsRoleDisablesIsNotHandedOutInSilence(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("acme", object{"enabled": false})
	m.write("roles/r", object{"enabled": false})
	for _, write := range []struct {
		path string
		data object
	}{
		{"keys/acme", object{"enabled": true}}, {"keys/new", object{"role": "r"}}, {"revoke/acme", object{"version": 1, "rotate": true}},
	} {
		m.wantWarning(m.request(logical.UpdateOperation, write.path, write.data), `disabled by its role "r"`)
	}
	if a := m.request(logical.UpdateOperation, "keys/off", object{"role": "r", "enabled": false}); len(a.warnings) > 0 {
		t.Errorf("a key that is made disabled is answered %s", a)
	}
}
