// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// refusedClients returns the keys in an answer of refusals, each as "<name> <code> by
// <what>".
func (m *mount) refusedClients() string {
	m.t.Helper()
	var all []string
	for _, one := range list(m.t, m.read("refusals")["keys"]) {
		k := aMap(m.t, one)
		text := fmt.Sprint(k[fieldName], " ", k["code"], " by ", k["refused_by"])
		for _, field := range []string{fieldSourceIP, fieldScopes} {
			if k[field] != nil {
				text += fmt.Sprint(" ", k[field])
			}
		}
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

// TestARefusedClientIsNamedUntilItIsHelped checks for each reason that a refused client is
// listed until the reason is gone.
func TestARefusedClientIsNamedUntilItIsHelped(t *testing.T) {
	t.Parallel()
	month := object{"expire_time": "2030-12-01T00:00:00Z"}
	for name, tc := range map[string]struct {
		refuse func(m *mount)
		ask    object
		want   string
		mend   func(m *mount)
	}{
		"disabled":      {func(m *mount) { m.write("keys/acme", object{"enabled": false}) }, nil, "DISABLED by [key]", func(m *mount) { m.write("keys/acme", object{"enabled": true}) }},
		"role disabled": {func(m *mount) { m.write("roles/r", object{"enabled": false}) }, nil, "DISABLED by [role]", func(m *mount) { m.write("roles/r", object{"enabled": true}) }},
		"over": {func(m *mount) {
			m.write("keys/acme", object{"expire_time": m.clock.Now().Add(time.Second).Format(time.RFC3339)})
			m.clock.Advance(time.Minute)
		}, nil, "EXPIRED by [key]", func(m *mount) { m.write("keys/acme", month) }},
		"address":          {func(m *mount) { m.write("keys/acme", object{"bound_cidrs": "10.0.0.0/8"}) }, object{"source_ip": "192.0.2.7"}, "FORBIDDEN_SOURCE by [key] 192.0.2.7", func(m *mount) { m.write("keys/acme", object{"bound_cidrs": "10.0.0.0/8,192.0.2.7"}) }},
		"address, by role": {func(m *mount) { m.write("roles/r", object{"bound_cidrs": "10.0.0.0/8"}) }, object{"source_ip": "192.0.2.7"}, "FORBIDDEN_SOURCE by [role] 192.0.2.7", func(m *mount) { m.write("roles/r", object{"bound_cidrs": ""}) }},
		"scopes":           {func(m *mount) { m.write("keys/acme", object{"scopes": "a:read"}) }, object{"scopes": "a:read,a:write"}, "INSUFFICIENT_SCOPE by [key] [a:write]", func(m *mount) { m.write("keys/acme", object{"scopes": "a:read,a:write"}) }},
		"scopes, by role":  {func(*mount) {}, object{"scopes": "b:read"}, "INSUFFICIENT_SCOPE by [role] [b:read]", func(m *mount) { m.write("roles/r", object{"scopes": "a:*,b:read"}) }},
		"retired":          {func(m *mount) { m.rotate("acme", nil); m.write("retire/acme", object{"version": 1, "force": true}) }, nil, "RETIRED by [version]", func(m *mount) { m.write("extend/acme", object{"version": 1, "overlap_period": "24h"}) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, v1 := mountWithAcme(t, object{"scopes": "a:*"})
			m.key("globex", nil)
			tc.refuse(m)
			ask := join2(object{"api_key": v1, "source": "eu"}, tc.ask)
			wantEqual(t, "before anybody has asked", m.refusedClients(), "")
			if m.write("verify", ask)["valid"] != false {
				t.Fatal("it is accepted")
			}
			wantEqual(t, "refused clients", m.refusedClients(), "acme "+tc.want)
			code := strings.Fields(tc.want)[0]
			wantValues(t, "identify", m.refusalOfAcme(code), object{"standing": true, "source": "eu"})
			tc.mend(m)
			wantEqual(t, "once it is mended", m.refusedClients(), "")
			wantEqual(t, "standing, once it is mended", m.refusalOfAcme(code)["standing"], false)
		})
	}
}

// TestAKeyThatIsDisabledLaterRefusesNobodyYet checks that a client is not listed again if
// its key is disabled after it was helped, because it has not come since. One that still
// needs help is listed with what refuses it now.
func TestAKeyThatIsDisabledLaterRefusesNobodyYet(t *testing.T) {
	t.Parallel()
	for mended, want := range map[bool]string{true: "", false: "acme DISABLED by [key] 192.0.2.7"} {
		m := mountWithRole(t, nil)
		v1 := m.key("acme", object{"bound_cidrs": "10.0.0.0/8"})
		m.verdict(v1, object{"source_ip": "192.0.2.7"})
		if mended {
			m.write("keys/acme", object{"bound_cidrs": ""})
		}
		m.write("keys/acme", object{"enabled": false})
		wantEqual(t, fmt.Sprintf("mended %t: refused", mended), m.refusedClients(), want)
	}
}

// TestAnEndInTheSameMillisecondIsNotTheReason checks that a client keeps the reason of its refusal if
// its version ends in the same millisecond. The times of a key have no smaller unit.
func TestAnEndInTheSameMillisecondIsNotTheReason(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": "a:*"})
	v1 := m.key("acme", object{"scopes": "a:read"})
	m.clock.Advance(500 * time.Microsecond)
	m.verdict(v1, object{"scopes": "a:write"})
	m.rotate("acme", nil)
	m.write("retire/acme", object{"version": 1, "force": true})
	if got, want := m.refusedClients(), "acme INSUFFICIENT_SCOPE by [key] [a:write]"; got != want {
		t.Errorf("refused is %q, want %q", got, want)
	}
}

// TestAClientThatTookTheNewKeyIsHelped checks that a client that uses its new key is still
// listed for a day if another one at the same source was refused after that.
func TestAClientThatTookTheNewKeyIsHelped(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	v2 := m.rotate("acme", nil)
	m.write("revoke/acme", object{"version": 1})
	for range 3 {
		m.use(v1, "eu")
		m.clock.Advance(10 * time.Minute)
		m.use(v2, "eu")
	}
	wantEqual(t, "the client that comes every ten minutes", m.refusedClients(), "acme REVOKED by [version]")
	m.clock.Advance(24 * time.Hour)
	wantEqual(t, "a day later", m.refusedClients(), "")
}

// TestWhatVerifiersRefuseIsNamedToo checks that refusals which verifiers report are listed
// for a day. The request reads only the keys that were refused.
func TestWhatVerifiersRefuseIsNamedToo(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"scopes": "a:*"})
	m.key("globex", nil)
	m.key("hooli", nil)
	report := m.reports()
	m.write("usage", report(
		object{"key_id": m.keyID("acme"), "version": 1, "source": "eu", "refused": 7, "code": "INSUFFICIENT_SCOPE"},
		object{"key_id": m.keyID("globex"), "version": 1, "source": "eu", "refused": 7, "code": "DISABLED"}))
	wantEqual(t, "refused, while globex is enabled", m.refusedClients(), "acme INSUFFICIENT_SCOPE by []")
	if got := m.read("refusals"); !strings.Contains(toJSON(got["keys"]), `"count":7`) || got["more"] != float64(0) || !moment(t, got["known_since"]).Before(m.clock.Now().Add(time.Second)) {
		t.Errorf("the answer is %v", got)
	}
	m.clock.Advance(24 * time.Hour)
	wantEqual(t, "a day later", m.refusedClients(), "")
	m.refused(badStatus, logical.ReadOperation, "refusals", object{"limit": 0}, "limit must be from 1 to 1000")
}
