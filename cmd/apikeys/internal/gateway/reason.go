// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// Reason says why a request passed or was refused: the code of a verification, or a
// code of the gateway's own.
type Reason string

const validReason = Reason(record.CodeValid)

// The gateway's own reasons.
const (
	// ReasonPublic means that the route is public.
	ReasonPublic Reason = "PUBLIC"
	// ReasonPreflight means that a browser asks whether a page may send a request. Such
	// a request has no key.
	ReasonPreflight Reason = "PREFLIGHT"
	// ReasonNoKey, ReasonSeveralKeys and ReasonBadAuthorization mean that the request
	// does not present exactly one key.
	ReasonNoKey            = Reason(verifierhttp.CodeNoKey)
	ReasonSeveralKeys      = Reason(verifierhttp.CodeSeveralKeys)
	ReasonBadAuthorization = Reason(verifierhttp.CodeBadAuthorization)
	// ReasonNoRoute means that no route fits. ReasonPath means that servers may read
	// the path or the method in several ways, which lead to different routes.
	ReasonNoRoute Reason = "NO_ROUTE"
	ReasonPath    Reason = "AMBIGUOUS_PATH"
	// ReasonUntrusted means that the request does not come from a trusted proxy.
	// ReasonNotTold means that the proxy did not say what the request is, or said it
	// twice.
	ReasonUntrusted Reason = "UNTRUSTED_PROXY"
	ReasonNotTold   Reason = "REQUEST_NOT_TOLD"
	// ReasonUnavailable means that the key could not be checked.
	ReasonUnavailable = Reason(verifierhttp.CodeUnavailable)
)

var (
	passes = []Reason{validReason, ReasonPublic, ReasonPreflight}
	forbid = []Reason{
		Reason(record.CodeForbiddenSource), Reason(record.CodeInsufficientScope), ReasonNoRoute, ReasonPath, ReasonUntrusted, ReasonNotTold,
	}
)

// Status returns the HTTP status with which the proxy is answered.
func (r Reason) Status() int {
	switch {
	case slices.Contains(passes, r):
		return http.StatusOK
	case slices.Contains(forbid, r):
		return http.StatusForbidden
	case r == ReasonUnavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusUnauthorized
}
