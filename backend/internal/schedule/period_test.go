// SPDX-License-Identifier: MPL-2.0

package schedule_test

import (
	"fmt"
	"testing"
	"time"
)

// TestAPeriodWithCronKeepsItsPace rotates keys a tick late, for more than a year. Neither that, nor jitter, nor
// a change of clocks makes a key skip its fire.
func TestAPeriodWithCronKeepsItsPace(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		s           spec
		least, most time.Duration
	}{
		{spec{Period: 7 * day, Cron: "CRON_TZ=Europe/Berlin 0 9 * * MON"}, 7*day - time.Hour, 7*day + time.Hour},
		{spec{Period: 14 * day, Cron: "0 9 * * MON", JitterPercent: 50}, 14 * day, 14 * day},
		{spec{Period: 30 * day, Cron: "0 9 * * MON-FRI", JitterPercent: 50, Window: 4 * time.Hour}, 30 * day, 32 * day},
		{spec{Period: day, Cron: "0 9 1 * *"}, 28 * day, 31 * day},
		{spec{Period: time.Hour, Cron: "*/5 * * * *"}, 30 * time.Minute, time.Hour},
	} {
		for key := range 20 {
			id := fmt.Sprint("key", key)
			last := c.s.Next(at("2026-01-05 00:00:00"), id)
			for range 60 {
				next := c.s.Next(last.Add(70*time.Second), id)
				if gap := next.Sub(last); gap < max(c.least, c.s.MinInterval()) || gap > min(c.most, c.s.MaxInterval()) {
					t.Fatalf("%+v: %s rotates at %s and then at %s", c.s, id, last, next)
				}
				last = next
			}
		}
	}
}
