// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
)

// A webhook must not be a way into the network that Vault stands in.
func TestWebhooksReachNoPrivateAddressUnlessAllowed(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	const bad = http.StatusBadRequest
	// All URLs below that lead to a server lead to this one. If the guard lets one
	// through, the test sees it, and nobody else is reached. Other addresses are tried
	// without a server, in backend/internal/webhook.
	var hits atomic.Int64
	private := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { hits.Add(1) }))
	t.Cleanup(private.Close)
	at := private.Listener.Addr().String()
	_, port, _ := strings.Cut(at, ":")
	for url, words := range map[string][]string{
		"https://localhost:" + port + "/":          {"url", "localhost", "allow_private"},
		"https://" + at + "/":                      {"url", "private"},
		"https://0.0.0.0:" + port + "/":            {"url", "private"},
		"https://[::ffff:127.0.0.1]:" + port + "/": {"url", "private"},
		"http://" + at + "/":                       {"url", "https", "allow_private"},
		"file:///etc/passwd":                       {"url", "https"},
		at:                                         {"url", "https"},
		"https:///path":                            {"url", "host"},
		"https://user:pw@" + at + "/":              {"url", "credentials"},
		"https://" + at + "/#part":                 {"url", "fragment"},
		"https://127.0.0.1:0/":                     {"url", "port"},
		"":                                         {"url"},
		"https://" + at + "/" + strings.Repeat("x", 2048): {"url", "2048"},
	} {
		m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "enabled", false), words...)
	}
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", "file:///etc/passwd", "allow_private", true), "url")
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", "http://u:p@"+at+"/", "allow_private", true), "credentials")
	if got := m.list("webhooks"); len(got) != 0 {
		t.Errorf("refused webhooks were made: %v", got)
	}

	// A host name is judged by the address to which it resolves when it is dialled.
	if name, own := privateName(); name == "" {
		t.Log("this machine has no name of its own that leads to a private address: not tried")
	} else {
		listener, err := net.Listen("tcp", net.JoinHostPort(own, "0"))
		must(t, err)
		named := httptest.NewUnstartedServer(private.Config.Handler)
		_ = named.Listener.Close()
		named.Listener = listener
		named.StartTLS()
		t.Cleanup(named.Close)
		_, port, err := net.SplitHostPort(listener.Addr().String())
		must(t, err)
		m.write("webhooks/name", fields("url", "https://"+name+":"+port+"/"))
		m.delivers("name", "address")
	}

	// A redirect is not followed, whatever it leads to.
	redirect := httptest.NewServer(http.RedirectHandler(private.URL, http.StatusTemporaryRedirect))
	t.Cleanup(redirect.Close)
	m.write("webhooks/redirect", fields("url", redirect.URL, "allow_private", true))
	m.delivers("redirect", "redirect 307")
	if hits.Load() != 0 {
		t.Errorf("a private address was asked %d times", hits.Load())
	}

	// allow_private cannot be taken from a webhook whose URL needs it.
	m.write("webhooks/private", fields("url", private.URL, "allow_private", true))
	m.delivers("private", "delivered")
	m.refuses(bad, http.MethodPatch, "webhooks/private", fields("allow_private", false), "url")
	m.delivers("private", "delivered")
}

// privateName returns the machine's own name and its first address. Both are empty if
// the name does not resolve, or not to private addresses alone.
func privateName() (name, address string) {
	name, err := os.Hostname()
	if err != nil || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return "", ""
	}
	found, err := net.LookupHost(name)
	if err != nil || len(found) == 0 {
		return "", ""
	}
	for _, text := range found {
		ip, err := netip.ParseAddr(text)
		if err != nil || !ip.IsPrivate() && !ip.IsLoopback() && !ip.IsLinkLocalUnicast() {
			return "", ""
		}
	}
	return name, found[0]
}
