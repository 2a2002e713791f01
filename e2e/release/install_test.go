// SPDX-License-Identifier: MPL-2.0

package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// checkInstall has `make install` put what is in bin/ of the checkout into the
// plugin directory of a real Vault, and registers it by the command that it prints.
func checkInstall(t *testing.T, checkout string) {
	srv := harness.StartDev(t, harness.Options{})
	prefix, tools := t.TempDir(), t.TempDir()
	args := []string{"PREFIX=" + prefix, "PLUGIN_DIR=" + srv.PluginDir}
	install := `make install "$@"`
	out := bash(t, checkout, nil, install, args...)
	_, register, found := strings.Cut(out, "register it:\n")
	if !found {
		t.Fatalf("make install does not say how to register the plugin:\n%s", out)
	}
	must(t, os.Symlink(harness.Binary(t), filepath.Join(tools, "vault")))
	bash(t, checkout, append(srv.Command(srv.RootToken).Env, "PATH="+tools+":"+os.Getenv("PATH")), register)
	srv.EnableEngine(t, "apikeys", harness.PluginName, version)
	if got := srv.MustCLI(t, srv.RootToken, "read", "-field=version", "apikeys/info"); strings.TrimSpace(got) != version {
		t.Errorf("Vault runs %s, want %s", got, version)
	}
	if got := bash(t, prefix, nil, "bin/apikeys version"); !strings.Contains(got, version) {
		t.Errorf("apikeys version: %s", got)
	}

	bash(t, checkout, nil, install, args...) // once more changes nothing
	plugin := filepath.Join(srv.PluginDir, harness.PluginName+"-"+version)
	bash(t, checkout, nil, `cp "$1" "$1.new"; echo >>"$1.new"; mv "$1.new" "$1"`, plugin)
	before := harness.ReadFile(t, plugin)
	if out, err := command(t, checkout, nil, install, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "is another build of "+version) {
		t.Errorf("installing over another build of the same version: %v\n%s", err, out)
	}
	if harness.ReadFile(t, plugin) != before {
		t.Error("a plugin that Vault may have registered was written over")
	}

	stage := t.TempDir()
	bash(t, checkout, nil, `make install DESTDIR="$1" PREFIX=/usr`, stage)
	for _, path := range []string{"usr/bin/apikeys", "usr/lib/vault/plugins/" + harness.PluginName + "-" + version} {
		if info, err := os.Stat(filepath.Join(stage, path)); err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("below DESTDIR: %v %v", info, err)
		}
	}
}

// TestInstallChecksWhatItIsGiven checks that `make install` refuses a wrong version and a folder that
// does not exist, before it builds or copies anything.
func TestInstallChecksWhatItIsGiven(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "plugin")
	for args, says := range map[string]string{
		"VERSION=0.3.1":         `a leading v, such as v0.2.0, got "0.3.1"`,
		"VERSION='v0.4 beta'":   `got "v0.4 beta"`,
		"PLUGIN_DIR=" + missing: missing + " does not exist",
	} {
		prefix := t.TempDir()
		out, err := command(t, harness.Checkout(t), nil, "make install PREFIX="+prefix+" "+args).CombinedOutput()
		if err == nil || !strings.Contains(string(out), says) {
			t.Errorf("make install %s: %v\n%s", args, err, out)
		}
		if made, err := os.ReadDir(prefix); err != nil || len(made) > 0 {
			t.Errorf("make install %s has made %v in PREFIX: %v", args, made, err)
		}
	}
}
