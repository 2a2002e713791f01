// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"
	"time"

	"github.com/hashicorp/vault/api"
)

// refusedPause is how long a client waits before it repeats a login that was refused. The secret id
// can become valid again, as when the restore of a snapshot is undone. After five refused logins with a
// role id, Vault locks out every client that has this role, unless 15 minutes lie between two of them.
const refusedPause = 15 * time.Minute

// isRefused reports whether Vault has refused the credentials of a login. Servers that are not Vault
// answer 400 too, but without its errors.
func isRefused(err error) bool {
	answer := (*api.ResponseError)(nil)
	return errors.As(err, &answer) && answer.StatusCode == http.StatusBadRequest && !answer.RawError && len(answer.Errors) > 0
}

// credentials returns what the next login would send. What cannot be read is left out.
func (a AppRole) credentials() string {
	role := a.RoleID
	if a.RoleIDFile != "" {
		role, _ = readCredential(a.RoleIDFile)
	}
	secret, _ := a.secretID()
	return role + "\n" + secret
}

// awaitOthers waits until there are other credentials than those that Vault has refused, or until
// refusedPause is over.
func (a AppRole) awaitOthers(ctx context.Context, refused string) {
	ticker := time.NewTicker(pollTokenFile)
	defer ticker.Stop()
	over := time.NewTimer(refusedPause)
	defer over.Stop()
	for a.credentials() == refused {
		select {
		case <-ticker.C:
		case <-over.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// logLogin logs why a login has failed. again says when it is tried again, and is empty if that is
// soon.
func (c *Client) logLogin(err error, again string) {
	status := (*StatusError)(nil)
	if !errors.As(err, &status) || status.Status != http.StatusBadRequest && status.Status != http.StatusForbidden ||
		again == "" && status.Reason == "" {
		c.log.Warn("cannot log in to vault", "error", err)
		return
	}
	text := "login refused: " + cmp.Or(status.Reason, "the reason is not shown")
	if again != "" {
		text += "; not tried again " + again
	}
	if status.Status == http.StatusForbidden {
		text += "; 403 may be Vault's user lockout: see sys/locked-users"
	}
	c.log.Warn(text, "auth", c.auth.name(), "status", status.Status)
}

// apiKey matches what is in an API key behind its prefix.
var apiKey = regexp.MustCompile(`_[0-9A-Za-z]{12}_[0-9A-Za-z]{28,}`)
