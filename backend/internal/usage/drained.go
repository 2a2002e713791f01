// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// leastQuiet is the least quiet period for a version whose use is not known back to when it was
// superseded. Its users need some time to show up again, even if the role asks for none.
const leastQuiet = 5 * time.Minute

// notMoved begins the reason why a version has not drained if some sources are still on it.
const notMoved = "not seen on a newer version yet: "

// Drained judges whether a superseded version of k has drained: it was not used for the quiet
// period, and each source that used it was since accepted with one of its successors. Unknown
// use counts as use.
//
// It asks memory first, together with the reports of verifiers elsewhere. Only if these say
// that the version has drained, it reads the journal that a crash has left, and the page of the
// key. The verdict says why, and from when on another answer is possible.
func (s *Store) Drained(ctx context.Context, k *keyring.Key, number int, quiet time.Duration, now time.Time) keyring.DrainVerdict {
	old, _ := k.Version(number)
	again := now.Add(recheckAfter(&old, quiet, now))
	known, from, late := s.Reports.Known(old.SupersededTime, now)
	verdict, seen := s.tracker.drained(k, number, quiet, from, known)
	if !verdict.Drained {
		if known.Before(now) && !verdict.Next.IsZero() {
			verdict.Next = clock.NoLater(verdict.Next.Add(min(24*time.Hour, now.Sub(known))), again)
			verdict.Why += "; " + late
		}
		return verdict
	}
	if why := s.firstUses.whyUnread(ctx); why != "" {
		return keyring.DrainVerdict{Next: again, Why: why}
	}
	use, dropped, err := s.read(ctx, k.ID, now)
	if err != nil {
		return keyring.DrainVerdict{Why: "the stored use of the key could not be read"}
	}
	if number <= dropped {
		return keyring.DrainVerdict{Next: again, Why: "its sources were too many to be kept"}
	}
	if lagging := s.tracker.storedLaggards(k, &old, use, seen); len(lagging) > 0 {
		return keyring.DrainVerdict{Next: again, Why: notMoved + strings.Join(lagging, ", ")}
	}
	return verdict
}

// seen is what memory knows of the sources of a version. Tracker.drained returns it if the
// version has drained, and storedLaggards uses it to judge the sources in storage.
type seen struct {
	// moved has the hashes of the sources that were accepted with a successor since.
	moved map[uint64]bool
	// all is set if memory has every use of the version. Tracker.drained has then also judged the
	// sources that are counted together as Other.
	all bool
}

// drained judges as Store.Drained does, but only by what is in memory. Use after knownUntil may
// not have been reported by all verifiers yet, and use before from may be missing for good.
func (t *Tracker) drained(k *keyring.Key, number int, quiet time.Duration, from, knownUntil time.Time) (keyring.DrainVerdict, seen) {
	s := t.shard(k.ID)
	s.mu.Lock()
	defer s.mu.Unlock()
	known := &keyUse{since: s.since}
	if r, tracked := s.keys.Peek(k.ID); tracked {
		known = r
	}
	old, ok := k.Version(number)
	used := known.versions[number]
	quietSince := clock.Later(known.since, from)
	needed, rule := quiet, "drain_quiet_period"
	unknownBefore := ok && quietSince.After(old.SupersededTime)
	if unknownBefore && quiet < leastQuiet {
		needed, rule = leastQuiet, "the least after a start, when earlier use is not known"
	}
	if used != nil {
		quietSince = clock.Later(quietSince, used.lastUsed)
	}
	if next := quietSince.Add(needed); next.After(knownUntil) {
		return keyring.DrainVerdict{Next: next, Why: fmt.Sprintf("known to be unused only since %s, and it must be for %s (%s)",
			clock.Stamp(quietSince), needed, rule)}, seen{}
	}
	again := knownUntil.Add(recheckAfter(&old, quiet, knownUntil))
	lagging, moved := t.laggards(known.versions, k, &old)
	if len(lagging) > 0 {
		return keyring.DrainVerdict{Next: again, Why: notMoved + strings.Join(lagging, ", ")}, seen{}
	}
	if lagging := instancesOn(k, number); unknownBefore && len(lagging) > 0 {
		return keyring.DrainVerdict{Next: again, Why: "earlier use is not known, and said to be on it: " + strings.Join(lagging, ", ")}, seen{}
	}
	return keyring.DrainVerdict{Drained: true, Why: fmt.Sprintf("unused since %s, no source left on it", clock.Stamp(quietSince))},
		seen{moved: moved, all: used != nil && !known.since.After(old.CreatedTime)}
}

// storedLaggards returns the labels of the sources in storage that are still on old, a version
// of k. use is what storage knows. Neither use nor memory has these sources on a successor
// since old was superseded.
func (t *Tracker) storedLaggards(k *keyring.Key, old *keyring.Version, use map[int]Version, seen seen) []string {
	next, since := successors(k, old.Number), old.SupersededTime.Truncate(time.Millisecond)
	var lagging []string
	for name, src := range use[old.Number].Sources {
		switch {
		case src.Count == 0, name == Other && seen.all, name != Other && seen.moved[t.hash(name)]:
		case name == Other:
			// Only the process that saw these sources can tell them apart.
			lagging = append(lagging, fmt.Sprintf("sources beyond the first %d", page.MaxSources))
		case !slices.ContainsFunc(next, func(n int) bool {
			s := use[n].Sources[name]
			return s.Count > 0 && !s.LastUsed.Before(since)
		}):
			lagging = append(lagging, LabelOf(name))
		}
	}
	slices.Sort(lagging)
	return lagging
}

// instancesOn returns the client instances that have last confirmed this version. They matter
// if earlier use is not known: a crash may have lost their uses.
func instancesOn(k *keyring.Key, number int) []string {
	var lagging []string
	for _, c := range k.Confirmations {
		if c.Version == number {
			lagging = append(lagging, "instance "+c.Instance)
		}
	}
	slices.Sort(lagging)
	return phrase.AtMost(lagging, page.MaxSources)
}

// recheckAfter returns how long to wait before the next look at a version that is quiet but has
// laggards. Each look costs writes, and a laggard may take weeks. So the wait grows to an
// eighth of the time since the overlap was to end, up to an hour. It is never below a minute or
// a twelfth of the quiet period.
func recheckAfter(v *keyring.Version, quiet time.Duration, now time.Time) time.Duration {
	return max(time.Minute, quiet/12, min(time.Hour, now.Sub(v.OverlapEnds)/8))
}

// successors returns the versions to which clients of number can have moved: the later ones
// that have not ended, and the active one, which is an earlier one after a rollback.
func successors(k *keyring.Key, number int) []int {
	var next []int
	for _, v := range k.Versions {
		if v.Number != number && !v.State.Ended() && (v.Number > number || v.State == keyring.StateActive) {
			next = append(next, v.Number)
		}
	}
	return next
}

// laggards returns the labels of the sources that are still on a version, and the hashes of
// those that have moved: they were accepted with one of its successors since it was superseded.
func (t *Tracker) laggards(versions map[int]*version, k *keyring.Key, from *keyring.Version) (lagging []string, moved map[uint64]bool) {
	moved = map[uint64]bool{}
	for _, n := range successors(k, from.Number) {
		v := versions[n]
		if v == nil {
			continue
		}
		for name, s := range v.sources {
			if name != Other && s.Count > 0 && !s.LastUsed.Before(from.SupersededTime) {
				moved[t.hash(name)] = true
			}
		}
		// When these used it is not known. If it is older than the last activation of from, they may
		// have gone back since, with a rollback.
		if next, _ := k.Version(n); n > from.Number && !next.CreatedTime.Before(from.ActivatedTime) {
			for hash := range v.overflow {
				moved[hash] = true
			}
		}
	}
	old := versions[from.Number]
	if old == nil {
		return nil, moved
	}
	for name, s := range old.sources {
		if name != Other && s.Count > 0 && !moved[t.hash(name)] {
			lagging = append(lagging, LabelOf(name))
		}
	}
	slices.Sort(lagging)
	unnamed := 0
	for hash := range old.overflow {
		if !moved[hash] {
			unnamed++
		}
	}
	switch {
	case old.overflown:
		lagging = append(lagging, fmt.Sprintf("an unknown number of the sources beyond %d", page.MaxSources+maxOverflow))
	case unnamed > 0:
		lagging = append(lagging, fmt.Sprintf("%d of the sources beyond the first %d", unnamed, page.MaxSources))
	}
	return lagging, moved
}

// LabelOf returns the label of a source: the part of its name that the caller chose, or
// "default" if it chose none.
func LabelOf(name string) string {
	return cmp.Or(verifiers.ParseID(name).Name, "default")
}

// SourceName returns the name under which a source is counted: its label together with the
// entity or token of its caller, so that one caller cannot speak for another.
func SourceName(caller, label string) string {
	return verifiers.ID{Caller: caller, Name: label}.String()
}

// DisplayNames returns the text under which people are shown each source: its label. If two
// callers chose the same label, the text also names the caller.
func DisplayNames(names map[string]bool) map[string]string {
	labels := map[string]int{}
	for name := range names {
		labels[LabelOf(name)]++
	}
	shown := map[string]string{}
	for name := range names {
		label := LabelOf(name)
		if caller := verifiers.ParseID(name).Caller; caller != "" && labels[label] > 1 {
			label += " by " + verifiers.DisplayCaller(caller)
		}
		shown[name] = label
	}
	return shown
}
