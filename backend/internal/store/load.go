// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Key returns the key with this id, or nil if there is none. A deleted key is returned as
// its tombstone, with Deleted set. The result is shared: clone it before a change.
func (s *Store) Key(ctx context.Context, id string) (*keyring.Key, error) {
	if k, mustCheck, ok := s.keys.lookup(id, true); ok {
		if mustCheck {
			s.checkIndexed(k, s.Reindex.PutBack)
		}
		return k, nil
	}
	fill := s.keys.reading(id)
	k, err := s.readKey(ctx, id)
	if k == nil {
		return nil, err
	}
	fill(k)
	s.checkIndexed(k, s.Reindex.Add)
	return k, nil
}

// KeyInPassing is Key for callers that go through all keys. It adds a key to the cache only
// if there is room, so that the keys in use stay there. It does not check whether the key
// is indexed too late: the next call of Key or CachedKey does.
func (s *Store) KeyInPassing(ctx context.Context, id string) (*keyring.Key, error) {
	if k, ok := s.keys.glance(id); ok {
		return k, nil
	}
	fill := func(*keyring.Key) {}
	if s.keys.hasRoom(id) {
		fill = s.keys.readingInPassing(id)
	}
	k, err := s.readKey(ctx, id)
	if k == nil {
		return nil, err
	}
	fill(k)
	if s.LostFromDueIndex(k.DueMinute) {
		s.Reindex.Add(id)
	}
	return k, nil
}

// checkIndexed queues a key in Reindex if its entry in the due index is gone, or is for a day far
// ahead. If the queue is full, the next use of the cached key tries that again. queue is Add or
// PutBack of Reindex. PutBack is for cached keys: very many may need a check at the same time,
// and none of them is to wake a worker that waits because storage fails.
func (s *Store) checkIndexed(k *keyring.Key, queue func(id string) bool) {
	if s.Reindex == nil || !s.LostFromDueIndex(k.DueMinute) && !s.mayBeIndexedTooLate(k.DueMinute) {
		return
	}
	if !queue(k.ID) {
		s.keys.checkLater(k.ID)
	}
}

// readKey reads a key from storage. It returns nil if there is none.
func (s *Store) readKey(ctx context.Context, id string) (*keyring.Key, error) {
	k := &keyring.Key{}
	found, err := s.get(ctx, keyPrefix+id, k)
	if err != nil {
		return nil, &keyError{id, err}
	}
	if !found {
		return nil, nil
	}
	s.checkMark(id)
	return k, nil
}

// keyError says which key could not be read.
type keyError struct {
	id  string
	err error
}

func (e *keyError) Error() string { return fmt.Sprintf("load key %q: %v", e.id, e.err) }

func (e *keyError) Unwrap() error { return e.err }

// DamagedKey returns the id of the key that could not be read because its entry is damaged. It
// returns false if err says something else.
func DamagedKey(err error) (id string, damaged bool) {
	var of *keyError
	if errors.Is(err, ErrDamaged) && errors.As(err, &of) {
		return of.id, true
	}
	return "", false
}

// KeyByName returns the key of this name that is not deleted, or nil if there is none.
func (s *Store) KeyByName(ctx context.Context, name string) (*keyring.Key, error) {
	if id, ok := s.names.get(name); ok {
		if k, err := s.namedKey(ctx, id, name); err != nil || k != nil {
			return k, err
		}
	}
	fill := s.names.reading(name)
	var p pointer
	found, err := s.get(ctx, namePrefix+name, &p)
	if err != nil || !found {
		return nil, err
	}
	k, err := s.namedKey(ctx, p.KeyID, name)
	if k != nil {
		fill(p.KeyID)
	}
	return k, err
}

// namedKey returns the key with this id if it is not deleted and has this name, or else
// nil.
func (s *Store) namedKey(ctx context.Context, id, name string) (*keyring.Key, error) {
	k, err := s.Key(ctx, id)
	if err != nil || k == nil || !k.Deleted.IsZero() || k.Name != name {
		return nil, err
	}
	return k, nil
}

// KeyByImport returns the key, or its tombstone, that has an imported token with this
// digest, or nil if there is none. If the digest is not in the cache, ask is called before
// storage is read, and its error is returned.
func (s *Store) KeyByImport(ctx context.Context, d token.Digest, ask func() error) (*keyring.Key, error) {
	id, cached := s.imported.get(d)
	if !cached {
		if err := ask(); err != nil {
			return nil, err
		}
		fill := s.imported.reading(d)
		var p pointer
		if _, err := s.get(ctx, s.importedPath(d), &p); err != nil {
			return nil, err
		}
		id = p.KeyID
		fill(id)
	}
	if id == "" {
		return nil, nil
	}
	k, err := s.Key(ctx, id)
	if err != nil || k == nil || !k.Holds(d) {
		return nil, err
	}
	return k, nil
}

// CachedKey returns the key with this id if it is in the cache, or else nil. It touches no
// storage.
func (s *Store) CachedKey(id string) *keyring.Key {
	k, mustCheck, _ := s.keys.lookup(id, false)
	if mustCheck {
		s.checkIndexed(k, s.Reindex.PutBack)
	}
	return k
}

// CachedImport returns the key that has an imported token with this digest, if both are in
// the caches, or else nil. It touches no storage.
func (s *Store) CachedImport(d token.Digest) *keyring.Key {
	id, ok := s.imported.peek(d)
	if !ok || id == "" {
		return nil
	}
	if k := s.CachedKey(id); k != nil && k.Holds(d) {
		return k
	}
	return nil
}
