// SPDX-License-Identifier: MPL-2.0

package release

import (
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// checkPackages installs the packages of a release with dpkg, as root does on a
// Debian machine, upgrades them, and takes them away.
func checkPackages(t *testing.T, release, later string) {
	m := newMachine(t)
	check := func(what, script, want string) {
		t.Helper()
		if got := strings.TrimSpace(succeed(t, m.command(t, script))); got != want {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	m.install(t, release)
	const plugins = "/usr/lib/vault/plugins/vault-plugin-secrets-apikeys-"
	check("versions", "apikeys version | cut -d ' ' -f 2; "+plugins+version+" -version | cut -d ' ' -f 1", version+"\n"+version)
	check("what dpkg finds changed", "dpkg --verify apikeys vault-plugin-secrets-apikeys-0.2.0", "")
	check("what systemd says of the units", "systemd-analyze verify --man=no /usr/lib/systemd/system/apikeys-gateway.{service,socket} 2>&1", "")
	check("what bash completes", `
		. /usr/share/bash-completion/completions/apikeys
		complete -p apikeys | tr -d "'"
		COMP_LINE="apikeys gat" apikeys`, "complete -C /usr/bin/apikeys apikeys\ngateway")
	check("the service", "systemctl is-enabled apikeys-gateway.service || true", "disabled")
	check("the folder of the gateway", "stat --format='%U:%G %a' /etc/apikeys", "root:apikeys 750")
	check("the configuration, as the service reads it", `
		for name in role-id secret-id; do echo example | install -m 0640 -g apikeys /dev/stdin /etc/apikeys/$name; done
		runuser -u apikeys -- apikeys gateway -config=/etc/apikeys/gateway.hcl -validate`, "Success! The configuration is valid.")

	succeed(t, m.command(t, `
		sed -i 's#https://vault.example.com:8200#https://vault.internal.example:8200#' /etc/apikeys/gateway.hcl
		chmod 0755 /etc/apikeys
		systemctl --quiet enable apikeys-gateway.service`))
	m.install(t, later)
	check("the version after the upgrade", "apikeys version | cut -d ' ' -f 2", upgrade)
	check("our configuration after the upgrade", "grep -c vault.internal.example /etc/apikeys/gateway.hcl", "1")
	check("our mode of the folder after the upgrade", "stat --format=%a /etc/apikeys", "755")
	check("the service after the upgrade", "systemctl is-enabled apikeys-gateway.service", "enabled")
	check("the plugin that Vault still runs", plugins+version+" -version | cut -d ' ' -f 1", version)
	check("the plugin for the upgrade", plugins+upgrade+" -version | cut -d ' ' -f 1", upgrade)

	succeed(t, m.command(t, "dpkg --remove apikeys vault-plugin-secrets-apikeys-0.2.0"))
	check("what is left of the removed", `ls -d /usr/bin/apikeys /usr/lib/systemd/system/apikeys* /etc/systemd/system/*/apikeys* `+plugins+`* 2>/dev/null || true`, plugins+upgrade)
	check("what is kept", "ls /etc/apikeys", "gateway.hcl\ngateway.hcl.dpkg-dist\nrole-id\nsecret-id")
	succeed(t, m.command(t, "dpkg --purge apikeys"))
	check("what is kept for good", "ls /etc/apikeys", "role-id\nsecret-id")
}

// machine is a copy of this one, on which packages can be installed. What they
// change stays in memory and is gone with the test.
type machine struct{ pid, root string }

// newMachine lays a file system in memory over that of this machine, for a
// process of its own, which holds it until its input ends.
func newMachine(t *testing.T) machine {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIP: only root can install packages")
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--propagation=private", "bash", "-euc", `
		mount -t tmpfs tmpfs "$1"
		cd "$1"
		mkdir upper work root
		mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" overlay root
		mount -t proc proc root/proc
		mount --bind /dev root/dev
		echo ready
		read -r _ || true`, "bash", dir)
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	var problems strings.Builder
	cmd.Stderr = &problems
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = stdin.Close()
		_ = cmd.Wait()
	})
	if _, err := io.ReadFull(stdout, make([]byte, len("ready\n"))); err != nil {
		_ = cmd.Wait()
		t.Fatalf("a file system to install packages on cannot be made: %s", problems.String())
	}
	return machine{pid: strconv.Itoa(cmd.Process.Pid), root: dir + "/root"}
}

// command returns a script that runs there, as root.
func (m machine) command(t *testing.T, script string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "nsenter", "--target", m.pid, "--mount", "chroot", m.root, "bash", "-euo", "pipefail", "-c", script)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}
	return cmd
}

// install installs all packages of a release, which comes as an archive. Of a
// configuration file that both sides have changed, dpkg keeps the present one.
func (m machine) install(t *testing.T, release string) {
	t.Helper()
	pack := exec.CommandContext(t.Context(), "bash", "-c", "cd \"$1\" && tar --create -- *.deb", "bash", release)
	files, err := pack.Output()
	must(t, err)
	cmd := m.command(t, `
		rm -rf /packages && mkdir /packages && tar --extract --directory=/packages
		dpkg --force-unsafe-io --force-confdef --install /packages/*.deb </dev/null`)
	cmd.Stdin = strings.NewReader(string(files))
	succeed(t, cmd)
}
