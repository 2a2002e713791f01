// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"iter"
	"math"
	"math/bits"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	// A token can be in one of group places side by side, or of as many elsewhere if
	// those are taken. With one token for each cached key, 4 tokens of 1000 then find
	// no free place.
	group  = 8
	places = 2 * group
	// idle is the number of ticks without a use after which a token may lose its place
	// to another one.
	idle = 10
	// writing and full are bits of the state of a shortcut: it is being changed, or it
	// cannot count more uses.
	writing = 1 << 32
	full    = 1 << 31
	counted = math.MaxUint32 // the bits that count uses
)

// shortcuts recognises tokens that were accepted by their SHA-256 before. That costs
// one hash and mostly one read of memory, because everything that decides about a token
// lies in one cache line, in a block that is allocated at the start. Readers take no
// lock.
//
// A token without a shortcut, or whose shortcut does not accept it, is not refused: its
// record decides.
type shortcuts struct {
	key tagKey
	all []shortcut
	// networks are those that were recorded for the next report.
	networks *seenNetworks
	used     []atomic.Uint64 // a bit for each shortcut that was used since the last collect

	mu           sync.Mutex // held to change shortcuts
	displaced    []uses     // counted by shortcuts that were removed or replaced
	maxDisplaced int        // crowded is signalled once displaced has this many
	crowded      chan struct{}
}

// shortcut has everything that decides about one token, in 64 bytes.
type shortcut struct {
	// state has the uses that were not collected yet in its lower half. The upper half
	// goes up by one before the shortcut is changed and again after it, and by two when
	// its uses are collected. So a reader that loads state first, reads the other
	// fields, and then counts its use by comparing and swapping state knows that none
	// of this has happened in between.
	state     atomic.Uint64
	low, high atomic.Uint64 // the tag
	// until is the time at which the version next changes by time alone, in Unix
	// nanoseconds, with the hash of the last client network in place of its networkBits. So it
	// may be up to a millisecond early.
	until   atomic.Int64
	fetched atomic.Uint32 // the tick in which the record was asked for
	last    atomic.Uint32 // the tick of the last use
	record  atomic.Pointer[record.Record]
	version atomic.Pointer[record.Version]
	terms   atomic.Pointer[terms]
}

// terms are the conditions under which a version is accepted. Many versions share the
// same, which keeps them in the processor's cache.
type terms struct {
	role   *sharedRole
	state  record.State
	scopes []string
	// ranges are the addresses that the key and its role are bound to; nil if there are
	// none.
	ranges *[2][]netip.Prefix
}

// uses counts the uses of one version that a shortcut has seen.
type uses struct {
	record  *record.Record
	version *record.Version
	count   uint64
	last    tick
}

// newShortcuts allocates places for the tokens of this many keys, and half as many
// more.
func newShortcuts(keys, maxDisplaced int) *shortcuts {
	groups := (keys+keys/2)/group + 1
	return &shortcuts{
		key: newTagKey(), all: make([]shortcut, groups*group), used: make([]atomic.Uint64, groups*group/64+1),
		networks: newSeenNetworks(keys), maxDisplaced: maxDisplaced, crowded: make(chan struct{}, 1),
	}
}

// place returns the index of the i-th place of a token.
func (s *shortcuts) place(t tag, i uint64) uint64 {
	half := t.low
	if i >= group {
		half = t.high
	}
	first, _ := bits.Mul64(half, uint64(len(s.all)))
	return first ^ i%group
}

// accept looks for a shortcut that accepts the token now. It returns its terms, key and
// version, and counts the use unless counts is false. seen is true if the last use came
// from the same network, which the next report has. If accept returns nil, the token may
// still be valid.
func (s *shortcuts) accept(apiKey string, check *Check, f *feedState, now mono, counts bool) (under *terms, key *record.Record, version *record.Version, seen bool) {
	t := s.key.of(apiKey)
	hash := s.networks.hash(f.networkOf(check.SourceIP))
	for i := uint64(0); i < places; {
		place := s.place(t, i)
		slot := &s.all[place]
		state := slot.state.Load()
		if !slot.is(t) {
			i++
			continue
		}
		terms, until := slot.terms.Load(), slot.until.Load()
		if state&(writing|full) != 0 || terms == nil || terms.role.over.Load() || tick(slot.fetched.Load()) < f.oldest || f.latest(now) >= until&^networkBits ||
			terms.ranges != nil && !allowed(terms.ranges, check.SourceIP) || !record.CoversAll(terms.scopes, check.Scopes) {
			return nil, nil, nil, false
		}
		key, version = slot.record.Load(), slot.version.Load()
		// Set before the use is counted, so that take finds the use, and its time.
		if slot.useAt(now.tick()) || counts && state&counted == 0 {
			s.used[place/64].Or(1 << (place % 64))
		}
		if counts && slot.state.CompareAndSwap(state, state+1) || !counts && slot.state.Load()&^counted == state&^counted {
			if seen = until&networkBits == hash; !seen && counts {
				slot.until.CompareAndSwap(until, until&^networkBits|hash)
			}
			return terms, key, version, seen
		}
		// The shortcut was used, collected or changed meanwhile: look again.
	}
	return nil, nil, nil, false
}

func (s *shortcut) is(t tag) bool { return s.low.Load() == t.low && s.high.Load() == t.high }

// useAt stores the tick of the last use, and reports whether this is the first use in
// its tick.
func (s *shortcut) useAt(at tick) bool {
	for last := s.last.Load(); tick(last) < at; last = s.last.Load() {
		if s.last.CompareAndSwap(last, uint32(at)) {
			return true
		}
	}
	return false
}

// add adds a shortcut for a token that a version of e was accepted by. It holds until
// the time until, in Unix nanoseconds. add does nothing if e was removed, or if all
// places of the token are in use.
func (s *shortcuts) add(t tag, e *entry, version *record.Version, under *terms, until int64, now tick) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.removed {
		return
	}
	place := s.place(t, 0)
	for i := range uint64(places) {
		p := s.place(t, i)
		if s.all[p].is(t) {
			place = p
			break
		}
		if s.all[p].last.Load() < s.all[place].last.Load() {
			place = p
		}
	}
	slot := &s.all[place]
	if last := tick(slot.last.Load()); last > 0 && last+idle > now && !slot.is(t) {
		return // all places are in use
	}
	s.write(slot, func() {
		slot.low.Store(t.low)
		slot.high.Store(t.high)
		slot.until.Store(until)
		slot.fetched.Store(uint32(e.age.fetched()))
		slot.last.Store(uint32(max(now, 1))) // zero means that the place is free
		slot.record.Store(e.record)
		slot.version.Store(version)
		slot.terms.Store(under)
	})
	if !slices.Contains(e.shortcuts, uint32(place)) { //nolint:gosec // there are not as many
		e.shortcuts = append(e.shortcuts, uint32(place)) //nolint:gosec // the same
	}
}

// remove removes the shortcuts of an entry, for good.
func (s *shortcuts) remove(e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.removed = true
	for _, place := range e.shortcuts {
		slot := &s.all[place]
		if slot.record.Load() != e.record {
			continue // another key has the place now
		}
		s.write(slot, func() {
			slot.low.Store(0)
			slot.high.Store(0)
			slot.last.Store(0)
			slot.record.Store(nil)
			slot.version.Store(nil)
			slot.terms.Store(nil)
		})
	}
	e.shortcuts = nil
}

// write changes a shortcut, and moves the uses that it has counted to displaced. The caller
// holds s.mu.
func (s *shortcuts) write(slot *shortcut, change func()) {
	turn := slot.state.Load()&^counted + writing
	if n := slot.state.Swap(turn) & counted; n > 0 {
		s.displaced = append(s.displaced, uses{slot.record.Load(), slot.version.Load(), n, tick(slot.last.Load())})
		if len(s.displaced) >= s.maxDisplaced {
			loop.Wake(s.crowded)
		}
	}
	change()
	slot.state.Store(turn + writing)
}

// collect returns the uses since the last call, in slices that are valid until the next
// one. Only one goroutine may collect at a time.
func (s *shortcuts) collect() iter.Seq[[]uses] {
	return func(yield func([]uses) bool) {
		var some []uses
		for i := range s.used {
			if s.used[i].Load() == 0 {
				continue
			}
			if some = s.take(i, some[:0]); !yield(some) {
				return
			}
		}
		// These come last, so that shortcuts that were removed meanwhile are among
		// them.
		s.mu.Lock()
		displaced := s.displaced
		s.displaced = nil
		s.mu.Unlock()
		for some := range slices.Chunk(displaced, 64) {
			if !yield(some) {
				return
			}
		}
	}
}

// take appends the uses of the 64 shortcuts of one word of s.used, and sets their
// counts to zero.
func (s *shortcuts) take(word int, into []uses) []uses {
	s.mu.Lock()
	defer s.mu.Unlock()
	for used := s.used[word].Swap(0); used != 0; used &= used - 1 {
		slot := &s.all[word*64+bits.TrailingZeros64(used)]
		state := slot.state.Load()
		for !slot.state.CompareAndSwap(state, state&^counted+2*writing) {
			state = slot.state.Load()
		}
		if r := slot.record.Load(); r != nil {
			into = append(into, uses{r, slot.version.Load(), state & counted, tick(slot.last.Load())})
		}
	}
	return into
}

// lastUse returns the tick in which a shortcut of e was last used, or 0 if e has none.
func (s *shortcuts) lastUse(e *entry) (last tick) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, place := range e.shortcuts {
		if slot := &s.all[place]; slot.record.Load() == e.record {
			last = max(last, tick(slot.last.Load()))
		}
	}
	return last
}
