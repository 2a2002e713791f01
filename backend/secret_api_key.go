// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// leasedKeyType is the type of this engine's leases. It must never change: leases outlive the
// plugin that made them.
const leasedKeyType = "api_key"

// leasedKey declares how Vault renews and revokes the leases of keys.
func (b *Backend) leasedKey() *framework.Secret {
	return &framework.Secret{
		Type:   leasedKeyType,
		Fields: leasedAnswerFields(),
		Renew:  b.handle(b.renewLease),
		Revoke: b.handle(b.revokeLease),
	}
}

func leasedAnswerFields() fields {
	return fields{
		fieldAPIKey:     always(secret(textField("The new API key."))),
		fieldKeyID:      always(textField("Id of the key.")),
		fieldVersion:    always(intField("Number of the version.")),
		fieldScopes:     always(listField("Scopes of the key.")),
		fieldExpireTime: always(timeField("End of this version, unless its lease is renewed.")),
	}
}

// leased returns the answer that hands out a version with a lease of its own.
func (b *Backend) leased(m *lifecycle.Result, ttl time.Duration) *logical.Response {
	v, _ := m.Key.Version(m.Version)
	resp := b.Secret(leasedKeyType).Response(map[string]any{
		fieldAPIKey: m.Token, fieldKeyID: m.Key.ID, fieldVersion: m.Version,
		fieldScopes:     append([]string{}, m.Key.GrantedScopes(m.Role.Limits())...),
		fieldExpireTime: clock.Stamp(v.ExpireTime),
	}, map[string]any{fieldKeyID: m.Key.ID, fieldVersion: m.Version})
	resp.Secret.TTL = ttl
	resp.Secret.MaxTTL = max(ttl, m.Key.Lease.MaxExpireTime.Sub(m.Key.Recorded).Truncate(time.Second))
	return resp
}

func (b *Backend) maxLeaseTTL(r *role.Role) time.Duration {
	limit := b.System().MaxLeaseTTL()
	if r.MaxTTL > 0 && r.MaxTTL < limit {
		limit = r.MaxTTL
	}
	return limit
}

// leaseTTL returns a function that calculates the life of a lease as Vault's core does, so that
// the core has nothing left to cut. increment is what a renewal asks for, 0 for the default.
func (b *Backend) leaseTTL(c *call, increment time.Duration) lifecycle.TTLFunc {
	return func(r *role.Role, created, now time.Time) (time.Duration, error) {
		left := b.maxLeaseTTL(r) - now.Sub(created).Truncate(time.Second)
		if left <= 0 {
			return 0, badInput("the key has reached its max_ttl: read a new one at creds/%s", r.Name)
		}
		ttl := cmp.Or(max(0, increment), r.TTL, b.System().DefaultLeaseTTL())
		if ttl > left {
			c.warn(fmt.Sprintf("the lease lives for %s and not %s, because the key reaches its max_ttl then", left, ttl))
			ttl = left
		}
		return ttl, nil
	}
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

func (b *Backend) renewLease(ctx context.Context, c *call) (*logical.Response, error) {
	id, version, err := leaseOf(c.req)
	if err != nil {
		return nil, err
	}
	ttl, err := c.keeper.Renew(ctx, id, version, b.leaseTTL(c, c.req.Secret.Increment))
	if err != nil {
		return nil, err
	}
	resp := &logical.Response{Secret: c.req.Secret}
	resp.Secret.TTL = ttl
	// Vault ignores TTL and takes the increment that was asked for. It limits
	// that to MaxTTL after the lease's issue. For this it first cuts both the
	// issue and the present time to whole seconds.
	resp.Secret.MaxTTL = ttl
	if issued := c.req.Secret.IssueTime; !issued.IsZero() {
		resp.Secret.MaxTTL += clock.System().Now().Truncate(time.Second).Sub(issued.Truncate(time.Second))
	}
	if c.req.Secret.Increment <= ttl {
		// Vault has nothing to cut, even if the next second begins before Vault reads
		// its clock.
		resp.Secret.MaxTTL += time.Minute
	}
	return resp, nil
}

func (b *Backend) revokeLease(ctx context.Context, c *call) (*logical.Response, error) {
	id, version, err := leaseOf(c.req)
	if err != nil {
		return nil, err
	}
	return nil, c.keeper.EndLease(ctx, id, version)
}
