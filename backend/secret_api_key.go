// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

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
		Renew:  b.renewLease,
		Revoke: b.revokeLease,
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
		fieldExpireTime: stamp(v.ExpireTime),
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
