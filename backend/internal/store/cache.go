// SPDX-License-Identifier: MPL-2.0

package store

import (
	"hash/maphash"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

// cacheStripes is how many parts a cache has, each with its own lock and its
// own share of the limit.
const cacheStripes = 64

// maxWriteDelay is how long a failed write may still take effect. It was sent, and nobody knows
// whether it will arrive; Vault ends its own storage operations long before.
const maxWriteDelay = time.Minute

// cache is a bounded cache in front of storage. It never keeps a value that is older than
// the last write.
//
// A reader that missed may hold an old value while a writer stores a new one. Each stripe
// counts the writes that begin and end in it, and a reader caches what it read only if
// there was none in the meantime.
//
// A write that failed may take effect later all the same. Until the next write of the entry
// succeeds, or maxWriteDelay has passed, the entry is read from storage each time.
//
// Every write of an entry goes through its cache, which reports it to a listener. So no
// write can be missing in the feed of changes.
//
// A value may need a check by whoever uses it; see lookup.
type cache[K comparable, V any] struct {
	seed    maphash.Seed
	limit   int
	weigh   func(V) int
	elapsed func() time.Duration
	stripes [cacheStripes]stripe[K, V]
	writes  listener[K]
	// round counts the calls of recheck, from 1 on.
	round atomic.Uint64
}

// held is a cached value. It needs a check if checked is before the present round.
type held[V any] struct {
	value   V
	checked uint64
}

// listener is called for each write of an entry: after the cache is up to date, and before
// the method that wrote returns.
type listener[K comparable] interface {
	// Changed is called for a stored write that verifiers have to know of.
	Changed(key K)
	// Unchanged is called for a stored write that makes no difference to verifiers.
	Unchanged(key K)
	// Uncertain is called for a write that failed, but may still take effect.
	Uncertain(key K)
	// Forgotten is called for a write of another node.
	Forgotten(key K)
}

// discard is a listener that does nothing, for entries that verifiers do not keep.
type discard[K comparable] struct{}

func (discard[K]) Changed(K)   {}
func (discard[K]) Unchanged(K) {}
func (discard[K]) Uncertain(K) {}
func (discard[K]) Forgotten(K) {}

type stripe[K comparable, V any] struct {
	mu      sync.Mutex
	writes  uint64
	entries *simplelru.LRU[K, held[V]]
	weight  int
	// uncertainWrites has the keys whose last write failed. Each maps to the time until which what
	// is read of it is not cached.
	uncertainWrites map[K]time.Duration
	// hits and misses count the look-ups.
	hits, misses uint64
}

// newCache returns an empty cache for values that weigh up to limit together. elapsed
// returns the time since some fixed moment, and writes is called for each write.
func newCache[K comparable, V any](limit int, weigh func(V) int, elapsed func() time.Duration, writes listener[K]) *cache[K, V] {
	c := &cache[K, V]{seed: maphash.MakeSeed(), limit: limit / cacheStripes, weigh: weigh, elapsed: elapsed, writes: writes}
	c.round.Store(1)
	for i := range c.stripes {
		entries := lrucache.Unlocked[K, held[V]](math.MaxInt, nil)
		c.stripes[i].entries = entries
	}
	return c
}

// one gives every value the weight 1, for caches whose limit is a number of entries.
func one[V any](V) int { return 1 }

func (c *cache[K, V]) stripe(key K) *stripe[K, V] {
	return &c.stripes[maphash.Comparable(c.seed, key)%cacheStripes]
}

// get returns the cached value of key, and reports whether there is one.
func (c *cache[K, V]) get(key K) (V, bool) {
	v, _, ok := c.lookup(key, true)
	return v, ok
}

// glance is get for callers that go through all keys: it neither counts the look-up nor
// marks the value as recently used.
func (c *cache[K, V]) glance(key K) (V, bool) {
	s := c.stripe(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	h, ok := s.entries.Peek(key)
	return h.value, ok
}

// hasRoom reports whether a value of key can be added without evicting another one.
func (c *cache[K, V]) hasRoom(key K) bool {
	s := c.stripe(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.weight < c.limit-c.limit/16
}

// reading must be called before storage is read. The function that it returns caches what
// was read, unless a write came in between.
func (c *cache[K, V]) reading(key K) (fill func(V)) { return c.readingIn(key, c.round.Load()) }

// readingInPassing is reading for callers that go through all keys, and check none of them.
// That is left to the first caller of lookup who gets the value.
func (c *cache[K, V]) readingInPassing(key K) (fill func(V)) { return c.readingIn(key, 0) }

// readingIn does the work of both. checked is the round in which the value counts as checked.
func (c *cache[K, V]) readingIn(key K, checked uint64) (fill func(V)) {
	s := c.stripe(key)
	s.mu.Lock()
	before := s.writes
	s.mu.Unlock()
	return func(v V) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.writes == before && !c.isUncertain(s, key) {
			c.add(s, key, held[V]{v, checked})
		}
	}
}

// writing must be called before storage is written. After the write, the caller must call
// one method of the result.
func (c *cache[K, V]) writing(key K) write[K, V] {
	s := c.stripe(key)
	s.mu.Lock()
	s.writes++
	s.mu.Unlock()
	return write[K, V]{c, key}
}

// write is a write of storage under way.
type write[K comparable, V any] struct {
	cache *cache[K, V]
	key   K
}

// stored ends a write that succeeded, and caches v, which is what storage holds now.
// changed is true if verifiers have to know of the write.
func (w write[K, V]) stored(v V, changed bool) {
	s := w.cache.stripe(w.key)
	s.mu.Lock()
	s.writes++
	delete(s.uncertainWrites, w.key)
	w.cache.add(s, w.key, held[V]{v, w.cache.round.Load()})
	s.mu.Unlock()
	if changed {
		w.cache.writes.Changed(w.key)
	} else {
		w.cache.writes.Unchanged(w.key)
	}
}

// done ends a write that succeeded, or failed with err, without caching a value.
func (w write[K, V]) done(err error) {
	s := w.cache.stripe(w.key)
	s.mu.Lock()
	s.writes++
	w.cache.drop(s, w.key)
	delete(s.uncertainWrites, w.key)
	if err == nil {
		s.mu.Unlock()
		w.cache.writes.Changed(w.key)
		return
	}
	now := w.cache.elapsed()
	maps.DeleteFunc(s.uncertainWrites, func(_ K, end time.Duration) bool { return end <= now })
	if s.uncertainWrites == nil {
		s.uncertainWrites = map[K]time.Duration{}
	}
	s.uncertainWrites[w.key] = now + maxWriteDelay
	s.mu.Unlock()
	w.cache.writes.Uncertain(w.key)
}

// isUncertain reports whether a failed write of key may still take effect. The
// stripe is locked.
func (c *cache[K, V]) isUncertain(s *stripe[K, V], key K) bool {
	end, ok := s.uncertainWrites[key]
	return ok && c.elapsed() < end
}

// add caches h in place of the former value of key, and evicts the least recently used
// values while there are too many. A value that exceeds the limit alone is not kept. The
// stripe is locked.
func (c *cache[K, V]) add(s *stripe[K, V], key K, h held[V]) {
	c.drop(s, key)
	s.entries.Add(key, h)
	s.weight += c.weigh(h.value)
	for s.weight > c.limit {
		_, old, _ := s.entries.RemoveOldest()
		s.weight -= c.weigh(old.value)
	}
}

func (c *cache[K, V]) drop(s *stripe[K, V], key K) {
	if old, ok := s.entries.Peek(key); ok {
		s.weight -= c.weigh(old.value)
		s.entries.Remove(key)
	}
}

// remove evicts key after a write that did not go through this cache, such as that of
// another node. What readers under way have read is not cached.
func (c *cache[K, V]) remove(key K) {
	c.removeQuietly(key)
	c.writes.Forgotten(key)
}

func (c *cache[K, V]) removeQuietly(key K) {
	s := c.stripe(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	c.drop(s, key)
}

// purge evicts everything.
func (c *cache[K, V]) purge() {
	for i := range c.stripes {
		s := &c.stripes[i]
		s.mu.Lock()
		s.writes++
		s.entries.Purge()
		s.weight = 0
		s.mu.Unlock()
	}
}
