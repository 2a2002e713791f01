// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

const (
	revokePattern = "revoke/(?P<name>.+)"

	fieldAll         = "all"
	fieldCompromised = "compromised"
	fieldRotate      = "rotate"
)

func (b *Backend) pathRevoke() []*framework.Path {
	return []*framework.Path{{
		Pattern:      revokePattern,
		DisplayAttrs: display("key"),
		Fields: join(nameFields(), reasonFields(), versionFields("Number of the version. Required unless all is true."), fields{
			fieldAll:         boolField("End all versions of the key."),
			fieldCompromised: boolField("Mark the versions as leaked. This is permanent, and each use of them sends an event."),
			fieldRotate: boolField("Replace the active version in the same step: with the pending one if its client can get it, otherwise with a " +
				"new one. With all=true, also if there is no active version."),
			fieldForce: boolField("Allow the request even if the key then has no active version, and its client is refused."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.revokeKey, "Revoke a version permanently.", "revoke", answers("The versions that have "+
				"ended.", fields{
				fieldKeyID: always(textField("Id of the key.")),
				"revoked": always(&framework.FieldSchema{Type: framework.TypeCommaIntSlice, Description: "Numbers of the revoked versions; with " +
					"all=true, including those that were revoked before."}),
				fieldVersion: intField("Number of the version that has become active. Absent if none has."),
				fieldAPIKey:  secret(textField("The API key of the version that has become active. Absent if none has.")),
				fieldState:   textField("State of the version that has become active. Absent if none has."),
			})),
		},
		HelpSynopsis: "Revoke versions of a key.",
		HelpDescription: `Permanently ends one version of a key, or all of them. After the response, Vault refuses
them.

To end the active version, set rotate=true or force=true. If the key has leaked, also set compromised=true.`,
	}}
}

func (b *Backend) revokeKey(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	version := c.number(fieldVersion)
	if c.flag(fieldAll) == (version != 0) || version < 0 {
		return nil, badInput("version or all=true is required, and not both: version is a number from 1 to %d", k.Latest())
	}
	o := keyring.RevokeOptions{Version: version, All: c.flag(fieldAll), Compromised: c.flag(fieldCompromised), Force: c.flag(fieldForce)}
	result, changed, err := c.keeper.Revoke(ctx, k.ID, o, c.flag(fieldRotate), cause)
	if err != nil {
		return nil, err
	}
	data := map[string]any{fieldKeyID: result.Key.ID, "revoked": result.Retired}
	if v, ok := k.Active(); ok && slices.Contains(result.Retired, v.Number) {
		c.warnOfReplaced(k, v)
	}
	if !changed {
		c.warn("nothing changed: it had ended so before")
	}
	if result.Version > 0 {
		c.warnClosed(result.Key, result.Role.Policy())
		if !o.Compromised && !o.All {
			c.warnOfOffer(k, result.Key)
		}
		v, _ := result.Key.Version(result.Version)
		data[fieldVersion], data[fieldState] = result.Version, v.State.String()
		putIfSet(data, fieldAPIKey, result.Token)
		if result.Unreadable != nil {
			c.logger.Error("the API key of a version that has become active cannot be decrypted; clients cannot read it",
				"key_id", result.Key.ID, "version", result.Version, "error", result.Unreadable)
			c.warn(fmt.Sprintf("version %d is active now, but its API key cannot be shown, nor read by clients, because what is stored of it is "+
				"damaged: rotate the key, and give the new one to its client", result.Version))
		}
	} else if _, ok := result.Key.Active(); !ok {
		c.warn("the key has no active version: static-creds answers 404 and automation leaves it alone until it is rotated")
	}
	return &logical.Response{Data: data}, nil
}
