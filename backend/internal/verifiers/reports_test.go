// SPDX-License-Identifier: MPL-2.0

package verifiers_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

// at returns a time after the start.
func at(d time.Duration) time.Time { return start.Add(d) }

// from returns a start of the verifier whose ID has this stored form.
func from(id, boot string) verifiers.Run {
	return verifiers.Run{ID: verifiers.ParseID(id), Boot: boot}
}

func encode(t *testing.T, r *verifiers.Reports) []byte {
	t.Helper()
	data, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestAReportCountsOnceAndInAnyOrder(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	for i, c := range []struct {
		boot     string
		sequence uint64
		fresh    bool
	}{
		{"a", 1, true}, {"a", 1, false}, {"a", 3, true}, {"a", 2, true}, {"a", 3, false}, {"b", 1, true}, {"a", 2, false}, {"a", 4, true},
		{"b", 200, true}, {"b", 72, false}, {"b", 73, true}, {"b", 73, false}, {"b", 1 << 60, true}, {"b", 200, false},
	} {
		if got := r.Accept(from("v", c.boot), c.sequence, start, start, func() {}); got != c.fresh {
			t.Errorf("report %d, %s %d: fresh is %v", i, c.boot, c.sequence, got)
		}
		r = verifiers.NewReports(encode(t, r), start) // a restart loses nothing
	}
}

func TestUseIsKnownOnlyUpToAMissingReport(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	known := func(want, wantFrom time.Time) {
		t.Helper()
		if through, from, _ := r.Known(start, at(time.Hour)); !through.Equal(want) || !from.Equal(wantFrom) {
			t.Errorf("known through %s from %s, want %s from %s", through, from, want, wantFrom)
		}
	}
	known(at(time.Hour), time.Time{})
	r.Accept(from("v", "a"), 1, at(time.Minute), at(time.Minute), func() {})
	r.Accept(from("v", "a"), 3, at(3*time.Minute), at(3*time.Minute), func() {})
	known(at(time.Minute), time.Time{})
	r.Accept(from("v", "a"), 2, at(2*time.Minute), at(4*time.Minute), func() {})
	known(at(3*time.Minute), time.Time{})
	r.Accept(from("v", "a"), 5, at(5*time.Minute), at(5*time.Minute), func() {})
	r.Accept(from("v", "a"), 6, at(20*time.Minute), at(20*time.Minute), func() {}) // the fourth report is no longer waited for
	known(at(20*time.Minute), at(20*time.Minute))
	r.Accept(from("v", "b"), 1, at(30*time.Minute), at(30*time.Minute), func() {}) // uses that the former start has seen and not reported are lost
	known(at(30*time.Minute), at(30*time.Minute))
	r.Accept(from("silent", "a"), 1, time.Time{}, at(30*time.Minute), func() {})
	known(time.Time{}, at(30*time.Minute))
}

// TestWhatCannotBeCountedIsLost checks that use counts as unknown up to an entry that could
// not be counted, even if that report fills a gap for which later ones have waited.
func TestWhatCannotBeCountedIsLost(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	r.Accept(from("v", "a"), 1, at(time.Minute), at(time.Minute), func() {})
	r.Accept(from("v", "a"), 3, at(3*time.Minute), at(3*time.Minute), func() {})
	r.Lose(at(4 * time.Minute))
	r.Accept(from("v", "a"), 2, time.Time{}, at(4*time.Minute), func() {})
	r.Lose(at(-time.Hour))
	r.Accept(from("new", "a"), 1, at(4*time.Minute), at(4*time.Minute), func() {})
	data := encode(t, r)
	for _, r := range []*verifiers.Reports{r, verifiers.NewReports(data, at(5*time.Minute))} {
		if through, from, _ := r.Known(start, at(5*time.Minute)); !through.Equal(at(3*time.Minute)) || !from.Equal(at(4*time.Minute)) {
			t.Errorf("known through %s from %s, want %s from %s", through, from, at(3*time.Minute), at(4*time.Minute))
		}
	}
}

func TestReportsAreBounded(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	for i := range 1500 {
		for boot := range 4 {
			r.Accept(from(fmt.Sprintf("%s%d", strings.Repeat("v", 120), i), fmt.Sprintf("%s%d", strings.Repeat("b", 120), boot)), 1<<50, start, at(time.Duration(i)*time.Second), func() {})
		}
	}
	if data, err := r.Encode(); err != nil || len(data) > 448<<10 {
		t.Errorf("%d bytes, %v", len(data), err)
	}
}

// unknown reports whether the uses between since and now are not all known.
func unknown(r *verifiers.Reports, since, now time.Time) bool {
	through, _, _ := r.Known(since, now)
	return through.Before(now)
}

// TestAStartThatIsForgottenStillCounts checks that making room for others does not make versions
// look drained, and that incidents still learn until when the forgotten start may accept a key.
func TestAStartThatIsForgottenStillCounts(t *testing.T) {
	t.Parallel()
	for name, length := range map[string]int{"too many": 3, "too large": 400} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := verifiers.NewReports(nil, start)
			r.Heard(from("c|edge", "a"), 30*time.Minute, at(time.Minute))
			r.Accept(from("c|edge", "a"), 1, at(time.Minute), at(time.Minute), func() {})
			for i := range 1000 {
				r.Heard(from(fmt.Sprintf("c|%s%d", strings.Repeat("v", length), i), "b"), 10*time.Minute, at(2*time.Minute))
			}
			data := encode(t, r)
			for _, r := range []*verifiers.Reports{r, verifiers.NewReports(data, at(2*time.Minute))} {
				for _, v := range r.Verifiers(at(3 * time.Minute)) { // the others have reported
					if v.Name == "edge" {
						t.Fatal("it is still remembered")
					}
					r.Accept(v.Run, 1, at(3*time.Minute), at(3*time.Minute), func() {})
				}
				if through, _, why := r.Known(start, at(3*time.Minute)); through.After(at(time.Minute)) || !strings.Contains(why, "not remembered any more") {
					t.Errorf("of a version superseded before, use is known through %s: %q", through, why)
				}
				others := r.Others(at(3 * time.Minute))
				if len(others) != 1 || others[0].AcceptsUntil().Before(at(31*time.Minute)) {
					t.Errorf("what it may accept is told as %+v", others)
				}
				if over := r.Others(at(33 * time.Minute)); len(over) > 0 {
					t.Errorf("after its max_stale is over, there is %+v", over)
				}
				through, from, _ := r.Known(start, at(time.Hour))
				if !through.Equal(at(time.Hour)) || from.Before(at(31*time.Minute)) || from.After(at(40*time.Minute)) {
					t.Errorf("after its max_stale is over, use is known through %s from %s", through, from)
				}
			}
		})
	}
}

func TestReportsThatAreDamagedAreNotTakenForNone(t *testing.T) {
	t.Parallel()
	for name, data := range map[string]string{
		"no JSON": "{", "null": "null", "another type": `[1]`, "a verifier that is none": `{"schema":1,"verifiers":{"c|v": null}}`, "a boot that is none": `{"schema":1,"verifiers":{"c|v": {"boots": [null]}}}`,
		"a field of another type":          `{"schema":1,"verifiers":{"c|v": {"last_seen": 5}, "c|w": {"last_seen": "2030-01-01T12:00:00Z", "reported_through": "2030-01-01T13:00:00Z"}}}`,
		"the forgotten ones that are none": `{"schema":1,"verifiers":{"": null}}`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := verifiers.NewReports([]byte(data), at(time.Hour))
			for range 2 {
				if !unknown(r, at(59*time.Minute), at(time.Hour)) {
					t.Error("use before they were read counts as known")
				}
				if !unknown(r, at(61*time.Minute), at(2*time.Hour)) {
					t.Error("what a verifier that is not known may still accept counts as known")
				}
				if unknown(r, at(61*time.Minute), at(30*time.Hour)) {
					t.Error("use counts as unknown although no verifier of before can accept anything")
				}
				stored, err := r.Encode()
				if err != nil || stored == nil {
					t.Fatalf("there is nothing to store of it, %v", err)
				}
				r = verifiers.NewReports(stored, at(2*time.Hour)) // a restart does not change that
				r.Accept(from("c|other", "a"), 1, at(3*time.Hour), at(2*time.Hour), func() {})
			}
		})
	}
}

// TestWhatIsStillToComeIsNotReported checks that reports from a time that is still to come
// do not count after the clock was set back. The verifier has to report again.
func TestWhatIsStillToComeIsNotReported(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	r.Accept(from("c|edge", "a"), 1, at(time.Hour), at(time.Hour), func() {})
	stored := encode(t, r)
	for what, r := range map[string]*verifiers.Reports{"the same process": r, "after a start": verifiers.NewReports(stored, at(10*time.Minute))} {
		if through, _, why := r.Known(start, at(20*time.Minute)); !through.IsZero() || !strings.Contains(why, "clock went back") {
			t.Errorf("%s: once the clock went back, use is known through %s: %q", what, through, why)
		}
		r.Accept(from("c|edge", "a"), 2, at(25*time.Minute), at(20*time.Minute), func() {})
		if through, _, why := r.Known(start, at(30*time.Minute)); !through.Equal(at(20 * time.Minute)) {
			t.Errorf("%s: after a report that is ahead of the clock, use is known through %s: %q", what, through, why)
		}
		r.Accept(from("c|edge", "a"), 4, at(25*time.Minute), at(25*time.Minute), func() {})
		if through, _, why := r.Known(start, at(30*time.Minute)); !through.Equal(at(20 * time.Minute)) {
			t.Errorf("%s: with a report missing, use is known through %s: %q", what, through, why)
		}
		r.Accept(from("c|edge", "a"), 3, at(24*time.Minute), at(25*time.Minute), func() {})
		if through, _, why := r.Known(start, at(25*time.Minute)); !through.Equal(at(25 * time.Minute)) {
			t.Errorf("%s: after the reports, use is known through %s: %q", what, through, why)
		}
	}
}

func TestAVerifierThatIsHeardDelaysDrainedUntilItReports(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	edge := from("c|edge", "a")
	r.Heard(edge, 10*time.Minute, at(time.Minute))
	if _, _, why := r.Known(start, at(2*time.Minute)); !unknown(r, start, at(2*time.Minute)) || why != "verifier edge has not reported" {
		t.Errorf("what it saw counts as known: %q", why)
	}
	if unknown(r, at(12*time.Minute), at(12*time.Minute)) {
		t.Error("it has a say in what was superseded after it could accept anything")
	}
	r.Accept(edge, 1, at(2*time.Minute), at(2*time.Minute), func() {})
	if unknown(r, start, at(2*time.Minute)) {
		t.Error("it has reported")
	}
	// A poll that does not name its start changes nothing.
	if got, fresh := r.Heard(from("c|edge", ""), 10*time.Minute, at(5*time.Minute)); got != edge || fresh {
		t.Errorf("it belongs to %+v, new %v", got, fresh)
	}
	want := verifiers.Verifier{Run: edge, LastSeen: at(5 * time.Minute), HeardUntil: at(5 * time.Minute), ReportedThrough: at(2 * time.Minute),
		MaxStale: 10 * time.Minute}
	if got := r.Verifiers(at(5 * time.Minute)); len(got) != 1 || got[0] != want {
		t.Errorf("known are %+v", got)
	}
}

// TestAPollWithoutABootIsNotThatOfAnEndedStart checks that a program that uses the name of a verifier
// that has signed off counts as another one.
func TestAPollWithoutABootIsNotThatOfAnEndedStart(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	r.Heard(from("c|edge", "a"), 10*time.Minute, start)
	r.SignOff(from("c|edge", "a"))
	at, fresh := r.Heard(from("c|edge", ""), 10*time.Minute, start)
	if !fresh || at.Boot != "" || len(r.Verifiers(start)) != 1 {
		t.Errorf("it belongs to %+v, new %v; known are %+v", at, fresh, r.Verifiers(start))
	}
	reports := from("c|edge", "b") // a report has a boot, and is from the same program
	r.Accept(reports, 1, start, start, func() {})
	if all := r.Verifiers(start); len(all) != 1 || all[0].Run != reports {
		t.Errorf("after a report, known are %+v", all)
	}
}

// TestAStartCountsUntilItSignsOffOrItsTimeIsOver checks two processes with one name and one login.
// Each counts by itself: for versions that must drain, and for incidents.
func TestAStartCountsUntilItSignsOffOrItsTimeIsOver(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		end func(r *verifiers.Reports, at verifiers.Run)
		// until is until when the start may accept keys, and from since when use is known. After
		// the restart of the plugin, the start may have been heard from until then.
		until, from time.Duration
		// silent is set if the verifier does not say its max_stale.
		silent bool
	}{
		"it signs off": {end: func(r *verifiers.Reports, at verifiers.Run) { r.SignOff(at) }},
		"it is killed": {end: func(*verifiers.Reports, verifiers.Run) {}, until: 15 * time.Minute, from: 15 * time.Minute},
		"it is killed, and had not said its max_stale": {end: func(*verifiers.Reports, verifiers.Run) {}, until: 15 * time.Minute, from: 15 * time.Minute, silent: true},
		"it has lost some uses":                        {end: func(r *verifiers.Reports, former verifiers.Run) { r.Replace(former, at(2*time.Minute)) }, from: 2 * time.Minute},
		"it signs off too early":                       {end: func(r *verifiers.Reports, at verifiers.Run) { r.SignOff(at); r.Heard(at, 10*time.Minute, start) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := verifiers.NewReports(nil, start)
			ends, lives := from("c|edge", "1"), from("c|edge", "2")
			stale := 10 * time.Minute
			if tc.silent {
				stale = 0
			}
			for _, at := range []verifiers.Run{ends, lives} {
				if _, fresh := r.Heard(at, stale, start); !fresh {
					t.Errorf("%v is not new", at)
				}
			}
			report := func(r *verifiers.Reports, who verifiers.Run, minute int) {
				r.Heard(who, stale, at(time.Duration(minute)*time.Minute))
				r.Accept(who, uint64(minute), at(time.Duration(minute)*time.Minute), at(time.Duration(minute)*time.Minute), func() {})
			}
			report(r, ends, 1)
			report(r, ends, 2)
			tc.end(r, ends)
			for minute := 1; minute <= 20; minute++ {
				report(r, lives, minute)
				now := at(time.Duration(minute) * time.Minute)
				waits := minute > 2 && now.Before(at(tc.until))
				if got := unknown(r, start, now); minute > 2 && got != waits {
					t.Errorf("after %d minutes, use is unknown: %v", minute, got)
				}
				if got := len(r.Verifiers(now)) == 2; minute > 2 && got != waits {
					t.Errorf("after %d minutes, the verifiers are %+v", minute, r.Verifiers(now))
				}
				if minute == 5 { // a restart of the plugin changes nothing
					r = verifiers.NewReports(encode(t, r), now)
				}
			}
			if _, from, _ := r.Known(start, at(20*time.Minute)); tc.from == 0 && !from.IsZero() || tc.from > 0 && !from.Equal(at(tc.from)) {
				t.Errorf("use is known from %s, want %s", from, at(tc.from))
			}
		})
	}
}

// TestAThousandVerifiersAreRemembered checks that there is room for a thousand verifiers with the
// longest names, and for a thousand processes with one name, also after a restart.
func TestAThousandVerifiersAreRemembered(t *testing.T) {
	t.Parallel()
	const uuid = "01234567-89ab-cdef-0123-456789abcdef"
	long := func(i int) string { return fmt.Sprintf("entity:%s|%s%04d", uuid, strings.Repeat("v", 124), i) }
	for what, which := range map[string]func(i int) verifiers.Run{
		"names": func(i int) verifiers.Run { return from(long(i), uuid[1:]) },
		"boots": func(i int) verifiers.Run { return from(long(0), fmt.Sprint(uuid[4:], i)) },
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			r := verifiers.NewReports(nil, start)
			now := at(time.Minute + 123456789)
			for i := range 1000 {
				r.Heard(which(i), 10*time.Minute, now)
				for sequence := range 5 {
					r.Accept(which(i), uint64(sequence+1), now, now, func() {})
				}
			}
			data, err := r.Encode()
			if err != nil || len(data) > 448<<10 {
				t.Errorf("%d bytes, %v", len(data), err)
			}
			for _, r := range []*verifiers.Reports{r, verifiers.NewReports(data, now)} {
				if n := len(r.Verifiers(now)); n != 1000 {
					t.Fatalf("%d of 1000 are remembered", n)
				}
				for i := range 1000 {
					if r.Accept(which(i), 4, now, now, func() {}) {
						t.Fatal("a report that is sent again counts twice")
					}
					if !r.Accept(which(i), 6, at(time.Hour), at(time.Hour), func() {}) {
						t.Fatal("a new report does not count")
					}
				}
				if through, from, why := r.Known(start, at(time.Hour)); !through.Equal(at(time.Hour)) || !from.IsZero() {
					t.Errorf("use is known through %s, from %s: %s", through, from, why)
				}
			}
		})
	}
}

// TestNoCallerMakesItForgetTheVerifiersOfOthers checks that a caller that uses many names
// does not make the engine drop the verifiers of others.
func TestNoCallerMakesItForgetTheVerifiersOfOthers(t *testing.T) {
	t.Parallel()
	for what, length := range map[string]int{"too many": 10, "too large": 600} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			r := verifiers.NewReports(nil, start)
			r.Accept(from("a|edge", "a"), 1, at(time.Minute), at(time.Minute), func() {})
			r.Accept(from("b|edge", "a"), 1, at(time.Minute), at(time.Minute), func() {})
			for i := range 3000 {
				r.Heard(from(fmt.Sprintf("stranger|%s%d", strings.Repeat("v", length), i), "b"), 0, at(2*time.Minute))
			}
			encode(t, r)
			for _, name := range []string{"a|edge", "b|edge"} {
				if r.Accept(from(name, "a"), 1, at(time.Minute), at(time.Minute), func() {}) {
					t.Errorf("%s is forgotten", name)
				}
			}
		})
	}
}

// TestWhoAsksWithoutANameDelaysDrainedForAWhile checks that versions wait 10 minutes for a
// verifier without a name. It cannot report, and accepts what it was told for that long.
func TestWhoAsksWithoutANameDelaysDrainedForAWhile(t *testing.T) {
	t.Parallel()
	for what, ask := range map[string]func(r *verifiers.Reports, now time.Time){
		"follows":  func(r *verifiers.Reports, now time.Time) { r.HeardUnnamed("token:accessor", now) },
		"looks up": func(r *verifiers.Reports, now time.Time) { r.LookedUp("token:accessor", now) },
		"looks up, long after its verifier": func(r *verifiers.Reports, now time.Time) {
			r.Heard(from("token:accessor|edge", "a"), time.Second, at(-time.Minute))
			r.LookedUp("token:accessor", now)
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			r := verifiers.NewReports(nil, start)
			ask(r, at(20*time.Minute))
			data, err := r.Encode()
			if err != nil || data == nil {
				t.Fatalf("there is nothing to store of it, %v", err)
			}
			crashed := verifiers.NewReports(data, at(21*time.Minute))
			for _, r := range []*verifiers.Reports{r, crashed} {
				if _, _, why := r.Known(start, at(29*time.Minute)); !unknown(r, start, at(29*time.Minute)) || strings.Contains(why, "accessor") || !strings.Contains(why, "without the name") {
					t.Errorf("what it accepts counts as known: %q", why)
				}
				if through, from, why := r.Known(start, at(31*time.Minute)); r != crashed && (!through.Equal(at(31*time.Minute)) || !from.Equal(at(30*time.Minute))) {
					t.Errorf("once its cache is over, use is known through %s, from %s: %s", through, from, why)
				}
				if _, from, _ := r.Known(at(40*time.Minute), at(50*time.Minute)); !from.Before(at(40 * time.Minute)) {
					t.Error("it has a say in what was superseded after its cache was over")
				}
			}
		})
	}
}

// TestHearingOfAVerifierIsStoredNowAndThen checks that polls of a verifier are stored
// rarely, but often enough that after a crash it is still known that the verifier was
// active after a rotation.
func TestHearingOfAVerifierIsStoredNowAndThen(t *testing.T) {
	t.Parallel()
	r := verifiers.NewReports(nil, start)
	var stored []byte
	writes := 0
	for second := range 3600 {
		now := at(time.Duration(second) * time.Second)
		r.Heard(from("c|edge", "a"), 0, now)
		if second%60 != 59 {
			continue
		}
		data := encode(t, r)
		if data != nil {
			writes++
			stored = data
		}
		again := verifiers.NewReports(stored, now.Add(time.Minute))
		if superseded := now.Add(-time.Second); !unknown(again, superseded, now.Add(time.Minute)) {
			t.Fatalf("after a crash at %s a version that was superseded at %s counts as unused", now, superseded)
		}
	}
	if writes > 4 {
		t.Errorf("an hour of polls was stored %d times", writes)
	}
	if again := verifiers.NewReports(stored, at(48*time.Hour)); unknown(again, at(2*time.Hour), at(48*time.Hour)) {
		t.Error("a restart makes it heard from again")
	}
}

func BenchmarkHeard(b *testing.B) {
	r := verifiers.NewReports(nil, start)
	r.Heard(from("c|edge", "a"), 0, start)
	b.ReportAllocs()
	for b.Loop() {
		r.Heard(from("c|edge", "a"), 0, start)
	}
}

func BenchmarkLookedUp(b *testing.B) {
	r := verifiers.NewReports(nil, start)
	r.Heard(from("c|edge", "a"), 0, start)
	b.ReportAllocs()
	for b.Loop() {
		r.LookedUp("c", start)
		r.LookedUp("d", start)
	}
}

// TestACleanStopKeepsWhenAVerifierWasHeard checks that a start after a clean stop does not assume that a
// verifier was heard from later than it was. After a crash it does, also if the stop before was clean.
func TestACleanStopKeepsWhenAVerifierWasHeard(t *testing.T) {
	t.Parallel()
	edge := from("c|edge", "a")
	var stored []byte
	save := func(r *verifiers.Reports) {
		t.Helper()
		if err := r.Save(t.Context(), func(_ context.Context, data []byte) error { stored = data; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	heardUntil := func(when string, want time.Duration) {
		t.Helper()
		if all := verifiers.NewReports(stored, at(2*time.Hour)).Verifiers(at(2 * time.Hour)); len(all) != 1 || !all[0].HeardUntil.Equal(at(want)) {
			t.Errorf("%s, the verifiers are %+v, want one that was heard from until %s", when, all, at(want))
		}
	}
	r := verifiers.NewReports(nil, start)
	r.Heard(edge, time.Minute, start)
	save(r)
	heardUntil("after a crash", 17*time.Minute)
	r.Heard(edge, time.Minute, at(10*time.Minute))
	r.Close()
	save(r)
	heardUntil("after a clean stop", 10*time.Minute)

	r = verifiers.NewReports(stored, at(20*time.Minute))
	if _, first := r.Heard(edge, time.Minute, at(20*time.Minute)); !first {
		t.Error("a crash could make it unknown that the verifier was heard from after a clean stop")
	}
	save(r)
	if _, again := r.Heard(edge, time.Minute, at(21*time.Minute)); again {
		t.Error("each poll is stored")
	}
	heardUntil("after a clean stop and a crash", 37*time.Minute)
}
