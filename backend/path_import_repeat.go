// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// importedAlready answers an item whose key exists, as sameAsImported does. If there is no key of
// this name, it returns absent.
func (c *call) importedAlready(ctx context.Context, name string, result map[string]any, absent error) error {
	k, err := c.store.KeyByName(ctx, name)
	if err != nil {
		return err
	}
	if k == nil {
		return absent
	}
	return c.sameAsImported(ctx, k, result)
}

// sameAsImported answers an item whose key is k. If k is as the item asks, result gets its version.
// Otherwise the error names the first field in which the two differ.
func (c *call) sameAsImported(ctx context.Context, k *keyring.Key, result map[string]any) error {
	r, err := c.keeper.RoleOf(ctx, k)
	if err != nil {
		return err
	}
	if err := c.checkRoleAndImport(k); err != nil {
		return err
	}
	if err := c.checkSettings(k, r); err != nil {
		return err
	}
	digest, err := c.importedDigest()
	if err != nil {
		return err
	}
	now := k.Now(c.store.Now())
	if digest == nil { // the item asks for any key of this name
		v, _ := k.LastActive()
		result[fieldResult], result[fieldKeyID], result[fieldVersion], result[fieldState] = importUnchanged, k.ID, v.Number, v.StateAt(now).String()
		return nil
	}
	version, state := importedVersion(k, *digest, now)
	if state.Final() {
		return badInput("import_key, import_sha256: the token of key %q is %s for good: leave it out of the import. If the key has no newer version, rotate it", k.Name, state)
	}
	secondary, err := c.secondaryInput()
	if err != nil {
		return err
	}
	for i, b := range secondary {
		number, state := importedVersion(k, b.Digest, now)
		if state.Final() {
			return badInput("import_previous: item %d is version %d of key %q, which is %s for good", i+1, number, k.Name, state)
		}
	}
	result[fieldResult], result[fieldKeyID], result[fieldState] = importUnchanged, k.ID, state.String()
	if version == 0 {
		version = len(k.SecondaryDigests) + 1 // the version was pruned
	}
	result[fieldVersion] = version
	return nil
}

// plan adds the key that an item of a dry run would create to planned. It returns the error of the
// import if a key in planned has a token of the item.
func (c *call) plan(ctx context.Context, planned map[string]*keyring.Key, spec lifecycle.Spec, cause keyring.Cause) error {
	digest, err := c.importedDigest()
	if err != nil {
		return err
	}
	taken := func(d token.Digest) bool {
		for _, k := range planned {
			if k.Holds(d) {
				return true
			}
		}
		return false
	}
	var first keyring.Material
	if digest != nil {
		first.Digest = *digest
	}
	if digest != nil && taken(*digest) {
		return lifecycle.ErrImported
	}
	k := keyring.Key{
		Name: spec.Name, Role: spec.Role, Disabled: spec.Disabled, Imported: digest != nil, ImportDigest: digest, Scopes: spec.Scopes,
		BoundCIDRs: spec.BoundCIDRs, CustomMetadata: spec.CustomMetadata, ImportCreatedTime: spec.ImportCreatedTime, ExpireTime: spec.EndTime,
	}
	r, err := c.keeper.RoleOf(ctx, &k)
	if err != nil {
		return err
	}
	cause.Now = c.store.Now()
	if spec.EndAfter > 0 {
		k.ExpireTime = lifecycle.EndOf(cause.Now, spec.EndAfter)
	}
	var secondary []keyring.Material
	for _, b := range spec.Secondary {
		if taken(b.Digest) {
			return lifecycle.ErrSecondaryImported
		}
		k.SecondaryDigests, secondary = append(k.SecondaryDigests, b.Digest), append(secondary, keyring.Material{Digest: b.Digest})
	}
	planned[spec.Name] = keyring.Create(k, cause, r.Policy(), first, secondary...)
	return nil
}

// importedVersion returns the number of the version with an imported token, and its state at
// now. If the version was pruned the number is 0, and the state is retired unless the key
// remembers that it was revoked.
func importedVersion(k *keyring.Key, d token.Digest, now time.Time) (int, keyring.State) {
	for i := range k.Versions {
		if v := &k.Versions[i]; v.Imported && v.Digest.Equal(d) {
			return v.Number, v.StateAt(now)
		}
	}
	if k.ImportEnded {
		return 0, keyring.StateRevoked
	}
	return 0, keyring.StateRetired
}

// checkSettings returns an error if a field that the request gives, and that can be changed,
// differs from the key.
func (c *call) checkSettings(k *keyring.Key, r *role.Role) error {
	end, err := c.keyEnd()
	if err != nil {
		return err
	}
	created, err := c.importCreated()
	if err != nil {
		return err
	}
	for _, f := range []struct {
		field string
		same  bool
	}{
		{fieldScopes, sameSet(c.list(fieldScopes), scopesOf(k, r))},
		{fieldBoundCIDRs, sameSet(c.list(fieldBoundCIDRs), k.BoundCIDRs)},
		{fieldMetadata, maps.Equal(c.pairs(fieldMetadata), k.CustomMetadata)},
		{fieldEnabled, c.flag(fieldEnabled) == !k.Disabled},
		{fieldImportCreated, created.Equal(k.ImportCreatedTime)},
	} {
		if c.has(f.field) && !f.same {
			return differs(f.field, k.Name)
		}
	}
	if end != nil && !end.is(k) {
		return differs(fieldExpireTime, k.Name)
	}
	return nil
}

func differs(field, name string) error {
	return badInput("%s: key %q exists with another value, and an import changes no key: write keys/%s, or leave the field out", field, name, name)
}

// sameSet reports whether two lists are the same but for their order.
func sameSet(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
