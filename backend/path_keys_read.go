// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

func (b *Backend) readKey(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.store.KeyByName(ctx, c.text(fieldName))
	if err != nil || k == nil {
		return nil, err
	}
	r, err := c.keeper.RoleOf(ctx, k)
	if err != nil {
		return nil, err
	}
	now := k.Now(c.store.Now())
	key := response.KeyDetail{
		Key: keySummary(k, r, now), Ended: keyHasEnded(k, r, now), BoundCIDRs: k.BoundCIDRs, Blocked: k.Blocked,
		ImportCreated: k.ImportCreatedTime, Versions: c.versionsAnswer(ctx, k, now),
	}
	_, key.CreatedByID = k.Creator()
	if pending, ok := k.Pending(); ok {
		key.Pending = pending.Number
	}
	if !k.Disabled { // a disabled key shows that itself
		c.warnClosed(k, r.Policy())
	}
	return responseOf(key), nil
}

// keySummary returns what both keys/:name and inventory say of a key.
func keySummary(k *keyring.Key, r *role.Role, now time.Time) response.Key {
	key := response.Key{
		Name: k.Name, KeyID: k.ID, Role: k.Role, Enabled: !k.Disabled, Imported: k.Imported, Scopes: scopesOf(k, r), Metadata: k.CustomMetadata,
		Created: k.MadeTime(), Expires: k.ExpireTime, Rotates: r.PlannedRotation(k, now),
	}
	key.State = keyState(k, r, now)
	key.CreatedBy, _ = k.Creator()
	if active, ok := k.Active(); ok && active.AcceptedAt(now) {
		key.Current, key.Rotated = active.Number, active.ActivatedTime
	}
	return key
}

// scopesOf returns the scopes of a key, or those of its role if it has none of its own.
func scopesOf(k *keyring.Key, r *role.Role) []string {
	scopes := r.Scopes
	if k.Scopes != nil {
		scopes = *k.Scopes
	}
	return append([]string{}, scopes...)
}

func (c *call) versionsAnswer(ctx context.Context, k *keyring.Key, now time.Time) []response.Version {
	var versions []response.Version
	use, err := c.uses.Read(ctx, k.ID, now)
	if err != nil {
		c.logger.Warn("the stored counts of uses of a key could not be read; the answer has only those since the plugin started", "key_id", k.ID, "error", err)
		c.warn("the stored use of the key could not be read: use_count and last_used_time are those since the plugin started")
		use = c.uses.Live(k.ID, now)
	}
	for _, v := range slices.Backward(k.Versions) {
		used := use[v.Number]
		one := response.Version{
			Number: v.Number, State: v.StateAt(now).String(), Fingerprint: c.store.Fingerprint(&v), SupersededBy: v.SupersededBy, Reason: v.Reason,
			Created: v.CreatedTime, Activated: v.ActivatedTime, OverlapEnds: v.OverlapEnds, Until: v.AcceptedUntil, Expires: v.ExpireTime,
			Ended: v.EndedAt(now), Restorable: v.RestorableEnd(now), Used: used.Used(), Uses: int64(min(used.Count, math.MaxInt64)),
		}
		if v.State == keyring.StatePending {
			one.Promotes = v.PromoteTime()
		}
		versions = append(versions, one)
	}
	return versions
}
