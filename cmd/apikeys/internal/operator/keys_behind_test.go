// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
)

// leaving returns the answers of a Vault in which the clients of some keys need help.
func leaving() map[string]any {
	world := map[string]any{"roles/partner": object{"enabled": true}, "roles/trading": object{"enabled": true}, "list roles": object{"keys": []string{"partner", "trading"}}}
	var names []string
	for _, k := range []struct {
		name, role, health, clients string
		left                        time.Duration
	}{
		{"ended", "partner", "failed", "refused", -day}, {"moved", "partner", "failed", "safe", -time.Minute},
		{"next", "trading", "stalled", "late", time.Hour}, {"later", "partner", "at_risk", "late", 5 * day}, {"well", "partner", "on_track", "safe", time.Minute},
	} {
		world["keys/"+k.name] = object{"name": k.name, "role": k.role, "custom_metadata": object{"contact": "ops@" + k.name}}
		world["rollovers/"+k.name] = leavingAnswer(k.health, k.clients, k.left, object{"laggards": []any{object{"source": "eu"}, object{"source": "default"}}})
		names = append(names, k.name)
	}
	world["list rollovers"] = object{"keys": names, "health": object{"failed": 2, "stalled": 1, "at_risk": 1, "on_track": 1}}
	return world
}

// TestKeysThatAreLeftBehind checks the list as a table and as JSON, with an engine of today and
// with one that does not sort rollovers.
func TestKeysThatAreLeftBehind(t *testing.T) {
	for _, engine := range []string{"of today", "of version 0.1.0"} {
		for line, want := range map[string]string{
			"keys -left-behind": "next later ended", "keys -left-behind -role=partner": "later ended", "keys -left-behind -role=trading": "next",
		} {
			world := leaving()
			if engine != "of today" {
				world["list rollovers by health"] = http.StatusBadRequest
			}
			vault(t, world)
			code, out, errs := typed(line, "")
			rows := strings.Split(strings.TrimSpace(out), "\n")
			names := namesOf(out)
			if got := strings.Join(names, " "); code != exitOK || got != want || !strings.Contains(errs, "apikeys watch -once NAME") ||
				strings.Contains(errs, "clients are or were refused") != strings.Contains(want, "ended") {
				t.Errorf("%s, an engine %s: exit %d, %s, want %s\n%s%s", line, engine, code, got, want, out, errs)
			}
			if !strings.Contains(rows[1], "  0 %    eu, unnamed source  ops@"+names[0]) {
				t.Errorf("%s, an engine %s: the first row is %q", line, engine, rows[1])
			}
			var all []advice.Behind
			if code, out, _ := typed(line+" -format=json", ""); code != exitOK || json.Unmarshal([]byte(out), &all) != nil || len(all) != len(names) {
				t.Fatalf("%s, an engine %s: exit %d\n%s", line, engine, code, out)
			}
			for i, b := range all {
				if b.Name != names[i] || b.By.IsZero() != (b.Name == "ended") || b.Deadline.IsZero() || b.Role == "" || !strings.Contains(b.Command, b.Name) || len(b.Laggards) != 2 {
					t.Errorf("%s, an engine %s: item %d is %+v", line, engine, i, b)
				}
			}
		}
		try(t, "keys -left-behind -role=nobody").exits(exitFailed).printsOnly("").warns("there is no such role. Roles: partner, trading")
	}
}

func TestWithNobodyLeftBehindTheListSaysSo(t *testing.T) {
	vault(t, map[string]any{"list rollovers": object{"keys": []string{"well"}, "health": object{"on_track": 1}}})
	if code, out, errs := typed("keys -left-behind", ""); code != exitOK || strings.Count(out, "\n") != 1 || errs != "No client is left behind.\n" {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	try(t, "keys -left-behind -format=json").printsOnly("[]\n")
	for _, other := range []string{"-refused", "-sort=age", "-older=1d", "-unused=1d", "-uncollected", "-imported"} {
		try(t, "keys -left-behind "+other).exits(exitUsage).printsOnly("").warns("-left-behind can be combined only with -role")
	}
}

// TestAllKeysWhoseClientsHaveNotMoved checks the order of the list, and that it has those whose clients have
// time enough.
func TestAllKeysWhoseClientsHaveNotMoved(t *testing.T) {
	world := leaving()
	for name, moved := range map[string]float64{"ended": 0.9, "later": 0, "next": 0.5, "well": 0.2, "moved": 1} {
		r, _ := world["rollovers/"+name].(object)
		r["traffic_moved"] = moved
		if name == "moved" {
			r["laggards"] = []any{}
		}
	}
	vault(t, world)
	code, out, errs := typed("keys -left-behind -all", "")
	if got := strings.Join(namesOf(out), " "); code != exitOK || !strings.HasPrefix(out, "Name ") || got != "later well next ended" || !strings.Contains(out, "  20 %  ") {
		t.Errorf("exit %d, %s\n%s%s", code, got, out, errs)
	}
}

// TestTheEndIsThatOfTheClientsVersion has a client whose version 1 has ended, while the rollover is about version 2,
// which ends later.
func TestTheEndIsThatOfTheClientsVersion(t *testing.T) {
	vault(t, map[string]any{
		"list rollovers": object{"keys": []string{"acme"}, "health": object{"on_track": 1}}, "keys/acme": object{"name": "acme", "role": "partner"},
		"rollovers/acme": leavingAnswer("on_track", "missing", -day, object{"from": 2, "to": 3, "deadline": ago(-5 * day)}),
	})
	try(t, "keys -left-behind").prints(time.Now().Add(-day).UTC().Format(time.DateOnly))
}

// TestClientsOfEachOldVersionAreNamed has a client on version 2, while the rollover is about version 1, whose clients
// were refused and have changed since.
func TestClientsOfEachOldVersionAreNamed(t *testing.T) {
	vault(t, map[string]any{
		"list rollovers": object{"keys": []string{"acme"}, "health": object{"failed": 1}, "key_info": object{"acme": object{"health": "failed"}}}, "keys/acme": object{"name": "acme", "role": "partner"},
		"rollovers/acme": leavingAnswer("failed", "safe", -time.Hour, object{"to": 3, "laggards": []any{}, "versions": []any{
			object{"from": 2, "health": "on_track", "deadline": ago(-day), "laggards": []any{object{"source": "eu"}}}, object{"from": 1, "health": "failed", "laggards": []any{}}}}),
	})
	for line, want := range map[string]string{"keys -left-behind -all": " eu ", "watch -once -format=json": `"left":["eu"]`} {
		if code, out, errs := typed(line, ""); code != exitOK || !strings.Contains(strings.ReplaceAll(out, "\n", " "), want) {
			t.Errorf("%s: exit %d\n%s%s", line, code, out, errs)
		}
	}
}

// TestAClientThatWillBeRefusedIsLeftBehind checks that the list has a client that was not seen since the end of
// its version, although the health recorded for the rollover is good. doctor names it, too.
func TestAClientThatWillBeRefusedIsLeftBehind(t *testing.T) {
	vault(t, map[string]any{
		"list rollovers": object{"keys": []string{"quiet"}, "health": object{"on_track": 1}}, "keys/quiet": object{"name": "quiet", "role": "partner"},
		"rollovers/quiet": leavingAnswer("on_track", "missing", -time.Hour, nil),
	})
	try(t, "keys -left-behind").exits(exitOK).prints("\nquiet ")
}
