// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// The addresses in the files of docs/how-to/gateway, which tests replace.
const (
	docsGateway  = "127.0.0.1:9180"
	docsGRPC     = "127.0.0.1:9181"
	docsAdmin    = "127.0.0.1:9182"
	docsProxy    = "127.0.0.1:8000"
	docsUpstream = "127.0.0.1:8080"

	// clientAddr is where clients come from: not a trusted proxy's address.
	clientAddr = "127.0.0.2"
)

// edge is a gateway in front of a mount, configured by the file of the docs.
type edge struct {
	t                 testing.TB
	m                 *mount
	vault             *line
	gateway           *harness.Program
	http, grpc, admin string
	config            string // path of its file
	dir               string
}

// newEdge returns a gateway that has a folder and addresses, and does not run yet.
func newEdge(t testing.TB, m *mount, vault *line) *edge {
	return &edge{t: t, m: m, vault: vault, dir: harness.NewDir(t), http: harness.FreeAddr(t), grpc: harness.FreeAddr(t), admin: harness.FreeAddr(t)}
}

// gatewayEdge is gatewayEdgeOn with a mount of its own and the configuration of the
// docs, in which cors_origins is turned on.
func gatewayEdge(t testing.TB) *edge {
	t.Helper()
	return gatewayEdgeOn(t, onDev(t), func(config string) string { return strings.Replace(config, "# cors_origins", "cors_origins", 1) })
}

// gatewayEdgeOn starts `apikeys gateway`, with a line to Vault that can be cut. change
// edits the configuration.
func gatewayEdgeOn(t testing.TB, m *mount, change func(config string) string) *edge {
	t.Helper()
	e := newEdge(t, m, newLine(t, strings.TrimPrefix(m.srv.Addr, "http://")))
	m.role("partner", "prefix", "tm_live", "scopes", "orders:read,orders:write", "overlap_period", "10m")

	// The gateway logs in as in production, with only the policy of the docs.
	name := "gateway-" + m.path
	m.srv.Policy(t, name, strings.ReplaceAll(policy(t, "verifier"), `"apikeys/`, `"`+m.path+`/`))
	enableOnce(t, m.srv, "approle")
	login := addApp(t, m.srv, "approle", name, name)
	e.file("role-id", login.roleID)
	e.file("secret-id", login.secretID)

	e.config = e.file("gateway.hcl", change(e.fit(docsFile(t, "gateway.hcl"))))
	e.start()
	return e
}

// start starts the gateway, again if it had ended.
func (e *edge) start() {
	e.t.Helper()
	e.gateway = e.launch(e.config, e.admin+"/-/ready")
}

// launch starts a gateway in the folder of e, and waits until a probe passes. Its log must have no secret.
func (e *edge) launch(config, probe string) *harness.Program {
	e.t.Helper()
	gateway := harness.StartProgram(e.t, harness.ProgramOptions{
		Bin: harness.Apikeys(e.t), Args: []string{"gateway", "-config=" + config}, Dir: e.dir,
		Ready: func() error { return answers("http://"+probe, http.StatusOK) },
	})
	e.t.Cleanup(func() {
		for _, name := range issued.FindIn([]byte(gateway.Log())) {
			e.t.Errorf("the gateway's log has %s in clear", name)
		}
	})
	return gateway
}

func answers(url string, want int) error {
	got, err := fetch(httpClient, http.MethodGet, url, "", nil)
	if err == nil && got.status != want {
		err = fmt.Errorf("%s answers %d", url, got.status)
	}
	return err
}

func docsFile(t testing.TB, name string) string {
	t.Helper()
	return harness.ReadFile(t, "..", "docs", "how-to", "gateway", name)
}

// fit puts this test's addresses, mount and folder into a file of the docs. more has
// further pairs of an old and a new text.
func (e *edge) fit(content string, more ...string) string {
	e.t.Helper()
	pairs := append([]string{
		docsGateway, e.http, docsGRPC, e.grpc, docsAdmin, e.admin, "https://vault.example.com:8200", "http://" + e.vault.addr,
		`"apikeys"`, `"` + e.m.path + `"`, "/etc/apikeys/", e.dir + "/", "/var/lib/apikeys/", e.dir + "/", "/etc/haproxy/", e.dir + "/", "/etc/nginx/", e.dir + "/",
	}, more...)
	return strings.NewReplacer(pairs...).Replace(content)
}

func (e *edge) file(name, content string) string {
	e.t.Helper()
	return writeFile(e.t, e.dir, name, content)
}

// askDirectly asks the gateway about orders as a proxy does, from a trusted address.
func (e *edge) askDirectly(apiKey string) (int, error) {
	status, _, err := e.askFully(apiKey)
	return status, err
}

func (e *edge) askFully(apiKey string) (int, http.Header, error) {
	got, err := e.askAbout("/v1/orders", withKey(apiKey))
	return got.status, got.fields, err
}

// askAbout asks the gateway about a request with these header fields, to which it adds those of a proxy.
func (e *edge) askAbout(uri string, fields http.Header) (result, error) {
	fields.Set("X-Forwarded-Method", "GET")
	fields.Set("X-Forwarded-Uri", uri)
	fields.Set("X-Forwarded-For", "203.0.113.9")
	return fetch(httpClient, http.MethodGet, "http://"+e.http+"/auth", "", fields)
}

func (e *edge) asks(status int, apiKey string) {
	e.t.Helper()
	got, err := e.askDirectly(apiKey)
	if err != nil || got != status {
		e.t.Errorf("orders are answered %d, %v; want %d", got, err, status)
	}
}

// stop ends the gateway with SIGTERM.
func (e *edge) stop() {
	e.t.Helper()
	e.gateway.Signal(e.t, syscall.SIGTERM)
	if code := e.gateway.Wait(e.t, 30*time.Second); code != 0 {
		e.t.Errorf("the gateway ended with %d", code)
	}
}

func TestGatewayReloadsOnSIGHUPAndDrainsOnSIGTERM(t *testing.T) {
	t.Parallel()
	e := gatewayEdge(t)
	reader, writer := e.m.key("reader", "partner", "scopes", "orders:read"), e.m.key("writer", "partner", "scopes", "orders:write")
	e.asks(http.StatusOK, reader)
	e.file("gateway.hcl", strings.Replace(e.fit(docsFile(t, "gateway.hcl")), `["orders:read"]`, `["orders:write"]`, 1))
	e.gateway.Signal(t, syscall.SIGHUP)
	e.becomes(http.StatusForbidden, reader)

	const requests = 5
	e.asksAll(http.StatusOK, slices.Repeat([]string{writer}, requests))
	e.stop()
	if !strings.Contains(e.gateway.Log(), "draining") {
		t.Error("it does not drain")
	}
	// The gateway reports the uses before it ends.
	if n := e.m.info("writer").Versions[0].UseCount; n != requests {
		t.Errorf("%d uses are counted, want %d", n, requests)
	}
}

// becomes waits until a request for orders with the key is answered with status.
func (e *edge) becomes(status int, apiKey string) {
	e.t.Helper()
	eventually(e.t, 15*time.Second, func() error {
		got, err := e.askDirectly(apiKey)
		if err != nil || got != status {
			return fmt.Errorf("%d, want %d: %w", got, status, err)
		}
		return nil
	})
}
