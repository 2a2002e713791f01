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

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// identity returns the answer of identify and its warnings. It fails the test if the
// request has changed anything.
func (m *mount) identity(data object) (object, string) {
	m.t.Helper()
	m.tell()
	m.flush()
	before := m.snapshot()
	a := m.answers(http.StatusOK, logical.UpdateOperation, "identify", data)
	m.tell()
	m.flush()
	m.wantSameStorage("identify", before)
	return a.data, strings.Join(a.warnings, "; ")
}

// refusals returns the refusals in an answer as "<code> <count> <time>", in order.
func (m *mount) refusals(answer object) string {
	m.t.Helper()
	var all []string
	for code, one := range aMap(m.t, answer[fieldRefusals]) {
		r := aMap(m.t, one)
		all = append(all, fmt.Sprintf("%s %d %s", code, number(m.t, r["count"]), moment(m.t, r["last_refused_time"]).Format(time.TimeOnly)))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// wrongSecretOf returns a token with the id of presented and a valid checksum, but another
// secret.
func wrongSecretOf(presented string) string {
	body := presented[:len(presented)-token.ChecksumLength-8] + "00000000"
	return body + token.Checksum(body)
}

func TestIdentifyAnswersTheCodeOfVerify(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "max_accepted_versions": 4, "scopes": []any{"read"}})
	v1 := m.key("acme", object{fieldMetadata: object{"contact": "ops@acme.example"}})
	v2 := m.rotate("acme", nil)
	v3 := m.rotate("acme", nil)
	v4 := m.rotate("acme", nil)
	v5 := m.rotate("acme", object{"activation_delay": "30m", "force": true})
	m.write("revoke/acme", object{fieldVersion: 1, "compromised": true})
	m.write("revoke/acme", object{fieldVersion: 2})
	m.write("retire/acme", object{fieldVersion: 3, "force": true})
	m.key("elsewhere", object{fieldImportKey: modelImports[0]})
	off := m.key("off", nil)
	m.write("keys/off", object{fieldEnabled: false})
	m.role(object{"ttl": "1h"})
	leased, leasedID, _ := m.lease()
	for _, presented := range []string{v1, v2, v3, v4, v5, modelImports[0], off, leased, wrongSecretOf(v4), v4[:len(v4)-3], "elsewhere-unknown-0123", "x", ""} {
		got, _ := m.identity(object{fieldAPIKey: presented})
		wantValues(t, "beside verify", got, m.verdict(presented, nil))
	}
	tells := func(what string, data, want object) {
		t.Helper()
		got, _ := m.identity(data)
		wantValues(t, what, got, want)
	}
	tells("a retired version", object{fieldAPIKey: v3}, object{
		fieldName: "acme", "current_version": 4, fieldVersion: 3, fieldEnabled: true, fieldMetadata: object{"contact": "ops@acme.example"},
	})
	tells("by name", object{fieldName: "acme"}, object{"code": "VALID", fieldVersion: 4, fieldName: "acme"})
	tells("by id", object{fieldKeyID: m.keyID("acme")}, object{"code": "VALID", fieldVersion: 4, fieldName: "acme"})
	tells("by SHA-256", object{fieldSHA256: token.Sum(modelImports[0]).Hex()}, object{fieldName: "elsewhere", "imported": true, "code": "VALID"})
	tells("a leased key", object{fieldKeyID: leasedID}, object{"code": "VALID", fieldName: nil})
	// Without an active version, the answer is about the last one that clients had.
	m.write("revoke/acme", object{"all": true, "force": true})
	tells("a key that was ended", object{fieldName: "acme"}, object{"code": "REVOKED", "current_version": nil})
	m.remove("keys/acme")
	if got, _ := m.identity(object{fieldAPIKey: v1}); got["code"] != "COMPROMISED" || got[fieldName] != "acme" || m.refusals(got) != "" {
		t.Errorf("of a deleted key that had leaked identify tells %v", got)
	}
}

// TestIdentifyTellsWhatIsDisabled checks that identify says whether the key, its role or
// both are disabled.
func TestIdentifyTellsWhatIsDisabled(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	for _, enabled := range []struct{ key, role bool }{{true, true}, {false, true}, {true, false}, {false, false}} {
		m.write("keys/acme", object{fieldEnabled: enabled.key})
		m.write("roles/r", object{fieldEnabled: enabled.role})
		got, warned := m.identity(object{fieldName: "acme"})
		code := map[bool]string{true: "VALID", false: "DISABLED"}[enabled.key && enabled.role]
		if got["code"] != code || got[fieldEnabled] != enabled.key || got[fieldRoleEnabled] != enabled.role || strings.Contains(warned, "enabled=true at roles/r") != !enabled.role {
			t.Errorf("with enabled=%+v identify answers %s, enabled %v, role_enabled %v and %q", enabled, got["code"], got[fieldEnabled], got[fieldRoleEnabled], warned)
		}
	}
}

// TestIdentifyTellsWhoseKeyWasMeant checks that identify finds the key even if the token is
// damaged or its version is no longer stored.
func TestIdentifyTellsWhoseKeyWasMeant(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"prefix": "tm_live"})
	id := m.keyID("acme")
	for presented, code := range map[string]string{
		wrongSecretOf(v1): "NOT_FOUND", v1[:len(v1)-3]: "MALFORMED", v1 + "x": "MALFORMED", "tm_live_" + id + "_": "MALFORMED", "tm_live_" + id: "MALFORMED",
	} {
		got, warned := m.identity(object{fieldAPIKey: presented})
		wantValues(t, "a damaged token", got, object{"code": code, fieldName: "acme", fieldVersion: nil})
		wantSaid(t, "the warning", warned, "none of its secrets")
	}
	other := strings.Replace(v1, id, strings.Repeat("0", len(id)), 1)
	if got, warned := m.identity(object{fieldAPIKey: other}); got["code"] != "MALFORMED" || got[fieldKeyID] != nil || !strings.Contains(warned, "mistyped") {
		t.Errorf("of a token of nobody identify tells %v and %q", got, warned)
	}
}

// TestIdentifySpeaksOfTheVersionThatWasLastActive checks that after a rollback, identify
// answers for the restored version and not for the newest one. That holds before and after
// a tick has recorded its end.
func TestIdentifySpeaksOfTheVersionThatWasLastActive(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"version_ttl": "10h", "overlap_period": "1h", "rollback_window": "1h"})
	m.clock.Advance(time.Hour)
	m.rotate("acme", nil)
	m.write("rollback/acme", nil)
	m.clock.Advance(9 * time.Hour)
	for _, when := range []string{"before", "after"} {
		wantValues(t, when+" the tick", m.write("identify", object{fieldName: "acme"}), object{fieldVersion: 1, "code": "EXPIRED"})
		m.sweep()
	}
}

// TestWhatWrapsAPastedValueDoesNotMatter checks that identify ignores quotes and white
// space around a value, as verify does.
func TestWhatWrapsAPastedValueDoesNotMatter(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	v1 := m.key("ops@acme.example", nil)
	m.key("elsewhere", object{fieldImportKey: modelImports[0]})
	for what, data := range map[string]object{
		"ops@acme.example": {fieldAPIKey: " \"" + v1 + "\"\r\n"}, "name": {fieldName: "ops@acme.example\n"},
		"id": {fieldKeyID: "'" + m.keyID("ops@acme.example") + "'"}, "elsewhere": {fieldSHA256: token.Sum(modelImports[0]).Hex() + "  -\n"},
	} {
		got, warned := m.identity(data)
		if want := map[bool]string{true: "elsewhere", false: "ops@acme.example"}[what == "elsewhere"]; got[fieldName] != want || got["code"] != "VALID" || warned != "" {
			t.Errorf("%s is identified as %v, %q", what, got, warned)
		}
	}
}

func TestRefusalsAreKnownByCode(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h", "scopes": []any{"read"}, "bound_cidrs": []any{"10.0.0.0/8"}})
	ours := object{fieldSourceIP: "10.1.2.3"}
	v2 := m.rotate("acme", object{"overlap_period": "1m"})
	m.clock.Advance(2 * time.Minute)
	m.verdict(v1, ours)
	m.verdict(v1, join2(ours, object{fieldSource: "us"}))
	m.clock.Advance(time.Minute)
	m.verdict(v1, ours)
	m.verdict(v2, nil)
	m.verdict(v2, join2(ours, object{fieldScopes: []any{"write"}}))
	m.verdict(v2, ours)
	const counted = "FORBIDDEN_SOURCE 1 00:03:00, INSUFFICIENT_SCOPE 1 00:03:00, RETIRED 3 00:03:00"
	wants := func(when, want string) {
		t.Helper()
		got, _ := m.identity(object{fieldName: "acme", fieldSourceIP: "10.1.2.3"})
		if shown := m.refusals(got); shown != want || got["code"] != "VALID" {
			t.Errorf("%s: %s, and refusals are %s, want %s", when, got["code"], shown, want)
		}
	}
	wants("flushed", counted)
	m.verdict(v1, ours)
	m.clock.Advance(time.Minute)
	m.verdict(wrongSecretOf(v2), ours)
	a := m.write("identify", object{fieldName: "acme"})
	const more = "FORBIDDEN_SOURCE 1 00:03:00, INSUFFICIENT_SCOPE 1 00:03:00, RETIRED 4 00:03:00"
	if got, want := m.refusals(a), strings.Replace(more, "RETIRED", "NOT_FOUND 1 00:04:00, RETIRED", 1); got != want {
		t.Errorf("unflushed refusals are %s, want %s", got, want)
	}
	if _, warned := m.identity(object{fieldName: "acme"}); !strings.Contains(warned, "source_ip") {
		t.Errorf("the warning of a key that is bound to addresses is %q", warned)
	}
	m = m.reopen()
	wants("after a restart", more)
}

// TestWrongSecretsCostNoStorage checks that wrong secrets for a known id are not written to
// storage.
func TestWrongSecretsCostNoStorage(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.code(v1)
	m.tell()
	m.flush()
	before := m.snapshot()
	body := v1[:len(v1)-token.ChecksumLength-4]
	for i := range 9 { // ten or more are an anomaly, which the history records
		wrong := fmt.Sprintf("%s%04d", body, i)
		m.code(wrong + token.Checksum(wrong))
	}
	m.tell()
	m.flush()
	m.wantSameStorage("9 wrong secrets", before)
	if got, _ := m.identity(object{fieldName: "acme"}); !strings.HasPrefix(m.refusals(got), "NOT_FOUND 9 ") {
		t.Errorf("refusals are %s", m.refusals(got))
	}
}

// TestVerifiersReportTheCodesOfTheirRefusals sends reports with codes, without them, and
// with codes that this engine does not know.
func TestVerifiersReportTheCodesOfTheirRefusals(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
	m.rotate("acme", object{"overlap_period": "0s"})
	m.clock.Advance(time.Hour)
	id, report := m.keyID("acme"), m.reports()
	entry := func(version, refused int, code any) object {
		e := object{fieldKeyID: id, fieldVersion: version, fieldSource: "eu", "refused": refused}
		if code != nil {
			e["code"] = code
		}
		return e
	}
	one := report(entry(2, 3, "INSUFFICIENT_SCOPE"), entry(2, 4, nil), entry(1, 5, nil), entry(1, 6, "RETIRED"), entry(2, 7, "NEW_REASON"), entry(2, 8, strings.Repeat("x", 5000)))
	for range 2 {
		wantValues(t, "the report", m.write("usage", one), object{"errors": []any{}})
	}
	const want = "INSUFFICIENT_SCOPE 3 01:00:00, RETIRED 11 01:00:00, UNKNOWN 19 01:00:00"
	for _, when := range []string{"at once", "after a restart"} {
		if got, _ := m.identity(object{fieldName: "acme"}); m.refusals(got) != want {
			t.Errorf("%s refusals are %s, want %s", when, m.refusals(got), want)
		}
		m = m.reopen()
	}
}

func TestIdentifyNeedsOneThingToIdentify(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	const bad, gone = http.StatusBadRequest, http.StatusNotFound
	for _, tc := range []struct {
		status int
		data   object
		words  []string
	}{
		{bad, nil, []string{"api_key, sha256, name and key_id"}},
		{bad, object{fieldName: "acme", fieldAPIKey: v1}, []string{"exclude each other"}},
		{bad, object{fieldName: "acme", "colour": "red"}, []string{"colour"}},
		{bad, object{fieldName: "a b"}, []string{"name must be"}},
		{bad, object{fieldKeyID: "acme"}, []string{"key_id must be 12"}},
		{bad, object{fieldSHA256: "abcd"}, []string{"sha256 must be"}},
		{bad, object{fieldName: "acme", fieldScopes: []any{"a b"}}, []string{"scopes"}},
		{bad, object{fieldName: "acme", fieldSourceIP: "here"}, []string{"source_ip"}},
		{gone, object{fieldName: "nobody"}, []string{`"nobody"`}},
		{gone, object{fieldName: v1}, []string{"api_key"}}, // and the answer does not repeat it
		{gone, object{fieldKeyID: strings.Repeat("0", 12)}, []string{"no key with this key_id"}},
		{gone, object{fieldSHA256: token.Sum(v1).Hex()}, []string{"imported", "api_key, name or key_id"}},
	} {
		m.refused(tc.status, logical.UpdateOperation, "identify", tc.data, tc.words...)
	}
}
