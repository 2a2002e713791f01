// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/hashicorp/vault/api"
)

var (
	errTooLarge = fmt.Errorf("the answer is longer than %d bytes", maxAnswer)
	errNotJSON  = errors.New("the answer is not the JSON that was expected")
)

// StatusError is an answer with an error status. It holds no secret: Vault repeats bad
// values in its errors, so the body of the answer is dropped, except for the texts in
// Reason.
type StatusError struct {
	Op     string // read, write, list, login or renew
	Path   string // of the request, the mount included
	Status int    // of HTTP
	// Reason is Vault's explanation, and may be empty. A read or a list carries no
	// secret that it could repeat. For other requests it has only texts from a short
	// list, unless Config.ShowReasons is set.
	Reason string

	again bool // a login may help
}

// Error returns the operation, the path, the status and the Reason.
func (e *StatusError) Error() string {
	text := fmt.Sprintf("%s %s: vault answered %d", e.Op, e.Path, e.Status)
	if e.Reason != "" {
		text += ": " + e.Reason
	}
	return text
}

// unavailableError means that a request got no usable answer.
type unavailableError struct {
	op, path string
	err      error
}

func (e *unavailableError) Error() string { return fmt.Sprintf("%s %s: %v", e.op, e.path, e.err) }
func (e *unavailableError) Unwrap() error { return e.err }

// IsUnavailable reports whether the same request may succeed later: there was no
// connection, or no usable answer in time, Vault is sealed or overloaded, a rate limit
// was reached, or the token has ended and another login is possible. It returns false
// for nil, and for requests that Vault has refused.
func IsUnavailable(err error) bool {
	if status := (*StatusError)(nil); errors.As(err, &status) {
		switch {
		case status.again, status.Status >= http.StatusInternalServerError, status.Status < http.StatusBadRequest:
			return true
		case status.Status == http.StatusTooManyRequests, status.Status == http.StatusRequestTimeout, status.Status == http.StatusPreconditionFailed:
			return true // 412 comes from a standby that has not caught up
		case status.Status == 472, status.Status == 473: // standbys of Vault Enterprise
			return true
		}
		return false
	}
	unavailable := (*unavailableError)(nil)
	return errors.As(err, &unavailable)
}

// IsTooLarge reports whether Vault, or a proxy before it, refused a request because of
// its size. A part of the request may then be accepted.
func IsTooLarge(err error) bool {
	status := (*StatusError)(nil)
	if !errors.As(err, &status) {
		return false
	}
	return status.Status == http.StatusRequestEntityTooLarge ||
		status.Status == http.StatusBadRequest && slices.ContainsFunc(tooComplex, func(text string) bool { return strings.Contains(status.Reason, text) })
}

// tooComplex has texts with which OpenBao and Vault refuse JSON that has too much in
// it.
var tooComplex = []string{
	"exceeded maximum number of strings",
	"exceeded maximum estimated memory limits",
	"exceeds allowed token count",
	"exceeds allowed element count",
}

func forbidden(err error) *StatusError {
	if status := (*StatusError)(nil); errors.As(err, &status) && status.Status == http.StatusForbidden {
		return status
	}
	return nil
}

// fail turns an error of Vault's client into one that holds no secret.
func (c *Client) fail(op, path string, err error) error {
	answer := (*api.ResponseError)(nil)
	if !errors.As(err, &answer) {
		if errors.Is(err, errTooLarge) {
			return &unavailableError{op: op, path: path, err: errTooLarge}
		}
		// The path is in the error already, and the URL of a proxy may have a password.
		if wrapped := (*url.Error)(nil); errors.As(err, &wrapped) {
			err = wrapped.Err
		}
		return &unavailableError{op: op, path: path, err: c.locate(err)}
	}
	status := &StatusError{Op: op, Path: path, Status: answer.StatusCode}
	switch {
	case !answer.RawError:
		status.Reason = c.reason(op, answer.Errors)
	case c.proxy != "":
		status.Reason = "this may be the answer of the proxy " + c.proxy
	}
	return status
}

// locate adds the address to the error of a request that got no answer, if that is what may be wrong.
func (c *Client) locate(err error) error {
	switch {
	case c.unset:
		return fmt.Errorf("%w; VAULT_ADDR is not set, so the address is %s", err, c.Address())
	case strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		address, _ := url.Parse(c.Address()) // its path may be a secret
		return fmt.Errorf("%w; the address is https://%s", err, address.Host)
	}
	return err
}

// harmless has texts of Vault that never repeat a value of the request.
var harmless = slices.Concat(tooComplex, []string{
	"permission denied",
	"invalid token",
	"missing client token",
	"Vault is sealed",
	"no handler for route",
	"unsupported path",
	"unsupported operation",
	"invalid role or secret ID",
	"invalid role ID",
	"invalid secret id",
	"wrapping token is not valid or does not exist",
	"internal error",
	"local node not active but active cluster node not found",
	"rate limit quota exceeded",
	"namespace not authorized",
	"claim that can be redeemed",
})

// reason joins the texts of an answer that may be shown.
func (c *Client) reason(op string, texts []string) string {
	const most = 500 // bytes; Vault's own are far shorter
	var shown []string
	for _, text := range texts {
		if op != "read" && op != "list" && !c.reasons {
			i := slices.IndexFunc(harmless, func(h string) bool { return strings.Contains(text, h) })
			if i < 0 {
				continue
			}
			text = harmless[i]
		}
		text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }), " ")
		if token := c.vault.Token(); token != "" && strings.Contains(text, token) || len(text) > most {
			continue
		}
		shown = append(shown, text)
	}
	return strings.Join(slices.Compact(shown), "; ")
}
