// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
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
	r, err := c.store.Role(ctx, name)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, noRole(name)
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

// leaseOf returns the key and the version to which a lease belongs.
func leaseOf(req *logical.Request) (id string, version int, err error) {
	if req.Secret == nil {
		return "", 0, errors.New("the request has no lease")
	}
	id, ok := req.Secret.InternalData[fieldKeyID].(string)
	if !ok {
		return "", 0, errors.New("the lease does not say which key it belongs to")
	}
	switch n := req.Secret.InternalData[fieldVersion].(type) {
	case json.Number:
		v, err := n.Int64()
		return id, int(v), err
	case float64:
		return id, int(n), nil
	case int:
		return id, n, nil
	}
	return "", 0, errors.New("the lease does not say which version it belongs to")
}

func (b *Backend) renewLease(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	return b.handle(func(ctx context.Context, c *call) (*logical.Response, error) {
		id, version, err := leaseOf(req)
		if err != nil {
			return nil, err
		}
		ttl, err := c.keeper.Renew(ctx, id, version, b.leaseTTL(c, req.Secret.Increment))
		if err != nil {
			return nil, err
		}
		resp := &logical.Response{Secret: req.Secret}
		resp.Secret.TTL = ttl
		// Vault ignores TTL and takes the increment that was asked for. It limits
		// that to MaxTTL after the lease's issue. For this it first cuts both the
		// issue and the present time to whole seconds.
		resp.Secret.MaxTTL = ttl
		if issued := req.Secret.IssueTime; !issued.IsZero() {
			resp.Secret.MaxTTL += clock.System().Now().Truncate(time.Second).Sub(issued.Truncate(time.Second))
		}
		if req.Secret.Increment <= ttl {
			// Vault has nothing to cut, even if the next second begins before Vault reads
			// its clock.
			resp.Secret.MaxTTL += time.Minute
		}
		return resp, nil
	})(ctx, req, data)
}

func (b *Backend) revokeLease(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
	return b.handle(func(ctx context.Context, c *call) (*logical.Response, error) {
		id, version, err := leaseOf(req)
		if err != nil {
			return nil, err
		}
		return nil, c.keeper.EndLease(ctx, id, version)
	})(ctx, req, data)
}
