// SPDX-License-Identifier: MPL-2.0

package handover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
)

// vault answers each request with its path and what it got.
type vault struct {
	status int
	err    error
	asked  int
}

func (v *vault) Forward(_ context.Context, path string, object []byte, from string) (int, []byte, error) {
	v.asked++
	return v.status, fmt.Appendf(nil, `{"data":{"api_key":"the-key","key_id":"K1","path":%q,"from":%q,"got":%s}}`, path, from, object), v.err
}

// fromHeader takes the address of the client from a field of the header.
func fromHeader(r *http.Request) netip.Addr {
	addr, _ := netip.ParseAddr(r.Header.Get("From"))
	return addr
}

func TestCustomersReachFourPathsOfVault(t *testing.T) {
	t.Parallel()
	public, err := ParseURL("https://Keys.example.com:443/fetch") // browsers write it otherwise
	must(t, err)
	v := &vault{}
	var log bytes.Buffer
	handler := Handler(Config{Public: public, Vault: v, Address: fromHeader, Log: slog.New(slog.NewTextHandler(&log, nil))})
	const own, good = "https://keys.example.com", `{"code":"claim_1_x"}`
	for _, c := range []struct {
		what, method, path, origin, from, body string
		vault                                  int
		failing                                error
		status                                 int
		says                                   string
	}{
		{what: "a scanner opens the link", method: "GET", path: "", status: 200, says: "Show the key"},
		{what: "the page", method: "POST", path: "v1/apikeys/claim", origin: own, from: "192.0.2.7", body: good, vault: 200, status: 200, says: `"path":"claim","from":"192.0.2.7","got":{"code":"claim_1_x"}`},
		{what: "a program", method: "PUT", path: "v1/apikeys/claim", body: good, vault: 200, status: 200, says: "the-key"},
		{what: "a report", method: "POST", path: "v1/apikeys/report-leak", body: `{"tokens":"a,b"}`, vault: 200, status: 200, says: `"got":{"tokens":"a,b"}`},
		{what: "an address that the client has chosen", method: "POST", path: "v1/apikeys/rotate-self", from: "192.0.2.7", body: `{"api_key":"k","source_ip":"198.51.100.7","source_ip":"198.51.100.8"}`, vault: 200, status: 200, says: `"got":{"api_key":"k","source_ip":"192.0.2.7"}`},
		{what: "an address that is not known", method: "POST", path: "v1/apikeys/lookup-self", body: `{"api_key":"k"}`, vault: 200, status: 200, says: `"from":"","got":{"api_key":"k","source_ip":"::"}`},
		{what: "what Vault refuses", method: "POST", path: "v1/apikeys/claim", body: good, vault: 400, status: 400, says: "claim_1_x"},
		{what: "a page elsewhere", method: "POST", path: "v1/apikeys/claim", origin: "https://evil.example.com", body: good, status: 403, says: own},
		{what: "a page without an address", method: "POST", path: "v1/apikeys/claim", origin: "null", body: good, status: 403},
		{what: "a long body", method: "POST", path: "v1/apikeys/claim", body: `{"code":"` + strings.Repeat("x", maxBody) + `"}`, status: 400},
		{what: "more behind the object", method: "POST", path: "v1/apikeys/rotate-self", body: `{"api_key":"k","source_ip":"198.51.100.7"} {}`, status: 400},
		{what: "a list", method: "POST", path: "v1/apikeys/claim", body: `[1]`, status: 400},
		{what: "null", method: "POST", path: "v1/apikeys/rotate-self", body: `null`, status: 400},
		{what: "Vault is away", method: "POST", path: "v1/apikeys/claim", body: good, failing: errors.New("away"), status: 503, says: "try again"},
		{what: "another method", method: "GET", path: "v1/apikeys/claim", status: 405},
		{what: "a page that asks first", method: "OPTIONS", path: "v1/apikeys/claim", origin: "https://evil.example.com", status: 405},
		{what: "another path", method: "POST", path: "v1/apikeys/verify", body: `{}`, status: 404},
		{what: "another mount", method: "POST", path: "v1/sys/seal", body: `{}`, status: 404},
	} {
		v.status, v.err, v.asked = c.vault, c.failing, 0
		request := httptest.NewRequest(c.method, "/fetch/"+c.path, strings.NewReader(c.body))
		request.Header.Set("From", c.from)
		if c.origin != "" {
			request.Header.Set("Origin", c.origin)
		}
		answer := httptest.NewRecorder()
		handler.ServeHTTP(answer, request)
		if answer.Code != c.status || !strings.Contains(answer.Body.String(), c.says) || v.asked > 0 != (c.vault > 0 || c.failing != nil) {
			t.Errorf("%s: Vault was asked %d times, and the answer is %d %.200s", c.what, v.asked, answer.Code, answer.Body)
		}
		header := answer.Header()
		if header.Get("Cache-Control") != "no-store" || !strings.Contains(header.Get("Content-Security-Policy"), "frame-ancestors 'none'") || header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: the answer has %v", c.what, header)
		}
	}
	if strings.Contains(log.String(), "the-key") || strings.Contains(log.String(), "claim_1_x") || !strings.Contains(log.String(), "K1") {
		t.Errorf("the log says %s", log.String())
	}
}

// TestOneAddressCannotUseUpTheLimitOfAll checks that each client has a limit of its own.
func TestOneAddressCannotUseUpTheLimitOfAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // no limit recovers while the machine is busy
		handler := Handler(Config{Public: &url.URL{Path: "/"}, Vault: &vault{status: http.StatusOK}, Address: fromHeader, Log: slog.New(slog.DiscardHandler)})
		ask := func(from string) int {
			request := httptest.NewRequest(http.MethodPost, "/v1/apikeys/lookup-self", strings.NewReader("{}"))
			request.Header.Set("From", from)
			answer := httptest.NewRecorder()
			handler.ServeHTTP(answer, request)
			return answer.Code
		}
		// flood returns how many requests are answered of too many, which come from these addresses.
		flood := func(from func(i int) string) (answered int) {
			for i := range 10 * atOnce {
				if ask(from(i)) == http.StatusOK {
					answered++
				}
			}
			return answered
		}
		if answered := flood(func(int) string { return "192.0.2.7" }); answered < atOnce || answered > 5*atOnce {
			t.Errorf("%d of %d requests from one address were answered", answered, 10*atOnce)
		}
		if status := ask("192.0.2.8"); status != http.StatusOK {
			t.Errorf("another address is answered %d", status)
		}
		// A customer of a provider has so many addresses.
		if answered := flood(func(i int) string { return fmt.Sprintf("2001:db8:1:2::%x", i+1) }); answered > 5*atOnce {
			t.Errorf("%d of %d requests from one IPv6 network were answered", answered, 10*atOnce)
		}
	})
}

func TestThePageSaysHowToGetTheClient(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"": "",
		"https://example.com/vault_apikeys-0.2.0-py3-none-any.whl": `<code>pip install "https://example.com/vault_apikeys-0.2.0-py3-none-any.whl"</code>`,
		"http://example.com/vault-apikeys-0.2.0.tgz?a=1&b=2":       `<code>npm install "http://example.com/vault-apikeys-0.2.0.tgz?a=1&amp;b=2"</code>`,
		"https://git.example.com/apikeys.git":                      `<a href="https://git.example.com/apikeys.git" target="_blank" rel="noopener noreferrer">Get the client</a>`,
		"https://example.com/a.tgz?\"$(id)`id`<script>":            `<code>npm install "https://example.com/a.tgz?%22%24(id)%60id%60&lt;script&gt;"</code>`,
	} {
		var client *url.URL
		if address != "" {
			var err error
			client, err = ParseClientURL(address)
			must(t, err)
		}
		answer := httptest.NewRecorder()
		Handler(Config{Public: &url.URL{Path: "/"}, Client: client}).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
		page := answer.Body.String()
		if !strings.Contains(page, want) || strings.Contains(page, "the client") != (want != "") || strings.Count(page, "<script") != 1 {
			t.Errorf("%q: %s", address, page)
		}
	}
	for _, address := range []string{"", "example.com/a.whl", "javascript:alert(1)", "git+https://example.com/a.git", "https:///a.whl", "https://me:secret@example.com/a.whl"} {
		if _, err := ParseClientURL(address); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", address, err)
		}
	}
}

func TestThePublicAddress(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"https://keys.example.com": "https://keys.example.com/", "http://127.0.0.1:8080/a": "http://127.0.0.1:8080/a/",
		"HTTPS://Keys.Example.com:443/a": "https://keys.example.com/a/", "http://LocalHost:080": "http://localhost/", "https://keys.example.com:8443/": "https://keys.example.com:8443/",
		"https://Schlüssel.example.com": "https://xn--schlssel-95a.example.com/", "https://keys_eu.straße.example": "https://keys_eu.xn--strae-oqa.example/",
		"https://keys.example.com:": "https://keys.example.com/", "https://[2001:DB8:0:0::1]:443": "https://[2001:db8::1]/", "http://[::1]:8080": "http://[::1]:8080/",
		"https://:443": "", "https://*.example.com": "", "https://keys.example.com:65536": "", "https://a\u0338\u200b\u200d.example.com": "",
		"": "", "keys.example.com": "", "http://keys.example.com": "", "https://keys.example.com/#x": "", "https://a:b@keys.example.com": "",
		"https://a.example/x": "https://a.example/x/", "http://localhost:1/": "http://localhost:1/", "ftp://a.example/": "", "javascript://a.example/": "", "https://a.example/#": "",
	} {
		got, err := ParseURL(text)
		if (err == nil) != (want != "") || err == nil && got.String() != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
