// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// drawer is a storage that has only pages.
type drawer map[string][]byte

func (d drawer) folder() store.Folder { return store.NewFolder(d, "") }

func (d drawer) Get(_ context.Context, name string) (*logical.StorageEntry, error) {
	data, ok := d[name]
	if !ok {
		return nil, nil
	}
	return &logical.StorageEntry{Key: name, Value: data}, nil
}

func (d drawer) Put(_ context.Context, entry *logical.StorageEntry) error {
	d[entry.Key] = slices.Clone(entry.Value)
	return nil
}

func (d drawer) Delete(_ context.Context, name string) error {
	delete(d, name)
	return nil
}

func (d drawer) List(context.Context, string) ([]string, error) {
	return slices.Collect(maps.Keys(d)), nil
}

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func drawered() (drawer, *Tracker, *Store) {
	d, tracker := drawer{}, New(noon)
	return d, tracker, NewStore(tracker, d.folder(), drawer{}.folder(), clock.NewManual(noon), hclog.NewNullLogger())
}

// recordsOf returns the records of the keys on a stored page.
func recordsOf(t *testing.T, stored []byte) map[string]json.RawMessage {
	t.Helper()
	var p struct {
		Keys map[string]json.RawMessage `json:"keys"`
	}
	must(t, json.Unmarshal(stored, &p))
	return p.Keys
}

// TestSourcesInMemoryAreThoseOfThePages checks that the sources in memory match the stored
// pages after any number of flushes, which add, shorten, remove and split.
func TestSourcesInMemoryAreThoseOfThePages(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 1))
	d, tracker, b := drawered()
	lost := 0
	for round := range 60 {
		for range random.IntN(100) {
			id := fmt.Sprint("key", random.IntN(300))
			for n := range random.IntN(40) {
				tracker.Record(noon, id, 1+random.IntN(1+random.IntN(100)), fmt.Sprint("c|", strings.Repeat("s", random.IntN(100)), n), random.IntN(3) > 0)
			}
		}
		for range random.IntN(3) {
			b.Forget(fmt.Sprint("key", random.IntN(1000)))
		}
		must(t, b.Flush(t.Context(), noon.Add(time.Duration(round)*time.Hour), 168*time.Hour))
		for name, data := range d {
			p, err := page.Decode(data)
			must(t, err)
			got := b.index.sources.get(name)
			if got == nil {
				t.Fatalf("round %d: there are no sources of page %s", round, name)
			}
			lost += len(got.dropped)
			if want := pageSourcesOf(tracker.seed, p, data); got.pageHash != want.pageHash || !slices.Equal(got.uses, want.uses) || !maps.Equal(got.dropped, want.dropped) {
				t.Fatalf("round %d: page %s has %d uses and lost %v; memory has %d and %v", round, name, len(want.uses), want.dropped, len(got.uses), got.dropped)
			}
		}
	}
	if len(d) < 4 || lost == 0 {
		t.Errorf("there are %d pages, and %d keys had to make room: that is blind", len(d), lost)
	}
}

// TestADamagedRecordHarmsNoOther checks that the other keys of a page are read and stored
// if one record is damaged. What is counted for the damaged one is stored once it is
// repaired. Its first uses even survive a crash.
func TestADamagedRecordHarmsNoOther(t *testing.T) {
	t.Parallel()
	d, notes, tracker := drawer{}, drawer{}, New(noon)
	b := NewStore(tracker, d.folder(), notes.folder(), clock.NewManual(noon), hclog.NewNullLogger())
	for _, id := range []string{"broken", "sound"} {
		tracker.Record(noon, id, 1, "c|eu", true)
	}
	must(t, b.Flush(t.Context(), noon, time.Hour))
	for _, id := range []string{"broken", "sound"} {
		if first := tracker.Record(noon, id, 1, "c|us", true); b.SaveFirstUses(t.Context(), first) != nil {
			t.Fatalf("a first use of the %s one cannot be stored", id)
		}
	}
	const whole, broken = `"broken":{"v":`, `"broken":{"v":7,"was":`
	d[page.Root] = []byte(strings.Replace(string(d[page.Root]), whole, broken, 1))
	for _, after := range []time.Duration{time.Minute, time.Hour} {
		tracker.Record(noon, "another", 1, "c|eu", true)
		if err := b.Flush(t.Context(), noon.Add(after), time.Hour); !errors.Is(err, page.ErrDamaged) {
			t.Errorf("the flush says %v", err)
		}
	}
	if stored := string(d[page.Root]); !strings.Contains(stored, broken) || strings.Count(stored, "c|us") != 1 {
		t.Errorf("it is stored as %s", stored)
	}
	if use, err := b.Read(t.Context(), "sound", noon); err != nil || use[1].Count != 2 {
		t.Errorf("the sound one was used %d times, %v", use[1].Count, err)
	}
	if _, err := b.Read(t.Context(), "broken", noon); !errors.Is(err, page.ErrDamaged) {
		t.Errorf("the broken one reads %v", err)
	}
	d[page.Root] = []byte(strings.Replace(string(d[page.Root]), broken, whole, 1))
	crashed := NewStore(New(noon), d.folder(), notes.folder(), clock.NewManual(noon), hclog.NewNullLogger())
	crashed.Recover(t.Context())
	for what, b := range map[string]*Store{"after a crash": crashed, "without": b} {
		if use, err := b.Read(t.Context(), "broken", noon); err != nil || use[1].Count != 2 {
			t.Errorf("%s, once repaired, it was used %d times, %v", what, use[1].Count, err)
		}
	}
	if err := b.Flush(t.Context(), noon.Add(2*time.Hour), time.Hour); err != nil || !b.Idle() {
		t.Errorf("the flush says %v", err)
	}
}

// TestHoursOfIdleKeysGo checks that the old hours of an idle key are removed by the first
// flush of its page in an hour. Other flushes leave its record as it is.
func TestHoursOfIdleKeysGo(t *testing.T) {
	t.Parallel()
	d, tracker, b := drawered()
	keyUse := func() string {
		t.Helper()
		return string(recordsOf(t, d[page.Root])["idle"])
	}
	tracker.Record(noon, "idle", 1, "c|eu", true)
	used := func(at time.Time) string {
		tracker.Record(at, "busy", 1, "c|eu", true)
		must(t, b.Flush(t.Context(), at, 2*time.Hour))
		return keyUse()
	}
	first := used(noon)
	if !strings.Contains(first, `"h"`) || used(noon.Add(90*time.Minute)) != first || used(noon.Add(2*time.Hour)) != first {
		t.Errorf("it was\n%s\nand is\n%s", first, keyUse())
	}
	if later := used(noon.Add(3 * time.Hour)); strings.Contains(later, `"h"`) || !strings.Contains(later, `"t"`) {
		t.Errorf("after the retention it is %s", later)
	}
	if later := used(noon.Add((page.KeepTotals + 2) * time.Hour)); strings.Contains(later, `"t"`) || !strings.Contains(later, `"c":1`) {
		t.Errorf("after four weeks it is %s", later)
	}
}

// TestReadsBesideFlushesMissNothing checks that a read during a flush misses no use, and
// counts none twice.
func TestReadsBesideFlushesMissNothing(t *testing.T) {
	t.Parallel()
	_, tracker, b := drawered()
	var added atomic.Uint64
	var writing sync.WaitGroup
	writing.Go(func() {
		for i := range 2000 {
			tracker.Record(noon, "k", 1, "c|eu", true)
			added.Add(1)
			if i%3 == 0 {
				if err := b.Flush(t.Context(), noon, time.Hour); err != nil {
					t.Error(err)
				}
			}
		}
	})
	for added.Load() < 2000 {
		least := added.Load()
		use, err := b.Read(t.Context(), "k", noon)
		if most := added.Load() + 1; err != nil || use[1].Count < least || use[1].Count > most {
			t.Fatalf("used %d to %d times, it reads %d, %v", least, most, use[1].Count, err)
		}
	}
	writing.Wait()
}

// TestSourcesInMemoryAreBoundedByWhatTheyTake checks that the cache of sources is limited by
// their size, not by their number.
func TestSourcesInMemoryAreBoundedByWhatTheyTake(t *testing.T) {
	t.Parallel()
	os := newSourcesCache(1000 * 128)
	for i := range 5000 {
		os.put(fmt.Sprint(i), &pageSources{})
	}
	if n := os.lru.Len(); n != 1000 || os.size != 1000*128 {
		t.Fatalf("there are %d small ones, of %d bytes", n, os.size)
	}
	for range 3 {
		os.put("4999", &pageSources{uses: make([]uint64, 7992), dropped: map[string]int{"k": 1}})
		os.addMissing("4999", &pageSources{})
	}
	if n := os.lru.Len(); n != 500 || os.size > 1000*128 || len(os.get("4999").uses) != 7992 {
		t.Errorf("beside a large one there are %d, of %d bytes", n, os.size)
	}
	os.put("larger", &pageSources{uses: make([]uint64, 80_000)})
	if os.lru.Len() != 1 || os.get("larger") == nil {
		t.Error("one that is too large is not kept")
	}
	os.remove("larger")
	os.put("x", &pageSources{})
	os.purge()
	if os.size != 0 {
		t.Errorf("none take %d bytes", os.size)
	}
}

func TestAPageCoversDroppedVersionsButNoRefusals(t *testing.T) {
	t.Parallel()
	o, seed := &pageSources{}, New(noon).seed
	o.add(seed, "whole", &page.Key{})
	o.add(seed, "k", &page.Key{Dropped: 1, Versions: map[int]map[string]*page.Source{2: {"": {Refused: 1}}}})
	if !o.covers(seed, &FirstUse{KeyID: "k", Version: 1}) || o.covers(seed, &FirstUse{KeyID: "k", Version: 2}) || len(o.dropped) != 1 {
		t.Errorf("the sources are %+v", o)
	}
}

// TestWhatIsToldIsNotedNoMore checks that a version is not reported as unrecorded again
// once the history of its key has its first use, even if no page has that use yet.
func TestWhatIsToldIsNotedNoMore(t *testing.T) {
	t.Parallel()
	_, tracker, b := drawered()
	use := func(version int, source string) {
		t.Helper()
		must(t, b.SaveFirstUses(t.Context(), tracker.Record(noon, "k", version, source, true)))
	}
	journaled := func(want ...int) {
		t.Helper()
		var got []int
		for _, f := range b.Unrecorded() {
			got = append(got, f.Version)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("versions %v are to be told, want %v", got, want)
		}
	}
	tracker.Record(noon, "k", 1, "c|eu", true)
	tracker.Record(noon, "k", 1, "c|us", false)
	for source, want := range map[string]time.Time{"c|eu": noon, "c|us": noon.Add(time.Hour)} {
		if first := tracker.FirstUse(noon.Add(time.Hour), "k", 1, source); !first.At.Equal(want) {
			t.Errorf("the first use is %+v, want it at %s", first, want)
		}
		if use(1, source); tracker.FirstUse(noon, "k", 1, source) != nil {
			t.Errorf("the first use from %s is to be stored again", source)
		}
	}
	journaled(1)
	b.MarkRecorded("k", 1)
	journaled()
	use(1, "c|ap")
	use(2, "c|eu")
	journaled(2)
}

func TestKeysMakeRoomByTheirWeightAndNumber(t *testing.T) {
	t.Parallel()
	const weight, keys = maxWeight / shardCount, maxKeys/shardCount + 1
	const own = 1 + 1 + 33 + 1 + 3 // a key, a version, 33 sources, 8 beyond them, 40 minutes
	for _, c := range []struct{ others, weight, left int }{{1, weight - own, 1}, {1, weight - own + 1, 0}, {keys, 1, keys - 1}} {
		tracker := New(noon)
		s := tracker.shard("k")
		for i := range c.others {
			s.keys.Add(fmt.Sprint(i), &keyUse{weight: c.weight})
			s.weight += c.weight
		}
		for i := range 40 {
			tracker.Record(noon, "k", 1, fmt.Sprint(i), true)
			tracker.Record(noon.Add(time.Duration(i)*time.Minute), "k", 1, "0", true)
		}
		if r, _ := s.keys.Peek("k"); s.keys.Len() != 1+c.left || s.weight != own+c.left*c.weight || 1+r.versions[1].weight() != own {
			t.Errorf("%+v: %d keys weigh %d", c, s.keys.Len(), s.weight)
		}
	}
}

// TestTheJournalAtItsLimits adds uses to a journal that has so many before. It looks whether a flush
// is asked for, whether the last entry stays open, and how many unrecorded uses a flush keeps.
func TestTheJournalAtItsLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		before, uses, kept int
		asked, open        bool
	}{
		{0, entryUses, entryUses, false, false},
		{0, maxEntryUses - entryUses + 1, maxEntryUses - entryUses + 1, false, true},
		{maxJournaled/2 - 1, 1, 1, true, true},
		{maxJournaled / 2, 1, 0, false, true},
		{maxJournaled, 1, 0, true, false},
	} {
		synctest.Test(t, func(t *testing.T) { // so that saveTime does not pass
			_, tracker, b := drawered()
			asked, uses := false, make([]*FirstUse, c.uses)
			b.count, b.keepUnrecorded, b.flushSoon = c.before, true, func() { asked = true }
			for i := range uses {
				uses[i] = tracker.Record(noon, fmt.Sprint(i), 1, "c|eu", true)
			}
			err := b.SaveFirstUses(t.Context(), uses...)
			open := b.openEntry != nil
			must(t, b.Flush(t.Context(), noon, time.Hour))
			if errors.Is(err, errFull) != (c.before == maxJournaled) || asked != c.asked || open != c.open || b.count != c.before+c.kept {
				t.Errorf("%+v: %v, asked: %t, open: %t, %d are left", c, err, asked, open, b.count)
			}
		})
	}
}

// TestAMonthOf100000KeysIsBounded checks what the package comment says about 100,000 keys
// that were used from two sources in each hour of a week, and of four weeks.
func TestAMonthOf100000KeysIsBounded(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: -short leaves out what encodes and decodes some hundred megabytes")
	}
	const keys = 100_000
	for _, hours := range []int64{168, page.KeepTotals} {
		d, tracker, b := drawered()
		now := noon.Unix() / 3600
		var used page.Series
		for h := now - hours; h < now; h++ {
			used.Add(h, 350, page.KeepHours)
		}
		add := page.Addition{Tally: page.Tally{Count: 350 * uint64(hours), Hours: used}, LastUsed: noon}
		one := page.New()
		one.Add("", page.Delta{1: {"entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|eu": add, "entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|us": add}}, page.OldestAt(noon, b.retention))
		stored, err := page.Encode(one)
		must(t, err)
		keyUse := recordsOf(t, stored)[""]
		ids := make([]string, keys)
		for i := range ids {
			ids[i] = fmt.Sprintf("key%09d", i)
		}
		// The pages are split as flushes would do it.
		var store func(name string, ids []string)
		store = func(name string, ids []string) {
			if len(ids)*(len(`"key000000000":,`)+len(keyUse)) > page.SplitSize {
				halves := map[string][]string{}
				for _, id := range ids {
					half := page.Bits(id)[:len(strings.TrimPrefix(name, page.Root))+1]
					halves[half] = append(halves[half], id)
				}
				for half, ids := range halves {
					store(half, ids)
				}
				return
			}
			text := []byte(`{"schema":2,"keys":{`)
			for i, id := range ids {
				if i > 0 {
					text = append(text, ',')
				}
				text = fmt.Appendf(text, `%q:%s`, id, keyUse)
			}
			d[name] = append(text, "}}"...)
		}
		store(page.Root, ids)
		for i := range keys {
			tracker.Record(noon, fmt.Sprintf("key%09d", i), 1, "entity:0f5c3e9a-7d10-4c1b-9f0e-1c2d3e4f5a6b|eu", true)
		}
		flushes := 0
		for ; !b.Idle(); flushes++ {
			must(t, b.Flush(t.Context(), noon, 168*time.Hour))
		}
		largest, sum := 0, 0
		for _, data := range d {
			largest, sum = max(largest, len(data)), sum+len(data)
		}
		t.Logf("%d hours of %d keys: %d pages, the largest of %d KiB, %d MiB together; what all of them count is stored after %d flushes; their sources take %d KiB",
			hours, keys, len(d), largest>>10, sum>>20, flushes, b.index.sources.size>>10)
		if largest >= 368<<10 || sum > 400<<20 || flushes != (len(d)+maxWrites-1)/maxWrites && flushes > 30 {
			t.Errorf("%d flushes, %d bytes, a page has %d", flushes, sum, largest)
		}
		use, err := b.Read(t.Context(), "key000077777", noon)
		if got := use[1].Count; err != nil || got != 700*uint64(hours)+1 {
			t.Errorf("a key was used %d times, %v", got, err)
		}
	}
}
