// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

func (b *Backend) deleteRole(ctx context.Context, c *call) (*logical.Response, error) {
	name := c.text(fieldRole)
	defer c.store.LockRole(name)()
	r, err := c.store.Role(ctx, name)
	if err != nil || r == nil {
		return nil, err
	}
	members, err := b.countMembers(ctx, c, name)
	if err != nil {
		return nil, err
	}
	if members.named+members.leased > 0 {
		return nil, badInput("role %q has %s and cannot be deleted: %s", name, members.count(), members.remedy(name))
	}
	if err := c.bulk.Drop(ctx, name); err != nil {
		return nil, err
	}
	return nil, c.store.DeleteRole(ctx, name)
}

const (
	// maxCounted bounds how many keys of a role are read, under its lock, to say why it cannot
	// be deleted. maxNamedIDs is how many leased ones are named.
	maxCounted  = 1000
	maxNamedIDs = 5
)

// members are the keys that keep a role from being deleted.
type members struct {
	named, leased int
	// ids has the ids of the first leased keys.
	ids []string
	// more is set if there may be others.
	more bool
}

// count returns a text like "1 key" or "at least 1000 keys (998 named and 2 leased)".
func (m *members) count() string {
	text := phrase.Plural(m.named+m.leased, "key")
	if m.more {
		text = "at least " + text
	}
	if m.named > 0 && m.leased > 0 {
		text += fmt.Sprintf(" (%d named and %d leased)", m.named, m.leased)
	}
	return text
}

// remedy returns a text that says how to find and end the keys.
func (m *members) remedy(role string) string {
	var steps []string
	if m.named > 0 {
		steps = append(steps, fmt.Sprintf("list the named ones with `apikeys keys -role=%s`, or with LIST keys and role=%s, and delete them", role, role))
	}
	if m.leased > 0 {
		steps = append(steps, fmt.Sprintf("end the leased ones with `vault lease revoke -prefix` on creds/%s, "+
			"and on rotate-leased/<key_id> for those that were rotated; the first are %s",
			role, strings.Join(m.ids, ", ")))
	}
	return strings.Join(steps, "; ")
}

// countMembers counts the keys of a role, up to maxCounted. On the way it removes leased keys
// that have ended, and entries that a crash has left behind.
func (b *Backend) countMembers(ctx context.Context, c *call, name string) (*members, error) {
	m := &members{}
	for part, err := range c.store.Members(ctx, name, 0) {
		if err != nil {
			return nil, err
		}
		for _, id := range part.IDs {
			if err := m.add(ctx, c, name, id); err != nil || m.more {
				return m, err
			}
		}
	}
	return m, nil
}

// add counts one key, or removes what is left of it.
func (m *members) add(ctx context.Context, c *call, role, id string) error {
	k, err := c.store.Key(ctx, id)
	if err != nil {
		return err
	}
	if k == nil || !k.Deleted.IsZero() || k.Role != role {
		return c.store.DropMember(ctx, role, id)
	}
	if ended, _ := k.AllEnded(c.store.Now()); ended && k.Leased() {
		// It is kept for a day so that it can be read, but does not keep the role.
		return c.keeper.Delete(ctx, id, keyring.Cause{Actor: lifecycle.ActorLease})
	}
	switch {
	case m.named+m.leased == maxCounted:
		m.more = true
	case !k.Leased():
		m.named++
	default:
		m.leased++
		if len(m.ids) < maxNamedIDs {
			m.ids = append(m.ids, k.ID)
		}
	}
	return nil
}
