// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// memberCursor is a place in a walk over all keys, role by role: the one after id, in a shard
// of the members of a role. It does not depend on the process, and the role may have been
// deleted when it is used.
type memberCursor struct {
	role  string
	shard int
	id    string
}

// text returns the cursor as answers show it.
func (m memberCursor) text() string {
	return base64.RawURLEncoding.EncodeToString([]byte(m.role + "/" + strconv.Itoa(m.shard) + "/" + m.id))
}

// parseMemberCursor reads what text returned. An empty text is the beginning.
func parseMemberCursor(text string) (memberCursor, error) {
	fault := badInput("after must be the next of an answer of this path, or empty at the beginning")
	if text == "" {
		return memberCursor{}, nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return memberCursor{}, fault
	}
	parts := strings.Split(string(raw), "/")
	if len(parts) != 3 || checkName(fieldRole, parts[0]) != nil || parts[2] != "" && !token.ValidID(parts[2]) {
		return memberCursor{}, fault
	}
	shard, err := strconv.Atoi(parts[1])
	if err != nil || shard < 0 || shard >= store.Shards {
		return memberCursor{}, fault
	}
	return memberCursor{parts[0], shard, parts[2]}, nil
}

// memberPage has ids of members, each with the cursor before it. If more is set, the next page
// begins at next.
type memberPage struct {
	ids     []string
	cursors []memberCursor
	next    memberCursor
	more    bool
	// lists is how many lists were read from storage.
	lists int
}

// membersFrom returns at most limit members of the roles, which are in order, from a place on.
// It reads at most so many lists from storage. So a page may be short, or empty, and still have
// a next one. A large role is never listed as a whole.
func (c *call) membersFrom(ctx context.Context, roles []string, from memberCursor, limit, lists int) (memberPage, error) {
	var p memberPage
	start, _ := slices.BinarySearch(roles, from.role)
	cursor := from
	for _, role := range roles[start:] {
		if role != cursor.role { // also if the role of from was deleted
			cursor = memberCursor{role: role}
		}
		for part, err := range c.store.Members(ctx, cursor.role, cursor.shard) {
			if err != nil {
				return p, err
			}
			if part.Shard != cursor.shard {
				cursor.shard, cursor.id = part.Shard, ""
			}
			for _, id := range part.IDs {
				if id <= cursor.id {
					continue
				}
				if len(p.ids) == limit {
					p.next, p.more = cursor, true
					return p, nil
				}
				p.ids, p.cursors = append(p.ids, id), append(p.cursors, cursor)
				cursor.id = id
			}
			if p.lists++; p.lists == lists {
				p.next, p.more = cursor, true
				return p, nil
			}
		}
	}
	return p, nil
}

// member is a key that was read by its id. key is nil if it was deleted.
type member struct {
	key *keyring.Key
	// damaged is set if the stored key cannot be read.
	damaged bool
}

// readMembers reads the keys of ids with read, some at a time, and returns them in the order of
// ids.
func (c *call) readMembers(ctx context.Context, ids []string, read func(context.Context, string) (*keyring.Key, error)) ([]member, error) {
	members := make([]member, len(ids))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lookupParallel)
	for i, id := range ids {
		group.Go(func() error {
			k, err := read(ctx, id)
			if errors.Is(err, store.ErrDamaged) {
				members[i].damaged = true
				return nil
			}
			if k != nil && k.Deleted.IsZero() {
				members[i].key = k
			}
			return err
		})
	}
	return members, group.Wait() //nolint:wrapcheck // they are those of the store
}
