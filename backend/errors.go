// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
)

// inputError is a caller's mistake. Its text names the field, the fault and what is accepted,
// and never holds a value that could be a secret.
type inputError struct{ text string }

func (e *inputError) Error() string { return e.text }

func badInput(format string, args ...any) error {
	return &inputError{text: fmt.Sprintf(format, args...)}
}

// notFound is answered with 404 and its text.
type notFound struct{ text string }

func (e *notFound) Error() string { return e.text }

func missing(format string, args ...any) error {
	return &notFound{text: fmt.Sprintf(format, args...)}
}

func noKey(name string) error { return missing("there is no key named %q", name) }

func noRole(name string) error { return missing("there is no role named %s", redact.Quote(name)) }

// respond turns an error into what Vault answers: 400 for a caller's mistake,
// 403, 404 and 429 where they fit, and a failure of storage as it is, which
// is never blamed on the caller. No other place does this. It masks secrets in the texts.
func respond(err error) (*logical.Response, error) {
	var input *inputError
	var refusal *keyring.RuleError
	var gone *notFound
	switch {
	case errors.As(err, &input):
		return logical.ErrorResponse(redact.Text(input.text)), nil
	case errors.As(err, &refusal):
		return logical.ErrorResponse(redact.Text(refusal.Text)), nil
	case errors.As(err, &gone):
		return nil, logical.CodedError(http.StatusNotFound, redact.Text(gone.text))
	case errors.Is(err, lifecycle.ErrNoKey):
		return nil, logical.CodedError(http.StatusNotFound, "there is no such key")
	case errors.Is(err, lifecycle.ErrSecondaryImported):
		return logical.ErrorResponse("import_previous: a token in it belongs to a key of this mount, or did and is compromised"), nil
	case errors.Is(err, lifecycle.ErrImported):
		return logical.ErrorResponse("import_key, import_sha256: this token belongs to a key of this mount, or did and is compromised"), nil
	case errors.Is(err, lifecycle.ErrRequestDiffers):
		return logical.ErrorResponse("request_id was used in the last 24 hours with other parameters: repeat them, or choose another request_id"), nil
	case errors.Is(err, jobs.ErrJobRunning):
		return logical.ErrorResponse("a rotation of this role is under way: read this path for its progress, or end it with action=stop"), nil
	case errors.Is(err, errNotYours):
		return nil, logical.ErrPermissionDenied
	case errors.Is(err, errTooManyMisses):
		return nil, logical.CodedError(http.StatusTooManyRequests, errTooManyMisses.Error())
	case strings.Contains(err.Error(), logical.ErrSetupReadOnly.Error()): // as a plugin gets it, it is a text
		return nil, fmt.Errorf("%w: the plugin could not start when Vault was unsealed, so this mount can store nothing; "+
			"run vault operator step-down, or restart Vault", err)
	}
	return nil, err
}

// errSuperseded is the answer of a process that is not in charge any more: its data may be out
// of date.
var errSuperseded = logical.CodedError(http.StatusServiceUnavailable,
	"another process has taken charge of this mount, or may have: ask again, and another node")

// errWildcardLogin is the answer to a caller whose login name a policy may have taken for a wildcard.
var errWildcardLogin = logical.CodedError(http.StatusForbidden,
	"a login whose name is + or ends with * cannot read this key, because policies take such a name for a wildcard: rename the login")

// errNotYours is returned for a leased key that another caller made.
var errNotYours = errors.New("the key belongs to another caller")
