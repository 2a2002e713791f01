// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net/http"
	"slices"
	"strings"
)

// identity returns the fields that tell the upstream who the client is, sorted, each as name=value.
func identity(s *seen) []string {
	var all []string
	for name, values := range s.Fields {
		plain := strings.ToLower(strings.NewReplacer("_", "-", ".", "-").Replace(name))
		if strings.HasPrefix(plain, "x-consumer") || plain == "x-key-version" {
			for _, v := range values {
				if v != "" {
					all = append(all, plain+"="+v)
				}
			}
		}
	}
	slices.Sort(all)
	return all
}

func (p *proxied) passes() {
	apiKey := p.m.key("passes", "partner", "scopes", "orders:read,orders:write")
	id := p.m.info("passes").KeyID
	want := []string{"x-consumer-id=" + id, "x-consumer-name=passes", "x-consumer-scopes=orders:read orders:write", "x-key-version=1"}
	for what, fields := range map[string]http.Header{"X-API-Key": withKey(apiKey), "bearer": {"Authorization": {"Bearer " + apiKey}}} {
		got := p.get("/v1/orders/17?x=1", fields)
		p.expect(what, got, http.StatusOK)
		if got.seen == nil {
			continue
		}
		if got.seen.URI != "/v1/orders/17?x=1" || !slices.Equal(identity(got.seen), want) {
			p.t.Errorf("%s: the upstream saw %s of %v, want %v", what, got.seen.URI, identity(got.seen), want)
		}
		if got.seen.Fields.Get("X-Api-Key") != "" || got.seen.Fields.Get("Authorization") != "" {
			p.t.Errorf("%s: the upstream saw the key", what)
		}
		if got.fields.Get("Deprecation") != "" || got.fields.Get("Sunset") != "" {
			p.t.Errorf("%s: the client of an active version was told %v", what, got.fields)
		}
	}
	got := p.send(http.MethodPost, "/v1/orders", "the body", withKey(apiKey))
	p.expect("POST", got, http.StatusOK)
	if got.seen != nil && (got.seen.Method != http.MethodPost || got.seen.Body != "the body") {
		p.t.Errorf("the upstream saw %s with %q", got.seen.Method, got.seen.Body)
	}
	// An error of the API itself reaches the client.
	if got := p.get("/v1/orders/fails", withKey(apiKey)); got.status != http.StatusInternalServerError || got.seen == nil {
		p.t.Errorf("a failure of the API: %d", got.status)
	}
}

func (p *proxied) refuses() {
	apiKey := p.m.key("refuses", "partner", "scopes", "orders:read")
	before := p.api.requests.Load()
	for what, c := range map[string]struct {
		path   string
		fields http.Header
		status int
	}{
		"no key":            {"/v1/orders", nil, http.StatusUnauthorized},
		"a key of nothing":  {"/v1/orders", withKey(""), http.StatusUnauthorized},
		"one character":     {"/v1/orders", withKey("k"), http.StatusUnauthorized},
		"garbage":           {"/v1/orders", withKey("\x80\xfe"), http.StatusUnauthorized},
		"a look-alike":      {"/v1/orders", withKey(strings.Replace(apiKey, "tm_live", "tm_lіve", 1)), http.StatusUnauthorized},
		"wrong":             {"/v1/orders", withKey(apiKey[:len(apiKey)-1] + "_"), http.StatusUnauthorized},
		"twice":             {"/v1/orders", http.Header{"X-Api-Key": {apiKey, apiKey}}, http.StatusUnauthorized},
		"in two places":     {"/v1/orders", withKey(apiKey, "Authorization", "Bearer "+apiKey), http.StatusUnauthorized},
		"authorized twice":  {"/v1/orders", http.Header{"Authorization": {"Bearer " + apiKey, "Bearer " + apiKey}}, http.StatusUnauthorized},
		"bearer with a tab": {"/v1/orders", http.Header{"Authorization": {"Bearer\t" + apiKey}}, http.StatusUnauthorized},
		"no route":          {"/v2/orders", withKey(apiKey), http.StatusForbidden},
		"another path told": {"/v1/orders", http.Header{"X-Forwarded-Uri": {"/health"}, "X-Original-Uri": {"/health"}, "X-Forwarded-Method": {"GET"}}, http.StatusUnauthorized},
		"dots":              {"/health/../v1/orders", nil, http.StatusForbidden},
		"dots, encoded":     {"/health/%2e%2e/v1/orders", nil, http.StatusForbidden},
		"slashes, encoded":  {"/health%2f..%2fv1/orders", nil, http.StatusForbidden},
	} {
		got := p.get(c.path, c.fields)
		// nginx and others refuse some of these themselves, with 400.
		refused := got.status == c.status || got.status == http.StatusBadRequest
		if !refused || got.seen != nil {
			p.t.Errorf("%s: %d, seen by the upstream: %v; want %d", what, got.status, got.seen != nil, c.status)
		}
		if challenge := got.fields.Get("Www-Authenticate"); got.status == http.StatusUnauthorized && !strings.HasPrefix(challenge, `Bearer realm="api"`) {
			p.t.Errorf("%s: 401 with the challenge %q", what, challenge)
		}
	}
	// Some proxies do not accept a header of 10,000 characters, and may close the connection.
	if got, err := p.try(http.MethodGet, "/v1/orders", "", withKey(strings.Repeat("k", 10_000))); err == nil && (got.status < 400 || got.status >= 500 || got.seen != nil) {
		p.t.Errorf("10,000 characters: %d", got.status)
	}
	got := p.send(http.MethodPost, "/v1/orders", "x", withKey(apiKey))
	p.expect("wrong scope", got, http.StatusForbidden)
	if challenge := got.fields.Get("Www-Authenticate"); !strings.Contains(challenge, `error="insufficient_scope"`) || !strings.HasSuffix(challenge, `, scope="orders:write"`) {
		p.t.Errorf("wrong scope: the challenge is %q", challenge)
	}
	if n := p.api.requests.Load() - before; n != 0 {
		p.t.Errorf("the upstream saw %d requests that were refused", n)
	}
}

func (p *proxied) forgeries() {
	apiKey := p.m.key("forger", "partner", "scopes", "orders:read")
	id := p.m.info("forger").KeyID
	forged := http.Header{}
	for _, name := range []string{"Consumer-ID", "Consumer-Name", "Consumer-Scopes", "Consumer-Omitted", "Consumer-Tariff", "Consumer-Tenant", "Key-Version"} {
		hyphens := "X-" + name
		forged[hyphens] = []string{"forged"}
		forged[strings.ToLower(hyphens)] = []string{"forged"}
		forged[strings.ReplaceAll(hyphens, "-", "_")] = []string{"forged"}
		forged[strings.ReplaceAll(hyphens, "-", ".")] = []string{"forged"}
		forged["X."+name] = []string{"forged"}
		forged["X-"+strings.ReplaceAll(name, "-", ".")] = []string{"forged"}
		forged["X_"+name] = []string{"forged"}
		forged["X-"+strings.ReplaceAll(name, "-", "_")] = []string{"forged"}
	}
	got := p.get("/health", forged)
	p.expect("forged, where no key is asked for", got, http.StatusOK)
	if got.seen != nil && len(identity(got.seen)) > 0 {
		p.t.Errorf("the upstream of a public route was told %v", identity(got.seen))
	}
	forged["X-Api-Key"] = []string{apiKey}
	got = p.get("/v1/orders", forged)
	p.expect("forged, with a key", got, http.StatusOK)
	want := []string{"x-consumer-id=" + id, "x-consumer-name=forger", "x-consumer-scopes=orders:read", "x-key-version=1"}
	if got.seen != nil && !slices.Equal(identity(got.seen), want) {
		p.t.Errorf("the upstream was told %v, want %v", identity(got.seen), want)
	}
	// A proxy removes the fields that Connection lists. A client must not be able to
	// remove its identity that way, at this proxy or at the next.
	forged["Connection"] = []string{"close, X-Consumer-ID, X-Consumer-Name, X-Consumer-Scopes, X-Key-Version"}
	got = p.get("/v1/orders", forged)
	p.expect("with its identity listed in Connection", got, http.StatusOK)
	if got.seen != nil {
		if !slices.Equal(identity(got.seen), want) {
			p.t.Errorf("with its identity listed in Connection the upstream was told %v, want %v", identity(got.seen), want)
		}
		if listed := strings.Join(got.seen.Fields["Connection"], ","); strings.Contains(listed, "X-") {
			p.t.Errorf("the upstream was told Connection: %s", listed)
		}
	}
	delete(forged, "Connection")

	// A leased key has no name, and a name that the client sends must not take its place.
	leased, _ := p.m.read("creds/partner")["api_key"].(string)
	forged["X-Api-Key"] = []string{leased}
	got = p.get("/v1/orders", forged)
	p.expect("forged, with a leased key", got, http.StatusOK)
	if got.seen != nil {
		for _, told := range identity(got.seen) {
			if strings.Contains(told, "forged") || strings.HasPrefix(told, "x-consumer-name") {
				p.t.Errorf("the upstream of a leased key was told %s", told)
			}
		}
	}
}

func (p *proxied) addresses() {
	here := p.m.key("here", "partner", "scopes", "orders:read", "bound_cidrs", clientAddr+"/32")
	elsewhere := p.m.key("elsewhere", "partner", "scopes", "orders:read", "bound_cidrs", "203.0.113.0/24")
	p.expect("bound to the client's address", p.get("/v1/orders", withKey(here)), http.StatusOK)
	p.expect("and it says that it is elsewhere", p.get("/v1/orders", withKey(here, "X-Forwarded-For", "203.0.113.9")), http.StatusOK)
	p.expect("bound to another", p.get("/v1/orders", withKey(elsewhere)), http.StatusForbidden)
	for _, spoof := range []string{"203.0.113.9", "203.0.113.9, 127.0.0.1", "203.0.113.9, 203.0.113.9, 203.0.113.9"} {
		p.expect("and it says that it is there: "+spoof, p.get("/v1/orders", withKey(elsewhere, "X-Forwarded-For", spoof, "X-Real-Ip", "203.0.113.9", "Forwarded", "for=203.0.113.9")), http.StatusForbidden)
	}
}
