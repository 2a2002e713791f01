// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// TestARotationNeverActivatesAnOfferedVersion checks that a new version is made, whoever rotates the key.
func TestARotationNeverActivatesAnOfferedVersion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		role   object
		rotate func(m *mount)
		codes  string
	}{
		"by hand":      {nil, func(m *mount) { m.rotate("acme", nil) }, "VALID VALID"},
		"with a delay": {nil, func(m *mount) { m.rotate("acme", object{fieldActivationDelay: "10m"}) }, "VALID VALID"},
		"the role":     {nil, func(m *mount) { m.write("roles/r/rotate", nil); m.tick() }, "VALID VALID"},
		"by schedule":  {object{fieldRotationPeriod: "24h"}, func(m *mount) { m.clock.Advance(24 * time.Hour); m.tick() }, "VALID VALID"},
		"by version_ttl": {object{fieldRotationPeriod: "24h", "version_ttl": "25h"}, func(m *mount) {
			m.role(object{fieldRotationPeriod: "30d", "version_ttl": "31d"}) // the version keeps its end
			m.tick()
			m.clock.Advance(24 * time.Hour)
			m.tick()
		}, "VALID VALID"},
		"by revoke": {nil, func(m *mount) { m.write("revoke/acme", object{fieldVersion: 1, "rotate": true}) }, "REVOKED VALID"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.selfRole(c.role)
			m.role(object{"max_accepted_versions": 2})
			first := m.key("acme", nil)
			offered := text(t, m.exchange(first)[fieldAPIKey])
			c.rotate(m)
			if active, _ := m.stored(m.keyID("acme")).Active(); active.Number != 3 || active.Collected() {
				t.Fatalf("version %d is active, and its customer has it: %t", active.Number, active.Collected())
			}
			m.wantCodes(c.codes, first, offered)
			m.tell()
			m.pass(time.Hour)
			m.wantCodes("RETIRED VALID", offered, text(t, m.read("static-creds/acme")[fieldAPIKey]))
		})
	}
}

func TestTheScheduleCountsFromTheFirstUse(t *testing.T) {
	t.Parallel()
	const period = 90 * wholeDay
	m, first := mountWithHolder(t, object{fieldRotationPeriod: "90d"})
	planned := m.read("keys/acme")[fieldNextRotation]
	m.clock.Advance(wholeDay)
	offered := text(t, m.exchange(first)[fieldAPIKey])
	wantEqual(t, "the rotation after the exchange", m.read("keys/acme")[fieldNextRotation], planned)
	m.clock.Advance(80 * wholeDay)
	m.startUsing(offered, time.Minute)
	shown := m.read("keys/acme")
	if life := moment(t, shown[fieldNextRotation]).Sub(moment(t, shown[fieldLastRotation])); life < period {
		t.Errorf("the new key is replaced %s after its first use", life)
	}
}

// TestARefusedRotationIsTriedAgainDespiteAnOffer has an extension take the room of a rotation.
func TestARefusedRotationIsTriedAgainDespiteAnOffer(t *testing.T) {
	t.Parallel()
	m, _ := mountWithHolder(t, object{fieldRotationPeriod: "24h", "max_accepted_versions": 2})
	m.exchange(m.rotate("acme", object{fieldOverlapPeriod: 0}))
	m.write("extend/acme", object{fieldOverlapPeriod: "25h"})
	m.clock.Advance(wholeDay)
	for range 55 { // a rotation that is late may be put off, by up to an hour
		m.pass(time.Minute)
		if next := moment(t, m.read("keys/acme")[fieldNextRotation]); next.Sub(m.clock.Now()) > time.Hour {
			t.Fatalf("the rotation is tried again at %s", next)
		}
	}
	m.wantStates("acme", "retiring active pending")
	m.pass(7 * time.Minute)
	m.wantStates("acme", "retired retiring retiring active")
}

// TestAnExchangeFromElsewhereIsDoubtful checks that a key that is replaced from a network in which it was
// never used is reported, and that a link gives the offered version only otherwise.
func TestAnExchangeFromElsewhereIsDoubtful(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]int{"203.0.113.9": 2, "192.0.2.7": 1} {
		m, first := mountWithHolder(t, nil)
		for range 10 {
			m.write("verify", object{fieldAPIKey: first, fieldSource: "gateway", fieldSourceIP: "203.0.113.7"})
			m.flush()
			m.clock.Advance(wholeDay)
		}
		code := m.write("handover/acme", nil)["code"]
		if a := m.held(rotateSelfPattern, first, "10.0.0.1", address); a.status != http.StatusOK {
			t.Fatalf("rotate-self answers %s", a)
		}
		wantEqual(t, "a link after an exchange from "+address, m.write(claimPattern, object{"code": code})[fieldVersion], want)
		found := m.findings("acme")
		if len(found) != 2-want || want == 1 && !strings.Contains(found[0], "version 1 was exchanged for a newer one from 192.0.2.0/24") {
			t.Errorf("after an exchange from %s, the findings are %q", address, found)
		}
		older := m.stored(m.keyID("acme")).Clone() // as a plugin stored it that had only the finding
		older.Versions[1].DoubtedTime = time.Time{}
		if v, _ := older.ForHandover(); v.Number != want {
			t.Errorf("after an exchange from %s with an older plugin, a link gives version %d, want %d", address, v.Number, want)
		}
	}
}

func TestALostAnswerToAClaimCanBeAskedForAgain(t *testing.T) {
	t.Parallel()
	m, _ := mountWithHolder(t, nil)
	second := m.rotate("acme", nil)
	ends := clock.Stamp(m.clock.Now().Add(time.Hour))
	link := "https://filter.example.net/?url=https%3A%2F%2Fkeys.example.com%2F%23" + text(t, m.write("handover/acme", nil)["code"]) + "&data=1"
	claims := func(id string) *answer {
		return m.request(logical.UpdateOperation, claimPattern, object{"code": link, fieldRequestID: id})
	}
	if a := claims("not an id"); a.status != http.StatusBadRequest || !strings.Contains(a.errText, "request_id must be") {
		t.Fatalf("a wrong id is answered %s", a)
	}
	if a := claims("mine"); a.data[fieldAPIKey] != second || a.data[fieldOverlapEnds] != ends {
		t.Fatalf("the link is answered %s", a)
	}
	m.rotate("acme", nil)
	m.pass(9 * time.Minute)
	wantEqual(t, "the repetition", claims("mine").data[fieldAPIKey], second)
	if told := toJSON(m.read("history/acme")); strings.Count(told, "claim.redeemed") != 1 || strings.Contains(told, "claim.reused") {
		t.Errorf("the history is %s", told)
	}
	wantEqual(t, "another client", claims("another").errText, errNoClaim.Error())
	m.pass(time.Minute)
	wantEqual(t, "after ten minutes, the repetition", claims("mine").errText, errNoClaim.Error())
}

func TestAnOperatorIsToldWhatTheCustomerHasJustGot(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.selfRole(nil)
	m.key("twice", nil)
	m.warnsOf(logical.UpdateOperation, "rotate/twice", nil, "")
	m.warnsOf(logical.UpdateOperation, "rotate/twice", nil, "replaced lately: version 2")
	for name, c := range map[string]struct {
		verb string
		data object
		want string
	}{
		"a": {"rotate", nil, "It ends at"}, "b": {"rollback", nil, "It ends at"}, "c": {"rollback", object{fieldRevokeNewer: true}, "It is refused"},
		"d": {"revoke", object{fieldVersion: 2, fieldRotate: true}, "It ends at"},
	} {
		m.key(name, nil)
		m.exchange(m.rotate(name, object{fieldOverlapPeriod: 0}))
		m.warnsOf(logical.UpdateOperation, c.verb+"/"+name, c.data, "got version 3 at rotate-self, and may be about to install it. "+c.want)
	}
}

func TestAnOfferThatAnOlderPluginStoredFollowsTheRule(t *testing.T) {
	t.Parallel()
	state := keptStates(t)["v0.2.0-414e115a"]
	for _, used := range []bool{false, true} {
		w := state.open(t, nil)
		stopOn(t, w.initialize())
		offered := text(t, w.write(claimPattern, object{"code": w.write("handover/offered", nil)["code"]})[fieldAPIKey])
		if w.clock.Advance(wholeDay); !used {
			w.rotate("offered", nil)
			w.wantStates("offered", "retiring retiring active")
			continue
		}
		w.wantCodes("VALID", offered)
		w.tell()
		w.write("sweep", nil)
		w.wantStates("offered", "retiring active")
		if next := moment(t, w.read("keys/offered")[fieldNextRotation]); next.Sub(w.clock.Now()) < 90*wholeDay {
			t.Errorf("the key is replaced %s after its first use", next.Sub(w.clock.Now()))
		}
	}
}
