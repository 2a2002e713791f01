// SPDX-License-Identifier: MPL-2.0

package verifierhttp

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// The errors of [Places.Find]. They never show any of what the request presents.
var (
	ErrNoKey       = errors.New("the request presents no API key")
	ErrSeveralKeys = errors.New("the request presents several API keys, want one")
	ErrQuery       = errors.New("the request's query is not well-formed, so that a key in it could be read in several ways")
	ErrNoBearer    = errors.New("the request's bearer token is not written as RFC 6750 has it: Bearer, one or more spaces, the token")
	// ErrCredentials is the same for the other schemes of Authorization.
	ErrCredentials = errors.New("the request's Authorization is not written as its scheme has it: " +
		"the scheme, one or more spaces, the API key; for Basic the key is the user")
)

// Codes for logs, in cases for which a verification has none: a request that does not
// present exactly one key, and a key that cannot be checked now.
const (
	CodeNoKey            record.Code = "NO_KEY"
	CodeSeveralKeys      record.Code = "SEVERAL_KEYS"
	CodeBadAuthorization record.Code = "BAD_AUTHORIZATION"
	CodeUnavailable      record.Code = "UNAVAILABLE"
)

// CodeOf returns the code for an error of [Places.Find]. It returns CodeNoKey for every
// other error.
func CodeOf(err error) record.Code {
	switch {
	case errors.Is(err, ErrNoBearer), errors.Is(err, ErrCredentials):
		return CodeBadAuthorization
	case errors.Is(err, ErrSeveralKeys), errors.Is(err, ErrQuery):
		return CodeSeveralKeys
	}
	return CodeNoKey
}

const (
	authorization = "Authorization"
	defaultField  = "X-Api-Key"

	// Each scheme adds a challenge to WWW-Authenticate, which must stay short.
	maxSchemes    = 10
	maxSchemeName = 32
)

// Headers are the header fields of a request, such as an [http.Header].
type Headers interface {
	// Values returns all values of a field whose name is in canonical form.
	Values(name string) []string
}

// Places say where a request may present its key. URLs are stored in logs and
// histories, and sent to others in Referer fields, so leave Query empty unless there
// are clients that cannot be changed.
type Places struct {
	// Bearer takes keys from Authorization with the scheme Bearer. Schemes that are
	// named neither here nor in Schemes are ignored, because something else may use
	// them.
	Bearer bool
	// Schemes are further schemes of Authorization that may have the key: SchemeBasic,
	// SchemeNone, or the name of any other scheme, such as Token or ApiKey.
	Schemes []string
	// Fields are header fields that have only the key. NewPlaces brings their names
	// into canonical form.
	Fields []string
	// Query is the name of a parameter of the URL that may have the key; empty for
	// none.
	Query string
}

// DefaultPlaces returns the usual places: Authorization with the scheme Bearer, and
// X-API-Key.
func DefaultPlaces() Places {
	return Places{Bearer: true, Fields: []string{defaultField}}
}

// PlacesOf returns the places for three settings: header fields, where nil means
// Authorization and X-API-Key; schemes of Authorization, where none means only Bearer;
// and a parameter of the URL, if it is not empty.
func PlacesOf(fields, schemes []string, query string) (Places, error) {
	if fields == nil {
		fields = []string{authorization, defaultField}
	}
	return NewPlaces(Places{Fields: fields, Schemes: schemes, Query: query})
}

// NewPlaces checks p and returns it with the names of fields in canonical form. If
// Authorization is among the fields, it means the scheme Bearer, unless Schemes has
// others.
func NewPlaces(p Places) (Places, error) {
	checked := Places{Bearer: p.Bearer, Query: p.Query}
	if len(p.Schemes) > maxSchemes {
		return Places{}, fmt.Errorf("at most %d schemes of Authorization, got %d", maxSchemes, len(p.Schemes))
	}
	for _, scheme := range p.Schemes {
		if !isFieldName(scheme) || len(scheme) > maxSchemeName {
			return Places{}, fmt.Errorf("a scheme of Authorization must have a name of up to 32 letters, digits and hyphens, such as Token, "+
				"or be none for a key without one, got %q", scheme)
		}
		if strings.EqualFold(scheme, schemeBearer) {
			checked.Bearer = true
			continue
		}
		for _, known := range []string{SchemeBasic, SchemeNone} {
			if strings.EqualFold(scheme, known) {
				scheme = known
			}
		}
		checked.Schemes = append(checked.Schemes, scheme)
	}
	for _, field := range p.Fields {
		if !isFieldName(field) {
			return Places{}, fmt.Errorf("a header field must have a name of letters, digits and hyphens, got %q", field)
		}
		if field = textproto.CanonicalMIMEHeaderKey(field); field == authorization {
			checked.Bearer = checked.Bearer || len(p.Schemes) == 0
			continue
		}
		checked.Fields = append(checked.Fields, field)
	}
	if !checked.looksIntoAuthorization() && len(checked.Fields) == 0 && checked.Query == "" {
		return Places{}, errors.New("no place is named where a request presents its key")
	}
	return checked, nil
}

// Find returns the one key that a request presents. The key may be malformed, and of
// any length.
//
// It returns ErrNoKey if no place has one. It returns ErrSeveralKeys if a field or a
// parameter comes twice, or if two places have a key, even the same: the next program
// that reads the request could take another one than was checked. If Authorization is
// not written as its scheme requires, the error is ErrNoBearer for a bearer token and
// ErrCredentials for other schemes.
//
// A JWT in Authorization counts as a key only if no other place has one: beside an API
// key, it is the token of a user, which the API checks itself.
//
// The query of the URL is read only if p.Query names a parameter. If it is not
// well-formed, the error is ErrQuery.
func (p Places) Find(h Headers, rawQuery string) (string, error) {
	var found, jwt string
	if p.looksIntoAuthorization() {
		values := h.Values(authorization)
		if len(values) > 1 {
			return "", ErrSeveralKeys
		}
		if len(values) == 1 {
			key, err := p.inAuthorization(values[0])
			if scheme, _, _ := strings.Cut(values[0], " "); err != nil && strings.Contains(values[0], ", "+scheme+" ") {
				return "", ErrSeveralKeys // a proxy has joined two fields
			}
			if err != nil {
				return "", err
			}
			if found = key; isJWT(key) {
				found, jwt = "", key
			}
		}
	}
	for _, field := range p.Fields {
		values := h.Values(field)
		if len(values) == 0 {
			continue
		}
		if len(values) > 1 || found != "" {
			return "", ErrSeveralKeys
		}
		if found = values[0]; strings.Contains(found, ", ") { // as a proxy joins two fields
			return "", ErrSeveralKeys
		}
	}
	if p.Query != "" && rawQuery != "" {
		keys, err := parameter(rawQuery, p.Query)
		if err != nil {
			return "", err
		}
		if len(keys) > 1 || len(keys) == 1 && found != "" {
			return "", ErrSeveralKeys
		}
		if len(keys) == 1 {
			found = keys[0]
		}
	}
	if found = cmp.Or(found, jwt); found == "" {
		return "", ErrNoKey
	}
	return found, nil
}

// FindIn is Find for a request.
func (p Places) FindIn(r *http.Request) (string, error) {
	return p.Find(r.Header, r.URL.RawQuery)
}

// parameter returns the values of a parameter, or ErrQuery if the query is not
// well-formed.
func parameter(rawQuery, name string) ([]string, error) {
	if !strings.Contains(rawQuery, name) && !strings.ContainsAny(rawQuery, "%+") {
		return nil, nil
	}
	values, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, ErrQuery
	}
	return values[name], nil
}

func isFieldName(s string) bool {
	for _, c := range []byte(s) {
		if (c < '0' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') && c != '-' {
			return false
		}
	}
	return s != ""
}
