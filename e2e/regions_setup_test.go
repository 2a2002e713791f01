// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// regionPatience is the gateways' timeout for a request to Vault. It is long enough for a busy machine.
const regionPatience = 10 * time.Second

// region is a Vault with its customers.
type region struct {
	*mount
	label string
	line  *line
	// keys has the API key that each customer sends now.
	keys []atomic.Pointer[string]
}

func newRegion(m *mount, label string) *region {
	m.t.Helper()
	const customers = 100
	r := &region{mount: m, label: label, line: newLine(m.t, strings.TrimPrefix(m.srv.Addr, "http://")), keys: make([]atomic.Pointer[string], customers)}
	m.write("config", fields("report_leak", true))
	m.role("partner", "prefix", "tm_"+label, "overlap_period", "1h", "self_rotation", true, "leak_response", "revoke")
	m.srv.Policy(m.t, "gateway-"+m.path, strings.ReplaceAll(policy(m.t, "verifier"), `"apikeys/`, `"`+m.path+`/`))
	enableOnce(m.t, m.srv, "approle")
	for i := range r.keys {
		r.keys[i].Store(new(m.key(r.customer(i), "partner")))
	}
	return r
}

func (r *region) customer(i int) string { return fmt.Sprintf("%s-%d", r.label, i) }

// rotateAll rotates each key, and its customer changes at once. It can run in any goroutine.
func (r *region) rotateAll() {
	for i := range r.keys {
		made, err := r.send(http.MethodPost, r.path+"/rotate/"+r.customer(i), nil)
		if err != nil || !made.ok() {
			r.t.Errorf("rotate %s: %v", r.customer(i), err)
			return
		}
		apiKey, _ := made.data["api_key"].(string)
		r.keys[i].Store(&apiKey)
	}
}

// regionalGateway is a gateway with a handover listener.
type regionalGateway struct {
	*edge
	handover string
}

// startRegional starts a gateway with the vault blocks that the page has for these regions.
func startRegional(t testing.TB, name string, regions ...*region) *regionalGateway {
	t.Helper()
	e := newEdge(t, nil, nil)
	g := &regionalGateway{edge: e, handover: harness.FreeAddr(t)}
	config := fmt.Sprintf(`decision_timeout = "20s"
verifier {
  name            = %[1]q
  source          = %[1]q
  report_interval = "1s"
  cache_file      = "%[2]s/cache"
}
listener "http" { address = %[3]q }
listener "admin" { address = %[4]q }
listener "handover" {
  address    = %[5]q
  public_url = "http://%[5]s/"
}
`, name, e.dir, e.http, e.admin, g.handover)
	page := harness.ReadFile(t, "..", "docs", "how-to", "several-regions.md")
	for _, r := range regions {
		login := addApp(t, r.srv, "approle", r.path+"-"+name, "gateway-"+r.path)
		e.file(r.label+"-role-id", login.roleID)
		e.file(r.label+"-secret-id", login.secretID)
		head := fmt.Sprintf("vault %q {\n", r.label)
		_, block, _ := strings.Cut(page, head)
		block, _, _ = strings.Cut(block, "\n}\n")
		block = strings.NewReplacer("https://vault."+r.label+".example.com:8200", "http://"+r.line.addr, "/etc/apikeys/", e.dir+"/").Replace(block)
		if !strings.Contains(block, r.line.addr) {
			t.Fatalf("the page has no address for %s", r.label)
		}
		config += fmt.Sprintf("%s%s\nmount = %q\ntimeout = %q\n}\n", head, block, r.path, regionPatience.String())
	}
	e.config = e.file("gateway.hcl", config)
	e.start()
	return g
}

// post sends the request of a customer, and returns the data of the response.
func (g *regionalGateway) post(status int, path string, pairs ...any) map[string]any {
	g.t.Helper()
	body, _ := json.Marshal(fields(pairs...))
	resp, err := httpClient.Post("http://"+g.handover+"/v1/apikeys/"+path, "application/json", bytes.NewReader(body))
	must(g.t, err)
	defer func() { _ = resp.Body.Close() }()
	var got struct {
		Data   map[string]any `json:"data"`
		Errors []string       `json:"errors"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&got); err != nil || resp.StatusCode != status {
		g.t.Fatalf("%s: %d %q, %v; want %d", path, resp.StatusCode, got.Errors, err, status)
	}
	if status != http.StatusOK {
		return map[string]any{"errors": got.Errors}
	}
	noteKeys(got.Data)
	return got.Data
}

// shows waits until a page of the admin listener has a text.
func (e *edge) shows(path, text string) {
	e.t.Helper()
	eventually(e.t, 3*regionPatience, func() error {
		got, err := fetch(httpClient, http.MethodGet, "http://"+e.admin+path, "", nil)
		if err == nil && (got.status != http.StatusOK || !strings.Contains(got.body, text)) {
			err = fmt.Errorf("%s answers %d without %s", path, got.status, text)
		}
		return err
	})
}

// startTraffic lets all customers send requests to all gateways until the test ends. None may be refused.
// The function that it returns waits until each has sent a further one to each gateway.
func startTraffic(t testing.TB, regions []*region, gateways []*regionalGateway) (round func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var sent, refused atomic.Int64
	var rounds []*atomic.Int64
	pause := 2 * time.Millisecond
	if os.Getenv("REGION_OUTAGE") != "" {
		pause *= 10 // the long test has time
	}
	for _, g := range gateways {
		for _, r := range regions {
			done := &atomic.Int64{}
			rounds = append(rounds, done)
			running.Go(func() {
				for ; ctx.Err() == nil; done.Add(1) {
					for i := range r.keys {
						sent.Add(1)
						if status, err := g.askDirectly(*r.keys[i].Load()); status != http.StatusOK && refused.Add(1) <= 5 {
							t.Errorf("%s is answered %d, %v", r.customer(i), status, err)
						}
						time.Sleep(pause)
					}
				}
			})
		}
	}
	t.Cleanup(func() {
		cancel()
		running.Wait()
		t.Logf("%d of %d requests were refused", refused.Load(), sent.Load())
	})
	return func() {
		t.Helper()
		var want []int64
		for _, done := range rounds {
			want = append(want, done.Load()+2) // one was under way
		}
		for i, done := range rounds {
			growsTo(t, 2*time.Minute, "the number of rounds of requests", want[i], done.Load)
		}
	}
}
