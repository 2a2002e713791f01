// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
)

// putIndex writes the entries that lead to next and not to prev, and returns the minute under which
// next is in the due index. No entry depends on another. Those of a new imported key are written at
// the same time: such keys come by the thousand, and Raft commits the writes that wait together.
func (s *Store) putIndex(ctx context.Context, prev, next *keyring.Key, due time.Time) (minute int64, err error) {
	var writes []func() error
	imports := prev == nil && next.Imported
	if imports {
		if err := s.flagImports(ctx); err != nil {
			return 0, err
		}
		for i := range next.Versions {
			if v := &next.Versions[i]; v.Imported { // a key that comes back after a restore has others, too
				writes = append(writes, func() error { return s.putImported(ctx, v.Digest, next.ID) })
			}
		}
	}
	if prev == nil || prev.Role != next.Role {
		writes = append(writes, func() error { return s.put(ctx, memberPath(next.Role, next.ID), struct{}{}) })
	}
	indexed := int64(0)
	if prev != nil {
		indexed = prev.DueMinute
	} else if next.Name != "" {
		writes = append(writes, func() error { return s.putName(ctx, next.Name, next.ID) })
	}
	writes = append(writes, func() (err error) {
		minute, err = s.due.insert(ctx, next.ID, due, indexed, s.clock.Now())
		return err
	})
	if next.RollingOver() && (prev == nil || !prev.RollingOver()) {
		writes = append(writes, func() error { return s.put(ctx, rolloverPrefix+next.ID, struct{}{}) })
	}
	var together errgroup.Group // without a context: a write that is cancelled may still take effect
	for _, write := range writes {
		if imports {
			together.Go(func() error { return panics.Guard(write) })
		} else if err := write(); err != nil {
			return 0, err
		}
	}
	err = together.Wait()
	return minute, err //nolint:wrapcheck // they are those of the writes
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
	minute, err := s.putIndex(ctx, prev, next, due)
	if err != nil {
		return err
	}
	next.DueMinute = minute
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
	if prev != nil {
		s.removeStale(ctx, prev, next)
	}
	return nil
}

// removeStale removes the index entries that lead to prev and not to next.
func (s *Store) removeStale(ctx context.Context, prev, next *keyring.Key) {
	if prev.DueMinute != 0 && prev.DueMinute != next.DueMinute {
		s.due.remove(ctx, prev.DueMinute, next.ID)
	}
	if prev.RollingOver() && !next.RollingOver() {
		// If this fails, the entry stays although the rollover is over; see Rollovers.
		_ = s.remove(ctx, rolloverPrefix+next.ID)
	}
	if prev.Role != next.Role {
		// If this fails, the entry stays; see Members.
		_ = s.remove(ctx, memberPath(prev.Role, next.ID))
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
