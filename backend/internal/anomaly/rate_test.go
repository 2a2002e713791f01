// SPDX-License-Identifier: MPL-2.0

package anomaly

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"gonum.org/v1/gonum/stat/distuv"
	"pgregory.net/rapid"
)

func flat(count uint64, n int) []uint64 {
	return weekOf(n, func(int) float64 { return float64(count) })
}

// weekOf returns the counts of n hours from a Monday on.
func weekOf(n int, mean func(h int) float64) []uint64 {
	hours := make([]uint64, n)
	for h := range hours {
		hours[h] = uint64(mean(h))
	}
	return hours
}

// noisy returns random Poisson counts around mean, with some additional noise.
func noisy(seed uint64, n int, mean func(h int) float64) []uint64 {
	rng := rand.New(rand.NewPCG(seed, 1))
	return weekOf(n, func(h int) float64 {
		m := mean(h) * math.Exp(0.2*rng.NormFloat64())
		if m <= 0 {
			return 0
		}
		return distuv.Poisson{Lambda: m, Src: rng}.Rand()
	})
}

func office(h int) float64 {
	if h/24%7 >= 5 || h%24 < 8 || h%24 > 17 {
		return 4
	}
	return 800
}

func nightly(h int) float64 {
	if h%24 == 2 {
		return 5000
	}
	return 0
}

func always(mean float64) func(int) float64 { return func(int) float64 { return mean } }

// then returns before up to the hour at, and after from then on.
func then(at int, before, after func(int) float64) func(int) float64 {
	return func(h int) float64 {
		if h < at {
			return before(h)
		}
		return after(h)
	}
}

func TestJudgeHour(t *testing.T) {
	t.Parallel()
	const high, low, awake, fine = "high", "low", "awake", "fine"
	for _, c := range []struct {
		name  string
		hours []uint64
		count uint64
		want  string
	}{
		{"no history", nil, 100_000, fine},
		{"too little history", flat(10, minBusy-1), 100_000, fine},
		{"steady", noisy(1, 672, always(100)), 120, fine},
		{"ten times", noisy(1, 672, always(100)), 1000, high},
		{"ten times, with two weeks of history", noisy(1, 336, always(100)), 1000, high},
		{"less than three times", noisy(1, 672, always(100)), 250, fine},
		{"a few uses of a small key", noisy(1, 672, always(0.5)), 8, fine},
		{"many uses of a small key", noisy(1, 670, always(4)), 60, high},
		{"many uses of an idle key", flat(0, 672), 60, high},
		{"first uses of a young idle key", flat(0, 200), 60, fine},
		{"the usual Monday morning", noisy(1, 24*21+9, office), 800, fine},
		{"Friday's uses on a Sunday", noisy(1, 24*27+10, office), 800, fine},
		{"day's uses at night", noisy(1, 24*22+3, office), 800, high},
		{"the nightly job", noisy(1, 24*20+2, nightly), 5200, fine},
		{"the nightly job at noon", noisy(1, 24*20+12, nightly), 5200, high},
		{"the nightly job, an hour later than ever (daylight saving)", noisy(1, 24*20+3, nightly), 5200, fine},
		{"the second nightly job", noisy(1, 24*2+2, nightly), 5200, fine},
		{"one silent hour", noisy(1, 672, always(100)), 0, fine},
		{"twelve silent hours", append(noisy(1, 661, always(100)), flat(0, 11)...), 0, low},
		{"an outage of eleven hours", append(noisy(1, 662, always(100)), flat(0, 10)...), 0, fine},
		{"a nightly job, and a use each hour", append(noisy(1, 24*25, nightly), flat(1, 23)...), 1, awake},
		{"a quiet Saturday", noisy(1, 24*26+12, office), 3, fine},
		{"a holiday", append(noisy(1, 24*21+8, office), 4, 4, 4, 4), 4, fine},
		{"after an outage of two days, back to normal", noisy(1, 672, then(624, always(100), always(0))), 100, fine},
		{"the day after a launch", noisy(1, 672, then(648, always(100), always(1000))), 1000, fine},
		{"a slow drift", noisy(1, 672, func(h int) float64 { return 100 * math.Exp(float64(h)/200) }), 2900, fine},
		{"a new job, the third time", noisy(1, 672+3, then(600, always(100), func(h int) float64 { return 100 + nightly(h-1) })), 5000, fine},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			end := start.Add(5 * time.Hour)
			f, ok := New(start).Hour(end, "k", c.hours, c.count)
			got := fine
			if ok {
				got = low
				switch {
				case strings.Contains(f.Evidence, "of the 24 hours up to"):
					got = awake
				case strings.Contains(f.Evidence, "at most"):
					got = high
				}
				t.Log(f.Evidence)
			}
			if got != c.want {
				t.Fatalf("%s, want %s", got, c.want)
			}
			if ok && (f.Kind != UnusualRate || !f.Time.Equal(end)) {
				t.Fatalf("%+v", f)
			}
		})
	}
}

// replay passes each hour to a detector, and returns the hours with a finding.
func replay(d *Detector, hours []uint64) (found []int) {
	for h, count := range hours {
		if _, ok := d.Hour(start.Add(time.Duration(h+1)*time.Hour), "k", hours[max(0, h-maxHours):h], count); ok {
			found = append(found, h)
		}
	}
	return found
}

// TestOneFindingForEachCause checks that a change of a key's rate is reported once, and
// that usual ups and downs are not.
func TestOneFindingForEachCause(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		mean func(h int) float64
		want []int
	}{
		"a launch in one step":         {then(700, always(100), always(2000)), []int{700}},
		"a stop":                       {then(700, always(100), always(0)), []int{711}},
		"a runaway of six hours":       {then(700, always(100), then(706, always(2000), always(100))), []int{700}},
		"a launch over four days":      {func(h int) float64 { return 100 * math.Exp(3*min(1, max(0, float64(h-700)/96))) }, nil},
		"office hours":                 {office, nil},
		"a nightly job":                {nightly, nil},
		"a nightly job, winter time":   {then(700, nightly, func(h int) float64 { return nightly(h - 1) }), nil},
		"a nightly job, summer time":   {then(700, nightly, func(h int) float64 { return nightly(h + 1) }), nil},
		"a nightly job that stops":     {then(700, nightly, always(0)), []int{723}},
		"a new nightly job":            {then(700, always(100), func(h int) float64 { return 100 + nightly(h) }), []int{722}},
		"a month off and back":         {then(700, always(100), then(1420, always(0), always(100))), []int{711, 1420}},
		"a slow drift up":              {func(h int) float64 { return 10 * math.Exp(float64(h)/200) }, nil},
		"a slow drift down":            {func(h int) float64 { return 1e5 * math.Exp(-float64(h)/200) }, nil},
		"three uses an hour":           {always(3), nil},
		"a use every other hour or so": {always(0.5), nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := replay(New(start), noisy(7, 1600, c.mean)); !slices.Equal(got, c.want) {
				t.Fatalf("findings at hours %v, want %v", got, c.want)
			}
		})
	}
}

func TestHourProperties(t *testing.T) {
	t.Parallel()
	judge := func(hours []uint64, count uint64) (Finding, bool) { return New(start).Hour(start, "k", hours, count) }
	rapid.Check(t, func(t *rapid.T) {
		history := rapid.SliceOfN(rapid.OneOf(rapid.Uint64Range(0, 20), rapid.Uint64Range(0, 100_000), rapid.Just(uint64(math.MaxUint64))), 0, 800).Draw(t, "history")
		count := rapid.OneOf(rapid.Uint64Range(0, 1_000_000), rapid.Uint64()).Draw(t, "count")
		before := slices.Clone(history)
		f, ok := judge(history, count)
		if !slices.Equal(before, history) {
			t.Fatal("the history was changed")
		}
		if n := len(history); n > maxHours {
			if g, okLast := judge(history[n-maxHours:], count); okLast != ok || g != f {
				t.Fatal("hours of more than four weeks ago matter")
			}
		}
		if _, okMore := judge(history, count+min(count, math.MaxUint64-count)); ok && strings.Contains(f.Evidence, "at most") && !okMore {
			t.Fatalf("%d uses are too many, but twice as many are not", count)
		}
	})
}
