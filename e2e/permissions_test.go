// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// blockOf returns the first fenced block of a page of the docs that contains a text.
func blockOf(t testing.TB, page, text string) string {
	t.Helper()
	for _, block := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(harness.ReadFile(t, "..", "docs", page), -1) {
		if strings.Contains(block[1], text) {
			return block[1]
		}
	}
	t.Fatalf("%s has no block with %q", page, text)
	return ""
}

// with returns the mount as used by a new token with these policies, which are written for apikeys/.
func (m *mount) with(request api.TokenCreateRequest, policies ...string) *mount {
	m.t.Helper()
	for _, hcl := range policies {
		hcl = regexp.MustCompile(`\bapikeys([/"])`).ReplaceAllString(hcl, m.path+"$1")
		request.Policies = append(request.Policies, writePolicy(m.t, m, token.Sum(hcl).Fingerprint(), hcl))
	}
	request.NoDefaultPolicy, request.TTL = true, "1h"
	return m.as(newToken(m.t, m.srv, request).ClientToken)
}

// TestKeysReachOnlyThoseWhoMayHaveThem tries what depends on Vault itself: its rules about parameters, its
// templates, and its kinds of tokens. The policies are the examples, and the restrictions of security.md.
func TestKeysReachOnlyThoseWhoMayHaveThem(t *testing.T) {
	t.Parallel()
	const security, bad, forbidden = "explanation/security.md", http.StatusBadRequest, http.StatusForbidden
	var service api.TokenCreateRequest
	batch := api.TokenCreateRequest{Type: "batch"}
	furnished := func(t *testing.T) *mount {
		t.Helper()
		t.Parallel()
		m := onDev(t)
		m.role("trading", "overlap_period", "1h", "max_accepted_versions", 8, "ttl", "1h")
		m.key("globex", "trading")
		return m
	}

	t.Run("webhooks", func(t *testing.T) {
		m := furnished(t)
		operator := m.with(service, policy(t, "operator"))
		restricted := m.with(service, policy(t, "operator"), policy(t, "claim-webhooks"), blockOf(t, security, "apikeys/webhooks/+"))
		mine, theirs := harness.Away(t), startReceiver(t, nil)
		theirs.hook(m.with(service, policy(t, "operator"), policy(t, "claim-webhooks")), "partner", "deliver", "claim", "keys", "globex")
		for _, who := range []*mount{operator, restricted} {
			who.refuses(forbidden, http.MethodPost, "webhooks/new", fields("url", mine, "allow_private", true, "deliver", "claim"))
			for _, method := range []string{http.MethodPost, http.MethodPatch} {
				who.refuses(bad, method, "webhooks/partner", fields("url", mine), "deliver=claim", "allow_private=true")
				who.refuses(bad, method, "webhooks/partner", fields("keys", "*"), "deliver=claim")
				who.refuses(forbidden, method, "webhooks/partner", fields("url", mine, "deliver", "claim", "allow_private", true))
			}
			who.refuses(forbidden, http.MethodPost, "webhooks/partner", fields("url", mine, "deliver", nil, "allow_private", nil))
		}
		operator.write("webhooks/events", fields("url", mine, "allow_private", true, "deliver", "event", "enabled", false))
		operator.write("webhooks/partner", fields("enabled", true))
		made := operator.rotate("globex")
		if got := m.as("").write("claim", fields("code", theirs.waitFor("version.activated").text("claim_code"))); got["api_key"] != made {
			t.Errorf("the client claims version %v", got["version"])
		}
	})

	t.Run("request_id", func(t *testing.T) {
		m := furnished(t)
		for i, kind := range []api.TokenCreateRequest{service, batch} {
			first, second, id := m.with(kind, policy(t, "rotator")), m.with(kind, policy(t, "rotator")), fmt.Sprint("build-", i)
			made := first.rotate("globex", "request_id", id)
			if got := second.write("rotate/globex", fields("request_id", id)); got["api_key"] != nil || got["version"] != float64(i+2) {
				t.Errorf("another %q token gets version %v, and a key: %v", kind.Type, got["version"], got["api_key"] != nil)
			}
			if first.rotate("globex", "request_id", id) != made {
				t.Errorf("the same %q token gets another key", kind.Type)
			}
		}
	})

	t.Run("guesses", func(t *testing.T) {
		m := furnished(t)
		weak := legacyToken()
		m.write("config", fields("report_leak", true, "leak_rate", 1))
		m.write("keys/weak", fields("role", "trading", "import_key", weak))
		m.as("").write("report-leak", fields("tokens", []string{legacyToken(), legacyToken(), legacyToken()}))
		for _, guess := range []string{weak, legacyToken()} {
			m.as("").refuses(http.StatusTooManyRequests, http.MethodPost, "report-leak", fields("tokens", guess))
		}
		viewer := m.with(service, policy(t, "viewer"))
		if a := viewer.call(http.MethodGet, "keys/weak", nil); !a.ok() || strings.Contains(a.text, token.Sum(weak).Fingerprint()) {
			t.Errorf("the viewer reads %s", a.text)
		}
		eventually(t, time.Minute, func() error {
			for range 50 {
				if viewer.call(http.MethodPost, "identify", fields("api_key", legacyToken())).status == http.StatusTooManyRequests {
					return nil
				}
			}
			return errors.New("identify answers every guess")
		})
	})

	t.Run("pipeline", func(t *testing.T) {
		m := furnished(t)
		pipeline := m.with(service, blockOf(t, security, "apikeys/roles/+/rotate"))
		pipeline.refuses(forbidden, http.MethodPost, "rotate/globex", fields())
		pipeline.refuses(forbidden, http.MethodPost, "roles/trading/rotate", fields("overlap_period", 0))
		pipeline.refuses(forbidden, http.MethodPost, "roles/trading/rotate", fields("action", "resume"))
		if a := pipeline.call(http.MethodPost, "roles/trading/rotate", fields("keys", "globex")); !a.ok() || strings.Contains(a.text, "api_key") {
			t.Errorf("the pipeline is answered %s", a.text)
		}
	})

	t.Run("export", func(t *testing.T) {
		exporter := furnished(t).with(service, policy(t, "export"))
		keys := exporter.write("inventory", fields())["keys"]
		exporter.write("restore", fields("batch_input", keys, "dry_run", true))
		exporter.refuses(forbidden, http.MethodPost, "restore", fields("batch_input", keys))
		for _, dryRun := range []any{false, nil, "", []any{}} { // servers differ in how they compare a list
			if exporter.call(http.MethodPost, "restore", fields("batch_input", keys, "dry_run", dryRun)).ok() {
				t.Errorf("the exporter can restore with dry_run=%#v", dryRun)
			}
		}
	})

	t.Run("templates", func(t *testing.T) {
		m := furnished(t)
		auth, err := m.srv.Client.Sys().ListAuth()
		must(t, err)
		name := writePolicy(t, m, "template", strings.NewReplacer("apikeys/", m.path+"/", "auth_oidc_1a2b3c4d", auth["token/"].Accessor).
			Replace(blockOf(t, security, "{{identity")))
		m.admin("auth/token/roles/"+m.path, "allowed_policies", name, "allowed_entity_aliases", "*")
		for login, want := range map[string]bool{"globex": true, "gl*": false, "*": false, "+": false} {
			made, err := m.srv.Client.Auth().Token().CreateWithRole(&api.TokenCreateRequest{Policies: []string{name}, EntityAlias: login}, m.path)
			must(t, err)
			if a := m.as(made.Auth.ClientToken).call(http.MethodGet, "static-creds/globex", nil); a.ok() != want {
				t.Errorf("the login %s is answered %d %v", login, a.status, a.errs)
			}
		}
	})

	t.Run("batch tokens", func(t *testing.T) {
		m := furnished(t)
		owner, other := m.with(batch, policy(t, "leased-client")), m.with(batch, policy(t, "leased-client"))
		id := owner.creds("trading").keyID
		other.refuses(forbidden, http.MethodPost, "rotate-leased/"+id, fields())
		m.accepts(owner.rotateLeased(id).apiKey)
	})

	t.Run("installer", func(t *testing.T) {
		m := furnished(t)
		installer, foreign := m.with(service, policy(t, "installer")), enable(t, m.srv, m.path+"-foreign")
		if _, stderr, code := m.srv.CLI(t, installer.token, "secrets", "move", foreign.path, m.path+"-taken"); code == 0 || !strings.Contains(stderr, "403") {
			t.Errorf("the move of another mount ends with %d: %s", code, stderr)
		}
		installer.cli("secrets", "move", m.path+"/", m.path+"-moved/")
		m.path += "-moved"
		m.read("keys/globex")
	})
}

// TestTheRecommendedAuditLogHasNoSecret tunes a mount with every field that a page recommends, and makes every request:
// as it is meant, and with a key in each field.
func TestTheRecommendedAuditLogHasNoSecret(t *testing.T) {
	t.Parallel()
	m := enable(t, withEngine(t, harness.StartDev(t, harness.Options{})), "apikeys")
	audit := m.srv.Audit(t)
	tune, docs := []string{"secrets", "tune"}, os.DirFS("../docs")
	if err := fs.WalkDir(docs, ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			tune = append(tune, regexp.MustCompile(`-audit-non-hmac-\w+-keys=\w+`).FindAllString(harness.ReadFile(t, "..", "docs", path), -1)...)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	m.cli(append(tune, "apikeys/")...)

	m.role("trading", "overlap_period", "1h", "max_accepted_versions", 16, "max_versions", 20, "ttl", "1h", "self_rotation", true)
	m.role("other", "ttl", "1h")
	m.key("acme", "trading")
	m.write("rotate-self", fields("api_key", m.key("other", "trading")))
	m.write("claim", fields("code", m.write("handover/other", nil)["code"]))
	misplaced, err := token.New(rand.Reader, token.Format{}, "0123456789ab")
	must(t, err)
	const imported = "5f4dcc3b5aa765d61d8327deb882cf99"
	table := everyRequest(m.creds("trading").keyID, harness.Away(t))
	for _, r := range table {
		m.call(r.method, r.path, r.body)
	}
	for _, r := range append(table, request{method: "POST", path: "incidents/new", body: fields("mode", "decide")}) {
		if r.method != http.MethodPost {
			continue
		}
		help, _ := m.call(http.MethodGet, r.path+"?help=1", nil).body["help"].(string)
		for _, field := range helpField.FindAllStringSubmatch(help, -1) {
			for _, key := range []string{misplaced, imported} {
				body := maps.Clone(r.body)
				body[field[1]] = key
				m.call(r.method, r.path, body)
			}
		}
	}

	// The keys that were given out are searched for when the server stops.
	log := audit.Text(t)
	secret := regexp.MustCompile(`.{0,80}(claim_\d+_|whsec_[^ ]{32}|` + misplaced + "|" + imported + `)`)
	if found := secret.FindAllString(log, 5); len(found) > 0 {
		t.Errorf("the audit log has secrets: %q", found)
	}
	if !strings.Contains(log, `"name":"acme"`) {
		t.Error("the audit log shows no field: the tuning has no effect")
	}
}

// TestDoctorFindsSecretsInTheAuditLog tunes a mount with each field that the engine declares as secret.
func TestDoctorFindsSecretsInTheAuditLog(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	viewer := m.with(api.TokenCreateRequest{}, policy(t, "viewer"))
	help, err := m.send(http.MethodGet, m.path+"/?help=1", nil)
	must(t, err)
	secret := secretFieldsOf(help.body["openapi"])
	if !slices.Contains(secret, "code") {
		t.Fatalf("the secret fields are %v", secret)
	}
	all := strings.Join(secret, ",")
	m.admin("sys/mounts/"+m.path+"/tune", "audit_non_hmac_request_keys", all, "audit_non_hmac_response_keys", "key_id,"+all+",name")
	code, out := people(t, viewer, "", "doctor", "-mount="+m.path)
	command := regexp.MustCompile(`(?m)^    vault (secrets tune .*)$`).FindStringSubmatch(out)
	if code != 3 || command == nil {
		t.Fatalf("doctor ends with %d:\n%s", code, out)
	}
	m.with(api.TokenCreateRequest{}, policy(t, "installer")).cli(strings.Fields(command[1])...)
	config, err := m.srv.Client.Sys().MountConfig(m.path)
	if err != nil || strings.Join(config.AuditNonHMACRequestKeys, "") != "" || !slices.Equal(config.AuditNonHMACResponseKeys, []string{"key_id", "name"}) {
		t.Errorf("after %q the mount is tuned %+v, %v", command[1], config, err)
	}
	if code, out := people(t, viewer, "", "doctor", "-mount="+m.path); code != 0 {
		t.Errorf("afterwards doctor ends with %d:\n%s", code, out)
	}
}

// secretFieldsOf returns the names of the fields that an OpenAPI document marks as sensitive.
func secretFieldsOf(document any) (names []string) {
	members, _ := document.(map[string]any)
	for name, member := range members {
		field, _ := member.(map[string]any)
		if attributes, _ := field["x-vault-displayAttrs"].(map[string]any); attributes["sensitive"] == true {
			names = append(names, name)
		}
		names = append(names, secretFieldsOf(member)...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

func TestNginxWithLuaRemovesUnknownIdentityHeaders(t *testing.T) {
	t.Parallel()
	p := behindEdge(t, "nginx"+thatKeepsAnswers, gatewayEdge(t), func(conf string) string {
		return strings.Replace(conf, "location @api {", "location @api {\n"+blockOf(t, "how-to/nginx.md", "clear_header"), 1)
	})
	apiKey := p.m.key("acme", "partner", "scopes", "orders:read")
	for range 3 { // also from the cache
		got := p.get("/v1/orders", withKey(apiKey, "X-Consumer-Admin", "true"))
		p.expect("with a header of its own", got, http.StatusOK)
		if got.seen != nil && (got.seen.Fields.Get("X-Consumer-Admin") != "" || got.seen.Fields.Get("X-Consumer-Name") != "acme") {
			t.Errorf("the upstream was told %v", identity(got.seen))
		}
	}
}

func TestNginxVerifiesTheCertificateOfVault(t *testing.T) {
	t.Parallel()
	bin := harness.Tool(t, "nginx", "on Debian: apt-get install nginx")
	vault := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode("a key") }))
	t.Cleanup(vault.Close)
	// The names are those of nginx's upstreams, which it does not resolve. The certificate is for the first one.
	for name, want := range map[string]int{"example.com": http.StatusOK, "vault.invalid": http.StatusBadGateway} {
		dir, listen := t.TempDir(), harness.FreeAddr(t)
		location := strings.NewReplacer("vault.internal:8200", name, "/etc/nginx", dir).Replace(blockOf(t, "how-to/give-keys-to-customers.md", "proxy_pass"))
		for file, content := range map[string]string{
			"vault-ca.pem": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: vault.Certificate().Raw})), "main.conf": nginxMain,
			"api.conf": fmt.Sprintf("upstream %s { server %s; }\nserver { listen %s; location = /health { return 200; }\n%s}", name, vault.Listener.Addr(), listen, location),
		} {
			writeFile(t, dir, file, content)
		}
		harness.StartProgram(t, harness.ProgramOptions{
			Bin: bin, Args: []string{"-p", dir, "-e", "stderr", "-c", filepath.Join(dir, "main.conf")}, Dir: dir,
			Ready: func() error { return answers("http://"+listen+"/health", http.StatusOK) },
		})
		if got, err := fetch(httpClient, http.MethodPost, "http://"+listen+"/v1/apikeys/claim", "", nil); err != nil || got.status != want {
			t.Errorf("with Vault at %s the status is %d, %v; want %d", name, got.status, err, want)
		}
	}
}
