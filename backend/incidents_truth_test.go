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
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// wantItems checks the states of some items of an incident's checklist.
func (m *mount) wantItems(when, id string, want map[string]string) {
	m.t.Helper()
	i := m.read("incidents/" + id)
	states := itemsOf(m.t, i)
	for item, state := range want {
		if states[item] != state {
			m.t.Errorf("%s, %s of the incident %s is %s, want %s: %v", when, item, id, states[item], state, i["checklist"])
		}
	}
}

// TestASecondIncidentWaitsForTheSameOverlap checks that an incident counts versions that another one
// accepts for an overlap. The earlier end applies, and both wait for it.
func TestASecondIncidentWaitsForTheSameOverlap(t *testing.T) {
	t.Parallel()
	for name, about := range map[string]func(leaked string) object{
		"the leaked key": func(leaked string) object { return object{"tokens": leaked} },
		"its name":       func(string) object { return object{"keys": "acme"} },
		"its role":       func(string) object { return object{"role": "r"} },
	} {
		m, leaked := mountWithAcme(t, object{"overlap_period": "1h"})
		open := func(id, overlap string) object {
			return m.write("incidents/"+id, join2(about(leaked), object{"mode": "rotate", "overlap_period": overlap, "quiet_period": "1s"}))
		}
		open("one", "1h")
		if would := m.write("incidents/two", join2(about(leaked), object{"mode": "rotate", "overlap_period": "5m", "dry_run": true}))["would"]; len(list(t, would)) != 1 {
			t.Errorf("%s: a leaked key that is accepted does not count: %v", name, would)
		}
		wantValues(t, name, open("two", "5m"), object{"done": 1})
		for _, id := range []string{"one", "two"} {
			wantSaid(t, name, evidenceOfItem(t, m.read("incidents/"+id), "ended"), "accepted until "+clock.Stamp(m.clock.Now().Add(5*time.Minute)))
		}
		waits, passes := map[string]string{"ended": "waiting", "edge": "waiting", "quiet": "waiting"}, map[string]string{"ended": "passed", "edge": "passed"}
		m.wantCodes("VALID", leaked)
		m.engineTick()
		m.wantItems(name+" is accepted", "one", waits)
		m.wantItems(name+" is accepted", "two", waits)
		m.clock.Advance(5*time.Minute + time.Second)
		m.wantCodes("COMPROMISED", leaked)
		m.engineTick()
		m.wantItems(name+" has ended", "two", passes)
		m.pass(time.Minute) // until the end is recorded
		m.wantItems(name+" has ended", "one", passes)
	}
}

// TestALongerOverlapChangesNothing checks that a leaked version keeps its end if a later incident
// would accept it for longer.
func TestALongerOverlapChangesNothing(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, object{"overlap_period": "1h"})
	m.write("incidents/one", object{"mode": "rotate", "overlap_period": "5m", "tokens": leaked})
	events := len(m.stored(m.keyID("acme")).History)
	m.write("incidents/two", object{"mode": "rotate", "overlap_period": "1h", "tokens": leaked})
	if now := len(m.stored(m.keyID("acme")).History); now != events {
		t.Errorf("nothing has happened to the key, and its history has %d events more", now-events)
	}
	m.clock.Advance(5*time.Minute + time.Second)
	m.wantCodes("COMPROMISED", leaked)
	m.wantItems("after the first overlap", "two", map[string]string{"ended": "passed"})
}

// TestEachIncidentSeesWhoTriesTheKey checks that all incidents about a key see who tries it,
// whichever has ended it, also once the key is deleted.
func TestEachIncidentSeesWhoTriesTheKey(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]string{"the first has ended it": "replace", "the second has": "decide"} {
		m, leaked := mountWithAcme(t, nil)
		about := object{"tokens": leaked, "mode": first, "quiet_period": "8s"}
		if first == "decide" {
			delete(about, "quiet_period")
		}
		m.write("incidents/one", about)
		m.write("incidents/two", object{"tokens": leaked, "mode": "replace", "quiet_period": "8s"})
		if first == "decide" {
			m.write("incidents/one", object{"mode": "replace", "quiet_period": "8s"})
		}
		tried := func(when string) {
			t.Helper()
			m.clock.Advance(9 * time.Second)
			m.write("verify", object{fieldAPIKey: leaked, fieldSource: "gw-1"})
			m.engineTick()
			for _, id := range []string{"one", "two"} {
				wantSaid(t, name+", "+when, evidenceOfItem(t, m.read("incidents/"+id), "quiet"), "the old key of acme was tried last at", "passes at")
			}
		}
		tried("tried once")
		m.remove("keys/acme")
		tried("deleted")
	}
}

// TestReplaceAfterEndMakesAKey checks that an incident which replaces a key makes a new version if an
// earlier one has left the client without any. A key that was ended for another reason gets none.
func TestReplaceAfterEndMakesAKey(t *testing.T) {
	t.Parallel()
	for name, about := range map[string]func(leaked string) object{
		"tokens": func(leaked string) object { return object{"tokens": leaked} },
		"keys":   func(string) object { return object{"keys": "acme"} },
	} {
		for _, reason := range []string{"a leak", "the contract has ended"} {
			m, leaked := mountWithAcme(t, nil)
			if reason == "a leak" {
				m.write("incidents/one", object{"tokens": leaked, "mode": "end"})
			} else {
				m.write("revoke/acme", object{"all": true, "force": true})
			}
			made := reason == "a leak"
			replace := join2(about(leaked), object{"mode": "replace"})
			would := toJSON(m.write("incidents/two", join2(replace, object{"dry_run": true}))["would"])
			if strings.Contains(would, `"successor":true`) != made {
				t.Errorf("%s, %s: before it is opened, the incident would do %s", name, reason, would)
			}
			i := m.write("incidents/two", replace)
			if (number(t, i["successors"]) == 1) != made {
				t.Errorf("%s, %s: the incident is %v", name, reason, i)
			}
			if a := m.request(logical.ReadOperation, "static-creds/acme", nil); (a.status == http.StatusOK) != made {
				t.Errorf("%s, %s: the client reads %v", name, reason, a)
			}
			if made {
				m.wantItems("with a new key", "two", map[string]string{"told": "waiting", "adopted": "waiting"})
			}
		}
	}
}

// TestClientsNeedTheCurrentKey checks that an incident about an old version waits until the client
// has the current one, and no longer counts a client whose new key has leaked as well.
func TestClientsNeedTheCurrentKey(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, object{"overlap_period": "1h"})
	m.rotate("acme", nil)
	m.write("incidents/one", object{"tokens": leaked, "mode": "replace"})
	waits, passes := map[string]string{"told": "waiting", "adopted": "waiting"}, map[string]string{"told": "passed", "adopted": "passed"}
	m.wantItems("nobody has version 2", "one", waits)
	m.client("acme")
	m.wantItems("the client uses version 2", "one", passes)
	m.rotate("acme", nil)
	m.wantItems("the client can still use version 2", "one", passes)
	m.write("incidents/two", object{"keys": "acme", "mode": "replace"})
	m.wantItems("version 2 has leaked, too", "one", waits)
	m.client("acme")
	m.wantItems("the client has the newest version", "one", passes)
	m.wantItems("the client has the newest version", "two", passes)
}

// TestWhoReplacesAKeyTwiceIsWarned checks that the second of two people who deal with the same leak
// is warned that this ends the key which the client has just got.
func TestWhoReplacesAKeyTwiceIsWarned(t *testing.T) {
	t.Parallel()
	revoke := object{"all": true, "compromised": true, "rotate": true}
	for _, tt := range []struct {
		path string
		data object
	}{
		{"incidents/", object{"keys": "acme", "mode": "replace"}},
		{"incidents/", object{"keys": "acme", "mode": "rotate", "overlap_period": "1h"}},
		{"incidents/", object{"role": "r", "mode": "replace"}},
		{"revoke/acme", revoke},
	} {
		m, _ := mountWithAcme(t, nil)
		ask := func(id string, more object) string {
			path := tt.path
			if path == "incidents/" {
				path += id
			}
			a := m.answers(http.StatusOK, logical.UpdateOperation, path, join2(tt.data, more))
			return strings.Join(a.warnings, "\n")
		}
		if said := ask("one", nil); strings.Contains(said, "needs another one") || strings.Contains(said, "need another one") {
			t.Errorf("the first one is warned: %s", said)
		}
		if tt.path == "incidents/" {
			wantEqual(t, "warnings of a repeated request", ask("one", nil), "")
			wantSaid(t, "a dry run of the second one", ask("two", object{"dry_run": true}), "another one")
		}
		wantSaid(t, fmt.Sprint(tt.path, tt.data), ask("two", nil), "another one")
	}
}

// TestAnIncidentNoticesAnEarlyEnd checks that an incident with an overlap says that the old version
// has ended as soon as it has, whoever has ended it, or deleted the key. Until then the item "edge"
// waits, too, because no verifier refuses the version yet.
func TestAnIncidentNoticesAnEarlyEnd(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(m *mount){
		"revoked":                   func(m *mount) { m.write("revoke/acme", object{"version": 1}) },
		"ended by another incident": func(m *mount) { m.write("incidents/two", object{"keys": "acme", "mode": "end"}) },
		"deleted":                   func(m *mount) { m.remove("keys/acme") },
		"ended by time":             func(m *mount) { m.clock.Advance(time.Hour) },
	} {
		m, _ := mountWithAcme(t, object{"overlap_period": "1h"})
		m.write("incidents/one", object{"keys": "acme", "mode": "rotate", "overlap_period": "1h"})
		m.wantItems("before that", "one", map[string]string{"ended": "waiting", "edge": "waiting"})
		m.clock.Advance(time.Minute)
		end(m)
		m.wantItems(name, "one", map[string]string{"ended": "passed", "edge": "passed"})
		if why := toJSON(m.read("incidents/one")["checklist"]); strings.Contains(why, "still accepted") || strings.Contains(why, "are accepted") {
			t.Errorf("%s: the checklist is %s", name, why)
		}
	}
}

// TestWhoExtendsALeakedVersionIsWarned checks that the answer names the incident, and that the
// incident names the person and waits for the new end, also after a crash.
func TestWhoExtendsALeakedVersionIsWarned(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h", "max_overlap_period": "24h"})
	m.key("other", nil)
	m.rotate("other", nil)
	for id, overlap := range map[string]string{"one": "10m", "two": "20m"} {
		m.write("incidents/"+id, object{"keys": "acme", "mode": "rotate", "overlap_period": overlap})
	}
	a := m.answers(http.StatusOK, logical.UpdateOperation, "extend/acme", object{"version": 1, "overlap_period": "50m"})
	m.wantWarning(a, "version 1 has leaked (incident ")
	if a := m.request(logical.UpdateOperation, "extend/other", object{"version": 1, "overlap_period": "2h"}); len(a.warnings) > 0 {
		t.Errorf("another version is extended with the warnings %v", a.warnings)
	}
	next := newMountOn(t, m.memory.Clone(), m.memory.Clone(), clock.NewManual(m.clock.Now()))
	for _, m := range []*mount{m, next} {
		m.clock.Advance(30 * time.Minute)
		for _, id := range []string{"one", "two"} {
			m.wantItems("30 minutes later", id, map[string]string{"ended": "waiting"})
			wantSaid(t, "the timeline", toJSON(m.read("incidents/" + id)["timeline"]), `"actor":"token-tester"`, "extended the leaked version 1 of acme")
		}
	}
}

// TestAnInterruptedIncidentNeedsNoTick checks that a new process goes on with an incident at once, and
// counts its keys.
func TestAnInterruptedIncidentNeedsNoTick(t *testing.T) {
	t.Parallel()
	former, failing := leakyMount(t)
	former.role(nil)
	leaked := former.key("acme", nil)
	former.failsAt(failing, storetest.Fault{At: 1, Only: puts("key/")}, "incidents/i", object{"keys": "acme", "mode": "replace"})
	former.wantCodes("VALID", leaked)

	m := newMountOn(t, former.memory, former.memory, clock.NewManual(former.clock.Now()))
	m.clock.Advance(time.Second)
	eventually(t, "the leaked key refused", func() bool { return m.code(leaked) == "COMPROMISED" })
	eventually(t, "the work done", func() bool { return m.read("incidents/i")["state"] == "waiting" })
	m.client("acme")
	m = newMountOn(t, m.memory, m.memory, clock.NewManual(m.clock.Now().Add(time.Hour)))
	m.clock.Advance(time.Second)
	eventually(t, "the keys counted", func() bool { return m.read("incidents/i")["as_of"] == clock.Stamp(m.clock.Now()) })
	m.wantItems("after a restart", "i", map[string]string{"ended": "passed", "told": "passed", "adopted": "passed"})
}

// follow has the verifier gw ask for changes, after those that an earlier answer has named.
func (m *mount) follow(last object) object {
	m.t.Helper()
	return m.ok(logical.ReadOperation, "sync", object{"verifier": "gw", "boot": "b", "max_stale": 600, "epoch": last["epoch"], "seq": last["seq"]})
}

// interrupted returns a new process on the storage of m, whose incidents do not go on by themselves.
func (m *mount) interrupted() *mount {
	m.t.Helper()
	next := newMountOn(m.t, m.memory, m.memory, clock.NewManual(m.clock.Now()))
	next.engineNow().incidents.Stop()
	return next
}

// sweepIncidents does all the work that there is for incidents, and what a tick does.
func (m *mount) sweepIncidents() {
	m.t.Helper()
	stopOn(m.t, m.engineNow().incidents.Sweep(m.t.Context()))
	m.engineTick()
}

// TestTheEdgeWaitsForWhatIsEndedLate checks that an incident waits until the verifiers know that a key
// has ended, also if a restart or a failure of storage has interrupted its work before.
func TestTheEdgeWaitsForWhatIsEndedLate(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"a restart": true, "a failed write that took effect": false} {
		m, storage := leakyMount(t)
		m.role(nil)
		m.key("acme", nil)
		last := m.follow(object{})
		storage.Inject(storetest.Fault{At: 1, Applied: !restart, Only: puts("key/")})
		m.send(logical.UpdateOperation, "incidents/i", object{"keys": "acme", "mode": "replace"})
		storage.Heal()
		if restart {
			m = m.interrupted()
			last = m.follow(m.follow(last))
		}
		m.sweepIncidents()
		m.wantItems(name+", and gw has not asked since", "i", map[string]string{"ended": "passed", "edge": "waiting"})
		m.follow(m.follow(last))
		m.wantItems(name+", and gw has followed", "i", map[string]string{"edge": "passed"})
	}
}

// TestAnIncidentThatIsClosedAtOnceWasCompleted checks that the completion of an incident is told, and in
// its record, if somebody closes it before a tick has noticed.
func TestAnIncidentThatIsClosedAtOnceWasCompleted(t *testing.T) {
	t.Parallel()
	m, b := newMount(t), newInbox(t)
	m.write("webhooks/all", object{"url": b.URL, "allow_private": true, "events": "incident.completed"})
	m.role(nil)
	m.key("acme", nil)
	m.write("incidents/i", object{"keys": "acme", "mode": "replace", "quiet_period": "10s"})
	m.client("acme")
	m.clock.Advance(11 * time.Second)
	closed := m.write("incidents/i", object{"action": "close"})
	wantValues(t, "closed", closed, object{"state": "closed", "completed_time": clock.Stamp(m.clock.Now())})
	b.wait(t, "the completion", func(p arrival) bool { return p.kind == "incident.completed" })
}

// TestARestartChangesNoTimeline checks that the timeline does not count only the successors that were made
// before a restart.
func TestARestartChangesNoTimeline(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(nil)
	m.numberedKeys(110)
	storage.Inject(storetest.Fault{At: 105, Rest: true, Only: puts("key/")})
	m.write("incidents/i", object{"role": "r", "mode": "replace"})
	if err := m.engineNow().incidents.Work(t.Context(), "i", 0); err == nil {
		t.Fatal("the work was not interrupted")
	}
	next := m.interrupted()
	next.sweepIncidents()
	i := next.read("incidents/i")
	wantValues(t, "the incident", i, object{"successors": 110})
	wantSaid(t, "the timeline", toJSON(i["timeline"]), `110 versions of 110 keys"`)
}

// TestADeletedKeyOfARoleHasEndedLate checks that an incident about a role still knows after a restart when
// a key ended that was deleted since.
func TestADeletedKeyOfARoleHasEndedLate(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("incidents/i", object{"role": "r", "mode": "rotate", "overlap_period": "1h", "quiet_period": "30m"})
	m.clock.Advance(40 * time.Minute)
	m.write("lookup", object{"key_ids": m.keyID("acme")}) // by a program that may remember the answer
	m.remove("keys/acme")
	m.engineTick()
	next := m.interrupted()
	next.sweepIncidents()
	next.wantItems("the key was accepted a moment ago", "i", map[string]string{"ended": "passed", "edge": "waiting", "quiet": "waiting"})
}

// TestNobodyWaitsForAKeyThatIsOver checks that an incident waits for no client whose key has reached its
// expire_time, unless that is prolonged.
func TestNobodyWaitsForAKeyThatIsOver(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("acme", object{"expire_time": clock.Stamp(m.clock.Now().Add(time.Hour))})
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	m.wantItems("before the end", "i", map[string]string{"told": "waiting", "adopted": "waiting"})
	m.pass(time.Hour + time.Minute)
	m.wantItems("after the end", "i", map[string]string{"told": "passed", "adopted": "passed"})
	m.write("keys/acme", object{"expire_time": clock.Stamp(m.clock.Now().Add(time.Hour))})
	m.wantItems("prolonged", "i", map[string]string{"told": "waiting", "adopted": "waiting"})
}
