// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/csv"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"go.yaml.in/yaml/v3"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestAViewerLearnsWhatHappenedToKeys reads report and why after a rollback, a deletion and other changes.
func TestAViewerLearnsWhatHappenedToKeys(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner", "overlap_period", "1h", "bound_cidrs", "10.0.0.0/8")
	m.key("back", "partner")
	made := time.Now()
	m.key("muller", "partner", "bound_cidrs", "10.1.0.0/16", "custom_metadata", map[string]any{"original_name": "Müller"})
	m.key("Muller", "partner")
	m.rotate("muller", "reason", "yearly")
	m.write("keys/muller", fields("enabled", false, "reason", "unpaid"))
	gone := m.key("gone", "partner")
	m.must(http.MethodDelete, "keys/gone", nil)
	m.rotate("back")
	time.Sleep(time.Until(made.Add(time.Second))) // responses have whole seconds
	m.write("rollback/back", nil)

	viewer := writePolicy(t, m, "viewer", strings.ReplaceAll(policy(t, "viewer"), "apikeys/", m.path+"/"))
	token := newToken(t, m.srv, api.TokenCreateRequest{Policies: []string{viewer}, TTL: "1h"}).ClientToken
	run := func(stdin string, args ...string) string {
		command := exec.CommandContext(t.Context(), harness.Apikeys(t), args...)
		command.Env, command.Stdin = []string{"VAULT_ADDR=" + m.srv.Addr, "VAULT_TOKEN=" + token}, strings.NewReader(stdin)
		out, _ := command.CombinedOutput() // it has the error
		return string(out)
	}
	at := "-mount=" + m.path
	for _, tt := range []struct{ out, want string }{
		{run(gone+"\n", "why", at, "-"), "The key gone of the role partner was deleted at"},
		{run("", "why", at, "gone"), "by token"},
		{run("", "why", at, "muller"), "This is about muller (Müller). Similar names: Muller."},
		{run("", "why", at, "Muller"), "Similar names: muller (Müller)."},
		{run("", "keys"), "Give the path of the engine: " + at},
	} {
		if !strings.Contains(tt.out, tt.want) {
			t.Errorf("no %q in\n%s", tt.want, tt.out)
		}
	}
	if out := run("", "keys", at, "-older=9d"); strings.Contains(out, "These are") || !strings.Contains(out, "none matches") {
		t.Errorf("without old keys: %s", out)
	}

	var report struct {
		Keys []struct{ Name, Since string }
	}
	must(t, yaml.Unmarshal([]byte(run("", "report", at, "-format=yaml")), &report))
	if back := report.Keys[1]; back.Since != m.read("keys/back")["created_time"] {
		t.Errorf("the rollback has changed the age: %+v", back)
	}

	text, marked := strings.CutPrefix(run("", "report", at, "-format=csv"), "\uFEFF")
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || !marked || len(rows) != 5 {
		t.Fatalf("with a byte-order mark: %v, %v\n%s", marked, err, text)
	}
	for column, want := range map[string]string{
		"Customer": "Müller", "Allowed addresses": "10.1.0.0/16, within 10.0.0.0/8", "Rotated by": "token", "Why rotated": "yearly", "Disabled by": "token", "Why disabled": "unpaid",
	} {
		if got := rows[4][slices.Index(rows[0], column)]; got != want {
			t.Errorf("%s is %q, want %q", column, got, want)
		}
	}
}

func TestHistoryTellsItAll(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading", "overlap_period", "1h")
	m.key("acme", "trading")
	m.rotate("acme", "activation_delay", "1h", "reason", "quarterly")
	m.write("promote/acme", nil)
	m.write("extend/acme", fields("overlap_period", "2h", "reason", "slow clients"))
	m.write("rollback/acme", fields("reason", "clients fail"))
	m.write("retire/acme", fields("force", true))
	m.write("revoke/acme", fields("version", 1, "compromised", true, "rotate", true, "reason", "leaked"))
	m.must(http.MethodPatch, "keys/acme", fields("enabled", false))

	var got []string
	for _, e := range m.history("acme") {
		if e.Actor == "" || e.Time.IsZero() || time.Since(e.Time) > 10*time.Minute {
			t.Errorf("without who or when: %+v", e)
		}
		line := e.Type
		if e.Version > 0 {
			line += fmt.Sprint(" ", e.Version)
		}
		if e.Reason != "" {
			line += " (" + e.Reason + ")"
		}
		got = append(got, line)
	}
	want := []string{
		"key.created", "version.created 1", "version.activated 1",
		"version.created 2 (quarterly)",
		"version.retiring 1", "version.activated 2",
		"overlap.extended 1 (slow clients)",
		"key.rolled_back 1 (clients fail)", "version.retiring 2 (clients fail)", "version.activated 1 (clients fail)",
		"version.retired 2", "rollover.completed 2",
		"version.compromised 1 (leaked)", "version.created 3 (leaked)", "version.activated 3 (leaked)",
		"key.updated",
	}
	if !slices.Equal(got, want) {
		t.Errorf("history:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
