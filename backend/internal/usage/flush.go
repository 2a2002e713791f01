// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

const (
	// maxWrites bounds the pages that one flush writes. Other counts stay in memory for the
	// next flush, which begins where this one ended.
	maxWrites = 64
	// splitWrites is how many pages are written at most for one page: its halves.
	splitWrites = 2
	// maxFailed is after how many pages that cannot be read or written a flush gives up.
	maxFailed = 3
	// steadyTime is for how long after a jump of the wall clock no hours are dropped by it.
	steadyTime = 5 * time.Minute
)

// Idle reports whether a flush would have nothing to do. It touches no storage, and returns
// false while a page is worked on.
func (s *Store) Idle() bool {
	if s.hasForgotten() || !s.firstUses.journalIsEmpty() || len(s.tracker.unflushedKeys()) > 0 {
		return false
	}
	if !s.paging.TryAcquire(1) {
		return false
	}
	defer s.paging.Release(1)
	return len(s.unchecked(s.clock.Now())) == 0
}

// Flush adds what was counted since the last flush, and the first uses in the journal, to the pages,
// and splits pages that have grown too large. It reads and writes each page whose keys were
// used, with at most maxWrites writes. Once an hour it also reads the other pages that were used
// in the last day, at most maxIdlePages in one flush. Counts that could not be stored stay in
// memory for the next flush. retention is for how long the uses of each hour are kept.
func (s *Store) Flush(ctx context.Context, now time.Time, retention time.Duration) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.beginFlush(ctx, retention); err != nil {
		return err
	}
	journaled, err := s.firstUses.closeAndListKeys(ctx)
	if err != nil {
		return err
	}
	var errs []error
	failed := 0
	dirty := append(s.tracker.unflushedKeys(), journaled...)
	slices.Sort(dirty)
	dirty = slices.Compact(dirty)
	for writes := maxWrites; writes >= splitWrites && (len(dirty) > 0 || s.hasForgotten()); {
		work, err := s.workByPage(ctx, dirty)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		dirty = nil
		before := writes
		for _, w := range work {
			if writes < splitWrites {
				break
			}
			n, rest, err := s.flushPage(ctx, w, now)
			writes -= n
			dirty = append(dirty, rest...)
			if errs = append(errs, err); err != nil && !errors.Is(err, page.ErrDamaged) {
				s.last = w.name // so that the next flush does not begin with this page
				if failed++; failed == maxFailed {
					writes = 0 // no further page
				}
			}
		}
		if writes == before {
			break
		}
	}
	return errors.Join(append(errs, s.checkIdlePages(ctx, now), s.firstUses.deleteDoneEntries(ctx))...)
}

// beginFlush sets the retention, and checks whether the clock has jumped.
func (s *Store) beginFlush(ctx context.Context, retention time.Duration) error {
	if err := s.paging.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.paging.Release(1)
	s.retention = retention
	s.counting.noticeJump(s.clock)
	return nil
}

// counting is since when this process has counted all uses.
type counting struct {
	since time.Time
	// wall and elapsed are what the clock showed when it was last looked at.
	wall    time.Time
	elapsed time.Duration
	// steadyFrom is when steadyTime is over, by elapsed.
	steadyFrom time.Duration
}

// noticeJump begins to count anew if the wall clock has jumped ahead. The hours in between then
// count as hours in which nobody counted.
func (c *counting) noticeJump(clock clock.Clock) {
	wall, elapsed := clock.Now(), clock.Elapsed()
	if wall.Sub(c.wall)-(elapsed-c.elapsed) > page.ShortStop {
		c.since, c.steadyFrom = wall, elapsed+steadyTime
	}
	c.wall, c.elapsed = wall, elapsed
}

// oldestAt returns the first hours that are kept at now. After the wall clock has jumped ahead
// these are all: it may soon be set back.
func (s *Store) oldestAt(now time.Time) page.Oldest {
	if s.clock.Elapsed() < s.counting.steadyFrom {
		return page.Oldest{}
	}
	return page.OldestAt(now, s.retention)
}

func (s *Store) hasForgotten() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.forgotten) > 0
}

// work is what a flush has to do on one page: add counts of the keys in dirty, and remove those
// in deleted.
type work struct {
	name    string
	dirty   []string
	deleted []string
}

// workByPage returns the work of a flush, page by page. It begins with the page after the last
// one that was flushed, so that all get their turn.
func (s *Store) workByPage(ctx context.Context, dirty []string) ([]*work, error) {
	if err := s.paging.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.paging.Release(1)
	if err := s.index.listPages(ctx); err != nil {
		return nil, err
	}
	byPage, known := map[string]*work{}, s.index.directory()
	on := func(id string) *work {
		name := known.Of(id)
		if byPage[name] == nil {
			byPage[name] = &work{name: name}
		}
		return byPage[name]
	}
	for _, id := range dirty {
		w := on(id)
		w.dirty = append(w.dirty, id)
	}
	s.mu.Lock()
	for id := range s.forgotten {
		w := on(id)
		w.deleted = append(w.deleted, id)
	}
	s.mu.Unlock()
	names := slices.Sorted(maps.Keys(byPage))
	first, _ := slices.BinarySearch(names, s.last+"\x00")
	list := make([]*work, 0, len(names))
	for _, name := range append(names[first:], names[:first]...) {
		list = append(list, byPage[name])
	}
	return list, nil
}
