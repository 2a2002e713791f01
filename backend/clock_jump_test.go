// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
)

// TestAClockThatIsAheadForAMomentEndsNoOverlap checks that what clients do while the wall clock is
// two days ahead does not end an overlap. The engine notes it in the key, and judges the key by
// the latest time that the key has.
func TestAClockThatIsAheadForAMomentEndsNoOverlap(t *testing.T) {
	t.Parallel()
	const jump = 48 * time.Hour
	for name, happens := range map[string]func(m *mount, v1, v2, code string){
		"the new version is read":  func(m *mount, _, _, _ string) { m.read("static-creds/acme") },
		"the new version is used":  func(m *mount, _, v2, _ string) { m.wantCodes("VALID", v2) },
		"the old version is used":  func(m *mount, v1, _, _ string) { m.wantCodes("RETIRED", v1) },
		"the client confirms":      func(m *mount, _, _, _ string) { m.write("confirm/acme", object{fieldVersion: 2}) },
		"a claim code is redeemed": func(m *mount, _, _, code string) { m.write("claim", object{"code": code}) },
		"a claim code is used twice": func(m *mount, _, _, code string) {
			m.write("claim", object{"code": code})
			m.answers(badStatus, logical.UpdateOperation, "claim", object{"code": code})
		},
		"something is unusual": func(m *mount, _, _, _ string) {
			m.engineNow().useEvents.found(&anomaly.Finding{Kind: anomaly.UnusualRate, KeyID: m.keyID("acme"), Version: 1})
		},
	} {
		for _, ticks := range []int{0, 2} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				m, v1 := mountWithAcme(t, object{"overlap_period": "24h"})
				m.wantCodes("VALID", v1)
				m.tell()
				v2 := m.rotate("acme", nil)
				code := text(t, m.write("handover/acme", nil)["code"])
				m.tell()
				m.clock.Jump(jump)
				for range ticks {
					stopOn(t, m.engineNow().tick(t.Context()))
				}
				happens(m, v1, v2, code)
				m.tell()
				m.clock.Jump(-jump)
				m.wantCodes("VALID VALID", v1, v2)
				for range 4 {
					m.clock.Advance(time.Minute)
					stopOn(t, m.engineNow().tick(t.Context()))
					m.tell()
				}
				if late := toJSON(m.read("history/acme")); strings.Contains(late, "ended_version_use") {
					t.Errorf("an alarm is in the history although the version had not ended: %s", late)
				}
				m.clock.Advance(24*time.Hour + 10*time.Minute)
				m.wantCodes("RETIRED VALID", v1, v2)
				m.tell()
				if late := toJSON(m.read("history/acme")); strings.Count(late, "ended_version_use") != 1 {
					t.Errorf("after the end there is no alarm in the history: %s", late)
				}
			})
		}
	}
}

// TestAnAlarmOutlastsASleepOfTheMachine checks that the use of an old key is reported if its version
// has ended while the machine was asleep. After hours the wall clock is at first not trusted.
func TestAnAlarmOutlastsASleepOfTheMachine(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		overlap string
		asleep  time.Duration
		alarms  []int // after each minute
	}{
		{"24h", 48 * time.Hour, []int{0, 0, 0, 1, 1}},
		{"30m", 50 * time.Minute, []int{0, 1, 1}},
	} {
		m, v1 := mountWithAcme(t, object{"overlap_period": tt.overlap})
		m.rotate("acme", nil)
		m.tell()
		m.clock.Jump(tt.asleep)
		m.wantCodes("RETIRED RETIRED", v1, v1)
		for minute, want := range tt.alarms {
			m.tell()
			if got := strings.Count(toJSON(m.read("history/acme")), "ended_version_use"); got != want {
				t.Errorf("%d minutes after a sleep of %s the history has %d alarms, want %d", minute, tt.asleep, got, want)
			}
			m.clock.Advance(time.Minute)
			stopOn(t, m.engineNow().tick(t.Context()))
		}
	}
}

// TestAClockThatIsBehindForAMomentForgetsNoThief checks that an incident goes on to wait for its quiet
// period if something new is stored of it while the wall clock is two days behind.
func TestAClockThatIsBehindForAMomentForgetsNoThief(t *testing.T) {
	t.Parallel()
	const jump = 48 * time.Hour
	m, leaked := mountWithAcme(t, nil)
	m.write("incidents/i", object{"tokens": []any{leaked}, "mode": "replace", "quiet_period": "1h"})
	m.pass(2 * time.Hour)
	m.wantCodes("COMPROMISED", leaked)
	m.pass(time.Minute)
	token := text(t, m.read("static-creds/acme")[fieldAPIKey])
	m.clock.Jump(-jump)
	m.wantCodes("VALID", token)
	m.tell()
	m.clock.Jump(jump)
	m.pass(5 * time.Minute)
	m.wantItems("minutes after the leaked key was used", "i", map[string]string{"quiet": "waiting", "adopted": "passed"})
	m.pass(time.Hour)
	m.wantItems("an hour after the leaked key was used", "i", map[string]string{"quiet": "passed"})
}

// TestTimesOfAWrongClockDoNotStay checks that nobody is listed as refused, and that no incident waits,
// because of something that happened while the wall clock was ahead.
func TestTimesOfAWrongClockDoNotStay(t *testing.T) {
	t.Parallel()
	const jump = 400 * 24 * time.Hour
	for _, stored := range []bool{false, true} {
		m, leaked := mountWithAcme(t, object{"scopes": "a:*"})
		m.write("incidents/i", object{"tokens": []any{leaked}, "mode": "replace", "quiet_period": "1h"})
		token := text(t, m.read("static-creds/acme")[fieldAPIKey])
		ask := func() {
			t.Helper()
			wantValues(t, "verify", m.verdict(token, object{"scopes": "b:read"}), object{"code": "INSUFFICIENT_SCOPE"})
		}
		m.clock.Jump(jump)
		m.wantCodes("COMPROMISED VALID", leaked, token)
		ask()
		if stored {
			stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
		}
		m.clock.Jump(-jump)
		m.pass(2 * time.Minute)
		wantEqual(t, "after the clock was set back, refused", m.refusedClients(), "")
		if ask(); !strings.HasPrefix(m.refusedClients(), "acme INSUFFICIENT_SCOPE") {
			t.Errorf("a client that is refused again is not listed: %q", m.refusedClients())
		}
		m.engineTick()
		m.pass(50 * time.Minute)
		m.wantItems("50 minutes after the clock was set back", "i", map[string]string{"quiet": "waiting"})
		m.pass(12 * time.Minute)
		m.wantItems(fmt.Sprint("an hour after the clock was set back, stored meanwhile: ", stored), "i", map[string]string{"quiet": "passed"})
	}
}
