// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	keysPattern = "keys/?"
	keyPattern  = "keys/(?P<name>.+)"
)

// keyInputFields are the fields that describe a key, in a request of its own or in a batch of
// imports.
func keyInputFields() fields {
	return join(nameFields(), importFields(), fields{
		fieldRole: textField("Role of the key. Required for a new key. Another role moves the key: its versions stay, the limits of the new role " +
			"apply at once, and its schedule begins anew."),
		fieldScopes:     listField("Scopes of the key, which its role must also have. By default, the key always has all scopes of its role."),
		fieldBoundCIDRs: listField("IP addresses and ranges from which the key is accepted. The limits of its role also apply."),
		fieldMetadata: pairsField("Up to 64 names and values of your own, such as a customer number. verify returns them, and webhooks can filter " +
			"by them. The apikeys command shows original_name and contact, and finds keys by them."),
		fieldEnabled: byDefault(boolField("With false, the key is refused with the code DISABLED, and not rotated."), true),
		fieldExpireTime: textField("End of the whole key: an RFC 3339 time or, for a new key, a duration such as 30d. After it, the key is refused " +
			"with the code EXPIRED, and not rotated. A later time makes the key valid again; null or an empty string removes the end."),
	})
}

func (b *Backend) pathKeys() []*framework.Path {
	return []*framework.Path{
		{
			Pattern:      keysPattern,
			DisplayAttrs: display("keys"),
			Fields:       join(pageFields(), fields{fieldRole: inQuery(textField("Return only keys of this role."))}),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: b.local(b.listKeys, "List the named keys.", "list", listAnswer("Names of keys.")),
			},
			HelpSynopsis:    "List the named keys.",
			HelpDescription: "Leased keys are not listed: use Vault's list of leases.",
		},
		{
			Pattern:        keyPattern,
			DisplayAttrs:   display("key"),
			Fields:         join(keyInputFields(), endedFields(), reasonFields()),
			ExistenceCheck: exists(b, fieldName, func(e *engine) func(context.Context, string) (*keyring.Key, error) { return e.store.KeyByName }),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.CreateOperation: b.forwarded(b.createKey, "Create a key, or import one.",
					"write", orEmpty(answers("The new key, shown once.", newKeyFields()), "Another request had just created it.")),
				logical.UpdateOperation: b.forwarded(b.updateKey, "Change a key; absent fields keep their value.",
					"write", orEmpty(answers("The new key, if it was created.", newKeyFields()), "Changed.")),
				logical.PatchOperation:  b.forwarded(b.patchKey, "Change a key; null sets a field to its default.", "patch", empty("Changed.")),
				logical.ReadOperation:   b.local(b.readKey, "Read a key and its versions, without any secret.", "read", answers("The key.", fieldsOf[response.KeyDetail]())),
				logical.DeleteOperation: b.forwarded(b.deleteKey, "Delete a key. All its versions end.", "delete", empty("Deleted.")),
			},
			HelpSynopsis: "Create, read, change and delete keys.",
			HelpDescription: `A key is the credential of one client, and has numbered versions. The response to its
creation has the API key. Later, the client reads its current version from static-creds.

A key cannot be moved to another role while an open incident or an unfinished rotation is
about either role, or if the new role lacks scopes that the key has of its own. The prefix
of the new role applies from the next version on.

A deleted key is refused as unknown, and its compromised versions with the code
COMPROMISED.`,
		},
	}
}

func (b *Backend) listKeys(ctx context.Context, c *call) (*logical.Response, error) {
	if r := c.text(fieldRole); r != "" {
		return c.listed(b.namesOf(ctx, c, r))
	}
	return c.listed(c.store.Names(ctx))
}

func (b *Backend) namesOf(ctx context.Context, c *call, roleName string) ([]string, error) {
	if err := checkName(fieldRole, roleName); err != nil {
		return nil, err
	}
	var names []string
	for part, err := range c.store.Members(ctx, roleName, 0) {
		if err != nil {
			return nil, err
		}
		for _, id := range part.IDs {
			k, err := c.store.Summary(ctx, id)
			if err != nil {
				return nil, err
			}
			if k != nil && k.Deleted.IsZero() && !k.Leased() && k.Role == roleName {
				names = append(names, k.Name)
			}
		}
	}
	slices.Sort(names)
	return names, nil
}

func (b *Backend) createKey(ctx context.Context, c *call) (*logical.Response, error) {
	if c.flag(fieldEnded) {
		return nil, badInput("ended must be false, or absent, for a key that is to be made")
	}
	spec, err := b.keySpec(ctx, c)
	if err != nil {
		return nil, err
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	result, err := b.create(ctx, c, spec, cause)
	if errors.Is(err, lifecycle.ErrExists) {
		// Another request has made the key since the existence check.
		return b.updateKey(ctx, c)
	}
	if err != nil {
		return nil, b.createError(err, spec.Role)
	}
	if !result.Key.Disabled { // else the caller has asked for that
		c.warnClosed(result.Key, result.Role.Policy())
	}
	return &logical.Response{Data: resultAnswer(result)}, nil
}

func (b *Backend) updateKey(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.store.KeyByName(ctx, c.text(fieldName))
	if err != nil {
		return nil, err
	}
	if k == nil {
		return b.createKey(ctx, c) // the key was deleted since the existence check
	}
	return nil, b.changeKey(ctx, c, k.ID)
}

func (b *Backend) patchKey(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	return nil, b.changeKey(ctx, c, k.ID)
}

func (b *Backend) changeKey(ctx context.Context, c *call, id string) error {
	for {
		if err := b.tryChangeKey(ctx, c, id); !errors.Is(err, errMovedMeanwhile) {
			return err
		}
	}
}

func (b *Backend) tryChangeKey(ctx context.Context, c *call, id string) error {
	cause, err := c.cause()
	if err != nil {
		return err
	}
	found, err := c.store.Key(ctx, id)
	if err != nil {
		return err
	}
	if found == nil {
		return lifecycle.ErrNoKey
	}
	var to *role.Role // nil unless the key moves
	if c.has(fieldRole) && c.text(fieldRole) != found.Role && c.mayMove() {
		defer c.store.RLockRoles(found.Role, c.text(fieldRole))()
		to, err = b.targetRole(ctx, c, found)
	} else {
		err = c.checkRoleAndImport(found)
	}
	if err != nil {
		return err
	}
	end, err := c.keyEnd()
	if err != nil {
		return err
	}
	created, err := c.importCreated()
	if err != nil {
		return err
	}
	repeated := false
	before, after, r, err := c.keeper.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		if _, repeated = k.FindEarlier(cause.Request, "", now); repeated {
			return k, nil
		}
		if c.has(fieldRole) && k.Role != found.Role {
			return nil, errMovedMeanwhile
		}
		if err := c.checkEnded(k, r, now); err != nil {
			return nil, err
		}
		next := k.Clone()
		var changed []string
		set := func(field string, write, reset func()) {
			switch {
			case c.has(field):
				write()
			case c.reset(field):
				reset()
			default:
				return
			}
			changed = append(changed, field)
		}
		set(fieldScopes, func() { scopes := c.list(fieldScopes); next.Scopes = &scopes }, func() { next.Scopes = nil })
		set(fieldBoundCIDRs, func() { next.BoundCIDRs = c.list(fieldBoundCIDRs) }, func() { next.BoundCIDRs = nil })
		set(fieldMetadata, func() { next.CustomMetadata = c.pairsOver(fieldMetadata, k.CustomMetadata) }, func() { next.CustomMetadata = nil })
		set(fieldEnabled, func() { next.Disabled = !c.flag(fieldEnabled) }, func() { next.Disabled = false })
		changed = sayEnabled(changed, k, next)
		set(fieldImportCreated, func() { next.ImportCreatedTime = created }, func() { next.ImportCreatedTime = time.Time{} })
		if !next.Imported && !next.ImportCreatedTime.IsZero() {
			return nil, errNotImported
		}
		if end != nil && !end.is(next) {
			if err := end.change(next); err != nil {
				return nil, err
			}
			changed = append(changed, endWords(next))
		}
		if to != nil {
			if err := c.move(ctx, next, r, to, k.Now(now)); err != nil {
				return nil, err
			}
			changed, r = append(changed, "role from "+r.Name+" to "+to.Name), to
		}
		if len(changed) == 0 {
			return k, nil
		}
		if err := checkKey(r, scopesToCheck(c, next), next.BoundCIDRs, next.CustomMetadata); err != nil {
			return nil, err
		}
		cause.Now = k.Now(now)
		next.AddEvent(cause, keyring.EventKeyUpdated, 0, strings.Join(changed, ", "))
		return next.Remember(cause, k, keyring.Request{Time: cause.Now}), nil
	})
	if err != nil {
		return err
	}
	if after == before && !repeated && cause.Reason != "" {
		c.warn("nothing has changed, so the reason is not recorded")
	}
	if (end != nil || c.has(fieldEnabled)) && !after.Disabled {
		c.warnClosed(after, r.Policy())
	}
	return nil
}

// scopesToCheck returns the scopes of a key if they are being written, else nil. If its role
// has lost one of them since, other fields can still be changed.
func scopesToCheck(c *call, next *keyring.Key) *[]string {
	if c.has(fieldScopes) {
		return next.Scopes
	}
	return nil
}

// checkRoleAndImport returns an error if the request gives another role or import than the key has. The
// same ones are accepted, so that a write can be repeated.
func (c *call) checkRoleAndImport(k *keyring.Key) error {
	if c.has(fieldRole) && c.text(fieldRole) != k.Role {
		return badInput("role cannot be changed by an import or a creation: key %q has role %q. To move it, write only role to keys/%s", k.Name, k.Role, k.Name)
	}
	return c.sameImport(k)
}

func (b *Backend) deleteKey(ctx context.Context, c *call) (*logical.Response, error) {
	name := c.text(fieldName)
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	defer c.store.LockName(name)()
	k, err := c.store.KeyByName(ctx, name)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, c.store.ForgetName(ctx, name)
	}
	var open unfinishedIncidents
	if k.Imported { // only an import can bring a deleted key back
		if open, err = c.unfinishedIncidents(ctx); err != nil {
			return nil, err
		}
	}
	return nil, c.keeper.Delete(ctx, k.ID, cause, open.leaks(k, c.store.Now())...)
}
