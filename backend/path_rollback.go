// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

const (
	rollbackPattern = "rollback/(?P<name>.+)"

	fieldRevokeNewer = "revoke_newer"
)

func (b *Backend) pathRollback() []*framework.Path {
	return []*framework.Path{{
		Pattern:      rollbackPattern,
		DisplayAttrs: display("key"),
		Fields: join(nameFields(), reasonFields(), versionFields("Number of the version. By default the one before the active version."), fields{
			fieldRevokeNewer: boolField("Revoke the active version and all newer ones, instead of accepting them for an overlap."),
			fieldForce: boolField("Allow a version whose API key is no longer stored, and end the oldest version early if more than " +
				"max_accepted_versions would be accepted."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.rollbackKey, "Activate an earlier version again.", "rollback", answers("The version.", changedFields())),
		},
		HelpSynopsis: "Roll a key back to an earlier version.",
		HelpDescription: `Makes an earlier version active again. It must still be accepted, or have been retired
within the role's rollback_window.

The version that was active until now gets a full overlap. The next automatic rotation is
a full rotation_period away, or at the next time of rotation_schedule. A version that an
undecided incident names is refused.`,
	}}
}

func (b *Backend) rollbackKey(ctx context.Context, c *call) (*logical.Response, error) {
	unfinished, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	return b.applyTransition(ctx, c, func(k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
		next, err := k.Rollback(cause, r.Policy(), keyring.RollbackOptions{
			Version: c.number(fieldVersion), Overlap: r.OverlapPeriod,
			RevokeNewer: c.flag(fieldRevokeNewer), Force: c.flag(fieldForce),
		})
		if err == nil {
			err = unfinished.refuse(k, next, c.number(fieldVersion), cause.Now, "rolled back to")
		}
		if err != nil {
			return nil, err
		}
		c.warnOfOffer(k, next)
		return next, c.tellAccepted(ctx, unfinished, k, next, cause)
	})
}
