// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"strings"
	"testing"
)

const appOrigin = "https://app.example.com"

func browserConfig(origins string) string {
	return "cors_origins = [" + origins + "]\n" + testConfig
}

func TestPreflightNeedsNoKey(t *testing.T) {
	t.Parallel()
	with := func(field, value string) http.Header {
		h := http.Header{"Origin": {appOrigin}, "Access-Control-Request-Method": {"GET"}, "Access-Control-Request-Headers": {"x-api-key"}}
		if h.Del(field); value != "" {
			h.Set(field, value)
		}
		return h
	}
	preflight := func() http.Header { return with("", "") }
	for name, c := range map[string]struct {
		origins, method, path string
		fields                http.Header
		code                  string
	}{
		"allowed":                          {`"https://app.example.com"`, "OPTIONS", "/v1/orders", preflight(), "PREFLIGHT"},
		"every origin":                     {`"*"`, "OPTIONS", "/v1/orders", preflight(), "PREFLIGHT"},
		"one of several":                   {`"http://localhost:5173", "https://app.example.com"`, "OPTIONS", "/v1/orders", preflight(), "PREFLIGHT"},
		"no origins":                       {``, "OPTIONS", "/v1/orders", preflight(), "NO_KEY"},
		"another origin":                   {`"https://app.example.com"`, "OPTIONS", "/v1/orders", with("Origin", "https://evil.example.com"), "NO_KEY"},
		"an origin that begins alike":      {`"https://app.example.com"`, "OPTIONS", "/v1/orders", with("Origin", appOrigin+".evil.example"), "NO_KEY"},
		"another method":                   {`"*"`, "GET", "/v1/orders", preflight(), "NO_KEY"},
		"options of no browser":            {`"*"`, "OPTIONS", "/v1/orders", with("Access-Control-Request-Method", ""), "NO_KEY"},
		"a request that has no route":      {`"*"`, "OPTIONS", "/v2", preflight(), "NO_ROUTE"},
		"by a route of the method":         {`"*"`, "OPTIONS", "/v1/orders", with("Access-Control-Request-Method", "DELETE"), "PREFLIGHT"},
		"a path of several readings":       {`"*"`, "OPTIONS", "/v1/rates/../orders", preflight(), "AMBIGUOUS_PATH"},
		"a server may take it for another": {`"*"`, "OPTIONS", "/v1/orders", with("X-HTTP-Method-Override", "DELETE"), "NO_KEY"},
		"by a name with underscores":       {`"*"`, "OPTIONS", "/v1/orders", with("X_HTTP_Method-Override", "DELETE"), "NO_KEY"},
	} {
		g := newTestGateway(t, browserConfig(c.origins))
		answer := g.ask(c.method, c.path, c.fields)
		if !strings.Contains(g.access.String(), `"code":"`+c.code+`"`) || (answer.StatusCode == http.StatusOK) != (c.code == "PREFLIGHT") {
			t.Errorf("%s: %d, %s; want %s", name, answer.StatusCode, g.access, c.code)
		}
		if id := answer.Header.Get(FieldID); id != "" {
			t.Errorf("%s: the upstream is told of %s", name, id)
		}
		if len(g.keys.asked) > 0 {
			t.Errorf("%s: a key was verified", name)
		}
	}
}

func TestPagesMayReadAnswers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		origins, from, allowed, vary string
	}{
		"one":                   {`"https://app.example.com"`, appOrigin, appOrigin, "Origin"},
		"all":                   {`"*"`, appOrigin, "*", ""},
		"all, and no page":      {`"*"`, "", "*", ""},
		"another":               {`"https://app.example.com"`, "https://evil.example.com", "", "Origin"},
		"no page":               {`"https://app.example.com"`, "", "", "Origin"},
		"a page without a home": {`"https://app.example.com"`, "null", "", "Origin"},
		"none":                  {``, appOrigin, "", ""},
	} {
		g := newTestGateway(t, browserConfig(c.origins))
		for key, status := range map[string]int{goodKey: 200, revokedKey: 401, leasedKey: 403, lostKey: 503, "": 401} {
			client := http.Header{"X-Api-Key": {key}}
			if c.from != "" {
				client.Set("Origin", c.from)
			}
			answer := g.ask("GET", "/v1/orders", client)
			h := answer.Header
			if answer.StatusCode != status || h.Get("Access-Control-Allow-Origin") != c.allowed || h.Get("Vary") != c.vary {
				t.Errorf("%s: %d with %v; want %d, %s", name, answer.StatusCode, h, status, c.allowed)
			}
			if strings.Contains(h.Get("Access-Control-Expose-Headers"), "X-Key-Ends") != (c.allowed != "") {
				t.Errorf("%s: exposes %s", name, h.Get("Access-Control-Expose-Headers"))
			}
			denied := g.check(t, "GET", "/v1/orders", "203.0.113.9", map[string]string{"x-api-key": key, "origin": c.from})
			answered := told(denied.GetDeniedResponse().GetHeaders()) + told(denied.GetOkResponse().GetResponseHeadersToAdd())
			if want := "access-control-allow-origin=" + c.allowed; strings.Contains(answered, "access-control-allow-origin") != (c.allowed != "") || c.allowed != "" && !strings.Contains(answered, want) {
				t.Errorf("%s, at Envoy: %s; want %s", name, answered, c.allowed)
			}
		}
	}
}

func TestOriginsAreChecked(t *testing.T) {
	t.Parallel()
	for origin, good := range map[string]bool{
		"*": true, appOrigin: true, "http://localhost:5173": true, "https://[2001:db8::1]:8443": true,
		"app.example.com": false, appOrigin + "/": false, appOrigin + ":443": false, "https://App.example.com": false, "null": false, "": false,
		"https://*.example.com": false, "ftp://example.com": false, "https://user@example.com": false, "https://example.com?x": false,
	} {
		_, err := parse([]source{{"test.hcl", []byte(browserConfig(`"` + origin + `"`))}})
		if (err == nil) != good || err != nil && !strings.Contains(err.Error(), "cors_origins must be") {
			t.Errorf("%q: %v", origin, err)
		}
	}
}
