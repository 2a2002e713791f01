// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

func (m *mount) current(name string) int {
	m.t.Helper()
	return number(m.t, m.read("keys/" + name)["current_version"])
}

// wantCurrent checks the number of the current version of a key.
func (m *mount) wantCurrent(when, name string, want int) {
	m.t.Helper()
	if got := m.current(name); got != want {
		m.t.Errorf("%s the version of %s is %d, want %d", when, name, got, want)
	}
}

// TestAfterAMonthEachKeyRotatesOnceAndNotAllAtOnce checks that overdue rotations are spread over an hour.
func TestAfterAMonthEachKeyRotatesOnceAndNotAllAtOnce(t *testing.T) {
	t.Parallel()
	for name, month := range map[string]func(m *mount) *mount{
		"of outage": func(m *mount) *mount {
			m.clock.Advance(30 * wholeDay)
			return m.reopen()
		},
		"of paused rotations": func(m *mount) *mount {
			m.role(object{"disable_automated_rotation": true})
			m.tick()
			m.clock.Advance(30 * wholeDay)
			m.role(object{"disable_automated_rotation": false})
			m.tick()
			return m
		},
	} {
		m := mountWithRole(t, object{"rotation_period": "24h", "overlap_period": "6h"})
		tokens := m.numberedKeys(60)
		m = month(m)
		most, last := 0, 0
		for range 65 {
			m.pass(time.Minute)
			now := 0
			for i := range tokens {
				now += m.current(fmt.Sprintf("k%d", i)) - 1
			}
			most, last = max(most, now-last), now
		}
		if most > 15 {
			t.Errorf("after a month %s, %d keys were rotated in one tick", name, most)
		}
		for i, token := range tokens {
			m.wantCurrent("after a month "+name, fmt.Sprintf("k%d", i), 2)
			m.wantCodes("VALID", token) // the overlap counts from the rotation, not from when it was due
		}
	}
}

// TestTheNextRotationIsShownInItsWindow checks that a rotation that was put off is not shown at the time
// at which it is tried again, if that is outside the window, but when the key really rotates.
func TestTheNextRotationIsShownInItsWindow(t *testing.T) {
	t.Parallel()
	for name, putOff := range map[string]func(m *mount){
		"refused for now": func(m *mount) { m.rotate("acme", nil) },
		"clients may sleep": func(m *mount) {
			m.role(object{"overlap_period": "1h", "refresh_interval": "1m", "max_overlap_period": "1h"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.role(object{
				"rotation_schedule": "0 4 * * *", "rotation_window": "30m", "overlap_period": "12h", "refresh_interval": "6h", "max_accepted_versions": 2,
			})
			m.key("acme", nil)
			putOff(m)
			version := m.current("acme")
			m.pass(4*time.Hour + 2*time.Minute)
			const next = "2026-01-06T04:00:00Z"
			for path, shown := range map[string]object{
				"keys": m.read("keys/acme"), "static-creds": m.read("static-creds/acme"), "inventory": m.inventoryOf(nil)["acme"],
			} {
				wantValues(t, path, shown, object{"next_vault_rotation": next})
			}
			m.pass(23*time.Hour + 57*time.Minute)
			m.wantCurrent("before that time", "acme", version)
			m.pass(3 * time.Minute)
			m.wantCurrent("after that time", "acme", version+1)
			h := toJSON(m.read("history/acme"))
			if told := strings.Count(h, "planned for 2026-01-05T04:00:00Z") + strings.Count(h, "planned for "+next); told != strings.Count(h, "planned for ") {
				t.Errorf("the rotation was announced for another time: %s", h)
			}
		})
	}
}

// TestAPauseOfRotationsKeepsToTheWindow checks that a key whose window was over when rotations were
// resumed waits for the next one, although a tick looks at it before, for the overlap under way.
func TestAPauseOfRotationsKeepsToTheWindow(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_schedule": "0 4 * * *", "rotation_window": "1h", "overlap_period": "48h", "max_accepted_versions": 4})
	m.pass(27*time.Hour + 30*time.Minute)
	m.role(object{"disable_automated_rotation": true})
	m.pass(4*time.Hour + 30*time.Minute)
	m.role(object{"disable_automated_rotation": false})
	m.pass(19*time.Hour + 59*time.Minute)
	m.wantCurrent("before the window", "acme", 2)
	m.pass(3 * time.Minute)
	m.wantCurrent("in the window", "acme", 3)
}

// TestALateTickMissesNoWindow checks that a tick that is a little late rotates a key in a short
// window, also if the key has missed an earlier one.
func TestALateTickMissesNoWindow(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_schedule": "0 4 * * *", "rotation_window": "1m", "overlap_period": "2h"})
	m.clock.Advance(6 * time.Hour) // the engine is down at four
	m.pass(10 * time.Minute)
	wantValues(t, "after a missed window", m.read("keys/acme"), object{"next_vault_rotation": "2026-01-06T04:00:00Z"})
	m.pass(21*time.Hour + 49*time.Minute)
	m.wantCurrent("before the second window", "acme", 1)
	m.clock.Advance(150 * time.Second)
	m.tick()
	m.wantCurrent("after the second window", "acme", 2)
}

// TestARotationIsAnnouncedAfterABlockedOne checks that the next rotation is announced although the
// last one was refused until its window was over.
func TestARotationIsAnnouncedAfterABlockedOne(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_schedule": "0 4 * * *", "rotation_window": "1h", "overlap_period": "1h", "max_accepted_versions": 2})
	m.pass(3 * time.Hour)
	m.rotate("acme", object{"overlap_period": "5h"})
	m.pass(62 * time.Minute)
	wantSaid(t, "rotation_blocked", text(t, m.read("keys/acme")["rotation_blocked"]), "max_accepted_versions")
	m.pass(23*time.Hour + 28*time.Minute)
	m.wantCurrent("without room for a third", "acme", 2)
	wantSaid(t, "the history", toJSON(m.read("history/acme")), "rotation.blocked", "planned for 2026-01-06T04:00:00Z")
	m.pass(32 * time.Minute)
	wantValues(t, "with room", m.read("keys/acme"), object{"current_version": 3, "rotation_blocked": nil})
}

// TestCopiedEventsMoveNoRotation checks that a key that missed its window waits for the next one, also
// if its events are copied for a webhook before the tick looks at it.
func TestCopiedEventsMoveNoRotation(t *testing.T) {
	t.Parallel()
	m, b := newMount(t), newInbox(t)
	m.write("webhooks/all", object{"url": b.URL, "allow_private": true})
	m.role(object{"rotation_schedule": "0 4 * * *", "rotation_window": "1h", "overlap_period": "2h"})
	m.pass(3 * time.Hour)
	m.key("acme", nil)
	m.clock.Advance(4 * time.Hour) // storage is down at four
	m.tell()
	m.pass(20 * time.Hour)
	m.wantCurrent("before the next window", "acme", 1)
	m.pass(62 * time.Minute)
	m.wantCurrent("in the next window", "acme", 2)
}

// TestTheEndOfEachRolloverIsRecorded checks that the history says how a rollover has ended although the
// key keeps so few versions that the old one is removed in the same step.
func TestTheEndOfEachRolloverIsRecorded(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_period": "1h", "overlap_period": "1h", "max_accepted_versions": 2, "max_versions": 2, "rollback_window": 0})
	m.pass(4*time.Hour + 10*time.Minute)
	h := toJSON(m.read("history/acme"))
	retired, completed := strings.Count(h, `"version.retired"`), strings.Count(h, `"rollover.completed"`)
	if retired < 3 || completed != retired {
		t.Errorf("%d versions are retired, and %d rollovers completed", retired, completed)
	}
}

func TestAScheduledRotationWaitsForThePendingVersion(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_period": "1h", "overlap_period": "30m"})
	m.rotate("acme", object{"activation_delay": "3h"})
	m.pass(2*time.Hour + 30*time.Minute)
	m.wantStates("acme", "active pending")
	m.write("promote/acme", nil)
	m.pass(5 * time.Minute)
	m.wantStates("acme", "retiring retiring active")
}

func TestExtendUntilDrained(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "1h", "max_overlap_period": "10h", "extend_until_drained": true, "drain_quiet_period": "30m"})
	v2 := m.rotate("acme", nil)
	for range 6 {
		m.verdict(v1, object{"source": "eu"})
		m.pass(29 * time.Minute)
	}
	m.wantStates("acme", "retiring active") // still in use
	m.pass(10 * time.Minute)
	m.wantStates("acme", "retiring active") // quiet, but its source was not seen on the new version
	m.verdict(v2, object{"source": "eu"})
	m.pass(20 * time.Minute)
	m.wantStates("acme", "retired active")

	m.role(object{"max_overlap_period": "2h"})
	m.rotate("acme", nil)
	for range 5 {
		m.code(v2)
		m.pass(29 * time.Minute)
	}
	m.wantCodes("RETIRED", v2) // it is accepted for max_overlap_period at most
}

// TestARolesScheduleShowsAtOnce checks that reads show a new schedule at once, before the
// job has filed the keys again.
func TestARolesScheduleShowsAtOnce(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"rotation_period": "720h", "overlap_period": "30m"})
	m.numberedKeys(20)
	for _, c := range []struct {
		role object
		next any
	}{
		{object{"rotation_period": "2h"}, "2026-01-05T02:00:00Z"}, {object{"disable_automated_rotation": true}, nil}, {object{"disable_automated_rotation": false}, "2026-01-05T02:00:00Z"},
		{object{"rotation_period": 0, "rotation_schedule": "0 1 * * *"}, "2026-01-05T01:00:00Z"}, {object{"rotation_schedule": "", "rotation_period": "1h"}, "2026-01-05T01:00:00Z"},
	} {
		m.role(c.role)
		wantValues(t, fmt.Sprint("after ", c.role), m.read("keys/k7"), object{"next_vault_rotation": c.next})
	}
	m.tick() // this runs the job
	m.pass(62 * time.Minute)
	for i := range 20 {
		m.wantCurrent("once its role rotates hourly", fmt.Sprintf("k%d", i), 2)
	}
	m.role(object{"rotation_period": "720h"})
	m.tick()
	m.pass(3 * time.Hour)
	m.wantCurrent("when the former schedule is due", "k0", 2)
}

func TestTheJobAfterAChangeOfScheduleSurvivesARestart(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(object{"overlap_period": "30m"})
	m.numberedKeys(30)
	hang := make(chan struct{})
	var saved atomic.Bool // before that, the request itself lists the keys, to count those that are due
	faulty.Before(func(op storetest.Op) {
		switch {
		case op.Kind == storetest.Put && strings.HasPrefix(op.Path, "role/"):
			saved.Store(true)
		case op.Kind == storetest.List && strings.HasPrefix(op.Path, "member/") && saved.Load():
			<-hang // the job stops here
		}
	})
	m.role(object{"rotation_period": "1h"})
	crashed := m.memory.Clone()
	faulty.Before(nil)
	close(hang)
	next := newMountOn(t, crashed, crashed, m.clock)
	next.tick()
	next.pass(62 * time.Minute)
	for i := range 30 {
		next.wantCurrent("after a restart", fmt.Sprintf("k%d", i), 2)
	}
}

func TestRotatingARole(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "max_accepted_versions": 2})
	m.write("roles/other", nil)
	m.numberedKeys(20)
	m.key("off", object{"enabled": false})
	m.key("ended", nil)
	m.write("revoke/ended", object{"version": 1, "force": true})
	m.key("full", nil)
	m.rotate("full", nil)
	m.write("keys/stranger", object{"role": "other"})
	m.ok(logical.ReadOperation, "creds/r", nil)
	m.key("gone", nil)
	m.remove("keys/gone")

	job := m.write("roles/r/rotate", object{"reason": "a leak in CI"})
	wantValues(t, "the job", job, object{"state": "running", "started_time": "2026-01-05T00:00:00Z", "finished_time": nil})
	m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", nil, "under way")
	wantValues(t, "before a tick", m.read("roles/r/rotate"), object{"state": "running", "percent": 0})
	m.tick()
	done := m.read("roles/r/rotate")
	want := object{
		"job_id": job["job_id"], "state": "finished", "rotated": 20, "retired": 0, "skipped": 3, "failed": 1, "percent": 100, "started_time": "2026-01-05T00:00:00Z", "finished_time": "2026-01-05T00:00:00Z",
	}
	wantEqual(t, "the job", without(done, "failures"), want)
	wantSaid(t, "its failures", toJSON(done["failures"]), `"key":"full"`, "max_accepted_versions")
	for i := range 20 {
		m.wantStates(fmt.Sprintf("k%d", i), "retiring active")
	}
	m.wantStates("off", "active")
	m.wantStates("ended", "revoked")
	m.wantStates("stranger", "active")
	wantSaid(t, "history", toJSON(m.read("history/k0")), text(t, job["job_id"]), "a leak in CI")
	m.write("roles/r/rotate", object{"overlap_period": 0, "force": true})
	m.tick()
	m.wantStates("k0", "retired retired active")
	if again := m.read("roles/r/rotate"); again["job_id"] == job["job_id"] || number(t, again["rotated"]) != 21 {
		t.Errorf("the second job is %v", again)
	}
	m.write("roles/empty", nil)
	m.refused(http.StatusNotFound, logical.ReadOperation, "roles/empty/rotate", nil)
	m.write("roles/empty/rotate", nil)
	m.tick()
	wantValues(t, "the job of an empty role", m.read("roles/empty/rotate"), object{"state": "finished", "rotated": 0})
}

func TestSweep(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_period": "1h", "overlap_period": "30m", "notify_before": 0, "reminders": []any{}})
	m.key("bcme", nil)
	m.clock.Advance(time.Hour - time.Second)
	wantValues(t, "before anything is due sweep", m.sweep(), object{"keys": 0, "damaged": 0, "suspended": false})
	m.clock.Advance(time.Second + time.Millisecond) // the minute is still open
	wantValues(t, "sweep", m.sweep(), object{"keys": 2})
	m.wantStates("acme", "retiring active")
	wantValues(t, "a second sweep", m.sweep(), object{"keys": 0})
	m.clock.Advance(30 * time.Minute)
	m.sweep()
	m.wantStates("bcme", "retired active")
}

func TestAKeyWhoseHardAgeIsOverIsRotatedAtOnce(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"rotation_period": "2h", "overlap_period": "30m", "version_ttl": "150m"})
	m.clock.Advance(3 * time.Hour) // an outage
	m.wantCodes("EXPIRED", v1)
	m.pass(2 * time.Minute)
	m.wantStates("acme", "retired active")
	m.read("static-creds/acme")
}

func TestAutomationLeavesKeysAloneThatWereEndedByForce(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_period": "1h", "overlap_period": "30m"})
	m.write("revoke/acme", object{"all": true, "force": true})
	m.pass(3 * time.Hour)
	m.wantStates("acme", "revoked")
	m.rotate("acme", nil)
	m.pass(62 * time.Minute)
	m.wantStates("acme", "revoked retiring active")
}

// TestAChangeOfARoleDoesNotOvertakeAClientThatSleeps checks that a client which reads its
// key again when it was told to is never refused. The role may change meanwhile, and the
// key may rotate by itself in any way.
func TestAChangeOfARoleDoesNotOvertakeAClientThatSleeps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after object }{
		"a shorter overlap":          {object{"overlap_period": "24h"}, object{"overlap_period": "5m", "rotation_period": "12h"}},
		"no overlap":                 {object{"overlap_period": "24h"}, object{"overlap_period": 0, "rotation_period": "12h"}},
		"a window of one":            {object{"overlap_period": "24h"}, object{"overlap_period": 0, "max_accepted_versions": 1, "rotation_period": "12h"}},
		"a shorter longest overlap":  {object{"overlap_period": "24h"}, object{"overlap_period": "5m", "max_overlap_period": "10m", "rotation_period": "12h"}},
		"a delay":                    {object{"overlap_period": "24h"}, object{"overlap_period": "5m", "activation_delay": "10m", "rotation_period": "12h"}},
		"an earlier cut-over":        {object{"overlap_period": 0, "refresh_interval": "1h", "rotation_period": "48h"}, object{"rotation_period": "12h"}},
		"an earlier one by no delay": {object{"overlap_period": 0, "refresh_interval": "1h", "rotation_period": "24h", "activation_delay": "2h"}, object{"activation_delay": 0}},
	} {
		for _, bulk := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, bulk %v", name, bulk), func(t *testing.T) {
				t.Parallel()
				m, key := mountWithAcme(t, c.before)
				m.clock.Advance(23 * time.Hour)
				wake := m.clock.Now().Add(time.Duration(number(t, m.read("static-creds/acme")["ttl"]))*time.Second + time.Second)
				m.write("roles/r", c.after)
				m.write("roles/r", object{"custom_metadata": object{"owner": "me"}}) // a write of other fields does not change that
				if bulk {
					m.write("roles/r/rotate", nil)
				}
				for m.clock.Now().Before(wake) {
					stopOn(t, m.opened().bulk.Run(t.Context()))
					m.write("sweep", nil)
					m.wantCodes("VALID", key)
					m.clock.Advance(min(time.Minute, wake.Sub(m.clock.Now())))
				}
				m.clock.Advance(5 * time.Minute)
				m.write("sweep", nil)
				if versions, _ := m.read("keys/acme")["versions"].([]any); !bulk && len(versions) < 2 {
					t.Error("the key has not rotated")
				}
			})
		}
	}
}

// TestRotatingARoleWarnsOfClientsWhoHaveJustChanged checks that whoever forgets to name keys hears
// that the clients of an earlier wave have to change again, and nobody else does.
func TestRotatingARoleWarnsOfClientsWhoHaveJustChanged(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "24h"})
	m.write("roles/other", object{"overlap_period": "24h"})
	for _, name := range []string{"first", "second", "third"} {
		m.key(name, nil)
	}
	m.write("keys/stranger", object{"role": "other"})
	m.rotate("stranger", nil)
	warned := func(data object, want string) {
		t.Helper()
		a := m.request(logical.UpdateOperation, "roles/r/rotate", data)
		if got := strings.Join(a.warnings, "; "); !strings.Contains(got, want) || want == "" && strings.Contains(got, "replaced lately") {
			t.Errorf("it warns %q, want %q", got, want)
		}
		m.tick()
	}
	warned(object{"keys": "first,second"}, "")
	warned(object{"keys": "third"}, "")
	m.write("revoke/third", object{"version": 1})
	warned(nil, "also 2 keys that were replaced lately")
	m.clock.Advance(25 * time.Hour)
	warned(nil, "")
	warned(object{"overlap_period": 0, "force": true}, "")
}

func TestRotateWarnsOfWhatClientsWereToldBeforeAChange(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "24h"})
	m.write("roles/r", object{"overlap_period": "10m"})
	m.wantOnlyWarnings(m.request(logical.UpdateOperation, "rotate/acme", nil), "")
	m.wantOnlyWarnings(m.request(logical.UpdateOperation, "roles/r/rotate", object{"overlap_period": "10m"}), "", "clients were told to look for a new one every")
	m.clock.Advance(time.Hour)
	m.wantOnlyWarnings(m.request(logical.UpdateOperation, "rotate/acme", nil))
}
