// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestDoctorTellsWhichKeysEndSoon checks that doctor lists them with the field that
// has the date. Nobody has to act on that, so it changes neither the exit code nor the
// findings in JSON.
func TestDoctorTellsWhichKeysEndSoon(t *testing.T) {
	ending := func(name string, left time.Duration, more object) object {
		k := object{"name": name, "role": "partner", "state": "active", "current_version": 1, "accepted_versions": []int{1}, "created_time": ago(day), "collected": true,
			"expire_time": ago(-left), "custom_metadata": object{"contact": "ops@" + name}}
		return with(k, more)
	}
	world := map[string]any{
		"list incidents": object{"keys": []string{}}, "list verifiers": object{"keys": []string{}}, "list webhooks": object{"keys": []string{}}, "list rollovers": object{"keys": []string{}},
		"list roles": object{"keys": []string{}}, "refusals": object{"keys": []any{}, "known_since": ago(48 * time.Hour)},
		"inventory": object{"keys": []any{
			ending("later", 5*day, nil), ending("sooner", day, nil), ending("next-month", 30*day, nil), ending("over", -day, object{"state": "expired"}),
			ending("off", day, object{"state": "disabled"}), ending("revoked", day, object{"accepted_versions": []int{}}), ending("endless", 0, object{"expire_time": nil}),
		}},
	}
	vault(t, world)
	code, out, errs := typed("doctor", "")
	date := func(left time.Duration) string { return time.Now().Add(left).UTC().Format("2006-01-02") }
	sooner := strings.Index(out, "sooner has an end date, after which its client is refused. If its contract is renewed, it needs a later expire_time. Contact: ops@sooner. By "+date(day))
	command := strings.Index(out, "\n    vault read apikeys/keys/sooner\n")
	later := strings.Index(out, "later has an end date")
	if code != exitOK || !strings.HasPrefix(out, "Good to know:\n") || sooner < 0 || command < sooner || later < command || strings.Count(out, "has an end date") != 2 {
		t.Errorf("exit %d, %s\n%s", code, errs, out)
	}
	code, out, errs = typed("doctor -format=json", "")
	var report struct {
		Findings []any
		Ending   []struct{ Key, Command string }
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || code != exitOK || report.Findings == nil || len(report.Findings) != 0 || len(report.Ending) != 2 || report.Ending[0].Key != "sooner" {
		t.Errorf("exit %d, %v, %s\n%s", code, err, errs, out)
	}

	// If there are many, they are one item.
	var many []any
	for i := range 30 {
		many = append(many, ending(fmt.Sprintf("trial-%02d", i), 5*day-time.Duration(i)*time.Hour, nil))
	}
	world["inventory"] = object{"keys": many}
	try(t, "doctor").printsFirst("Good to know:\n30 keys will end within 7 days: trial-29, ").printsTimes(3, "trial-")
}
