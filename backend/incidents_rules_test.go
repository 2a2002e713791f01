// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestBadIncidents checks that bad input is refused with an error that names the field, and
// changes nothing.
func TestBadIncidents(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("roles/empty", nil)
	token := m.key("acme", nil)
	m.write("incidents/known", object{"keys": "acme", "mode": "decide"})
	m.still()
	for _, tt := range []struct {
		id    string
		data  object
		words string
	}{
		{"new", object{}, "mode is required"},
		{"new", object{"mode": "replace"}, "one of tokens, keys and role is required"},
		{"new", object{"mode": "panic", "keys": "acme"}, "mode must be"},
		{"new", object{"mode": "replace", "keys": "acme", "role": "r"}, "exclude each other"},
		{"new", object{"mode": "replace", "role": "empty"}, "has no keys"},
		{"new", object{"mode": "replace", "keys": []any{"acme", "nobody"}}, "keys, index 1"},
		{"new", object{"mode": "replace", "keys": []any{}}, "between 1 and 1000"},
		{"new", object{"mode": "replace", "tokens": "key_made_up"}, "none belongs to a key"},
		{"new", object{"mode": "rotate", "keys": "acme"}, "overlap_period is required"},
		{"new", object{"mode": "rotate", "keys": "acme", "overlap_period": 0}, "overlap_period is required"},
		{"new", object{"mode": "replace", "keys": "acme", "overlap_period": "1h"}, "overlap_period is for mode=rotate"},
		{"new", object{"action": "close"}, "there is no incident"},
		{"new", object{"mode": "replace", "keys": "acme", "reference": "a\nb"}, "reference must be one line"},
		{"known", object{}, "exists"},
		{"known", object{"tokens": token, "mode": "replace"}, "tokens is for a new one"},
		{"known", object{"keys": "acme"}, "cannot be changed"},
		{"known", object{"mode": "decide"}, "undecided already"},
		{"known", object{"action": "pause"}, "not under way"},
		{"known", object{"action": "resume"}, "nothing to resume"},
		{"known", object{"action": "note"}, "reason is required"},
		{"known", object{"action": "close"}, "reason is required"},
		{"known", object{"action": "panic"}, "action=pause, resume, note or close"},
	} {
		m.refused(badStatus, logical.UpdateOperation, "incidents/"+tt.id, tt.data, tt.words)
	}
	m.refused(notFoundStatus, logical.UpdateOperation, "incidents/new", object{"mode": "replace", "role": "nobody"})
	m.wantCodes("VALID", token)
}

// TestAnIncidentTouchesNothingMadeLater checks that an incident does not end what was made
// after it began. Keys are made and rotated while its work is paused.
func TestAnIncidentTouchesNothingMadeLater(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	const keys = 250
	before := map[string]string{}
	for i := range keys {
		name := fmt.Sprintf("key-%03d", i)
		before[name] = m.key(name, nil)
	}
	m.engineNow().incidents.Stop() // so that the test can act before the rest of the work is done
	opened := m.write("incidents/all", object{"role": "r", "mode": "replace"})
	if done := number(t, opened["done"]); done < 100 || done >= keys || opened["state"] != "working" {
		t.Fatalf("the creation has done %d of %d keys, and the incident is %v", done, keys, opened["state"])
	}
	m.write("incidents/all", object{"action": "pause"})
	var later []string
	removed := ""
	for name, token := range before {
		if m.code(token) != "VALID" {
			continue // the incident has ended it already
		}
		switch {
		case removed == "":
			removed = name
			m.remove("keys/" + name)
		case len(later) < 5:
			later = append(later, m.rotate(name, nil)) // an operator was quicker
		}
	}
	later = append(later, m.key("made-later", nil))
	m.write("incidents/all", object{"action": "resume"})
	stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
	for name, token := range before {
		if name != removed {
			m.wantCodes("COMPROMISED", token)
		}
	}
	for _, token := range later {
		m.wantCodes("VALID", token)
	}
	i := m.read("incidents/all")
	wantValues(t, "the incident", i, object{"done": keys - 1, "successors": keys - 1 - 5, "failed": 0, "percent": 100})
}

// TestTwoIncidentsAtOnceOverTheSameKeys checks that each key gets at most one successor
// from each incident, and that no leaked version stays accepted.
func TestTwoIncidentsAtOnceOverTheSameKeys(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	tokens := m.numberedKeys(40)
	var all sync.WaitGroup
	for _, id := range []string{"one", "two"} {
		all.Go(func() { m.write("incidents/"+id, object{"role": "r", "mode": "replace"}) })
	}
	all.Wait()
	for _, token := range tokens {
		m.wantCodes("COMPROMISED", token)
	}
	for i := range 40 {
		k := m.stored(m.keyID(fmt.Sprint("k", i)))
		if active, ok := k.Active(); !ok || active.Number > 3 {
			t.Errorf("%s has %d versions", k.Name, k.Latest())
		}
	}
}

// TestKeysThatNobodyCouldReadEndAllTheSame checks that a leaked key ends even if it gets no
// successor, because its role stores no keys and nobody could read it.
func TestKeysThatNobodyCouldReadEndAllTheSame(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, object{"retrievable": false})
	preview := toJSON(m.write("incidents/i", object{"keys": "acme", "mode": "replace", "dry_run": true})["would"])
	wantSaid(t, "the dry run", preview, `"successor":false`, "rotate it, and hand over the key in the answer",
		`"why":"no use in the last 24 hours is known"`)
	i := m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	if m.code(leaked) != "COMPROMISED" || number(t, i["failed"]) != 1 || number(t, i["successors"]) != 0 || itemsOf(t, i)["ended"] != "passed" {
		t.Errorf("the incident is %v", i)
	}
	wantSaid(t, "the failures", toJSON(i["failures"]), "acme", "rotate it, and hand over the key in the answer")
	// Its client has no key now, so the incident waits until it has one.
	told := func(when, want string) {
		t.Helper()
		m.wantItems(when, "i", map[string]string{"told": want, "adopted": want})
	}
	told("without a successor", "waiting")
	successor := func(when, want string) {
		t.Helper()
		k := m.onlyAffected("i")
		if got := fmt.Sprint(k["successor"], " ", k["no_successor"]); !strings.HasPrefix(got, want) {
			t.Errorf("%s the successor is %s, want %s", when, got, want)
		}
	}
	successor("before a rotation by hand", "<nil> rotate it, and hand over the key in the answer")
	m.answers(http.StatusBadRequest, logical.UpdateOperation, "incidents/i", object{"action": "note", "keys": "acme"})
	next := m.rotate("acme", nil)
	told("after a rotation by hand", "waiting")
	successor("after a rotation by hand", "2 <nil>")
	wantValues(t, "resumed", m.write("incidents/i", object{"action": "resume"}), object{"failed": 0, "successors": 1})
	m.wantCodes("VALID", next)
	m.tell()
	told("with the successor in use", "passed")
}

// TestAnOverlapThatAnotherIncidentCutsShortHoldsNothingUp checks that an incident does not
// wait for an overlap that it has ended itself, even if the clock was set back.
func TestAnOverlapThatAnotherIncidentCutsShortHoldsNothingUp(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("incidents/first", object{"mode": "rotate", "keys": "acme", "overlap_period": "3h"})
	m.write("incidents/worse", object{"mode": "end", "role": "r"})
	m.clock.Jump(-time.Hour)
	m.answers(http.StatusOK, logical.UpdateOperation, "incidents/worse", object{"action": "close", "force": true, "reason": "a drill"})
}

// TestNobodyHasTheKeyOfADeletedOne checks that after a deletion, the evidence says that the
// key is gone, and not that its client has a new one.
func TestNobodyHasTheKeyOfADeletedOne(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	m.ok(logical.DeleteOperation, "keys/acme", nil)
	i := m.read("incidents/i")
	if evidence := toJSON(i["checklist"]); itemsOf(t, i)["adopted"] != "passed" || strings.Contains(evidence, "new key") || !strings.Contains(evidence, "deleted") {
		t.Errorf("after the deletion the checklist is %s", evidence)
	}
}

// TestTokensComeAsTheyArePasted pastes a long file with a token on each line. One token has
// commas, as an imported key may, and must not be divided.
func TestTokensComeAsTheyArePasted(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	const brought = "aaQ9f,Qm2pL8vRt4,WnZ7cB3dZZ"
	m.key("acme", object{"import_key": brought})
	tokens := append([]string{brought}, m.numberedKeys(99)...)
	opened := m.write("incidents/i", object{"tokens": strings.Join(tokens, "\r\n") + "\r\n", "mode": "end"})
	wantValues(t, "100 tokens", opened, object{"versions": 100, "unknown_tokens": nil})
	m.wantCodes("COMPROMISED", brought)
	// The playbook for keys in a log quotes this answer.
	long := strings.Repeat("another-token\n", 1001)
	a := m.answers(badStatus, logical.UpdateOperation, "incidents/long", object{"tokens": long, "mode": "end"})
	wantSaid(t, "1001 tokens", a.errText, "tokens must be a list of at most 1000 texts")
	// On a single line, commas separate the tokens.
	one, two := m.key("one", nil), m.key("two", nil)
	wantValues(t, "two tokens on a line", m.write("incidents/two", object{"tokens": one + ", " + two, "mode": "end"}), object{"versions": 2})
}

// TestTheEdgeItemWaitsForEachVerifier checks that the item "edge" waits until every
// verifier knows that the keys have ended. One that was silent for longer than its
// max_stale accepts nothing any more, and is not waited for.
func TestTheEdgeItemWaitsForEachVerifier(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	follow := func(name string, at object) object {
		at["verifier"], at["boot"], at["max_stale"] = name, "b", 600
		return m.ok(logical.ReadOperation, "sync", at)
	}
	good := follow("good", object{})
	follow("slow", object{})
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	waits, passes := map[string]string{"edge": "waiting"}, map[string]string{"edge": "passed"}
	m.wantItems("nobody has asked since the keys were ended", "i", waits)
	for range 2 { // the first answer names the change, and the next question shows that it has arrived
		good = follow("good", object{"epoch": good["epoch"], "seq": good["seq"]})
	}
	m.wantItems("one verifier has not asked", "i", waits)
	m.clock.Advance(11 * time.Minute)
	m.wantItems("it is silent for longer than it may accept anything", "i", passes)
	// That stays so after a restart, which forgets what each verifier has followed.
	stopOn(t, m.engineNow().incidents.Tick(t.Context()))
	follow("good", object{"epoch": good["epoch"], "seq": good["seq"]})
	m.flush()
	m.reopen().wantItems("after a restart", "i", passes)
	// A restart does not make the edge safe, either.
	m.write("incidents/two", object{"keys": "acme", "mode": "replace"})
	follow("good", object{"epoch": good["epoch"], "seq": good["seq"]})
	m.flush()
	m.reopen().wantItems("after a restart, of which no verifier knows", "two", waits)
}

// TestNamesOfAnIncidentMayComeAsAFile checks that names can come from a file, as with
// "vault write keys=- <FILE", also from one that Windows has saved with a byte-order mark.
func TestNamesOfAnIncidentMayComeAsAFile(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.key("globex", nil)
	const file = "\ufeffacme\r\n\nglobex\n"
	wantValues(t, "the incident", m.write("incidents/i", object{"keys": file, "mode": "replace"}), object{"successors": 2})
	if noted := m.write("incidents/i", object{"keys": file, "action": "note"}); itemsOf(t, noted)["told"] != "passed" {
		t.Errorf("after both were noted the checklist is %v", noted["checklist"])
	}
}

// TestADecisionIgnoresNothing checks that a request which decides about an incident, or changes
// it, is refused if it names other keys than those affected, or anything else that it cannot
// change. Nothing happens to any key then.
func TestADecisionIgnoresNothing(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	acme, globex, other := m.key("acme", nil), m.key("globex", nil), m.key("other", nil)
	m.write("incidents/i", object{"keys": "acme,globex", "mode": "decide"})
	m.write("incidents/one", object{"tokens": other, "mode": "decide"})
	refused := func(id string, data object, words string) {
		t.Helper()
		m.refused(badStatus, logical.UpdateOperation, "incidents/"+id, data, words)
		m.wantCodes("VALID VALID VALID", acme, globex, other)
	}
	refused("i", object{"keys": "other", "mode": "end"}, "not about exactly these keys")
	refused("i", object{"keys": "acme", "mode": "end"}, "not about exactly these keys")
	refused("one", object{"keys": "other", "mode": "end"}, "not about exactly these keys") // it is about one version
	refused("i", object{"mode": "end", "force": true}, "force is for action=close")
	refused("i", object{"mode": "end", "affected": 5}, "affected is for reading")
	refused("i", object{"mode": "end", "dry_run": true}, "dry_run is for a new one")
	refused("i", object{"keys": "acme,globex", "mode": "decide", "dry_run": true}, "dry_run is for a new one")
	for field, value := range (object{"quiet_period": "1h", "overlap_period": "1h", "overlap_scopes": "a"}) {
		refused("i", object{"action": "note", "reason": "x", field: value}, field+" can be given only with mode")
	}
	refused("i", object{"action": "note", "reason": "x", "force": true}, "force is for action=close")

	decided := m.write("incidents/i", object{"keys": "globex,acme", "mode": "rotate", "overlap_period": "1h", "quiet_period": "2h", "reference": "T-1"})
	wantValues(t, "decided", decided, object{"done": 2, "quiet_period": 7200, "reference": "T-1"})
	// Whoever got no answer asks again. Asking for something else is no repetition.
	same := object{"keys": "acme,globex", "mode": "rotate", "overlap_period": "1h"}
	m.wantOnlyWarnings(m.request(logical.UpdateOperation, "incidents/i", join2(same, object{"reason": "another"})), "")
	for _, other := range []object{{"overlap_period": "10m"}, {"quiet_period": "1h"}, {"overlap_scopes": ""}} {
		m.refused(badStatus, logical.UpdateOperation, "incidents/i", join2(same, other), "was decided before")
	}
	wantValues(t, "a note", m.write("incidents/i", object{"action": "note", "reason": "x", "reference": "T-2"}), object{"reference": "T-2"})
}

// TestALeakPromotesNoKeyThatNobodyCanClaim checks what takes the place of a leaked version if the
// pending one waits to be claimed, and its webhook is gone. An incident says that somebody has to
// rotate the key, and revoke answers a new one. A pending version that is in use stays.
func TestALeakPromotesNoKeyThatNobodyCanClaim(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ gone, used bool }{"nobody can claim it": {gone: true}, "in use": {gone: true, used: true}, "it can be claimed": {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, b := newMount(t), newInbox(t)
			m.claimHook(b, nil)
			m.role(join2(unkept(), object{"activation_delay": "50m"}))
			leaked := map[string]string{}
			for _, name := range []string{"acme", "globex"} {
				leaked[name] = m.key(name, nil)
				pending := m.rotate(name, nil)
				if tt.used {
					m.wantCodes("VALID", pending)
				}
			}
			m.tell()
			m.delivered()
			if tt.gone {
				m.remove("webhooks/claims")
			}
			lost := tt.gone && !tt.used

			incident := object{"tokens": leaked["acme"], "mode": "replace"}
			would := aMap(t, list(t, m.write("incidents/i", join2(incident, object{"dry_run": true}))["would"])[0])
			if would["successor"] == lost || (would["no_successor"] != nil) != lost {
				t.Errorf("before it is opened, the incident would do %v", would)
			}
			i := m.write("incidents/i", incident)
			if got, want := fmt.Sprint(i["successors"], i["failed"]), map[bool]string{true: "0 1", false: "1 0"}[lost]; got != want {
				t.Errorf("the incident has made and failed to make %s successors, want %s", got, want)
			}
			if lost {
				wantSaid(t, "the failures", toJSON(i["failures"]), "rotate it, and hand over the key in the answer")
				m.wantStates("acme", "compromised retired")
				m.wantCodes("VALID", m.rotate("acme", nil)) // as it says
				m.tell()
				m.wantItems("with the next version in use", "i", map[string]string{"adopted": "passed"})
			}

			revoked := m.write("revoke/globex", object{"version": 1, "compromised": true, "rotate": true})
			if want := map[bool]int{true: 3, false: 2}[lost]; number(t, revoked["version"]) != want || (revoked["api_key"] != nil) != lost {
				t.Errorf("revoke makes version %v active, and answers a key: %t", revoked["version"], revoked["api_key"] != nil)
			}
		})
	}
}

// TestTheEdgeItemWaitsForProgramsWithoutAName checks that the item "edge" waits until no program
// that asks without a name can still accept what it was told before the keys ended, and no longer,
// although it goes on asking.
func TestTheEdgeItemWaitsForProgramsWithoutAName(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	ask := func() { m.write("lookup", object{"key_ids": m.keyID("acme")}) }
	ask()
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	for minute := range 12 {
		want := map[bool]string{true: "waiting", false: "passed"}[minute <= 10] // the keys ended a moment after the request
		m.wantItems(fmt.Sprint(minute, " minutes later"), "i", map[string]string{"edge": want})
		ask()
		m.clock.Advance(time.Minute)
	}
}

// TestARotationCanBeClosedOnceItsOldVersionsHaveEnded checks that an incident with an overlap is
// closed before that is over if somebody has ended the old versions, and not while one of them is
// accepted.
func TestARotationCanBeClosedOnceItsOldVersionsHaveEnded(t *testing.T) {
	t.Parallel()
	for _, affected := range []object{{"keys": "acme,globex"}, {"role": "r"}} {
		m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
		m.key("globex", nil)
		m.write("incidents/i", join2(affected, object{"mode": "rotate", "overlap_period": "3h"}))
		closing := object{"action": "close", "force": true, "reason": "a drill"}
		m.clock.Advance(time.Minute)
		m.write("revoke/acme", object{"version": 1})
		m.refused(badStatus, logical.UpdateOperation, "incidents/i", closing, "cannot be closed before the affected versions have ended")
		m.write("retire/globex", object{"version": 1, "force": true})
		if closed := m.write("incidents/i", closing); closed["state"] != "closed" || itemsOf(t, closed)["ended"] != "passed" {
			t.Errorf("%v: with all old versions ended, the incident is %v", affected, closed)
		}
	}
}

// TestTheEdgeItemWaitsAfterAnEarlyEnd checks that a rotation incident that is closed before the end of
// its overlap does not claim that a program without a name refuses the old key, while that still
// uses an answer from before somebody revoked the key.
func TestTheEdgeItemWaitsAfterAnEarlyEnd(t *testing.T) {
	t.Parallel()
	for minutes, want := range map[time.Duration]string{0: "waived", 8: "waived", 9: "passed"} {
		m, _ := mountWithAcme(t, nil)
		m.write("incidents/i", object{"keys": "acme", "mode": "rotate", "overlap_period": "3h"})
		m.clock.Advance(59 * time.Minute)
		m.write("lookup", object{"key_ids": m.keyID("acme")})
		m.clock.Advance(time.Minute)
		m.write("revoke/acme", object{"version": 1})
		m.clock.Advance(minutes * time.Minute)
		closed := m.write("incidents/i", object{"action": "close", "force": true, "reason": "a drill"})
		if got := itemsOf(t, closed)["edge"]; got != want {
			t.Errorf("closed %d minutes after the end, the edge is %s, want %s: %s", minutes, got, want, evidenceOfItem(t, closed, "edge"))
		}
	}
}
