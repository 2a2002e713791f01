// SPDX-License-Identifier: MPL-2.0

package verifiers

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

const (
	// seenEvery is how often it is stored when a run that polls was last heard from. seenLag
	// is how far the stored time can lag behind: seenEvery and two flushes.
	seenEvery = 15 * time.Minute
	seenLag   = seenEvery + 2*time.Minute
	// cacheLife is how long a verifier without a name can go on accepting keys after an
	// answer of Vault, because its cache keeps them.
	cacheLife = 10 * time.Minute
)

// Reports remembers which reports of verifiers were counted, so that a repeated report
// counts once, up to when each run of a verifier has reported, and until when it may accept
// keys from its memory. It is safe for concurrent use.
//
// It is stored before the use that was counted, so a crash between the two loses counts.
// Only a report that comes during a flush, and whose answer is lost in a crash right then,
// may count twice.
//
// A run that signs off has reported all, and accepts nothing more. Any other one counts until
// its max_stale is over. What it had not reported by then is unknown.
//
// A caller that asks without the name of a verifier cannot report. Until its cache has
// expired, no use counts as known, and what it accepted until then is never known.
type Reports struct {
	// saving is held while the reports are stored.
	saving chan struct{}

	mu   sync.Mutex
	runs map[Run]*run
	// latest has the run of each verifier that was heard from last.
	latest map[ID]string
	// callers has the callers of all verifiers, by name.
	callers map[string]*caller
	// unnamed is the last caller that asked without a name, or nil if none has.
	unnamed *unnamed
	// forgotten stands for the runs that had to make room, or that storage gave back
	// damaged. It is nil if there are none.
	forgotten *run
	// lost is the time before which use may be missing for good: it was in the memory of a
	// run that ended, in a report that never came, or in one of which a part cannot be
	// counted.
	lost time.Time
	// dirty is set if there is something to store.
	dirty bool
	// exact is set as long as run.HeardUntil is stored. That must change before a run that was heard
	// from gets its answer. closing is set if the next data have it, and encoded if the last had.
	exact, closing, encoded bool
	// extra is that of storedReports.
	extra jsonkeep.Extra
}

// unnamed is the last caller that asked without the name of a verifier. The stored LastSeen
// lags behind by seenLag at most.
type unnamed struct {
	Caller   string    `json:"caller"`
	LastSeen time.Time `json:"last_seen"`

	stored time.Time
}

// caller is an entity, or a token, that has verifiers.
type caller struct {
	runs int
	// heard is when any of them was last heard from.
	heard time.Time
}

// Verifier is what is known of one run of a verifier.
type Verifier struct {
	Run
	// LastSeen is when it was last heard from.
	LastSeen time.Time
	// HeardUntil is the latest time at which it may have been heard from. After a crash,
	// that can be later than LastSeen.
	HeardUntil time.Time
	// ReportedThrough is the time up to which it has reported all that it saw. It is zero
	// if it never has.
	ReportedThrough time.Time
	// MaxStale is how long it accepts what it knows without an answer of Vault.
	MaxStale time.Duration
}

// AcceptsUntil returns until when the verifier may accept what it knows, unless it is heard from
// again.
func (v *Verifier) AcceptsUntil() time.Time { return v.HeardUntil.Add(v.MaxStale) }

// Heard records that a run of a verifier has polled, and for how long it accepts what it knows
// without an answer of Vault, or 0 if it does not say. Until it reports, the use that it may have
// seen is unknown. A poll without a boot is taken for one of the run that was heard from last. Heard returns the
// run to which the poll belongs, and whether it is new, or the first since a clean stop: then Save must
// follow before the answer, or a crash would make it unknown. Otherwise there is something to store only once in
// seenEvery.
func (r *Reports) Heard(runID Run, maxStale time.Duration, now time.Time) (found Run, fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	found, fresh = r.find(runID, now)
	b := r.runs[found]
	r.seen(found, b, now)
	if seconds := int64(maxStale / time.Second); seconds != b.MaxStale {
		b.MaxStale, r.dirty = seconds, true
	}
	if now.Sub(b.stored) >= seenEvery || r.exact {
		r.dirty, r.closing = true, false
	}
	return found, fresh || r.exact
}

// SignOff records that a run has ended: it accepts nothing more, and has reported all.
func (r *Reports) SignOff(runID Run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.runs[runID]; b != nil && !b.stopped {
		b.stopped, r.dirty = true, true
	}
}

// Replace records that a verifier goes on as another run because it has lost uses.
func (r *Reports) Replace(former Run, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.runs[former]; b != nil && !b.stopped {
		b.stopped, r.dirty = true, true
		r.lose(now)
	}
}

// HeardUnnamed records that a caller polls without the name of a verifier. So it does not
// report what it accepts. HeardUnnamed may be called as often as Heard, and returns whether Save
// must follow before the answer.
func (r *Reports) HeardUnnamed(callerName string, now time.Time) (fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heardUnnamed(callerName, now)
}

// LookedUp records that a caller was given records of keys. If a verifier of this caller
// was heard from within cacheLife, the records count as given to that one. Otherwise
// LookedUp does the same as HeardUnnamed.
func (r *Reports) LookedUp(callerName string, now time.Time) (fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.callers[callerName]; c == nil || now.Sub(c.heard) > cacheLife {
		return r.heardUnnamed(callerName, now)
	}
	return false
}

func (r *Reports) heardUnnamed(callerName string, now time.Time) (fresh bool) {
	if r.unnamed == nil {
		r.unnamed = &unnamed{}
	}
	u := r.unnamed
	if u.LastSeen.After(now) {
		return false
	}
	u.Caller, u.LastSeen = callerName, now
	if now.Sub(u.stored) < seenEvery {
		return false
	}
	u.stored, r.dirty = now, true
	return true
}

// seen records that a run was heard from now.
func (r *Reports) seen(runID Run, b *run, now time.Time) {
	b.Heard = clock.Later(b.Heard, now)
	b.caller.heard = clock.Later(b.caller.heard, now)
	r.latest[runID.ID] = runID.Boot
}

// find returns the run to which a request belongs, and adds it if it is new. A verifier may
// leave out its boot when it polls, but not when it reports.
func (r *Reports) find(runID Run, now time.Time) (found Run, fresh bool) {
	if r.runs[runID] != nil {
		return runID, false
	}
	last := r.latest[runID.ID]
	former := Run{runID.ID, last}
	known := r.runs[former] != nil && !r.runs[former].stopped
	switch {
	case known && runID.Boot == "":
		return former, false
	case known && last == "":
		r.runs[runID] = r.runs[former]
		r.runs[runID].ID = runID.Boot
		delete(r.runs, former)
		return runID, false
	}
	r.makeRoom(now)
	r.add(runID, &run{ID: runID.Boot})
	r.dirty = true
	return runID, true
}

// add remembers a run.
func (r *Reports) add(runID Run, b *run) {
	if r.callers[runID.Caller] == nil {
		r.callers[runID.Caller] = &caller{}
	}
	b.caller = r.callers[runID.Caller]
	b.caller.runs++
	b.caller.heard = clock.Later(b.caller.heard, b.heardUntil())
	r.runs[runID], r.latest[runID.ID] = b, runID.Boot
}

// public returns what is known of a run.
func (r *Reports) public(runID Run, b *run) Verifier {
	return Verifier{
		Run: runID, LastSeen: b.Heard, HeardUntil: b.heardUntil(), ReportedThrough: b.Through, MaxStale: b.maxStale(r.latest[runID.ID] != runID.Boot),
	}
}

// Verifiers returns the runs that may accept keys from their memory, and those that were heard
// from in the last day and have neither signed off nor started again since. They are in the order
// of their names.
func (r *Reports) Verifiers(now time.Time) []Verifier {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]Verifier, 0, len(r.runs))
	for runID, b := range r.runs {
		if !b.stopped && !r.isPast(runID, b, now) {
			all = append(all, r.public(runID, b))
		}
	}
	slices.SortFunc(all, func(a, b Verifier) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Caller, b.Caller), strings.Compare(a.Boot, b.Boot))
	})
	return all
}

// isPast reports whether a run that has not signed off is of no interest any more: it accepts
// nothing from its memory, and another run of the verifier was heard from since, or none for
// silentLife.
func (r *Reports) isPast(runID Run, b *run, now time.Time) bool {
	v := r.public(runID, b)
	return !v.AcceptsUntil().After(now) && (r.latest[runID.ID] != runID.Boot || now.Sub(v.HeardUntil) >= silentLife)
}

// Others returns what stands for the runs that are not remembered any more, and for the last
// caller that asked without the name of a verifier. Each is there only as long as it may accept
// keys from its memory. Callers have no name, and forgotten runs neither a name nor a caller.
func (r *Reports) Others(now time.Time) []Verifier {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []Verifier
	if r.forgotten != nil {
		all = append(all, r.public(Run{}, r.forgotten))
	}
	if u := r.unnamed; u != nil {
		all = append(all, Verifier{Run: Run{ID: ID{Caller: u.Caller}}, LastSeen: u.LastSeen, HeardUntil: u.LastSeen, MaxStale: cacheLife})
	}
	return slices.DeleteFunc(all, func(v Verifier) bool { return !v.AcceptsUntil().After(now) })
}

// Accept records a report, and reports whether it is new. If it is, Accept has called
// count, which must count the use in the report. A report that is too far behind the
// highest one of its run counts as a repetition. through is the time up to which the
// report is complete, or zero if the verifier did not say. A time after now counts as now.
func (r *Reports) Accept(runID Run, sequence uint64, through, now time.Time, count func()) (fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	runID, _ = r.find(runID, now)
	b := r.runs[runID]
	r.dirty = true
	r.seen(runID, b, now)
	if fresh = b.count(sequence); fresh {
		count() // before anybody can take the report for counted
	}
	if b.Through.After(now) {
		b.Through = time.Time{} // the clock went back: this report says it anew
	}
	if through = clock.NoLater(through, now); through.After(b.Latest) || b.Latest.After(now) {
		b.Latest = through
	}
	if b.advance(now) {
		r.lose(now)
	}
	return fresh
}

// Lose records that a verifier has reported use that cannot be counted. So some use from before
// now is missing for good.
func (r *Reports) Lose(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lose(now)
}

func (r *Reports) lose(until time.Time) {
	if until.After(r.lost) {
		r.lost, r.dirty = until, true
	}
}

// Known returns the time up to which all use is known of a version that was superseded at
// since. That is now, unless a verifier that may have accepted the version after that has not
// reported up to now, or a caller without a name may still accept keys from its cache. Then it
// is an earlier time, and why gives the reason.
//
// Use from before the time from may be missing for good: a verifier may have seen it, and
// never reported it.
func (r *Reports) Known(since, now time.Time) (through, from time.Time, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	through, from = now, r.lost
	var slowest Run
	var slow *run
	look := func(runID Run, b *run) {
		v := r.public(runID, b)
		switch until := v.AcceptsUntil(); {
		case b.stopped, until.Before(since):
		case !until.After(now):
			from = clock.Later(from, until)
		default:
			if reported := b.reported(now); reported.Before(through) || slow != nil && reported.Equal(through) && runID.compare(slowest) < 0 {
				through, slowest, slow = reported, runID, b
			}
		}
	}
	for runID, b := range r.runs {
		look(runID, b)
	}
	if r.forgotten != nil {
		look(Run{}, r.forgotten)
	}
	if slow != nil {
		why = r.behind(slowest, slow, now)
	}
	if u := r.unnamed; u != nil {
		switch over := u.LastSeen.Add(cacheLife); {
		case over.Before(since):
		case over.After(now):
			if !through.IsZero() {
				through, why = time.Time{}, DisplayCaller(u.Caller)+" asks without the name of a verifier, and may still accept from its cache"
			}
		default:
			from = clock.Later(from, over)
		}
	}
	return through, from, why
}

func (s Run) compare(other Run) int {
	return cmp.Or(strings.Compare(s.ID.String(), other.ID.String()), strings.Compare(s.Boot, other.Boot))
}

// behind returns a text for people that says up to when a run has reported.
func (r *Reports) behind(runID Run, b *run, now time.Time) string {
	who := "a verifier that is not remembered any more, last heard from at " + clock.Stamp(b.Heard) + ","
	if b != r.forgotten {
		runs := make([]Run, 0, len(r.runs))
		for other, b := range r.runs {
			if !b.stopped && !r.isPast(other, b, now) {
				runs = append(runs, other)
			}
		}
		who = "verifier " + Labels(runs)[runID]
	}
	switch {
	case b.Through.IsZero():
		return who + " has not reported"
	case b.Through.After(now):
		return who + " has not reported since the clock went back"
	}
	return who + " has reported only up to " + clock.Stamp(b.Through)
}
