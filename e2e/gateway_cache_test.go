// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net/http"
	"syscall"
	"time"
)

// speaksHTTP2 checks that clients can use HTTP/2 at an address, whether an answer is cached or not.
func (p *proxied) speaksHTTP2(addr string) {
	p.t.Helper()
	apiKey := p.m.key("modern", "partner", "scopes", "orders:read,orders:write")
	modern := &http.Transport{Protocols: &http.Protocols{}}
	modern.Protocols.SetUnencryptedHTTP2(true)
	defer modern.CloseIdleConnections()
	there := proxied{edge: p.edge, url: "http://" + addr, client: &http.Client{Timeout: 30 * time.Second, Transport: modern}}
	for range 3 {
		got := there.send(http.MethodPost, "/v1/orders", "the body", withKey(apiKey))
		p.expect("HTTP/2", got, http.StatusOK)
		if got.seen != nil && got.seen.Body != "the body" {
			p.t.Errorf("HTTP/2: the upstream saw the body %q", got.seen.Body)
		}
		p.expect("HTTP/2 with a wrong key", there.get("/v1/orders", withKey("wrong")), http.StatusUnauthorized)
	}
}

// countsEachUse checks that Vault counts each request once, although the proxy asks the
// gateway only about a few of them, and reloads its configuration meanwhile.
func (p *proxied) countsEachUse() {
	p.t.Helper()
	apiKey := p.m.key("counted", "partner", "scopes", "orders:read")
	const requests = 300
	for i := range requests {
		if i == requests/2 {
			p.proxy.Signal(p.t, syscall.SIGHUP)
		}
		p.expect("a request that is counted", p.get("/v1/orders", withKey(apiKey)), http.StatusOK)
	}
	becomes(p.t, time.Minute, "the count of uses", requests, func() int { return p.m.info("counted").Versions[0].UseCount })
}

// endsOnTime checks that no request with an old version passes after its overlap.
func (p *proxied) endsOnTime() {
	p.t.Helper()
	old := p.m.key("ends", "partner", "scopes", "orders:read")
	const overlap = 3 * time.Second
	p.m.rotate("ends", "overlap_period", overlap.String())
	end := time.Now().Add(overlap) // answers have whole seconds
	for {
		began := time.Now()
		switch got := p.get("/v1/orders", withKey(old)); {
		case got.status == http.StatusUnauthorized && !began.Before(end.Add(-time.Second)):
			return
		case got.status != http.StatusOK || began.After(end):
			p.t.Fatalf("%s after its end, an old version is answered %d", began.Sub(end), got.status)
		}
	}
}

// dependsOnAll sends a request that passes, and at once others that differ from it in one
// thing, and that the gateway refuses.
func (p *proxied) dependsOnAll() {
	p.t.Helper()
	apiKey := p.m.key("depends", "partner", "scopes", "orders:read", "bound_cidrs", clientAddr+"/32")
	elsewhere := clientFrom(p.t, "127.0.0.3")
	for what, c := range map[string]struct {
		method, path string
		fields       http.Header
		client       *http.Client
		status       int
	}{
		"another method":        {http.MethodPost, "/v1/orders", withKey(apiKey), p.client, http.StatusForbidden},
		"another path":          {http.MethodGet, "/v2/orders", withKey(apiKey), p.client, http.StatusForbidden},
		"the path, encoded":     {http.MethodGet, "/v1/%6frders/%2e%2e/%2e%2e/v2", withKey(apiKey), p.client, http.StatusForbidden},
		"another key":           {http.MethodGet, "/v1/orders", withKey(otherSecret(p.t, apiKey)), p.client, http.StatusUnauthorized},
		"no key":                {http.MethodGet, "/v1/orders", nil, p.client, http.StatusUnauthorized},
		"a second key":          {http.MethodGet, "/v1/orders", withKey(apiKey, "Authorization", "Bearer "+apiKey), p.client, http.StatusUnauthorized},
		"an empty second field": {http.MethodGet, "/v1/orders", http.Header{"Authorization": {"Bearer " + apiKey}, "X-Api-Key": {""}}, p.client, http.StatusUnauthorized},
		"the key twice":         {http.MethodGet, "/v1/orders", http.Header{"X-Api-Key": {apiKey, apiKey}}, p.client, http.StatusUnauthorized},
		"another address":       {http.MethodGet, "/v1/orders", withKey(apiKey), elsewhere, http.StatusForbidden},
		"an address told by it": {http.MethodGet, "/v1/orders", withKey(apiKey, "X-Forwarded-For", clientAddr), elsewhere, http.StatusForbidden},
	} {
		p.expect("a request", p.get("/v1/orders", withKey(apiKey)), http.StatusOK)
		p.expect("a request", p.get("/v1/orders", http.Header{"Authorization": {"Bearer " + apiKey}}), http.StatusOK)
		if got, err := fetch(c.client, c.method, p.url+c.path, "", c.fields); err != nil || got.status != c.status {
			p.t.Errorf("%s: %d, %v; want %d", what, got.status, err, c.status)
		}
	}
}
