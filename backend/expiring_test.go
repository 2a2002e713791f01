// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestTheEndOfAKeyIsToldAWeekAndADayBefore checks that there is one event for each of the two
// times and each end, whatever else happens.
func TestTheEndOfAKeyIsToldAWeekAndADayBefore(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	want := func(when, key string, ends ...string) {
		t.Helper()
		var told []string
		for _, event := range m.events(key) {
			if end, ok := strings.CutPrefix(event, "key.expiring expire_time is "); ok {
				told = append(told, end)
			}
		}
		if !slices.Equal(told, ends) {
			t.Errorf("%s the end of %s was told as %q, want %q", when, key, told, ends)
		}
	}
	const end, later, last = "2026-01-25T00:00:00Z", "2026-01-31T00:00:00Z", "2026-02-20T00:00:00Z"
	m.key("acme", object{"expire_time": "20d"})
	m.key("trial", object{"expire_time": "2d"})
	m.key("test", object{"expire_time": "12h"})
	m.pass(23 * time.Hour)
	want("more than a day before", "trial")
	m.pass(2 * time.Hour)
	want("a day before", "trial", "2026-01-07T00:00:00Z")
	want("at its end", "test")

	m.clock.Advance(12*24*time.Hour - 2*time.Hour) // 18 January, 23:00
	m.tick()
	want("more than a week before", "acme")
	m.pass(2 * time.Hour)
	want("a week before", "acme", end)
	m.rotate("acme", nil)
	m.rotate("acme", object{"force": true})
	m = m.reopen()
	m.clock.Advance(time.Hour)
	m.pass(2 * time.Minute)
	want("after two rotations, a restart and an hour without a tick", "acme", end)
	m.write("keys/acme", object{"expire_time": end})
	m.pass(2 * time.Minute)
	want("after a write of the same end", "acme", end)
	m.clock.Advance(6 * 24 * time.Hour)
	m.tick()
	want("a day before", "acme", end, end)

	m.write("keys/acme", object{"expire_time": later}) // in 6 days and 22 hours
	m.pass(2 * time.Minute)
	want("for a later end that is less than a week away", "acme", later, end, end)
	m.write("keys/acme", object{"expire_time": last})
	m.pass(2 * time.Minute)
	want("for an end that is far away", "acme", later, end, end)
	m.clock.Advance(26 * 24 * time.Hour)
	m.tick()
	want("if both times were missed", "acme", last, later, end, end)

	m.shows(`apikeys_keys_expiring_total{role="r"} 3`) // since the restart
}
