// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"testing"
	"time"
)

// TestAPlannedRotationIsToldBeforehand checks that a rotation is announced once, as early
// as notify_before says, and not again after a restart.
func TestAPlannedRotationIsToldBeforehand(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"rotation_period": "24h", "overlap_period": "1h", "notify_before": "2h", "rotation_jitter": 0, "reminders": []any{}})
	m.clock.Advance(21*time.Hour + 50*time.Minute)
	m.tick()
	m.wantTold("rotation.", "")
	m.pass(15 * time.Minute) // 22:05
	m.wantTold("rotation.", "rotation.upcoming")
	m = m.reopen()
	m.pass(time.Hour)
	m.wantTold("rotation.", "rotation.upcoming")
	m.clock.Advance(time.Hour) // 24:05
	m.tick()
	m.wantStates("acme", "retiring active")
	m.pass(2 * time.Hour)
	m.wantTold("rotation.", "rotation.upcoming")
	m.clock.Advance(20 * time.Hour) // 46:05
	m.tick()
	m.wantTold("rotation.", "rotation.upcoming rotation.upcoming")
}

// TestARoleAnnouncesEarlierAsSoonAsItIsChanged checks that notify_before and reminders of a role are
// followed for keys to which nothing else happens.
func TestARoleAnnouncesEarlierAsSoonAsItIsChanged(t *testing.T) {
	t.Parallel()
	for event, tc := range map[string]struct {
		rotated bool
		change  object
		after   time.Duration
	}{
		"rotation.upcoming": {false, object{"notify_before": "72h"}, 169 * time.Hour},
		"rollover.reminder": {true, object{"reminders": []any{20}}, 21 * time.Hour},
	} {
		m, first := mountWithAcme(t, object{"rotation_period": "240h", "overlap_period": "100h", "notify_before": "1h", "reminders": []any{95}})
		if tc.rotated {
			m.rotate("acme", nil)
			m.code(first)
		}
		m.pass(time.Hour)
		m.patch("roles/r", tc.change)
		m.tick()
		m.clock.Advance(tc.after - time.Hour)
		m.tick()
		m.wantTold(event, event)
	}
}
