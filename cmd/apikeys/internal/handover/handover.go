// SPDX-License-Identifier: MPL-2.0

// Package handover serves what customers without a Vault reach: a page on which they fetch, check
// and replace their API keys, and the paths of the engine that need no Vault token, for programs.
//
// The link to the page has a claim code after its #. Browsers do not send that part, so
// neither logs nor proxies have the code. Mail scanners open links, so opening the page
// does nothing: only its button uses the code up.
package handover

import (
	_ "embed"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/claimlink"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

var (
	//go:embed page.js
	script []byte
	//go:embed example.js
	exampleScript []byte
	//go:embed page.css
	style []byte
)

// policy allows the page to load only its own parts, and no other page to frame it.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Config has what a Handler needs. Public, Vault, Address and Log are required.
type Config struct {
	// Public is the address at which customers reach the page.
	Public *url.URL
	// Client is where the page says that customers get the client, or nil.
	Client *url.URL
	// Provider is the name of the customers' provider, and Contact how they reach it.
	Provider, Contact string
	// Example is the URL of the request that the page shows next to a key, or nil. With it, Places is
	// required, which returns where requests present their key.
	Example *url.URL
	Places  func() verifierhttp.Places
	Vault   Vault
	// Address returns the address of the client that has sent a request, or the zero Addr
	// if that is not known.
	Address func(*http.Request) netip.Addr
	Log     *slog.Logger
}

// Handler returns a handler that serves the page and the paths for programs below its public
// address.
func Handler(c Config) http.Handler {
	mux := http.NewServeMux()
	for name, part := range map[string]struct {
		kind    string
		content []byte
	}{
		"example.js": {"text/javascript; charset=utf-8", exampleScript},
		"page.js":    {"text/javascript; charset=utf-8", script},
		"page.css":   {"text/css; charset=utf-8", style},
	} {
		mux.HandleFunc("GET "+c.Public.Path+name, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", part.kind)
			_, _ = w.Write(part.content) // whoever asked is gone
		})
	}
	mux.HandleFunc("GET "+c.Public.Path+"{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(c.page()) // whoever asked is gone
	})
	newForwarder(c).serve(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", policy)
		header.Set("Cache-Control", "no-store")
		header.Set("Referrer-Policy", "no-referrer")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("X-Robots-Tag", "noindex")
		// A mail program that encodes the # of a link moves the code into the request.
		if _, code := claimlink.Split(r.URL.RequestURI()); r.Method == http.MethodGet && strings.HasPrefix(code, "claim_") {
			header.Set("Location", c.Public.String()+"#"+code)
			w.WriteHeader(http.StatusSeeOther)
			return
		}
		mux.ServeHTTP(w, r)
	})
}
