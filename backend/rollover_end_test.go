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

// TestWhatTheEndOfARolloverIsCalled lets the source us do something in an overlap of ten hours, and after it. It
// checks the events at the end and a day later, and the health in between.
func TestWhatTheEndOfARolloverIsCalled(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		// early and late are the versions that us uses in the first hour and in the last minutes. after are those after the end.
		early, late, after   []int
		atEnd, health, later string
	}{
		"it moves":                         {early: []int{2}, atEnd: "completed", health: "on_track", later: "completed"},
		"it moves at the last moment":      {late: []int{1, 2}, health: "on_track", later: "completed"},
		"it tests the new key and goes on": {early: []int{2}, late: []int{1}, atEnd: "failed", health: "at_risk", later: "failed"},
		"it is not seen again":             {health: "at_risk"},
		"it comes back with the new key":   {after: []int{2}, health: "on_track", later: "completed"},
		"it is refused":                    {after: []int{1}, health: "failed", later: "failed"},
		"it is refused, and moves":         {after: []int{1, 2}, health: "on_track", later: "failed completed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, v1, v2 := rolling(t, object{"overlap_period": "10h", "rollback_window": "24h"})
			use := func(versions []int) {
				for _, number := range versions {
					m.clock.Advance(time.Second)
					m.use([]string{v1, v2}[number-1], "us")
					m.tell()
				}
			}
			ends := func(want string) {
				t.Helper()
				got := strings.NewReplacer("rollover.", "", "reminder", "", "at_risk", "", "stalled", "").Replace(m.told("rollover."))
				if got = strings.Join(strings.Fields(got), " "); got != want {
					t.Errorf("at %s was told %q, want %q", m.clock.Now().Format(time.DateTime), got, want)
				}
			}
			use(tc.early)
			m.clock.Advance(595 * time.Minute)
			use(tc.late)
			m.pass(7 * time.Minute)
			ends(tc.atEnd)
			use(tc.after)
			m.wantHealth(tc.health)
			m.shows(fmt.Sprintf("apikeys_rollovers{health=%q} 1", tc.health))
			m.clock.Advance(24 * time.Hour)
			m.pass(2 * time.Minute)
			ends(tc.later)
		})
	}
}

// TestTheLastUseIsAnAcceptedOne checks that a key does not seem to have worked while it was refused, also after
// a restart.
func TestTheLastUseIsAnAcceptedOne(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	m.clock.Advance(time.Minute)
	m.use(v1, "eu")
	want := fmt.Sprintf(`"last_used_time":%q`, clock.Stamp(m.clock.Now()))
	m.flush()
	m.write("keys/acme", object{"enabled": false})
	for range 3 {
		m.clock.Advance(time.Hour)
		m.use(v1, "eu")
		for path, data := range map[string]object{"keys/acme": nil, "usage/acme": nil, "inventory": {"use": true}} {
			if got := toJSON(m.ok(logical.ReadOperation, path, data)); !strings.Contains(got, want) || strings.Count(got, want) != strings.Count(got, `"last_used_time"`) {
				t.Errorf("%s answers %s, want %s", path, got, want)
			}
		}
		m = m.reopen()
	}
}

// TestAVisitWithAnOldKeyIsNoRefusedClient has a client that has moved, and shows its former key
// at the paths for customers.
func TestAVisitWithAnOldKeyIsNoRefusedClient(t *testing.T) {
	t.Parallel()
	m, v1, v2 := rolling(t, object{"overlap_period": "1h", "self_rotation": true})
	m.use(v2, "us")
	m.pass(70 * time.Minute)
	for _, path := range []string{rotateSelfPattern, lookupSelfPattern} {
		m.refused(http.StatusBadRequest, logical.UpdateOperation, path, object{fieldAPIKey: v1})
	}
	wantEqual(t, "the refusals and the rollover", m.refusedClients()+m.needs(), "safe none")
	m.wantTold("rollover.", "rollover.completed")
	m.wantTold("version.stale", "version.stale_use version.stale_use") // the alarm, once for each path
}

// TestAPastedKeyIsIdentifiedAsItWasSent has a key with the word of its header, and one that was cut off.
func TestAPastedKeyIsIdentifiedAsItWasSent(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, nil)
	for pasted, want := range map[string]string{"Authorization: Bearer " + v1: "VALID none <nil>", v1[:len(v1)-4]: "MALFORMED handover wrong_secret"} {
		if id := m.write("identify", object{fieldAPIKey: pasted}); fmt.Sprint(id["code"], " ", id["help"], " ", id["cause"]) != want {
			t.Errorf("identify answers %v, want %s", id, want)
		}
	}
}

// TestARefusalMakesNoNightlyJobLessUrgent has a job behind the same source as a client that has moved. Only its
// network tells them apart.
func TestARefusalMakesNoNightlyJobLessUrgent(t *testing.T) {
	t.Parallel()
	for after, want := range map[time.Duration]string{time.Hour: "<nil> known", 4 * time.Hour: "now now"} {
		m, v1 := mountWithAcme(t, object{"overlap_period": "5h"})
		v2 := m.rotate("acme", nil)
		use := func(token, address string) {
			m.clock.Advance(time.Minute)
			m.write("verify", object{fieldAPIKey: token, fieldSource: "eu", fieldSourceIP: address})
		}
		use(v2, "203.0.113.7")
		m.clock.Advance(after)
		use(v1, "192.0.2.7")
		m.clock.Advance(5 * time.Hour)
		use(v2, "203.0.113.7")
		before := m.read("rollovers/acme")["attention"]
		use(v1, "192.0.2.7")
		if got := fmt.Sprint(before, " ", aMap(t, list(t, m.read("refusals")["keys"])[0])["attention"]); got != want {
			t.Errorf("the job came %s after the other had moved: %s, want %s", after, got, want)
		}
	}
}

// TestARotationThatWaitsIsCountedUntilItRuns checks the gauge of the alert, hours after the event.
func TestARotationThatWaitsIsCountedUntilItRuns(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h", "rotation_period": "2h", "max_accepted_versions": 2})
	m.rotate("acme", object{"overlap_period": "10h"})
	m.pass(5 * time.Hour)
	m.shows("apikeys_rotations_blocked 1")
	m.write("retire/acme", object{"force": true})
	m.pass(2 * time.Minute)
	m.shows("apikeys_rotations_blocked 0")
}
