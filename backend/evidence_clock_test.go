// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"testing"
	"time"
)

// TestAClockThatIsAheadAtTheStartDeletesNoEvidenceInSecret starts the engine while the wall clock
// is 500 days ahead, so that no jump is noticed. If that is set right within an hour, nothing is
// lost. If it takes longer, complete_since says from when on the evidence is complete.
func TestAClockThatIsAheadAtTheStartDeletesNoEvidenceInSecret(t *testing.T) {
	t.Parallel()
	const ahead = 500 * 24 * time.Hour
	for name, tc := range map[string]struct {
		wrong time.Duration
		kept  bool
	}{"for some minutes": {50 * time.Minute, true}, "for hours": {5 * time.Hour, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, _ := acmeMount(t, nil)
			for range 2 {
				m.rotate("acme", object{"overlap_period": 0})
				m.clock.Advance(2 * time.Hour)
			}
			m.write("incidents/alarm", object{fieldKeys: "acme", fieldMode: "decide"})
			m.write("incidents/alarm", object{fieldAction: actionClose, fieldReason: "a test"})
			tick := func() {
				t.Helper()
				m.clock.Advance(10 * time.Minute)
				noErr(t, m.engineNow().tick(t.Context()))
			}
			tick()
			m.clock.Jump(ahead)
			m = m.reopen()
			for range tc.wrong / (10 * time.Minute) {
				tick()
			}
			m.clock.Jump(-ahead)
			m = m.reopen()
			lines, since := m.evidence(nil)
			lastEnd := epoch.Add(2 * time.Hour)
			switch {
			case tc.kept && (len(lines) != 2 || !since.Equal(epoch)):
				t.Errorf("evidence has %d lines and is complete since %s", len(lines), since)
			case !tc.kept && (len(lines) != 0 || !since.After(lastEnd) || since.After(lastEnd.Add(time.Second))):
				t.Errorf("of the lines %d are left, and evidence is complete since %s", len(lines), since)
			}
			if there := slices.Contains(m.list("incidents/", nil), "alarm"); there != tc.kept {
				t.Errorf("the closed incident is there: %t", there)
			}
		})
	}
}
