// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"context"
	"errors"
	"net/http"

	"github.com/hashicorp/vault/api"
)

// unwrap returns the secret id in a wrapping token, which works only once. unread is the error if
// there is no wrapping token to read. The secret id is kept for later logins, until another wrapping
// token has brought one: by then the file may be deleted, or have one that has expired.
func (c *Client) unwrap(ctx context.Context, wrapping string, unread error) (string, error) {
	if c.unwrapped != "" && (unread != nil || wrapping == c.spent) {
		return c.unwrapped, nil
	}
	if unread != nil {
		return "", unread
	}
	secretID, err := c.askUnwrap(ctx, wrapping)
	switch {
	case err == nil:
		c.unwrapped = secretID
	case c.unwrapped != "" && (isRefused(err) || isForbidden(err)):
		c.log.Warn("the new wrapping token has expired, or was used by another program; the previous secret id stays in use", "auth", c.auth.name())
	default:
		return "", err
	}
	c.spent = wrapping
	return c.unwrapped, nil
}

// askUnwrap does not use Logical().Unwrap, which would leave the spent token in the client.
func (c *Client) askUnwrap(ctx context.Context, wrapping string) (string, error) {
	if err := checkToken(wrapping); err != nil {
		return "", err
	}
	r := c.login.NewRequest(http.MethodPut, "/v1/sys/wrapping/unwrap")
	r.ClientToken = wrapping
	resp, err := c.login.RawRequestWithContext(ctx, r) //nolint:staticcheck // nothing else sets the token of one request
	if resp != nil && resp.Response != nil {
		defer func() { _ = resp.Body.Close() }()
	}
	if err != nil {
		return "", err
	}
	secret, err := api.ParseSecret(resp.Body)
	if err != nil || secret == nil {
		return "", errNotJSON
	}
	secretID, _ := secret.Data["secret_id"].(string)
	if secretID == "" {
		return "", errors.New("the wrapping token holds no secret id")
	}
	return secretID, nil
}
