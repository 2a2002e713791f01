// SPDX-License-Identifier: MPL-2.0

package clock

import (
	"fmt"
	"testing"
	"time"
)

var noon = time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)

// TestWallJudgesLeaps plays what happens to a wall clock, with a Check each minute, and compares
// what Bound makes of the time with the time that it really is.
func TestWallJudgesLeaps(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		leaps []time.Duration // one before each Check, 0 for none
		want  string          // for each Check: is the clock trusted before it and after it, and by how much is Bound ahead?
	}{
		"steady":                       {[]time.Duration{0, 0}, "true true 0s, true true 0s"},
		"ahead for less than a minute": {[]time.Duration{2 * day, -2 * day, 0, 0}, "false false 0s, false false 0s, false false 0s, false true 0s"},
		"ahead for good":               {[]time.Duration{2 * day, 0, 0, 0}, "false false 0s, false false 0s, false true 48h0m0s, true true 48h0m0s"},
		"set back for good":            {[]time.Duration{-2 * day, 0, 0, 0}, "false false -48h0m0s, false false -48h0m0s, false true -48h0m0s, true true -48h0m0s"},
		"ahead by an hour":             {[]time.Duration{time.Hour, 0}, "true true 1h0m0s, true true 1h0m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := NewManual(noon)
			w := NewWall(m)
			got := ""
			for i, jump := range c.leaps {
				m.Advance(time.Minute)
				m.Jump(jump)
				before := w.Trusted()
				if ahead := w.Bound(m.Now()).Sub(noon.Add(m.Elapsed())); jump > 0 && ahead != 0 {
					t.Errorf("right after a leap Bound is %s ahead", ahead)
				}
				after, jumped := w.Check()
				if jumped != (jump.Abs() > time.Hour) {
					t.Errorf("Check %d says leapt: %t", i+1, jumped)
				}
				if i > 0 {
					got += ", "
				}
				got += fmt.Sprint(before, after, " ", w.Bound(m.Now()).Sub(noon.Add(m.Elapsed())))
			}
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}
