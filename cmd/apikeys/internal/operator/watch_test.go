// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/picture"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// atNoon is the present time in tests that draw.
var atNoon = time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)

func before(d time.Duration) string { return atNoon.Add(-d).Format(time.RFC3339) }

// rollovers returns the answers of a Vault with two rollovers: that of beta is at risk,
// and in that of acme all clients have moved.
func rollovers() map[string]any {
	key := func() object {
		return object{"versions": []any{
			object{"version": 2, "state": "active", "created_time": before(6 * time.Hour), "activated_time": before(6 * time.Hour), "use_count": 7, "last_used_time": before(time.Minute)},
			object{"version": 1, "state": "retiring", "created_time": before(90 * day), "activated_time": before(90 * day), "superseded_by": 2,
				"accepted_until": before(-2 * time.Hour), "use_count": 1204, "last_used_time": before(3 * time.Second)},
		}}
	}
	left := []any{object{"source": "eu-west", "last_used_time": before(3 * time.Second)}, object{"instance": "eu-west/pod-7"}}
	return map[string]any{
		"list rollovers": object{"keys": []string{"acme", "beta"}},
		"rollovers/beta": object{"from": 1, "to": 2, "health": "at_risk", "traffic_moved": 0.17, "deadline": before(-2 * time.Hour), "laggards": left, "evidence": []string{"1 of 2 sources has moved"},
			"clients": "late", "help": "extend", "extend_period": 26 * 3600, "help_version": 1, "help_deadline": before(-2 * time.Hour),
			"versions": []any{object{"from": 1, "health": "at_risk", "laggards": left}}},
		"rollovers/acme": object{"from": 1, "to": 2, "health": "on_track", "clients": "safe", "help": "none", "traffic_moved": 1, "deadline": before(-2 * time.Hour), "laggards": []any{}},
		"keys/acme":      key(), "keys/beta": key(),
	}
}

// watching returns a run of the watch command at noon that writes to out.
func watching(t *testing.T, out *strings.Builder) *watch {
	t.Helper()
	client, err := vaultclient.New(vaultclient.Config{ShowReasons: true})
	must(t, err)
	s := &session{Console: &console.Console{Out: out, Err: out, Format: console.Table, Now: func() time.Time { return atNoon }}, engine: engine.New(client), commands: advice.Commands{Mount: "apikeys"}}
	return &watch{session: s, board: newBoard(s.engine, s.Now, nil)}
}

func TestTheFrameShowsTheWorstFirst(t *testing.T) {
	vault(t, rollovers())
	w := watching(t, &strings.Builder{})
	must(t, w.board.look(t.Context(), 5))
	lines, shown := w.frame(80, 24)
	want := `2 rollovers, 1 at risk.

beta: at risk, 17 % moved to version 2, version 1 ends in 2h, at 2026-01-05
14:00:00.
                -7h                      now       +2h   used
v1  retiring    ###=======================|--------       1204, last 3s ago
v2  active         #######################|                  7, last 60s ago
Still on version 1: eu-west (3s ago), instance eu-west/pod-7.
A client of beta used version 1 last and will be refused when that ends (1 of 2
sources has moved). This accepts the old one for another 26h, so that the client
can switch.
    vault write apikeys/extend/beta version=1 overlap_period=26h

acme: on track, 100 % moved`
	if got := strings.Join(lines, "\n"); shown != 2 || !strings.HasPrefix(got, want) {
		t.Errorf("%d rollovers are shown:\n%s\nwant\n%s", shown, got, want)
	}
}

// TestWatchSaysThatASourceHasNoName checks that people read that it is unnamed, and
// programs get the engine's name for it.
func TestWatchSaysThatASourceHasNoName(t *testing.T) {
	answers := rollovers()
	left := []any{object{"source": "default"}, object{"instance": "default"}}
	answers["rollovers/beta"] = object{"from": 1, "to": 2, "health": "at_risk", "laggards": left, "versions": []any{object{"from": 1, "health": "at_risk", "laggards": left}},
		"evidence": []string{"not known to have moved: default"}}
	answers["identify"] = object{"name": "beta", "code": "VALID", "help": "none"}
	vault(t, answers)
	for line, says := range map[string][]string{
		"why beta":                      {"not known to have moved: unnamed source)."},
		"watch beta -once":              {"Still on version 1: unnamed source, unnamed instance.", "not known to have moved: unnamed source)."},
		"watch beta -once -format=json": {`"left":["default","instance default"]`},
		"doctor":                        {"not known to have moved: unnamed source)."},
		"doctor -format=json":           {"not known to have moved: default)."},
	} {
		try(t, line).prints(says...)
	}
	change := Change{State: underWay, Health: "at_risk", Left: []string{"default", "eu-west"}}
	if line := change.line(); !strings.HasSuffix(line, "; left: unnamed source, eu-west") {
		t.Error(line)
	}
}

// TestWatchNamesTheNetworksOfAllOldVersions checks this while two old versions are accepted.
func TestWatchNamesTheNetworksOfAllOldVersions(t *testing.T) {
	answers := rollovers()
	behind := func(network string, ago time.Duration) []any {
		return []any{object{"source": "eu", "networks": []any{object{"network": network, "last_used_time": before(ago)}}}}
	}
	acme := object{"from": 1, "to": 3, "health": "on_track", "clients": "safe", "help": "none", "laggards": behind("192.0.2.0/24", time.Hour), "versions": []any{
		object{"from": 2, "health": "on_track", "laggards": behind("203.0.113.0/24", 2*time.Hour)}, object{"from": 1, "health": "on_track", "laggards": behind("192.0.2.0/24", time.Hour)},
	}}
	answers["rollovers/acme"] = acme
	says := func() string {
		vault(t, answers)
		w := watching(t, &strings.Builder{})
		w.board = newBoard(w.engine, w.Now, []string{"acme"})
		must(t, w.board.look(t.Context(), 5))
		lines, _ := w.frame(200, 40)
		return strings.Join(lines, "\n")
	}
	if got := says(); strings.Contains(got, "the old key") { // the new one is pending
		t.Error(got)
	}
	acme["deadline"] = before(-time.Hour)
	if got := says(); !strings.Contains(got, "192.0.2.0/24 used the old key last at 11:00; 203.0.113.0/24 last at 10:00.") {
		t.Error(got)
	}
}

// TestTheFrameFitsAnyTerminal checks that no line is too long, and that the last one
// counts the rollovers without room, even with 20 columns and 5 lines.
func TestTheFrameFitsAnyTerminal(t *testing.T) {
	vault(t, rollovers())
	w := watching(t, &strings.Builder{})
	must(t, w.board.look(t.Context(), 5))
	for _, size := range [][2]int{{20, 5}, {20, 40}, {40, 12}, {200, 60}} {
		lines, shown := w.frame(size[0], size[1])
		if shown == 0 || shown < 2 && size[1] == 60 {
			t.Errorf("%v: %d rollovers are shown", size, shown)
		}
		for _, line := range lines {
			if n := text.StringWidth(line); n > size[0] {
				t.Errorf("%v: %q has %d columns", size, line, n)
			}
		}
		if shown < 2 && !strings.Contains(lines[len(lines)-1], "1 more") {
			t.Errorf("%v: nothing says that there are more:\n%s", size, strings.Join(lines, "\n"))
		}
	}
}

// TestALineTellsEachChangeOnce follows two rollovers until one ends and the key of the
// other is deleted.
func TestALineTellsEachChangeOnce(t *testing.T) {
	answers := rollovers()
	vault(t, answers)
	var out strings.Builder
	w := watching(t, &out)
	says := func(want ...string) {
		t.Helper()
		out.Reset()
		must(t, w.board.look(t.Context(), 5))
		must(t, w.tell())
		got := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	says("2026-01-05 12:00:00 acme: on track, 100 % moved to version 2, version 1 ends in 2h, at 2026-01-05 14:00:00",
		"2026-01-05 12:00:00 beta: at risk, 17 % moved to version 2, version 1 ends in 2h, at 2026-01-05 14:00:00; left: eu-west, instance eu-west/pod-7")
	beta, _ := answers["rollovers/beta"].(object)
	beta["traffic_moved"] = 0.18 // traffic alone is no change
	says("")
	beta["laggards"], beta["health"] = []any{}, "on_track"
	says("2026-01-05 12:00:00 beta: on track, 18 % moved to version 2, version 1 ends in 2h, at 2026-01-05 14:00:00")
	answers["list rollovers"] = object{"keys": []string{}}
	delete(answers, "rollovers/acme")
	delete(answers, "rollovers/beta")
	delete(answers, "keys/beta")
	says("2026-01-05 12:00:00 acme: no rollover under way", "2026-01-05 12:00:00 beta: deleted")
	says("")
}

// TestWatchOnce checks the output of -once in each format, and its errors.
func TestWatchOnce(t *testing.T) {
	answers := rollovers()
	answers["inventory"] = object{"keys": []any{object{"name": "acme", "custom_metadata": object{"contact": "ops@acme.example"}}}}
	vault(t, answers)
	for line, tt := range map[string]struct {
		code int
		says string
	}{
		"watch -once ops@acme":     {0, "The key of ops@acme is acme."},
		"watch -once":              {0, "beta: at risk"},
		"watch acme -once":         {0, "No client is known to use version 1 still."},
		"watch -once nobody acme":  {2, "there is no key nobody"},
		"watch nobody":             {2, "there is no key nobody"},
		"watch -once -format=json": {0, `"left":["eu-west","instance eu-west/pod-7"]`},
		"watch -once -format=yaml": {0, "---\naccepted: false\n"},
	} {
		try(t, line).exits(tt.code).says(tt.says)
	}
	_, out, _ := typed("watch -once -format=json", "")
	for line := range strings.Lines(out) {
		if err := json.Unmarshal([]byte(line), &Change{}); err != nil {
			t.Errorf("%v: %s", err, line)
		}
	}
	delete(answers, "rollovers/acme")
	try(t, "watch acme -once").printsFirst("No rollover is under way.")
	answers["list rollovers"] = http.StatusForbidden
	try(t, "watch").exits(exitFailed).warns("your token may not read apikeys/rollovers")
}

// TestManyRolloversAreNotReadOneByOne counts the requests for 3000 rollovers.
func TestManyRolloversAreNotReadOneByOne(t *testing.T) {
	answers := rollovers()
	names := make([]string, 3000)
	for i := range names {
		names[i] = fmt.Sprintf("client-%04d", i)
		answers["rollovers/"+names[i]] = answers["rollovers/acme"]
		answers["keys/"+names[i]] = answers["keys/acme"]
	}
	answers["rollovers/client-2718"] = answers["rollovers/beta"]
	answers["list rollovers"] = object{
		"keys": append([]string{"client-2718"}, slices.Delete(names, 2718, 2719)...), "health": object{"at_risk": 1, "on_track": 2999},
		"key_info": object{"client-2718": object{"health": "at_risk", "deadline": before(-2 * time.Hour)}, "client-0000": object{"health": "on_track"}},
	}
	asked := vault(t, answers)
	w := watching(t, &strings.Builder{})
	for range 3 {
		must(t, w.board.look(t.Context(), 3))
	}
	if n := asked.Load(); n > 30 {
		t.Errorf("3 looks took %d requests", n)
	}
	if lines, _ := w.frame(80, 24); !strings.Contains(strings.Join(lines, "\n"), "3000 rollovers, 1 at risk.\n\nclient-2718: at risk") {
		t.Errorf("the worst is not on top:\n%s", strings.Join(lines, "\n"))
	}
}

// TestAVaultThatGoesAwayIsWaitedFor checks that watch waits until Vault answers again, and
// meanwhile shows the last answers.
func TestAVaultThatGoesAwayIsWaitedFor(t *testing.T) {
	answers := rollovers()
	vault(t, answers)
	var out strings.Builder
	w := watching(t, &out)
	must(t, w.heard(w.board.look(t.Context(), 5)))
	answers["list rollovers"] = http.StatusServiceUnavailable
	must(t, w.heard(w.board.look(t.Context(), 5)))
	if lines, shown := w.frame(80, 24); shown != 2 || !strings.Contains(strings.Join(lines, "\n"), "Vault has not answered for 0s") {
		t.Errorf("%d are shown:\n%s", shown, strings.Join(lines, "\n"))
	}
	answers["list rollovers"] = object{"keys": []string{"acme"}}
	must(t, w.heard(w.board.look(t.Context(), 5)))
	if want := "Vault does not answer"; !strings.Contains(out.String(), want) || !strings.HasSuffix(out.String(), "Vault answers again.\n") {
		t.Errorf("it says %q", out.String())
	}
}

// TestTheBarOfAVersionThatWasBroughtBack checks that the bar of a version shows that it
// was the current one twice, if the key was rolled back to it.
func TestTheBarOfAVersionThatWasBroughtBack(t *testing.T) {
	at := func(hours int) time.Time { return atNoon.Add(time.Duration(hours-10) * time.Hour) }
	versions := []engine.Version{ // 1, 2, then 1 again
		{Number: 2, State: "retiring", Created: at(3), Activated: at(3), SupersededBy: 1},
		{Number: 1, State: "active", Created: at(1), Activated: at(5)},
	}
	want := map[int][]picture.Change{
		1: {{At: at(1), State: "active"}, {At: at(3), State: "retiring"}, {At: at(5), State: "active"}},
		2: {{At: at(3), State: "active"}, {At: at(5), State: "retiring"}},
	}
	for i := range versions {
		v := &versions[i]
		if got := engine.PastOf(v, versions); !slices.Equal(got, want[v.Number]) {
			t.Errorf("version %d: %v, want %v", v.Number, got, want[v.Number])
		}
	}
	known := want[2]
	if got := remember(known, []picture.Change{{At: at(3), State: "active"}}, at(7)); !slices.Equal(got, append(known, picture.Change{At: at(7), State: "active"})) {
		t.Errorf("brought back: %v", got)
	}
	if got := remember(known, known, at(7)); !slices.Equal(got, known) {
		t.Errorf("nothing new: %v", got)
	}
}
