// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// putIndex writes the entries that lead to a new key: each imported digest, a member and a name.
func (s *Store) putIndex(ctx context.Context, k *keyring.Key) error {
	if k.Imported {
		if err := s.flagImports(ctx); err != nil {
			return err
		}
		for i := range k.Versions {
			if !k.Versions[i].Imported { // of a key that comes back after a restore
				continue
			}
			d := k.Versions[i].Digest
			write := s.imported.writing(d)
			if err := s.putPointer(ctx, s.importedPath(d), k.ID); err != nil {
				write.done(err)
				return err
			}
			write.stored(k.ID, false) // verifiers hear of it with the key's own commit
		}
	}
	if err := s.put(ctx, memberPath(k.Role, k.ID), struct{}{}); err != nil {
		return err
	}
	if k.Name == "" {
		return nil
	}
	write := s.names.writing(k.Name)
	err := s.putPointer(ctx, namePrefix+k.Name, k.ID)
	write.done(err)
	return err
}

// CommitKey stores next in place of prev, after filing it in the due index under due, which
// is zero if nothing is due. prev is nil for a new key, whose other index entries are written
// first; the caller then holds the locks of its role, name and digests, too. The caller always
// holds the lock of the key, and those of both roles if next has another role than prev.
//
// If the write took so long that an overlap which begins with it would be cut short, CommitKey
// extends the overlap and writes the key again. It keeps the list of keys that Rollovers
// returns, and publishes the change to verifiers. After an error either state may be stored,
// and the next load finds out which.
func (s *Store) CommitKey(ctx context.Context, prev, next *keyring.Key, due time.Time) error {
	ctx, cancel, err := detach(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	indexed := int64(0)
	if prev != nil {
		indexed = prev.DueMinute
	} else if err := s.putIndex(ctx, next); err != nil {
		return err
	}
	moved := prev != nil && prev.Role != next.Role
	if moved {
		if err := s.put(ctx, memberPath(next.Role, next.ID), struct{}{}); err != nil {
			return err
		}
	}
	minute, err := s.due.insert(ctx, next.ID, due, indexed, s.clock.Now())
	if err != nil {
		return err
	}
	next.DueMinute = minute
	before, after := prev != nil && prev.RollingOver(), next.RollingOver()
	if after && !before {
		if err := s.put(ctx, rolloverPrefix+next.ID, struct{}{}); err != nil {
			return err
		}
	}
	write := s.keys.writing(next.ID)
	err = s.put(ctx, keyPrefix+next.ID, next)
	if err == nil && next.ExtendForSlowWrite(prev, s.Now()) {
		// Until next is stored with its full overlap, requests get prev. The second write
		// has a time limit of its own, because the first one has already changed the key.
		again, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTime)
		err = s.put(again, keyPrefix+next.ID, next)
		cancel()
	}
	if err != nil {
		write.done(err)
		return fmt.Errorf("store %s: %w", next.Label(), err)
	}
	write.stored(next, prev == nil || !prev.SameToVerifiers(next))
	if indexed != 0 && indexed != minute {
		s.due.remove(ctx, indexed, next.ID)
	}
	if before && !after {
		// If this fails, the entry stays although the rollover is over; see Rollovers.
		_ = s.remove(ctx, rolloverPrefix+next.ID)
	}
	if moved {
		// If this fails, the entry stays; see Members.
		_ = s.remove(ctx, memberPath(prev.Role, next.ID))
	}
	s.forgetPruned(ctx, prev, next)
	return nil
}

// forgetPruned removes the index entries of the imported versions that next no longer has.
func (s *Store) forgetPruned(ctx context.Context, prev, next *keyring.Key) {
	if prev == nil {
		return
	}
	for _, v := range prev.Versions {
		if _, kept := next.Version(v.Number); !v.Imported || kept || !next.Deleted.IsZero() {
			continue
		}
		// If this fails, the entry leads to a key without the version, as if there were
		// none.
		_ = s.removePointer(ctx, s.importedPath(v.Digest), next.ID)
	}
}
