// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"net/http"
	"net/netip"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// policy is a Policy in the form that requests are decided with, and what was read from
// the files that the listeners name.
type policy struct {
	Policy
	listenerFiles
	identity identity
}

func newPolicy(p Policy, named listenerFiles) *policy {
	return &policy{Policy: p, listenerFiles: named, identity: newIdentity(p.Identity)}
}

// authRequest is a request that a proxy asks about.
type authRequest struct {
	method, host string
	// uri is the path and the query, as the client sent them.
	uri     string
	headers verifierhttp.Headers
	client  netip.Addr
}

// decision is the answer to an authRequest.
type decision struct {
	reason Reason
	// route is nil if none was found.
	route  *Route
	result verifier.Result
	// keyID is the id in the key that was presented, if nobody is known to have that key.
	keyID string
	// vault is the label of the Vault that the key belongs to. noVault means that it belongs to none.
	vault   string
	noVault bool
}

// decide decides whether a request may pass. That takes at most decision_timeout: if
// Vault must be asked and does not answer in time, the reason is ReasonUnavailable. The
// decision does not hold the key.
func (p *policy) decide(ctx context.Context, v verifierhttp.Verifier, q authRequest) decision {
	if q.method == "" || q.uri == "" {
		return decision{reason: ReasonNotTold}
	}
	path, query, _ := strings.Cut(q.uri, "?")
	method, preflight := q.method, false
	if method == http.MethodOptions {
		method, preflight = p.Origins.preflight(&q)
	}
	route, reason := p.Routes.find(method, q.host, path)
	if route == nil {
		return decision{reason: reason}
	}
	if preflight {
		return decision{reason: ReasonPreflight, route: route}
	}
	if route.Public {
		return decision{reason: ReasonPublic, route: route}
	}
	key, err := p.Places.Find(q.headers, query)
	if err != nil {
		return decision{reason: Reason(verifierhttp.CodeOf(err)), route: route}
	}
	result, err := v.Verify(ctx, key, verifier.Check{Scopes: route.Scopes, SourceIP: q.client, Source: route.Source})
	d := decision{reason: Reason(result.Code), route: route, result: result}
	if err != nil || result.Verdict == verifier.Unavailable || result.Verdict == verifier.VerdictUnknown {
		d.reason = ReasonUnavailable
	}
	if vs, ok := v.(*vaults); ok && (p.AccessLog == LogAll || !d.verified()) { // else nothing shows it
		if own := vs.of(key); own != nil {
			d.vault = own.label
		} else {
			d.noVault = true
		}
	}
	if result.Key == nil {
		presented, _ := token.Parse(key)
		d.keyID = strings.Clone(presented.KeyID)
	}
	return d
}

// refuse sets the header of the answer to a request that does not pass, and returns its
// body, as JSON if asJSON is set.
func (p *policy) refuse(h http.Header, d *decision, asJSON bool) string {
	refusals := verifierhttp.Refusals{Places: p.Places, Realm: p.Realm, JSON: asJSON}
	refusal := verifierhttp.Refusal{Status: d.reason.Status(), Code: record.Code(d.reason), RetryAfter: d.result.RetryAfter}
	if d.route != nil {
		refusal.Scopes = d.route.Scopes
	}
	return refusals.Answer(h, refusal)
}

// passes reports whether the request may go on. It returns false for a code that this
// program does not know.
func (d *decision) passes() bool {
	return d.reason == ReasonPublic || d.reason == ReasonPreflight || d.verified()
}

// verified reports whether the request has a key that is accepted.
func (d *decision) verified() bool {
	return d.reason == validReason && d.result.Verdict == verifier.Accepted
}
