// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestWarningsReachVaultsLog causes a warning that the page on running the engine
// names, and looks for it in the log of a server with the default log level.
func TestWarningsReachVaultsLog(t *testing.T) {
	t.Parallel()
	const warning = "a job has finished with failures"
	page, err := os.ReadFile("../docs/how-to/install-production.md")
	if err != nil || !strings.Contains(string(page), "`"+warning+"`") {
		t.Fatalf("the page does not name the warning: %v", err)
	}
	srv := withEngine(t, harness.StartDev(t, harness.Options{LogLevel: "info"}))
	m := enable(t, srv, "apikeys")
	m.role("trading", "overlap_period", "1h")
	m.key("pending", "trading")
	m.rotate("pending", "activation_delay", "1h") // so the job cannot rotate it
	m.write("roles/trading/rotate", nil)
	eventually(t, 30*time.Second, func() error {
		for line := range strings.Lines(srv.Log()) {
			if strings.Contains(line, warning) {
				if !strings.Contains(line, "[WARN]") || !strings.Contains(line, "role=trading") || !strings.Contains(line, "failed=1") {
					t.Errorf("the warning is logged as %q", line)
				}
				return nil
			}
		}
		return fmt.Errorf("the log has no %q", warning)
	})
	if log := srv.Log(); strings.Contains(log, "[DEBUG]") || strings.Contains(log, `"@level"`) {
		t.Error("the log has more than it should at info")
	}
}

// TestAPluginEndsWithItsServer kills a server whose mounts share one plugin process.
// The process must then end by itself.
func TestAPluginEndsWithItsServer(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	first, second := enable(t, srv, "apikeys"), enable(t, srv, "more")
	before := pluginPIDs(t, srv)
	if len(before) != 1 {
		t.Fatalf("%d plugin processes, want one for both mounts", len(before))
	}
	first.cli("secrets", "disable", "apikeys")
	second.role("trading")
	second.key("acme", "trading")
	time.Sleep(3 * time.Second) // long enough for a plugin to end that takes its server for dead
	if now := pluginPIDs(t, srv); len(now) != 1 || now[0] != before[0] {
		t.Fatalf("the plugin process of a living server was %v and is %v", before, now)
	}

	srv.KillAlone(t)
	becomes(t, 15*time.Second, "the number of plugin processes without a server", 0, func() int { return len(pluginPIDs(t, srv)) })
}

// TestAKilledPluginMakesNoSecondVersion kills the plugin while it rotates a key, a
// little later each time, so that some rotations are stored but not answered. Vault
// repeats most of these requests, and answers the others with an error. Which it does
// depends on a race between its connections.
func TestAKilledPluginMakesNoSecondVersion(t *testing.T) {
	t.Parallel()
	m := enable(t, ownRaft(t), "apikeys")
	m.role("trading", "overlap_period", "1h")
	m.key("acme", "trading")
	began := time.Now()
	m.rotate("acme")
	usual := time.Since(began)
	const tries = 15
	current, answered := 2, 0
	for i := 0; i < tries || answered == 0 && i < 10*tries; i++ {
		pids := pluginPIDs(t, m.srv)
		killed := make(chan struct{})
		go func() {
			defer close(killed)
			time.Sleep(usual * time.Duration(i%tries) / tries)
			for _, pid := range pids {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}()
		a := m.call(http.MethodPost, "rotate/acme", fields("overlap_period", 0))
		<-killed
		var now keyInfo
		eventually(t, 30*time.Second, func() (err error) { now, err = m.tryInfo("acme"); return err })
		switch {
		case !a.ok():
			if a.status != http.StatusInternalServerError || now.CurrentVersion > current+1 {
				t.Errorf("kill %d: answered %d %v, and version %d became %d", i+1, a.status, a.errs, current, now.CurrentVersion)
			}
		case now.CurrentVersion != current+1 || a.data["version"] != float64(current+1):
			t.Errorf("kill %d: version %d became %d, and %v was answered", i+1, current, now.CurrentVersion, a.data["version"])
		default:
			answered++
			apiKey, _ := a.data["api_key"].(string)
			m.accepts(apiKey)
		}
		current = now.CurrentVersion
	}
	if answered == 0 {
		t.Error("no rotation was answered")
	}
	t.Logf("%d rotations were answered", answered)
}
