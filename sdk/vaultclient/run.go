// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

const (
	// firstPause and longestPause bound the pauses between logins that fail, or whose
	// tokens end soon. Each is longer or shorter by up to half, at random.
	firstPause   = 500 * time.Millisecond
	longestPause = 20 * time.Second
	// stableFor is how long a token must have lasted for the next login to follow without
	// a pause. For tokens of less than four minutes, it is a quarter of their TTL.
	stableFor = time.Minute
	// pollTokenFile is how often a token file is read. This costs little, and
	// notifications of the operating system are not reliable: they do not come for a
	// file on a network, behind a symbolic link of Kubernetes or in a bind mount.
	pollTokenFile = time.Second
)

// Run logs in and keeps the client logged in until ctx ends, whose error it returns.
// Call it once. Requests wait until the first login.
//
// If a token is being renewed when ctx ends, that request may go on for as long as a
// request may take.
func (c *Client) Run(ctx context.Context) error {
	pauses := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(firstPause), backoff.WithMaxInterval(longestPause),
		backoff.WithMultiplier(2), backoff.WithMaxElapsedTime(0))
	c.session.mu.Lock()
	c.session.renewed = true
	c.session.mu.Unlock()
	failing := false
	role, isAppRole := c.auth.(AppRole)
	for ctx.Err() == nil {
		tried := ""
		if isAppRole {
			tried = role.credentials()
		}
		attempt, cancel := context.WithTimeout(ctx, c.timeout)
		secret, err := c.auth.login(attempt, c)
		cancel()
		if err == nil && (secret == nil || secret.Auth == nil) {
			err = errNotJSON
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case isAppRole && isRefused(err):
			failing = true
			again := "for 15 minutes"
			if role.SecretIDFile != "" {
				again = "until " + role.SecretIDFile + " has changed, or " + again
			}
			c.loginFailed(err, again)
			role.awaitOthers(ctx, tried)
			continue
		case err != nil:
			failing = true
			c.loginFailed(err, "")
		default:
			if failing {
				c.log.Info("logged in to vault after failures", "auth", c.auth.name())
			}
			failing = false
			began := time.Now()
			c.hold(ctx, secret.Auth)
			enough := stableFor
			if ttl := time.Duration(secret.Auth.LeaseDuration) * time.Second; ttl > 0 {
				enough = min(stableFor, ttl/4)
			}
			if early := enough - time.Since(began); early > 0 {
				loop.Sleep(ctx, min(early, pauses.NextBackOff()))
			} else {
				pauses.Reset()
			}
			continue
		}
		loop.Sleep(ctx, pauses.NextBackOff())
	}
	return ctx.Err()
}

func (c *Client) loginFailed(err error, again string) {
	err = c.fail("login", c.auth.name(), err)
	c.session.mu.Lock()
	c.session.failure = err
	c.session.mu.Unlock()
	c.logLogin(err, again)
}

// hold uses and renews a token. It returns when there should be another login, or when
// ctx ends.
func (c *Client) hold(ctx context.Context, auth *api.SecretAuth) {
	if held, _ := c.session.now(); held == 0 || c.vault.Token() != auth.ClientToken {
		c.install(auth.ClientToken)
	}
	var ended <-chan error
	if auth.LeaseDuration > 0 {
		watcher, err := c.vault.NewLifetimeWatcher(&api.LifetimeWatcherInput{Secret: &api.Secret{Auth: auth}})
		if err == nil { // it only fails without an input or a secret
			go watcher.Start()
			defer watcher.Stop()
			ended = watcher.DoneCh()
		}
	}
	var poll <-chan time.Time
	if _, ok := c.auth.(TokenFile); ok {
		ticker := time.NewTicker(pollTokenFile)
		defer ticker.Stop()
		poll = ticker.C
	}
	for {
		select {
		case <-ctx.Done():
			return
		case err := <-ended:
			if err != nil {
				c.log.Warn("cannot renew the token of vault", "error", c.fail("renew", c.auth.name(), err))
			}
			if c.auth.again() {
				return
			}
			c.log.Warn("the token of vault is not renewed any more and will die", "auth", c.auth.name())
			ended = nil
		case <-c.session.lost:
			switch {
			case poll != nil:
				c.log.Warn("the token of vault is dead: waiting for another in its file", "auth", c.auth.name())
			case c.auth.again():
				c.log.Warn("the token of vault is dead: logging in again", "auth", c.auth.name())
				return
			default:
				c.log.Error("the token of vault is dead, and there is no way to get another", "auth", c.auth.name())
			}
		case <-poll:
			next, err := c.auth.login(ctx, c)
			if err == nil && next.Auth.ClientToken != c.vault.Token() {
				c.install(next.Auth.ClientToken)
			}
		}
	}
}

func isForbidden(err error) bool {
	answer := (*api.ResponseError)(nil)
	return errors.As(err, &answer) && answer.StatusCode == http.StatusForbidden
}
