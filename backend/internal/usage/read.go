// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// Read returns what is known of the use of a key by version: what is stored, and what was
// counted since the last flush. It reads one page.
func (s *Store) Read(ctx context.Context, keyID string, now time.Time) (map[int]Version, error) {
	use, _, err := s.read(ctx, keyID, now)
	return use, err
}

// read is Read. It also returns the highest version that was dropped from the page for want of
// room: of it and those below, some use may be missing.
func (s *Store) read(ctx context.Context, keyID string, now time.Time) (use map[int]Version, dropped int, err error) {
	snap, err := s.snapshotOf(ctx, []string{keyID}, now)
	if err != nil {
		return nil, 0, err
	}
	return snap.use(0)
}

// SeenFrom returns the client networks of a key, and when it was last used from one that is not known.
// It reads one page.
func (s *Store) SeenFrom(ctx context.Context, keyID string, now time.Time) (seen []anomaly.Seen, unknown time.Time, err error) {
	use, err := s.Read(ctx, keyID, now)
	for number, v := range use {
		for name, from := range v.Sources {
			seen, unknown = appendSeen(seen, unknown, number, name, from.Networks)
		}
	}
	return seen, unknown, err
}

// ReadEach calls f once for each key, in any order, with what Read returns for it. It reads
// each page once, however many of the keys are on it. If a page cannot be read, f gets the
// error and what memory alone knows of the key. After maxFailed failures, storage is not asked
// any more.
func (s *Store) ReadEach(ctx context.Context, keyIDs []string, now time.Time, f func(keyID string, use map[int]Version, err error)) {
	order := make(map[string]string, len(keyIDs))
	for _, id := range keyIDs {
		order[id] = page.Bits(id)
	}
	// A page has the keys whose hashes begin with its name: they stand together.
	left := slices.Clone(keyIDs)
	slices.SortFunc(left, func(a, o string) int { return strings.Compare(order[a], order[o]) })
	for failed := 0; len(left) > 0; {
		snap, err := s.snapshotOf(ctx, left, now)
		if err != nil {
			n := 1
			if failed++; failed == maxFailed {
				n = len(left)
			}
			for _, id := range left[:n] {
				f(id, s.Live(id, now), err)
			}
			left = left[n:]
			continue
		}
		for i, one := range snap.keys {
			use, _, err := snap.use(i)
			if err != nil {
				use = one.live
			}
			f(one.id, use, err)
		}
		left = left[len(snap.keys):]
	}
}

// snapshot is what storage and memory know of some keys on one page. It was taken while no
// flush moved counts from one to the other, so that none is missing or counted twice.
type snapshot struct {
	// stored is the page as it was read. The first call of use decodes it to page, or sets
	// damaged.
	stored  []byte
	page    *page.Page
	damaged error
	keys    []snapshotKey
	// oldest is the first hour that is kept.
	oldest int64
}

type snapshotKey struct {
	id        string
	live      map[int]Version
	journaled []FirstUse
}

// snapshotOf reads the page of the first of keyIDs. The snapshot has this key, and those right
// behind it that are on the same page. Flushes wait meanwhile, so snapshot.use does what takes
// longer.
func (s *Store) snapshotOf(ctx context.Context, keyIDs []string, now time.Time) (snapshot, error) {
	if err := s.paging.Acquire(ctx, 1); err != nil {
		return snapshot{}, err
	}
	defer s.paging.Release(1)
	if err := s.index.listPages(ctx); err != nil {
		return snapshot{}, err
	}
	known := s.index.directory()
	name := known.Of(keyIDs[0])
	data, err := s.pages.GetRaw(ctx, name)
	if err != nil {
		return snapshot{}, err
	}
	snap := snapshot{stored: data, oldest: s.oldestAt(now).Hours}
	for i, id := range keyIDs {
		if i > 0 && known.Of(id) != name {
			break
		}
		live := map[int]Version{}
		s.tracker.addLive(id, live, now)
		snap.keys = append(snap.keys, snapshotKey{id, live, s.firstUses.journaledUses(id, false)})
	}
	return snap, nil
}

// use returns what is known of the i-th key by version, and the highest version that was
// dropped from the page for want of room.
func (l *snapshot) use(i int) (use map[int]Version, dropped int, err error) {
	if l.page == nil && l.damaged == nil {
		l.page, l.damaged = page.Decode(l.stored)
	}
	if l.damaged != nil {
		return nil, 0, l.damaged
	}
	one := l.keys[i]
	k, err := l.page.Key(one.id)
	if err != nil {
		return nil, 0, err
	}
	use = one.live
	of := func(number int) Version {
		if v, ok := use[number]; ok {
			return v
		}
		return Version{Sources: map[string]Source{}}
	}
	if k != nil {
		dropped = k.Dropped
		for number, sources := range k.Versions {
			v := of(number)
			for name, s := range sources {
				v.add(name, Source{Count: s.Count, Refused: s.Refused, Stale: s.Stale, LastUsed: s.LastTime(), accepted: s.Accepted(), Hours: page.Slots(s.Hours), Codes: s.Codes.ByCode(), Networks: s.AllNetworks(), RefusedFrom: s.AllRefusedFrom()})
			}
			use[number] = v
		}
	}
	for _, f := range one.journaled {
		v := of(f.Version)
		if v.Sources[f.Source].Count == 0 {
			v.add(f.Source, Source{Count: 1, LastUsed: f.At, accepted: page.AcceptedAt(f.At), Networks: unknownAt(f.At)})
		}
		use[f.Version] = v
	}
	for _, v := range use {
		for _, s := range v.Sources {
			dropHours(s.Hours, l.oldest)
		}
	}
	return use, dropped, nil
}

// Live returns what memory alone knows of the use of a key by version.
func (s *Store) Live(keyID string, now time.Time) map[int]Version {
	use := map[int]Version{}
	s.tracker.addLive(keyID, use, now)
	return use
}
