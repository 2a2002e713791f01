// SPDX-License-Identifier: MPL-2.0

package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// checkout makes a repository with one commit, which has the files as they are
// here now, committed or not.
func checkout(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "checkout")
	bash(t, harness.Checkout(t), nil, `
		mkdir "$1"
		git ls-files -z --cached --others --exclude-standard | tar --create --null --files-from=- --ignore-failed-read | tar --extract --directory="$1"
		cd "$1"
		git init --quiet
		git add --all
		git -c user.name=release -c user.email=release@example.com -c commit.gpgSign=false commit --quiet --message="what is tested"`, dir)
	return dir
}

// dist runs `make dist` for this machine's platform, and returns the folder of
// the release.
func dist(t *testing.T, checkout, version string, env ...string) string {
	t.Helper()
	bash(t, checkout, env, `make dist VERSION="$1" TARGETS="linux/$(go env GOARCH)"`, version)
	return filepath.Join(checkout, "dist", "release")
}

// bash runs a script that has to succeed, and returns what it writes. `make dist` uses
// the tools that are cached for the checkout that is tested.
func bash(t *testing.T, dir string, env []string, script string, args ...string) string {
	t.Helper()
	return succeed(t, command(t, dir, env, script, args...))
}

func succeed(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, cmd, out)
	}
	return string(out)
}

func command(t *testing.T, dir string, env []string, script string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "MAKELEVEL=")
	if os.Getenv("APIKEYS_CACHE") == "" {
		cmd.Env = append(cmd.Env, "APIKEYS_CACHE="+filepath.Join(harness.Checkout(t), ".cache"))
	}
	cmd.Env = append(cmd.Env, env...)
	return cmd
}

// TestAShallowCloneCanTestDowngrades checks that `make unit` fetches the released commits that a clone does not
// have, and says so if it cannot.
func TestAShallowCloneCanTestDowngrades(t *testing.T) {
	t.Parallel()
	clone := checkout(t)
	released := []string{"6949356", "433cc90", "414e115"}
	if out := bash(t, clone, nil, `make released 2>&1`); strings.Count(out, "SKIP the downgrade to ") != len(released) {
		t.Errorf("without an origin, make says %q", out)
	}
	has := `for commit in ` + strings.Join(released, " ") + `; do git cat-file -e "$commit:backend"; done`
	if err := command(t, harness.Checkout(t), nil, has).Run(); err != nil {
		t.Skip("SKIP: this checkout does not have the released commits, so a clone cannot fetch them from it")
	}
	if out := bash(t, clone, nil, `git remote add origin "$1"; make released 2>&1; `+has, harness.Checkout(t)); out != "" {
		t.Errorf("with an origin, make says %q", out)
	}
}

// must fails the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
