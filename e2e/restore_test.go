// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// changesAfterASnapshot are what happens to keys, each of which has the versions 1 and 2 in the snapshot. Every tenth key is imported.
var changesAfterASnapshot = [][]struct {
	method, path string
	body         map[string]any
}{
	{},
	{{"POST", "rotate/", fields("force", true)}},
	{{"POST", "rotate/", fields("overlap_period", 0, "force", true)}},
	{{"POST", "retire/", fields("version", 1, "force", true)}},
	{{"POST", "rollback/", fields("revoke_newer", true, "force", true)}},
	{{"POST", "revoke/", fields("version", 2, "rotate", true)}},
	{{"POST", "incidents/", fields("mode", "replace")}},
	{{"POST", "incidents/", fields("mode", "end")}, {"DELETE", "keys/", nil}},
	{{"POST", "keys/", fields("enabled", false)}},
	{{"POST", "keys/", fields("scopes", "read")}},
	{{"POST", "keys/", fields("bound_cidrs", "10.0.0.0/8")}},
	{{"POST", "keys/", fields("expire_time", "2020-01-01T00:00:00Z")}},
	{{"DELETE", "keys/", nil}, {"POST", "keys/", fields("role", "partner")}},
}

// TestARestoredSnapshotIsRepaired lets keys live through every kind of change after a snapshot, while their clients use them. The
// storage is then lost, and the snapshot restored on a new server, which at first counts as a copy. RESTORE_KEYS sets the number of keys.
func TestARestoredSnapshotIsRepaired(t *testing.T) {
	t.Parallel()
	n := harness.EnvNumber(t, "RESTORE_KEYS", 20, 200)
	m := enable(t, withEngine(t, harness.StartRaft(t, harness.Options{Env: []string{"APIKEYS_SITE=prod"}, Patience: 5})), "apikeys")
	m.write("config", fields("site", "prod"))
	m.role("partner", "scopes", "read,write", "overlap_period", "24h", "max_accepted_versions", 4)
	m.role("stopped", "scopes", "write")
	m.role("auto", "rotation_period", "2s", "overlap_period", 0, "rotation_jitter", 0)
	tokens := []string{m.key("stopped", "stopped")}
	var mu sync.Mutex
	keep := func(token any) {
		mu.Lock()
		defer mu.Unlock()
		if text, ok := token.(string); ok {
			tokens = append(tokens, text)
		}
	}
	forEach := func(do func(i int, name string)) {
		var all sync.WaitGroup
		for worker := range 8 {
			all.Go(func() {
				for i := worker; i < n; i += 8 {
					do(i, fmt.Sprint("customer-", i))
				}
			})
		}
		all.Wait()
	}
	write := func(method, path string, body map[string]any) {
		if a, err := m.send(method, "apikeys/"+path, body); err != nil || !a.ok() {
			t.Errorf("%s %s: %v, %v", method, path, a, err)
		} else {
			keep(a.data["api_key"])
		}
	}
	began := time.Now()
	forEach(func(i int, name string) {
		key := fields("role", "partner")
		if i%10 == 0 {
			key["import_key"] = legacyToken()
			keep(key["import_key"])
		}
		write(http.MethodPost, "keys/"+name, key)
		write(http.MethodPost, "rotate/"+name, fields())
	})
	creation := time.Since(began)
	m.key("due", "auto")
	hooked := startReceiver(t, func(message, int) int { return http.StatusServiceUnavailable })
	hooked.hook(m, "customer", "keys", "stopped")
	m.write("keys/stopped", fields("custom_metadata", "plan=pro")) // its event waits in the snapshot
	m.write("sweep", nil)
	var snapshot bytes.Buffer
	if err := m.srv.Client.Sys().RaftSnapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	m.write("roles/auto", fields("disable_automated_rotation", true))

	dir := harness.NewDir(t)
	file := filepath.Join(dir, "export.jsonl")
	follow := func(on *harness.Server, token string) *harness.Program {
		return harness.StartProgram(t, harness.ProgramOptions{
			Bin: harness.Apikeys(t), Args: []string{"export", "-follow", file}, Dir: dir, Env: []string{"VAULT_ADDR=" + on.Addr, "VAULT_TOKEN=" + token},
			Ready: func() error { return nil },
		})
	}
	says := func(p *harness.Program, text string) {
		t.Helper()
		eventually(t, time.Minute+time.Duration(n)*20*time.Millisecond, func() error {
			if !strings.Contains(p.Log(), text) {
				return fmt.Errorf("export does not say %q:\n%s", text, p.Log())
			}
			return nil
		})
	}
	follower := follow(m.srv, newToken(t, m.srv, api.TokenCreateRequest{Policies: []string{writePolicy(t, m, "export", policy(t, "export"))}}).ClientToken)
	says(follower, "is current")
	m.write("roles/stopped", fields("enabled", false))
	forEach(func(i int, name string) {
		mu.Lock()
		used := tokens[i]
		mu.Unlock()
		write(http.MethodPost, "verify", fields("api_key", used))
		for _, change := range changesAfterASnapshot[i%len(changesAfterASnapshot)] {
			body := change.body
			if change.path == "incidents/" {
				body = fields("keys", name, "mode", body["mode"])
			}
			write(change.method, change.path+name, body)
		}
	})
	keep(m.key("last", "partner"))
	verdicts := func() []string {
		codes := make([]string, len(tokens))
		forEach(func(i int, _ string) {
			for ; i < len(tokens); i += n {
				codes[i] = m.verify(tokens[i], "scopes", "write", "source_ip", "192.0.2.1").Code
			}
		})
		return codes
	}
	before := verdicts()
	eventually(t, time.Minute, func() error {
		if text, err := os.ReadFile(file); err != nil || !bytes.Contains(text, []byte(`"name":"last"`)) || !bytes.Contains(text, []byte(`"incidents/customer-6"`)) {
			return fmt.Errorf("the export lacks the last key, or an incident: %w", err)
		}
		return nil
	})
	if m.read("info")["export_followed_time"] == nil || strings.Contains(follower.Log(), "not updated") {
		t.Errorf("the engine does not know that an export follows it, or that fails:\n%s", follower.Log())
	}
	follower.Signal(t, syscall.SIGTERM)
	follower.Wait(t, 30*time.Second)
	exported, err := os.ReadFile(file)
	if found := issued.FindIn(exported); err != nil || len(found) > 0 {
		t.Fatalf("the export has %v in clear: %v", found, err)
	}

	m.srv.Stop(t)
	sent := hooked.attempts()
	m = m.at(harness.RestoreOnNewServer(t, m.srv, &snapshot, harness.Options{Patience: 5}))
	rotated := m.read("keys/due")["current_version"]
	if code, out := people(t, m, "", "doctor"); code != 3 || !strings.Contains(out, "APIKEYS_SITE") {
		t.Errorf("doctor on a copy: exit %d\n%s", code, out)
	}
	m.refuses(http.StatusBadRequest, http.MethodPost, "sweep", nil, "counts as a copy")
	m.write("keys/stopped", fields("custom_metadata", "plan=free"))
	follower = follow(m.srv, m.token)
	says(follower, "is newer than the mount")
	follower.Signal(t, syscall.SIGTERM)

	began = time.Now()
	code, out := people(t, m, "", "restore", "-yes", file)
	t.Logf("%d keys: the export has %d bytes, and restore takes %s; creating and rotating them took %s",
		n, len(exported), time.Since(began).Round(100*time.Millisecond), creation.Round(100*time.Millisecond))
	if code != 3 || !strings.Contains(out, "incidents/customer-6 is lost") || strings.Contains(out, "may be refused") {
		t.Errorf("restore: exit %d\n%s", code, out)
	}
	for i, is := range verdicts() {
		if was := before[i]; (is == "VALID") != (was == "VALID") || was == "COMPROMISED" && is != was {
			t.Errorf("API key %d is %s, and was %s", i, is, was)
		}
	}
	if _, out := people(t, m, "", "restore", "-yes", file); !strings.Contains(out, "Nothing was changed") {
		t.Errorf("the second run:\n%s", out)
	}
	if now := m.read("keys/due")["current_version"]; hooked.attempts() != sent || now != rotated {
		t.Errorf("the copy has made %d requests to a webhook, and rotated from %v to %v", hooked.attempts()-sent, rotated, now)
	}
	m.write("config", fields("site", ""))
	m.write("sweep", nil)
	if m.read("keys/due")["current_version"] == rotated {
		t.Error("the key is not due, so the test shows nothing")
	}
}

// attempts returns the number of requests so far.
func (r *receiver) attempts() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, tries := range r.tries {
		n += tries
	}
	return n
}
