// SPDX-License-Identifier: MPL-2.0

package anomaly

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

var start = time.Date(2026, time.March, 2, 0, 0, 0, 0, time.UTC)

func TestASingleWrongSecretIsNothing(t *testing.T) {
	t.Parallel()
	d := New(start)
	for day := range 60 {
		if f, ok := d.WrongSecret(start.Add(time.Duration(day)*8*time.Hour), "k"); ok {
			t.Fatalf("one wrong secret every 8 hours was reported: %+v", f)
		}
	}
}

func TestABurstOfWrongSecretsIsReportedOnceAndThenRarely(t *testing.T) {
	t.Parallel()
	d := New(start)
	var at []time.Duration
	for s := range 3 * 24 * 3600 {
		if f, ok := d.WrongSecret(start.Add(time.Duration(s)*time.Second), "k"); ok {
			at = append(at, time.Duration(s)*time.Second)
			if f.Kind != WrongSecretBurst || f.KeyID != "k" || !strings.Contains(f.Evidence, fmt.Sprint(s+1)) {
				t.Fatalf("finding %+v after %d", f, s+1)
			}
		}
	}
	if len(at) != 5 || at[0] > 15*time.Second {
		t.Fatalf("three days of attack were reported at %v; want within 15s, then after 6h, 12h, 24h, 24h", at)
	}
}

// TestNothingIsSilentAfterAWrongClock checks that the cool-down of a finding does not last until the
// wall clock gets there again, if it was two days ahead at the time of the finding. It also checks
// that a finding that was retracted is made again.
func TestNothingIsSilentAfterAWrongClock(t *testing.T) {
	t.Parallel()
	const ahead = 48 * time.Hour
	for name, find := range map[string]func(d *Detector, at time.Time) (f Finding, found bool){
		"ended version": func(d *Detector, at time.Time) (Finding, bool) {
			return d.EndedUse(at, "k", 1, "compromised", "eu", time.Hour)
		},
		"wrong secrets": func(d *Detector, at time.Time) (f Finding, found bool) {
			for range 2 * wrongBurst {
				if one, ok := d.WrongSecret(at, "k"); ok {
					f, found = one, true
				}
			}
			return f, found
		},
	} {
		for _, from := range []time.Duration{0, ahead} { // the process may have started while the clock was wrong
			d, got := New(start.Add(from)), ""
			for _, at := range []time.Duration{ahead, 0, time.Minute} {
				_, found := find(d, start.Add(at))
				got += fmt.Sprint(found, " ")
			}
			d.Retract(&Finding{KeyID: "k", Kind: EndedVersionUse, Version: 1, Source: "eu"})
			d.Retract(&Finding{KeyID: "k", Kind: WrongSecretBurst})
			_, again := find(d, start.Add(2*time.Minute))
			if got += fmt.Sprint(again); got != "true true false true" {
				t.Errorf("%s: found %s, want it before and after the clock was set back, and after it was retracted", name, got)
			}
		}
	}
}

func TestATrickleOfWrongSecretsIsReportedWithinADay(t *testing.T) {
	t.Parallel()
	d := New(start)
	for n := range 24 * 3 {
		at := time.Duration(n) * 20 * time.Minute
		if f, ok := d.WrongSecret(start.Add(at), "k"); ok {
			t.Logf("after %s: %s", at, f.Evidence)
			return
		}
	}
	t.Fatal("3 an hour for a day were not reported")
}

func TestWrongSecretsOfOneKeySayNothingOfAnother(t *testing.T) {
	t.Parallel()
	d := New(start)
	for n := range 9 * 500 {
		if f, ok := d.WrongSecret(start, fmt.Sprint("k", n%500)); ok {
			t.Fatalf("9 wrong secrets for each key were reported: %+v", f)
		}
	}
}

func TestEndedUse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state string
		ago   time.Duration
		want  bool
	}{
		{"compromised", 0, true},
		{"compromised", time.Hour, true},
		{"retired", 0, false},
		{"retired", endedGrace - 1, false},
		{"retired", endedGrace, true},
		{"revoked", time.Second, false},
		{"revoked", endedGrace, true},
		{"active", time.Hour, false},
		{"pending", time.Hour, false},
		{"retiring", time.Hour, false},
		{"", time.Hour, false},
	} {
		t.Run(c.state+" "+c.ago.String(), func(t *testing.T) {
			t.Parallel()
			f, ok := New(start).EndedUse(start, "k", 3, c.state, "s", c.ago)
			if ok != c.want {
				t.Fatalf("reported: %v, want %v", ok, c.want)
			}
			if ok && (f.Kind != EndedVersionUse || f.Version != 3 || f.Source != "s" || f.KeyID != "k") {
				t.Fatalf("finding %+v", f)
			}
		})
	}
}

func TestEndedUseIsReportedOncePerVersionAndSource(t *testing.T) {
	t.Parallel()
	d := New(start)
	report := func(at time.Duration, version int, state, source string) bool {
		_, ok := d.EndedUse(start.Add(at), "k", version, state, source, time.Hour)
		return ok
	}
	for i, step := range []struct {
		at      time.Duration
		version int
		state   string
		source  string
		want    bool
	}{
		{0, 1, "retired", "a", true},
		{1, 1, "retired", "a", false},
		{2, 1, "retired", "b", true},
		{3, 2, "retired", "a", true},
		{4, 1, "compromised", "a", true}, // another state is reported anew
		{5, 1, "compromised", "a", false},
		{24 * time.Hour, 1, "retired", "a", true},
		{48 * time.Hour, 1, "retired", "a", false}, // the pause between two reports has doubled
		{72 * time.Hour, 1, "retired", "a", true},
		{40 * 24 * time.Hour, 1, "retired", "a", true}, // after so long, it counts as a new cause
		{41 * 24 * time.Hour, 1, "retired", "a", true},
	} {
		if got := report(step.at, step.version, step.state, step.source); got != step.want {
			t.Fatalf("step %d %+v: reported %v", i, step, got)
		}
	}
}

func TestALeakTriedFromEverywhereIsNoStorm(t *testing.T) {
	t.Parallel()
	d := New(start)
	n := 0
	for i := range 10_000 {
		if _, ok := d.EndedUse(start.Add(time.Duration(i)*time.Second), "k", 1, "compromised", fmt.Sprint("s", i), time.Hour); ok {
			n++
		}
	}
	if n != maxSlots+1 {
		t.Fatalf("%d findings, want %d", n, maxSlots+1)
	}
	// After a long silence, there is room for other sources again.
	f, ok := d.EndedUse(start.Add(30*24*time.Hour), "k", 1, "compromised", "later", time.Hour)
	if !ok || strings.Contains(f.Evidence, "one by one") {
		t.Fatalf("after a month: %v %+v", ok, f)
	}
}

// TestALeakIsReportedBesideClientsLeftBehind checks that many clients that still send a retired version do not
// hide the first use of a leaked one.
func TestALeakIsReportedBesideClientsLeftBehind(t *testing.T) {
	t.Parallel()
	d := New(start)
	for i := range 2 * maxSlots {
		d.EndedUse(start, "k", 1, "retired", fmt.Sprint("s", i), time.Hour)
	}
	for _, want := range []bool{true, false} {
		if _, found := d.EndedUse(start.Add(time.Hour), "k", 2, "compromised", "s1", time.Hour); found != want {
			t.Errorf("the use of the leaked version is reported: %t, want %t", found, want)
		}
	}
}

func TestTheDetectorIsSafeForConcurrentUse(t *testing.T) {
	t.Parallel()
	d := newDetector(start, 2)
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			for i := range 2000 {
				now, key := start.Add(time.Duration(i)*time.Minute), fmt.Sprint((i*7+g)%150)
				d.WrongSecret(now, key)
				d.EndedUse(now, key, g, "retired", fmt.Sprint(i%20), time.Hour)
				d.Networks(now, key, withThief(now), time.Time{})
				switch i % 100 {
				case 1:
					d.Forget(key)
				case 2:
					d.Hour(now, key, flat(50, 100), 9000)
				case 3:
					d.Memory()
				}
			}
		})
	}
	wg.Wait()
}
