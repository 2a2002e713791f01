// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

const extendPattern = "extend/(?P<name>.+)"

func (b *Backend) pathExtend() []*framework.Path {
	return []*framework.Path{{
		Pattern:      extendPattern,
		DisplayAttrs: display("key"),
		Fields: join(nameFields(), reasonFields(), versionFields("Number of the version. Optional if only one can be extended."), fields{
			fieldOverlapPeriod: durationField("How long the version is accepted from now. By default overlap_period of the role."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.extendKey, "Move the end of an overlap later.", "extend", answers("The version.", changedFields())),
		},
		HelpSynopsis: "Extend the overlap of a superseded version.",
		HelpDescription: `Accepts a replaced version for longer. A version that was retired within the role's
rollback_window is accepted again.

The end can only move later, up to the role's max_overlap_period after the version was
replaced. A version that an undecided incident names is refused. In the overlap of an
incident with mode=rotate, the response has a warning.`,
	}}
}

func (b *Backend) extendKey(ctx context.Context, c *call) (*logical.Response, error) {
	unfinished, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	return b.applyTransition(ctx, c, func(k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
		by := r.OverlapPeriod
		if d := c.optionalDuration(fieldOverlapPeriod); d != nil {
			by = *d
		}
		next, err := k.Extend(cause, r.Policy(), c.number(fieldVersion), by)
		if err == nil {
			err = unfinished.refuse(k, next, c.number(fieldVersion), cause.Now, "extended")
		}
		if err != nil {
			return nil, err
		}
		return next, c.tellAccepted(ctx, unfinished, k, next, cause)
	})
}
