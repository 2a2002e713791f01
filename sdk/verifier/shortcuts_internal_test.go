// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// TestTagsAreSipHash checks tags against the vectors that the authors of SipHash have
// published. Their key is 00 01 02 and so on, and so are their messages.
func TestTagsAreSipHash(t *testing.T) {
	t.Parallel()
	key := tagKey{0x0706050403020100, 0x0f0e0d0c0b0a0908}
	var message [64]byte
	for i := range message {
		message[i] = byte(i)
	}
	for length, want := range map[int]string{
		0:  "a3817f04ba25a8e66df67214c7550293",
		1:  "da87c1d86b99af44347659119b22fc45",
		7:  "a1f1ebbed8dbc153c0b84aa61ff08239",
		8:  "3b62a9ba6258f5610f83e264f31497b4",
		9:  "264499060ad9baabc47f8b02bb6d71ed",
		15: "5493e99933b0a8117e08ec0f97cfc3d9",
		16: "6ee2a4ca67b054bbfd3315bf85230577",
		55: "67f14984c7da791248e32bb5922583da",
		63: "5150d1772f50834a503e069a973fbd7c",
	} {
		got := key.of(string(message[:length]))
		text := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, got.low), got.high)
		if hex.EncodeToString(text) != want {
			t.Errorf("%d bytes: %x, want %s", length, text, want)
		}
	}
	if one, other := newTagKey(), newTagKey(); one == other {
		t.Error("two verifiers have one key")
	}
}

func TestAShortcutLiesInOneCacheLine(t *testing.T) {
	t.Parallel()
	if n := unsafe.Sizeof(shortcut{}); n != 64 {
		t.Errorf("it has %d bytes", n)
	}
}

// always is the state of a feed that always works.
var always = &feedState{good: math.MaxInt64}

// testEntry is an entry with one version.
func testEntry(id int) *entry {
	return &entry{record: &record.Record{KeyID: strconv.Itoa(id), Versions: []record.Version{{Number: 1}}}, role: &sharedRole{}}
}

// learn makes a token known as the first version of e.
func (s *shortcuts) learn(token string, e *entry, now tick) {
	s.add(s.key.of(token), e, &e.record.Versions[0], e.role.terms(record.StateActive, nil, nil), math.MaxInt64, now)
}

// knows reports whether a token is known. If so, it counts a use.
func (s *shortcuts) knows(token string, now tick) bool {
	under, _, _, _ := s.accept(token, &Check{}, always, now.start(), true)
	return under != nil
}

// TestShortcutsCountEachUseOnce accepts tokens while their shortcuts are replaced and
// removed, and while uses are collected. Each use must count once, for the version as which
// the token was accepted.
func TestShortcutsCountEachUseOnce(t *testing.T) {
	t.Parallel()
	const tokens, users, each = 12, 4, 40_000 // more tokens than the 8 places
	s := newShortcuts(1, math.MaxInt)
	var accepted [tokens]atomic.Uint64
	var using, others sync.WaitGroup
	var done atomic.Bool
	entries := [tokens]*entry{}
	for at := range entries { // so that there is something to accept from the beginning
		entries[at] = testEntry(at)
		s.learn("token "+strconv.Itoa(at), entries[at], 1)
	}
	others.Go(func() {
		for i := 0; !done.Load(); i++ {
			if at := i % tokens; entries[at] != nil {
				s.remove(entries[at])
				entries[at] = nil
			} else {
				entries[at] = testEntry(at)
				s.learn("token "+strconv.Itoa(at), entries[at], 1)
			}
		}
	})
	var collected [tokens]uint64
	collect := func() {
		for some := range s.collect() {
			for _, u := range some {
				id, _ := strconv.Atoi(u.record.KeyID)
				if collected[id] += u.count; u.version != &u.record.Versions[0] || u.last < 1 {
					t.Errorf("uses of another version, or at no time: %+v", u)
				}
			}
		}
	}
	others.Go(func() {
		for !done.Load() {
			collect()
		}
	})
	for range users {
		using.Go(func() {
			for i := range each {
				id := rand.IntN(tokens)
				under, key, version, _ := s.accept("token "+strconv.Itoa(id), &Check{}, always, tick(i%9+1).start(), true)
				if under == nil {
					continue
				}
				if key.KeyID != strconv.Itoa(id) || version != &key.Versions[0] {
					t.Errorf("token %d was accepted as key %s", id, key.KeyID)
					return
				}
				accepted[id].Add(1)
			}
		})
	}
	using.Wait()
	done.Store(true)
	others.Wait()
	collect()
	total := uint64(0)
	for id := range collected {
		if total += collected[id]; collected[id] != accepted[id].Load() {
			t.Errorf("token %d was accepted %d times, and counted %d times", id, accepted[id].Load(), collected[id])
		}
	}
	if total == 0 {
		t.Error("no token was accepted")
	}
}

// TestWhoCollectsUsesKnowsTheLast checks that the time of the last use is collected with
// the number of uses. Otherwise a report would make the version look unused, and drained.
func TestWhoCollectsUsesKnowsTheLast(t *testing.T) {
	t.Parallel()
	const uses = 100_000
	s := newShortcuts(1, math.MaxInt)
	s.learn("token", testEntry(1), 1)
	var using sync.WaitGroup
	using.Go(func() {
		for i := range uses {
			if !s.knows("token", tick(i+1)) {
				t.Error("the token is not known")
				return
			}
		}
	})
	for taken := uint64(0); taken < uses && !t.Failed(); {
		for some := range s.collect() {
			if taken += some[0].count; uint64(some[0].last) < taken {
				t.Fatalf("%d uses were collected, and the last is that of tick %d", taken, some[0].last)
			}
		}
	}
	using.Wait()
}

// TestATokenInUseKeepsItsShortcut checks that if there are more tokens than places, one
// that was not used lately loses its place.
func TestATokenInUseKeepsItsShortcut(t *testing.T) {
	t.Parallel()
	s := newShortcuts(1, math.MaxInt)
	for i := range group {
		s.learn(strconv.Itoa(i), testEntry(i), 1)
	}
	for i := range group {
		if i != 3 && !s.knows(strconv.Itoa(i), 20) {
			t.Errorf("token %d is not known", i)
		}
	}
	s.learn("another", testEntry(9), 5)
	if s.knows("another", 5) {
		t.Error("a token has taken the place of one in use")
	}
	s.learn("another", testEntry(9), 21)
	if !s.knows("another", 21) || s.knows("3", 21) {
		t.Error("the token that was not used lately has not made room")
	}
	for i := range group {
		if i != 3 && !s.knows(strconv.Itoa(i), 21) {
			t.Errorf("token %d, which is in use, has made room", i)
		}
	}
}

// TestAShortcutCountsUpToItsBound checks that a shortcut stops counting at its limit, and
// goes on once its uses were collected.
func TestAShortcutCountsUpToItsBound(t *testing.T) {
	t.Parallel()
	s := newShortcuts(1, 1)
	e := testEntry(1)
	s.learn("token", e, 1)
	s.all[e.shortcuts[0]].state.Add(full - 1)
	if !s.knows("token", 1) || s.knows("token", 1) {
		t.Error("it does not count up to its bound, or beyond")
	}
	s.learn("token", e, 2) // as a full verification does
	select {
	case <-s.crowded:
	default:
		t.Error("nobody is asked to collect")
	}
	if !s.knows("token", 3) {
		t.Error("it does not go on")
	}
	total := uint64(0)
	for some := range s.collect() {
		for _, u := range some {
			total += u.count
		}
	}
	if total != full+1 {
		t.Errorf("%d uses were collected, want %d", total, uint64(full+1))
	}
	s.remove(e)
	s.learn("token", e, 4)
	if s.knows("token", 4) {
		t.Error("an entry that was removed has a shortcut")
	}
}

// TestTheLastUseNeverGoesBack counts older uses beside newer ones. The time of the last use
// is reported, and with an earlier one a version could count as drained.
func TestTheLastUseNeverGoesBack(t *testing.T) {
	t.Parallel()
	const uses = 100_000
	var s shortcut
	var using sync.WaitGroup
	for first := range 4 {
		using.Go(func() {
			for i := first; i < uses; i += 4 {
				s.useAt(tick(i + 1))
				if last := tick(s.last.Load()); last < tick(i+1) {
					t.Errorf("the last use is that of tick %d after one at %d", last, i+1)
					return
				}
			}
		})
	}
	using.Wait()
	if last := s.last.Load(); last != uses {
		t.Errorf("the last use is that of tick %d, want %d", last, uses)
	}
}
