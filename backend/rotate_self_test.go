// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// held makes a request without a Vault token, as the holder of an API key does. address is the one
// that Vault sees.
func (m *mount) held(path, apiKey, address, sourceIP string) *answer {
	m.t.Helper()
	data := object{fieldAPIKey: m.secret(apiKey)}
	if sourceIP != "" {
		data[fieldSourceIP] = sourceIP
	}
	return m.withoutToken(path, address, data)
}

// exchange has the holder of an API key exchange it, which must succeed, and returns what it gets.
func (m *mount) exchange(apiKey string) object {
	m.t.Helper()
	a := m.held(rotateSelfPattern, apiKey, "192.0.2.7", "")
	if a.status != http.StatusOK {
		m.t.Fatalf("at %s rotate-self answers %s", m.clock.Now().Format(time.DateTime), a)
	}
	return a.data
}

// wantNoExchange checks that the holders of API keys are answered as if they had made them up.
func (m *mount) wantNoExchange(apiKeys ...string) {
	m.t.Helper()
	for _, apiKey := range apiKeys {
		wantEqual(m.t, "the error of rotate-self", m.held(rotateSelfPattern, apiKey, "192.0.2.7", "").errText, errNotHeld.Error())
	}
}

// startUsing makes the first use of an API key, has it recorded, and lets d pass.
func (m *mount) startUsing(apiKey string, d time.Duration) {
	m.t.Helper()
	m.wantCodes("VALID", apiKey)
	m.tell()
	m.pass(d)
}

// selfRole writes the role r, whose holders can replace their keys.
func (m *mount) selfRole(fields object) {
	m.t.Helper()
	m.role(object{"self_rotation": true, fieldOverlapPeriod: "1h"})
	if fields != nil {
		m.role(fields)
	}
}

func TestTheOverlapBeginsWithTheFirstUse(t *testing.T) {
	t.Parallel()
	m, first := mountWithHolder(t, nil)
	made := m.exchange(first)
	second := text(t, made[fieldAPIKey])
	if second == first || made[fieldState] != "pending" || number(t, made[fieldOverlapPeriod]) != 3600 || made[fieldOverlapEnds] != nil || number(t, made[fieldVersion]) != 2 {
		t.Fatalf("rotate-self answers %v", made)
	}
	wantEqual(t, "promote_time of version 2", versions(t, m.read("keys/acme"))[0]["promote_time"], nil)
	before := m.snapshot()
	wantEqual(t, "the repetition", m.exchange(first), made)
	wantEqual(t, "changes by the repetition", before.diff(m.snapshot()), "")
	m.clock.Advance(400 * 24 * time.Hour)
	m.tick()
	if m.wantStates("acme", "active pending"); len(m.list("rollovers/", nil)) > 0 {
		t.Error("a rollover is under way")
	}
	wantEqual(t, "static-creds before the first use", m.read("static-creds/acme")[fieldAPIKey], first)

	m.startUsing(second, time.Minute)
	m.wantStates("acme", "retiring active")
	other := m.exchange(first) // another program of the same customer
	if other[fieldAPIKey] != second || moment(t, other[fieldOverlapEnds]).Sub(m.clock.Now()) > time.Hour {
		t.Errorf("an old key is exchanged for %v", other)
	}
	wantAnswer(t, "in the overlap, the new key", m.held(rotateSelfPattern, second, "192.0.2.7", ""), http.StatusBadRequest, text(t, other[fieldOverlapEnds]))
	found := m.held(lookupSelfPattern, first, "192.0.2.7", "").data
	wantValues(t, "lookup-self", found, object{"valid": true, fieldOverlapEnds: other[fieldOverlapEnds], fieldName: nil, fieldRole: nil, fieldMetadata: nil})
	m.pass(time.Hour)
	m.wantCodes("RETIRED VALID", first, second)
	m.exchange(second)
	m.wantStates("acme", "retired active pending")
}

// TestAVerifierReportsTheFirstUse checks that a use that a verifier has seen counts like one that
// verify has.
func TestAVerifierReportsTheFirstUse(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.selfRole(nil)
	m.exchange(m.key("acme", nil))
	m.write("usage", object{"verifier": "edge", "boot": "b", "sequence": 1, "entries": []any{
		object{fieldKeyID: m.keyID("acme"), fieldVersion: 2, fieldSource: "eu", "count": 1},
	}})
	m.tell()
	m.pass(time.Minute)
	m.wantStates("acme", "retiring active")
}

func TestARotationWithoutOverlapLocksTheHolderOut(t *testing.T) {
	t.Parallel()
	m, first := mountWithHolder(t, nil)
	second := text(t, m.exchange(first)[fieldAPIKey])
	third := m.rotate("acme", object{fieldOverlapPeriod: 0})
	m.wantCodes("RETIRED RETIRED VALID", first, second, third)
	for _, old := range []string{first, second} {
		if a := m.held(rotateSelfPattern, old, "192.0.2.7", ""); a.status != http.StatusBadRequest ||
			!strings.HasSuffix(a.errText, "it ended at "+clock.Stamp(m.clock.Now())) {
			t.Errorf("an old key is answered %s", a)
		}
	}
}

// TestWhatItsHolderCannotReplace checks that all these API keys get the same answer as one that is
// made up, at both paths, and that none of them changes anything.
func TestWhatItsHolderCannotReplace(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("config", object{"report_leak": true})
	m.selfRole(object{fieldScopes: []any{"a", "b"}})
	m.write("roles/other", nil)
	m.write("roles/closed", object{"self_rotation": true})
	ended := m.key("ended", object{fieldRole: "other"})
	m.rotate("ended", object{fieldOverlapPeriod: 0})
	leaked := m.key("leaked", nil)
	m.write("incidents/soon", object{"tokens": leaked, "mode": "rotate", fieldOverlapPeriod: "30m", fieldReason: "a drill"})
	m.wantCodes("VALID", leaked)
	reported := m.key("reported", nil)
	m.reportNow(reported)
	m.wantCodes("VALID", reported)
	narrowed := m.key("narrowed", nil)
	m.rotate("narrowed", object{fieldOverlapScopes: []any{"a"}})
	m.key("imported", object{fieldImportKey: "imported-elsewhere-0123456789"})
	leasedToken, _, _ := m.leased(m.request(logical.ReadOperation, "creds/r", nil))
	disabled := m.key("disabled", nil)
	m.write("keys/disabled", object{fieldEnabled: false})
	closed := m.key("closed", object{fieldRole: "closed"})
	m.write("roles/closed", object{fieldEnabled: false})
	good := m.key("good", nil)
	wrongEnd := good[:len(good)-1] + "x"
	if wrongEnd == good {
		wrongEnd = good[:len(good)-1] + "y"
	}
	for what, one := range map[string]struct{ apiKey, address, sourceIP string }{
		"an ended one of another role": {apiKey: ended}, "one that has leaked and is still accepted": {apiKey: leaked}, "one that was reported": {apiKey: reported},
		"a narrowed one": {apiKey: narrowed}, "an imported one": {apiKey: "imported-elsewhere-0123456789"}, "a leased one": {apiKey: leasedToken},
		"a disabled one": {apiKey: disabled}, "one of a disabled role": {apiKey: closed}, "one of a role that does not allow it": {apiKey: m.key("other", object{fieldRole: "other"})},
		"one with a wrong end": {apiKey: wrongEnd}, "one of another mount": {apiKey: unknownTokens(t, 1)[0]}, "nothing": {apiKey: ""}, "a text": {apiKey: "a text"},
		"one that is bound to other addresses":              {apiKey: m.key("bound", object{fieldBoundCIDRs: []any{"198.51.100.0/24"}})},
		"one asked for through a gateway that may not":      {apiKey: m.key("gateway", object{fieldBoundCIDRs: []any{"198.51.100.0/24"}}), sourceIP: "198.51.100.7"},
		"one asked for by a customer elsewhere":             {apiKey: m.key("customer", object{fieldBoundCIDRs: []any{"192.0.2.0/24"}}), sourceIP: "198.51.100.7"},
		"one asked for by a customer elsewhere, over IPv6 ": {apiKey: m.key("customer-6", object{fieldBoundCIDRs: []any{"192.0.2.0/24"}}), sourceIP: "2001:db8::7"},
	} {
		before := m.snapshot()
		for _, path := range []string{rotateSelfPattern, lookupSelfPattern} {
			a := m.held(path, one.apiKey, "192.0.2.7", one.sourceIP)
			if a.status != http.StatusBadRequest || a.errText != errNotHeld.Error() || a.data[fieldKeyID] != nil {
				t.Errorf("%s: %s answers %s", what, path, a)
			}
		}
		wantEqual(t, what+": changes", before.diff(m.snapshot()), "")
	}
	m.refused(http.StatusBadRequest, logical.UpdateOperation, rotateSelfPattern, object{fieldAPIKey: good, fieldSourceIP: "everywhere"}, "source_ip must be")
	both := m.key("both", object{fieldBoundCIDRs: []any{"192.0.2.0/24", "198.51.100.0/24"}})
	wantAnswer(t, "bound to both addresses", m.held(rotateSelfPattern, both, "192.0.2.7", "198.51.100.7"), http.StatusOK)
}

// TestALeakTakesWhatWasGotForIt checks that whoever has a leaked API key is locked out, whatever it
// was exchanged for, and that the customer gets one that was made afresh.
func TestALeakTakesWhatWasGotForIt(t *testing.T) {
	t.Parallel()
	for name, respond := range map[string]func(m *mount, leaked string){
		"revoke": func(m *mount, _ string) {
			if a := m.request(logical.UpdateOperation, "revoke/acme", object{fieldVersion: 1, fieldCompromised: true}); a.status != http.StatusBadRequest {
				m.t.Errorf("without rotate=true, revoke answers %s", a)
			}
			a := m.write("revoke/acme", object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true})
			if ended := strings.Count(m.states("acme"), "compromised"); len(list(m.t, a["revoked"])) != ended {
				m.t.Errorf("revoke has ended %d versions, and names %v", ended, a["revoked"])
			}
		},
		"an incident": func(m *mount, leaked string) {
			m.write("incidents/leak", object{"tokens": leaked, "mode": "replace", fieldReason: "found in public"})
		},
		"a report": func(m *mount, leaked string) { m.reportNow(leaked) },
	} {
		for _, used := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, used %t", name, used), func(t *testing.T) {
				t.Parallel()
				m := newMount(t)
				m.write("config", object{"report_leak": true})
				m.selfRole(object{"leak_response": "rotate"})
				stolen := []string{m.key("acme", nil)}
				stolen = append(stolen, text(t, m.exchange(stolen[0])[fieldAPIKey]))
				if used {
					m.startUsing(stolen[1], 90*time.Minute)
					stolen = append(stolen, text(t, m.exchange(stolen[1])[fieldAPIKey]))
				}
				respond(m, stolen[0])
				fresh := text(t, m.read("static-creds/acme")[fieldAPIKey])
				m.wantCodes("VALID"+strings.Repeat(" COMPROMISED", len(stolen)), append([]string{fresh}, stolen...)...)
				m.wantNoExchange(stolen...)
				// What the customer gets for the new one has nothing to do with the leak.
				next := text(t, m.exchange(fresh)[fieldAPIKey])
				m.write("incidents/again", object{"tokens": strings.Join(stolen, "\n"), "mode": "replace", fieldReason: "found once more"})
				m.wantCodes("VALID VALID", fresh, next)
			})
		}
	}
}

// TestAnOldLeakTakesTheCurrentKey checks that an API key that has leaked long ago is still known, and
// takes the current one with it, however often its finder has exchanged one for the next since.
func TestAnOldLeakTakesTheCurrentKey(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("config", object{"report_leak": true})
	m.selfRole(object{"leak_response": "rotate", "max_versions": 3, "rollback_window": 0})
	stolen := []string{m.key("acme", nil)}
	for range 12 {
		stolen = append(stolen, text(t, m.exchange(stolen[len(stolen)-1])[fieldAPIKey]))
		m.startUsing(stolen[len(stolen)-1], 90*time.Minute)
	}
	m.reportNow(stolen[0])
	fresh := text(t, m.read("static-creds/acme")[fieldAPIKey])
	m.wantCodes("VALID"+strings.Repeat(" COMPROMISED", len(stolen)), append([]string{fresh}, stolen...)...)
}

// TestALeakTakesWhatItsFinderCanHave checks which API keys end with a leaked one, whoever made them, and
// whoever got them first. A customer keeps the one that nobody can have got for the leaked one.
func TestALeakTakesWhatItsFinderCanHave(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		happens func(m *mount, first string) (leaked, other string)
		code    string // of the other one
	}{
		"made by an operator, then exchanged": {func(m *mount, first string) (string, string) {
			second := m.rotate("acme", nil)
			wantEqual(m.t, "what the finder gets", m.exchange(first)[fieldAPIKey], second)
			return first, second
		}, "COMPROMISED"},
		"made by an operator": {func(m *mount, first string) (string, string) {
			return first, m.rotate("acme", nil)
		}, "VALID"},
		"got first by the customer, and made current by an operator": {func(m *mount, first string) (string, string) {
			second := text(m.t, m.exchange(first)[fieldAPIKey])
			m.write("promote/acme", nil)
			return first, second
		}, "COMPROMISED"},
		"made current again by a rollback": {func(m *mount, first string) (string, string) {
			second := m.rotate("acme", nil)
			m.write("rollback/acme", nil)
			wantEqual(m.t, "what the finder gets after the rollback", m.exchange(second)[fieldAPIKey], first)
			return second, first
		}, "COMPROMISED"},
		"imported, and so not exchanged": {func(m *mount, _ string) (string, string) {
			const imported = "imported-elsewhere-0123456789"
			m.remove("keys/acme")
			m.key("acme", object{fieldImportKey: imported})
			second := m.rotate("acme", nil)
			m.held(rotateSelfPattern, imported, "192.0.2.7", "")
			return imported, second
		}, "VALID"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.selfRole(nil)
			leaked, other := tc.happens(m, m.key("acme", nil))
			m.write("incidents/leak", object{"tokens": leaked, "mode": "replace", fieldReason: "found in public"})
			m.wantCodes("COMPROMISED "+tc.code+" VALID", leaked, other, text(t, m.read("static-creds/acme")[fieldAPIKey]))
		})
	}
}

// TestAnAPIKeyIsNotExchangedPastALeak checks that a thief who got the leaked API key for a stolen one
// does not get the fresh one for the stolen one, which is accepted until its overlap ends.
func TestAnAPIKeyIsNotExchangedPastALeak(t *testing.T) {
	t.Parallel()
	for _, used := range []bool{false, true} {
		t.Run(fmt.Sprintf("used %t", used), func(t *testing.T) {
			t.Parallel()
			m, stolen := mountWithHolder(t, nil)
			leaked := text(t, m.exchange(stolen)[fieldAPIKey])
			if used {
				m.startUsing(leaked, time.Minute)
			}
			m.write("incidents/leak", object{"tokens": leaked, "mode": "replace", fieldReason: "found in public"})
			if !used { // the stolen one is the active one still
				m.rotate("acme", nil)
			}
			m.wantCodes("COMPROMISED VALID", leaked, stolen)
			m.wantNoExchange(stolen)
		})
	}
}

// TestAnUndecidedLeakStopsExchanges checks that whoever has a leaked API key gets nothing more for it or
// for what it has brought, and that the decision ends both.
func TestAnUndecidedLeakStopsExchanges(t *testing.T) {
	t.Parallel()
	m, first := mountWithHolder(t, object{"leak_response": "alert"})
	m.write("config", object{"report_leak": true})
	second := text(t, m.exchange(first)[fieldAPIKey])
	m.reportNow(first)
	m.wantCodes("VALID VALID", first, second)
	m.wantNoExchange(first, second)
	m.tell()
	m.pass(2 * time.Minute) // the use of the second one has made it current
	m.write("incidents/"+m.list("incidents/", nil)[0], object{"mode": "replace"})
	m.wantCodes("COMPROMISED COMPROMISED VALID", first, second, text(t, m.read("static-creds/acme")[fieldAPIKey]))
}

// TestAnExchangeIsToldOnceForEachNetwork checks the event key.exchanged.
func TestAnExchangeIsToldOnceForEachNetwork(t *testing.T) {
	t.Parallel()
	m, first := mountWithHolder(t, nil)
	for _, from := range [][2]string{
		{"192.0.2.7"}, {"192.0.2.8"}, {"192.0.2.7", "192.0.2.9"}, {"198.51.100.7"}, {"10.0.0.1", "2001:db8:1:2::3"}, {"10.0.0.2", "2001:db8:1::4"}, {""},
	} {
		if a := m.held(rotateSelfPattern, first, from[0], from[1]); a.status != http.StatusOK {
			t.Fatalf("from %v: %s", from, a)
		}
	}
	var told []string
	for _, one := range list(t, m.read("history/acme")["transitions"]) {
		if event := aMap(t, one); event["type"] == "key.exchanged" {
			told = append(told, fmt.Sprintf("%v: %v", event[fieldVersion], event["detail"]))
		}
	}
	want := []string{ // the latest first
		"1: for version 2, from an unknown address", "1: for version 2, from 2001:db8:1::/48 through 10.0.0.0/24", "1: for version 2, from 198.51.100.0/24",
		"1: for version 2, from 192.0.2.0/24",
	}
	wantEqual(t, "the history tells", told, want)
}

// TestAWrongKeyAThousandTimes checks that guesses learn nothing, raise an alarm, and do not keep out
// the customer.
func TestAWrongKeyAThousandTimes(t *testing.T) {
	t.Parallel()
	m, good := mountWithHolder(t, nil)
	for range 1000 {
		guess, err := token.New(rand.Reader, token.Format{}, m.keyID("acme"))
		stopOn(t, err)
		if a := m.held(rotateSelfPattern, guess, "198.51.100.7", ""); a.errText != errNotHeld.Error() {
			t.Fatalf("a guess is answered %s", a)
		}
	}
	m.exchange(good)
	m.tell()
	wantEqual(t, "alarms", strings.Count(toJSON(m.read("history/acme")), "anomaly.detected"), 1)
}

// TestEndedKeysRaiseTheirAlarmAtRotateSelf checks that a leaked API key that is tried here is noticed
// as it is at verify, and that no answer counts as a use.
func TestEndedKeysRaiseTheirAlarmAtRotateSelf(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithHolder(t, nil)
	fresh := text(t, m.write("revoke/acme", object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true})[fieldAPIKey])
	m.clock.Advance(time.Hour)
	m.held(lookupSelfPattern, leaked, "198.51.100.7", "")
	m.held(lookupSelfPattern, fresh, "192.0.2.7", "")
	m.exchange(fresh)
	m.tell()
	if told := toJSON(m.read("history/acme")); !strings.Contains(told, "version.stale_use") || strings.Contains(told, "version.first_used") {
		t.Errorf("the history is %s", told)
	}
	for _, v := range versions(t, m.read("keys/acme")) {
		wantEqual(t, "uses", v["use_count"], 0)
	}
}

func TestRolesThatCannotAllowIt(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "roles/r", object{"self_rotation": true, "retrievable": false}, "self_rotation", "retrievable=true")
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "roles/r", object{"self_rotation": true, fieldOverlapPeriod: 0}, "self_rotation", "overlap_period above 0")
	m.refused(http.StatusBadRequest, logical.UpdateOperation, "roles/r", object{"self_rotation": true, "max_accepted_versions": 1}, "max_accepted_versions")
}
