// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"google.golang.org/grpc/codes"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

const schemesConfig = `
listener "http" { address = "127.0.0.1:0" }
trusted_proxies = ["127.0.0.0/8"]
key {
  schemes = ["Bearer", "Token", "Basic", "none"]
  realm   = "orders"
  hide    = true
}
route "health" {
  path   = "/health"
  public = true
}
route "all" { scopes = ["orders:read"] }
`

func TestKeysInOtherSchemes(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, schemesConfig)
	basic := func(user, password string) string {
		r := http.Request{Header: http.Header{}}
		r.SetBasicAuth(user, password)
		return r.Header.Get("Authorization")
	}
	for value, want := range map[string]int{
		"Bearer " + goodKey: 200, "Token " + goodKey: 200, goodKey: 200, basic(goodKey, ""): 200, basic(goodKey, "x"): 200,
		"ApiKey " + goodKey: 401, basic("", goodKey): 401, basic(goodKey, revokedKey): 401, "": 401,
	} {
		answer := g.ask("GET", "/", http.Header{"Authorization": {value}})
		if answer.StatusCode != want {
			t.Errorf("%.8s...: %d, want %d", value, answer.StatusCode, want)
		}
		if told := answer.Header.Get("WWW-Authenticate"); want == 401 && (!strings.HasPrefix(told, `Bearer realm="orders"`) || !strings.Contains(told, `, Basic realm="orders", charset="UTF-8"`)) {
			t.Errorf("%.8s...: WWW-Authenticate is %s", value, told)
		}
		// Envoy is told to remove the field if it has one of the schemes for keys, and to leave it
		// otherwise.
		for _, path := range []string{"/", "/health"} {
			ok := g.check(t, "GET", path, "203.0.113.9", map[string]string{"authorization": value}).GetOkResponse()
			if ok == nil {
				continue
			}
			removed := strings.Contains(strings.Join(ok.GetHeadersToRemove(), " "), "authorization")
			if presented := value != "" && !strings.HasPrefix(value, "ApiKey"); removed != presented {
				t.Errorf("%.8s... at %s: removed %v", value, path, removed)
			}
		}
	}
	if strings.Contains(g.access.String(), "goodgood") {
		t.Error("the log has a key")
	}
}

// TestEachListenerHasItsFormOfRefusals compares the refusals of running listeners with
// different values of refusal_body.
func TestEachListenerHasItsFormOfRefusals(t *testing.T) {
	t.Parallel()
	problem := shortDir(t) + "/json"
	g := start(t, `
listener "http" { address = "127.0.0.1:0" }
listener "http" {
  address      = "unix:`+problem+`"
  refusal_body = "json"
}
listener "grpc" {
  address      = "127.0.0.1:1"
  refusal_body = "json"
}
`)
	asked := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/"}
	if status, body := get(t, g.http, AuthPath, asked); status != 401 || body != "unauthorized\n" {
		t.Errorf("text: %d %s", status, body)
	}
	if status, body := get(t, overSocket(problem), AuthPath, asked); status != 401 || !strings.HasPrefix(body, `{"type":"about:blank","title":"Unauthorized","status":401,`) {
		t.Errorf("JSON: %d %s", status, body)
	}
	check := ordersCheck()
	check.Attributes.Request.Http.Headers = nil
	answer, err := g.grpc.Check(t.Context(), check)
	must(t, err)
	denied := answer.GetDeniedResponse()
	if !strings.HasPrefix(denied.GetBody(), `{"type":"about:blank",`) || !strings.Contains(told(denied.GetHeaders()), "content-type=application/problem+json") {
		t.Errorf("over gRPC: %v", answer)
	}
}

// panicking is a verifier that panics with this value, or by an index out of range if it
// is nil.
type panicking struct{ with any }

func (p panicking) Verify(_ context.Context, apiKey string, _ verifier.Check) (verifier.Result, error) {
	if p.with == nil {
		return verifier.Result{}, []error{}[len(apiKey)]
	}
	panic(p.with)
}

func TestAPanicIsUnavailableAndTellsNoKey(t *testing.T) {
	t.Parallel()
	for _, with := range []any{nil, errors.New("fault with " + goodKey), "fault with " + goodKey} {
		g := newTestGateway(t, testConfig)
		g.verifier = panicking{with}
		answer := g.ask(http.MethodGet, "/v1/orders", http.Header{"X-Api-Key": {goodKey}})
		if answer.StatusCode != http.StatusServiceUnavailable || answer.Header.Get("Retry-After") == "" || answer.Body != "unavailable\n" {
			t.Errorf("over HTTP: %d %s", answer.StatusCode, answer.Body)
		}
		denied := g.check(t, http.MethodGet, "/v1/orders", "203.0.113.9", map[string]string{"x-api-key": goodKey})
		if denied.GetDeniedResponse().GetStatus().GetCode() != http.StatusServiceUnavailable || codes.Code(denied.GetStatus().GetCode()) != codes.Unavailable {
			t.Errorf("over gRPC: %v", denied)
		}
		log := g.log.String()
		if strings.Count(log, "a bug in the gateway") != 2 || !strings.Contains(log, "panicking.Verify") {
			t.Errorf("the log does not say where: %s", log)
		}
		if strings.Contains(log, goodKey) || with == nil && !strings.Contains(log, "index out of range") {
			t.Errorf("the log: %s", log)
		}
		g.metric(t, `apikeys_gateway_requests_total{code="UNAVAILABLE",protocol="grpc",route="none"} 1`)
		g.metric(t, `apikeys_gateway_requests_total{code="UNAVAILABLE",protocol="http",route="none"} 1`)
	}
}

// TestEmptyMessages checks that neither a request nor a header field that is nil makes the
// gateway panic.
func TestEmptyMessages(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig)
	answer, err := (&extAuthz{gateway: g.Gateway}).Check(t.Context(), nil)
	if err != nil || codes.Code(answer.GetStatus().GetCode()) != codes.PermissionDenied {
		t.Errorf("no message: %v, %v", answer, err)
	}
	if h := (envoyHeaders{each: []*corev3.HeaderValue{nil}}); len(h.Values("x")) != 0 {
		t.Error("a field that is none has a value")
	}
}

// TestTheProxyIsNotTheClient uses a key that is bound to the network of the proxy. If the
// proxy does not name the client, its own address does not count instead.
func TestTheProxyIsNotTheClient(t *testing.T) {
	t.Parallel()
	g := newTestGateway(t, testConfig)
	bound := *g.keys.known[boundKey].Key
	bound.BoundCIDRs = []string{"127.0.0.0/8"}
	result := g.keys.known[boundKey]
	result.Key = &bound
	g.keys.known[boundKey] = result
	for client, want := range map[string]int{"": http.StatusForbidden, "203.0.113.9": http.StatusForbidden, "127.0.0.2": http.StatusOK} {
		fields := http.Header{"X-Api-Key": {boundKey}, "X-Forwarded-For": {}}
		if client != "" {
			fields["X-Forwarded-For"] = []string{client}
		}
		answer := g.ask(http.MethodGet, "/v1/orders", fields)
		if answer.StatusCode != want {
			t.Errorf("client %q: %d, want %d", client, answer.StatusCode, want)
		}
	}
}
