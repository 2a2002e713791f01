// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"strings"
	"testing"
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
