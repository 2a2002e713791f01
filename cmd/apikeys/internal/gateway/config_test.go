// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

const wholeConfig = `
vault {
  address   = "https://vault.example.com:8200"
  namespace = "team"
  mount     = "partners/apikeys"
  timeout   = 5
  auth "approle" {
    role_id_file   = "/etc/apikeys/role-id"
    secret_id_file = "/etc/apikeys/secret-id"
  }
}
verifier {
  name            = "edge-1"
  source          = "eu-west"
  cache_size      = 1000
  poll_interval   = "500ms"
  max_stale       = "5m"
  report_interval = "30"
  first_fill      = true
}
listener "http" {
  address     = "unix:/run/apikeys/gateway.sock"
  socket_mode = "0600"
}
listener "grpc" {
  address            = ":9181"
  tls_cert_file      = "cert.pem"
  tls_key_file       = "key.pem"
  tls_client_ca_file = "ca.pem"
  max_connections    = 7
}
listener "admin" {
  address = "systemd:admin"
}
drain_delay   = "1s"
drain_timeout = "1m"
decision_timeout = 2
trusted_proxies = []
key {
  headers = ["X-Token"]
}
route "any" {}
`

func TestLoadReadsAllOfIt(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	parts := strings.SplitAfter(wholeConfig, "first_fill      = true\n}\n")
	for i, name := range []string{"a.hcl", "b.hcl"} {
		writeFile(t, filepath.Join(dir, name), parts[i])
	}
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(wholeConfig)
	must(t, err)
	inUTF16 := filepath.Join(t.TempDir(), "gateway.hcl")
	writeFile(t, inUTF16, wide)
	want := Static{
		Vaults: []Vault{{Client: vaultclient.Config{
			Address: "https://vault.example.com:8200", Namespace: "team", Mount: "partners/apikeys", Timeout: 5 * time.Second,
			Auth: vaultclient.AppRole{RoleIDFile: "/etc/apikeys/role-id", SecretIDFile: "/etc/apikeys/secret-id"},
		}, Verifier: verifier.Config{
			Name: "edge-1", Source: "eu-west", CacheSize: 1000, PollInterval: 500 * time.Millisecond, MaxStale: 5 * time.Minute,
			ReportInterval: 30 * time.Second, FirstFill: true, RequestTimeout: 5 * time.Second, VerifyTimeout: 2 * time.Second,
		}}},
		Listeners: []Listener{
			{Type: "http", Address: "unix:/run/apikeys/gateway.sock", SocketMode: 0o600, MaxConnections: 10_000, MaxHeaderBytes: 64 << 10, ReadTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute},
			{Type: "grpc", Address: ":9181", CertFile: "cert.pem", KeyFile: "key.pem", ClientCA: "ca.pem", SocketMode: 0o660, MaxConnections: 7, MaxHeaderBytes: 64 << 10, ReadTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute},
			{Type: "admin", Address: "systemd:admin", SocketMode: 0o660, MaxConnections: 10_000, MaxHeaderBytes: 64 << 10, ReadTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute},
		},
		DecisionTimeout: 2 * time.Second, DrainDelay: time.Second, DrainTimeout: time.Minute,
	}
	for _, paths := range [][]string{{dir}, {inUTF16}, {filepath.Join(dir, "a.hcl"), filepath.Join(dir, "b.hcl")}} {
		c, _, err := load(paths...)
		must(t, err)
		if !reflect.DeepEqual(c.Static, want) {
			t.Errorf("%v: got %+v\nwant %+v", paths, c.Static, want)
		}
		if p := c.Policy; len(p.Proxies) != 0 || p.Places.Bearer || p.Places.Fields[0] != "X-Token" || p.Routes[0].Path != "/" || p.AccessLog != LogRefused {
			t.Errorf("got %+v", p)
		}
	}
}

func TestDefaults(t *testing.T) {
	t.Parallel()
	c, err := parse([]source{{"x", []byte(`listener "http" { address = "127.0.0.1:9180" }`)}})
	must(t, err)
	if c.Static.Vaults[0].Verifier.RequestTimeout != 0 || c.Static.Vaults[0].Verifier.Name == "" || c.Static.DrainTimeout != 20*time.Second || c.Static.DecisionTimeout != 5*time.Second || len(c.Policy.Proxies) != 2 || !c.Policy.Places.Bearer || len(c.Policy.Places.Fields) != 1 {
		t.Errorf("got %+v", c)
	}
}

// TestThePageOfTheLinkNamesTheClient checks that the settings reach the page.
func TestThePageOfTheLinkNamesTheClient(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig+`
listener "handover" {
  address    = "127.0.0.1:9184"
  public_url = "https://keys.example.com/"
  client_url = "https://example.com/client.whl"

  example_url      = "https://api.example.com/v1/status"
  provider_name    = "Müller & <Söhne>"
  provider_contact = "api@example.com"
}`)
	listeners := g.static.Listeners
	answer := httptest.NewRecorder()
	g.httpServer(listeners[len(listeners)-1], nil).Handler.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	for _, want := range []string{
		"https://example.com/client.whl", "Your API key for Müller &amp; &lt;Söhne&gt;", `href="mailto:api@example.com"`,
		`data-url="https://api.example.com/v1/status" data-header="Authorization" data-scheme="Bearer"`,
	} {
		if !strings.Contains(answer.Body.String(), want) {
			t.Errorf("the page lacks %s: %s", want, answer.Body)
		}
	}
}

// refusedWith checks the error about a configuration, which must not repeat an API key.
func refusedWith(t *testing.T, config, want string) {
	t.Helper()
	if _, err := parseText(config); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), goodKey) {
		t.Errorf("%s\ngot %v, want %q", config, err, want)
	}
}

// TestFaultsAreNamed checks the errors about faults in a configuration.
func TestFaultsAreNamed(t *testing.T) {
	t.Parallel()
	const listener = `listener "http" { address = "127.0.0.1:9180" }` + "\n"
	for file, want := range map[string]string{
		`nonsense`:                                                        "x.hcl:1",
		listener + `nonsense = 1`:                                         `"nonsense" is not expected`,
		listener + `vault { adress = "x" }`:                               `Did you mean "address"`,
		listener + "vault {}\nvault {}":                                   "Duplicate",
		listener + `vault { timeout = "1y" }`:                             `vault: timeout must be a duration between 100ms and 1m0s, got "1y"`,
		listener + `vault { timeout = 3600 }`:                             `vault: timeout must be a duration between 100ms and 1m0s, got 3600`,
		listener + `vault { timeout = [1] }`:                              `vault: timeout must be a duration between 100ms and 1m0s, got something else`,
		listener + `vault { timeout = x }`:                                `vault: timeout: x.hcl:2`,
		listener + "vault {\nauth \"github\" {}\n}":                       `auth must be approle, kubernetes or token_file, got "github"`,
		listener + "vault {\nauth \"approle\" {}\n}":                      `one of role_id and role_id_file is required`,
		listener + "vault {\nauth \"approle\" {\nrole_id = \"x\"\n}\n}":   `one of secret_id_file and secret_id_env is required`,
		listener + "vault {\nauth \"approle\" {\nsecret_id = \"x\"\n}\n}": `"secret_id" is not expected`,
		listener + "vault {\nauth \"kubernetes\" {}\n}":                   `The argument "role" is required`,
		listener + `verifier { cache_size = 0 }`:                          `verifier: cache_size must be at least 1, got 0`,
		listener + `verifier { poll_interval = 0 }`:                       `verifier: poll_interval must be a duration between 100ms and 1m0s, got 0`,
		``:                                         `a listener of type http or grpc is required`,
		`listener "admin" { address = ":1" }`:      `a listener of type http or grpc is required`,
		`listener "htp" { address = ":1" }`:        `listener must be http, grpc, admin, handover or leaks, got "htp"`,
		`listener "http" {}`:                       `The argument "address" is required`,
		`listener "http" { address = "x" }`:        `listener "http": address must be host:port`,
		`listener "http" { address = "unix:x" }`:   `must be unix: and an absolute path`,
		`listener "http" { address = "systemd:" }`: `must be systemd: and the FileDescriptorName`,
		listener + listener:                        `address 127.0.0.1:9180 is used twice`,
		"listener \"http\" {\naddress = \":1\"\ntls_cert_file = \"x\"\n}":                                               `tls_cert_file and tls_key_file must be set together`,
		"listener \"http\" {\naddress = \":1\"\ntls_client_ca_file = \"x\"\n}":                                          `tls_client_ca_file needs tls_cert_file`,
		"listener \"http\" {\naddress = \":1\"\nsocket_mode = \"rw\"\n}":                                                `socket_mode must be permissions in octal`,
		"listener \"http\" {\naddress = \":1\"\nmax_connections = 0\n}":                                                 `max_connections must be at least 1, got 0`,
		"listener \"http\" {\naddress = \":1\"\nmax_header_bytes = 1\n}":                                                `max_header_bytes must be between 4096 and 1048576, got 1`,
		"listener \"http\" {\naddress = \":1\"\nread_timeout = 0\n}":                                                    `read_timeout must be a duration`,
		"listener \"leaks\" {\naddress = \":1\"\n}":                                                                     `listener "leaks": public_keys_file is required`,
		"listener \"http\" {\naddress = \":1\"\npublic_keys_file = \"x\"\n}":                                            `public_keys_file is for a listener of type leaks`,
		"listener \"http\" {\naddress = \":1\"\nclient_url = \"https://x\"\n}":                                          `client_url is for a listener of type handover`,
		"listener \"handover\" {\naddress = \":1\"\nexample_url = \"http://api.example.com/\"\n}":                       `example_url must begin with https://`,
		"listener \"handover\" {\naddress = \":1\"\nclient_url = \"x.whl\"\n}":                                          `listener "handover": client_url must be an https or http URL`,
		listener + `decision_timeout = "1m"`:                                                                            `decision_timeout must be a duration between 100ms and 20s, got "1m"`,
		listener + `drain_timeout = "soon"`:                                                                             `drain_timeout must be a duration between 1s and 1h0m0s, got "soon"`,
		listener + `trusted_proxies = ["10.0.0.0/33"]`:                                                                  `trusted_proxies must be addresses or ranges in CIDR notation, got "10.0.0.0/33"`,
		listener + `access_log = "some"`:                                                                                `access_log must be off, refused or all, got "some"`,
		listener + `deprecation_link = "a b"`:                                                                           `deprecation_link must be a URL`,
		listener + `key { headers = [] }`:                                                                               `no place is named`,
		listener + `key { headers = ["X Key"] }`:                                                                        `a header field must have a name of letters, digits and hyphens, got "X Key"`,
		listener + `key { schemes = ["two words"] }`:                                                                    `a scheme of Authorization must have a name`,
		listener + `key { realm = "a\\b" }`:                                                                             `key: realm must be`,
		"listener \"http\" {\naddress = \":1\"\nrefusal_body = \"html\"\n}":                                             `refusal_body must be text or json, got "html"`,
		listener + `route "a b" {}`:                                                                                     `route "a b": a name must be`,
		listener + "route \"a\" {}\nroute \"a\" {}":                                                                     `route "a": the name is used twice`,
		listener + `route "a" { host = "x:80/" }`:                                                                       `host must be a name`,
		listener + `route "a" { path = "v1" }`:                                                                          `path must begin with /`,
		listener + `route "a" { path = "/a/../b" }`:                                                                     `path must begin with /`,
		listener + `route "a" { path = "/a%2fb" }`:                                                                      `path must begin with /`,
		listener + `route "a" { path = "/a?b" }`:                                                                        `route "a": path must begin with /`,
		listener + `route "a" { path = "/v1/café" }`:                                                                    `route "a": path must begin with / and have only ASCII letters, digits and -._~`,
		listener + `route "a" { path = "/caf%C3%A9" }`:                                                                  `without escapes`,
		listener + `route "a" { path = "/a b" }`:                                                                        `got "/a b"`,
		listener + `route "a" { path = "/a{b}" }`:                                                                       `got "/a{b}"`,
		listener + `route "a" { path = "/a;b" }`:                                                                        `got "/a;b"`,
		listener + `route "a" { path = "/a//b" }`:                                                                       `without escapes, empty segments or dot segments, got "/a//b"`,
		listener + `route "a" { path = "//" }`:                                                                          `got "//"`,
		listener + `route "a" { path = "/a/." }`:                                                                        `got "/a/."`,
		listener + `route "a" { path = "" }`:                                                                            `route "a": path must begin with /`,
		listener + "route \"a\" {\n  path = \"/Users\"\n}\nroute \"b\" {\n  path = \"/users/x\"\n  scopes = [\"s\"]\n}": `route "b": every request to it would be refused: the earlier route "a"`,
		listener + `route "a" { methods = ["get"] }`:                                                                    `methods must be in upper case`,
		listener + `route "a" { scopes = ["a b"] }`:                                                                     `a scope must be`,
		listener + `route "a" { scopes = ["orders:*"] }`:                                                                `a scope must be`,
		listener + `route "a" { source = "a b" }`:                                                                       `source must be`,
		listener + "route \"a\" {\npublic = true\nscopes = [\"x\"]\n}":                                                  `a public route needs no key`,
	} {
		refusedWith(t, file, want)
	}
	for _, p := range []string{"/", "/a", "/a/b/", "/.well-known/", "/v1/x-y_z~1/a:b@c,d=(e)*!$&'+"} {
		if _, err := parse([]source{{"x.hcl", []byte(listener + `route "a" { path = "` + p + `" }`)}}); err != nil {
			t.Errorf("%s: %v", p, err)
		}
	}
	if _, _, err := load(filepath.Join(t.TempDir(), "missing.hcl")); err == nil || !strings.Contains(err.Error(), "missing.hcl") {
		t.Errorf("a missing file: %v", err)
	}
	if _, _, err := load(t.TempDir()); err == nil || !strings.Contains(err.Error(), "no *.hcl") {
		t.Errorf("an empty folder: %v", err)
	}
}
