// SPDX-License-Identifier: MPL-2.0

// Command eval measures the anomaly detector. It makes labelled traffic of keys, passes it to
// the detector event by event and hour by hour, and prints, as Markdown, what the detector
// found, how late, and how many false alarms there were. Hours reach the detector as in the
// engine: by what pages of usage keep of them.
//
// The same flags print the same report. The thresholds were chosen on the seeds 1 to 3; the
// defaults are others.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// config is the size of an evaluation.
type config struct {
	firstSeed uint64
	seeds     int
	keys      int // of each class and seed
}

var defaults = config{firstSeed: 101, seeds: 2, keys: 24}

func main() {
	c := defaults
	flag.Uint64Var(&c.firstSeed, "seed", c.firstSeed, "first seed")
	flag.IntVar(&c.seeds, "seeds", c.seeds, "number of consecutive seeds")
	flag.IntVar(&c.keys, "keys", c.keys, "keys of each class and seed")
	flag.Parse()
	if c.seeds < 1 || c.keys < 1 || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "eval: seeds and keys must be at least 1, and there are no arguments")
		os.Exit(2)
	}
	if err := report(os.Stdout, c); err != nil {
		fmt.Fprintln(os.Stderr, "eval:", err)
		os.Exit(1)
	}
}

// outcome is what the detector found for one key.
type outcome struct {
	class        class
	shape, habit string
	found        bool
	delay        time.Duration
	// right and wrong count the findings inside and outside of the incident, by kind.
	right, wrong map[anomaly.Kind]int
}

// restarts is the time between two restarts, at which the detector forgets everything, in runs
// with restarts.
const restarts = 7 * 24 * time.Hour

// pages keep the accepted uses of a key, and pass on its hours: a usage.Sheet, or in the test a
// usage.Store.
type pages interface {
	Add(keyID string, at time.Time, n uint64, networks []record.Network)
	Restart(since time.Time)
	Networks(keyID string) (seen []anomaly.Seen, unknown time.Time)
	Hour(now time.Time, f func(keyID string, before []uint64, end time.Time, count uint64))
}

// play passes the traffic of a key to a detector, its hours and networks by way of p. After Vault was
// down, and with restarts each week, it makes a new detector.
func play(k *key, c class, p pages, withRestarts bool) outcome {
	o := outcome{class: c, shape: k.shape, habit: k.habit, right: map[anomaly.Kind]int{}, wrong: map[anomaly.Kind]int{}}
	d := anomaly.New(monday)
	next := 0
	for h := range hours {
		over := time.Duration(h+1) * time.Hour
		if started := over - time.Hour; h > 0 && (withRestarts && started%restarts == 0 || h == k.up) {
			d = anomaly.New(monday.Add(started))
			p.Restart(monday.Add(started))
		}
		down := h >= k.down && h < k.up
		for ; next < len(k.events) && k.events[next].at < over; next++ {
			e := k.events[next]
			if down {
				continue
			}
			o.note(k, e.at, func() (anomaly.Finding, bool) {
				if e.wrong {
					return d.WrongSecret(monday.Add(e.at), k.id)
				}
				return d.EndedUse(monday.Add(e.at), k.id, e.version, e.state, e.source, e.at-e.ended)
			})
		}
		if down {
			continue
		}
		if k.counts[h] > 0 {
			p.Add(k.id, monday.Add(over-time.Minute), k.counts[h], k.used[h])
			o.note(k, over-time.Minute, func() (anomaly.Finding, bool) {
				seen, unknown := p.Networks(k.id)
				return d.Networks(monday.Add(over-time.Minute), k.id, k.byVersion(seen), unknown)
			})
		}
		o.note(k, over+time.Minute, func() (f anomaly.Finding, found bool) {
			p.Hour(monday.Add(over+time.Minute), func(id string, before []uint64, end time.Time, count uint64) {
				f, found = d.Hour(end, id, before, count)
			})
			return f, found
		})
	}
	return o
}

// lateFindings is how long after the end of an incident a finding still counts as right.
const lateFindings = 3 * time.Hour

func (o *outcome) note(k *key, at time.Duration, look func() (anomaly.Finding, bool)) {
	f, ok := look()
	if !ok {
		return
	}
	if slices.Contains(o.class.kinds, f.Kind) && at >= k.begin && at < k.end+lateFindings {
		if !o.found {
			o.found, o.delay = true, at-k.begin
		}
		o.right[f.Kind]++
		return
	}
	o.wrong[f.Kind]++
}

func report(w io.Writer, c config) error {
	var all []outcome
	wolf := 0 // new networks wrongly reported with restarts
	for seed := range c.seeds {
		for i, cl := range classes {
			for n := range c.keys {
				k := newKey(c.firstSeed+uint64(seed), i*c.keys+n, cl)
				all = append(all, play(k, cl, usage.NewSheet(monday), false))
				if cl.name == "normal" {
					wolf += play(k, cl, usage.NewSheet(monday), true).wrong[anomaly.UnseenSource]
				}
			}
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Seeds %d to %d, %d classes of %d keys each and seed: %d keys with %d to %d uses an hour on average over %d weeks; "+
		"incidents begin in weeks %d and %d.\n\n",
		c.firstSeed, c.firstSeed+uint64(c.seeds)-1, len(classes), c.keys, len(all), leastUses, mostUses, weeks, warmUp+1, warmUp+2) //nolint:gosec // at least 1
	byIncident(&b, all)
	byKind(&b, all)
	byQuiet(&b, all)
	bySort(&b, "Use of the key", anomaly.UnusualRate, shapes, func(o outcome) string { return o.shape }, all)
	bySort(&b, "Networks of the key", anomaly.UnseenSource, habits, func(o outcome) string { return o.habit }, all)
	quiet := pick(all, func(o outcome) bool { return o.class.name == "leak, quiet" && o.habit == "fixed" })
	found := len(pick(quiet, func(o outcome) bool { return o.found }))
	wrong := sum(all, func(o outcome) int { return total(o.wrong) })
	fmt.Fprintf(&b, "Quiet leaks of keys with up to %d networks that stay the same: %d of %d found (%s). False findings of all kinds: %d in %d key weeks, %.2f per 1,000 keys and week.\n\n",
		mostStable, found, len(quiet), percent(found, len(quiet)), wrong, len(all)*weeks, 1000*ratio(wrong, len(all)*weeks))
	normal := pick(all, func(o outcome) bool { return o.class.name == "normal" })
	fmt.Fprintf(&b, "A restart every week: %d new networks wrongly reported for the %d normal keys; without restarts %d.\n",
		wolf, len(normal), sum(normal, func(o outcome) int { return o.wrong[anomaly.UnseenSource] }))
	_, err := io.WriteString(w, b.String())
	return err
}

func byIncident(b *strings.Builder, all []outcome) {
	b.WriteString("| Incident | What happens | Found | Recall | Delay, median | Delay, 9 in 10 | Findings for each found |\n|---|---|---|---|---|---|---|\n")
	for _, c := range classes {
		if len(c.kinds) == 0 {
			continue
		}
		of := pick(all, func(o outcome) bool { return o.class.name == c.name })
		var delays []time.Duration
		for _, o := range of {
			if o.found {
				delays = append(delays, o.delay)
			}
		}
		slices.Sort(delays)
		findings := sum(of, func(o outcome) int { return total(o.right) })
		fmt.Fprintf(b, "| %s | %s | %d of %d | %s | %s | %s | %.1f |\n", c.name, c.what, len(delays), len(of), percent(len(delays), len(of)),
			at(delays, 0.5), at(delays, 0.9), ratio(findings, len(delays)))
	}
	b.WriteString("\n")
}

func byKind(b *strings.Builder, all []outcome) {
	keyWeeks := len(all) * weeks
	b.WriteString("| Finding | Right | False | Precision | False per key and week | One false in |\n|---|---|---|---|---|---|\n")
	for _, kind := range anomaly.Kinds() {
		right := sum(all, func(o outcome) int { return o.right[kind] })
		wrong := sum(all, func(o outcome) int { return o.wrong[kind] })
		every := "-"
		if wrong > 0 {
			every = fmt.Sprintf("%.0f key weeks", ratio(keyWeeks, wrong))
		}
		fmt.Fprintf(b, "| `%s` | %d | %d | %s | %.4f | %s |\n", kind, right, wrong, percent(right, right+wrong), ratio(wrong, keyWeeks), every)
	}
	b.WriteString("\n")
}

func byQuiet(b *strings.Builder, all []outcome) {
	b.WriteString("| Cases that should not alert | What happens | Keys | Keys with one | New network | Unusual rate |\n|---|---|---|---|---|---|\n")
	for _, c := range classes {
		if len(c.kinds) > 0 {
			continue
		}
		of := pick(all, func(o outcome) bool { return o.class.name == c.name })
		alarmed := len(pick(of, func(o outcome) bool { return total(o.wrong) > 0 }))
		fmt.Fprintf(b, "| %s | %s | %d | %d | %d | %d |\n", c.name, c.what, len(of), alarmed,

			sum(of, func(o outcome) int { return o.wrong[anomaly.UnseenSource] }), sum(of, func(o outcome) int { return o.wrong[anomaly.UnusualRate] }))
	}
	b.WriteString("\n")
}

// bySort writes a table of one kind of finding by a property of the key, which of returns.
func bySort(b *strings.Builder, title string, kind anomaly.Kind, names []string, of func(outcome) string, all []outcome) {
	fmt.Fprintf(b, "| %s | Keys | False `%s` per key and week | Incidents of this kind found |\n|---|---|---|---|\n", title, kind)
	for _, name := range names {
		group := pick(all, func(o outcome) bool { return of(o) == name })
		sought := pick(group, func(o outcome) bool { return len(o.class.kinds) > 0 && slices.Contains(o.class.kinds, kind) })
		found := len(pick(sought, func(o outcome) bool { return o.right[kind] > 0 }))
		fmt.Fprintf(b, "| %s | %d | %.4f | %d of %d |\n", name, len(group),
			ratio(sum(group, func(o outcome) int { return o.wrong[kind] }), len(group)*weeks), found, len(sought))
	}
	b.WriteString("\n")
}

func pick(all []outcome, which func(outcome) bool) []outcome {
	return slices.DeleteFunc(slices.Clone(all), func(o outcome) bool { return !which(o) })
}

func sum(all []outcome, of func(outcome) int) int {
	n := 0
	for _, o := range all {
		n += of(o)
	}
	return n
}

func total(by map[anomaly.Kind]int) int {
	n := 0
	for _, count := range by {
		n += count
	}
	return n
}

func ratio(a, b int) float64 {
	if b == 0 {
		return 0
	}
	return float64(a) / float64(b)
}

func percent(a, b int) string {
	if b == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f %%", 100*ratio(a, b))
}

// at returns the delay below which the given part of all delays stays.
func at(sorted []time.Duration, part float64) string {
	if len(sorted) == 0 {
		return "-"
	}
	d := sorted[min(len(sorted)-1, int(part*float64(len(sorted))))]
	switch {
	case d < time.Minute:
		return "under 1 min"
	case d < time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	default:
		return fmt.Sprintf("%.1f h", d.Hours())
	}
}
