// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// refusalOfAcme returns what identify answers about the refusals of acme with a code.
func (m *mount) refusalOfAcme(code string) object {
	m.t.Helper()
	return mapAt(m.t, m.write("identify", object{fieldName: "acme"}), fieldRefusals, code)
}

// why returns what identify answers about a refusal of acme: its code, whether the client still
// needs help and what helps.
func (m *mount) why(code string) string {
	m.t.Helper()
	r := m.refusalOfAcme(code)
	text := fmt.Sprint(r[fieldStanding], " ", r[fieldHelp])
	if r[fieldHelp] == "extend" {
		text += fmt.Sprint(" ", r[fieldVersion])
	}
	if r["unsure"] == true {
		text += " unsure"
	}
	return text
}

// needs returns how the clients of acme are according to its rollover, and what helps.
func (m *mount) needs() string {
	m.t.Helper()
	r := m.read("rollovers/acme")
	text := fmt.Sprint(r["clients"], " ", r[fieldHelp])
	if r["help_version"] != nil {
		text += fmt.Sprint(" ", r["help_version"])
	}
	return text
}

// TestTheReasonOfARefusalIsThatOfItsTime refuses a client for each reason, and then rotates the key
// and ends the old version. That is not why the client was refused.
func TestTheReasonOfARefusalIsThatOfItsTime(t *testing.T) {
	t.Parallel()
	for code, tc := range map[string]struct {
		key, ask object
		refuse   func(m *mount)
		want     string
	}{
		"DISABLED":           {refuse: func(m *mount) { m.write("keys/acme", object{"enabled": false}) }, want: "true enable"},
		"FORBIDDEN_SOURCE":   {key: object{"bound_cidrs": "10.0.0.0/8"}, ask: object{"source_ip": "192.0.2.7"}, want: "true allow"},
		"INSUFFICIENT_SCOPE": {key: object{"scopes": "a:read"}, ask: object{"scopes": "a:write"}, want: "true allow"},
		"EXPIRED": {key: object{"expire_time": epoch.Add(time.Minute).Format(time.RFC3339)}, refuse: func(m *mount) { m.clock.Advance(time.Hour) },
			want: "true prolong"},
	} {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			m := mountWithRole(t, object{"scopes": "a:*"})
			v1 := m.key("acme", tc.key)
			if tc.refuse != nil {
				tc.refuse(m)
			}
			ask := join2(object{fieldAPIKey: v1, fieldSource: "eu"}, tc.ask)
			if got := m.write("verify", ask)["code"]; got != code {
				t.Fatalf("verify answers %v", got)
			}
			before := m.refusedClients()
			wantEqual(t, "at first", m.why(code), tc.want)
			m.clock.Advance(time.Minute)
			if code != "DISABLED" && code != "EXPIRED" { // such keys cannot be rotated
				m.rotate("acme", nil)
			}
			m.write("revoke/acme", object{fieldVersion: 1, fieldForce: true})
			wantEqual(t, "after the end of the version", m.why(code), tc.want)
			wantEqual(t, "refused after the end of the version", m.refusedClients(), before)
		})
	}
}

// TestAClientThatChangedByItselfNeedsNoHelp refuses a client once. It takes its new key and sends the
// request again at once, as the SDKs do, and then nothing until the next night.
func TestAClientThatChangedByItselfNeedsNoHelp(t *testing.T) {
	t.Parallel()
	for _, reported := range []bool{false, true} {
		m, v1 := mountWithAcme(t, object{"overlap_period": "3s", "refresh_interval": "1s"})
		m.use(v1, "eu")
		v2 := m.rotate("acme", nil)
		m.clock.Advance(5 * time.Second)
		if reported {
			refused, accepted := clock.Stamp(m.clock.Now()), clock.Stamp(m.clock.Now().Add(time.Second))
			m.clock.Advance(10 * time.Second)
			m.write("usage", m.reports()(
				object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, fieldSource: "eu", "refused": 1, "code": "RETIRED", "last_used": refused},
				object{fieldKeyID: m.keyID("acme"), fieldVersion: 2, fieldSource: "eu", "count": 1, "last_used": accepted}))
		} else {
			m.use(v1, "eu")
			m.clock.Advance(50 * time.Millisecond)
			m.use(v2, "eu")
		}
		for range 2 {
			m.pass(75 * time.Second)
			m.flush()
			wantEqual(t, fmt.Sprintf("reported %t", reported), m.refusedClients()+m.why("RETIRED")+", "+m.needs(), "false none, safe none")
			m = m.reopen()
		}
	}
}

// TestAnotherClientProvesNothing has two clients at one source. The first one has changed to the new
// version before the second one is refused, and goes on.
func TestAnotherClientProvesNothing(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "2s", "refresh_interval": "1s"})
	m.use(v1, "")
	v2 := m.rotate("acme", nil)
	m.use(v2, "")
	m.tell()
	m.clock.Advance(3 * time.Second)
	for range 2 {
		m.use(v1, "")
		m.clock.Advance(time.Second)
	}
	for range 20 {
		m.pass(time.Hour)
		m.use(v2, "")
	}
	for when := range 2 {
		wantEqual(t, fmt.Sprintf("%d restarts later", when), m.why("RETIRED")+", "+m.needs(), "true extend 1 unsure, refused extend 1")
		if when == 0 && m.refusedClients() != "acme RETIRED by [version]" {
			t.Errorf("refused is %q", m.refusedClients())
		}
		m.flush()
		m = m.reopen()
	}
	m.pass(4 * time.Hour)
	wantEqual(t, "a day after the refusal", m.refusedClients()+m.needs(), "safe none")
}

// TestAfterARestartTheVersionOfAClientIsKnown has a client that uses version 1, and a version 2 that
// nobody has used.
func TestAfterARestartTheVersionOfAClientIsKnown(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "4s", "refresh_interval": "1s"})
	m.use(v1, "eu")
	m.rotate("acme", nil)
	m.clock.Advance(5 * time.Second)
	m.use(v1, "eu")
	m.rotate("acme", nil)
	m.pass(time.Minute)
	for range 2 {
		m.flush()
		wantEqual(t, "the refusal and the rollover", m.why("RETIRED")+", "+m.needs(), "true extend 1, refused extend 1")
		m = m.reopen()
	}
	m.write("extend/acme", object{fieldVersion: 1, "overlap_period": m.read("rollovers/acme")[fieldExtendPeriod]})
	wantEqual(t, "after the extension", m.use(v1, "eu"), "VALID")
}

// TestAClientThatHasNotComeBackIsMissing has a client that comes once a day. Its old version ends in
// between, and another client may have changed.
func TestAClientThatHasNotComeBackIsMissing(t *testing.T) {
	t.Parallel()
	for _, other := range []bool{false, true} {
		m, v1 := mountWithAcme(t, object{"overlap_period": "2h"})
		m.use(v1, "nightly")
		v2 := m.rotate("acme", nil)
		if other {
			m.use(v2, "web")
		}
		m.pass(110 * time.Minute)
		wantEqual(t, fmt.Sprintf("before the end, another client %t", other), m.needs(), "late extend 1")
		m.pass(11 * time.Minute)
		wantEqual(t, fmt.Sprintf("after the end, another client %t", other), m.needs(), "missing extend 1")
		m.use(v2, "nightly")
		wantEqual(t, fmt.Sprintf("after it has changed, another client %t", other), m.needs(), "safe none")
	}
}

// TestALeakedVersionIsNeverExtended checks that clients of a leaked version are helped with their
// new key, and that the answer names the incident.
func TestALeakedVersionIsNeverExtended(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.use(v1, "eu")
	m.write("incidents/three", object{"mode": "rotate", "overlap_period": "2h", "tokens": v1})
	m.pass(time.Minute)
	for range 11 {
		m.pass(10 * time.Minute)
		m.use(v1, "eu")
	}
	if r := m.read("rollovers/acme"); m.needs() != "late handover 1" || r[fieldIncident] != "three" {
		t.Errorf("in its overlap: %v", r)
	}
	m.pass(15 * time.Minute)
	m.use(v1, "eu")
	r := m.refusalOfAcme("COMPROMISED")
	if r[fieldHelp] != "handover" || r[fieldIncident] != "three" || r[fieldDecidedBy] == nil {
		t.Errorf("after its end: %v", r)
	}
	m.use(text(t, m.read("static-creds/acme")[fieldAPIKey]), "eu")
	m.tell()
	m.use(v1, "eu")
	wantEqual(t, "the client has its new key, and somebody uses the old one", m.why("COMPROMISED"), "true investigate unsure")
}

// TestWhatAPersonHasDoneIsShown checks for each thing with which a person refuses a client that the
// answers say who, when and why.
func TestWhatAPersonHasDoneIsShown(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		path string
		data object
		ask  object
	}{
		"disabled":          {"keys/acme", object{"enabled": false}, nil},
		"role disabled":     {"roles/r", object{"enabled": false}, nil},
		"bound":             {"keys/acme", object{"bound_cidrs": "10.0.0.0/8"}, object{"source_ip": "192.0.2.7"}},
		"bound by role":     {"roles/r", object{"bound_cidrs": "10.0.0.0/8"}, object{"source_ip": "192.0.2.7"}},
		"fewer scopes":      {"keys/acme", object{"scopes": "a:read"}, object{"scopes": "a:write"}},
		"role has fewer":    {"roles/r", object{"scopes": "a:read"}, object{"scopes": "a:write"}},
		"revoked":           {"revoke/acme", object{"version": 1}, nil},
		"its end is set":    {"keys/acme", object{"expire_time": epoch.Add(time.Hour).Format(time.RFC3339)}, nil},
		"ended in a hurry":  {"retire/acme", object{"version": 1, "force": true}, nil},
		"leaked, no holder": {"revoke/acme", object{"version": 1, "compromised": true}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, v1 := mountWithAcme(t, object{"scopes": "a:*"})
			m.rotate("acme", nil)
			m.clock.Advance(time.Minute)
			at := clock.Stamp(m.clock.Now())
			m.write(tc.path, join2(tc.data, object{"reason": "unpaid invoice"}))
			m.clock.Advance(2 * time.Hour)
			code := text(t, m.write("verify", join2(object{fieldAPIKey: v1, fieldSource: "eu"}, tc.ask))["code"])
			refused := aMap(t, list(t, m.read("refusals")["keys"])[0])
			for route, r := range map[string]object{
				"refusals": refused, "identify": m.refusalOfAcme(code),
				"identify of the key itself": m.write("identify", join2(object{fieldAPIKey: v1}, tc.ask)),
			} {
				if r[fieldDecidedBy] == nil || r[fieldReason] != "unpaid invoice" || r["decided_time"] != at {
					t.Errorf("%s: %s answers %v", code, route, r)
				}
			}
		})
	}
}

// TestWhatIsExtendedIsPossible checks that the suggested time is one that extend accepts, also a
// while later, and that there is none if the role allows no more.
func TestWhatIsExtendedIsPossible(t *testing.T) {
	t.Parallel()
	for most, want := range map[string]string{"720h": "extend", "3h": "extend", "2h": "handover"} {
		m := mountWithRole(t, object{"overlap_period": "2h", "max_overlap_period": most})
		m.use(m.key("acme", nil), "eu")
		m.rotate("acme", nil)
		m.pass(115 * time.Minute)
		r := m.read("rollovers/acme")
		wantEqual(t, fmt.Sprintf("with max_overlap_period=%s help", most), r[fieldHelp], want)
		if want == "extend" {
			m.clock.Advance(2 * time.Minute)
			m.write("extend/acme", object{fieldVersion: 1, "overlap_period": r[fieldExtendPeriod]})
		}
	}
}

// TestAClientWhoseAddressWasAddedIsHelped checks a client of a gateway, which does not report its
// address.
func TestAClientWhoseAddressWasAddedIsHelped(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("acme", object{"bound_cidrs": "203.0.113.0/24"})
	id, report := m.keyID("acme"), m.reports()
	for range 3 {
		m.clock.Advance(time.Minute)
		m.write("usage", report(object{fieldKeyID: id, fieldVersion: 1, fieldSource: "eu", "refused": 5, "code": "FORBIDDEN_SOURCE"}))
	}
	m.clock.Advance(30 * time.Second)
	m.write("keys/acme", object{"bound_cidrs": "203.0.113.0/24,198.51.100.7"})
	wantEqual(t, "nobody has seen the client since", m.why("FORBIDDEN_SOURCE"), "true allow")
	m.clock.Advance(time.Minute)
	m.write("usage", report(object{fieldKeyID: id, fieldVersion: 1, fieldSource: "eu", "count": 5}))
	m.clock.Advance(5 * time.Second)
	wantEqual(t, "once it is accepted", m.refusedClients()+m.why("FORBIDDEN_SOURCE"), "false none")
}

// TestTimesAreWholeSeconds checks the times in the answers that people and scripts read.
func TestTimesAreWholeSeconds(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"version_ttl": "100h"})
	m.clock.Advance(987 * time.Millisecond)
	v1 := m.key("acme", object{"expire_time": "2031-01-01T00:00:00Z"})
	m.use(v1, "eu")
	m.rotate("acme", nil)
	m.write("incidents/one", object{"mode": "rotate", "overlap_period": "1h", "tokens": v1})
	answers := toJSON(m.write("verify", object{fieldBatchInput: []any{object{fieldAPIKey: v1}}}))
	answers += toJSON(m.write("verify", object{fieldAPIKey: v1})) + toJSON(m.write("identify", object{fieldAPIKey: v1}))
	for _, path := range []string{"keys/acme", "inventory", "history/acme", "usage/acme", "rollovers/acme", "static-creds/acme", "incidents/one", "refusals", "evidence"} {
		answers += toJSON(m.ok(logical.ReadOperation, path, nil))
	}
	if at := strings.Index(answers, ".987"); at >= 0 || !strings.Contains(answers, epoch.Format("2006-01-02T15:04:05Z")) {
		t.Errorf("answers have fractions: %s", answers[max(0, at-200):max(0, at)+20])
	}
}

// TestOfSeveralOldVersionsTheFirstToEndCounts checks that the answer has the time and the help for the
// version that refuses its clients first, also if another one is in a worse state.
func TestOfSeveralOldVersionsTheFirstToEndCounts(t *testing.T) {
	t.Parallel()
	for second, want := range map[string]string{"2h": "late extend 2", "300h": "late extend 1"} {
		m, v1 := mountWithAcme(t, object{"overlap_period": "200h"})
		m.use(v1, "eu")
		v2 := m.rotate("acme", nil)
		m.use(v2, "us")
		m.clock.Advance(150 * time.Hour)
		m.rotate("acme", object{"overlap_period": second})
		m.use(v1, "eu")
		m.use(v2, "us")
		m.clock.Advance(110 * time.Minute)
		m.use(v2, "us")
		if second == "300h" {
			m.clock.Advance(20 * time.Hour)
		}
		wantEqual(t, "with a second overlap of "+second, m.needs(), want)
	}
}

// TestAnUndecidedIncidentIsALeak checks that nothing advises to accept a version again that an
// undecided incident names, and that the engine refuses to until the incident is closed.
func TestAnUndecidedIncidentIsALeak(t *testing.T) {
	t.Parallel()
	for path, data := range map[string]object{"extend/acme": {fieldVersion: 1, "overlap_period": "24h"}, "rollback/acme": {fieldVersion: 1}} {
		m, v1 := mountWithAcme(t, object{"overlap_period": "3s", "refresh_interval": "1s"})
		m.use(v1, "eu")
		m.rotate("acme", nil)
		m.write("incidents/log", object{"mode": "decide", "tokens": v1})
		m.pass(4 * time.Second)
		m.use(v1, "eu")
		wantEqual(t, "the refusal and the rollover", m.why("RETIRED")+", "+m.needs(), "true handover, refused handover 1")
		r := m.read("rollovers/acme")
		if old := aMap(t, list(t, r["versions"])[0]); r[fieldIncident] != "log" || old[fieldIncident] != "log" || old[fieldExtendPeriod] != nil {
			t.Errorf("its rollover is %v", r)
		}
		wantValues(t, "refusals", aMap(t, list(t, m.read("refusals")["keys"])[0]), object{fieldHelp: "handover", fieldIncident: "log"})
		m.refused(http.StatusBadRequest, logical.UpdateOperation, path, data, "has leaked (incident log)", "action=close")
		m.write("incidents/log", object{"action": "close", "reason": "a false alarm"})
		m.write(path, data)
		m.wantCodes("VALID", v1)
	}
}

// TestALeakedVersionIsNotLetIn checks that no limit is lifted for the client of a leaked version.
func TestALeakedVersionIsNotLetIn(t *testing.T) {
	t.Parallel()
	for code, change := range map[string]object{
		"FORBIDDEN_SOURCE": {"bound_cidrs": "203.0.113.0/24"},
		"DISABLED":         {"enabled": false},
		"EXPIRED":          {"expire_time": epoch.Add(time.Minute).Format(time.RFC3339)},
	} {
		for _, mode := range []object{{"mode": "rotate", "overlap_period": "1h"}, {"mode": "decide"}} {
			m, v1 := mountWithAcme(t, nil)
			m.write("incidents/log", join2(mode, object{"tokens": v1}))
			m.write("keys/acme", change)
			m.clock.Advance(2 * time.Minute)
			m.verdict(v1, object{"source_ip": "198.51.100.66"})
			wantEqual(t, fmt.Sprint(code, mode), m.why(code), "true investigate")
			wantEqual(t, fmt.Sprint(code, mode), m.refusalOfAcme(code)[fieldIncident], "log")
		}
	}
}

// TestBothDecisionsAreShown disables a role because of a leak, and then one of its keys.
func TestBothDecisionsAreShown(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.write("roles/r", object{"enabled": false, "reason": "log was public"})
	m.write("keys/acme", object{"enabled": false, "reason": "unpaid"})
	m.use(v1, "eu")
	r := m.refusalOfAcme("DISABLED")
	if r[fieldReason] != "unpaid" || r["role_reason"] != "log was public" || r["role_decided_by"] == nil || r["role_decided_time"] == nil {
		t.Errorf("identify answers %v", r)
	}
}

// TestAConfirmationIsThatOfOneClient has a key with two clients, of which one has changed.
func TestAConfirmationIsThatOfOneClient(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "3s", "refresh_interval": "1s"})
	m.use(v1, "batch")
	m.use(v1, "web")
	v2 := m.rotate("acme", nil)
	m.clock.Advance(4 * time.Second)
	m.use(v1, "batch")
	m.clock.Advance(time.Second)
	m.use(v2, "web")
	m.write("confirm/acme", object{"instance": "web-1", "version": 2})
	wantEqual(t, "batch is still refused", m.why("RETIRED"), "true extend 1")
}

// TestTheSecondClientOfALeakedKeyIsNoThief has a client that has not changed yet, and somebody who has
// never used the key before it ended.
func TestTheSecondClientOfALeakedKeyIsNoThief(t *testing.T) {
	t.Parallel()
	for source, want := range map[string]string{"batch": "true handover", "elsewhere": "true investigate"} {
		m, v1 := mountWithAcme(t, nil)
		m.use(v1, "web")
		m.use(v1, "batch")
		m.write("incidents/log", object{"mode": "replace", "tokens": v1})
		m.use(text(t, m.read("static-creds/acme")[fieldAPIKey]), "web")
		m.tell()
		m.use(v1, source)
		wantEqual(t, source, m.why("COMPROMISED"), want)
	}
}
