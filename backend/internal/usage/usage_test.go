// SPDX-License-Identifier: MPL-2.0

package usage_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

var start = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

const quiet = time.Hour

func at(d time.Duration) time.Time { return start.Add(d) }

// rolling is a key whose version 1 was superseded by version 2 at start.
func rolling(id string) *keyring.Key {
	return &keyring.Key{ID: id, Name: id, Versions: []keyring.Version{
		{Number: 1, State: keyring.StateRetiring, SupersededBy: 2, SupersededTime: start},
		{Number: 2, State: keyring.StateActive, ActivatedTime: start},
	}}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func drained(tracker *usage.Tracker, id string, now time.Time) keyring.DrainVerdict {
	return tracker.Drained(rolling(id), 1, quiet, now)
}

func wantDrained(t *testing.T, want bool, v keyring.DrainVerdict) {
	t.Helper()
	if v.Drained != want {
		t.Errorf("the verdict is %+v", v)
	}
}

func TestDrainedAfterAQuietPeriodWithEverySourceMoved(t *testing.T) {
	t.Parallel()
	s, tracker, b := opened(storetest.NewMemory(), at(-24*time.Hour))
	tracker.Record(at(-time.Minute), "k", 1, "c|never accepted", false)
	tracker.Record(at(-time.Minute), "k", 1, "c|eu", true)
	tracker.Record(at(10*time.Minute), "k", 1, "c|us", true)
	tracker.Record(at(20*time.Minute), "k", 2, "c|eu", true)
	v := drained(tracker, "k", at(time.Hour))
	if v.Drained || !v.Next.Equal(at(70*time.Minute)) {
		t.Errorf("inside the quiet period: %+v", v)
	}
	// Quiet, but one source was never seen on the new version.
	v = drained(tracker, "k", at(70*time.Minute))
	if v.Drained || v.Why != "not seen on a newer version yet: us" {
		t.Errorf("with a laggard: %+v", v)
	}
	// A source that was refused with the new version has not moved.
	tracker.Record(at(75*time.Minute), "k", 2, "c|us", false)
	wantDrained(t, false, drained(tracker, "k", at(80*time.Minute))) // with a laggard that was refused
	flush(t, b, at(80*time.Minute))
	wantLaggard(t, "after a start", newStore(usage.New(start), s), rolling("k"), at(80*time.Minute), "yet: us")
	tracker.Record(at(80*time.Minute), "k", 2, "c|us", true)
	wantDrained(t, true, drained(tracker, "k", at(80*time.Minute))) // with all moved
	// Any later use of the old version, even a refused one, starts the quiet period again.
	tracker.Record(at(90*time.Minute), "k", 1, "c|us", false)
	if v = drained(tracker, "k", at(95*time.Minute)); v.Drained || !v.Next.Equal(at(150*time.Minute)) {
		t.Errorf("used again: %+v", v)
	}
}

func TestLaggardsAreNamedByTheirLabelAlone(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	for _, source := range []string{usage.SourceName("entity-b", "zurich"), usage.SourceName("entity-a", "athens"), usage.SourceName("entity-c", "")} {
		tracker.Record(start, "k", 1, source, true)
	}
	// The same label from another caller is another source.
	tracker.Record(start, "k", 2, usage.SourceName("entity-x", "zurich"), true)
	v := drained(tracker, "k", at(2*time.Hour))
	if v.Drained || v.Why != "not seen on a newer version yet: athens, default, zurich" {
		t.Errorf("%+v", v)
	}
}

// TestTheNameOfACallerIsNotShownAsThatOfASource checks that a source is shown by its label,
// even if the name of its caller contains the separator, as it can without an entity. The
// caller is added only if two sources have the same label.
func TestTheNameOfACallerIsNotShownAsThatOfASource(t *testing.T) {
	t.Parallel()
	const caller = "display:jwt-auth0|ann"
	athens, zurich, unnamed := usage.SourceName(caller, "athens"), usage.SourceName(caller, "zurich"), usage.SourceName(caller, "")
	also := usage.SourceName("entity:9", "zurich")
	got := usage.DisplayNames(map[string]bool{athens: true, zurich: true, unnamed: true, also: true, usage.Other: true})
	want := map[string]string{
		athens: "athens", zurich: "zurich by " + verifiers.DisplayCaller(caller), unnamed: "default", also: "zurich by entity:9", usage.Other: usage.Other,
	}
	if !maps.Equal(got, want) {
		t.Errorf("sources are shown as %q, want %q", got, want)
	}
}

// TestLaggardsAreLookedAtLessAndLess checks that a version which waits for the same sources
// is looked at less and less often. Otherwise a key that waits for weeks would be written
// each minute.
func TestLaggardsAreLookedAtLessAndLess(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	tracker.Record(start, "k", 1, "c|eu", true)
	k := rolling("k")
	k.Versions[0].OverlapEnds = at(time.Hour)
	looks := 0
	for now := at(quiet); now.Before(at(30 * 24 * time.Hour)); looks++ {
		v := tracker.Drained(k, 1, quiet, now)
		if v.Drained || !v.Next.After(now) || v.Next.Sub(now) > time.Hour {
			t.Fatalf("at %s: %+v", now, v)
		}
		if late, waited := v.Next.Sub(now), now.Sub(at(time.Hour)); late > max(5*time.Minute, waited/8) {
			t.Fatalf("after %s the next look is %s away", waited, late)
		}
		now = v.Next
	}
	if looks > 800 {
		t.Errorf("%d looks in 30 days", looks)
	}
}

// TestARestartIsNoDrain checks that a version does not count as drained because a new
// process has not seen its uses.
func TestARestartIsNoDrain(t *testing.T) {
	t.Parallel()
	restarted := usage.New(at(10 * time.Hour))
	v := drained(restarted, "k", at(10*time.Hour+quiet-time.Second))
	if v.Drained || !v.Next.Equal(at(10*time.Hour+quiet)) {
		t.Errorf("inside the quiet period after a start: %+v", v)
	}
	wantDrained(t, true, drained(restarted, "k", at(10*time.Hour+quiet))) // a quiet period after a start
	// Even with a quiet period of 0, five minutes must pass after a start.
	for d, want := range map[time.Duration]bool{0: false, 4 * time.Minute: false, 5 * time.Minute: true} {
		if v := restarted.Drained(rolling("k"), 1, 0, at(10*time.Hour+d)); v.Drained != want {
			t.Errorf("%s after a start without a quiet period: %+v", d, v)
		}
	}
	if v := restarted.Drained(rolling("k"), 1, 5*time.Minute, at(10*time.Hour)); !strings.HasSuffix(v.Why, "5m0s (drain_quiet_period)") {
		t.Errorf("with a quiet period that is long enough: %+v", v)
	}
	// If the tracker has seen all uses, a quiet period of 0 needs no waiting.
	wantDrained(t, true, usage.New(at(-time.Second)).Drained(rolling("k"), 1, 0, at(time.Second))) // known all the time
}

// TestAnEvictionIsNoDrain checks that a key does not count as drained because memory had no
// room for it. 120,000 other keys push it out while it is in use.
func TestAnEvictionIsNoDrain(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	tracker.Record(at(30*time.Minute), "k", 1, "c|eu", true)
	for i := range 120_000 {
		tracker.Record(at(40*time.Minute), fmt.Sprintf("other-%d", i), 1, "c|eu", true)
	}
	if got := tracker.LastAccepted("k"); !got.IsZero() {
		t.Fatalf("the key was not evicted: %s", got)
	}
	wantDrained(t, false, drained(tracker, "k", at(89*time.Minute))) // an evicted key
	// Once the key is used again, its uses are known from its eviction on, not from the
	// start.
	tracker.Record(at(89*time.Minute), "k", 2, "c|eu", true)
	wantDrained(t, false, drained(tracker, "k", at(89*time.Minute))) // an evicted key that came back
	// A key that has stayed in memory need not wait because of the others.
	tracker.Record(at(41*time.Minute), "other-119999", 2, "c|eu", true)
	for i := range 120_000 {
		tracker.Record(at(90*time.Minute), fmt.Sprintf("more-%d", i), 1, "c|eu", true)
		if i%1000 == 0 {
			tracker.Record(at(90*time.Minute), "other-119999", 2, "c|eu", true)
		}
	}
	wantDrained(t, true, drained(tracker, "other-119999", at(100*time.Minute))) // a key that stayed
}

// TestADeletedKeyHoldsNobodyUp checks that deleted keys do not count as evicted ones, for
// which others would have to wait.
func TestADeletedKeyHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	for i := range 1000 {
		id := fmt.Sprintf("deleted-%d", i)
		tracker.Record(at(2*time.Hour), id, 1, "c|eu", true)
		tracker.Forget(id)
		tracker.Forget(id)
	}
	wantDrained(t, true, drained(tracker, "k", at(2*time.Hour)))
	if got := tracker.Version("deleted-7", 1); got.Count != 0 || !got.LastUsed.IsZero() {
		t.Errorf("a forgotten key is remembered: %+v", got)
	}
}

func TestSourcesAreCappedAndStillToldApart(t *testing.T) {
	t.Parallel()
	source := func(i int) string { return fmt.Sprintf("c|region-%03d", i) }
	s, tracker, b := opened(storetest.NewMemory(), at(-24*time.Hour))
	for i := range 101 {
		tracker.Record(start, "k", 1, source(i), i < 100) // a refused one need not move
	}
	if got := tracker.Version("k", 1); got.Count != 100 || len(got.Sources) != 33 || got.Sources[usage.Other].Count != 68 {
		t.Fatalf("the use is %+v", got)
	}
	// The sources move in another order: first those that are counted together.
	for i := 99; i > 0; i-- {
		if i == 60 {
			continue
		}
		tracker.Record(start, "k", 2, source(i), true)
	}
	v := drained(tracker, "k", at(2*time.Hour))
	if v.Drained || v.Why != "not seen on a newer version yet: region-000, 1 of the sources beyond the first 32" {
		t.Errorf("with two laggards: %+v", v)
	}
	tracker.Record(start, "k", 2, source(0), true)
	tracker.Record(start, "k", 2, source(60), true)
	wantDrained(t, true, drained(tracker, "k", at(2*time.Hour))) // with all moved
	// Only the process that has seen all of them can tell the stored ones apart.
	flush(t, b, start)
	k := rolling("k")
	k.Versions[0].CreatedTime, k.Versions[1].State = at(-time.Hour), keyring.StateRetiring
	wantDrained(t, true, b.Drained(t.Context(), k, 1, quiet, at(2*time.Hour)))
	wantLaggard(t, "after a start", newStore(usage.New(start), s), k, at(2*time.Hour), "sources beyond the first 32")
	// With more sources than can be told apart, the version does not count as drained.
	for i := range 1057 {
		tracker.Record(start, "k", 1, source(i), true)
		tracker.Record(start, "k", 2, source(i), true)
	}
	if v = drained(tracker, "k", at(2*time.Hour)); v.Drained || !strings.Contains(v.Why, "an unknown number of the sources beyond 1056") {
		t.Errorf("with too many sources: %+v", v)
	}
}

func TestOldVersionsOfAKeyAreForgotten(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	for n := 1; n <= 1000; n++ {
		tracker.Record(at(-time.Hour), "k", n, "c|eu", true)
	}
	known := 0
	for n := 1; n <= 1000; n++ {
		if tracker.Version("k", n).Count > 0 {
			known++
		}
	}
	if known != 128 || tracker.Version("k", 1000).Count != 1 {
		t.Errorf("%d versions are remembered", known)
	}
	// A part of the key was dropped, so its uses are known only from then on.
	wantDrained(t, false, drained(tracker, "k", at(-time.Minute)))
}

// TestARollbackCountsTheRestoredVersion checks that after a rollback, clients have moved
// once they use the restored version.
func TestARollbackCountsTheRestoredVersion(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	k := &keyring.Key{ID: "k", Versions: []keyring.Version{
		{Number: 1, State: keyring.StateActive},
		{Number: 2, State: keyring.StateRetiring, SupersededBy: 1, SupersededTime: start},
	}}
	tracker.Record(start, "k", 2, "c|eu", true)
	wantDrained(t, false, tracker.Drained(k, 2, quiet, at(2*time.Hour)))
	tracker.Record(start, "k", 1, "c|eu", true)
	wantDrained(t, true, tracker.Drained(k, 2, quiet, at(2*time.Hour)))
}

// TestManySourcesThatWentBackHaveNotMoved checks that after a rollback and another rotation, the uses
// of the version in between do not count: its sources have gone back since.
func TestManySourcesThatWentBackHaveNotMoved(t *testing.T) {
	t.Parallel()
	tracker := usage.New(at(-24 * time.Hour))
	k := &keyring.Key{ID: "k", Versions: []keyring.Version{
		{Number: 1, State: keyring.StateRetiring, CreatedTime: at(-9 * time.Hour), ActivatedTime: at(-time.Hour), SupersededBy: 3, SupersededTime: start},
		{Number: 2, State: keyring.StateRetiring, CreatedTime: at(-2 * time.Hour), ActivatedTime: at(-2 * time.Hour), SupersededBy: 1, SupersededTime: at(-time.Hour)},
		{Number: 3, State: keyring.StateActive, CreatedTime: start, ActivatedTime: start},
	}}
	use := func(when time.Duration, version, sources int) {
		for i := range sources {
			tracker.Record(at(when), "k", version, fmt.Sprintf("c|region-%03d", i), true)
		}
	}
	use(-90*time.Minute, 2, 40)
	use(-30*time.Minute, 1, 40)
	use(time.Minute, 3, 32)
	if v := tracker.Drained(k, 1, quiet, at(2*time.Hour)); v.Drained || v.Why != "not seen on a newer version yet: 8 of the sources beyond the first 32" {
		t.Errorf("with eight laggards: %+v", v)
	}
	use(time.Minute, 3, 40)
	wantDrained(t, true, tracker.Drained(k, 1, quiet, at(2*time.Hour))) // with all moved
}

func TestConcurrentUse(t *testing.T) {
	t.Parallel()
	tracker := usage.New(start)
	var all sync.WaitGroup
	for g := range 8 {
		all.Go(func() {
			for i := range 500 {
				id := fmt.Sprintf("k%d", i%7)
				tracker.Record(start, id, 1, fmt.Sprintf("c|%d", g), i%2 == 0)
				_ = drained(tracker, id, at(2*time.Hour))
				_ = tracker.Version(id, 1)
				if i%100 == 99 {
					tracker.Forget("k6")
				}
			}
		})
	}
	all.Wait()
	total := uint64(0)
	for i := range 6 {
		v := tracker.Version(fmt.Sprintf("k%d", i), 1)
		total += v.Count + v.Refused
	}
	if want := uint64(8 * (500 - 71)); total != want { // k6 was forgotten at times
		t.Errorf("counted %d, want %d", total, want)
	}
}
