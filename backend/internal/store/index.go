// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// pointer is an index entry that leads to a key.
type pointer struct {
	KeyID string `json:"key_id"`
}

// putPointer makes path lead to the key id.
func (s *Store) putPointer(ctx context.Context, path, id string) error {
	defer lock(s.pointerLocks, path)()
	return s.put(ctx, path, pointer{id})
}

// putName makes a name lead to the key id.
func (s *Store) putName(ctx context.Context, name, id string) error {
	write := s.names.writing(name)
	err := s.putPointer(ctx, namePrefix+name, id)
	write.done(err)
	return err
}

// putImported makes the digest of an imported token lead to the key id.
func (s *Store) putImported(ctx context.Context, d token.Digest, id string) error {
	write := s.imported.writing(d)
	if err := s.putPointer(ctx, s.importedPath(d), id); err != nil {
		write.done(err)
		return err
	}
	write.stored(id, false) // verifiers hear of it with the key's own commit
	return nil
}

// removePointer removes path if it leads to the key id. If another key takes the path over
// at the same moment, its entry stays.
func (s *Store) removePointer(ctx context.Context, path, id string) error {
	defer lock(s.pointerLocks, path)()
	var p pointer
	found, err := s.get(ctx, path, &p)
	if err != nil || !found || p.KeyID != id {
		return err
	}
	return s.remove(ctx, path)
}

// ForgetName removes the index entry of a name that no key has. A creation that failed may
// leave one. The caller holds the lock of the name.
func (s *Store) ForgetName(ctx context.Context, name string) error {
	var p pointer
	found, err := s.get(ctx, namePrefix+name, &p)
	if err != nil || !found {
		return err
	}
	return s.removePointer(ctx, namePrefix+name, p.KeyID)
}

// Names returns the names of keys in order. It walks all names.
func (s *Store) Names(ctx context.Context) ([]string, error) { return s.list(ctx, namePrefix) }

// Part has the ids of keys of a role in one shard, in order.
type Part struct {
	Shard int
	IDs   []string
}

// fewMembers is the average number of keys in a shard below which Members asks storage which
// shards have any. To answer that, storage walks all members.
const fewMembers = 2

// Members goes through the keys of a role, from a shard on. After a failed write, a key may not
// exist or have another role: callers check that. Each step costs one list, and may return no keys.
// There are at most two steps more than keys, however many shards there are. After an error it ends.
func (s *Store) Members(ctx context.Context, roleName string, shard int) iter.Seq2[Part, error] {
	return func(yield func(Part, error) bool) {
		var filled []int // the shards that have keys, nil as long as that is not known
		found := 0
		for first := shard; shard < Shards; shard++ {
			if filled != nil && !slices.Contains(filled, shard) {
				continue
			}
			ids, err := s.list(ctx, memberShardPrefix(roleName, shard))
			if !yield(Part{shard, ids}, err) || err != nil {
				return
			}
			if found += len(ids); filled != nil || found >= fewMembers*(shard-first+1) {
				continue
			}
			filled, err = s.memberShards(ctx, roleName)
			if !yield(Part{Shard: shard}, err) || err != nil {
				return
			}
		}
	}
}

// memberShards returns the numbers of the shards of a role that have keys, never nil.
func (s *Store) memberShards(ctx context.Context, roleName string) ([]int, error) {
	names, err := s.list(ctx, memberPrefix+roleName+"/")
	shards := make([]int, 0, len(names))
	for _, n := range names {
		var shard int
		if _, err := fmt.Sscanf(n, "%02x/", &shard); err == nil {
			shards = append(shards, shard)
		}
	}
	return shards, err
}

// SomeMembers returns the ids of at most so many keys of a role, and reports whether it has more.
func (s *Store) SomeMembers(ctx context.Context, roleName string, most int) (ids []string, more bool, err error) {
	for part, err := range s.Members(ctx, roleName, 0) {
		if err != nil {
			return nil, false, err
		}
		if ids = append(ids, part.IDs...); len(ids) > most {
			return ids[:most], true, nil
		}
	}
	return ids, false, nil
}

// DropMember removes a member entry whose key does not exist or has another role. The caller holds
// the lock of the role, so that no key moves into it.
func (s *Store) DropMember(ctx context.Context, roleName, id string) error {
	return s.remove(ctx, memberPath(roleName, id))
}

// Rollovers returns the ids of keys with a rollover under way. Some of these may be over,
// which the key itself shows. The cost grows with the number of rollovers, not with that of
// keys.
func (s *Store) Rollovers(ctx context.Context) ([]string, error) { return s.list(ctx, rolloverPrefix) }

// DropRollover removes the entry of a key from Rollovers, unless a rollover of the key is
// under way. It takes the lock of the key.
func (s *Store) DropRollover(ctx context.Context, id string) error {
	defer s.LockKey(id)()
	if k, err := s.Key(ctx, id); err != nil || k != nil && k.RollingOver() {
		return err
	}
	return s.remove(ctx, rolloverPrefix+id)
}
