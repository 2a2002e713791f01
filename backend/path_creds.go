// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
)

const credsPattern = "creds/(?P<role>.+)" //nolint:gosec // a route, not a credential

func (b *Backend) pathCreds() []*framework.Path {
	return []*framework.Path{{
		Pattern:      credsPattern,
		DisplayAttrs: display("leased-credentials"),
		Fields:       roleFields(),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.readCreds, "Create a new key with a lease.", "generate", answers("The new key.", leasedAnswerFields())),
		},
		HelpSynopsis: "Create an API key with a lease.",
		HelpDescription: `Each read creates a new key, which ends with its lease. A client that runs for longer
reads a new key, or rotates this one with rotate-leased/<key_id>, with overlapping
leases.`,
	}}
}

func (b *Backend) readCreds(ctx context.Context, c *call) (*logical.Response, error) {
	name := c.text(fieldRole)
	r, err := c.existingRole(ctx, name, noRole)
	if err != nil {
		return nil, err
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	now := c.store.Now()
	ttl, err := b.leaseTTL(c, 0)(r, now, now)
	if err != nil {
		return nil, err
	}
	owner := &keyring.Lease{EntityID: c.req.EntityID, MaxExpireTime: now.Add(b.maxLeaseTTL(r))}
	if owner.EntityID == "" {
		owner.Accessor = c.accessor()
	}
	result, err := c.keeper.Create(ctx, lifecycle.Spec{Role: name, Lease: owner, ExpireTime: now.Add(ttl)}, cause)
	if err != nil {
		return nil, b.createError(err, name)
	}
	c.warnClosed(result.Key, result.Role.Policy())
	// If Vault repeats the request, less time is left. A ttl of 0 would mean the default.
	v, _ := result.Key.Version(result.Version)
	return b.leased(result, max(time.Second, min(ttl, v.ExpireTime.Sub(now).Truncate(time.Second)))), nil
}
