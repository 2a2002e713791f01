// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// pair is a key in mid-overlap: both versions have to stay accepted, and the
// deadline of the old one may not move, whatever happens to the server.
type pair struct {
	m        *mount
	name     string
	old      string
	current  string
	deadline time.Time
}

// midOverlap makes the key "acme" of the role "trading", and rotates it.
func midOverlap(m *mount) pair {
	m.t.Helper()
	p := pair{m: m, name: "acme"}
	p.old = m.key(p.name, "trading")
	p.current = m.rotate(p.name)
	p.deadline = m.accepts(p.old).AcceptedUntil
	return p
}

// holdsAfter checks the pair, once the server serves the mount again.
func (p *pair) holdsAfter(what string) {
	p.m.t.Helper()
	eventually(p.m.t, 30*time.Second, func() error {
		_, err := p.m.tryVerify(p.current)
		return err
	})
	for _, apiKey := range []string{p.old, p.current} {
		if v := p.m.verify(apiKey); !v.Valid {
			p.m.t.Fatalf("after %s version %d of %s is %s", what, v.Version, p.name, v.Code)
		}
	}
	if got := p.m.verify(p.old).AcceptedUntil; !got.Equal(p.deadline) {
		p.m.t.Fatalf("after %s the deadline of %s moved from %s to %s", what, p.name, p.deadline, got)
	}
	if creds := p.m.read("static-creds/" + p.name); creds["api_key"] != p.current {
		p.m.t.Fatalf("after %s static-creds answers version %v of %s", what, creds["version"], p.name)
	}
}

// rotates makes the current version of the pair its old one.
func (p *pair) rotates() {
	p.m.t.Helper()
	p.old, p.current = p.current, p.m.rotate(p.name, "force", true)
	p.deadline = p.m.accepts(p.old).AcceptedUntil
}

// TestKeysOutliveEveryKindOfRestart also checks that each start of the plugin begins a new epoch
// of the feed, however the one before ended.
func TestKeysOutliveEveryKindOfRestart(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	m := enable(t, srv, "apikeys")
	m.role("trading", "overlap_period", "1h")
	p := midOverlap(m)
	short := m.key("short", "trading")
	m.rotate("short", "overlap_period", "1s")
	poll := func(last map[string]any) map[string]any {
		return m.read(fmt.Sprintf("sync?verifier=eu-1&boot=e2e&epoch=%v&seq=%v", last["epoch"], last["seq"]))
	}
	feed := m.read("sync")

	for _, restart := range []struct {
		what string
		do   func()
	}{
		{"seal and unseal", func() {
			srv.Seal(t)
			if _, err := m.tryVerify(p.current); err == nil {
				t.Error("a sealed server verifies")
			}
			srv.Unseal(t)
		}},
		{"a restart", func() { srv.Restart(t) }},
		{"a power cut", func() { srv.Kill(t); srv.Start(t); srv.Unseal(t) }},
		{"the kill of the plugin", func() { killPlugin(t, srv) }},
		{"a reload", func() { srv.ReloadPlugin(t, harness.PluginName) }},
	} {
		restart.do()
		p.holdsAfter(restart.what)
		p.rotates()
		p.holdsAfter("a rotation after " + restart.what)
		next := poll(feed)
		if next["reset"] != true || next["epoch"] == feed["epoch"] {
			t.Errorf("after %s the feed answers %v, and before it %v", restart.what, next, feed)
		}
		feed = next
	}
	poll(feed)
	if v := m.read("verifiers/eu-1"); v["live"] != true || v["boot"] != "e2e" || v["epoch"] != feed["epoch"] || v["behind"] != 0.0 {
		t.Errorf("the verifier is %v", v)
	}
	if m.write("sweep", nil)["suspended"] != false {
		t.Error("nothing runs by itself after a reload")
	}
	// A version whose overlap ended meanwhile is refused.
	m.rejects("RETIRED", short)
}

// killPlugin kills the plugin processes of a server as a crash would.
func killPlugin(t testing.TB, srv *harness.Server) {
	t.Helper()
	pids := pluginPIDs(t, srv)
	if len(pids) == 0 {
		t.Fatal("the server runs no plugin process")
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatalf("kill the plugin: %v", err)
		}
	}
	eventually(t, 10*time.Second, func() error {
		for _, pid := range pids {
			for _, left := range pluginPIDs(t, srv) {
				if left == pid {
					return fmt.Errorf("process %d still runs", pid)
				}
			}
		}
		return nil
	})
}

// pluginPIDs finds the processes that run from the server's plugin directory,
// which no other server shares.
func pluginPIDs(t testing.TB, srv *harness.Server) []int {
	t.Helper()
	out, err := exec.Command("ps", "-axww", "-o", "pid=,stat=,command=").Output()
	if err != nil {
		t.Fatalf("ps: %v", err)
	}
	var pids []int
	for line := range bytes.Lines(out) {
		f := strings.Fields(string(line))
		if len(f) < 3 || strings.HasPrefix(f[1], "Z") || !strings.HasPrefix(f[2], srv.PluginDir+"/") {
			continue
		}
		pid, err := strconv.Atoi(f[0])
		if err != nil {
			t.Fatalf("ps: %v", err)
		}
		pids = append(pids, pid)
	}
	return pids
}

func TestKeysOutliveAnUpgradeInPlaceAndADowngrade(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	m := enable(t, srv, "apikeys")
	m.role("trading", "overlap_period", "1h", "ttl", "1h")
	p := midOverlap(m)
	lease := m.call("GET", "creds/trading", nil)
	leased, _ := lease.data["api_key"].(string)
	runs := func(version string) {
		t.Helper()
		becomes(t, 30*time.Second, "the version that answers", version, func() string { return fmt.Sprint(m.read("info")["version"]) })
	}

	runs(pluginVersion)
	next := harness.Plugin(t, harness.PluginOptions{Version: "v0.2.0", Commit: "e2e"})
	srv.RegisterPlugin(t, harness.PluginName, next.Version, next.Path, next.SHA256)
	srv.UpgradeEngine(t, "apikeys", next.Version)
	runs("v0.2.0")
	p.holdsAfter("an upgrade")
	p.rotates()

	srv.UpgradeEngine(t, "apikeys", pluginVersion)
	runs(pluginVersion)
	p.holdsAfter("a downgrade")
	m.accepts(leased)
	if err := srv.Client.Sys().Revoke(lease.lease); err != nil {
		t.Errorf("revoke a lease from before the upgrade: %v", err)
	}
	m.rejects("REVOKED", leased)
}

func TestNamedKeyOutlivesTheTokenOfItsMaker(t *testing.T) {
	t.Parallel()
	m := onRaft(t)
	m.role("trading")
	m.srv.Policy(t, m.path, fmt.Sprintf(`path "%s/*" { capabilities = ["create", "read", "update"] }`, m.path))
	maker := newToken(t, m.srv, api.TokenCreateRequest{Policies: []string{m.path}, TTL: "1h"})
	apiKey := m.as(maker.ClientToken).key("acme", "trading")
	must(t, m.srv.Client.Auth().Token().RevokeTree(maker.ClientToken))
	becomes(t, 10*time.Second, "the status with the token", 403, func() int { return m.as(maker.ClientToken).call("GET", "keys/acme", nil).status })
	m.accepts(apiKey)
	if m.read("static-creds/acme")["api_key"] != apiKey {
		t.Error("static-creds answers another key")
	}
}

// TestALeaderWithoutThePluginNeedsMoreThanAReload follows "The new leader has no plugin" of
// the installation page.
func TestALeaderWithoutThePluginNeedsMoreThanAReload(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	m := enable(t, srv, "apikeys")
	m.role("trading")
	apiKey := m.key("acme", "trading")
	file := filepath.Join(srv.PluginDir, harness.PluginName+"-"+pluginVersion)

	srv.Stop(t)
	must(t, os.Rename(file, file+".away"))
	srv.Start(t)
	srv.Unseal(t)
	if a := m.call(http.MethodGet, "info", nil); a.ok() || !strings.Contains(srv.Log(), "failed to create mount entry") {
		t.Errorf("without the plugin's file, info answers %d %v", a.status, a.errs)
	}
	must(t, os.Rename(file+".away", file))
	srv.ReloadPlugin(t, harness.PluginName)
	m.accepts(apiKey)
	revocation := fields("all", true, "force", true)
	if a := m.call(http.MethodPost, "revoke/acme", revocation); a.ok() || !strings.Contains(a.text, "cannot write to storage during setup") {
		t.Errorf("after a reload a key is revoked with %d %v: the page says that it cannot be", a.status, a.errs)
	}
	if m.read("info")["read_only"] != true {
		t.Error("info does not say that nothing can be stored")
	}
	must(t, srv.Client.Sys().StepDown())
	eventually(t, time.Minute, func() error {
		if a := m.call(http.MethodPost, "revoke/acme", revocation); !a.ok() {
			return fmt.Errorf("revoke after step-down: %d %v", a.status, a.errs)
		}
		return nil
	})
	m.rejects("REVOKED", apiKey)
	if m.read("info")["read_only"] != false {
		t.Error("info says that nothing can be stored, and it can")
	}
}

// TestTheInstallerCanRemoveAll runs the commands of "Uninstall" on the installation page
// with the policy that the page names.
func TestTheInstallerCanRemoveAll(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	m := enable(t, srv, "apikeys")
	m.role("trading")
	m.key("acme", "trading")
	for name, file := range map[string]string{
		"installer": "installer", "operator": "operator", "api": "api-server", "rotator": "rotator", "viewer": "viewer", "verifier": "verifier", "acme": "client",
	} {
		srv.Policy(t, "apikeys-"+name, policy(t, file))
	}
	page := harness.ReadFile(t, "..", "docs", "how-to", "install-production.md")
	_, removal, _ := strings.Cut(page, "\n## Uninstall\n")
	_, removal, _ = strings.Cut(removal, "```shell\n")
	removal, _, _ = strings.Cut(removal, "```")
	const versions = "v0.3.0-dev v0.3.0-dev.2"
	if !strings.Contains(removal, versions) {
		t.Fatalf("these commands are not the removal:\n%s", removal)
	}
	shell := srv.Command(srv.Token(t, "apikeys-installer"))
	shell.Args = []string{"bash", "-e", "-c", "vault() { " + shell.Path + ` "$@"; }` + "\n" + strings.Replace(removal, versions, pluginVersion, 1)}
	shell.Path, shell.Env = "/bin/bash", append(shell.Env, "PLUGIN_DIR="+srv.PluginDir)
	if out, err := shell.CombinedOutput(); err != nil || strings.Contains(string(out), "permission denied") {
		t.Errorf("the removal: %v\n%s", err, out)
	}
	policies, err := srv.Client.Sys().ListPolicies()
	if left := strings.Join(policies, " "); err != nil || strings.Contains(left, "apikeys-") {
		t.Errorf("these policies are left: %s, %v", left, err)
	}
}
