// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// TestABarIsWhatAVersionWas checks the bars of a key's versions, the newest first, before
// and after each kind of change.
func TestABarIsWhatAVersionWas(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 10, 9, 20, 0, 0, time.UTC)
	s := &server{now: func() time.Time { return now }}
	at := func(hours int) time.Time { return now.Add(time.Duration(hours) * time.Hour) }
	for what, tt := range map[string]struct {
		versions []engine.Version
		want     string
	}{
		"a new key": {[]engine.Version{{Number: 1, State: "active", Created: now, Activated: now}}, "1 active"},
		"a version that waits": {[]engine.Version{
			{Number: 2, State: "pending", Created: at(-1), Promotes: at(1)},
			{Number: 1, State: "active", Created: at(-90), Activated: at(-90)},
		}, "2 pending coming, 1 active"},
		"a rollover": {[]engine.Version{
			{Number: 2, State: "active", Created: at(-3), Activated: at(-2)},
			{Number: 1, State: "retiring", Created: at(-90), Activated: at(-90), SupersededBy: 2, Until: at(5)},
		}, "2 pending active, 1 active overlap coming"},
		"after it": {[]engine.Version{
			{Number: 2, State: "active", Created: at(-9), Activated: at(-9)},
			{Number: 1, State: "retired", Created: at(-90), Activated: at(-90), SupersededBy: 2, Ended: at(-1)},
		}, "2 active, 1 active overlap"},
		"a way back": {[]engine.Version{
			{Number: 2, State: "retiring", Created: at(-9), Activated: at(-9), SupersededBy: 1, Until: at(5)},
			{Number: 1, State: "active", Created: at(-90), Activated: at(-1)},
		}, "2 active overlap coming, 1 overlap active"},
		"a leak": {[]engine.Version{
			{Number: 2, State: "active", Created: at(-1), Activated: at(-1)},
			{Number: 1, State: "compromised", Created: at(-90), Activated: at(-90), SupersededBy: 2, Ended: at(-1)},
		}, "2 active, 1 active"},
		"one that ended long ago": {[]engine.Version{
			{Number: 2, State: "active", Created: at(-5000), Activated: at(-5000)},
			{Number: 1, State: "revoked", Created: at(-9000), Activated: at(-9000), Ended: at(-5000)},
		}, "2 active"},
	} {
		l := s.drawVersions(tt.versions, nil)
		var got []string
		for _, drawn := range l.Rows {
			text := string(rune('0' + drawn.Version))
			end := 0.0
			for _, b := range drawn.Bars {
				text += " " + b.Kind
				if b.X < end-leastWidth || b.Width <= 0 || b.X+b.Width > 100+leastWidth {
					t.Errorf("%s: the bars of version %d are %+v", what, drawn.Version, drawn.Bars)
				}
				end = b.X + b.Width
			}
			got = append(got, text)
		}
		if strings.Join(got, ", ") != tt.want || len(got)+l.More != len(tt.versions) {
			t.Errorf("%s: %v and %d more, want %s", what, got, l.More, tt.want)
		}
	}
}

// TestUsesAreDrawnWhereTheVersionWas checks that uses are drawn within the bars of their
// version, even if it is younger than the hour in which they are counted.
func TestUsesAreDrawnWhereTheVersionWas(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 10, 9, 40, 0, 0, time.UTC)
	s := &server{now: func() time.Time { return now }}
	at := func(minutes int) time.Time { return now.Add(time.Duration(minutes) * time.Minute) }
	used := engine.Usage{Sources: map[string]engine.SourceUsage{"eu": {Hours: map[time.Time]int64{now.Truncate(time.Hour): 6}}}}
	l := s.drawVersions([]engine.Version{
		{Number: 2, State: "active", Created: at(-3), Activated: at(-3)},
		{Number: 1, State: "retired", Created: at(-8), Activated: at(-8), SupersededBy: 2, Ended: at(-2)},
	}, map[int]engine.Usage{1: used, 2: used})
	for _, drawn := range l.Rows {
		first, last := drawn.Bars[0], drawn.Bars[len(drawn.Bars)-1]
		if u := drawn.Uses[0]; u.X < first.X-leastWidth || u.X+u.Width > last.X+last.Width+leastWidth {
			t.Errorf("version %d was used in %+v, and there in %+v", drawn.Version, u, drawn.Bars)
		}
	}
}
