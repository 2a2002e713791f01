// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

const retirePattern = "retire/(?P<name>.+)"

func (b *Backend) pathRetire() []*framework.Path {
	return []*framework.Path{{
		Pattern:      retirePattern,
		DisplayAttrs: display("key"),
		Fields: join(nameFields(), reasonFields(), versionFields("Number of the version. Optional if only one replaced version is accepted."), fields{
			fieldForce: boolField("End the version even if it may still be in use."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.retireKey, "End the overlap of a version now, if it is no longer used.",
				"retire", answers("The version.", changedFields())),
		},
		HelpSynopsis: "Retire a superseded version before the end of its overlap.",
		HelpDescription: `Ends the overlap of a replaced version now. Without force, the version must be drained:
it was unused for the role's drain_quiet_period, and each source that used it has used a
newer version.`,
	}}
}

func (b *Backend) retireKey(ctx context.Context, c *call) (*logical.Response, error) {
	return b.applyTransition(ctx, c, func(k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
		number, force, judged := c.number(fieldVersion), c.flag(fieldForce), keyring.Drained{}
		for i := range k.Versions {
			if v := &k.Versions[i]; !force && (number == 0 || number == v.Number) && v.StateAt(k.Now(cause.Now)) == keyring.StateRetiring {
				judged[v.Number] = c.uses.Drained(ctx, k, v.Number, r.DrainQuietPeriod, cause.Now)
			}
		}
		return k.Retire(cause, r.Policy(), number, judged, force)
	})
}
