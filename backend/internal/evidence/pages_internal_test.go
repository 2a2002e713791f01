// SPDX-License-Identifier: MPL-2.0

package evidence

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openPages returns the pages in s. Each of them is full after a few lines.
func openPages(t *testing.T, s logical.Storage) *pages {
	t.Helper()
	opened, err := store.Open(t.Context(), s, clock.NewManual(start), rand.Reader, true)
	must(t, err)
	p := newPages(opened, hclog.NewNullLogger(), 1000)
	return &p
}

func lineAt(minute, version int) Line {
	return Line{KeyID: "Key000000001", Name: "acme", Role: "r", Version: version, State: "retired", EndedTime: start.Add(time.Duration(minute) * time.Minute)}
}

// told returns the versions on the pages, in order.
func (p *pages) told(t *testing.T, c change) (all []int) {
	t.Helper()
	if _, err := p.read(t.Context(), "", c, func(l *Line) bool { all = append(all, l.Version); return true }); err != nil {
		t.Fatal(err)
	}
	return all
}

// TestPagesHoldWhatIsPut adds and removes lines at random, while storage operations fail or
// the process dies. A change that was interrupted must look as if it had not been made, and
// can be repeated.
func TestPagesHoldWhatIsPut(t *testing.T) {
	t.Parallel()
	for seed := range map[bool]uint64{false: 30, true: 6}[testing.Short()] {
		random := mathrand.New(mathrand.NewPCG(seed, 1))
		memory := storetest.NewMemory()
		faulty := storetest.NewFaulty(memory)
		p := openPages(t, faulty)
		want := map[string]int{}
		for step := range 60 {
			c := newChange()
			for range 1 + random.IntN(12) {
				l := lineAt(random.IntN(100), 1+random.IntN(3))
				if random.IntN(3) == 0 {
					c.add(nil, []string{l.Position()})
				} else {
					c.add([]Line{l}, nil)
				}
			}
			for position := range c.drop {
				delete(want, position)
			}
			for position, l := range c.put {
				want[position] = l.Version
			}
			var all []int
			for _, position := range slices.Sorted(maps.Keys(want)) {
				all = append(all, want[position])
			}
			faulty.Inject(storetest.Fault{At: random.IntN(9), Applied: random.IntN(2) == 0, Rest: random.IntN(2) == 0})
			err := p.apply(t.Context(), c)
			faulty.Heal()
			if err != nil && !errors.Is(err, storetest.ErrInjected) {
				t.Fatal(err)
			}
			if random.IntN(3) == 0 {
				p = openPages(t, faulty)
			}
			if got := p.told(t, c); !slices.Equal(got, all) {
				t.Fatalf("seed %d, step %d: after %v there is\n%v, want\n%v", seed, step, err, got, all)
			}
			if err != nil {
				must(t, p.apply(t.Context(), c))
			}
			if got := p.told(t, newChange()); !slices.Equal(got, all) {
				t.Fatalf("seed %d, step %d: stored is\n%v, want\n%v", seed, step, got, all)
			}
		}
		if n := len(memory.Paths("evidence/")); n < 8 {
			t.Fatalf("seed %d: %d lines stand on %d pages: nothing was divided", seed, len(want), n)
		}
	}
}

// filled returns pages with a line for each of so many minutes.
func filled(t *testing.T, s logical.Storage, minutes int) *pages {
	t.Helper()
	p := openPages(t, s)
	c := newChange()
	for i := range minutes {
		c.add([]Line{lineAt(i, i+1)}, nil)
	}
	must(t, p.apply(t.Context(), c))
	return p
}

func TestOldLinesAreRemovedAFewPagesAtATime(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	counting := storetest.NewCounting(memory)
	p := filled(t, counting, 2000)
	pages := len(memory.Paths("evidence/"))
	before := start.Add(1500 * time.Minute)
	for calls := 1; ; calls++ {
		counting.Reset()
		must(t, p.expire(t.Context(), before, time.Minute))
		if n := counting.Total().All(); n > maxRemoved+2 {
			t.Fatalf("one call takes %s", counting.Total())
		} else if n == 0 {
			if calls < pages*3/4/maxRemoved {
				t.Errorf("%d pages are removed in %d calls", pages, calls)
			}
			break
		}
	}
	if left := p.told(t, newChange()); len(left) != 500 || left[0] != 1501 {
		t.Errorf("%d lines are left, the first is %d", len(left), left[0])
	}
	for range 2 {
		must(t, p.expire(t.Context(), start.Add(24*365*time.Hour), 0))
	}
	if left := memory.Paths("evidence/"); len(left) > 0 {
		t.Errorf("in the end there is still %v", left)
	}
}

// TestAPageIsWrittenOnlyIfLinesGo has a page with two lines, of which the first is removed twice.
func TestAPageIsWrittenOnlyIfLinesGo(t *testing.T) {
	t.Parallel()
	counting := storetest.NewCounting(storetest.NewMemory())
	p := filled(t, counting, 2)
	expire := func(before, slack time.Duration, want storetest.Counts) {
		counting.Reset()
		if err := p.expire(t.Context(), start.Add(before), slack); err != nil || counting.Under("evidence/") != want {
			t.Errorf("before %s, with a slack of %s: %v, %v", before, slack, counting.Ops(), err)
		}
	}
	expire(time.Minute, 0, storetest.Counts{Get: 1, Put: 1})
	expire(2*time.Minute, time.Minute, storetest.Counts{})
	p = openPages(t, counting)
	expire(time.Minute, time.Minute, storetest.Counts{List: 1})
	expire(time.Minute, 0, storetest.Counts{Get: 1})
	first := lineAt(0, 1)
	must(t, p.apply(t.Context(), change{put: map[string]Line{first.Position(): first}, drop: map[string]bool{}}))
	expire(time.Minute, 0, storetest.Counts{Get: 1, Put: 1})
}

// TestADamagedPageLosesWhatItHasAndNothingElse checks that only the lines of a damaged page
// are lost. Others are read, and new ones are stored, even those that belong on that page.
func TestADamagedPageLosesWhatItHasAndNothingElse(t *testing.T) {
	t.Parallel()
	for _, damage := range []string{"{", `{"schema":99}`, `{"schema":1,"lines":7}`} {
		memory := storetest.NewMemory()
		filled(t, memory, 30)
		paths := memory.Paths("evidence/")
		for _, hit := range []string{paths[1], paths[len(paths)-1]} {
			must(t, memory.Put(t.Context(), &logical.StorageEntry{Key: hit, Value: []byte(damage)}))
		}
		p := openPages(t, memory)
		left := p.told(t, newChange())
		if damaged, err := p.read(t.Context(), "", newChange(), func(*Line) bool { return true }); damaged != 2 || len(left) == 0 || len(left) >= 30 {
			t.Fatalf("%d lines are left beside %d damaged pages, %v", len(left), damaged, err)
		}
		c := newChange()
		for i := range 40 {
			c.add([]Line{lineAt(i, 100+i)}, nil)
		}
		must(t, p.apply(t.Context(), c))
		now := openPages(t, memory).told(t, newChange())
		if want := len(left) + 40; len(now) != want {
			t.Errorf("of 40 new lines %d are there", len(now)-len(left))
		}
		for _, hit := range []string{paths[1], paths[len(paths)-1]} {
			if entry, err := memory.Get(t.Context(), hit); err != nil || entry == nil || string(entry.Value) != damage {
				t.Errorf("a page that cannot be read was changed: %v, %v", entry, err)
			}
		}
	}
}

// TestLinesWaitUntilTheyAreDue revokes and prunes versions, one in each commit, and looks how many
// keys still wait after a tick. No line is lost, whether it waits or not.
func TestLinesWaitUntilTheyAreDue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		keys, versions, waiting int
		wait                    time.Duration
		restarts                bool
	}{
		{1, maxWaiting + 2, 1, longestWait - 1, false},
		{1, 2, 0, 0, true},
		{manyLines, 1, 0, shortestWait, false},
	} {
		memory, now, logs := storetest.NewMemory(), clock.NewManual(start), &strings.Builder{}
		logger := hclog.New(&hclog.LoggerOptions{Output: logs})
		s, err := store.Open(t.Context(), memory, now, rand.Reader, true)
		must(t, err)
		uses := usage.NewStore(usage.New(start), store.NewFolder(memory, "usage/"), store.NewFolder(memory, "firstuse/"), now, logger)
		l := New(s, uses, now, logger)
		now.Advance(time.Hour)
		for i := range c.keys * c.versions {
			id, n := fmt.Sprint("key", i%c.keys), 1+i/c.keys
			history := []keyring.Event{
				{Version: n, Type: keyring.EventVersionCreated, Actor: "maker"},
				{Version: n, Type: keyring.EventVersionRetiring, Actor: "other"},
				{Version: n, Type: keyring.EventVersionRevoked, Actor: keyring.ActorPeriodic},
			}
			prev := &keyring.Key{ID: id, Name: id, Versions: []keyring.Version{{Number: n, State: keyring.StateActive}}, History: history}
			must(t, l.KeepEnded(t.Context(), prev, &keyring.Key{ID: id, Recorded: now.Now(), History: history}))
			if c.restarts {
				l = New(s, uses, now, logger)
			}
		}
		now.Advance(c.wait)
		must(t, l.Tick(t.Context()))
		found, err := l.Read(t.Context(), Query{Keys: map[string]bool{"key0": true}, Limit: 100})
		if w := l.waiting["key0"]; err != nil || !l.opened || len(found.Lines) != c.versions || len(l.waiting) != c.waiting || w != nil && len(w.Lines) != 2 {
			t.Fatalf("%+v: %d lines are found, and %d keys wait, %v", c, len(found.Lines), len(l.waiting), err)
		}
		if got := found.Lines[0]; got.State != "revoked" || got.CreatedBy != "maker" || got.EndedBy != keyring.ActorPeriodic || logs.Len() > 0 {
			t.Errorf("%+v: the line is %+v, and the log says %q", c, got, logs)
		}
	}
}

func TestPositionsAreInOrderOfTime(t *testing.T) {
	t.Parallel()
	var last string
	for _, l := range []Line{lineAt(0, 1), lineAt(0, 2), lineAt(0, 10), lineAt(1, 1), lineAt(600_000, 1)} {
		position := l.Position()
		if position <= last || !ValidPosition(position) || position < positionAt(l.EndedTime) || position >= positionAt(l.EndedTime.Add(time.Millisecond)) {
			t.Errorf("%s comes after %s", position, last)
		}
		last = position
	}
	for _, text := range []string{"", "x", last + "x", strings.Replace(last, "-", "/", 1), fmt.Sprint(start.UnixMilli())} {
		if ValidPosition(text) {
			t.Errorf("%q counts as a position", text)
		}
	}
}
