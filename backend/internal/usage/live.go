// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// unflushedKeys returns the ids of the keys with counts that no page has yet, some of them twice.
func (t *Tracker) unflushedKeys() []string {
	var ids []string
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		ids = slices.AppendSeq(slices.AppendSeq(ids, maps.Keys(s.dirty)), maps.Keys(s.orphans))
		s.mu.Unlock()
	}
	return ids
}

// takeUnflushed returns the counts of a key that no page has yet, and marks them as flushed. If
// they cannot be stored, the caller gives them back with putBack.
func (t *Tracker) takeUnflushed(keyID string) page.Delta {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.orphans[keyID]
	if d == nil {
		d = page.Delta{}
	}
	delete(s.orphans, keyID)
	delete(s.dirty, keyID)
	if r, ok := s.keys.Peek(keyID); ok {
		r.moveUnflushed(d)
	}
	return d
}

// moveUnflushed moves the counts that no page has yet into d.
func (r *keyUse) moveUnflushed(d page.Delta) {
	for number, v := range r.versions {
		for name, src := range v.sources {
			if src.unflushed.Count == 0 && src.unflushed.Refused == 0 && len(src.unflushed.Networks) == 0 {
				continue
			}
			d.Add(number, name, page.Addition{Tally: src.unflushed, LastUsed: src.LastUsed, Accepted: src.accepted})
			src.unflushed = page.Tally{}
		}
	}
}

// putBack takes back counts from takeUnflushed that were not stored, by key. The next flush gets
// them again.
func (t *Tracker) putBack(taken map[string]page.Delta) {
	for id, d := range taken {
		s := t.shard(id)
		s.mu.Lock()
		s.addOrphan(id, d)
		s.mu.Unlock()
	}
}

// maxOrphans bounds the keys in the orphans of one shard.
const maxOrphans = 4096

// addOrphan keeps counts for the next flush apart from the record of their key, which may be
// gone.
func (s *shard) addOrphan(keyID string, d page.Delta) {
	o := s.orphans[keyID]
	if o == nil {
		if len(s.orphans) >= maxOrphans || len(d) == 0 {
			return // the counts are lost, as in a crash; since still covers the time of these uses
		}
		o = page.Delta{}
		s.orphans[keyID] = o
	}
	for number, sources := range d {
		for name, a := range sources {
			o.Add(number, name, a)
		}
	}
}

// makeRoom drops the records of the keys that were used longest ago until the shard is within
// its bounds. The key that was just used stays. Counts that no page has yet move to orphans.
// since moves to the last use of the dropped keys: whether a key was used before that is no
// longer known.
func (s *shard) makeRoom() {
	for s.keys.Len() > 1 && (s.weight > maxWeight/shardCount || s.keys.Len() > maxKeys/shardCount+1) {
		id, r, _ := s.keys.RemoveOldest()
		s.weight -= r.weight
		if _, dirty := s.dirty[id]; dirty {
			delete(s.dirty, id)
			d := page.Delta{}
			r.moveUnflushed(d)
			s.addOrphan(id, d)
		}
		s.since = clock.Later(s.since, r.since) // the record itself may not have been complete before
		for _, v := range r.versions {
			s.since = clock.Later(s.since, v.lastUsed)
		}
	}
}

// weight returns what a version adds to the weight of its key.
func (v *version) weight() int {
	weight := 1 + len(v.sources) + (len(v.overflow)+overflowPerWeight-1)/overflowPerWeight
	for _, src := range v.sources {
		weight += len(src.minutes) / minutesPerWeight
	}
	return weight
}

// addLive adds to use what no page has of a key: the counts since the last flush, and the
// minutes of the last hour.
func (t *Tracker) addLive(keyID string, use map[int]Version, now time.Time) {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	add := func(number int, name string, src Source) {
		v, ok := use[number]
		if !ok {
			v = Version{Sources: map[string]Source{}}
		}
		v.add(name, src)
		use[number] = v
	}
	for number, sources := range s.orphans[keyID] {
		for name, a := range sources {
			add(number, name, Source{Count: a.Count, Refused: a.Refused, Stale: a.Stale, LastUsed: a.LastUsed, accepted: a.Accepted, Hours: page.Slots(a.Hours), Codes: a.Codes.ByCode(), Networks: a.Networks, RefusedFrom: a.RefusedFrom})
		}
	}
	r, ok := s.keys.Peek(keyID)
	if !ok {
		return
	}
	for number, v := range r.versions {
		for name, src := range v.sources {
			add(number, name, Source{
				Count: src.unflushed.Count, Refused: src.unflushed.Refused, Stale: src.unflushed.Stale, LastUsed: src.LastUsed, accepted: src.accepted,
				Codes: src.unflushed.Codes.ByCode(), Networks: src.unflushed.Networks, RefusedFrom: src.unflushed.RefusedFrom, Hours: page.Slots(src.unflushed.Hours), Minutes: page.Slots(src.minutes.From(now.Unix()/60 - 59)),
			})
		}
	}
}

// KnownSince returns the time from which on memory knows of all uses of a key.
func (t *Tracker) KnownSince(keyID string) time.Time {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.keys.Peek(keyID); ok {
		return r.since
	}
	return s.since
}

// LastAccepted returns when a key was last accepted, with any version and from any source, as far as
// memory knows.
func (t *Tracker) LastAccepted(keyID string) time.Time {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.keys.Peek(keyID); ok {
		return timeOf(r.accepted)
	}
	return time.Time{}
}
