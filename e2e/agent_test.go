// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// agentSetup is a mount, and an AppRole that has only the policy client.hcl.
type agentSetup struct {
	*mount
	app  app
	dir  string
	sink string // HCL of the sink to which Agent writes its token, or empty
}

func agentOn(m *mount) agentSetup {
	m.t.Helper()
	hcl := strings.ReplaceAll(policy(m.t, "client"), "apikeys/", m.path+"/")
	return agentSetup{mount: m, app: newApp(m.t, m.srv, m.path+"-app", writePolicy(m.t, m, "client", hcl)), dir: m.t.TempDir()}
}

// start runs Vault Agent, which logs in with the AppRole. config is HCL that says what it renders.
func (s agentSetup) start(config string) *harness.Agent {
	s.t.Helper()
	return s.srv.StartAgent(s.t, fmt.Sprintf(`
auto_auth {
  method "approle" {
    mount_path = "auth/%s"
    config = {
      role_id_file_path                   = %q
      secret_id_file_path                 = %q
      remove_secret_id_file_after_reading = false
    }
  }
%s
}
%s`, s.app.mount, writeFile(s.t, s.dir, "role-id", s.app.roleID), writeFile(s.t, s.dir, "secret-id", s.app.secretID), s.sink, config))
}

// renderInto returns the HCL of a template that writes the key to file.
func (s agentSetup) renderInto(file string) string {
	return fmt.Sprintf(`
template {
  contents    = "{{ with secret \"%s/static-creds/acme\" }}{{ .Data.api_key }}{{ end }}"
  destination = %q
}`, s.path, file)
}

// supervise returns the HCL for a process that has the key in its environment and
// writes it to file. Agent restarts the process with each new key.
func (s agentSetup) supervise(file string) string {
	s.t.Helper()
	content := "#!/bin/sh\nprintf %s \"$ACME_KEY\" > \"$1.new\" && mv -f \"$1.new\" \"$1\"\nexec sleep 3600\n"
	return fmt.Sprintf(`
env_template "ACME_KEY" {
  contents             = "{{ with secret \"%s/static-creds/acme\" }}{{ .Data.api_key }}{{ end }}"
  error_on_missing_key = true
}
exec {
  command                   = ["/bin/sh", %q, %q]
  restart_on_secret_changes = "always"
  restart_stop_signal       = "SIGTERM"
}`, s.path, writeFile(s.t, s.dir, "app.sh", content), file)
}

// withAgents runs a test with an Agent that renders the key "acme" of a role with these fields, and with one
// that swaps the environment of a process. The client uses the key that they provide.
func withAgents(t *testing.T, role []any, test func(m *mount, c *client)) {
	t.Helper()
	for name, config := range map[string]func(agentSetup, string) string{"file": agentSetup.renderInto, "process": agentSetup.supervise} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := agentOn(onDev(t))
			s.role("agents", role...)
			s.key("acme", "agents")
			file := filepath.Join(s.dir, "key")
			agent := s.start(config(s, file))
			c := s.verifyUntilEnd(func() string {
				apiKey, _ := os.ReadFile(file) // empty if it is not rendered yet, or being replaced
				return string(apiKey)
			})
			c.changesOverTo(1, 30*time.Second)
			test(s.mount, c)
			if !agent.Running() {
				t.Error("Agent has ended")
			}
		})
	}
}

func TestAgentFollowsManualRotations(t *testing.T) {
	t.Parallel()
	// Agent reads the key again every 2 seconds, so it notices a new version well within the overlap.
	withAgents(t, []any{"overlap_period", "15s", "refresh_interval", "2s"}, func(m *mount, c *client) {
		for version := 2; version <= 3; version++ {
			m.rotate("acme")
			c.changesOverTo(version, 14*time.Second) // inside the overlap
		}
		m.write("rollback/acme", nil)
		c.changesOverTo(2, 14*time.Second)
	})
}

func TestAgentFollowsScheduledRotations(t *testing.T) {
	t.Parallel()
	// Every 20 seconds is the fastest that an overlap of five minutes and 16 accepted versions allow.
	role := []any{"rotation_period", "20s", "overlap_period", "5m", "refresh_interval", "2s", "max_accepted_versions", 16, "max_versions", 20}
	withAgents(t, role, func(m *mount, c *client) {
		var last transition
		harness.Eventually(m.t, 3*time.Minute, time.Second, func() error {
			m.write("sweep", nil) // it does at once what would wait for the next tick
			all := activations(m.history("acme"))
			if last = all[len(all)-1]; last.Version == 1 {
				return errors.New("not rotated yet")
			}
			return nil
		})
		if last.Actor != "periodic" {
			m.t.Errorf("version %d was made by %s", last.Version, last.Actor)
		}
		c.changesOverTo(last.Version, 30*time.Second)
	})
}

// client has a key verified all the time, as an API server would.
type client struct {
	t       testing.TB
	version atomic.Int64 // that was accepted last
}

// verifyUntilEnd starts a client that sends what key returns, unless that is empty. The test
// fails if the client is refused even once.
func (m *mount) verifyUntilEnd(key func() string) *client {
	c := &client{t: m.t}
	runUntilEnd(m.t, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(25 * time.Millisecond) {
			apiKey := key()
			if apiKey == "" {
				continue
			}
			v, err := m.tryVerify(apiKey, "source", "eu-1")
			if err != nil || !v.Valid {
				m.t.Errorf("a client that behaves was refused: %s of version %d, %v", v.Code, v.Version, err)
				break
			}
			c.version.Store(int64(v.Version))
		}
		return ctx.Err()
	})
	return c
}

// changesOverTo waits until the client is accepted with a version.
func (c *client) changesOverTo(version int, timeout time.Duration) {
	c.t.Helper()
	becomes(c.t, timeout, "the version of the client", int64(version), c.version.Load)
}
