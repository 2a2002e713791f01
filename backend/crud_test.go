// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// roleDefaults returns what a role reads back if no field was written.
func roleDefaults() object {
	return object{
		"enabled": true, "prefix": "key", "secret_length": 32, "scopes": []any{}, "overlap_scopes": []any{}, "rotation_period": 0, "rotation_schedule": "",
		"rotation_window": 0, "disable_automated_rotation": false, "rotation_jitter": 0, "overlap_period": 86400, "max_overlap_period": 2592000,
		"extend_until_drained": false, "drain_quiet_period": 3600, "activation_delay": 0, "max_accepted_versions": 3, "max_versions": 10,
		"rollback_window": 86400, "version_ttl": 0, "ttl": 0, "max_ttl": 0, "refresh_interval": 3600, "retrievable": true, "self_rotation": false, "bound_cidrs": []any{},
		"notify_before": 0, "reminders": []any{50, 80, 95}, "leak_response": "alert", "custom_metadata": object{},
	}
}

// roleValues returns a value for each field that differs from its default. They fit
// together, and each also fits the defaults of the others.
func roleValues() object {
	return object{
		"enabled": false, "prefix": "tm_live", "secret_length": 40, "scopes": []any{"b:write", "a:read", "c/*"}, "overlap_scopes": []any{}, "rotation_period": 604800,
		"disable_automated_rotation": true, "rotation_jitter": 10, "overlap_period": 43200, "max_overlap_period": 172800, "extend_until_drained": true,
		"drain_quiet_period": 1800, "activation_delay": 600, "max_accepted_versions": 4, "max_versions": 12, "rollback_window": 7200, "version_ttl": 1209600,
		"ttl": 1200, "max_ttl": 2400, "refresh_interval": 120, "retrievable": false, "self_rotation": false, "bound_cidrs": []any{"2001:db8::/32", "10.0.0.0/8", "192.0.2.7"},
		"notify_before": 7200, "reminders": []any{10, 90}, "leak_response": "rotate", "custom_metadata": object{"team": "billing", "env": ""},
	}
}

// without returns m without some of its fields.
func without(m object, names ...string) object {
	rest := maps.Clone(m)
	maps.DeleteFunc(rest, func(name string, _ any) bool { return slices.Contains(names, name) })
	return rest
}

func (m *mount) wantFields(path string, want object, ignore ...string) {
	m.t.Helper()
	got := without(m.read(path), ignore...)
	for name, v := range want {
		if !same(got[name], v) {
			m.t.Errorf("%s of %s reads back as %s, want %s", name, path, toJSON(got[name]), toJSON(v))
		}
	}
	if len(got) != len(want) {
		m.t.Errorf("%s has the fields %s, want %s", path, toJSON(sortedNames(got)), toJSON(sortedNames(want)))
	}
}

// roleFacts are the fields in the answer about a role that cannot be written.
var roleFacts = []string{"name", "scan_pattern", "disabled_by", "disabled_time", "disabled_reason"}

func TestRolesReadBackWhatWasWritten(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.wantFields("roles/r", roleDefaults(), roleFacts...)
	values := roleValues()
	m.role(values)
	want := join2(roleDefaults(), values)
	m.wantFields("roles/r", want, roleFacts...)
	m.role(nil)
	m.wantFields("roles/r", want, roleFacts...) // absent fields keep their value
	m.role(values)
	m.wantFields("roles/r", want, roleFacts...)
	m = m.reopen()
	m.wantFields("roles/r", want, roleFacts...)

	wantEqual(t, "fields of a role, beside those tested", len(roleSchema), len(roleDefaults()))
}

// TestEachRoleFieldAlone writes one field at a time, by create, update and PATCH, and
// resets it by null.
func TestEachRoleFieldAlone(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	values := roleValues()
	values["rotation_schedule"], values["overlap_scopes"] = "30 4 * * 1", []any{}
	for name, value := range values {
		base := object{name: value}
		want := join2(roleDefaults(), base)
		if name == "rotation_period" || name == "rotation_schedule" {
			want["notify_before"] = 60480
		}
		url := "roles/of-" + strings.ReplaceAll(name, "_", "-")
		m.write(url, base)
		m.wantFields(url, want, roleFacts...)
		m.patch("roles/r", base)
		m.wantFields("roles/r", want, roleFacts...)
		m.patch("roles/r", object{name: nil})
		m.wantFields("roles/r", roleDefaults(), roleFacts...)
		m.write("roles/r", base)
		m.wantFields("roles/r", want, roleFacts...)
		m.patch("roles/r", object{})
		m.wantFields("roles/r", want, roleFacts...)
		m.patch("roles/r", object{name: nil})
	}
}

func TestRolesTakeWhatTheCLISends(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": "b,a", "reminders": "10, 20", "custom_metadata": []any{"x=1", "y=a=b"}, "rotation_period": "168h", "bound_cidrs": "10.0.0.0/8,::1", "retrievable": "true", "max_versions": "20", "overlap_period": "6h"})
	want := roleDefaults()
	maps.Copy(want, object{"scopes": []any{"b", "a"}, "reminders": []any{10, 20}, "custom_metadata": object{"x": "1", "y": "a=b"}, "rotation_period": 604800, "bound_cidrs": []any{"10.0.0.0/8", "::1"}, "max_versions": 20, "overlap_period": 21600, "notify_before": 60480})
	m.wantFields("roles/r", want, roleFacts...)
	m.role(object{"custom_metadata": "z=3,w=4", "scopes": "", "reminders": []any{"5", 6}})
	maps.Copy(want, object{"custom_metadata": object{"z": "3", "w": "4"}, "scopes": []any{}, "reminders": []any{5, 6}})
	m.wantFields("roles/r", want, roleFacts...)
}

func TestRolesAreReadWithTheirNameAndScanPattern(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"prefix": "tm_live", "secret_length": 40})
	wantValues(t, "role", m.read("roles/r"), object{"name": "r", "scan_pattern": token.ScanPattern(token.Format{Prefix: "tm_live", SecretLength: 40})})
	made := m.key("acme", nil)
	if !strings.HasPrefix(made, "tm_live_") || len(made) != len("tm_live_")+12+1+40+6 {
		t.Error("the token does not have the form that the role asks for")
	}
}

func TestRotationPeriodGivesWayToAScheduleByNull(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"rotation_period": "168h"})
	m.patch("roles/r", object{"rotation_schedule": "0 4 * * 1", "rotation_window": "2h", "rotation_period": nil})
	wantValues(t, "role", m.read("roles/r"), object{"rotation_period": 0, "rotation_schedule": "0 4 * * 1", "rotation_window": 7200})
	m.write("roles/r", object{"rotation_schedule": "", "rotation_window": 0, "rotation_period": "168h"})
}

func TestConfig(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	defaults := object{"report_leak": false, "leak_rate": 60, "usage_retention": 604800, "evidence_retention": 34560000, "client_networks": "masked"}
	m.wantFields("config", defaults)
	values := object{"report_leak": true, "leak_rate": 90, "usage_retention": 7200, "evidence_retention": 0, "client_networks": "off"}
	m.write("config", values)
	m.wantFields("config", values)
	m.write("config", object{"leak_rate": "91"})
	values["leak_rate"] = 91
	m.wantFields("config", values)
	m = m.reopen()
	m.wantFields("config", values)
	for name, d := range defaults {
		m.patch("config", object{name: nil})
		values[name] = d
		m.wantFields("config", values)
	}
	m.patch("config", object{"usage_retention": "1h"})
	values["usage_retention"] = 3600
	m.wantFields("config", values)
}

func TestKeysReadBackWhatWasWritten(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"a", "b", "c/*"}, "rotation_period": "168h"})
	made := m.write("keys/acme", object{"role": "r"})
	fresh := object{
		"key_id": made["key_id"], "name": "acme", "role": "r", "enabled": true, "ended": false, "imported": false, "scopes": []any{"a", "b", "c/*"}, "bound_cidrs": []any{},
		"custom_metadata": object{}, "current_version": 1, "created_time": "2026-01-05T00:00:00Z", "last_vault_rotation": "2026-01-05T00:00:00Z",
		"next_vault_rotation": "2026-01-12T00:00:00Z", "created_by": "token-tester", "created_by_id": "entity-1",
	}
	m.wantFields("keys/acme", fresh, "versions", "state")
	wantValues(t, "create", made, object{"version": 1, "state": "active", "overlap_ends": nil})
	values := object{"scopes": []any{"c/d", "a"}, "bound_cidrs": []any{"192.0.2.0/24", "::1"}, "custom_metadata": object{"owner": "x"}, "enabled": false}
	m.write("keys/full", join2(values, object{"role": "r"}))
	m.write("keys/acme", values)
	for _, name := range []string{"acme", "full"} {
		want := join2(fresh, values)
		want["name"], want["key_id"] = name, m.read("keys/" + name)["key_id"]
		delete(want, "next_vault_rotation") // a disabled key is not rotated
		m.wantFields("keys/"+name, want, "versions", "state")
		m.write("keys/"+name, object{"role": "r"})
		m.wantFields("keys/"+name, want, "versions", "state")
	}
	defaults := object{"scopes": []any{"a", "b", "c/*"}, "bound_cidrs": []any{}, "custom_metadata": object{}, "enabled": true}
	want := without(join2(fresh, values), "next_vault_rotation")
	for name, d := range defaults {
		m.patch("keys/acme", object{name: nil})
		want[name] = d
		if name == "enabled" {
			want["next_vault_rotation"] = fresh["next_vault_rotation"]
		}
		m.wantFields("keys/acme", want, "versions", "state")
	}
	for name, v := range values {
		m.patch("keys/acme", object{name: v})
		want[name] = v
		if name == "enabled" {
			delete(want, "next_vault_rotation")
		}
		m.wantFields("keys/acme", want, "versions", "state")
	}
	m = m.reopen()
	m.wantFields("keys/acme", want, "versions", "state")
	m.patch("keys/acme", object{"scopes": []any{}})
	want["scopes"] = []any{}
	m.wantFields("keys/acme", want, "versions", "state") // no scopes, not those of the role
}

func join2(a, b object) object {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return all
}

func TestUpdatesOfAKeyNeverShowIt(t *testing.T) {
	t.Parallel()
	m, secret := mountWithAcme(t, nil)
	for _, a := range []*answer{
		m.request(logical.UpdateOperation, "keys/acme", object{"role": "r"}), m.request(logical.PatchOperation, "keys/acme", object{"enabled": true}),
		m.request(logical.ReadOperation, "keys/acme", nil), m.request(logical.ReadOperation, "history/acme", nil), m.request(logical.DeleteOperation, "keys/acme", nil),
	} {
		if a.status >= 300 || strings.Contains(toJSON(a.data), secret) || strings.Contains(toJSON(a.data), secret[20:]) {
			t.Errorf("an answer shows the key or fails: status %d", a.status)
		}
	}
}

func TestVersionsInAKeysRead(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h", "rollback_window": "2h", "version_ttl": "720h"})
	m.code(v1)
	m.clock.Advance(time.Minute)
	m.rotate("acme", object{"reason": "why not"})
	m.rotate("acme", object{"activation_delay": "30m"})
	want := []object{
		{"version": 3, "state": "pending", "created_time": "2026-01-05T00:01:00Z", "promote_time": "2026-01-05T00:31:00Z", "use_count": 0},
		{"version": 2, "state": "active", "created_time": "2026-01-05T00:01:00Z", "activated_time": "2026-01-05T00:01:00Z", "expire_time": "2026-02-04T00:01:00Z", "use_count": 0},
		{"version": 1, "state": "retiring", "created_time": "2026-01-05T00:00:00Z", "activated_time": "2026-01-05T00:00:00Z", "superseded_by": 2, "overlap_ends": "2026-01-05T01:01:00Z",
			"accepted_until": "2026-01-05T01:01:00Z", "expire_time": "2026-02-04T00:00:00Z", "use_count": 1, "last_used_time": "2026-01-05T00:00:00Z"},
	}
	check := func(at int, v object) {
		t.Helper()
		got := versions(t, m.read("keys/acme"))[at]
		if v["fingerprint"] = got["fingerprint"]; len(fmt.Sprint(v["fingerprint"])) != 12 || !same(got, v) {
			t.Errorf("version is\n%s, want\n%s", toJSON(got), toJSON(v))
		}
	}
	for i, v := range want {
		check(i, v)
	}
	wantValues(t, "the fingerprint", versions(t, m.read("keys/acme"))[2], object{"fingerprint": token.Sum(v1).Fingerprint()})
	m.clock.Advance(2 * time.Hour) // the overlap is over, but nothing has recorded that
	wantValues(t, "a version past its overlap", versions(t, m.read("keys/acme"))[2], object{"state": "retired", "ended_time": "2026-01-05T01:01:00Z"})
	m.sweep()
	want[2]["state"], want[2]["ended_time"], want[2]["restorable_until"], want[2]["reason"] = "retired", "2026-01-05T01:01:00Z", "2026-01-05T03:01:00Z", "overlap over"
	check(2, want[2])
}

func TestHistoryTellsWhoWhenAndWhy(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
	m.display = "token-alice"
	m.clock.Advance(time.Minute)
	m.rotate("acme", object{"reason": "a laptop was lost"})
	m.clock.Advance(61 * time.Minute)
	m.sweep()
	var got []string
	for _, e := range m.transitions("acme") {
		got = append(got, fmt.Sprintf("%v %v %v %v %v", e["time"], e["type"], e["version"], e["actor"], e["reason"]))
	}
	want := []string{
		"2026-01-05T01:02:00Z rollover.completed 1 periodic <nil>",
		"2026-01-05T01:02:00Z version.retired 1 periodic <nil>",
		"2026-01-05T00:01:00Z version.activated 2 token-alice a laptop was lost",
		"2026-01-05T00:01:00Z version.retiring 1 token-alice a laptop was lost",
		"2026-01-05T00:01:00Z version.created 2 token-alice a laptop was lost",
		"2026-01-05T00:00:00Z version.activated 1 token-tester <nil>",
		"2026-01-05T00:00:00Z version.created 1 token-tester <nil>",
		"2026-01-05T00:00:00Z key.created <nil> token-tester <nil>",
	}
	if !slices.Equal(got, want) {
		t.Errorf("history is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	for i := range 120 {
		m.write("keys/acme", object{"custom_metadata": object{"n": fmt.Sprint(i)}})
	}
	if transitions := m.transitions("acme"); len(transitions) != 100 {
		t.Errorf("history has %d transitions, want the last 100", len(transitions))
	}
}

func TestDeletingAKeyLeavesNothingButEvidence(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "rotation_period": "168h"})
	m.write("config", object{"evidence_retention": 0}) // otherwise evidence would stay
	before := m.snapshot()
	v1 := m.key("acme", nil)
	v2 := m.rotate("acme", nil)
	m.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	m.remove("keys/acme")
	m.remove("keys/brought")
	m.wantCodes("NOT_FOUND NOT_FOUND NOT_FOUND", v1, v2, "legacy-token-0123456789")
	m.refused(http.StatusNotFound, logical.ReadOperation, "keys/acme", nil)
	for path, value := range m.snapshot() {
		if _, there := before[path]; there || strings.HasPrefix(path, "dueh/") {
			continue
		}
		if !strings.HasPrefix(path, "ended/") || strings.Contains(value, "digest") || strings.Contains(value, "sealed") {
			t.Errorf("a deleted key left %s: %s", path, value)
		}
	}
	if names := m.list("keys/", nil); len(names) != 0 {
		t.Errorf("LIST keys is %v", names)
	}
	before = m.snapshot()
	for _, path := range []string{"keys/acme", "keys/never", "roles/never"} {
		m.remove(path)
	}
	m.wantSameStorage("deleting what is absent", before)
	m.write("keys/acme", object{"role": "r"}) // the name is free again
	m.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	m.wantCodes("NOT_FOUND VALID", v1, "legacy-token-0123456789")
}

func TestACompromisedVersionOutlivesItsKey(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	v2 := m.rotate("acme", nil)
	m.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	m.write("revoke/acme", object{"version": 1, "compromised": true})
	m.write("revoke/brought", object{"all": true, "compromised": true, "force": true})
	m.remove("keys/acme")
	m.remove("keys/brought")
	m.wantCodes("COMPROMISED NOT_FOUND COMPROMISED", v1, v2, "legacy-token-0123456789")
	for _, again := range []string{v1, "legacy-token-0123456789"} {
		m.refused(badStatus, logical.UpdateOperation, "keys/again", object{"role": "r", "import_key": again}, "import_key")
	}
	m.refused(badStatus, logical.UpdateOperation, "keys/again", object{"role": "r", "import_sha256": token.Sum("legacy-token-0123456789").Hex()}, "import_sha256")
	// The digest alone does not show that this token belongs to a key of this mount.
	// Importing it makes a key, but the token is still compromised.
	m.write("keys/again", object{"role": "r", "import_sha256": token.Sum(v1).Hex()})
	m.wantCodes("COMPROMISED", v1)
	m.remove("keys/again")
	m.remove("roles/r")
	m.remove("roles/r") // that it is gone is no error
	m = m.reopen()
	m.wantCodes("COMPROMISED NOT_FOUND COMPROMISED", v1, v2, "legacy-token-0123456789")
}

func TestARoleWithKeysIsNotDeleted(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.read("creds/r")
	m.refused(badStatus, logical.DeleteOperation, "roles/r", nil, "1 key")
	m.numberedKeys(3)
	m.refused(badStatus, logical.DeleteOperation, "roles/r", nil, "4 keys", "LIST keys", "role=r", "creds/r")
}

func TestListsComeInPages(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("roles/other", nil)
	var names []string
	for i := range 25 {
		name := fmt.Sprintf("k%02d", i)
		names = append(names, name)
		m.key(name, nil)
	}
	m.write("keys/of-other", object{"role": "other"})
	m.ok(logical.ReadOperation, "creds/r", nil)
	for _, c := range []struct {
		data object
		want []string
	}{
		{nil, append(slices.Clone(names), "of-other")}, {object{"role": "r"}, names}, {object{"role": "other"}, []string{"of-other"}}, {object{"role": "never"}, []string{}},
		{object{"after": "", "limit": 3}, names[:3]}, {object{"limit": 0, "role": "r"}, names}, {object{"limit": "-1", "after": "k22"}, []string{"k23", "k24", "of-other"}}, {object{"after": "k10", "limit": 2}, names[11:13]}, {object{"after": "k10x", "limit": 2}, names[11:13]},
		{object{"after": "k24"}, []string{"of-other"}}, {object{"after": "zzz"}, []string{}}, {object{"after": "a", "limit": 1}, names[:1]}, {object{"role": "r", "after": "k22", "limit": 100}, names[23:]},
	} {
		for _, path := range []string{"keys/", "keys"} {
			if got := m.list(path, c.data); !slices.Equal(got, c.want) {
				t.Errorf("LIST %s %v is %v, want %v", path, c.data, got, c.want)
			}
		}
	}
	wantEqual(t, "LIST roles", m.list("roles/", object{"after": "other"}), []string{"r"})
}

// TestImportsMayHaveAnySigns imports a token with signs, and one by its digest in upper case.
func TestImportsMayHaveAnySigns(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	legacy, hashed := "sk_legacy_0123456789!#%", m.secret("legacy/with+signs=0123456789")
	m.key("plain", object{"import_key": legacy})
	a := m.write("keys/hashed", object{"role": "r", "import_sha256": strings.ToUpper(token.Sum(hashed).Hex())})
	wantValues(t, "an import", a, object{"api_key": nil, "version": 1})
	m.wantCodes("VALID VALID MALFORMED NOT_FOUND", legacy, hashed, "short", legacy+"x")
	wantValues(t, "static-creds", m.read("static-creds/plain"), object{"api_key": legacy})
	wantValues(t, "an imported key", m.read("keys/hashed"), object{"imported": true})
}

// TestAnImportCanBeRepeatedForEver checks that an import can be repeated even if the key no
// longer has version 1. Other tokens are still refused.
func TestAnImportCanBeRepeatedForEver(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("roles/r", object{"overlap_period": 0, "rollback_window": 0, "max_versions": 3})
	key := object{"role": "r", "import_key": "legacy-token-0123456789", "custom_metadata": object{"n": "1"}}
	m.write("keys/a", key)
	for range 4 {
		m.write("rotate/a", nil)
	}
	for range 2 {
		key["custom_metadata"] = object{"n": "2"}
		m.write("keys/a", key)
		batch := m.write("import", object{"batch_input": []any{object{"name": "a", "role": "r", "import_key": "legacy-token-0123456789"}}})
		wantValues(t, "repeating the import", batch, object{"imported": 1})
		m = m.reopen()
	}
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "keys/a", object{"role": "r", "import_key": "another-token-0123456789"}, "not made with this token")
	m.write("keys/b", object{"role": "r", "import_key": "legacy-token-0123456789"})
	m.wantCodes("VALID", "legacy-token-0123456789")
}

func TestHistoryTellsPeopleApart(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.display, m.entity, m.accessor = "oidc", "entity-ann", "accessor-ann"
	m.key("acme", nil)
	m.entity = "entity-bob"
	m.write("roles/r/rotate", nil)
	stopOn(t, m.opened().bulk.Run(t.Context()))
	m.entity, m.accessor = "", "accessor-ci"
	m.patch("keys/acme", object{"enabled": false})
	m = m.reopen()
	m.clock.Advance(25 * time.Hour)
	m.write("sweep", nil)
	type who struct{ actor, entity, accessor any }
	want := map[string]who{
		"key.created": {"oidc", "entity-ann", nil}, "version.retiring": {"oidc", "entity-bob", nil},
		"key.updated": {"oidc", nil, "accessor-ci"}, "version.retired": {"periodic", nil, nil},
	}
	for _, e := range m.transitions("acme") {
		got := who{e["actor"], e["entity_id"], e["accessor"]}
		if w, asked := want[text(t, e["type"])]; asked && got != w {
			t.Errorf("%s was by %v, want %v", e["type"], got, w)
		}
		delete(want, text(t, e["type"]))
	}
	if len(want) > 0 {
		t.Errorf("history lacks %v", want)
	}
}
