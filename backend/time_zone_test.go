// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestKeysRotateOnceWhenClocksChange checks a daily rotation at a time that clocks skip in
// March, and show twice in October.
func TestKeysRotateOnceWhenClocksChange(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"rotation_schedule": "CRON_TZ=Europe/Berlin 30 2 * * *", "overlap_period": "1h", "rotation_jitter": 0})
	versionsAt := func(key, at string, want int) {
		t.Helper()
		m.clock.Advance(moment(t, at).Sub(m.clock.Now()))
		m.tick()
		wantEqual(t, "versions at "+at, len(strings.Fields(m.states(key))), want)
	}
	m.clock.Advance(time.Date(2026, 3, 28, 12, 0, 0, 0, time.UTC).Sub(epoch))
	m.key("spring", nil)
	versionsAt("spring", "2026-03-29T01:59:00+01:00", 1)
	versionsAt("spring", "2026-03-29T03:01:00+02:00", 2)
	versionsAt("spring", "2026-03-29T03:31:00+02:00", 2)
	versionsAt("spring", "2026-03-30T02:29:00+02:00", 2)
	versionsAt("spring", "2026-03-30T02:31:00+02:00", 3)
	m.clock.Advance(time.Date(2026, 10, 24, 12, 0, 0, 0, time.UTC).Sub(m.clock.Now()))
	m.key("autumn", nil)
	versionsAt("autumn", "2026-10-25T02:29:00+02:00", 1)
	versionsAt("autumn", "2026-10-25T02:31:00+02:00", 2)
	versionsAt("autumn", "2026-10-25T02:31:00+01:00", 2)
	versionsAt("autumn", "2026-10-26T02:31:00+01:00", 3)

	m.refused(400, logical.UpdateOperation, "roles/other", object{"rotation_schedule": "CRON_TZ=Berlin 30 2 * * *"}, "rotation_schedule", "Europe/Berlin")
}
