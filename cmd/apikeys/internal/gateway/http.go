// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/peeraddr"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// AuthPath is the path at which proxies ask over HTTP.
const AuthPath = "/auth"

// The header fields in which a proxy describes the request.
const (
	fieldMethod = "X-Forwarded-Method"
	fieldHost   = "X-Forwarded-Host"
	fieldURI    = "X-Forwarded-Uri"
	fieldFor    = "X-Forwarded-For"
)

// noContent is the Content-Length of an answer without a body.
var noContent = []string{"0"}

// ServeHTTP answers a proxy that asks whether a request may pass: 200 with the
// identity of the client, 401, 403, or 503 with Retry-After. Any method will
// do; a body is not read. It also takes the reports of POST /uses.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) { g.answer(w, r, false) }

// answer is ServeHTTP, with refusals as JSON if asJSON is set.
func (g *Gateway) answer(w http.ResponseWriter, r *http.Request, asJSON bool) {
	start := g.clock()
	p := g.policy.Load()
	defer func() {
		if g.rescue(ListenHTTP, recover()) {
			refuseHTTP(w, p, &decision{reason: ReasonUnavailable}, asJSON)
		}
	}()
	h := w.Header()
	if r.URL.Path == UsesPath && r.Method == http.MethodPost {
		g.takeUses(w, r)
		return
	}
	if r.URL.Path != AuthPath {
		h["Content-Length"] = noContent
		w.WriteHeader(http.StatusNotFound)
		return
	}
	q, d := p.ask(r)
	if d.reason == "" {
		d = p.decide(r.Context(), g.verifier, q)
	}
	p.Origins.share(h, q.headers)
	if d.passes() {
		verifierhttp.Announce(h, d.result.State, d.result.Version, p.DeprecationLink)
		p.identity.identifyAll(h, &d)
		if r.URL.RawQuery == forCache {
			p.tellCache(h, d.route)
		}
		h["Content-Length"] = noContent
		w.WriteHeader(http.StatusOK)
	} else {
		refuseHTTP(w, p, &d, asJSON)
	}
	g.observe(r.Context(), p, ListenHTTP, &q, &d, g.clock().Sub(start))
}

// refuseHTTP writes the answer to a request that does not pass.
func refuseHTTP(w http.ResponseWriter, p *policy, d *decision, asJSON bool) {
	body := p.refuse(w.Header(), d, asJSON)
	w.Header()["Content-Length"] = []string{strconv.Itoa(len(body))}
	w.WriteHeader(d.reason.Status())
	_, _ = io.WriteString(w, body) //nolint:gosec // one of the constant texts of verifierhttp; where it fails, whoever asked is gone
}

// ask returns the request that a proxy asks about. If that cannot be decided, it
// returns a decision with a reason: the peer is not a trusted proxy, or a field is
// missing or comes twice, as happens if a proxy adds its own to that of the client.
func (p *policy) ask(r *http.Request) (authRequest, decision) {
	peer := peeraddr.Parse(r.RemoteAddr) // none for a Unix socket, which is trusted
	if peer.IsValid() && !p.Proxies.trust(peer) {
		return authRequest{client: peer}, decision{reason: ReasonUntrusted}
	}
	q := authRequest{headers: r.Header, client: p.Proxies.client(peer, r.Header[fieldFor])}
	var original [3]string
	for i, field := range [...]string{fieldMethod, fieldURI, fieldHost} {
		values := r.Header[field]
		if len(values) > 1 || len(values) == 0 && field != fieldHost {
			return q, decision{reason: ReasonNotTold}
		}
		if len(values) == 1 {
			original[i] = values[0]
		}
	}
	q.method, q.uri, q.host = original[0], original[1], original[2]
	return q, decision{}
}

// timeOf returns the time. Tests replace it.
type timeOf func() time.Time
