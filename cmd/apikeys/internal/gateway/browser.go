// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// Header fields of the Fetch standard. With them a browser asks whether a page may send
// a request, and an answer says that the page may read it.
const (
	fieldOrigin        = "Origin"
	fieldRequestMethod = "Access-Control-Request-Method"
	fieldAllowOrigin   = "Access-Control-Allow-Origin"
	fieldExpose        = "Access-Control-Expose-Headers"
	fieldVary          = "Vary"
)

// anyOrigin allows the pages of all origins.
const anyOrigin = "*"

// exposed has the fields of the gateway's answers that a page may read.
const exposed = "Deprecation, Link, Retry-After, Sunset, WWW-Authenticate, X-Key-Ends"

// overrides are fields that make some servers treat a request as one with another
// method. Each is listed in every spelling, because many servers treat underscores as
// hyphens. No browser sends them with a preflight request.
var overrides = strings.Fields(`
	X-Http-Method-Override X-Http-Method_override X-Http_method-Override X-Http_method_override X_http-Method-Override
	X_http-Method_override X_http_method-Override X_http_method_override
	X-Http-Method X-Http_method X_http-Method X_http_method
	X-Method-Override X-Method_override X_method-Override X_method_override
`)

// origins are the origins whose pages may use the API.
type origins []string

// allowed returns the value of Access-Control-Allow-Origin for a request. It is empty
// if the request does not come from a page, or if the page may not read the answer.
func (o origins) allowed(h verifierhttp.Headers) string {
	if len(o) == 0 || h == nil {
		return ""
	}
	from := h.Values(fieldOrigin)
	switch {
	case len(from) != 1 || from[0] == "":
		return ""
	case slices.Contains(o, anyOrigin):
		return anyOrigin
	case slices.Contains(o, from[0]):
		return from[0]
	}
	return ""
}

// preflight returns the method that a browser asks about with q, whose own method is
// OPTIONS. If q is not a preflight request, or if its page may not use the API, it returns
// OPTIONS and false.
func (o origins) preflight(q *authRequest) (method string, ok bool) {
	if o.allowed(q.headers) == "" {
		return q.method, false
	}
	for _, field := range overrides {
		if len(q.headers.Values(field)) > 0 {
			return q.method, false
		}
	}
	methods := q.headers.Values(fieldRequestMethod)
	if len(methods) != 1 || !isMethod(methods[0]) {
		return q.method, false
	}
	return methods[0], true
}

// share adds the fields that let the page which sent a request read the answer. A cache
// may keep the answer to a request that no page sent, and give it to a page later. So
// every answer either allows all pages, or says that it depends on the origin.
func (o origins) share(h http.Header, request verifierhttp.Headers) {
	if len(o) == 0 {
		return
	}
	allowed := anyOrigin
	if !slices.Contains(o, anyOrigin) {
		h[fieldVary] = []string{fieldOrigin}
		allowed = o.allowed(request)
	}
	if allowed != "" {
		h[fieldAllowOrigin], h[fieldExpose] = []string{allowed}, []string{exposed}
	}
}

func (f *file) buildOrigins(fault faultFunc, p *Policy) {
	for _, origin := range valueOf(f.CORSOrigins) {
		if origin != anyOrigin && !isOrigin(origin) {
			fault(`cors_origins must be "*", or origins as browsers write them, such as https://app.example.com, without a path or the usual port, got %q`, origin)
		}
		p.Origins = append(p.Origins, origin)
	}
}

// isOrigin reports whether s is written as browsers write an origin.
func isOrigin(s string) bool {
	u, err := url.Parse(s)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" && !strings.Contains(u.Host, "*") &&
		s == strings.ToLower(u.Scheme+"://"+u.Host) &&
		u.Port() != map[string]string{"http": "80", "https": "443"}[u.Scheme]
}
