// SPDX-License-Identifier: MPL-2.0

package verifierhttp

import (
	"encoding/base64"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Schemes of Authorization that have special rules.
const (
	// SchemeBasic takes the key from the user of Basic credentials. The password is
	// ignored, because clients often send one without a meaning. If it could be a key
	// too, the request is refused. A key with a colon cannot be presented like this.
	SchemeBasic = "Basic"
	// SchemeNone takes the whole value as the key, without a scheme.
	SchemeNone = "none"

	schemeBearer = "Bearer"
)

func (p *Places) looksIntoAuthorization() bool { return p.Bearer || len(p.Schemes) > 0 }

// inAuthorization returns the key in a value of Authorization. The key is empty if
// there is none, or if the scheme is not one of p.
func (p *Places) inAuthorization(value string) (string, error) {
	if p.Bearer {
		if credentials, ok, well := credentialsOf(value, schemeBearer); ok {
			if !well {
				return "", ErrNoBearer
			}
			return credentials, nil
		}
	}
	bare := false
	for _, scheme := range p.Schemes {
		if scheme == SchemeNone {
			bare = true
			continue
		}
		credentials, ok, well := credentialsOf(value, scheme)
		switch {
		case !ok:
			continue
		case !well:
			return "", ErrCredentials
		case scheme == SchemeBasic:
			return basicUser(credentials)
		}
		return tokenParameter(credentials), nil
	}
	if bare && !strings.ContainsAny(value, " \t") {
		return value, nil
	}
	return "", nil
}

// credentialsOf returns what follows a scheme, whose name may be in any case. ok
// reports whether value has that scheme. well reports whether only spaces stand between
// the scheme and the credentials, and nothing follows them.
func credentialsOf(value, scheme string) (credentials string, ok, well bool) {
	if len(value) < len(scheme) || !strings.EqualFold(value[:len(scheme)], scheme) {
		return "", false, false
	}
	rest := value[len(scheme):]
	if rest != "" && rest[0] != ' ' && rest[0] != '\t' {
		return "", false, false // another scheme with the same beginning
	}
	credentials = strings.TrimLeft(rest, " ")
	return credentials, true, !strings.ContainsAny(credentials, " \t")
}

// tokenParameter returns the key in token="...", with or without quotes, which is how
// clients write the scheme Token. It returns other credentials unchanged.
func tokenParameter(credentials string) string {
	key, found := strings.CutPrefix(credentials, "token=")
	if !found {
		return credentials
	}
	if len(key) >= 2 && key[0] == '"' && key[len(key)-1] == '"' {
		key = key[1 : len(key)-1]
	}
	return key
}

// basicUser returns the user of Basic credentials (RFC 7617).
func basicUser(credentials string) (string, error) {
	if credentials == "" {
		return "", nil
	}
	decoded, err := base64.StdEncoding.Strict().DecodeString(credentials)
	if err != nil {
		return "", ErrCredentials
	}
	user, password, found := strings.Cut(string(decoded), ":")
	switch {
	case !found, user == "" && password != "":
		return "", ErrCredentials
	case token.ImportableForm(password) == nil:
		return "", ErrSeveralKeys
	}
	return user, nil
}

// isJWT reports whether credentials are a JSON Web Token: a header in base64url, which begins
// with {", and two more parts if it is signed, or four if it is encrypted (RFC 7519).
func isJWT(credentials string) bool {
	if !strings.HasPrefix(credentials, "eyJ") {
		return false
	}
	dots := strings.Count(credentials, ".")
	return dots == 2 || dots == 4
}
