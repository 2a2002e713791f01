// SPDX-License-Identifier: MPL-2.0

package store

import (
	"io"

	"github.com/hashicorp/vault/sdk/helper/locksutil"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Limits of the caches of one mount. A fresh key takes about 1.7 KB, one with
// ten versions and a full history 28 KB (see BenchmarkLoadKey), so 192 MB hold
// 115,000 of the former or 7,000 of the latter. To verify a key that is not cached costs a
// read of storage, which takes a millisecond or two. The summary of a key of any age
// takes about 2 KB, and 1 KB more for each version that can be restored. The other limits are numbers of
// entries: a name or an imported token takes about 200 bytes, a role 1 KB.
const (
	keyCacheBytes     = 192 << 20
	summaryCacheBytes = 192 << 20
	nameCacheSize     = 65536
	roleCacheSize     = 4096
	importedCacheSize = 131072
)

// keyBytes returns about how many bytes a key takes in memory.
func keyBytes(k *keyring.Key) int {
	n := 100 + 1000*len(k.Versions) + 180*len(k.History) + 150*(len(k.Requests)+len(k.Attempts)) + 40*len(k.BoundCIDRs) + len(k.CreatedBy) + len(k.CreatedByID)
	if k.Scopes != nil {
		n += scopeBytes(*k.Scopes)
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		n += len(v.Reason) + len(v.CreatedBy) + len(v.CreatedByID) + scopeBytes(v.OverlapScopes) + scopeBytes(v.PlannedScopes)
	}
	for i := range k.History {
		n += len(k.History[i].Reason) + len(k.History[i].Detail)
	}
	for name, value := range k.CustomMetadata {
		n += 60 + len(name) + len(value)
	}
	return n
}

func scopeBytes(scopes []string) int {
	n := 0
	for _, s := range scopes {
		n += 16 + len(s)
	}
	return n
}

// shared is what all stores of one mount in this process have in common. Requests that
// began on a former store may still run beside those of its successor: the locks keep
// them apart, and each sees in the caches and the feed what the other one writes.
type shared struct {
	keys *cache[string, *keyring.Key]
	// summaries has what lists show of keys; see Summary.
	summaries *cache[string, *keyring.Key]
	names     *cache[string, string]
	roles     *cache[string, *role.Role]
	// imported maps a digest to the id of its key, or to "" if no imported token has
	// that digest.
	imported *cache[token.Digest, string]

	// feed lists the changes for verifiers. The caches of keys and roles publish there.
	feed *feed.Feed

	keyLocks    []*locksutil.LockEntry
	nameLocks   []*locksutil.LockEntry
	digestLocks []*locksutil.LockEntry
	roleLocks   []*locksutil.LockEntry
	// pointerLocks are held while an index entry is written, or compared and removed, so
	// that a removal spares the entry of a new key. No other lock is taken under them.
	pointerLocks []*locksutil.LockEntry
}

// sharedWith returns what a new store has in common with former. If former is nil, that is
// new: empty caches, free locks, and a feed in its first epoch. It then fails if rand does.
func sharedWith(former *Store, c clock.Clock, rand io.Reader) (*shared, error) {
	if former != nil {
		return former.shared, nil
	}
	changes, err := feed.New(rand, c.Elapsed, maxWriteDelay)
	if err != nil {
		return nil, err
	}
	s := &shared{
		summaries: newCache(summaryCacheBytes, keyBytes, c.Elapsed, discard[string]{}),
		names:     newCache(nameCacheSize, one[string], c.Elapsed, discard[string]{}),
		roles:     newCache(roleCacheSize, one[*role.Role], c.Elapsed, changes.Roles()),
		imported:  newCache(importedCacheSize, one[string], c.Elapsed, discard[token.Digest]{}),
		feed:      changes,

		keyLocks:     locksutil.CreateLocks(),
		nameLocks:    locksutil.CreateLocks(),
		digestLocks:  locksutil.CreateLocks(),
		roleLocks:    locksutil.CreateLocks(),
		pointerLocks: locksutil.CreateLocks(),
	}
	s.keys = newCache(keyCacheBytes, keyBytes, c.Elapsed, summarizer{s, changes.Keys()})
	return s, nil
}

// Forget empties the caches, without publishing it in the feed.
func (s *Store) Forget() {
	s.keys.purge()
	s.summaries.purge()
	s.names.purge()
	s.roles.purge()
	s.imported.purge()
}

// Feed returns the feed of changed keys and roles. Every write of one is published there
// once it is stored, and before the method that wrote it returns.
func (s *Store) Feed() *feed.Feed { return s.feed }

// LockKey locks one key for a transition and returns the unlock.
func (s *Store) LockKey(id string) func() { return lock(s.keyLocks, id) }

// LockName locks a name while a key is made or deleted under it. It is taken
// before LockKey.
func (s *Store) LockName(name string) func() { return lock(s.nameLocks, name) }

// LockRole locks a role for writing. It is taken before all other locks.
func (s *Store) LockRole(name string) func() { return lock(s.roleLocks, name) }

// RLockRole keeps a role from being written or deleted while a key of it is
// made.
func (s *Store) RLockRole(name string) func() {
	l := locksutil.LockForKey(s.roleLocks, name)
	l.RLock()
	return l.RUnlock
}

// RLockRoles is RLockRole for the two roles between which a key moves. They may share a lock.
func (s *Store) RLockRoles(from, to string) (unlock func()) {
	locks := locksutil.LocksForKeys(s.roleLocks, []string{from, to})
	for _, l := range locks {
		l.RLock()
	}
	return func() {
		for _, l := range locks {
			l.RUnlock()
		}
	}
}

// LockDigests locks the digests of the tokens of an import. They are locked after LockName
// and before LockKey, and always in the same order.
func (s *Store) LockDigests(digests []token.Digest) (unlock func()) {
	names := make([]string, len(digests))
	for i, d := range digests {
		names[i] = d.Hex()
	}
	locks := locksutil.LocksForKeys(s.digestLocks, names)
	for _, l := range locks {
		l.Lock()
	}
	return func() {
		for _, l := range locks {
			l.Unlock()
		}
	}
}

func lock(locks []*locksutil.LockEntry, key string) func() {
	l := locksutil.LockForKey(locks, key)
	l.Lock()
	return l.Unlock
}
