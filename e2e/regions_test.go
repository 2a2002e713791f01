// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// twoRegions has two Vaults, and a gateway in each region that is connected to both.
type twoRegions struct {
	t        *testing.T
	eu, us   *region
	gateways []*regionalGateway
	// round waits until each customer has sent a further request to each gateway.
	round func()
}

// TestTwoRegions follows "Several regions, or another Vault" while 200 customers send requests to both
// gateways. None may be refused. REGION_OUTAGE is for how many seconds one Vault is away; 300 is the full test.
func TestTwoRegions(t *testing.T) {
	t.Parallel()
	w := &twoRegions{t: t, eu: newRegion(enable(t, ownRaft(t), "apikeys"), "eu"), us: newRegion(onDev(t), "us")}
	w.gateways = []*regionalGateway{startRegional(t, "frankfurt", w.eu, w.us), startRegional(t, "virginia", w.eu, w.us)}
	for _, g := range w.gateways {
		g.shows("/metrics", `apikeys_verifier_ready{vault="eu"} 1`)
		g.shows("/metrics", `apikeys_verifier_ready{vault="us"} 1`)
	}
	w.round = startTraffic(t, []*region{w.eu, w.us}, w.gateways)
	w.round()

	var rotating sync.WaitGroup
	rotating.Go(w.eu.rotateAll)
	rotating.Go(w.us.rotateAll)
	rotating.Wait()
	w.round()

	w.requestsFollowThePrefix()
	w.aCustomerMoves()
	w.revokes(w.us, "us-revoked")
	w.usIsAway(time.Duration(harness.EnvNumber(t, "REGION_OUTAGE", 1, 2)) * time.Second)
	w.euMoves()
	w.revokes(w.eu, "eu-moved")
	w.round()
}

func (w *twoRegions) requestsFollowThePrefix() {
	g := w.gateways[0]
	leaked := map[*region]string{}
	for _, r := range []*region{w.eu, w.us} {
		name := r.label + "-self"
		old := r.key(name, "partner")
		g.asks(http.StatusOK, old)
		keyID, _ := g.post(http.StatusOK, "lookup-self", "api_key", old)["key_id"].(string)
		leaked[r], _ = g.post(http.StatusOK, "rotate-self", "api_key", old)["api_key"].(string)
		g.asks(http.StatusOK, leaked[r])

		resp, err := httpClient.Post("http://"+g.http+"/uses", "text/plain", strings.NewReader("40 "+keyID+" 1 \n"))
		if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusNoContent {
			w.t.Fatalf("uses from a cache: %v", err)
		}
		growsTo(w.t, 3*regionPatience, "the count of uses of "+name, 41, func() int { return r.info(name).version(1).UseCount })
	}
	if got := g.post(http.StatusOK, "report-leak", "tokens", leaked[w.eu]+", "+leaked[w.us]+"\nother_0123456789abcdef")["received"]; got != 3.0 {
		w.t.Errorf("%v keys were received", got)
	}
	for r, apiKey := range leaked {
		g.becomes(http.StatusUnauthorized, apiKey)
		g.shows("/metrics", `apikeys_verifier_lost_uses_total{vault="`+r.label+`"} 0`)
	}

	// A key of no Vault gets the same answers as one that its Vault does not accept.
	w.eu.role("unlisted", "prefix", "tm_europe")
	unlisted := w.eu.key("unlisted", "unlisted")
	g.asks(http.StatusUnauthorized, unlisted)
	g.shows("/metrics", "apikeys_gateway_keys_without_vault_total 1")
	own, vaults := g.post(http.StatusBadRequest, "rotate-self", "api_key", unlisted), g.post(http.StatusBadRequest, "rotate-self", "api_key", leaked[w.us])
	if fmt.Sprint(own) != fmt.Sprint(vaults) {
		w.t.Errorf("the gateway says %v, and Vault %v", own, vaults)
	}
	eventually(w.t, regionPatience, func() error {
		if !slices.ContainsFunc(strings.Split(g.gateway.Log(), "\n"), func(line string) bool {
			return strings.Contains(line, `"code":"COMPROMISED"`) && strings.Contains(line, `"vault":"us"`)
		}) {
			return fmt.Errorf("the access log does not name the Vault of a refused key:\n%s", g.gateway.Log())
		}
		return nil
	})
}

// claim hands a key over at a gateway, and returns it with the spent code.
func (w *twoRegions) claim(r *region, name string) (apiKey, code string) {
	code, _ = r.write("handover/"+name, nil)["code"].(string)
	issued.add(code, aClaimCode)
	apiKey, _ = w.gateways[0].post(http.StatusOK, "claim", "code", code)["api_key"].(string)
	return apiKey, code
}

func (w *twoRegions) aCustomerMoves() {
	name, old := w.eu.customer(0), *w.eu.keys[0].Load()
	w.us.key(name, "partner")
	moved, code := w.claim(w.us, name)
	w.gateways[1].post(http.StatusBadRequest, "claim", "code", code)
	w.eu.cli("patch", w.eu.path+"/keys/"+name, "expire_time="+time.Now().Add(14*24*time.Hour).Format(time.RFC3339))
	eventually(w.t, regionPatience, func() error {
		if status, header, err := w.gateways[1].askFully(old); status != http.StatusOK || header.Get("X-Key-Ends") == "" {
			return fmt.Errorf("the old key is answered %d without its end, error: %w", status, err)
		}
		return nil
	})
	w.eu.keys[0].Store(&moved)
	w.round()
	w.eu.write("revoke/"+name, fields("all", true, "force", true))
	for _, g := range w.gateways {
		g.becomes(http.StatusUnauthorized, old)
	}
}

// revokes checks that no gateway accepts a request that begins more than 1.25 seconds after a revocation. The
// short test shares its machine, and so has three attempts.
func (w *twoRegions) revokes(r *region, name string) {
	for attempt := 1; ; attempt++ {
		name := fmt.Sprint(name, "-", attempt)
		apiKey := r.key(name, "partner")
		for _, g := range w.gateways {
			g.asks(http.StatusOK, apiKey)
		}
		r.write("revoke/"+name, fields("all", true, "force", true))
		time.Sleep(1250 * time.Millisecond)
		late := slices.ContainsFunc(w.gateways, func(g *regionalGateway) bool {
			status, _ := g.askDirectly(apiKey)
			return status != http.StatusUnauthorized
		})
		if !late {
			return
		}
		if attempt == 3 || os.Getenv("REGION_OUTAGE") != "" {
			w.t.Fatalf("%s is not refused 1.25 seconds after its revocation", name)
		}
	}
}

// usIsAway makes one Vault hang, and then refuse connections.
func (w *twoRegions) usIsAway(outage time.Duration) {
	unknown := w.us.key("us-unused", "partner")
	w.eu.key("eu-claimed", "partner")
	end := time.Now().Add(outage)
	w.us.line.holdUp()
	began := time.Now()
	claimed, code := w.claim(w.eu, "eu-claimed")
	w.gateways[1].asks(http.StatusOK, claimed)
	if took := time.Since(began); took >= regionPatience {
		w.t.Errorf("a customer in eu has waited for us: %s", took)
	}
	w.revokes(w.eu, "eu-revoked")
	time.Sleep(time.Until(end) / 2)

	w.us.line.setCut(true)
	w.us.line.release()
	w.gateways[0].post(http.StatusServiceUnavailable, "claim", "code", code) // it could be one of us
	w.gateways[0].post(http.StatusServiceUnavailable, "report-leak", "tokens", []string{claimed, unknown})
	w.eu.rejects("COMPROMISED", claimed)
	cold := startRegional(w.t, "cold", w.eu, w.us)
	cold.shows("/-/ready", `"unusable_vaults":["us"]`)
	cold.asks(http.StatusOK, *w.eu.keys[1].Load())
	cold.asks(http.StatusServiceUnavailable, unknown)
	w.round()
	time.Sleep(time.Until(end))

	w.us.line.setCut(false)
	for _, g := range w.gateways {
		g.becomes(http.StatusOK, unknown)
	}
}

// euMoves takes a Vault to another server by a snapshot, behind the same address.
func (w *twoRegions) euMoves() {
	t, old := w.t, w.eu.srv
	next := harness.StartRaft(t, harness.Options{})
	plugin := harness.Plugin(t, harness.PluginOptions{Version: pluginVersion, Commit: "e2e"})
	next.RegisterPlugin(t, harness.PluginName, plugin.Version, plugin.Path, plugin.SHA256)

	w.eu.line.setCut(true)
	var snapshot bytes.Buffer
	must(t, old.Client.Sys().RaftSnapshot(&snapshot))
	old.Stop(t)
	must(t, next.Client.Sys().RaftSnapshotRestore(&snapshot, true))
	eventually(t, time.Minute, func() error { return answers(next.Addr+"/v1/sys/health", http.StatusServiceUnavailable) }) // sealed
	next.RootToken, next.UnsealKey = old.RootToken, old.UnsealKey
	next.Client.SetToken(old.RootToken)
	next.Unseal(t)
	w.eu.mount = w.eu.at(next)
	w.eu.line.leadTo(strings.TrimPrefix(next.Addr, "http://"))
	w.eu.line.setCut(false)
	fresh := w.eu.key("eu-fresh", "partner")
	for _, g := range w.gateways {
		g.becomes(http.StatusOK, fresh)
	}
	w.round()
}

// BenchmarkTwoVaultsBesideOne sends requests with known keys to a gateway with two Vaults and to one with one,
// in turns, and compares the medians of their times.
func BenchmarkTwoVaultsBesideOne(b *testing.B) {
	eu, us := newRegion(onRaft(b), "eu"), newRegion(onDev(b), "us")
	gateways := [2]*regionalGateway{startRegional(b, "one", us), startRegional(b, "two", eu, us)}
	gateways[1].shows("/metrics", `apikeys_verifier_ready{vault="us"} 1`)
	var times [2][]time.Duration
	for n := 0; b.Loop(); n++ {
		for turn := range gateways {
			i := (n + turn) % 2
			start := time.Now()
			gateways[i].asks(http.StatusOK, *us.keys[n%len(us.keys)].Load())
			times[i] = append(times[i], time.Since(start))
		}
	}
	slices.Sort(times[0])
	slices.Sort(times[1])
	b.ReportMetric(float64(times[1][len(times[1])/2])/float64(times[0][len(times[0])/2]), "two/one")
}
