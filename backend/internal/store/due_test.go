// SPDX-License-Identifier: MPL-2.0

package store_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

func TestFilingNeverChoosesThePresentMinuteOrAClosedOne(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.clock.Advance(90 * time.Second)
	for name, c := range map[string]struct {
		due  time.Time
		want int64
	}{
		"past":          {minutes(-500), minuteOf(minutes(2))},
		"now":           {w.clock.Now(), minuteOf(minutes(2))},
		"in a second":   {w.clock.Now().Add(time.Second), minuteOf(minutes(2))},
		"next minute":   {minutes(2), minuteOf(minutes(2))},
		"just after it": {minutes(2).Add(time.Millisecond), minuteOf(minutes(3))},
		"never":         {time.Time{}, 0},
	} {
		if k := w.create(strings.ReplaceAll(name, " ", "-"), c.due); k.DueMinute != c.want {
			t.Errorf("%s: filed at %d, want %d", name, k.DueMinute, c.want)
		}
	}
	// The clock is set back to before minutes that are closed.
	w.tick()
	w.clock.Advance(10 * time.Minute)
	w.tick()
	for _, jump := range []time.Duration{-2 * time.Hour, 119 * time.Minute} {
		w.clock.Jump(jump)
		k := w.create(jump.String(), w.clock.Now())
		w.counting.Reset()
		if k = w.commit(k, w.clock.Now()); k.DueMinute != minuteOf(minutes(12)) {
			t.Errorf("with the clock set back, filed at %d, want %d", k.DueMinute, minuteOf(minutes(12)))
		}
		w.expectCost("staying in the first open minute", storetest.Counts{Put: 1})
		w.expectTick()
	}
	w.clock.Advance(2 * time.Minute)
	w.expectTick("-2h0m0s", "1h59m0s")
	if k := w.key("1h59m0s"); w.store.IndexedAt(k.DueMinute, minutes(12)) || w.commit(k, minutes(12)).DueMinute != k.DueMinute+1 {
		t.Error("a key may stay in the minute that was just closed")
	}
}

func TestEachKeyComesUpOnceInItsMinute(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("b", minutes(61))
	w.create("a", minutes(61))
	k := w.create("moved", minutes(5))
	w.create("never", time.Time{})
	w.commit(k, minutes(61).Add(time.Second))
	for m := 1; m < 200; m++ {
		w.clock.Advance(time.Minute)
		switch m {
		case 61:
			w.expectTick("a", "b")
		case 62:
			w.expectTick("moved")
		default:
			w.expectTick()
		}
	}
	if left := append(w.memory.Paths("due/"), w.memory.Paths("dueh/")...); len(left) != 0 {
		t.Errorf("the index still holds %q", left)
	}
}

// TestChangesDoNotPutOffWhatIsDue changes a key several times after its minute has passed,
// but before a tick has closed it. The next tick must still find the key.
func TestChangesDoNotPutOffWhatIsDue(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	k := w.create("busy", minutes(5))
	w.clock.Advance(5*time.Minute + 10*time.Second)
	for range 3 {
		k = w.commit(k, minutes(5))
		w.clock.Advance(10 * time.Second)
	}
	w.expectTick("busy")
	w.clock.Advance(time.Minute)
	w.expectTick()
}

// TestIdleTicksCostNothing checks that a tick without due keys does not access storage,
// except for the entries of the hours.
func TestIdleTicksCostNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("soon", minutes(30))
	w.create("later", minutes(330))
	w.restart()
	w.clock.Advance(31 * time.Minute)
	w.expectTick("soon")
	for m := 32; m < 330; m++ {
		w.clock.Advance(time.Minute)
		w.counting.Reset()
		w.expectTick()
		// The marker of the first hour is deleted, and that of the sixth is read.
		w.expectCost(fmt.Sprint("minute ", m), map[int]storetest.Counts{60: {Delete: 1}, 300: {Get: 1}}[m])
	}
	w.clock.Advance(time.Minute)
	w.expectTick("later")
}

func TestRestartFindsEverything(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var want []string
	for i := range 50 {
		id := fmt.Sprintf("k%02d", i)
		w.create(id, minutes(1+i*7))
		want = append(want, id)
	}
	w.restart()
	w.clock.Advance(6 * time.Hour)
	w.counting.Reset()
	w.expectTick(want...)
	if got := w.counting.Under("dueh/"); got != (storetest.Counts{Get: 6, Delete: 6}) {
		t.Errorf("the markers cost %v", got)
	}
	w.restart()
	w.expectTick()
}

// TestRestartInsideATick checks that a new process finds what a tick had not finished.
func TestRestartInsideATick(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(1))
	w.create("b", minutes(2))
	w.clock.Advance(3 * time.Minute)
	due := w.dueMinutes()
	w.dueIn(due[0])
	if again := w.dueMinutes(); len(due) != 2 || !slices.Equal(again, due) {
		t.Errorf("DueMinutes = %v, and after a tick that broke off %v; want the same two", due, again)
	}
	w.restart()
	w.expectTick("a", "b")
}

// TestAFullMinuteSpills checks that a minute of the due index has at most 5,000 keys.
// Others go to the next minutes.
func TestAFullMinuteSpills(t *testing.T) {
	t.Parallel()
	const limit = 5000
	w := newWorld(t)
	first := minuteOf(minutes(10))
	old := w.create("old", minutes(10))
	for i := range limit - 1 {
		w.raw(fmt.Sprintf("due/%08d/%d", first, i), "")
	}
	w.restart()
	w.commit(old, time.Time{}) // leaves one place
	w.counting.Reset()
	last, spilled := w.create("last", minutes(10)), w.create("spilled", minutes(10))
	if lists := w.counting.Total().List; last.DueMinute != first || !slices.Equal(w.dueIn(first+1), []string{"spilled"}) || lists != 1 {
		t.Fatalf("filed at %d and %d with %d lists, want %d, the next, and one", last.DueMinute, spilled.DueMinute, lists, first)
	}
	w.counting.Reset()
	w.commit(spilled, minutes(10))
	w.expectCost("staying in the later minute", storetest.Counts{Put: 1})
	w.commit(last, time.Time{})
	if k := w.commit(spilled, minutes(10)); k.DueMinute != first {
		t.Errorf("filed at %d, though there is room at %d", k.DueMinute, first)
	}
}

// TestAMarkerPerHour checks that each hour with keys has one entry that says which of its
// minutes have any.
func TestAMarkerPerHour(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for i, m := range []int{1, 2, 59, 60, 120} {
		w.create(fmt.Sprint(i), minutes(m))
	}
	hour := start.Unix() / 3600
	want := []string{fmt.Sprintf("dueh/%06d", hour), fmt.Sprintf("dueh/%06d", hour+1), fmt.Sprintf("dueh/%06d", hour+2)}
	// The marker of an hour is removed once the hour is over and all its keys were handled.
	for m := range 61 {
		if got := w.memory.Paths("dueh/"); !slices.Equal(got, want[m/60:]) {
			t.Fatalf("in minute %d markers are %q, want %q", m, got, want[m/60:])
		}
		w.clock.Advance(time.Minute)
		w.tick()
	}
	w.clock.Advance(10 * time.Hour)
	due := w.dueMinutes()
	must(t, w.store.RemoveMarkers(t.Context()))
	if got := w.memory.Paths("dueh/"); !slices.Equal(got, want[2:]) || !slices.Equal(due, []int64{minuteOf(minutes(120))}) {
		t.Errorf("not worked off are the minutes %v, with the markers %q", due, got)
	}
	w.tick()
	if got := w.memory.Paths("dueh/"); len(got) != 0 {
		t.Errorf("markers are left: %q", got)
	}
	for closed, markers := range map[time.Duration]int{58 * time.Minute: 1, 59 * time.Minute: 0} {
		w := newWorld(t)
		w.create("a", minutes(1))
		w.clock.Advance(closed)
		w.tick()
		w.clock.Advance(2 * time.Minute)
		if err := w.store.RemoveMarkers(t.Context()); err != nil || len(w.memory.Paths("dueh/")) != markers {
			t.Errorf("with %s of the hour closed, want %d markers: %v", closed, markers, err)
		}
	}
}

func TestConcurrentFilingsIntoOneHourLoseNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var all sync.WaitGroup
	for i := range 48 {
		all.Go(func() {
			k := testKey(fmt.Sprintf("k%02d", i))
			if err := w.store.CommitKey(t.Context(), nil, k, minutes(60+i)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	w.restart()
	w.clock.Advance(3 * time.Hour)
	if got := w.tick(); len(got) != 48 {
		t.Errorf("%d of 48 keys came up", len(got))
	}
}

func TestADamagedMarkerMeansEveryMinute(t *testing.T) {
	t.Parallel()
	for _, damage := range []string{"", "{", "null", "0", `"secret"`, "1152921504606846976", "-1"} {
		w := newWorld(t)
		w.create("a", minutes(61))
		w.raw(w.memory.Paths("dueh/")[0], damage)
		w.restart()
		w.clock.Advance(62 * time.Minute)
		w.expectTick("a")
		w.clock.Advance(2 * time.Hour)
		w.expectTick()
		if got := w.memory.Paths("dueh/"); len(got) != 0 {
			t.Errorf("%q: the marker stays: %q", damage, got)
		}
	}
}

func TestMarkersWithOddNamesAreIgnored(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(1))
	for _, name := range []string{"dueh/x", "dueh/-5", "dueh/9/9", "dueh/99999999999999999999"} {
		w.raw(name, "1")
	}
	w.restart()
	w.clock.Advance(2 * time.Hour)
	w.expectTick("a")
}

// createSlowly begins to store the key "slow" for minute 59, and holds it before it writes
// its entry in the due index. goOn lets it finish.
func (w *world) createSlowly() (goOn func()) {
	g := newGate()
	w.faulty.Before(g.hold(storetest.Op{Kind: storetest.Put, Path: fmt.Sprintf("due/%08d/slow", minuteOf(minutes(59)))}))
	return w.upTo(g, func() error { return w.store.CommitKey(w.t.Context(), nil, testKey("slow"), minutes(59)) })
}

// TestAnEntryWrittenWhileItsMinuteIsClosed checks that an entry is found by the same tick
// or the next one, at whatever point of the tick it is written.
func TestAnEntryWrittenWhileItsMinuteIsClosed(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"before the list", "after the list", "after the minute is done", "after the hour is swept"} {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.create("other", minutes(59))
			goOn := w.createSlowly()
			land := func(here string) {
				if here == point {
					goOn()
				}
			}
			w.clock.Advance(60 * time.Minute)
			due := w.dueMinutes()
			land("before the list")
			found := w.dueIn(due[0])
			land("after the list")
			must(t, w.store.MinuteDone(t.Context(), due[0]))
			land("after the minute is done")
			must(t, w.store.RemoveMarkers(t.Context()))
			land("after the hour is swept")
			w.clock.Advance(time.Minute)
			found = append(found, w.tick()...)
			if !slices.Contains(found, "slow") {
				t.Errorf("the entry was not found: %q", found)
			}
			if k := w.key("slow"); k == nil || !slices.Equal(due, []int64{k.DueMinute}) {
				t.Errorf("due are the minutes %v, and stored is %+v", due, k)
			}
		})
	}
}

// TestConcurrentSweepsOfAMarker checks that the second of two sweeps does not delete a
// marker that was written between them.
func TestConcurrentSweepsOfAMarker(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(59))
	w.clock.Advance(30 * time.Minute)
	w.restart()
	goOn := w.createSlowly()
	w.clock.Advance(30 * time.Minute)
	w.expectTick("a") // and the marker is gone
	var sweeps sync.WaitGroup
	for range 4 {
		sweeps.Go(func() {
			if err := w.store.RemoveMarkers(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	goOn()
	sweeps.Wait()
	w.restart()
	w.clock.Advance(time.Minute)
	w.expectTick("slow")
}

// TestDueInLooksOnlyWhereSomethingIs checks that minutes without keys cost no access to
// storage.
func TestDueInLooksOnlyWhereSomethingIs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(5))
	w.counting.Reset()
	for _, m := range []int64{0, minuteOf(minutes(4)), minuteOf(minutes(6)), minuteOf(minutes(700))} {
		if ids, err := w.store.DueIn(t.Context(), m); err != nil || len(ids) != 0 {
			t.Errorf("DueIn(%d) = %v, %v", m, ids, err)
		}
	}
	w.expectCost("reading empty minutes", storetest.Counts{})
}

// TestSweepDoesNotCloseTheMinute checks that reading the open minute leaves its entries for
// the tick that closes it.
func TestSweepDoesNotCloseTheMinute(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", start)
	if ids, err := w.store.DueIn(t.Context(), w.store.NextMinute()); err != nil || !slices.Equal(ids, []string{"a"}) {
		t.Fatalf("DueIn = %q, %v", ids, err)
	}
	w.create("b", start)
	w.clock.Advance(time.Minute)
	w.expectTick("a", "b")
}

// TestLostFiling checks when a key counts as missing in the due index: its minute was
// handled, and it was not indexed again.
func TestLostFiling(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	k := w.create("a", minutes(10))
	lost := func() bool { return w.store.LostFromDueIndex(k.DueMinute) }
	w.clock.Advance(19 * time.Minute)
	if lost() {
		t.Error("lost, though the tick was only late")
	}
	w.dueIn(w.dueMinutes()[0])
	if lost() {
		t.Error("lost while it was worked on")
	}
	w.tick()
	if !lost() {
		t.Error("not lost, though its minute is done and the key not filed anew")
	}
	if w.store.LostFromDueIndex(0) || w.store.LostFromDueIndex(minuteOf(w.clock.Now())+5) {
		t.Error("what is not filed, or later, is lost")
	}
	for m := range 7 {
		if got := w.store.LostFromDueIndex(minuteOf(minutes(19))); got != (m > 5) {
			t.Errorf("%d minutes after the last tick, lost from its minute = %v", m, got)
		}
		w.clock.Advance(time.Minute)
	}
	w.clock.Advance(3 * time.Hour)
	w.tick()
	if !lost() {
		t.Error("not lost, though the hour's marker is gone")
	}
}

func TestFiledAt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	if !w.store.IndexedAt(0, time.Time{}) || w.store.IndexedAt(5, time.Time{}) || w.store.IndexedAt(0, minutes(5)) {
		t.Error("nothing due and not filed belong together, and only they")
	}
	if !w.store.IndexedAt(minuteOf(minutes(5)), minutes(5)) || w.store.IndexedAt(minuteOf(minutes(6)), minutes(5)) {
		t.Error("the minute must be that of the due time")
	}
}

func TestPostpone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	k := w.create("a", minutes(1))
	w.clock.Advance(2 * time.Minute)
	if _, err := w.store.Postpone(t.Context(), "a", k.DueMinute, minutes(30)); err != nil {
		t.Fatal(err)
	}
	w.expectTick()
	w.clock.Advance(28 * time.Minute)
	w.expectTick("a")
}

// TestEveryFailureOfFiling checks that a stored key always becomes due, whichever operation
// of its commit has failed.
func TestEveryFailureOfFiling(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(slices.Concat(storetest.Failures, storetest.Crashes)...) {
		w := newWorld(t)
		k := w.create("a", minutes(5))
		w.faulty.Inject(fault)
		err := w.store.CommitKey(t.Context(), k, k.Clone(), minutes(65))
		w.faulty.Heal()
		if fault.Rest {
			w.restart()
		} else if err != nil { // the process goes on
			w.commit(w.key("a"), minutes(65))
		}
		want := w.key("a").DueMinute
		w.clock.Advance(2 * time.Hour)
		if !slices.Contains(w.dueMinutes(), want) || !slices.Contains(w.dueIn(want), "a") {
			t.Errorf("%v: the key says minute %d and is not there", fault, want)
		}
	}
}

// TestFilingFollowsTheClockBack lets the clock jump forward, and back again after a tick.
// Keys must then be indexed for when they are due, and those that were indexed before are
// found.
func TestFilingFollowsTheClockBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("before", minutes(3*60))
	w.clock.Jump(365 * 24 * time.Hour)
	w.dueMinutes()
	ahead := w.create("ahead", w.clock.Now().Add(time.Hour))
	w.clock.Jump(-365 * 24 * time.Hour)
	k := w.create("after", minutes(60))
	if k.DueMinute != minuteOf(minutes(60)) {
		t.Errorf("a key due in an hour is filed %d minutes from now", k.DueMinute-minuteOf(w.clock.Now()))
	}
	w.tick()
	if k := w.create("later", minutes(61)); k.DueMinute != minuteOf(minutes(61)) {
		t.Errorf("after a tick it is filed %d minutes from now", k.DueMinute-minuteOf(w.clock.Now()))
	}
	w.clock.Advance(62 * time.Minute)
	w.expectTick("after", "later")
	w.clock.Advance(2 * time.Hour)
	w.expectTick("before")
	w.clock.Advance(time.Unix(ahead.DueMinute*60, 0).Sub(w.clock.Now()))
	w.expectTick("ahead")
}

// TestAKeyFiledForLongAfterItIsDueIsReported checks that loading a key notices that it was
// indexed for much later than it is due.
func TestAKeyFiledForLongAfterItIsDueIsReported(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const tomorrow = 24*60 + 1 // a day after the next minute
	w.create("far", minutes(tomorrow+1))
	w.create("near", minutes(tomorrow))
	w.open(func(o *store.Options) {
		o.Reindex = worker.NewQueue[string](worker.New("refile", hclog.NewNullLogger()), 9)
	})
	far := w.key("far")
	w.key("near")
	if n := len(w.store.Reindex.Items()); n != 1 {
		t.Fatalf("%d keys are to be filed again, want 1", n)
	}
	if id := <-w.store.Reindex.Items(); id != "far" {
		t.Errorf("%q is to be filed again", id)
	}
	if !w.store.IndexedTooLate(far.DueMinute, minutes(tomorrow-120)) || w.store.IndexedTooLate(far.DueMinute, minutes(tomorrow-119)) ||
		w.store.IndexedTooLate(far.DueMinute, time.Time{}) {
		t.Error("the key is misfiled if it is due more than two hours earlier, and only then")
	}
}

// TestACachedKeyIsCheckedForItsPlaceInTheIndex checks that a key which is indexed for much later
// than it is due is reported when it is next used, however it came into the cache. Going through
// all keys reports none.
func TestACachedKeyIsCheckedForItsPlaceInTheIndex(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	passing := func(w *world) {
		w.restart()
		for range 2 {
			for _, id := range []string{"far", "near"} {
				if k, err := w.store.KeyInPassing(w.t.Context(), id); err != nil || k == nil {
					w.t.Fatalf("key %q is %v: %v", id, k, err)
				}
			}
		}
	}
	for name, cached := range map[string]func(w *world){
		"listed after a restart": passing,
		"cached all the time":    func(*world) {},
		"the clock set back since": func(w *world) {
			w.clock.Jump(year)
			passing(w)
			w.key("far")
			w.tick()
			w.clock.Jump(-year)
			w.tick()
		},
	} {
		for how, use := range map[string]func(w *world, id string){
			"Key":       func(w *world, id string) { w.key(id) },
			"CachedKey": func(w *world, id string) { w.store.CachedKey(id) },
		} {
			t.Run(name+", "+how, func(t *testing.T) {
				t.Parallel()
				w := newWorld(t)
				w.create("near", minutes(60))
				w.clock.Jump(year)
				w.create("far", minutes(60)) // is due, and so indexed under the next minute
				w.clock.Jump(-year)
				w.tick()
				cached(w)
				const room = 1
				w.store.Reindex = worker.NewQueue[string](worker.New("refile", hclog.NewNullLogger()), room)
				reported := func() (ids []string) {
					for len(w.store.Reindex.Items()) > 0 {
						ids = append(ids, <-w.store.Reindex.Items())
					}
					return ids
				}
				if ids := reported(); len(ids) > 0 {
					t.Errorf("before it is used, %q are reported", ids)
				}
				w.store.Reindex.PutBack("another")
				use(w, "far") // the queue is full
				reported()
				w.counting.Reset()
				use(w, "near")
				use(w, "far")
				ids := reported()
				use(w, "far")
				if ids = append(ids, reported()...); !slices.Equal(ids, []string{"far"}) {
					t.Errorf("%q are reported, want far once", ids)
				}
				w.expectCost("that", storetest.Counts{})
			})
		}
	}
}
