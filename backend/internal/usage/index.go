// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

const (
	// maxLoads is how many pages are read and decoded at once for their sources.
	maxLoads = 8
	// maxSourcesCache bounds the memory of all pageSources, in bytes. A source of a version takes 8, so
	// that it is enough for 2,000,000 keys of two sources.
	maxSourcesCache = 32 << 20
)

// index knows which pages there are, and which sources they have. It is safe for
// concurrent use, also during a flush.
type index struct {
	seed  maphash.Seed
	pages store.Folder
	// paging is held while one page is worked on, and while the pages are listed.
	paging *semaphore.Weighted
	// dir has the names of the pages, nil until they were listed. It is replaced, never
	// changed.
	dir     atomic.Pointer[page.Directory]
	sources *sourcesCache
	// loading makes all who need the sources of the same page wait for one read. loads bounds how many
	// pages are read at once.
	loading singleflight.Group
	loads   *semaphore.Weighted
}

func newIndex(seed maphash.Seed, pages store.Folder) *index {
	return &index{seed: seed, pages: pages, paging: semaphore.NewWeighted(1), sources: newSourcesCache(maxSourcesCache), loads: semaphore.NewWeighted(maxLoads)}
}

// covers reports whether a first use needs no journal entry, as far as memory knows: its page has it, or
// misses so much of the version that it does not count as drained in any case.
func (x *index) covers(f *FirstUse) bool {
	return x.cachedSources(f.KeyID).covers(x.seed, f)
}

// loadCovers is covers, but reads the page if its sources are not in memory.
func (x *index) loadCovers(ctx context.Context, f *FirstUse) (bool, error) {
	o, err := x.loadSources(ctx, f.KeyID)
	return err == nil && o.covers(x.seed, f), err
}

// cachedSources returns the sources on the page of a key, nil if they are not in memory.
func (x *index) cachedSources(keyID string) *pageSources {
	dir := x.directory()
	if dir == nil {
		return nil
	}
	return x.sources.get(dir.Of(keyID))
}

// loadSources returns the sources on the page of a key. If they are not in memory, it reads the
// page, once for all who ask at the same time. A flush may store a newer page meanwhile. That
// does no harm: at worst an entry is written that was not needed.
func (x *index) loadSources(ctx context.Context, keyID string) (*pageSources, error) {
	if o := x.cachedSources(keyID); o != nil {
		return o, nil
	}
	if x.directory() == nil {
		err := doShared(ctx, &x.loading, "", func(ctx context.Context) error {
			if err := x.paging.Acquire(ctx, 1); err != nil {
				return err
			}
			defer x.paging.Release(1)
			return x.listPages(ctx)
		})
		if err != nil {
			return nil, err
		}
	}
	name := x.directory().Of(keyID)
	err := doShared(ctx, &x.loading, name, func(ctx context.Context) error {
		if x.sources.get(name) != nil {
			return nil // another call has loaded it
		}
		if err := x.loads.Acquire(ctx, 1); err != nil {
			return err
		}
		defer x.loads.Release(1)
		data, err := x.pages.GetRaw(ctx, name)
		if err != nil {
			return err
		}
		p, err := page.Decode(data)
		if err != nil {
			return err
		}
		x.sources.addMissing(name, pageSourcesOf(x.seed, p, data)) // one that a flush has put there since is newer
		return nil
	})
	return x.sources.get(name), err
}

// directory returns the pages that there are, nil if they have to be listed.
func (x *index) directory() page.Directory {
	if dir := x.dir.Load(); dir != nil {
		return *dir
	}
	return nil
}

// setDirectory replaces the directory. After nil the pages are listed anew. The caller holds
// paging.
func (x *index) setDirectory(dir page.Directory) {
	if dir == nil {
		x.dir.Store(nil)
		return
	}
	x.dir.Store(&dir)
}

// listPages lists the pages, unless the directory is known. If a page stands beside its halves,
// a crash has interrupted its split: the page is valid, and the halves are deleted. The caller
// holds paging.
func (x *index) listPages(ctx context.Context) error {
	if x.directory() != nil {
		return nil
	}
	names, err := x.pages.List(ctx)
	if err != nil {
		return err
	}
	dir := page.Directory{}
	for _, n := range names {
		dir[n] = struct{}{}
	}
	for _, n := range names {
		for _, half := range page.HalvesOf(n) {
			if !dir.Has(n) || !dir.Has(half) {
				continue
			}
			if err := x.pages.Delete(ctx, half); err != nil {
				return err
			}
			delete(dir, half)
		}
	}
	x.setDirectory(dir)
	return nil
}

// pageSources says which versions on a page were accepted from which sources, by sorted hashes.
// With it in memory, a first use that the page has costs no read.
type pageSources struct {
	// pageHash is the hash of the page as it is stored.
	pageHash uint64
	uses     []uint64
	// dropped has page.Key.Dropped of each key where it is not 0, and damagedRecord for keys
	// that cannot be read.
	dropped map[string]int
}

// damagedRecord is above the number of any version, so that covers is true for all of them.
const damagedRecord = math.MaxInt

// pageSourcesOf returns the pageSources of p. stored is p as it is stored.
func pageSourcesOf(seed maphash.Seed, p *page.Page, stored []byte) *pageSources {
	o := &pageSources{pageHash: maphash.Bytes(seed, stored)}
	for id, k := range p.Uses() {
		if k == nil {
			k = &page.Key{Dropped: damagedRecord}
		}
		o.add(seed, id, k)
	}
	slices.Sort(o.uses)
	o.uses = slices.Clip(o.uses)
	return o
}

func (o *pageSources) add(seed maphash.Seed, id string, k *page.Key) {
	o.uses = append(o.uses, usesOf(seed, id, k)...)
	if k.Dropped > 0 {
		if o.dropped == nil {
			o.dropped = map[string]int{}
		}
		o.dropped[id] = k.Dropped
	}
}

func usesOf(seed maphash.Seed, id string, k *page.Key) []uint64 {
	var uses []uint64
	for number, sources := range k.Versions {
		for name, s := range sources {
			if s.Count > 0 {
				uses = append(uses, maphash.Comparable(seed, sourceRef{id, number, name}))
			}
		}
	}
	return uses
}

// covers is index.covers for one page. For nil it returns false.
func (o *pageSources) covers(seed maphash.Seed, f *FirstUse) bool {
	if o == nil {
		return false
	}
	for _, name := range []string{f.Source, Other} {
		if _, has := slices.BinarySearch(o.uses, maphash.Comparable(seed, sourceRef{f.KeyID, f.Version, name})); has {
			return true
		}
	}
	return f.Version <= o.dropped[f.KeyID]
}

// size returns about how many bytes it takes in memory.
func (o *pageSources) size() int { return 128 + 8*len(o.uses) + 64*len(o.dropped) }

// sourcesCache has the pageSources by the names of their pages, up to max bytes. Those that were asked
// for longest ago make room.
type sourcesCache struct {
	mu   sync.Mutex
	lru  *simplelru.LRU[string, *pageSources]
	size int
	max  int
}

func newSourcesCache(limit int) *sourcesCache {
	os := &sourcesCache{max: limit}
	lru := lrucache.Unlocked(math.MaxInt, func(_ string, o *pageSources) { os.size -= o.size() })
	os.lru = lru
	return os
}

// get returns the sources of a page, nil if they are not cached.
func (os *sourcesCache) get(name string) *pageSources {
	os.mu.Lock()
	defer os.mu.Unlock()
	o, _ := os.lru.Get(name)
	return o
}

// put caches the sources of a page in place of older ones.
func (os *sourcesCache) put(name string, o *pageSources) {
	os.mu.Lock()
	defer os.mu.Unlock()
	os.lru.Remove(name)
	os.insert(name, o)
}

// addMissing caches the sources of a page, unless there are some.
func (os *sourcesCache) addMissing(name string, o *pageSources) {
	os.mu.Lock()
	defer os.mu.Unlock()
	if !os.lru.Contains(name) {
		os.insert(name, o)
	}
}

// insert adds the sources of a page and makes room for them. The caller holds mu.
func (os *sourcesCache) insert(name string, o *pageSources) {
	os.lru.Add(name, o)
	os.size += o.size()
	for os.size > os.max && os.lru.Len() > 1 {
		os.lru.RemoveOldest()
	}
}

func (os *sourcesCache) remove(name string) {
	os.mu.Lock()
	defer os.mu.Unlock()
	os.lru.Remove(name)
}

func (os *sourcesCache) purge() {
	os.mu.Lock()
	defer os.mu.Unlock()
	os.lru.Purge()
}

// doShared runs work once for all who call it with the same name at the same time, and returns
// its error to each. A caller stops waiting when its context ends; work itself has saveTime,
// whoever gives up.
func doShared(ctx context.Context, group *singleflight.Group, name string, work func(context.Context) error) error {
	done := group.DoChan(name, func() (_ any, err error) {
		defer panics.Recover(&err)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTime)
		defer cancel()
		return nil, work(ctx)
	})
	select {
	case result := <-done:
		return result.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}
