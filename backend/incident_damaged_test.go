// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestADamagedKeyHoldsUpNoIncident checks that an incident, or the report of a leak, ends the
// leaked keys that can be read, although the entry of another one is damaged. The incident is
// not over before that one has ended, too, once its entry is mended.
func TestADamagedKeyHoldsUpNoIncident(t *testing.T) {
	t.Parallel()
	for _, field := range []string{"tokens", "keys", "a report"} {
		t.Run(field, func(t *testing.T) {
			t.Parallel()
			m := mountWithRole(t, object{"overlap_period": "1h", "leak_response": "rotate"})
			m.write("config", object{"report_leak": true})
			acme, older := m.key("acme", nil), m.key("globex", nil)
			globex := m.rotate("globex", nil)
			path := "key/" + m.keyID("globex")
			whole := m.snapshot()[path]
			m.flush()
			m.damage("globex", "{")
			m = m.reopen()

			if field == "a report" {
				if a := m.reportNow(globex + "," + acme); a.status != http.StatusInternalServerError {
					t.Errorf("a report that has to be sent again is answered %v", a)
				}
				m.wantCodes("COMPROMISED", acme)
				return
			}
			leaked := object{"mode": "replace", "tokens": acme + "\n" + globex}
			if field == "keys" {
				leaked = object{"mode": "replace", "keys": "acme,globex"}
			}
			would := toJSON(m.write("incidents/i", join2(leaked, object{"dry_run": true}))["would"])
			wantSaid(t, "before it is opened, the incident", would, `"name":"acme"`, "cannot be read")
			a := m.answers(http.StatusOK, logical.UpdateOperation, "incidents/i", leaked)
			m.wantWarning(a, field+", index 1: the stored entry of this key cannot be read")
			m.wantCodes("COMPROMISED", acme)
			if number(t, a.data["failed"]) != 1 || itemsOf(t, a.data)["ended"] != "waiting" {
				t.Errorf("with a key that it cannot read, the incident is %v", a.data)
			}

			m.put(path, []byte(whole))
			i := m.write("incidents/i", object{"action": "resume"})
			if number(t, i["failed"]) != 0 || itemsOf(t, i)["ended"] != "passed" {
				t.Errorf("with the entry mended, the incident is %v", i)
			}
			// Of a key that was named all versions have leaked, and of a token only its own.
			m.wantCodes(map[string]string{"tokens": "COMPROMISED VALID", "keys": "COMPROMISED COMPROMISED"}[field], globex, older)
			all := m.ok(logical.ReadOperation, "incidents/i", object{"affected": 5})["affected"]
			wantSaid(t, "the affected keys", toJSON(all), map[string]string{"tokens": `"versions":[2]`, "keys": `"versions":[1,2]`}[field])
		})
	}
}
