// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// sayEnabled replaces the field enabled in changed by what the write did, "disabled" or
// "enabled". It removes the field if the key was so before.
func sayEnabled(changed []string, before, after *keyring.Key) []string {
	i := slices.Index(changed, fieldEnabled)
	switch {
	case i < 0:
	case before.Disabled == after.Disabled:
		changed = slices.Delete(changed, i, i+1)
	case after.Disabled:
		changed[i] = "disabled"
	default:
		changed[i] = "enabled"
	}
	return changed
}

// endedFields declare the field ended of a write. With it the caller states whether the key has
// ended; checkEnded refuses the write if that is wrong. So what was read can be written back,
// but not changed.
func endedFields() fields {
	return fields{fieldEnded: boolField("For Terraform: the write is refused if the key's own ended differs. With false, a plan shows that all " +
		"versions were revoked.")}
}

// keyHasEnded reports whether no version of a key is accepted any more, and only a request can
// make a new one: all versions were revoked, or have reached their age in a role that does not
// rotate by itself.
func keyHasEnded(k *keyring.Key, r *role.Role, now time.Time) bool {
	return len(k.Accepted(now)) == 0 && (k.EndedByForce || !r.Schedule().Automatic())
}

// checkEnded refuses a write whose field ended says otherwise than the key.
func (c *call) checkEnded(k *keyring.Key, r *role.Role, now time.Time) error {
	ended := keyHasEnded(k, r, now)
	switch {
	case !c.has(fieldEnded) || c.flag(fieldEnded) == ended:
		return nil
	case ended:
		return badInput("ended is true: no version of key %q is accepted any more. rotate/%s makes a new one", k.Name, k.Name)
	}
	return badInput("ended is false: key %q has a version that is accepted. revoke/%s with all=true and force=true ends it", k.Name, k.Name)
}
