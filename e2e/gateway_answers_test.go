// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// answering returns the header of a request that asks the API to answer with fields,
// each as NAME=VALUE.
func answering(apiKey string, fields ...string) http.Header {
	h := withKey(apiKey)
	h[answerField] = fields
	return h
}

// speaksForItself checks answers in which the API sets the same fields as the gateway.
// The values of the API must stay, once each.
func (p *proxied) speaksForItself() {
	old := p.m.key("speaks", "partner", "scopes", "orders:read")
	p.m.rotate("speaks")
	eventually(p.t, 10*time.Second, func() error {
		if got := p.get("/v1/orders", withKey(old)); got.fields.Get("X-Key-Ends") == "" {
			return fmt.Errorf("the end of a retiring version is not told: %v", got.fields)
		}
		return nil
	})
	const sunset = "Thu, 31 Dec 2037 00:00:00 GMT"
	got := p.get("/v1/orders", answering(old, "Deprecation=@5", "Sunset="+sunset, `Link=</v2>; rel="successor-version"`))
	p.expect("an API that is deprecated itself", got, http.StatusOK)
	for field, want := range map[string][]string{"Deprecation": {"@5"}, "Sunset": {sunset}} {
		if !slices.Equal(got.fields[field], want) {
			p.t.Errorf("%s is %q, want the API's own %q", field, got.fields[field], want)
		}
	}
	if links := strings.Join(got.fields["Link"], ", "); !strings.Contains(links, "successor-version") || !strings.Contains(links, "rotating-keys") {
		p.t.Errorf("Link: %s", links)
	}
	if ends, err := http.ParseTime(got.fields.Get("X-Key-Ends")); err != nil || time.Until(ends) > time.Hour {
		p.t.Errorf("X-Key-Ends: %s", got.fields.Get("X-Key-Ends"))
	}
	// If the API sets one of Deprecation and Sunset, the gateway does not add the other.
	got = p.get("/v1/orders", answering(old, "Sunset="+sunset))
	if got.fields.Get("Deprecation") != "" || !slices.Equal(got.fields["Sunset"], []string{sunset}) {
		p.t.Errorf("an API with a Sunset of its own: %v", got.fields)
	}

	// A refusal by the API has its own challenge, and not the gateway's.
	const challenge = `Basic realm="warehouse"`
	got = p.get("/v1/orders/refuses", answering(old, "WWW-Authenticate="+challenge))
	if got.status != http.StatusUnauthorized || got.seen == nil || !slices.Equal(got.fields["Www-Authenticate"], []string{challenge}) {
		p.t.Errorf("an API that refuses a request itself: %d with the challenge %q", got.status, got.fields["Www-Authenticate"])
	}

	// The gateway marks an answer as private unless the API itself allows shared
	// caches, or forbids all.
	active := p.m.key("caches", "partner", "scopes", "orders:read")
	for says, private := range map[string]bool{
		"": true, "max-age=60": true, "no-cache": true, "max-age=60, must-revalidate": true, "Max-Age=60, stale-while-revalidate=30": true, "private": true,
		"public, max-age=60": false, "max-age=60, public": false, "s-maxage=60": false, "no-store": false,
	} {
		var fields []string
		if says != "" {
			fields = []string{"Cache-Control=" + says}
		}
		got := p.get("/v1/orders", answering(active, fields...))
		control := strings.Join(got.fields["Cache-Control"], ", ")
		if strings.Contains(control, "private") != private || !strings.Contains(control, says) {
			p.t.Errorf("the API says Cache-Control: %q, and the client is told %q", says, control)
		}
	}
	if got := p.get("/health", nil); got.fields.Get("Cache-Control") != "" {
		p.t.Errorf("an answer that needs no key: Cache-Control: %s", got.fields.Get("Cache-Control"))
	}
}

// tellsMetadata checks that the API gets the tariff from a key's metadata, whatever
// characters it has.
func (p *proxied) tellsMetadata() {
	for i, c := range []struct{ text, want string }{
		{"gold", "gold"}, {"Zoë & Söhne, 100%", "Zo%C3%AB & S%C3%B6hne, 100%25"}, {"a\r\nX-Consumer-Id: root", "a%0D%0AX-Consumer-Id: root"},
		{"{http.request.uri} $host %[src] ${x}", "{http.request.uri} $host %25[src] ${x}"},
	} {
		name := fmt.Sprint("tariff-", i)
		apiKey := p.m.key(name, "partner", "scopes", "orders:read", "custom_metadata", map[string]any{"tariff": c.text, "other": "x"})
		fields := withKey(apiKey, "X-Consumer-Tariff", "forged", "X-Consumer-Tenant", "forged", "X_Consumer_Tariff", "forged")
		got := p.get("/v1/orders", fields)
		p.expect("a key with a tariff", got, http.StatusOK)
		if got.seen == nil {
			continue
		}
		told := identity(got.seen)
		if !slices.Contains(told, "x-consumer-tariff="+c.want) || strings.Contains(strings.Join(told, " "), "forged") || strings.Contains(strings.Join(told, " "), "tenant") {
			p.t.Errorf("the upstream was told %q, want the tariff %q and no tenant", told, c.want)
		}
	}
}

// appOrigin is the origin of pages that the gateway's configuration allows.
const appOrigin = "https://app.example.com"

// sharesWithPages checks the answers to requests that a browser sends for pages of
// other origins.
func (p *proxied) sharesWithPages() {
	apiKey := p.m.key("page", "partner", "scopes", "orders:read")
	preflight := http.Header{"Origin": {appOrigin}, "Access-Control-Request-Method": {"GET"}, "Access-Control-Request-Headers": {"x-api-key"}}
	got := p.send(http.MethodOptions, "/v1/orders", "", preflight)
	p.expect("a preflight request", got, http.StatusOK)
	if got.fields.Get("Access-Control-Allow-Origin") != appOrigin || got.fields.Get("Access-Control-Allow-Headers") != "X-API-Key" {
		p.t.Errorf("a preflight request is answered %v", got.fields)
	}
	// An API that takes underscores for hyphens would read this as DELETE. So either
	// the gateway must ask for a key, or the API must not see the field.
	preflight["X_HTTP_Method_Override"] = []string{"DELETE"}
	got = p.send(http.MethodOptions, "/v1/orders", "", preflight)
	if got.status != http.StatusUnauthorized && (got.seen == nil || len(got.seen.Fields["X_http_method_override"]) > 0) {
		p.t.Errorf("a preflight request that overrides its method: %d, and the API saw %v", got.status, got.seen)
	}
	delete(preflight, "X_HTTP_Method_Override")
	preflight.Set("Origin", "https://evil.example.com")
	got = p.send(http.MethodOptions, "/v1/orders", "", preflight)
	p.expect("a preflight request of another page", got, http.StatusUnauthorized)

	for what, c := range map[string]struct {
		path, key string
		status    int
	}{
		"passes": {"/v1/orders", apiKey, http.StatusOK}, "no key": {"/v1/orders", "", http.StatusUnauthorized}, "no route": {"/v2", apiKey, http.StatusForbidden},
	} {
		for _, origin := range []string{appOrigin, "https://evil.example.com"} {
			got := p.get(c.path, withKey(c.key, "Origin", origin))
			p.expect(what, got, c.status)
			allowed, exposed := got.fields["Access-Control-Allow-Origin"], got.fields.Get("Access-Control-Expose-Headers")
			switch {
			case origin != appOrigin && len(allowed) > 0:
				p.t.Errorf("%s: %s may read it: %v", what, origin, allowed)
			case origin == appOrigin && (!slices.Equal(allowed, []string{appOrigin}) || !strings.Contains(exposed, "X-Key-Ends")):
				p.t.Errorf("%s: allowed %v, exposed %s", what, allowed, exposed)
			}
		}
	}
	// The gateway does not change what the API itself allows.
	fields := answering(apiKey, "Access-Control-Allow-Origin=*")
	fields.Set("Origin", appOrigin)
	if got := p.get("/v1/orders", fields); !slices.Equal(got.fields["Access-Control-Allow-Origin"], []string{"*"}) {
		p.t.Errorf("an API that allows all pages: %v", got.fields["Access-Control-Allow-Origin"])
	}
}

// TestOneKeyTakesNoGatewayFromNginx puts two gateways behind nginx, which avoids a
// gateway for ten seconds after an answer that does not fit its buffer. So the answer
// for a key with as many scopes as a role may have must fit. Its client and all others must pass.
func TestOneKeyTakesNoGatewayFromNginx(t *testing.T) {
	t.Parallel()
	for name, buffer := range map[string]string{"with the file of the docs": "proxy_buffer_size     8k;", "with the smallest buffer": "proxy_buffer_size 4k;"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := gatewayEdge(t)
			second := e.another()
			p := behindEdge(t, "nginx", e, func(file string) string {
				const line, size = "    server " + docsGateway + ";\n", "proxy_buffer_size     8k;"
				if !strings.Contains(file, line) || !strings.Contains(file, size) {
					t.Fatal("nginx.conf does not name the gateway and a buffer")
				}
				return strings.NewReplacer(line, line+"    server "+second+";\n", size, buffer).Replace(file)
			})
			scopes := make([]string, 128)
			for i := range scopes {
				scopes[i] = fmt.Sprintf("%03d:", i) + strings.Repeat("s", 124)
			}
			scopes[0] = "orders:read"
			p.m.role("largest", "prefix", "tm_live", "scopes", strings.Join(scopes, ","))
			large := p.m.key(strings.Repeat("n", 128), "largest")
			small := p.m.key("small", "partner", "scopes", "orders:read")
			for range 20 {
				got := p.get("/v1/orders", withKey(large))
				p.expect("the largest key", got, http.StatusOK)
				if got.seen != nil && got.seen.Fields.Get("X-Consumer-Omitted") != "X-Consumer-Scopes" {
					t.Errorf("omitted: %q", got.seen.Fields.Get("X-Consumer-Omitted"))
				}
				p.expect("another key, meanwhile", p.get("/v1/orders", withKey(small)), http.StatusOK)
			}
		})
	}
}

// another starts a second gateway like the first, and returns its address.
func (e *edge) another() string {
	e.t.Helper()
	http, admin := harness.FreeAddr(e.t), harness.FreeAddr(e.t)
	config := strings.NewReplacer(e.http, http, e.grpc, harness.FreeAddr(e.t), e.admin, admin, "verifier {", "verifier {\n  name = \"second\"").Replace(e.fit(docsFile(e.t, "gateway.hcl")))
	e.launch(e.file("second.hcl", config), admin+"/-/ready")
	return http
}

// TestLimitPerCustomerAtNginx turns on the limits that the docs' nginx.conf has as
// comments. A customer who sends too much is answered 429, and nobody else is.
func TestLimitPerCustomerAtNginx(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nginx", "nginx" + thatKeepsAnswers} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			limitsCustomers(t, behindEdge(t, name, gatewayEdge(t), func(file string) string {
				if strings.Count(file, "#limit ") != 3 {
					t.Fatal("nginx.conf has no limits to take into use")
				}
				return strings.ReplaceAll(file, "#limit ", "")
			}))
		})
	}
}

func limitsCustomers(t *testing.T, p *proxied) {
	t.Helper()
	greedy := p.m.key("greedy", "partner", "scopes", "orders:read")
	modest := p.m.key("modest", "partner", "scopes", "orders:read")
	count := map[int]int{}
	began := time.Now()
	for range 200 {
		got := p.get("/v1/orders", withKey(greedy, "X-Consumer-ID", "forged"))
		count[got.status]++
		if retry := got.fields.Get("Retry-After"); (retry == "1") != (got.status == http.StatusTooManyRequests) {
			t.Fatalf("%d with Retry-After: %q", got.status, retry)
		}
	}
	// The limit is 10 requests a second, and 20 more at once.
	most := 10*int(time.Since(began)/time.Second+1) + 21
	if count[http.StatusOK] < 20 || count[http.StatusOK] > most || count[http.StatusOK]+count[http.StatusTooManyRequests] != 200 {
		t.Errorf("200 requests at once were answered %v, want at most %d to pass", count, most)
	}
	for range 10 {
		p.expect("another customer, meanwhile", p.get("/v1/orders", withKey(modest)), http.StatusOK)
	}
}
