// SPDX-License-Identifier: MPL-2.0

package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandLine(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	good, bad := file("good.hcl", `listener "http" { address = "127.0.0.1:9180" }`), file("bad.hcl", "nonsense = 1\n")
	taken := file("taken.hcl", `listener "http" { address = "unix:`+dir+`/no/such/folder" }`)
	withCertificate := func(cert string) string {
		return `listener "http" {
  address       = "127.0.0.1:9180"
  tls_cert_file = "` + cert + `"
  tls_key_file  = "` + bad + `"
}`
	}
	certless, pairless := file("certless.hcl", withCertificate(dir+"/absent.pem")), file("pairless.hcl", withCertificate(good))
	t.Setenv("VAULT_TOKEN", "not-a-token")
	vault := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(vault.Close)
	t.Setenv("VAULT_ADDR", vault.URL)
	for _, c := range []struct {
		args   string
		code   int
		stdout string
		stderr string
	}{
		{"", 1, "", "Available commands"},
		{"-h", 0, "Available commands", ""},
		{"version", 0, "apikeys v", ""},
		{"-version", 0, "apikeys v", ""},
		{"version -h", 0, "Usage: apikeys version", ""},
		{"help version", 0, "Usage: apikeys version", ""},
		{"help incident open", 0, "Usage: apikeys incident open", ""},
		{"version x", 1, "", "too many arguments (expected 0, got 1)"},
		{"nonsense", 1, "", "Available commands"},
		{"nonsense", 1, "", `Unknown command: "nonsense".`},
		{"incident nonsense", 1, "", `Unknown command: "incident nonsense".`},
		{"incident", 1, "", "Subcommands:"},
		{"dev -h", 0, "-port", ""},
		{"dev x", 1, "", "too many arguments (expected 0, got 1)"},
		{"dev -nonsense", 1, "", "-nonsense"},
		{"gateway -h", 0, "-validate", ""},
		{"gateway", 1, "", "Must specify at least one configuration file with -config"},
		{"gateway -nonsense", 1, "", "-nonsense"},
		{"gateway -config=" + good + " x", 1, "", "too many arguments"},
		{"gateway -config=" + good + " -log-level=loud", 1, "", `-log-level must be debug, info, warn or error, got "loud"`},
		{"gateway -config=" + good + " -validate", 0, "Success! The configuration is valid.", ""},
		{"gateway -validate -config " + good, 0, "Success! The configuration is valid.", ""},
		{"gateway -config=" + bad + " -validate", 1, "", "bad.hcl:1"},
		{"gateway -config=" + certless + " -validate", 1, "", "absent.pem"},
		{"gateway -config=" + pairless + " -validate", 1, "", "read the certificate " + good},
		{"gateway -config=" + bad, 1, "", "bad.hcl:1"},
		{"gateway -config=" + dir + "/missing.hcl", 1, "", "missing.hcl"},
		{"gateway -config=" + taken, 2, "", `listener "http"`},
	} {
		var stdout, stderr strings.Builder
		code := run(strings.Fields(c.args), strings.NewReader(""), &stdout, &stderr)
		if code != c.code || !strings.Contains(stdout.String(), c.stdout) || !strings.Contains(stderr.String(), c.stderr) {
			t.Errorf("apikeys %s: exit %d, want %d\nstdout: %s\nstderr: %s", c.args, code, c.code, &stdout, &stderr)
		}
	}
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
