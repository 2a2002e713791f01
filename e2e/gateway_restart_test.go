// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// gatewayWithFile starts a gateway with a cache file, on an engine without a Vault.
func gatewayWithFile(t testing.TB, m *mount, vault *line, name string, maxStale time.Duration) *edge {
	t.Helper()
	e := newEdge(t, m, vault)
	e.config = e.file("gateway.hcl", fmt.Sprintf(`
vault {
  address = "http://%s"
  auth "token_file" { path = %q }
}
verifier {
  name       = %q
  max_stale  = %q
  cache_file = %q
}
listener "http" { address = %q }
listener "admin" { address = %q }
`, vault.addr, e.file("token", m.token), name, maxStale, e.dir+"/gateway.cache", e.http, e.admin))
	e.start()
	return e
}

// kill ends the gateway as a crash does.
func (e *edge) kill() {
	e.t.Helper()
	e.gateway.Signal(e.t, syscall.SIGKILL)
	e.gateway.Wait(e.t, 10*time.Second)
}

func embedded(t testing.TB) (*mount, *line) {
	t.Helper()
	srv := harness.StartEmbedded(t)
	return &mount{t: t, srv: srv, path: "apikeys", token: srv.RootToken}, newLine(t, strings.TrimPrefix(srv.Addr, "http://"))
}

// TestGatewaysRestartWithoutVault stops Vault, and kills and restarts three gateways again and again under
// load. Every key that a gateway knew is accepted, and a key whose revocation it had confirmed is not.
//
// With GATEWAY_RESTARTS it does so that many times for each gateway, with a real Vault and 1000 keys. These must be
// accepted one second after the first request to Vault has failed, until max_stale is over, and no longer.
func TestGatewaysRestartWithoutVault(t *testing.T) {
	t.Parallel()
	restarts, whole := harness.EnvNumber(t, "GATEWAY_RESTARTS", 1, 4), os.Getenv("GATEWAY_RESTARTS") != ""
	keys, maxStale := 100, 10*time.Minute
	var m *mount
	if whole {
		m, keys, maxStale = enable(t, ownRaft(t), "apikeys"), 1000, time.Duration(restarts)*2*time.Second
	} else {
		m, _ = embedded(t)
	}
	m.role("partner", "overlap_period", "1h")
	good, revoked := m.importMany("partner", keys), m.key("revoked", "partner")
	var gateways []*edge
	for i := range 3 {
		e := gatewayWithFile(t, m, newLine(t, strings.TrimPrefix(m.srv.Addr, "http://")), fmt.Sprint("gw-", i), maxStale)
		e.asksAll(http.StatusOK, append(good, revoked))
		gateways = append(gateways, e)
	}
	time.Sleep(2 * time.Second) // what was looked up is written with the next answer of the feed
	m.write("revoke/revoked", fields("version", 1, "force", true))
	for i := range gateways {
		name := fmt.Sprint("verifiers/gw-", i)
		becomes(t, 10*time.Second, "behind of "+name, "0", func() string { return fmt.Sprint(m.read(name)["behind"]) })
	}
	lost := time.Now()
	if whole {
		m.srv.Seal(t)
	}
	for _, e := range gateways {
		e.vault.setCut(true)
	}
	away := time.Now()
	if whole {
		m.srv.Stop(t)
	}

	var group sync.WaitGroup
	for _, e := range gateways {
		group.Go(func() {
			for n := range restarts {
				var stop atomic.Bool
				var load sync.WaitGroup
				for worker := range 4 {
					load.Go(func() {
						for i := worker; !stop.Load(); i += 7 {
							time.Sleep(time.Millisecond)
							if status, err := e.askDirectly(good[i%keys]); err == nil && status != http.StatusOK {
								t.Errorf("under load, a known key is answered %d", status)
							}
						}
					})
				}
				e.asksAll(http.StatusOK, good[n*keys/restarts:(n+1)*keys/restarts])
				e.asks(http.StatusServiceUnavailable, revoked)
				e.kill()
				stop.Store(true)
				load.Wait()
				e.vault.refused.Store(0)
				e.start()
				if took := time.Since(time.Unix(0, e.vault.refused.Load())); whole && took > time.Second {
					t.Errorf("the gateway was ready %s after its first request to Vault had failed", took)
				}
			}
		})
	}
	group.Wait()
	t.Logf("%d restarts of each gateway took %s", restarts, time.Since(away))
	if whole {
		time.Sleep(time.Until(lost.Add(maxStale - 5*time.Second)))
		for _, e := range gateways {
			e.asksAll(http.StatusOK, good[:500])
		}
		time.Sleep(time.Until(away.Add(maxStale + time.Second)))
		for _, e := range gateways {
			e.asksAll(http.StatusServiceUnavailable, good[:500])
		}
		m.srv.Start(t)
		m.srv.Unseal(t)
	}
	for _, e := range gateways {
		e.vault.setCut(false)
		e.becomes(http.StatusUnauthorized, revoked)
		e.asks(http.StatusOK, good[0])
	}
}

// asksAll is asks for many keys, some at a time.
func (e *edge) asksAll(status int, apiKeys []string) {
	e.t.Helper()
	var group errgroup.Group
	group.SetLimit(32)
	for _, apiKey := range apiKeys {
		group.Go(func() error { e.asks(status, apiKey); return nil })
	}
	_ = group.Wait()
}

// TestAnIncidentWaitsForAGatewayThatHasStopped stops a gateway, ends a leaked key, takes Vault away, and
// starts the gateway. It accepts the key no longer than the incident has said. When Vault is back, the new
// process has taken the place of the stopped one.
func TestAnIncidentWaitsForAGatewayThatHasStopped(t *testing.T) {
	t.Parallel()
	const maxStale = 20 * time.Second
	m, vault := embedded(t)
	m.role("partner", "overlap_period", "1h")
	leaked, good := m.key("leaked", "partner"), m.key("good", "partner")
	e := gatewayWithFile(t, m, vault, "gw", maxStale)
	e.asks(http.StatusOK, leaked)
	e.asks(http.StatusOK, good)
	time.Sleep(2 * time.Second)
	e.stop()
	m.write("incidents/leak", fields("keys", "leaked", "mode", "replace", "reason", "a leak"))
	evidence := m.item("leak", "edge")
	until := regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`).FindString(evidence)
	end, err := time.Parse(time.RFC3339, until)
	if strings.HasPrefix(evidence, "passed") || err != nil || !strings.Contains(evidence, "gw") {
		t.Fatalf("the incident does not wait for the gateway: %s", evidence)
	}
	vault.setCut(true)
	e.start()
	e.asks(http.StatusOK, good)
	for asked := time.Now(); ; asked = time.Now() {
		status, err := e.askDirectly(leaked)
		must(t, err)
		if status == http.StatusServiceUnavailable {
			break
		}
		if asked.After(end.Add(time.Second)) { // times in texts have whole seconds
			t.Fatalf("at %s, the leaked key is answered %d; the incident said %s", asked, status, evidence)
		}
		time.Sleep(100 * time.Millisecond)
	}
	vault.setCut(false)
	e.becomes(http.StatusUnauthorized, leaked)
	e.asks(http.StatusOK, good)
	m.passed(10*time.Second, "leak", "edge")
	if a := m.call("LIST", "verifiers", nil); fmt.Sprint(a.data["keys"]) != "[gw]" {
		t.Errorf("the verifiers are %v", a.data["keys"])
	}
}
