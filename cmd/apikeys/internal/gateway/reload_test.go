// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(content), 0o600))
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return string(content)
}

// watches makes path the configuration of the gateway, as if it had just been loaded from there.
func (g *testGateway) watches(path string) {
	g.paths = []string{path}
	g.acted = lookOf(g.read())
	g.seen = g.acted
}

// metric checks that the metrics of the gateway have this line.
func (g *testGateway) metric(t *testing.T, line string) {
	t.Helper()
	if body := g.adminAnswer("/metrics"); !strings.Contains(body, line+"\n") {
		t.Errorf("metrics have no %s", line)
	}
}

func (g *testGateway) adminAnswer(path string) string {
	w := httptest.NewRecorder()
	g.admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, http.NoBody))
	return w.Body.String()
}

// status returns the status for a request with a good key, and orders that for /v1/orders.
func (g *testGateway) status(method, path string) int {
	return g.ask(method, path, http.Header{"X-Api-Key": {goodKey}}).StatusCode
}

func (g *testGateway) orders() int { return g.status(http.MethodGet, "/v1/orders") }

func TestReloadBySignal(t *testing.T) {
	t.Parallel()
	g := start(t, testConfig)
	content := readFile(t, g.paths[0])
	writeFile(t, g.paths[0], strings.Replace(content, `["orders:read"]`, `["orders:delete"]`, 1))
	g.reload <- syscall.SIGHUP
	eventually(t, func() bool { return g.orders() == http.StatusForbidden })

	writeFile(t, g.paths[0], strings.Replace(content, `route "orders" {`, `route "orders" { nonsense = 1`, 1))
	g.reload <- syscall.SIGHUP
	eventually(t, func() bool { return strings.Contains(g.log.String(), "the previous one still applies") })
	if got := g.orders(); got != http.StatusForbidden {
		t.Errorf("after a bad reload: %d", got)
	}
	g.metric(t, `apikeys_gateway_config_reloads_total{result="failure"} 1`)
	g.metric(t, `apikeys_gateway_config_last_reload_successful 0`)
	if ready := g.adminAnswer("/-/ready"); !strings.Contains(ready, `"ready":true`) || !strings.Contains(ready, `"config_current":false`) {
		t.Errorf("ready after a bad reload: %s", ready)
	}

	// A setting that needs a restart keeps its value, and the log says so.
	writeFile(t, g.paths[0], content+"drain_timeout = \"1h\"\n")
	g.reload <- syscall.SIGHUP
	eventually(t, func() bool { return strings.Contains(g.log.String(), "need a restart") && g.orders() == http.StatusOK })
	g.metric(t, `apikeys_gateway_config_last_reload_successful 1`)
	if ready := g.adminAnswer("/-/ready"); !strings.Contains(ready, `"config_current":true`) {
		t.Errorf("ready after a good reload: %s", ready)
	}
}

func TestFilesAreWatched(t *testing.T) {
	t.Parallel()
	g := start(t, testConfig)
	content := readFile(t, g.paths[0])
	writeFile(t, g.paths[0], content+"\n# changed\n")
	eventually(t, func() bool { return strings.Contains(g.log.String(), "is reloaded") })
}

// TestWatchWaitsForWholeFiles looks at the files as the timer does, and checks that they
// are loaded only if they have not changed since the last look.
func TestWatchWaitsForWholeFiles(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig)
	file := filepath.Join(t.TempDir(), "gateway.hcl")
	writeFile(t, file, testConfig)
	g.watches(file)
	look := func(what, want string) {
		t.Helper()
		before := g.log.String()
		err := g.reloadIfChanged()
		said := strings.TrimPrefix(g.log.String(), before)
		if want == "" && (err != nil || said != "") {
			t.Errorf("%s: %v, log: %s", what, err, said)
		}
		if !strings.Contains(said, want) {
			t.Errorf("%s: log %q, want %s", what, said, want)
		}
	}
	changed := strings.Replace(testConfig, `["orders:read"]`, `["orders:delete"]`, 1)

	look("nothing is changed", "")
	writeFile(t, file, changed[:len(changed)/2])
	look("a file that is being written", "")
	writeFile(t, file, changed)
	look("a file that is written just now", "")
	look("a file that is written", "is reloaded")
	look("once", "")
	if got := g.orders(); got != http.StatusForbidden {
		t.Errorf("after a change: %d", got)
	}

	must(t, os.Remove(file))
	look("a file that is being replaced", "")
	look("a file that is gone", "the previous one still applies")
	look("that is said once", "")
	if g.outdated.Load() == false || g.orders() != http.StatusForbidden {
		t.Error("without the file, what was read before must stay, and must not count as current")
	}
	if err := g.Reload(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a signal without the file: %v", err)
	}
	writeFile(t, file, changed)
	look("a file that is back just now", "")
	look("a file that is back", "is reloaded")
	if g.outdated.Load() {
		t.Error("with the file back, the configuration must be current")
	}
}

// TestNoReloadOpensAllRoutes empties the file with all routes, and then removes it. Each
// time the reload fails and the routes stay in force.
func TestNoReloadOpensAllRoutes(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig)
	dir := t.TempDir()
	rest, routes, found := strings.Cut(testConfig, `route "health"`)
	if !found {
		t.Fatal("no routes to take away")
	}
	routes = `route "health"` + routes
	writeFile(t, dir+"/gateway.hcl", rest)
	writeFile(t, dir+"/routes.hcl", routes)
	g.watches(dir)
	status := func() int { return g.status(http.MethodPost, "/v1/orders") } // the key does not have the scope orders:write

	writeFile(t, dir+"/routes.hcl", "")
	must(t, g.reloadIfChanged())
	for _, reload := range []func() error{g.reloadIfChanged, g.Reload} { // the second look, and a signal
		if err := reload(); err == nil || !strings.Contains(err.Error(), "if this is intended") {
			t.Errorf("no routes: %v", err)
		}
	}
	must(t, os.Remove(dir+"/routes.hcl"))
	if err := g.Reload(); err == nil {
		t.Error("no file of routes was taken")
	}
	if !g.outdated.Load() || status() != http.StatusForbidden {
		t.Errorf("without routes: %d, outdated %v", status(), g.outdated.Load())
	}

	writeFile(t, dir+"/routes.hcl", routes)
	if err := g.Reload(); err != nil || g.outdated.Load() || status() != http.StatusForbidden {
		t.Errorf("with them again: %v, %d", err, status())
	}

	// A gateway that was started without routes may reload without any, and may get some.
	open := newTestGateway(t, rest)
	open.paths = []string{dir}
	writeFile(t, dir+"/routes.hcl", "")
	if err := open.Reload(); err != nil {
		t.Errorf("from no routes to none: %v", err)
	}
	writeFile(t, dir+"/routes.hcl", routes)
	if err := open.Reload(); err != nil {
		t.Errorf("from no routes to some: %v", err)
	}
}

// TestNoReloadOpensTheRoutesOfAFile empties one of several files with routes. The reload
// fails and its routes stay in force.
func TestNoReloadOpensTheRoutesOfAFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const admin = `route "admin" {
  path   = "/admin"
  scopes = ["admin"]
}
`
	writeFile(t, dir+"/admin.hcl", admin)
	writeFile(t, dir+"/gateway.hcl", testConfig)
	writeFile(t, dir+"/rest.hcl", `route "rest" {}`)
	config, _, err := load(dir)
	must(t, err)
	g := newTestGateway(t, testConfig)
	g.policy.Store(newPolicy(config.Policy, listenerFiles{}))
	g.paths = []string{dir}
	status := func() int { return g.status(http.MethodGet, "/admin") } // the key does not have the scope admin
	for _, content := range []string{"", "# " + strings.ReplaceAll(admin, "\n", "\n# "), `drain_delay = "0s"`} {
		writeFile(t, dir+"/admin.hcl", content)
		for range 2 { // the second reload still knows that the file had routes
			if err := g.Reload(); err == nil || !strings.Contains(err.Error(), dir+"/admin.hcl has no routes any more") {
				t.Errorf("%q: %v", content, err)
			}
		}
		if !g.outdated.Load() || status() != http.StatusForbidden {
			t.Errorf("%q: %d, outdated %v", content, status(), g.outdated.Load())
		}
	}
	writeFile(t, dir+"/admin.hcl", strings.Replace(admin, `"admin"]`, `"admin", "more"]`, 1))
	if err := g.Reload(); err != nil || g.outdated.Load() || status() != http.StatusForbidden {
		t.Errorf("with other routes: %v, %d", err, status())
	}

	// If the file is deleted, its routes are no longer wanted.
	must(t, os.Remove(dir+"/admin.hcl"))
	if err := g.Reload(); err != nil || status() != http.StatusOK {
		t.Errorf("without the file: %v, %d", err, status())
	}
	writeFile(t, dir+"/admin.hcl", "")
	if err := g.Reload(); err != nil {
		t.Errorf("a new file without routes: %v", err)
	}
}

// tlsGateway opens a listener with the certificate and the authority in dir. ask sends it
// a request for /v1/orders with a good key, and returns the status. It trusts ca, and
// presents certs.
func tlsGateway(t *testing.T, dir string) (g *testGateway, ask func(ca *authority, certs ...tls.Certificate) (int, error)) {
	t.Helper()
	config := testConfig + `
listener "http" {
  address            = "127.0.0.1:0"
  tls_cert_file      = "` + dir + `/server.pem"
  tls_key_file       = "` + dir + `/server.key"
  tls_client_ca_file = "` + dir + `/ca.pem"
}`
	config = strings.NewReplacer("address = \"127.0.0.1:0\"", "address = \"unix:"+dir+"/h\"", "127.0.0.1:1", "unix:"+dir+"/g").Replace(config)
	g = newTestGateway(t, config)
	writeFile(t, dir+"/gateway.hcl", config)
	g.watches(dir + "/gateway.hcl")
	servers, err := g.listen(t.Context())
	must(t, err)
	s := servers[2]
	go func() { _ = s.serve() }()
	t.Cleanup(func() {
		_ = s.http.Close()
		for _, s := range servers {
			_ = s.listener.Close()
		}
	})
	return g, func(ca *authority, certs ...tls.Certificate) (int, error) {
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.pool, Certificates: certs, ServerName: "localhost", MinVersion: tls.VersionTLS12}}}
		defer client.CloseIdleConnections()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+s.listener.Addr().String()+AuthPath, http.NoBody)
		if err != nil {
			return 0, err
		}
		for k, v := range ordersWithKey {
			r.Header.Set(k, v)
		}
		answer, err := client.Do(r)
		if err != nil {
			return 0, err
		}
		return answer.StatusCode, answer.Body.Close()
	}
}

func TestCertificatesAreWatched(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	first := newAuthority(t, dir)
	first.issue(t, dir, "server")
	client := first.issue(t, dir, "client")
	g, ask := tlsGateway(t, dir)
	const noConnection = 0
	expect := func(when string, want int, ca *authority, certs ...tls.Certificate) {
		t.Helper()
		if status, err := ask(ca, certs...); status != want || (err != nil) != (want == noConnection) {
			t.Errorf("%s: %d, %v, want %d", when, status, err, want)
		}
	}
	expect("with a certificate", http.StatusOK, first, client)
	expect("without a certificate", noConnection, first)

	// The authority, the certificate and the configuration are new, but the file with the key
	// of the server is still the old one. Nothing changes.
	config := readFile(t, g.paths[0])
	oldKey := readFile(t, dir+"/server.key")
	second := newAuthority(t, dir)
	second.issue(t, dir, "server")
	newKey := readFile(t, dir+"/server.key")
	writeFile(t, dir+"/server.key", oldKey)
	writeFile(t, g.paths[0], strings.Replace(config, `["orders:read"]`, `["orders:delete"]`, 1))
	_ = g.reloadIfChanged()
	if err := g.reloadIfChanged(); err == nil || !strings.Contains(err.Error(), "server.key") {
		t.Errorf("a certificate without its key: %v", err)
	}
	expect("after a reload that failed", http.StatusOK, first, client)
	g.metric(t, `apikeys_gateway_config_last_reload_successful 0`)

	// With the new key, the certificate, the authority and the routes change together.
	writeFile(t, dir+"/server.key", newKey)
	for range 2 {
		must(t, g.reloadIfChanged())
	}
	expect("with the old authority", noConnection, first, client)
	expect("with the new authority", http.StatusForbidden, second, second.issue(t, dir, "client"))

	// If the configuration cannot be used, a new certificate is not used either.
	newAuthority(t, dir).issue(t, dir, "server")
	writeFile(t, g.paths[0], "nonsense = 1")
	if err := g.Reload(); err == nil {
		t.Error("nonsense was taken")
	}
	expect("after nonsense", http.StatusForbidden, second, second.issue(t, t.TempDir(), "client"))
}

type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t *testing.T, dir string) *authority {
	t.Helper()
	a := &authority{pool: x509.NewCertPool()}
	a.cert = &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}
	a.key = newKey(t)
	der, err := x509.CreateCertificate(rand.Reader, a.cert, a.cert, &a.key.PublicKey, a.key)
	must(t, err)
	a.cert, err = x509.ParseCertificate(der)
	must(t, err)
	a.pool.AddCert(a.cert)
	writePEM(t, filepath.Join(dir, "ca.pem"), "CERTIFICATE", der)
	return a
}

func (a *authority) issue(t *testing.T, dir, name string) tls.Certificate {
	t.Helper()
	key := newKey(t)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2), DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a.cert, &key.PublicKey, a.key)
	must(t, err)
	keyDER, err := x509.MarshalECPrivateKey(key)
	must(t, err)
	certFile, keyFile := filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	writePEM(t, certFile, "CERTIFICATE", der)
	writePEM(t, keyFile, "EC PRIVATE KEY", keyDER)
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	must(t, err)
	return pair
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return key
}

func writePEM(t *testing.T, path, kind string, der []byte) {
	t.Helper()
	writeFile(t, path, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
}
