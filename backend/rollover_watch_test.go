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

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// told returns the types of those events of acme that begin with prefix, oldest first.
func (m *mount) told(prefix string) string {
	m.t.Helper()
	m.tell()
	var types []string
	for _, e := range slices.Backward(list(m.t, m.read("history/acme")["transitions"])) {
		if kind := text(m.t, aMap(m.t, e)["type"]); strings.HasPrefix(kind, prefix) {
			types = append(types, kind)
		}
	}
	return strings.Join(types, " ")
}

func (m *mount) wantTold(prefix, want string) {
	m.t.Helper()
	wantEqual(m.t, fmt.Sprintf("at %s was told", m.clock.Now().Format(time.DateTime)), m.told(prefix), want)
}

func (m *mount) wantHealth(want string) {
	m.t.Helper()
	if r := m.read("rollovers/acme"); r["health"] != want {
		m.t.Errorf("at %s the rollover is %v: %v", m.clock.Now().Format(time.DateTime), r["health"], r["evidence"])
	}
}

// use verifies a token from a source, and returns the code.
func (m *mount) use(token, source string) string {
	m.t.Helper()
	return text(m.t, m.write("verify", object{fieldAPIKey: token, fieldSource: source})["code"])
}

// rolling returns a mount with a key whose version 1 was just superseded. It was used in eu
// and us, and the clients in eu already use version 2.
func rolling(t *testing.T, role object) (m *mount, v1, v2 string) {
	t.Helper()
	m, v1 = mountWithAcme(t, role)
	m.use(v1, "eu")
	m.use(v1, "us")
	v2 = m.rotate("acme", nil)
	m.use(v2, "eu")
	return m, v1, v2
}

// TestHealthIsToldWhenItChanges checks that each change of a rollover's health is reported
// once, even without reminders.
func TestHealthIsToldWhenItChanges(t *testing.T) {
	t.Parallel()
	m, v1, v2 := rolling(t, object{"overlap_period": "10h", "reminders": []any{}})
	m.usePassing(4*time.Hour+50*time.Minute, v1)
	m.wantTold("rollover.", "")
	m.usePassing(20*time.Minute, v1)
	m.wantTold("rollover.", "rollover.stalled")
	m.usePassing(2*time.Hour, v1)
	m.wantTold("rollover.", "rollover.stalled")
	m.usePassing(time.Hour, v1)
	m.wantTold("rollover.", "rollover.stalled rollover.at_risk")
	m.usePassing(time.Hour, v2)
	m.wantHealth("on_track")
	m.usePassing(30*time.Minute, v1)
	m.wantTold("rollover.", "rollover.stalled rollover.at_risk rollover.at_risk")
}

// TestHealthIsToldPastTheEndThatClientsWereTold checks that the health is still judged
// after overlap_ends, while the old version waits for its drain.
func TestHealthIsToldPastTheEndThatClientsWereTold(t *testing.T) {
	t.Parallel()
	m, v1, v2 := rolling(t, object{"overlap_period": "10h", "max_overlap_period": "12h", "reminders": []any{}, "extend_until_drained": true})
	m.usePassing(9*time.Hour+40*time.Minute, v2)
	m.wantTold("rollover.", "")
	m.usePassing(40*time.Minute, v1)
	m.wantTold("rollover.", "rollover.at_risk")
}

// usePassing lets time pass, with a use from us every ten minutes.
func (m *mount) usePassing(d time.Duration, token string) {
	m.t.Helper()
	for ; d > 0; d -= 10 * time.Minute {
		m.pass(10 * time.Minute)
		m.use(token, "us")
	}
}

// TestLooksAtARolloverCostAFewWrites checks that the health of a rollover is judged a few
// times a day, not with each tick.
func TestLooksAtARolloverCostAFewWrites(t *testing.T) {
	t.Parallel()
	for looks, moved := range map[int]bool{6: false, 3: true} {
		m, counting := mountThatCounts(t, object{"overlap_period": "24h", "reminders": []any{}})
		m.use(m.key("acme", nil), "eu")
		v2 := m.rotate("acme", nil)
		if moved {
			m.clock.Advance(time.Second)
			m.use(v2, "eu")
		}
		m.tell()
		m.tick()
		m.flush()
		counting.Reset()
		m.pass(23 * time.Hour)
		if got := counting.Total(); got.Writes() > looks*5 || got.Get > looks {
			t.Errorf("%d looks cost %s", looks, got)
		}
	}
}

// TestARequestReadsNoUseForAVersionThatHasNotDrained checks that a request does not wait for the
// counts of uses while a version is accepted past its overlap. Only ticks judge its rollover.
func TestARequestReadsNoUseForAVersionThatHasNotDrained(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, object{"overlap_period": "2h", "max_overlap_period": "40h", "reminders": []any{}, "extend_until_drained": true})
	v1 := m.key("acme", nil)
	m.use(v1, "eu")
	m.rotate("acme", nil)
	m.usePassing(10*time.Hour, v1)
	m.wantStates("acme", "retiring active")
	counting.Reset()
	m.patch("keys/acme", object{"enabled": false})
	m.patch("keys/acme", object{"enabled": true})
	m.write("confirm/acme", object{fieldVersion: 2})
	m.write("revoke/acme", object{fieldVersion: 2, "rotate": true})
	if got := counting.Under("usage/"); got.All() > 0 {
		t.Errorf("the requests cost %s of the counts of uses", got)
	}
}

// TestAnEventMadeWhileOthersAreCopiedKeepsTheirOrder checks that no later event has an earlier time than a
// reminder that was recorded when the events of the key were copied to a webhook, even if the clock is set back.
func TestAnEventMadeWhileOthersAreCopiedKeepsTheirOrder(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("webhooks/all", object{"url": newInbox(t).URL, "allow_private": true})
	m.role(object{"overlap_period": "10h", "reminders": []any{50}})
	m.use(m.key("acme", nil), "us")
	m.rotate("acme", nil)
	m.pass(5*time.Hour - time.Minute)
	m.patch("keys/acme", object{"enabled": false})
	m.clock.Advance(90 * time.Second)
	m.wantTold("rollover.r", "rollover.reminder") // copies the events
	m.clock.Jump(-time.Minute)
	m.patch("keys/acme", object{"enabled": true})
	var last string
	for _, e := range slices.Backward(list(t, m.read("history/acme")["transitions"])) {
		at := text(t, aMap(t, e)["time"])
		if at < last {
			t.Errorf("%v is after an event of %s", e, last)
		}
		last = at
	}
}

// TestARefusalBetweenTheDeadlineAndItsTickFailsTheRollover checks that a client that is
// refused right after the deadline makes the rollover fail. That holds even if the engine
// restarts before a tick has recorded the end.
func TestARefusalBetweenTheDeadlineAndItsTickFailsTheRollover(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		m, v1, _ := rolling(t, object{"overlap_period": "1h"})
		m.pass(59 * time.Minute)
		m.clock.Advance(time.Minute + time.Second)
		wantEqual(t, "version 1", m.use(v1, "us"), "RETIRED")
		m.wantHealth("failed")
		if restart {
			m = m.reopen()
		}
		m.pass(2 * time.Minute)
		m.wantTold("rollover.f", "rollover.failed")
		m.wantTold("rollover.c", "")
		m.wantHealth("failed")
		m.use(v1, "us")
		m.pass(10 * time.Minute)
		m.wantTold("rollover.f", "rollover.failed")
	}
}

// TestARefusalAfterTheEndIsToldAtOnce checks that the first refusal after the end of a
// rollover is reported at once, and only once. It may also come from the report of a
// verifier.
func TestARefusalAfterTheEndIsToldAtOnce(t *testing.T) {
	t.Parallel()
	for _, reported := range []bool{false, true} {
		m, v1, v2 := rolling(t, object{"overlap_period": "1h", "rollback_window": "0s"})
		m.use(v2, "us")
		m.pass(62 * time.Minute)
		m.wantTold("rollover.", "rollover.completed")
		reports := m.reports()
		refuse := func(lastUsed time.Time) {
			if !reported {
				m.use(v1, "us")
				return
			}
			entry := object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, "refused": 2, "last_used": lastUsed.Format(time.RFC3339)}
			m.write("usage", without(reports(entry), "reported_through"))
		}
		if reported { // it was refused for another reason before its end
			refuse(epoch.Add(30 * time.Minute))
			m.wantTold("rollover.", "rollover.completed")
		}
		for range 3 {
			refuse(m.clock.Now())
			m.wantTold("rollover.", "rollover.completed rollover.failed")
		}
	}
}

// TestARefusalForAnotherReasonIsNoFailedRollover checks that a rollover has failed only if
// a client was refused because its version has ended.
func TestARefusalForAnotherReasonIsNoFailedRollover(t *testing.T) {
	t.Parallel()
	m, v1, v2 := rolling(t, object{"overlap_period": "1h", "scopes": []any{"read"}})
	m.use(v2, "us")
	if code := m.write("verify", object{fieldAPIKey: v1, fieldScopes: []any{"write"}, fieldSource: "us"})["code"]; code != "INSUFFICIENT_SCOPE" {
		t.Fatalf("verify answers %v", code)
	}
	m.patch("keys/acme", object{"enabled": false})
	m.pass(65 * time.Minute)
	wantEqual(t, "version 1", m.use(v1, "us"), "DISABLED")
	m.wantTold("rollover.f", "")
	m.wantTold("rollover.c", "rollover.completed")
	if got := m.read("rollovers/acme")["health"]; got == "failed" {
		t.Errorf("the rollover is %v", got)
	}
}

// TestAVersionThatIsBroughtBackStartsOver checks that refusals from before a version was
// extended do not make its new overlap fail.
func TestAVersionThatIsBroughtBackStartsOver(t *testing.T) {
	t.Parallel()
	for _, recorded := range []bool{false, true} {
		m, v1, v2 := rolling(t, object{"overlap_period": "1h"})
		m.pass(59 * time.Minute)
		m.clock.Advance(time.Minute)
		m.use(v1, "us")
		if recorded {
			m.pass(2 * time.Minute)
		}
		m.write("extend/acme", object{"overlap_period": "1h"})
		m.use(v1, "us")
		m.use(v2, "us")
		m.pass(40 * time.Minute)
		m.wantHealth("on_track")
		m.pass(25 * time.Minute)
		m.wantHealth("on_track")
		first := ""
		if recorded {
			first = "rollover.failed "
		}
		m.wantTold("rollover.f", strings.TrimSpace(first))
		m.wantTold("rollover.c", "rollover.completed")
		m.use(v1, "us")
		m.wantHealth("failed")
		m.wantTold("rollover.f", first+"rollover.failed")
	}
}

// TestAKeyWithoutPlaintextStaysInRollovers checks that a key whose plaintext is not stored
// is listed until its old version cannot be restored any more. After that, it has no entry
// for the list.
func TestAKeyWithoutPlaintextStaysInRollovers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ role, key object }{
		"not retrievable":    {role: object{"retrievable": false}},
		"imported by digest": {key: object{fieldImportSHA256: strings.Repeat("5a", 32)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := mountWithRole(t, join2(object{"overlap_period": "1h", "rollback_window": "3h"}, c.role))
			m.key("acme", c.key)
			m.write("rotate/acme", nil)
			m.pass(90 * time.Minute)
			m.wantStates("acme", "retired active")
			if got := m.list("rollovers", nil); len(got) != 1 || len(m.memory.Paths("rollover/")) != 1 {
				t.Errorf("after the end of the overlap rollovers are %v", got)
			}
			m.wantHealth("on_track")
			m.pass(3 * time.Hour)
			if got := m.list("rollovers", nil); len(got) != 0 || len(m.memory.Paths("rollover/")) != 0 {
				t.Errorf("after the rollback window rollovers are %v", got)
			}
			m.refused(http.StatusNotFound, logical.ReadOperation, "rollovers/acme", nil)
		})
	}
}

// TestADamagedKeyHidesNoOtherRollover checks that the list has the other keys if one cannot
// be read, and that an export names that one.
func TestADamagedKeyHidesNoOtherRollover(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	for _, name := range []string{"acme", "bad"} {
		m.key(name, nil)
		m.rotate(name, nil)
	}
	bad := m.keyID("bad")
	m = m.reopen()
	m.put("key/"+bad, []byte("{"))
	if got := m.list("rollovers", nil); len(got) != 1 || got[0] != "acme" {
		t.Errorf("rollovers are %v", got)
	}
	wantEqual(t, "stored rollovers", len(m.memory.Paths("rollover/")), 2)
	wantEqual(t, "damaged keys of the export", m.reopen().write(inventoryPattern, nil)["damaged"], []any{bad})
}

// TestNoAccessorIsShown checks that no answer shows the accessor of a token, even if
// several callers use the same name for a source.
func TestNoAccessorIsShown(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.entity = ""
	for _, accessor := range []string{"hmac-accessor-a", "hmac-accessor-b"} {
		m.accessor = accessor
		m.use(v1, "eu")
	}
	m.entity = "entity-9"
	m.use(v1, "eu")
	m.rotate("acme", nil)
	var first string
	for range 2 {
		answers := toJSON(m.read("usage/acme")) + toJSON(m.read("rollovers/acme"))
		if strings.Contains(answers, "accessor") || !strings.Contains(answers, `"eu by entity:entity-9"`) || strings.Count(answers, "eu by token:") < 4 {
			t.Errorf("shown is %s", answers)
		}
		sources := aMap(t, mapAt(t, m.read("usage/acme"), "versions", "1")["sources"])
		names := fmt.Sprint(slices.Sorted(maps.Keys(sources)))
		if len(sources) != 3 || first != "" && names != first {
			t.Errorf("sources are %s, then %s", first, names)
		}
		first = names
		m = m.reopen()
	}
}

// TestASourceHasOneNameInAllVersions has two gateways with the same name, of which one has changed to the new
// version. Otherwise nobody could see which.
func TestASourceHasOneNameInAllVersions(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h"})
	for _, m.entity = range []string{"entity-8", "entity-9"} {
		m.use(v1, "eu")
	}
	m.use(m.rotate("acme", nil), "eu")
	if sources := mapAt(t, m.read("usage/acme"), "versions", "2", "sources"); sources["eu by entity:entity-9"] == nil {
		t.Errorf("the sources of version 2 are %v", sources)
	}
}

// TestWhatWasCountedIsStoredWhenThePluginStops checks that a stop stores the counts of
// uses. A storage that fails or hangs does not prevent the stop.
func TestWhatWasCountedIsStoredWhenThePluginStops(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.use(m.key("acme", nil), "eu")
	m = m.reopen()
	wantEqual(t, "usage says", mapAt(t, m.read("usage/acme"), "versions", "1")["use_count"], 1)
	for _, mode := range []string{"fails", "hangs"} {
		m, faulty := faultyMount(t)
		m.role(nil)
		m.use(m.key("acme", nil), "eu")
		if mode == "fails" {
			faulty.Inject(storetest.Fault{At: 1, Rest: true})
		} else {
			_, release := hangFromNowOn(faulty)
			t.Cleanup(func() { close(release) })
		}
		soon(t, 2500*time.Millisecond, "to stop while storage "+mode, func() { m.Cleanup(t.Context()) })
		faulty.Heal()
	}
}

// TestDamagedReportsDelayDrained checks that no version counts as drained if the reports of
// verifiers cannot be read: they may have seen uses of it.
func TestDamagedReportsDelayDrained(t *testing.T) {
	t.Parallel()
	for _, damaged := range []bool{false, true} {
		m, _, v2 := rolling(t, object{"overlap_period": "24h", "drain_quiet_period": "10m"})
		m.use(v2, "us")
		if damaged {
			m.put("reports", []byte("{"))
		}
		m = m.reopen()
		m.pass(30 * time.Minute)
		a := m.request(logical.UpdateOperation, "retire/acme", nil)
		if damaged != strings.Contains(a.errText, "not drained") || damaged != strings.Contains(a.errText, "not remembered") {
			t.Errorf("retire with damaged reports %v: %s", damaged, a)
		}
	}
}

// TestAfterACrashInstancesAreTakenAtTheirWord checks that a version does not count as
// drained while an instance has last confirmed it. A crash may have lost the uses of that
// instance.
func TestAfterACrashInstancesAreTakenAtTheirWord(t *testing.T) {
	t.Parallel()
	m, _, v2 := rolling(t, object{"overlap_period": "24h", "drain_quiet_period": "10m"})
	m.use(v2, "us") // another instance there
	m.write("confirm/acme", object{fieldVersion: 1, fieldInstance: "us/pod-1"})
	m.pass(5 * time.Minute)
	// After a crash, uses that were counted and not flushed are lost.
	m = newMountOn(t, m.memory, m.storage, m.clock)
	m.pass(30 * time.Minute)
	m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained", "instance us/pod-1")
	m.write("confirm/acme", object{fieldVersion: 2, fieldInstance: "us/pod-1"})
	m.write("retire/acme", nil)
	if v := versions(t, m.read("keys/acme"))[1]; !strings.HasPrefix(fmt.Sprint(v[fieldReason]), "drained: ") {
		t.Errorf("it was retired because %v", v[fieldReason])
	}
}

// crash returns a new engine on what is stored, as after a crash: the former one stores
// nothing more.
func (m *mount) crash() *mount {
	m.t.Helper()
	memory := m.memory.Clone() // nothing that the first one still does reaches it
	next := newMountOn(m.t, memory, memory, m.clock)
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.Copy(next.secrets, m.secrets)
	return next
}

// TestACrashHidesNoSourceOfAnOldVersion checks that a crash after the last flush does not
// make an old version look unused. The source may have used it before or after it was
// superseded, and may then pause for much longer than the quiet time.
func TestACrashHidesNoSourceOfAnOldVersion(t *testing.T) {
	t.Parallel()
	ways := map[string]func(m *mount, token string){
		"verify": func(m *mount, token string) { m.use(token, "us") },
		"batch": func(m *mount, token string) {
			m.write("verify", object{"batch_input": []any{object{fieldAPIKey: token, fieldSource: "us"}, object{fieldAPIKey: token, fieldSource: "us"}}})
		},
		"report": func(m *mount, _ string) {
			m.write("usage", m.reports()(object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, fieldSource: "us", "count": 3}))
		},
	}
	for way, use := range ways {
		for _, superseded := range []bool{false, true} {
			what := fmt.Sprintf("%s, superseded %v", way, superseded)
			m, v1 := mountWithAcme(t, object{"overlap_period": "2h", "max_overlap_period": "720h", "drain_quiet_period": "1h", "extend_until_drained": true})
			m.use(v1, "eu")
			m.flush()
			var v2 string
			if superseded {
				v2 = m.rotate("acme", nil)
			}
			use(m, v1)
			m = m.crash()
			if !superseded {
				v2 = m.rotate("acme", nil)
			}
			m.use(v2, "eu")
			m.pass(30 * time.Hour)
			if k := m.read("rollovers/acme"); k["from"] == nil {
				t.Errorf("%s: the rollover is %v", what, k)
			}
			m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained", "us")
			m.use(v2, "us")
			m.pass(2 * time.Hour)
			m.wantCodes("RETIRED VALID", v1, v2)
		}
	}
}
