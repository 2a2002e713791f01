// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

const promotePattern = "promote/(?P<name>.+)"

func (b *Backend) pathPromote() []*framework.Path {
	return []*framework.Path{{
		Pattern:      promotePattern,
		DisplayAttrs: display("key"),
		Fields:       join(nameFields(), versionFields("Number of the pending version."), reasonFields()),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.promoteKey, "Activate the pending version now.", "promote", answers("The version.", changedFields())),
		},
		HelpSynopsis: "Promote the pending version of a key.",
		HelpDescription: `Ends the activation_delay of the pending version now. The overlap of the previous
version begins. A version that an undecided incident names is refused.

The response has a warning if a verifier does not know the new version yet, or if no
client could fetch the new key with a claim code.`,
	}}
}

func (b *Backend) promoteKey(ctx context.Context, c *call) (*logical.Response, error) {
	unfinished, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	return b.applyTransition(ctx, c, func(k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
		kept := lifecycle.KeepToken(k, r)
		next, err := kept.Promote(cause, r.Policy(), c.number(fieldVersion))
		if err == nil {
			err = unfinished.refuse(k, next, c.number(fieldVersion), cause.Now, "promoted")
		}
		if err == nil {
			c.warnOfPromotion(k)
			if why := c.keeper.Unclaimable(ctx, kept); why != "" {
				c.warn(fmt.Sprintf("no client can claim the key that is active now: %s. Clients that do not have it "+
					"cannot get it: rotate again, or rollback with force=true", why))
			}
		}
		return next, err
	})
}
