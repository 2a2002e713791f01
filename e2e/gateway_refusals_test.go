// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// jsonRefusals replaces the plain refusals in nginx.conf by those in JSON, which stand
// below them as comments.
func jsonRefusals(t testing.TB, conf string) string {
	t.Helper()
	lines := regexp.MustCompile(`(?m)^ +default_type text/plain;\n +return (\d+) .*\n +# (default_type .*)\n +# (return \d+ .*)$`)
	if n := len(lines.FindAllString(conf, -1)); n != 3 {
		t.Fatalf("nginx.conf has %d refusals with a form in JSON, want 3", n)
	}
	return lines.ReplaceAllString(conf, "$2\n$3")
}

// TestNginxRefusesAsTheGatewayDoes floods nginx with wrong keys: each is answered
// with a challenge and a body, and none costs a connection to the gateway.
func TestNginxRefusesAsTheGatewayDoes(t *testing.T) {
	t.Parallel()
	e := gatewayEdge(t)
	narrow := e.m.key("narrow", "partner", "scopes", "orders:write")
	for form, c := range map[string]struct{ proxy, media string }{
		"text":   {"nginx", "text/plain"},
		"json":   {"nginx", "application/problem+json"},
		"cached": {"nginx" + thatKeepsAnswers, "text/plain"},
	} {
		way := newLine(t, e.http)
		p := behindEdge(t, c.proxy, e, func(conf string) string {
			if form == "json" {
				conf = jsonRefusals(t, conf)
			}
			return strings.ReplaceAll(conf, docsGateway, way.addr)
		})
		for what, refused := range map[string]struct {
			fields    http.Header
			status    int
			word      string
			challenge string
		}{
			"no key":       {http.Header{}, 401, "unauthorized\n", `Bearer realm="api"`},
			"a wrong key":  {withKey("wrong"), 401, "unauthorized\n", `Bearer realm="api", error="invalid_token", error_description="The API key is not accepted"`},
			"a narrow key": {withKey(narrow), 403, "forbidden\n", `Bearer realm="api", error="insufficient_scope", error_description="The API key does not have the scopes that the request needs", scope="orders:read"`},
		} {
			answer := p.get("/v1/orders", refused.fields)
			if answer.status != refused.status || answer.fields.Get("Content-Type") != c.media {
				t.Errorf("%s, %s: %d, %s", form, what, answer.status, answer.fields.Get("Content-Type"))
			}
			if got := answer.fields.Values("WWW-Authenticate"); len(got) != 1 || got[0] != refused.challenge {
				t.Errorf("%s, %s: WWW-Authenticate is %q, want %s", form, what, got, refused.challenge)
			}
			var problem struct{ Status int }
			if form == "json" && (json.Unmarshal([]byte(answer.body), &problem) != nil || problem.Status != refused.status) || form != "json" && answer.body != refused.word {
				t.Errorf("%s, %s: the body is %s", form, what, answer.body)
			}
		}
		way.mu.Lock()
		before := way.taken
		way.mu.Unlock()
		const flood = 300
		for i := range flood {
			if answer := p.get("/v1/orders", withKey(fmt.Sprintf("wrong-%d", i))); answer.status != http.StatusUnauthorized {
				t.Fatalf("%s: a wrong key is answered %d", form, answer.status)
			}
		}
		way.mu.Lock()
		took := way.taken - before
		way.mu.Unlock()
		if took > 10 { // each worker may open one more
			t.Errorf("%s: %d wrong keys took %d connections to the gateway", form, flood, took)
		}
	}
}
