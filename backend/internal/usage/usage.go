// SPDX-License-Identifier: MPL-2.0

// Package usage counts which versions of a key are in use and from where, and judges whether a
// superseded version has drained: whether it can end without a client being refused.
//
// These are its parts:
//   - A [Tracker] counts uses in memory, by key, version and source. A source is the place that
//     an API server names, such as a region.
//   - A page is an entry in storage with the counts of many keys, and the client networks from
//     which they were used lately. It is written about once a minute. Package page defines its
//     form.
//   - An entry of the journal has first uses: which version was used from which source
//     for the first time. It is written at once, so that a crash does not hide a source.
//   - A [Store] keeps the pages and the journal of a Tracker, and answers questions about use from all
//     three.
//
// # The way of a use
//
//  1. usage.go: [Tracker.Add] counts it in memory, without storage. If storage may not know its
//     source yet, Add returns a [FirstUse].
//  2. first.go: SaveFirstUses of the Store stores that first use in a journal entry, before the request
//     is answered.
//  3. flush.go: [Store.Flush] adds counts and journaled uses to the pages, about once a minute and
//     when the process stops cleanly. flush_page.go does that for one page. Then Flush deletes
//     the journal entries that are no longer needed.
//  4. drained.go: [Store.Drained] judges a version by memory, journal and pages, and by what
//     verifiers elsewhere have reported.
//
// The other files support these steps. live.go hands out what no page has yet, and bounds the
// memory of a Tracker. journal.go keeps the journal entries, and recover.go reads those that a crash has
// left. index.go finds the page of a key, and remembers which sources it has. search.go shows
// what a flush finds to the search for anomalies, and read.go returns the use of a key.
//
// # What a crash loses
//
// A crash loses the counts since the last flush of their page, and nothing else. That a version
// was used, and from where, is stored before the answer, if storage takes it within 2 seconds.
// If it does not, the use is counted all the same, and a crash before the next use or flush
// loses the source.
//
// Unknown use is never taken for silence. After a start, and after a key had to make room in
// memory, the quiet period begins anew, and a client instance that has confirmed the version
// counts as still using it.
//
// # What it costs
//
// A flush writes at most 64 pages, only those whose keys were used; no page reaches 368 KiB.
// 100,000 keys with two sources each, and two client networks at each source, that were all used
// in the last two hours take 128 pages of at most 242 KiB, and 3 flushes to be stored (see
// TestWritesAreBoundedAt100000ActiveKeys). Used 700 times in each hour of a week, they take 1019
// pages of together 154 MiB and 17 flushes; of four weeks, after which it grows no further, 1860
// pages of 283 MiB and 30 flushes (see TestAMonthOf100000KeysIsBounded).
package usage

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
	keyrecord "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	// shardCount is how many verifications can be counted at once.
	shardCount = 32
	// maxKeys bounds the keys in memory, and maxWeight the sum of their weights. A weight of
	// one is about 200 bytes: a key, a version, a source, minutesPerWeight minutes of its last
	// hour, or overflowPerWeight sources beyond page.MaxSources. A full Tracker takes about 130
	// MB.
	maxKeys   = 100_000
	maxWeight = 640_000
	// maxVersions bounds the versions of one key; a role keeps at most 100.
	maxVersions = 128
	// maxOverflow bounds how many sources of one version beyond page.MaxSources are still told
	// apart, by their hashes. All of them are counted under Other.
	maxOverflow       = 1024
	overflowPerWeight = 8
	minutesPerWeight  = 12
	// keepMinutes is for how many minutes before the newest one memory keeps a count for each
	// minute.
	keepMinutes = 60
	// Other is the name under which all sources of a version beyond the first page.MaxSources
	// are counted.
	Other = page.Other
)

// Tracker counts verifications in memory. It is safe for concurrent use.
type Tracker struct {
	// seed is that of all hashes of the Tracker and its Store.
	seed maphash.Seed
	// start is when counting began.
	start  time.Time
	shards [shardCount]shard
}

// shard holds the keys whose ids hash to it.
type shard struct {
	mu   sync.Mutex
	keys *simplelru.LRU[string, *keyUse]
	// weight is the sum of the weights of keys.
	weight int
	// dirty has the ids of the keys in keys with counts that no page has yet. orphans has such
	// counts apart from keys: their records had to make room, or a page with them could not be
	// stored.
	dirty   map[string]struct{}
	orphans map[string]page.Delta
	// since is the time from which on the shard knows of all uses: a key that is not in keys
	// was not used after it.
	since time.Time
}

// keyUse is what memory knows of the use of one key.
type keyUse struct {
	// since is the time from which on no use is missing.
	since    time.Time
	versions map[int]*version
	weight   int
	// accepted is the last accepted use, in nanoseconds since 1970.
	accepted int64
}

// version is what memory knows of the use of one version.
type version struct {
	lastUsed time.Time
	sources  map[string]*Source
	// overflow has the hashes of the accepted sources that are counted under Other. overflown
	// is set once there were more than maxOverflow.
	overflow  map[uint64]struct{}
	overflown bool
}

// Counts are verifications of one version from one source that Add counts together.
type Counts struct {
	Accepted, Refused uint64
	// Stale is how many of Refused were refused because the version had retired or expired.
	Stale uint64
	// Code is the reason for the refused uses.
	Code Code
	// Networks are the client networks of the accepted uses, and RefusedFrom those of the refused ones;
	// zero for uses whose network is unknown.
	Networks, RefusedFrom []keyrecord.Network
}

// New returns an empty Tracker that knows of no use before now.
func New(now time.Time) *Tracker {
	t := &Tracker{seed: maphash.MakeSeed(), start: now}
	for i := range t.shards {
		keys := lrucache.Unlocked[string, *keyUse](maxKeys, nil) // makeRoom bounds it before that
		t.shards[i].keys, t.shards[i].since = keys, now
		t.shards[i].dirty, t.shards[i].orphans = map[string]struct{}{}, map[string]page.Delta{}
	}
	return t
}

func (t *Tracker) hash(s string) uint64 { return maphash.String(t.seed, s) }

func (t *Tracker) shard(keyID string) *shard { return &t.shards[t.hash(keyID)%shardCount] }

// Add counts verifications of a version from a source, the last of them at now. If some were
// accepted, and storage may not know yet that the version is used from there, it returns the
// first use, which the caller passes to Store.SaveFirstUses. Otherwise it returns nil.
func (t *Tracker) Add(now time.Time, keyID string, number int, source string, n Counts) *FirstUse {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ok := s.keys.Get(keyID)
	if !ok {
		// The key was not used since s.since, or it would be there.
		r = &keyUse{since: s.since, versions: map[int]*version{}, weight: 1}
		s.keys.Add(keyID, r)
		s.weight++
	}
	before := r.weight
	v := r.versions[number]
	if v == nil {
		v = r.newVersion(number)
	}
	src := v.sources[source]
	if src == nil {
		src, source = t.newSource(r, v, source, n.Accepted > 0)
	}
	minutes := len(src.minutes)
	src.add(now, n)
	r.weight += len(src.minutes)/minutesPerWeight - minutes/minutesPerWeight
	v.lastUsed, r.accepted = clock.Later(v.lastUsed, now), max(r.accepted, src.accepted.Last)
	s.dirty[keyID] = struct{}{}
	if r.weight != before || !ok {
		s.weight += r.weight - before
		s.makeRoom()
	}
	if n.Accepted == 0 || src.saved {
		return nil
	}
	return &FirstUse{KeyID: keyID, Version: number, Source: source, At: now}
}

// FirstUse returns what Add would return for an accepted use at the time at, without counting
// it: it was counted before, perhaps by another process. It returns nil if storage knows of the
// source.
func (t *Tracker) FirstUse(at time.Time, keyID string, number int, source string) *FirstUse {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	first := &FirstUse{KeyID: keyID, Version: number, Source: source, At: at}
	r, ok := s.keys.Peek(keyID)
	if !ok || r.versions[number] == nil {
		return first
	}
	for _, name := range []string{source, Other} {
		src := r.versions[number].sources[name]
		switch {
		case src == nil:
		case src.saved:
			return nil
		case src.Count > 0:
			first.Source, first.At = name, timeOf(src.accepted.Last)
			return first
		}
	}
	return first
}

// markSaved marks a first use as stored, so that Add does not return it again.
func (t *Tracker) markSaved(f *FirstUse) {
	s := t.shard(f.KeyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.keys.Peek(f.KeyID); ok && r.versions[f.Version] != nil {
		if src := r.versions[f.Version].sources[f.Source]; src != nil {
			src.saved = true
		}
	}
}

// add adds uses, the last of them at now, to the totals in memory and to the counts that the
// next flush brings to the page.
func (s *Source) add(now time.Time, n Counts) {
	s.Count += n.Accepted
	s.Refused += n.Refused
	s.Stale += n.Stale
	s.unflushed.Count += n.Accepted
	s.unflushed.Refused += n.Refused
	s.unflushed.Stale += n.Stale
	s.unflushed.Codes.Add(n.Code, n.Refused, now.UnixMilli())
	for _, of := range n.Networks {
		s.unflushed.Networks.Add(of, now)
	}
	for _, of := range n.RefusedFrom {
		s.unflushed.RefusedFrom.Add(of, now)
	}
	if n.Accepted > 0 {
		s.accepted.Add(page.AcceptedAt(now))
		s.minutes.Add(now.Unix()/60, n.Accepted, keepMinutes)
		s.unflushed.Hours.Add(now.Unix()/3600, n.Accepted, page.KeepHours)
	}
	s.LastUsed = clock.Later(s.LastUsed, now)
}

// newVersion adds a version to the use of a key. A full one drops its lowest version for it,
// unless the new one is lower still.
func (r *keyUse) newVersion(number int) *version {
	if len(r.versions) >= maxVersions {
		lowest := number
		for n := range r.versions {
			lowest = min(lowest, n)
		}
		if v := r.versions[lowest]; v != nil {
			r.since = clock.Later(r.since, v.lastUsed)
			r.weight -= v.weight()
			delete(r.versions, lowest)
		}
	}
	v := &version{sources: map[string]*Source{}}
	r.versions[number] = v
	r.weight += v.weight()
	return v
}

// newSource returns the entry that counts a source without one of its own, and the name of that
// entry: the source's own name while there is room, else Other. Under Other it keeps the hashes
// of accepted sources, so that Drained can tell them apart.
func (t *Tracker) newSource(r *keyUse, v *version, name string, accepted bool) (*Source, string) {
	before := v.weight()
	if len(v.sources) >= page.MaxSources {
		hash := t.hash(name)
		switch _, known := v.overflow[hash]; {
		case known || !accepted:
		case len(v.overflow) >= maxOverflow:
			v.overflown = true
		case v.overflow == nil:
			v.overflow = map[uint64]struct{}{hash: {}}
		default:
			v.overflow[hash] = struct{}{}
		}
		name = Other
	}
	src := v.sources[name]
	if src == nil {
		src = &Source{}
		v.sources[name] = src
	}
	r.weight += v.weight() - before
	return src, name
}

// Forget drops what memory knows of a deleted key.
func (t *Tracker) Forget(keyID string) {
	s := t.shard(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.keys.Peek(keyID); ok {
		s.weight -= r.weight
		s.keys.Remove(keyID)
	}
	delete(s.dirty, keyID)
	delete(s.orphans, keyID)
}
