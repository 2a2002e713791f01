// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestUseSurvivesARestart checks that keys/<name> and usage/<name> show the same counts
// after a restart, and that a repeated report still counts once.
func TestUseSurvivesARestart(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.wantCodes("VALID VALID", v1, v1)
	m.tell()
	report := m.reports()(object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, fieldSource: "eu", "count": 5})
	m.write("usage", report)
	wants := func() {
		t.Helper()
		wantValues(t, "the key", versions(t, m.read("keys/acme"))[0], object{"use_count": 7, "last_used_time": "2026-01-05T00:00:00Z"})
		wantEqual(t, "usage says", mapAt(t, m.read("usage/acme"), "versions", "1")["use_count"], 7)
	}
	wants()
	m.flush()
	wants()
	m = m.reopen()
	wants()
	wantEqual(t, "a report that is sent again", m.write("usage", report)["duplicate"], true)
	wants()
	m.wantTold("version.first_used", "version.first_used")
}

// TestAReportIsAnsweredWhenItsSourcesAreStored checks that a report is confirmed only once
// the new sources in it are stored. A verifier does not repeat what was confirmed, so a
// crash would lose them.
func TestAReportIsAnsweredWhenItsSourcesAreStored(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ applied, crash bool }{"not stored": {}, "stored and not told": {applied: true}, "repeated after a crash": {crash: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			memory := storetest.NewMemory()
			faulty := storetest.NewFaulty(memory)
			m := newMountOn(t, memory, faulty, clock.NewManual(epoch.Add(30*time.Second)))
			m.role(object{"overlap_period": "2h", "max_overlap_period": "720h", "drain_quiet_period": "1h", "extend_until_drained": true})
			v1 := m.key("acme", nil)
			m.use(v1, "eu")
			m.flush()
			m.rotate("acme", nil)
			report := m.reports()
			first := report(object{fieldKeyID: m.read("keys/acme")[fieldKeyID], fieldVersion: 1, fieldSource: "us", "count": 3})
			faulty.Inject(storetest.Fault{At: 1, WritesOnly: true, Applied: c.applied, Rest: !c.applied})
			wantAnswer(t, "a report whose source is not stored", m.request(logical.UpdateOperation, "usage", first), http.StatusInternalServerError, "send it again")
			faulty.Heal()
			// Storage gets the number of the report, but not its counts.
			cut := func() {
				faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return strings.HasPrefix(op.String(), "put usage/") }})
				if err := m.engineNow().flush(t.Context()); err == nil || faulty.Failed() == 0 {
					t.Errorf("the flush says %v", err)
				}
				faulty.Heal()
			}
			if c.crash {
				cut()
				m = m.crash()
			}
			wantEqual(t, "the repeated report", m.write("usage", first)["duplicate"], true)
			if !c.crash {
				cut()
			}
			m = m.crash()
			m.pass(30 * time.Hour)
			m.write("usage", report()) // up to now
			m.refused(badStatus, logical.UpdateOperation, "retire/acme", nil, "not drained", "not seen on a newer version yet: eu, us")
		})
	}
}

func TestAnIdleMinuteCostsNothingWithWebhooksToo(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	counting := storetest.NewCounting(memory)
	m := newMountOn(t, memory, counting, clock.NewManual(epoch.Add(30*time.Second)))
	idle := func() {
		t.Helper()
		for range 5 {
			counting.Reset()
			m.clock.Advance(time.Minute)
			m.tick()
			m.flush()
			wantEqual(t, "an idle minute costs", counting.Total().All(), 0)
		}
	}
	idle()
	m.write("webhooks/hook", object{"url": "https://example.com/hook", "enabled": false})
	m.flush()
	idle()
}

// TestNoEventsAreKeptWhereNobodyIsTold checks that no events are stored without a webhook,
// nor for one that was refused.
func TestNoEventsAreKeptWhereNobodyIsTold(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	m.refused(badStatus, "update", "webhooks/hook", object{"url": "file:///etc/passwd"}, "url")
	m.key("acme", nil)
	m.rotate("acme", nil)
	for path, value := range m.snapshot() {
		if strings.HasPrefix(path, "outbox/") || strings.HasPrefix(path, "key/") && strings.Contains(value, `"owed"`) {
			t.Errorf("%s keeps events", path)
		}
	}
}

// TestANoticeThatFailsHoldsNobodyUp checks that an event for a key that cannot be written
// does not hold up the others. An anomaly is recorded once storage accepts it.
func TestANoticeThatFailsHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(nil)
	bad, good := m.key("bad", nil), m.key("good", nil)
	m.tell()
	id := m.keyID("bad")
	faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: puts("key/" + id)})
	e := m.engineNow()
	e.useEvents.found(&anomaly.Finding{Kind: anomaly.UnseenSource, KeyID: id, Version: 1})
	m.wantCodes("VALID VALID", bad, good)
	if err := e.tellOnce(t.Context()); !errors.Is(err, storetest.ErrInjected) {
		t.Errorf("%v", err)
	}
	history := func(name, event string, want int) {
		t.Helper()
		wantEqual(t, event+" of "+name, strings.Count(toJSON(m.read("history/"+name)), event), want)
	}
	history("good", "version.first_used", 1)
	history("bad", "anomaly.detected", 0)
	faulty.Heal()
	m.wantCodes("VALID", bad)
	m.tell()
	history("bad", "anomaly.detected", 1)
	history("bad", "version.first_used", 1)
}

// TestAnAlarmIsNotLostAmongSightings checks that the use of a leaked key is reported although very
// many first uses and reads wait. If even findings fill the queue, the next use is reported.
func TestAnAlarmIsNotLostAmongSightings(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, nil)
	m.rotate("acme", nil)
	m.write("revoke/acme", object{fieldVersion: 1, "compromised": true})
	m.tell()
	s := m.engineNow().useEvents
	alarms := func() (n int) { // and empties the queue
		for len(s.queue.Items()) > 0 {
			if one := <-s.queue.Items(); one.finding != nil && one.keyID == m.keyID("acme") {
				n++
			}
		}
		return n
	}
	for i := range maxUseEvents + 1 {
		s.addOnce(useEvent{keyID: fmt.Sprint(i), version: 1, kind: sawFirstRead})
	}
	if m.use(leaked, "eu"); alarms() != 1 {
		t.Error("among first reads an alarm is lost")
	}
	for s.queue.PutBack(useEvent{kind: sawFirstRead}) {
	}
	if m.use(leaked, "us"); alarms() != 0 {
		t.Error("a full queue took an alarm")
	}
	if m.use(leaked, "us"); alarms() != 1 {
		t.Error("an alarm that found no room is not raised again")
	}
	if m.use(leaked, "us"); alarms() != 0 {
		t.Error("an alarm has no cool-down")
	}
}

// TestFirstUsesThatCannotBeToldHoldNothingUp checks that counts and reports are stored even
// if the history of a key cannot be written. It gets the first uses later, even after a
// crash.
func TestFirstUsesThatCannotBeToldHoldNothingUp(t *testing.T) {
	t.Parallel()
	for _, crash := range []bool{false, true} {
		m, faulty := faultyMount(t)
		m.role(nil)
		var names, keys []string
		for i := range 3 * maxFailing {
			names = append(names, fmt.Sprintf("k%d", i))
			keys = append(keys, m.key(names[i], nil))
			m.wantCodes("VALID", keys[i])
		}
		m.write("usage", m.reports()(object{fieldKeyID: m.keyID("k0"), fieldVersion: 1, fieldSource: "eu", "count": 5}))
		faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: puts("key/")})
		e := m.engineNow()
		for range 3 {
			for _, apiKey := range keys {
				m.wantCodes("VALID", apiKey)
			}
			if err := e.tellOnce(t.Context()); !errors.Is(err, storetest.ErrInjected) {
				t.Errorf("telling says %v", err)
			}
			stopOn(t, e.flush(t.Context()))
		}
		wantEqual(t, "notices that wait", len(e.useEvents.queue.Items()), len(names))
		faulty.Heal()
		if crash {
			m = m.crash()
			m.tick()
		}
		m.tell()
		for i, name := range names {
			want := 4
			if i == 0 {
				want = 9
			}
			wantEqual(t, fmt.Sprintf("crash %v: uses of %s", crash, name), versions(t, m.read("keys/"+name))[0]["use_count"], want)
			if n := strings.Count(toJSON(m.read("history/"+name)), "version.first_used"); n != 1 {
				t.Errorf("crash %v: the first use of %s is told %d times", crash, name, n)
			}
		}
		m.flush()
		if left := m.memory.Paths("firstuse/"); len(left) > 0 {
			t.Errorf("crash %v: once all are told there are the notes %v", crash, left)
		}
	}
}
