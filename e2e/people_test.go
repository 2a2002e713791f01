// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// people runs a command of apikeys as an operator would, with the token of the mount.
func people(t *testing.T, m *mount, stdin string, args ...string) (code int, out string) {
	t.Helper()
	cmd := exec.Command(harness.Apikeys(t), args...)
	cmd.Env = append(os.Environ(), "VAULT_ADDR="+m.srv.Addr, "VAULT_TOKEN="+m.token, "VAULT_FORMAT=")
	cmd.Stdin = strings.NewReader(stdin)
	text, err := cmd.CombinedOutput()
	if _, ended := err.(*exec.ExitError); err != nil && !ended { //nolint:errorlint // as Run returns it
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(text)
}

// says runs a command of apikeys on the mount, checks its exit code and words of its output, and returns the output.
func (m *mount) says(t *testing.T, code int, stdin string, args []string, words ...string) string {
	t.Helper()
	got, out := people(t, m, stdin, append(args, "-mount="+m.path)...)
	if got != code || slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(out, word) }) {
		t.Fatalf("apikeys %s: exit %d, want %d and %q\n%s", strings.Join(args, " "), got, code, words, out)
	}
	return out
}

// TestTheCommandsForPeople uses the commands as on a working day, with an import, a
// refused client and a leak.
func TestTheCommandsForPeople(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner", "overlap_period", "1h", "rollback_window", "24h")
	says := func(code int, stdin, words string, args ...string) {
		t.Helper()
		m.says(t, code, stdin, args, words)
	}

	dir := t.TempDir()
	text := "Customers of 2026;\r\nCompany;API key;E-Mail\r\n"
	imported := make([]string, 40)
	for i := range imported {
		imported[i] = fmt.Sprintf("partner-key-%s-%02d", legacyToken(), i)
		issued.add(imported[i], "an imported key")
		text += fmt.Sprintf("Partner %d & Söhne;%s;ops@%d.example\r\n", i, imported[i], i)
	}
	text += "No key;;\r\nPartner 3 & SÖHNE;another-key-0123456789;\r\n"
	file := writeFile(t, dir, "customers.csv", text)
	says(2, "", "39 keys to import, 0 unchanged, 3 refused", "import", "-role=partner", "-dry-run", file)
	m.rejects("MALFORMED", imported[7])
	says(2, "", "Row 44, Partner 3 & SÖHNE: the name comes to partner-3-sohne, as in row 6", "import", "-role=partner", "-yes", file)
	m.accepts(imported[7])
	text = strings.NewReplacer("No key;;\r\n", "", "Partner 3 & SÖHNE;another-key-0123456789;\r\n", "").Replace(text)
	writeFile(t, dir, "customers.csv", text)
	says(0, "", "Imported 1 key; 39 were there before, and 0 rows were refused", "import", "-role=partner", "-yes", file)
	says(1, "", "a file", "import")
	says(2, "", "no-such-role", "import", "-role=no-such-role", file)

	// A client still uses a retired version: why names a command that helps, and the
	// command works.
	name := "partner-7-sohne"
	m.rotate(name, "overlap_period", 1)
	time.Sleep(time.Second)
	m.rejects("RETIRED", imported[7])
	says(0, "", "extend/"+name+" version=1 overlap_period=24h", "why", name)
	m.write("extend/"+name, fields("version", 1, "overlap_period", "24h"))
	m.accepts(imported[7])
	says(3, "", "never rotate automatically", "doctor")

	// Another one is refused for its address: why names it, and the key shows the limit.
	other := "partner-9-sohne"
	m.write("keys/"+other, fields("bound_cidrs", "10.0.0.0/8"))
	ask := fields("api_key", imported[9], "source_ip", "192.0.2.7")
	if answer := m.write("verify", ask); answer["code"] != "FORBIDDEN_SOURCE" {
		t.Errorf("from elsewhere it is %v", answer)
	}
	says(0, "", "refused from 192.0.2.7, which is outside the bound_cidrs of the key", "why", other)
	says(0, "", name, "keys", "-role=partner", "-sort=age")

	// A log with keys of two customers was public.
	leaked, basic := m.rotate("partner-1-sohne"), base64.StdEncoding.EncodeToString([]byte("acme:"+imported[1]))
	log := writeFile(t, dir, "access.log", "GET /?key="+leaked+" 200\nAuthorization: Basic "+basic)
	says(0, "", "passed", "incident", "open", "-id=log", "-from="+log, "-reason=a public log", "-yes")
	m.rejects("COMPROMISED", leaked)
	m.rejects("COMPROMISED", imported[1])
	says(0, "", "a public log", "incident", "show", "log")
	says(0, imported[2]+"\n", "partner-2-sohne", "incident", "open", "-id=paste", "-yes")
	m.rejects("COMPROMISED", imported[2])
	says(1, "", "expected the id", "incident", "close")
	says(2, "", "items left", "incident", "close", "log")
	says(0, "", "closed", "incident", "close", "log", "-force", "-reason=a drill")
}
