// SPDX-License-Identifier: MPL-2.0

package usage_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const week = 168 * time.Hour

// shelf is a storage that measures the pages written to it.
type shelf struct {
	logical.Storage
	// puts is how many pages were written, and largest how many bytes the largest one had.
	puts, largest int
}

func (s *shelf) Put(ctx context.Context, entry *logical.StorageEntry) error {
	if strings.HasPrefix(entry.Key, "usage/") {
		s.puts++
		s.largest = max(s.largest, len(entry.Value))
	}
	return s.Storage.Put(ctx, entry)
}

// pagesIn and notesIn return the folders in which a Store keeps its pages and its notes.
func pagesIn(s logical.Storage) store.Folder { return store.NewFolder(s, "usage/") }
func notesIn(s logical.Storage) store.Folder { return store.NewFolder(s, "firstuse/") }

// opened returns a process that starts at since and knows only what is stored.
func opened(storage logical.Storage, since time.Time) (*shelf, *usage.Tracker, *usage.Store) {
	s := &shelf{Storage: storage}
	tracker := usage.New(since)
	return s, tracker, newStore(tracker, s)
}

func newStore(tracker *usage.Tracker, s logical.Storage) *usage.Store {
	return usage.NewStore(tracker, pagesIn(s), notesIn(s), clock.NewManual(start), hclog.NewNullLogger())
}

func flush(t *testing.T, b *usage.Store, now time.Time) {
	t.Helper()
	must(t, b.Flush(t.Context(), now, week))
}

func count(t *testing.T, b *usage.Store, id string, now time.Time) uint64 {
	t.Helper()
	use, err := b.Read(t.Context(), id, now)
	must(t, err)
	return use[1].Count
}

// flushAll flushes until nothing is left, and returns how many flushes that took.
func flushAll(t *testing.T, b *usage.Store, s *shelf, now time.Time) (flushes int) {
	t.Helper()
	for !b.Idle() {
		s.puts = 0
		flush(t, b, now.Add(time.Duration(flushes)*time.Minute))
		if s.puts > 64 {
			t.Fatalf("flush %d wrote %d pages", flushes+1, s.puts)
		}
		if flushes++; flushes > 40 {
			t.Fatal("there is always something left")
		}
	}
	return flushes
}

// TestWritesAreBoundedAt100000ActiveKeys checks what the package comment says about 100,000
// keys, each used from two sources, and from two networks at each.
func TestWritesAreBoundedAt100000ActiveKeys(t *testing.T) {
	t.Parallel()
	const keys = 100_000
	memory := storetest.NewMemory()
	s, tracker, b := opened(memory, start)
	id := func(i int) string { return fmt.Sprintf("key%09d", i) }
	var networks [][]record.Network
	for i := range 250 {
		first, second := netip.AddrFrom4([4]byte{203, byte(i), 113, 1}), netip.AddrFrom4([4]byte{198, 51, byte(i), 1})
		networks = append(networks, []record.Network{record.NetworkOf(first), record.NetworkOf(second)})
	}
	use := func(now time.Time) {
		for i := range keys {
			for _, source := range []string{"entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|eu", "entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|us"} {
				tracker.Add(now, id(i), 1, source, usage.Counts{Accepted: 1, Networks: networks[i%len(networks)]})
			}
		}
	}
	use(start)
	first := flushAll(t, b, s, start)
	use(at(time.Hour))
	second := flushAll(t, b, s, at(time.Hour))
	pages := len(memory.Paths("usage/"))
	t.Logf("%d keys: %d pages, the largest of %d KiB; all stored after %d flushes the first time, %d later", keys, pages, s.largest>>10, first, second)
	if s.largest >= 368<<10 {
		t.Errorf("a page has %d bytes", s.largest)
	}
	if first > 10 || second > 5 {
		t.Errorf("%d and %d flushes", first, second)
	}
	for _, i := range []int{0, 1, 77_777, keys - 1} {
		if got := count(t, b, id(i), at(time.Hour)); got != 4 {
			t.Errorf("key %d was used %d times, want 4", i, got)
		}
	}
	restarted := newStore(usage.New(at(2*time.Hour)), s)
	if got := count(t, restarted, id(4711), at(2*time.Hour)); got != 4 {
		t.Errorf("after a restart a key was used %d times, want 4", got)
	}
}

func TestNothingToFlushCostsNothing(t *testing.T) {
	t.Parallel()
	counting := storetest.NewCounting(storetest.NewMemory())
	_, tracker, b := opened(counting, start)
	flush(t, b, start)
	if got := counting.Total(); got.All() != 0 {
		t.Errorf("a first flush with nothing to store: %s", got)
	}
	tracker.Record(start, "k", 1, "c|eu", true)
	flush(t, b, start)
	counting.Reset()
	flush(t, b, at(time.Minute))
	if got := counting.Total(); got.All() != 0 || !b.Idle() {
		t.Errorf("a second one: %s", got)
	}
	tracker.Record(at(time.Minute), "k", 1, "c|eu", true)
	flush(t, b, at(2*time.Minute))
	if got := counting.Total(); got.Get != 1 || got.Put != 1 || got.All() != 2 {
		t.Errorf("one key used: %s", got)
	}
}

// TestAFlushThatIsCutOffLosesOnlyWhatWasNotFlushed lets a flush that splits a page fail at
// each of its storage operations. The failed operation may have had its effect or not, and
// the process may go on or restart. Only a restart may lose uses that were not flushed, and
// they count twice only if the failed operation had its effect and the process goes on.
func TestAFlushThatIsCutOffLosesOnlyWhatWasNotFlushed(t *testing.T) {
	t.Parallel()
	const keys = 900
	id := func(i int) string { return fmt.Sprintf("key%09d", i) }
	// Long names make a page that is to be split out of few keys.
	source := func(n int) string { return fmt.Sprintf("caller|%s%d", strings.Repeat("s", 100), n) }
	filled := storetest.NewMemory()
	_, tracker, b := opened(filled, start)
	for i := range keys {
		tracker.Record(start, id(i), 1, source(1), true)
	}
	flush(t, b, start)
	if len(filled.Paths("usage/")) != 1 {
		t.Fatalf("there are %d pages beforehand", len(filled.Paths("usage/")))
	}
	for fault := range storetest.AtEach(slices.Concat(storetest.Failures, storetest.Crashes)...) {
		what, crash := fault.String(), fault.Rest
		memory := filled.Clone()
		faulty := storetest.NewFaulty(memory)
		s, tracker, b := opened(faulty, at(time.Hour))
		for i := range keys {
			tracker.Record(at(time.Hour), id(i), 1, source(2), true)
		}
		faulty.Inject(fault)
		err := b.Flush(t.Context(), at(time.Hour), week)
		hit := faulty.Failed() > 0
		faulty.Heal()
		if hit && !errors.Is(err, storetest.ErrInjected) {
			t.Fatalf("%s: the flush says %v", what, err)
		}
		if crash && hit {
			tracker = usage.New(at(2 * time.Hour))
			b = newStore(tracker, s)
		}
		least, most := uint64(2), uint64(2)
		if crash && hit {
			least = 1
		} else if fault.Applied && hit {
			most = 3
		}
		for round := range 2 {
			for i := range keys {
				if i%90 != 0 { // each costs the decoding of a page
					continue
				}
				if got := count(t, b, id(i), at(time.Hour)); got < least || got > most {
					t.Fatalf("%s, round %d: key %d was used %d times, want %d to %d", what, round, i, got, least, most)
				}
			}
			// Another flush and a restart must not change the counts.
			flushAll(t, b, s, at(time.Hour))
			b = newStore(usage.New(at(2*time.Hour)), s)
		}
		if s.largest >= 368<<10 {
			t.Fatalf("%s: a page has %d bytes", what, s.largest)
		}
		if !hit && (fault.At < 5 || len(memory.Paths("usage/")) < 2) {
			t.Fatalf("%d operations and %d pages: nothing was split", fault.At-1, len(memory.Paths("usage/")))
		}
	}
}

// TestPagesAgainstATwin counts random uses, flushes while storage fails at random, and
// compares the result with plain sums. If failed writes can have had their effect, the
// result may be higher.
func TestPagesAgainstATwin(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 1))
		faulty := storetest.NewFaulty(storetest.NewMemory())
		s, tracker, b := opened(faulty, start)
		twin, stale := map[string]uint64{}, map[string]uint64{}
		exact := seed%2 == 0
		wrong := func(got, want uint64) bool { return got < want || exact && got > want }
		now := start
		for range 60 {
			for range random.IntN(400) {
				id := fmt.Sprintf("key%09d", random.IntN(1200))
				n := uint64(random.IntN(3))
				tracker.Add(now, id, 1, "c|"+strings.Repeat("x", random.IntN(120)), usage.Counts{Accepted: n, Refused: 1, Stale: 1})
				twin[id] += n
				stale[id]++
			}
			if random.IntN(2) == 0 {
				faulty.Inject(storetest.Fault{At: 1 + random.IntN(12), Applied: !exact && random.IntN(2) == 0, Rest: random.IntN(2) == 0})
			}
			_ = b.Flush(t.Context(), now, week)
			faulty.Heal()
			now = now.Add(time.Minute)
		}
		sample := slices.Sorted(maps.Keys(twin))[:60] // each costs the decoding of a page
		for _, id := range sample {
			if got, want := count(t, b, id, now), twin[id]; wrong(got, want) {
				t.Fatalf("seed %d: %s was used %d times, want %d", seed, id, got, want)
			}
		}
		flushAll(t, b, s, now)
		b = newStore(usage.New(now), s)
		for _, id := range sample {
			if got, want := count(t, b, id, now), twin[id]; wrong(got, want) {
				t.Fatalf("seed %d, after a restart: %s was used %d times, want %d", seed, id, got, want)
			}
			use, err := b.Read(t.Context(), id, now)
			got := uint64(0)
			for _, s := range use[1].Sources {
				got += s.Stale
			}
			if err != nil || wrong(got, stale[id]) {
				t.Fatalf("seed %d, after a restart: %s was refused %d times, want %d, %v", seed, id, got, stale[id], err)
			}
		}
		if s.largest >= 368<<10 {
			t.Errorf("seed %d: a page has %d bytes", seed, s.largest)
		}
	}
}

func TestMinutesAndHours(t *testing.T) {
	t.Parallel()
	s, tracker, b := opened(storetest.NewMemory(), start)
	for m := range 200 {
		tracker.Record(at(time.Duration(m)*time.Minute), "k", 1, "c|eu", true)
		if m%50 == 0 {
			flush(t, b, at(time.Duration(m)*time.Minute))
		}
	}
	// A verifier reports uses of an earlier hour.
	tracker.Add(at(90*time.Minute), "k", 1, "c|eu", usage.Counts{Accepted: 5})
	now := at(199 * time.Minute)
	source := func() usage.Source {
		use, err := b.Read(t.Context(), "k", now)
		must(t, err)
		return use[1].Sources["c|eu"]
	}
	got := source()
	hour := func(h int) string { return fmt.Sprint(start.Unix()/3600 + int64(h)) }
	if len(got.Minutes) != 60 || got.Count != 205 || len(got.Hours) != 4 || got.Hours[hour(0)] != 60 || got.Hours[hour(1)] != 65 || got.Hours[hour(3)] != 20 {
		t.Errorf("%d minutes, count %d, hours %v", len(got.Minutes), got.Count, got.Hours)
	}
	if !got.LastUsed.Equal(now) {
		t.Errorf("last used %s", got.LastUsed)
	}
	// After the retention the hours are dropped and the totals stay, both when reading and
	// in storage.
	now = at(week + 2*time.Hour)
	if got := source(); len(got.Hours) != 2 || got.Count != 205 || len(got.Minutes) != 0 {
		t.Errorf("after a week: %d minutes, count %d, hours %v", len(got.Minutes), got.Count, got.Hours)
	}
	tracker.Record(now, "other", 1, "c|eu", true)
	flush(t, b, now)
	b = newStore(usage.New(now), s)
	if got := source(); len(got.Hours) != 2 || got.Count != 205 {
		t.Errorf("after a restart: count %d, hours %v", got.Count, got.Hours)
	}
}

// TestReportsFromThePastAreBoundedInMemory checks that a verifier which reports uses for
// 100,000 past hours fills neither memory nor the page.
func TestReportsFromThePastAreBoundedInMemory(t *testing.T) {
	t.Parallel()
	s, tracker, b := opened(storetest.NewMemory(), start)
	for h := range 100_000 {
		tracker.Add(start.Add(-time.Duration(h)*time.Hour), "k", 1, "c|eu", usage.Counts{Accepted: 1})
	}
	use, err := b.Read(t.Context(), "k", start)
	must(t, err)
	if src := use[1].Sources["c|eu"]; src.Count != 100_000 || len(src.Hours) > 31*24+1 || len(src.Minutes) > 60 {
		t.Errorf("count %d, %d hours, %d minutes", src.Count, len(src.Hours), len(src.Minutes))
	}
	flush(t, b, start)
	if s.largest > 32<<10 {
		t.Errorf("the page has %d bytes", s.largest)
	}
}

func TestADeletedKeyLeavesItsPage(t *testing.T) {
	t.Parallel()
	s, tracker, b := opened(storetest.NewMemory(), start)
	tracker.Record(start, "gone", 1, "c|eu", true)
	tracker.Record(start, "stays", 1, "c|eu", true)
	flush(t, b, start)
	b.Forget("gone")
	flush(t, b, start)
	b.Forget("unknown")
	flush(t, b, start)
	if !b.Idle() || s.puts != 2 {
		t.Errorf("after %d writes, idle: %t", s.puts, b.Idle())
	}
	page, err := pagesIn(s).GetRaw(t.Context(), "r")
	if err != nil || strings.Contains(string(page), "gone") || !strings.Contains(string(page), "stays") {
		t.Errorf("the page is %s, %v", page, err)
	}
}

// TestADamagedPageHoldsNothingElseUp checks that a flush still writes the other pages if
// one is damaged.
func TestADamagedPageHoldsNothingElseUp(t *testing.T) {
	t.Parallel()
	s, tracker, b := opened(storetest.NewMemory(), start)
	for i := range 10_000 {
		tracker.Record(start, fmt.Sprintf("key%09d", i), 1, "c|eu", true)
	}
	flushAll(t, b, s, start)
	pages, err := pagesIn(s).List(t.Context())
	if err != nil || len(pages) < 2 {
		t.Fatalf("pages %q, %v", pages, err)
	}
	must(t, pagesIn(s).PutRaw(t.Context(), pages[0], []byte(`{"schema":1,"keys":[`)))
	for i := range 10_000 {
		tracker.Record(at(time.Minute), fmt.Sprintf("key%09d", i), 1, "c|eu", true)
	}
	s.puts = 0
	if err := b.Flush(t.Context(), at(time.Minute), week); err == nil || s.puts < len(pages)-1 {
		t.Errorf("the flush wrote %d of %d pages and says %v", s.puts, len(pages), err)
	}
}

// TestAPageThatStorageDoesNotReadHoldsNothingElseUp checks that first uses are noted even
// if their page cannot be read, and that flushes go on with the other pages.
func TestAPageThatStorageDoesNotReadHoldsNothingElseUp(t *testing.T) {
	t.Parallel()
	memory := twoPages(t)
	faulty := storetest.NewFaulty(memory)
	s, tracker, b := opened(faulty, start)
	faulty.Inject(storetest.Fault{At: 1, Only: func(op storetest.Op) bool { return op.String() == "put usage/0" }})
	tracker.Record(start, "key0", 1, "c|eu", true)
	tracker.Record(start, "key2", 1, "c|eu", true)
	if err := b.Flush(t.Context(), start, week); err == nil || faulty.Failed() != 1 {
		t.Fatalf("%d writes of the page failed, and the flush says %v", faulty.Failed(), err)
	}
	faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return op.String() == "get usage/0" }})
	for i := range 100 {
		answer(t, tracker, b, start, fmt.Sprint("key", i), 1, "c|eu")
	}
	for range 3 {
		s.puts = 0
		tracker.Record(start, "key0", 1, "c|eu", true)
		tracker.Record(start, "key1", 1, "c|eu", true)
		if err := b.Flush(t.Context(), start, week); err == nil {
			t.Error("a flush that cannot read a page says nothing")
		}
	}
	faulty.Heal()
	page, err := memory.Get(t.Context(), "usage/1")
	must(t, err)
	if n := strings.Count(string(page.Value), `"key`); n < 20 {
		t.Errorf("the page that can be read has %d keys", n)
	}
	flushAll(t, b, s, start)
	if page, err = memory.Get(t.Context(), "usage/0"); err != nil || strings.Count(string(page.Value), `"key`) < 20 {
		t.Errorf("the other page has %.200s, %v", page.Value, err)
	}
}

// TestANoteThatIsWrittenLateHidesNoOther checks that no note is overwritten if storage
// carries out a write that it has reported as failed.
func TestANoteThatIsWrittenLateHidesNoOther(t *testing.T) {
	t.Parallel()
	faulty := storetest.NewFaulty(storetest.NewMemory())
	s, tracker, b := opened(faulty, start)
	faulty.Inject(storetest.Fault{At: 1, Late: true, Only: func(op storetest.Op) bool { return strings.HasPrefix(op.String(), "put firstuse/") }})
	if err := b.RetryFirstUses(t.Context(), tracker.Record(start, "k", 1, "c|us", true)); err == nil {
		t.Fatal("a write that fails is said to be done")
	}
	must(t, b.RetryFirstUses(t.Context(), tracker.Record(start, "k", 1, "c|eu", true)))
	must(t, faulty.Release())
	crashed := newStore(usage.New(at(time.Hour)), s)
	crashed.Recover(t.Context())
	wantLaggard(t, "after a crash", crashed, rolling("k"), at(100*time.Hour), "eu")
}

// TestNotesThatCouldNotBeWrittenAreBounded checks that a report which is repeated while
// storage fails does not leave more and more notes to delete.
func TestNotesThatCouldNotBeWrittenAreBounded(t *testing.T) {
	t.Parallel()
	counting := storetest.NewCounting(storetest.NewMemory())
	faulty := storetest.NewFaulty(counting)
	s, tracker, b := opened(faulty, start)
	first := tracker.Record(start, "k", 1, "c|us", true)
	faulty.Inject(storetest.Fault{At: 1, Rest: true, WritesOnly: true})
	for range 5000 {
		if err := b.RetryFirstUses(t.Context(), first); err == nil {
			t.Fatal("a write that fails is said to be done")
		}
	}
	faulty.Heal()
	flushAll(t, b, s, start)
	if n := counting.Total().Delete; n != 2048 {
		t.Errorf("%d notes that were not written are deleted", n)
	}
}

// TestManySourcesOfManyVersionsStayWithinARecord checks that a key cannot outgrow its record. A version
// has drained only if its sources have moved and were not dropped for that.
func TestManySourcesOfManyVersionsStayWithinARecord(t *testing.T) {
	t.Parallel()
	const newest = 100
	for _, moved := range []bool{false, true} {
		s, tracker, b := opened(storetest.NewMemory(), at(-time.Hour))
		for number := 1; number < newest || number == newest && moved; number++ {
			for n := range 32 {
				tracker.Record(start, "k", number, fmt.Sprintf("c|%s%d", strings.Repeat("s", 120), n), true)
			}
		}
		flush(t, b, start)
		later := at(24 * time.Hour)
		b = newStore(usage.New(later), s)
		b.Recover(t.Context())
		use, err := b.Read(t.Context(), "k", later)
		if err != nil || s.largest > 40<<10 || len(use) < 3 {
			t.Fatalf("the page has %d bytes and %d versions: %v", s.largest, len(use), err)
		}
		for number := 1; number < newest; number++ {
			k, kept := rolling("k"), use[number].Count > 0
			k.Versions[0].Number, k.Versions[1].Number = number, newest
			if v := b.Drained(t.Context(), k, number, quiet, later.Add(quiet)); v.Drained != (moved && kept) || strings.Contains(v.Why, "too many") == kept {
				t.Errorf("version %d, kept: %t, moved: %t: %+v", number, kept, moved, v)
			}
		}
	}
}

// TestTotalsOutliveHours checks that the search for anomalies gets the totals of four
// weeks, even if the hours of each source are kept for a shorter time.
func TestTotalsOutliveHours(t *testing.T) {
	t.Parallel()
	const hours = 700
	s, tracker, b := opened(storetest.NewMemory(), start)
	var before []uint64
	var count uint64
	b.Search = hourSearch(func(_ string, earlier []uint64, _ time.Time, last uint64) { before, count = earlier, last })
	for h := range hours {
		for n := range 32 {
			tracker.Add(at(time.Duration(h)*time.Hour), "k", 1, fmt.Sprint("c|", n), usage.Counts{Accepted: 1_000_000_000 + uint64(h)})
		}
	}
	for _, h := range []int{hours - 1, hours} {
		flush(t, b, at(time.Duration(h)*time.Hour))
		tracker.Record(at(time.Duration(h)*time.Hour), "k", 1, "c|0", false)
	}
	if s.largest > 40<<10 {
		t.Errorf("the page has %d bytes", s.largest)
	}
	if len(before) != 672 || count != 32*(1_000_000_000+hours-1) {
		t.Fatalf("%d hours before one of %d", len(before), count)
	}
	for i, n := range before {
		if want := 32 * (1_000_000_000 + uint64(hours-1-672+i)); n != want {
			t.Fatalf("hour %d of %d has %d, want %d", i, len(before), n, want)
		}
	}
	use, err := b.Read(t.Context(), "k", at(hours*time.Hour))
	if n := len(use[1].Sources["c|7"].Hours); err != nil || n == 0 || n > 168 {
		t.Errorf("%d hours of a source are left, %v", n, err)
	}
}
