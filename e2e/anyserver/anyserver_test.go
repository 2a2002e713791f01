// SPDX-License-Identifier: MPL-2.0

// Package anyserver follows docs/how-to/check-keys-in-any-server.md in a folder outside the checkout:
// its servers run on their frameworks, with the installed SDKs and `apikeys dev`.
package anyserver_test

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const (
	keyField = "X-API-Key"
	orders   = "GET /orders?all=1"
	patience = 30 * time.Second
)

// dev is a running `apikeys dev` with the files of the page.
type dev struct {
	*harness.Program
	engine *vaultclient.Client
}

func startDev(t *testing.T, p *project, gateway string) dev {
	t.Helper()
	p.write(t, "gateway.hcl", strings.ReplaceAll(p.files["gateway.hcl"], "127.0.0.1:9180", gateway)+`route "reports" {
		path   = "/reports"
		scopes = ["reports"]
	}`)
	_, port, _ := strings.Cut(harness.FreeAddr(t), ":")
	d := dev{Program: harness.StartProgram(t, harness.ProgramOptions{
		Bin: harness.Apikeys(t), Args: []string{"dev", "-gateway=gateway.hcl", "-import=keys.csv", "-port=" + port}, Dir: p.dir,
		Ready: server{url: "http://" + gateway}.ready,
	})}
	harness.Eventually(t, patience, 20*time.Millisecond, func() (err error) {
		all := regexp.MustCompile(`VAULT_TOKEN=(\S+)\n`).FindAllStringSubmatch(d.Log(), -1)
		if len(all) == 0 || !strings.Contains(d.Log(), ":"+port) {
			return errors.New("apikeys dev has not printed its address and token")
		}
		d.engine, err = vaultclient.New(vaultclient.Config{Address: "http://127.0.0.1:" + port, Auth: vaultclient.Token(all[len(all)-1][1]), ShowReasons: true})
		return err
	})
	return d
}

// write returns the API key and the id of the engine's response, if it has them.
func (d dev) write(t *testing.T, path string, body map[string]any) (key, id string) {
	t.Helper()
	var out struct {
		Key string `json:"api_key"`
		ID  string `json:"key_id"`
	}
	if err := d.engine.Write(t.Context(), path, body, &out); err != nil {
		t.Fatal(err)
	}
	return out.Key, out.ID
}

func TestServersInAnyLanguage(t *testing.T) {
	t.Parallel()
	p, gateway := newProject(t), harness.FreeAddr(t)
	p.env = append(p.env, "APIKEYS_GATEWAY="+gateway)
	key := strings.Split(strings.Split(p.files["keys.csv"], "\n")[1], ",")[1]

	t.Run("the tests of the page need no gateway", func(t *testing.T) {
		out := p.run(t, python+" -m pytest -q test_app.py; "+python+" manage.py test django_test; node --test --test-reporter=tap app.test.mjs")
		for _, want := range []string{"1 passed", "Ran 2 tests", "# pass 1"} {
			if !strings.Contains(out, want) {
				t.Errorf("no %q in:\n%s", want, out)
			}
		}
	})

	d := startDev(t, p, gateway)
	servers := map[string]server{}
	for name, command := range frameworks {
		servers[name] = p.start(t, name, command)
	}
	t.Run("requests", func(t *testing.T) { checkRequests(t, d, servers, key) })
	t.Run("a table answers as the gateway does", func(t *testing.T) { checkTables(t, p, d, gateway, key) })
	t.Run("behind nginx", func(t *testing.T) { checkBehindNginx(t, gateway, servers["FastAPI"], key) })
	t.Run("two rotations", func(t *testing.T) { checkRotations(t, d, servers, key) })

	t.Run("the gateway restarts, and stops", func(t *testing.T) {
		stop := func() {
			d.Signal(t, syscall.SIGINT)
			if code := d.Wait(t, patience); code != 0 {
				t.Errorf("apikeys dev ends with %d", code)
			}
		}
		stop()
		d = startDev(t, p, gateway)
		for _, s := range servers {
			s.expect(t, 200, orders, keyField, key) // its connections are those of the first gateway
		}
		stop()
		for _, s := range servers {
			s.expect(t, 503, orders, keyField, key)
		}
	})
}

func checkRequests(t *testing.T, d dev, servers map[string]server, key string) {
	here, _ := d.write(t, "keys/here", map[string]any{"role": "partner", "bound_cidrs": "127.0.0.1"})
	elsewhere, _ := d.write(t, "keys/elsewhere", map[string]any{"role": "partner", "bound_cidrs": "192.0.2.0/24"})
	for _, s := range servers {
		if r := s.expect(t, 200, orders, keyField, key); r.Get("Cache-Control") != "private" {
			t.Errorf("%s: shared caches may store %v", s.name, r)
		}
		s.expect(t, 200, orders, "Authorization", "Bearer "+key)
		s.expect(t, 401, orders)
		s.expect(t, 401, orders, keyField, "wrong")
		s.expect(t, 401, orders, keyField, key, keyField, key)
		if r := s.expect(t, 403, "POST /orders", keyField, key); !strings.Contains(r.Get("WWW-Authenticate"), "orders:write") {
			t.Errorf("%s does not name the missing scope: %v", s.name, r)
		}
		// Headers of the client describe no other request, and no other client.
		s.expect(t, 403, "POST /orders", keyField, key, "X-Forwarded-Method", "GET")
		s.expect(t, 200, orders, keyField, key, "X-Forwarded-Uri", "/other", "X-Consumer-Name", "other")
		// A proxy on the same host, for which uvicorn 0.17 has no client.
		s.expect(t, 200, orders, keyField, key, "X-Forwarded-For", "127.0.0.1")
		// Paths that are not the public route.
		s.expect(t, 403, "GET /docs%3F/orders")
		s.expect(t, 403, "GET /ORDERS", keyField, key)

		s.expect(t, 403, orders, keyField, elsewhere)
		if r, err := s.send(orders, keyField, here); err != nil || r.status != 200 {
			t.Errorf("%s refuses a key that is bound to the client's address: %v %v", s.name, r, err)
		}
		for _, path := range []string{"/docs", "/openapi.json"} {
			want := map[bool]int{true: 200, false: 404}[s.name == "FastAPI"]
			if r, err := s.send("GET " + path); err != nil || r.status != want {
				t.Errorf("%s: the public route %s: %v %v, want %d", s.name, path, r, err, want)
			}
		}
	}
}

// checkTables compares the responses by a table with those by the gateway, which is reached over TLS here.
func checkTables(t *testing.T, p *project, d dev, gateway, key string) {
	secured := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: gateway})
		r.Out.Header = r.In.Header
	}})
	defer secured.Close()
	p.write(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secured.Certificate().Raw})))
	ca := filepath.Join(p.dir, "ca.pem")
	env := []string{"APIKEYS_GATEWAY=" + secured.URL, "SSL_CERT_FILE=" + ca, "NODE_EXTRA_CA_CERTS=" + ca}
	p.files["table.mjs"] = harness.ReadFile(t, "testdata/table.mjs")
	py, js := p.start(t, "Python", python+" -m uvicorn table:app --port=PORT", env...), p.start(t, "Node", "node table.mjs", env...)

	good, id := d.write(t, "keys/zoe", map[string]any{"role": "partner", "scopes": "orders:read,reports", "custom_metadata": map[string]any{"tariff": "Zoë 50%"}})
	keys := strings.NewReplacer("good", good, "weak", key)
	shown := func(s server, path string, fields []string) string {
		r, err := s.send("GET "+path, fields...)
		challenge, _, _ := strings.Cut(r.Get("WWW-Authenticate"), ", error_description")
		return fmt.Sprint(r.status, strings.ReplaceAll(r.body, id, "ID"), challenge, r.Values("Content-Type"), r.Values("Cache-Control"), err)
	}
	for _, s := range []server{py, js} {
		for _, request := range []string{
			"", "X-API-Key,good", "X-API-Key,weak", "X-API-Key,other", "Authorization,bearer good", "Authorization,Basic good",
			"Authorization,Bearer good,X-API-Key,good", "Authorization,Basic other,X-API-Key,good",
		} {
			split := func(text string) []string { return strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) }
			if table, want := shown(s, "/table", split(request)), shown(s, "/reports", split(keys.Replace(request))); table != want {
				t.Errorf("%s with %q:\nthe table   %s\nthe gateway %s", s.name, request, table, want)
			}
		}
		s.expect(t, 503, "GET /table", keyField, "later")
		if got := shown(s, "/orders", []string{keyField, key}); !strings.Contains(got, `"metadata":{"tariff":"gold"}`) {
			t.Errorf("%s does not get the imported metadata: %s", s.name, got)
		}
	}
	js.expect(t, 200, "GET /orders/route", keyField, key)
	js.expect(t, 401, "GET /orders/route")
	p.start(t, "Flask", frameworks["Flask"], env...).expect(t, 200, orders, keyField, key)
	p.start(t, "Flask without the CA", frameworks["Flask"], env[0]).expect(t, 503, orders, keyField, key)

	upgrade := []string{"Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==", keyField}
	for key, want := range map[string][]int{key: {101}, "wrong": {401, 403}} { // 401 with newer versions of uvicorn
		if r, _ := py.send("GET /orders", append(upgrade, key)...); !slices.Contains(want, r.status) {
			t.Errorf("a WebSocket gets %v, want %v", r, want)
		}
	}
}

// checkBehindNginx does with nginx.conf what docs/how-to/nginx.md says for rate limits and middleware.
func checkBehindNginx(t *testing.T, gateway string, api server, key string) {
	nginx, dir, addr := harness.Tool(t, "nginx", "on Debian: apt-get install nginx"), harness.NewDir(t), harness.FreeAddr(t)
	conf := harness.ReadFile(t, harness.Checkout(t), "docs/how-to/gateway/nginx.conf")
	conf = regexp.MustCompile(`(?m)^ *proxy_set_header (Authorization|X-API-Key) +"";$`).ReplaceAllString(conf, "")
	conf = strings.NewReplacer("127.0.0.1:9180", gateway, "http://api;", api.url+";", "127.0.0.1:8000", addr, "#limit ", "", "10r/s", "1r/m").Replace(conf)
	(&project{dir: dir}).write(t, "main.conf", `daemon off; pid nginx.pid; events {}
		http { access_log off; client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
		`+conf+"}")
	s := server{"nginx", "http://" + addr}
	harness.StartProgram(t, harness.ProgramOptions{Bin: nginx, Args: []string{"-p", dir, "-e", "stderr", "-c", "main.conf"}, Dir: dir, Ready: s.ready})
	for range 21 { // one, and the burst
		s.expect(t, 200, orders, keyField, key)
	}
	if r, err := s.send(orders, keyField, key); r.status != 429 {
		t.Errorf("beyond the limit: %v %v", r, err)
	}
}

// checkRotations rotates twice, while two clients of each server send requests with the key that they have.
func checkRotations(t *testing.T, d dev, servers map[string]server, first string) {
	var current atomic.Value
	current.Store(first)
	var clients sync.WaitGroup
	var sent atomic.Int64
	var done atomic.Bool
	finish := func() { done.Store(true); clients.Wait() }
	defer finish()
	for _, s := range servers {
		for range 2 {
			clients.Go(func() {
				for ; !done.Load() && !t.Failed(); time.Sleep(10 * time.Millisecond) {
					s.expect(t, 200, orders, keyField, fmt.Sprint(current.Load()))
					sent.Add(1)
				}
			})
		}
	}
	for range 2 {
		old := fmt.Sprint(current.Load())
		next, _ := d.write(t, "rotate/acme", map[string]any{})
		for _, s := range servers {
			s.expect(t, 200, orders, keyField, next)
			harness.Eventually(t, patience, 50*time.Millisecond, func() error {
				if r := s.expect(t, 200, orders, keyField, old); r.Get("X-Key-Ends") == "" || r.Get("Sunset") == "" {
					return fmt.Errorf("%s does not tell the client until when its key works", s.name)
				}
				return nil
			})
		}
		current.Store(next)
	}
	finish()
	t.Logf("%d requests", sent.Load())
	d.write(t, "revoke/acme", map[string]any{"version": 1})
	for _, s := range servers {
		harness.Eventually(t, patience, 50*time.Millisecond, func() error {
			_, err := s.answers(401, orders, keyField, first)
			return err
		})
	}
}
