// SPDX-License-Identifier: MPL-2.0

package verifierhttp

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// Refusals makes the answers to requests that do not pass. They say how to present a
// key and which scopes a request needs, and nothing about any key.
type Refusals struct {
	// Places say where a request may present its key. The answer has a challenge for
	// each scheme.
	Places Places
	// Realm is the name of what the keys are for, in challenges; DefaultRealm if empty.
	Realm string
	// JSON makes bodies problem details (RFC 9457) instead of a word of text.
	JSON bool
}

// DefaultRealm is the realm of challenges if no other one is given.
const DefaultRealm = "api"

// maxScopesShown bounds the scopes in a challenge, in bytes. If a header is too long for
// a proxy, the proxy answers that the server has failed.
const maxScopesShown = 1024

// CheckRealm returns an error unless realm can be used in a challenge.
func CheckRealm(realm string) error {
	if len(realm) > 64 || !isQuotable(realm) {
		return errors.New(`realm must be up to 64 printable characters of ASCII without " and \`)
	}
	return nil
}

// Refusal says why a request is refused.
type Refusal struct {
	// Status is 401, 403 or 503.
	Status int
	// Code decides which error of RFC 6750 the challenge has. The client never gets the
	// code itself.
	Code record.Code
	// Scopes are the scopes that the request needs.
	Scopes []string
	// RetryAfter is how long the client should wait, for a 503. It is sent as at least
	// a second.
	RetryAfter time.Duration
}

// body is the body of a refusal, as text and as JSON.
type body struct{ text, json string }

var bodies = map[int]body{
	http.StatusUnauthorized:       newBody(http.StatusUnauthorized, "unauthorized", "The request needs one valid API key."),
	http.StatusForbidden:          newBody(http.StatusForbidden, "forbidden", "The request is not allowed."),
	http.StatusServiceUnavailable: newBody(http.StatusServiceUnavailable, "unavailable", "The API key cannot be checked now. Send the request again later."),
}

func newBody(status int, text, detail string) body {
	return body{text + "\n", fmt.Sprintf(`{"type":"about:blank","title":%q,"status":%d,"detail":%q}`+"\n", http.StatusText(status), status, detail)}
}

// Answer sets the header fields of the answer and returns its body.
func (a *Refusals) Answer(h http.Header, r Refusal) string {
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	if challenge := a.challenge(&r); challenge != "" {
		h.Set("WWW-Authenticate", challenge)
	}
	if r.Status == http.StatusServiceUnavailable {
		seconds := (r.RetryAfter + time.Second - 1) / time.Second
		h.Set("Retry-After", strconv.FormatInt(max(1, int64(seconds)), 10))
	}
	if a.JSON {
		h.Set("Content-Type", "application/problem+json")
		return bodies[r.Status].json
	}
	h.Set("Content-Type", "text/plain; charset=utf-8")
	return bodies[r.Status].text
}

// challenge returns the value of WWW-Authenticate, or an empty text if there should be
// none. It has a challenge for each accepted scheme, in one field because some proxies
// keep only one. Only the first says what was wrong, so that the header fits the
// buffers of proxies. A 401 always has a challenge, as RFC 9110 requires.
func (a *Refusals) challenge(r *Refusal) string {
	failure := failureOf(r)
	if r.Status != http.StatusUnauthorized && failure == "" {
		return ""
	}
	realm := ` realm="` + cmp.Or(a.Realm, DefaultRealm) + `"`
	var all []string
	if a.Places.Bearer {
		all = append(all, schemeBearer+realm)
	}
	for _, scheme := range a.Places.Schemes {
		if scheme != SchemeNone && scheme != SchemeBasic {
			all = append(all, scheme+realm)
		}
	}
	basic := slices.Contains(a.Places.Schemes, SchemeBasic) // it has no parameter for what was wrong
	if len(all) == 0 && !basic {
		all = append(all, "ApiKey"+realm+a.Places.elsewhere())
	}
	if len(all) > 0 {
		all[0] += failure
	}
	if r.Status != http.StatusUnauthorized {
		return strings.Join(all[:min(1, len(all))], "")
	}
	if basic {
		all = append(all, SchemeBasic+realm+`, charset="UTF-8"`)
	}
	return strings.Join(all, ", ")
}

// elsewhere returns the place of keys that follow no scheme, in the terms of OpenAPI.
func (p *Places) elsewhere() string {
	switch {
	case len(p.Fields) > 0:
		return `, in="header", name="` + p.Fields[0] + `"`
	case p.looksIntoAuthorization():
		return `, in="header", name="` + authorization + `"`
	case isQuotable(p.Query):
		return `, in="query", name="` + p.Query + `"`
	}
	return ""
}

// failureOf returns the parameters of a challenge that say what was wrong (RFC 6750,
// section 3.1). They are the same for all keys that are refused, and empty for a
// request without a key.
func failureOf(r *Refusal) string {
	switch {
	case r.Code == record.CodeInsufficientScope:
		failure := `, error="insufficient_scope", error_description="The API key does not have the scopes that the request needs"`
		if scopes := strings.Join(r.Scopes, " "); scopes != "" && len(scopes) <= maxScopesShown && isQuotable(scopes) {
			failure += `, scope="` + scopes + `"`
		}
		return failure
	case r.Status != http.StatusUnauthorized, r.Code == CodeNoKey:
		return ""
	case r.Code == CodeSeveralKeys, r.Code == CodeBadAuthorization:
		// RFC 6750 recommends status 400, but nginx and others pass on only 401 and 403.
		return `, error="invalid_request", error_description="The request must present one API key, once"`
	}
	return `, error="invalid_token", error_description="The API key is not accepted"`
}

// isQuotable reports whether s can be used between quotes in a header field without
// escapes.
func isQuotable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' })
}
