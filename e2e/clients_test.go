// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
)

// outcome is what a client of testdata/clients prints when it ends.
type outcome struct {
	Sent    int      `json:"sent"`
	Failed  int      `json:"failed"`
	First   []string `json:"first"`
	Version int      `json:"version"`
}

var packages struct {
	once sync.Once
	dir  string
	skip string
	err  error
}

// clientPackages returns a folder with the packages for Python and TypeScript, installed outside the
// checkout, and the programs of testdata/clients.
func clientPackages(t *testing.T) string {
	t.Helper()
	p := &packages
	p.once.Do(func() {
		p.dir = harness.NewDir(&sharedTB{TB: t})
		install := exec.CommandContext(t.Context(), "../scripts/clients.sh", "install", p.dir)
		said, err := install.CombinedOutput()
		switch {
		case err == nil:
			p.err = os.CopyFS(p.dir, os.DirFS(filepath.Join("testdata", "clients")))
		case install.ProcessState != nil && install.ProcessState.ExitCode() == 3:
			p.skip = string(said)
		default:
			p.err = fmt.Errorf("%w\n%s", err, said)
		}
	})
	if p.skip != "" {
		t.Skip(p.skip)
	}
	if p.err != nil {
		t.Fatalf("the packages of the clients: %v", p.err)
	}
	return p.dir
}

// TestClientsOfAllLanguagesThroughRotations: clients in Go, Python and TypeScript send
// requests while their key rotates, every other time without an overlap. None may fail.
// Those in Python and TypeScript send 20 requests a second, and are installed from
// their packages outside the checkout. CLIENT_ROTATIONS is the number of rotations; 200
// take some minutes.
func TestClientsOfAllLanguagesThroughRotations(t *testing.T) {
	t.Parallel()
	dir := clientPackages(t)
	rotations := harness.EnvNumber(t, "CLIENT_ROTATIONS", 1, 20)

	s := agentOn(onDev(t))
	s.role("clients", "overlap_period", "30s", "refresh_interval", "1s", "max_accepted_versions", 16, "max_versions", 20)
	s.key("acme", "clients")
	server := startAPI(t, byVerify(s.mount))
	l := consume(t, server, 1, consumer.Config{Origin: consumer.Vault(s.sdkClient(s.app.appRole()), "acme"), Instance: "go"})

	env := append(os.Environ(), "VAULT_ADDR="+s.srv.Addr, "VAULT_TOKEN="+s.app.login(t), "PYTHONPATH="+filepath.Join(dir, "python"),
		"APPROLE="+s.app.mount, "ROLE_ID="+s.app.roleID, "SECRET_ID="+s.app.secretID)
	clients := map[string]func() outcome{}
	for name, command := range map[string]string{"load.py": "python3", "load.mjs": "node"} {
		clients[name] = runClient(t, dir, env, command, name, server.URL+"/", s.path)
	}

	for n := range rotations {
		l.passes(20)
		if n%2 == 0 {
			s.rotate("acme", "overlap_period", "0s")
		} else {
			s.rotate("acme")
		}
		time.Sleep(500 * time.Millisecond) // ten requests of each client
	}
	for _, instance := range []string{"go", "python", "node"} {
		s.confirms("acme", instance, rotations+1)
	}
	for name, end := range clients {
		got := end()
		t.Logf("%s: %+v", name, got)
		if got.Failed > 0 || got.Sent < 5*rotations || got.Version != rotations+1 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// TestADeadSecretIDLocksNobodyOut: Vault locks an AppRole for all its clients after five logins that
// fail. So clients in Python and TypeScript with a dead secret id log in once, and again when its file
// has another one.
func TestADeadSecretIDLocksNobodyOut(t *testing.T) {
	t.Parallel()
	dir := clientPackages(t)
	s := agentOn(onDev(t))
	s.role("clients")
	s.key("acme", "clients")
	dead := s.app.secretID
	role := "auth/" + s.app.mount + "/role/app/secret-id"
	s.admin(role+"/destroy", "secret_id", dead)
	for name, command := range map[string]string{"login.py": "python3", "login.mjs": "node"} {
		t.Run(command, func(t *testing.T) {
			secrets := t.TempDir()
			file := writeFile(t, secrets, "secret-id", dead)
			client := exec.CommandContext(t.Context(), command, filepath.Join(dir, name), s.path, s.app.mount, s.app.roleID, file)
			client.Env = append(os.Environ(), "VAULT_ADDR="+s.srv.Addr, "PYTHONPATH="+filepath.Join(dir, "python"))
			in, inErr := client.StdinPipe()
			out, outErr := client.StdoutPipe()
			must(t, errors.Join(inErr, outErr, client.Start()))
			lines := bufio.NewScanner(out)
			ask := func() string {
				_, _ = fmt.Fprintln(in)
				lines.Scan()
				return lines.Text()
			}
			for range 8 {
				said := ask()
				if !strings.Contains(said, "login refused: ") || !strings.HasSuffix(said, "; not tried again until "+file+" has changed, or for 15 minutes") {
					t.Fatalf("the client says %q", said)
				}
				time.Sleep(time.Second) // the client looks no more often
			}
			writeFile(t, secrets, "secret-id", fmt.Sprint(s.admin(role)["secret_id"]))
			if said := ask(); said != "version 1" {
				t.Errorf("with a good secret id, the client says %q", said)
			}
			_ = in.Close()
			if err := client.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
}

// runClient starts a client. The function that it returns ends the client and returns its outcome.
func runClient(t *testing.T, dir string, env []string, command string, args ...string) func() outcome {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command, args...)
	cmd.Dir, cmd.Env = dir, env
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	must(t, err)
	return func() outcome {
		t.Helper()
		_ = stdin.Close()
		var got outcome
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v\n%s", args[0], err, stderr.String())
		} else if err := json.Unmarshal(stdout.Bytes(), &got); err != nil {
			t.Errorf("%s said %q: %v", args[0], stdout.String(), err)
		}
		if stderr.Len() > 0 {
			t.Logf("%s: %s", args[0], stderr.String())
		}
		return got
	}
}
