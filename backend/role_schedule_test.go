// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

func TestAPeriodWithAScheduleRotatesOnWeekdayMornings(t *testing.T) {
	t.Parallel()
	const mornings = "CRON_TZ=America/New_York 0 9 * * MON-FRI"
	m := newMount(t)
	both := object{fieldRotationPeriod: "30d", fieldRotationSchedule: mornings, "rotation_window": "2h"}
	m.wantWarning(m.request(logical.UpdateOperation, "roles/r", both), "are both set")
	if stored := m.snapshot()["role/r"]; strings.Contains(stored, `"rotation_schedule"`) || strings.Contains(stored, `"rotation_window"`) {
		t.Errorf("older plugins cannot use the role: %s", stored)
	}
	m.key("acme", nil)
	m = m.reopen()
	wantValues(t, "the role", m.read("roles/r"), object{fieldRotationSchedule: mornings, "rotation_window": 7200})
	// The third one skips a weekend, and summer time has begun.
	for i, want := range []string{"2026-02-04T14:00:00Z", "2026-03-06T14:00:00Z", "2026-04-06T13:00:00Z"} {
		creds := m.read("static-creds/acme")
		if creds[fieldNextRotation] != want || number(t, creds[fieldRotationPeriod]) != 30*86400 || creds[fieldRotationSchedule] != nil {
			t.Fatalf("the next rotation is at %v, with a period of %v, want %s", creds[fieldNextRotation], creds[fieldRotationPeriod], want)
		}
		m.clock.Advance(moment(t, want).Sub(m.clock.Now()) - 2*time.Minute)
		if m.pass(time.Minute); m.current("acme") != i+1 {
			t.Fatalf("the key has rotated before %s", want)
		}
		if m.pass(3 * time.Minute); m.current("acme") != i+2 {
			t.Fatalf("the key has not rotated at %s", want)
		}
	}
}

func TestAScheduleWithBothDayFieldsIsExplained(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.refused(badStatus, logical.UpdateOperation, "roles/r", object{fieldRotationSchedule: "0 9 15-21 * MON", fieldOverlapPeriod: "7d"}, "overlap_period", "only one of them")
	for cron, want := range map[string]string{
		"CRON_TZ=Europe/Berlin 0 9 15-21 * MON": "Mon 2026-01-05 09:00 CET, Mon 2026-01-12 09:00 CET, Thu 2026-01-15 09:00 CET",
		"0 9 */10 * FRI":                        "Fri 2026-01-09 09:00 UTC, Sun 2026-01-11 09:00 UTC, Fri 2026-01-16 09:00 UTC",
		"0 9 * * MON":                           "",
		"0 9 15 * *":                            "",
	} {
		a := m.request(logical.UpdateOperation, "roles/r", object{fieldRotationSchedule: cron})
		if _, got, _ := strings.Cut(strings.Join(a.warnings, ""), "next times are "); a.status >= 300 || got != want {
			t.Errorf("%s: %s", cron, a)
		}
	}
}
