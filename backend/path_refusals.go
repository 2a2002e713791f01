// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const refusalsPattern = "refusals"

func (b *Backend) pathRefusals() []*framework.Path {
	return []*framework.Path{{
		Pattern:      refusalsPattern,
		DisplayAttrs: display("refusals"),
		Fields: fields{
			fieldLimit: inQuery(byDefault(intField("Maximum number of keys in the response, from 1 to 1000."), defaultRefusals)),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.readRefusals, "Read which clients are refused, and why.", "read",
				answers("The clients.", fieldsOf[response.Refused]())),
		},
		HelpSynopsis: "Read which clients are refused, and why.",
		HelpDescription: `Lists named keys that were refused in the last day, by Vault or a verifier, and would be
refused again. Keys are omitted once the source has moved to a newer version. attention
says whether somebody is cut off.`,
	}}
}

// defaultRefusals is how many keys are answered if the request does not say.
const defaultRefusals = 100

func (b *Backend) readRefusals(ctx context.Context, c *call) (*logical.Response, error) {
	limit := c.number(fieldLimit)
	if limit < 1 || limit > maxItems {
		return nil, badInput("limit must be from 1 to %d", maxItems)
	}
	now := b.clock.Now()
	ids, more := c.refusals.Keys(now, maxItems)
	named, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	subjects := make(map[string]*refusals.Subject, len(ids))
	for _, id := range ids {
		k, err := c.store.Key(ctx, id)
		if errors.Is(err, store.ErrDamaged) {
			continue // the inventory shows damaged keys
		}
		if err != nil {
			return nil, err
		}
		if k == nil || !k.Deleted.IsZero() {
			continue
		}
		r, err := c.keeper.RoleOf(ctx, k)
		if err != nil {
			return nil, err
		}
		subjects[id] = &refusals.Subject{Key: k, Role: r, Suspects: named.versionsOf(k, now), Now: now}
	}
	c.uses.ReadEach(ctx, slices.Collect(maps.Keys(subjects)), now, func(id string, use map[int]usage.Version, _ error) { subjects[id].Use = use })
	var keys []response.RefusedKey
	for i, id := range ids {
		if len(keys) == limit {
			more += len(ids) - i
			break
		}
		s := subjects[id]
		if s == nil {
			continue
		}
		if v := refusals.MostUrgent(c.judged(s)); v != nil {
			keys = append(keys, response.RefusedKey{
				Name: s.Key.Name, KeyID: id, Role: s.Key.Role, Code: string(v.Reason), Metadata: s.Key.CustomMetadata, Refusal: refusalAnswer(v),
			})
		}
	}
	return responseOf(response.Refused{Keys: keys, More: more, Since: c.refusals.Since(now)}), nil
}
