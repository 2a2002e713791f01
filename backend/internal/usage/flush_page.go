// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// flushPage adds the new uses of the keys in w.dirty to their page, removes those in w.deleted,
// and stores the page. It returns how many pages it wrote, and the keys for which the page had
// no room: the caller flushes them again, now that the page is split. If only some keys are
// damaged, it returns page.ErrDamaged after all others were stored.
func (s *Store) flushPage(ctx context.Context, w *work, now time.Time) (writes int, rest []string, err error) {
	if err := s.paging.Acquire(ctx, 1); err != nil {
		return 0, nil, err
	}
	defer s.paging.Release(1)
	if s.index.directory() == nil {
		return 0, nil, nil // the pages have to be listed again, which the next flush does
	}
	p, sources, err := s.loadPage(ctx, w.name)
	if err != nil {
		return 0, nil, err
	}
	oldest := s.oldestAt(now)
	if s.trimmed[w.name] < oldest.Hours {
		p.Trim(oldest) // as much as a full decoding, so once an hour
	}
	p.AddGap(s.counting.since, now)
	removed := removeKeys(p, sources, w.deleted)
	taken, rest, damaged := s.addCounts(ctx, p, sources, w.dirty, oldest, now)
	if len(taken) > 0 {
		s.markUsed(w.name, now)
	}
	if len(rest) == 0 {
		s.checkHour(w.name, p, now)
	}
	if removed || len(taken) > 0 || len(rest) > 0 {
		p.At = now.Unix()
		if writes, err = s.save(ctx, w.name, p, sources, taken); err != nil {
			return writes, nil, err
		}
		s.last = w.name
		s.trimmed[w.name] = oldest.Hours
	}
	s.finishKeys(p, w.dirty[:len(w.dirty)-len(rest)], w.deleted)
	return writes, rest, damaged
}

// removeKeys removes keys from a page, and reports whether it had any of them.
func removeKeys(p *page.Page, sources *sourcesUpdate, ids []string) (removed bool) {
	for _, id := range ids {
		if p.Has(id) {
			k, _ := p.Key(id)
			sources.beforeChange(id, k)
			p.Remove(id)
			removed = true
		}
	}
	return removed
}

// addCounts adds to a page what takeAdditions returns for each key, until the page is full, and
// passes the networks of these keys to Search. It returns what it added by key, and the keys for
// which there was no room. damaged is the error of a key that cannot be read, nil if there is none.
func (s *Store) addCounts(
	ctx context.Context, p *page.Page, sources *sourcesUpdate, ids []string, oldest page.Oldest, now time.Time,
) (taken map[string]page.Delta, rest []string, damaged error) {
	taken = map[string]page.Delta{}
	size := p.Size()
	for i, id := range ids {
		if size >= page.FullSize {
			return taken, ids[i:], damaged
		}
		k, err := p.Key(id)
		if err != nil {
			damaged = err // its counts stay in memory
			continue
		}
		d := s.takeAdditions(ctx, k, id)
		if len(d) == 0 {
			continue
		}
		taken[id] = d
		size -= p.SizeOf(id)
		sources.beforeChange(id, k)
		p.Add(id, d, oldest)
		if until, known := s.OverlapOf(id); known {
			p.KeepNetworks(id, until)
		}
		if k, err := p.Key(id); err == nil && s.Search != nil {
			seen, unknown := seenFrom(k)
			s.Search.Networks(now, id, seen, unknown)
		}
		size += p.SizeOf(id)
	}
	return taken, nil, damaged
}

// takeAdditions returns what is to be added to a key, whose record on the page is k: its
// counts, which it takes from the Tracker, and the journaled first uses that neither these nor the
// page have. It returns nothing if the key was deleted.
func (s *Store) takeAdditions(ctx context.Context, k *page.Key, id string) page.Delta {
	d := s.tracker.takeUnflushed(id)
	if s.firstUses.deletedKeys.Contains(id) {
		return nil // the key was used while it was being deleted
	}
	missing := slices.DeleteFunc(s.firstUses.journaledUses(id, true), func(f FirstUse) bool {
		return k.Covers(f.Version, f.Source) || d[f.Version][f.Source].Count > 0
	})
	if len(d) == 0 && len(missing) > 0 && s.Deleted != nil && s.Deleted(ctx, id) {
		s.Forget(id)
		return nil
	}
	for _, f := range missing {
		d.Add(f.Version, f.Source, page.Addition{Tally: page.Tally{Count: 1, Networks: unknownAt(f.At)}, LastUsed: f.At, Accepted: page.AcceptedAt(f.At)})
	}
	return d
}

// finishKeys is called once the page is stored. It drops the journaled uses of the flushed keys that are
// no longer needed, because the page has their uses, and finishes the deleted keys.
func (s *Store) finishKeys(p *page.Page, flushed, deleted []string) {
	for _, id := range flushed {
		if k, err := p.Key(id); err == nil {
			s.firstUses.dropStored(id, k)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range deleted {
		delete(s.forgotten, id)
	}
}

// loadPage reads a page that is to be changed. The second result keeps the sources of the
// page in memory up to date: call beforeChange before each change of a key, and finish after the last
// one. The caller holds paging.
func (s *Store) loadPage(ctx context.Context, name string) (*page.Page, *sourcesUpdate, error) {
	data, err := s.pages.GetRaw(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	p, err := page.Decode(data)
	if err != nil {
		return nil, nil, err
	}
	seed := s.tracker.seed
	o := s.index.sources.get(name)
	if o == nil || o.pageHash != maphash.Bytes(seed, data) { // it is that of another state of the page
		o = pageSourcesOf(seed, p, data)
		s.index.sources.put(name, o)
	}
	return p, &sourcesUpdate{seed: seed, old: o}, nil
}

// save stores a changed page, or splits it if it has grown too large, and returns how many
// pages it wrote. taken has the counts that are new on the page. If a write fails, they go back to
// the Tracker. If storage has carried it out all the same, they count twice.
func (s *Store) save(ctx context.Context, name string, p *page.Page, sources *sourcesUpdate, taken map[string]page.Delta) (writes int, err error) {
	data, err := page.Encode(p)
	if err == nil && p.MustSplit(name, len(data)) && s.index.directory().Has(name) {
		return s.split(ctx, name, p, taken)
	}
	if err == nil {
		err = s.pages.PutRaw(ctx, name, data)
	}
	if err != nil {
		s.tracker.putBack(taken)
		return 1, err
	}
	if known := s.index.directory(); !known.Has(name) {
		known = maps.Clone(known)
		known[name] = struct{}{}
		s.index.setDirectory(known)
	}
	s.index.sources.put(name, sources.finish(p, data))
	return 1, nil
}

// split replaces a page by its halves. Until the page is deleted it is the one that counts, and
// not the halves beside it. So a crash in between loses only the counts in taken.
func (s *Store) split(ctx context.Context, name string, p *page.Page, taken map[string]page.Delta) (writes int, err error) {
	halves := p.Split(name)
	stored := map[string][]byte{}
	for _, half := range slices.Sorted(maps.Keys(halves)) {
		stored[half], err = page.Encode(halves[half])
		if err == nil {
			writes++
			err = s.pages.PutRaw(ctx, half, stored[half])
		}
		if err != nil {
			s.tracker.putBack(taken)
			return writes, err
		}
	}
	if err := s.pages.Delete(ctx, name); err != nil {
		s.tracker.putBack(taken)
		s.index.setDirectory(nil) // whether the page is gone is found out by listing the pages
		return writes, err
	}
	known := maps.Clone(s.index.directory())
	w := s.checks[name]
	for half, p := range halves {
		known[half] = struct{}{}
		if w != nil {
			s.checks[half] = &hourlyCheck{w.lastUsed, w.checked}
		}
		s.index.sources.put(half, pageSourcesOf(s.tracker.seed, p, stored[half]))
	}
	delete(known, name)
	s.index.setDirectory(known)
	s.index.sources.remove(name)
	delete(s.checks, name)
	delete(s.trimmed, name)
	return writes, nil
}

// sourcesUpdate makes the pageSources of a changed page from the one before, without a look at the
// keys that stay as they are.
type sourcesUpdate struct {
	seed maphash.Seed
	old  *pageSources
	// before has the uses of the keys in ids as they were before the change.
	before []uint64
	ids    []string
}

// beforeChange is called before a key changes. k is its record until then, nil if it is new.
func (c *sourcesUpdate) beforeChange(id string, k *page.Key) {
	c.ids = append(c.ids, id)
	if k != nil {
		c.before = append(c.before, usesOf(c.seed, id, k)...)
	}
}

// finish returns the pageSources of the changed page. stored is p as it is stored now.
func (c *sourcesUpdate) finish(p *page.Page, stored []byte) *pageSources {
	slices.Sort(c.before)
	o := &pageSources{pageHash: maphash.Bytes(c.seed, stored), dropped: maps.Clone(c.old.dropped)}
	for _, use := range c.old.uses {
		if _, gone := slices.BinarySearch(c.before, use); !gone {
			o.uses = append(o.uses, use)
		}
	}
	for _, id := range c.ids {
		delete(o.dropped, id)
		if k, _ := p.Key(id); k != nil {
			o.add(c.seed, id, k)
		}
	}
	slices.Sort(o.uses)
	o.uses = slices.Clip(o.uses)
	return o
}
