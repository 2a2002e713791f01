// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
)

const sweepPattern = "sweep"

func (b *Backend) pathSweep() []*framework.Path {
	return []*framework.Path{{
		Pattern:      sweepPattern,
		DisplayAttrs: display("due-work"),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.sweep, "Run the background job, and wait for it.", "sweep", answers("What was done.", fields{
				"keys":      always(intField("Number of keys that were changed.")),
				"damaged":   always(intField("Number of keys whose stored entry is damaged. They are retried later.")),
				"failed":    always(intField("Number of keys that could not be changed. They are retried later.")),
				"suspended": always(boolField("Whether automatic changes are suspended because the clock of this machine has jumped.")),
			})),
		},
		HelpSynopsis: "Run the background job, and wait for it.",
		HelpDescription: `Runs the background job immediately: it promotes, rotates and retires versions, continues
rotations of roles and incidents, cleans up, and stores counted uses.`,
	}}
}

func (b *Backend) sweep(ctx context.Context, c *call) (*logical.Response, error) {
	if err := c.atHome(ctx); errors.Is(err, errCopy) {
		return nil, badInput("%s", err)
	} else if err != nil {
		return nil, err
	}
	sum, err := c.ticker.Sweep(ctx)
	suspended := errors.Is(err, jobs.ErrClockJumped)
	if err != nil && !suspended {
		return nil, err
	}
	if suspended {
		c.warn(jobs.ErrClockJumped.Error())
	} else if err := c.bulk.Run(ctx); err != nil {
		return nil, err
	}
	if err := c.flush(ctx); err != nil {
		return nil, err
	}
	if !suspended {
		if err := c.endClaims(ctx); err != nil {
			return nil, err
		}
		if err := c.evidence.Tick(ctx); err != nil {
			return nil, err
		}
		if err := c.incidents.Sweep(ctx); err != nil {
			return nil, err
		}
	}
	return &logical.Response{Data: map[string]any{"keys": sum.Keys, "damaged": sum.Damaged, "failed": sum.Failed, "suspended": suspended}}, nil
}
