// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

const rotateLeasedPattern = "rotate-leased/(?P<key_id>.+)"

func (b *Backend) pathRotateLeased() []*framework.Path {
	return []*framework.Path{{
		Pattern:      rotateLeasedPattern,
		DisplayAttrs: display("leased-credentials"),
		Fields: join(fields{
			fieldKeyID: textField("Id of the leased key."),
			fieldOverlapPeriod: durationField("How long the previous version is still accepted, unless its lease ends earlier. By default " +
				"overlap_period of the role. 0 ends all older versions at once."),
		}, reasonFields()),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.rotateLeased, "Create a new version of a leased key, with a new lease.",
				"rotate", answers("The new version.", join(leasedAnswerFields(), retiredFields()))),
		},
		HelpSynopsis: "Rotate a leased key, with overlapping leases.",
		HelpDescription: `Only the creator of a leased key can rotate it: the same entity, or the same token if it
has none.

The new version has its own lease. The lease of the previous version cannot be renewed
beyond the end of the overlap. max_ttl counts from the creation of the key.`,
	}}
}

func (b *Backend) rotateLeased(ctx context.Context, c *call) (*logical.Response, error) {
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	allowed := func(l *keyring.Lease) error {
		if l.EntityID != "" && l.EntityID == c.req.EntityID || l.EntityID == "" && l.Accessor != "" && l.Accessor == c.accessor() {
			return nil
		}
		return errNotYours
	}
	result, ttl, err := c.keeper.RotateLeased(ctx, c.text(fieldKeyID), allowed, c.optionalDuration(fieldOverlapPeriod), b.leaseTTL(c, 0), cause)
	if err != nil {
		return nil, err
	}
	resp := b.leased(result, ttl)
	putRetired(resp.Data, result)
	return resp, nil
}
