// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// Item is something that must become true before an incident is over.
type Item string

// The items, in the order in which they are shown.
const (
	ItemEnded   Item = "ended"
	ItemEdge    Item = "edge"
	ItemTold    Item = "told"
	ItemAdopted Item = "adopted"
	ItemQuiet   Item = "quiet"
)

// Items are all of them.
var Items = []Item{ItemEnded, ItemEdge, ItemTold, ItemAdopted, ItemQuiet}

// The states of an item.
const (
	Passed = "passed"
	Open   = "waiting"
	Waived = "waived"
)

// Check is the judgement of one item.
type Check struct {
	Item  Item
	State string
	// Time is when it became true, as far as that is known, or when it was waived; zero
	// while it waits.
	Time time.Time
	// Evidence is why, in a sentence.
	Evidence string
}

// Verifier is a program that checks keys without asking Vault each time.
type Verifier struct {
	Name string
	// Followed is set if it has all that the incident has changed.
	Followed bool
	// LastSeen is when it was last heard from. After MaxStale without a word it
	// accepts nothing from its memory any more.
	LastSeen time.Time
	MaxStale time.Duration
	// Unnamed is set for programs that ask without a name, so that nobody knows what they have
	// followed. They accept each answer for MaxStale.
	Unnamed bool
}

// until returns until when the verifier may accept a key that had ended at the given time.
func (v *Verifier) until(ended time.Time) time.Time {
	if v.Unnamed { // what it was told later is right
		return clock.NoLater(v.LastSeen, ended).Add(v.MaxStale)
	}
	return v.LastSeen.Add(v.MaxStale)
}

// maxNamed bounds the names in one sentence.
const maxNamed = 20

// Checklist judges all items at now.
func (i *Incident) Checklist(now time.Time, verifiers []Verifier) []Check {
	checks := make([]Check, 0, len(Items))
	for _, item := range Items {
		check := Check{Item: item, State: Open}
		passed, evidence := false, "nothing has been decided yet"
		if i.Mode != Decide {
			passed, evidence = i.judge(item, now, verifiers)
		}
		check.Evidence = evidence
		switch {
		case slices.Contains(i.Waived, item):
			check.State, check.Time = Waived, i.Closed
		case passed:
			check.State, check.Time = Passed, i.since(item, now)
		}
		checks = append(checks, check)
	}
	return checks
}

// since returns when an item that has passed at now became true. For verifiers that is the
// first time at which somebody looked at the checklist after that.
func (i *Incident) since(item Item, now time.Time) time.Time {
	if known, ok := i.Passed[item]; ok {
		return known
	}
	switch item {
	case ItemEnded:
		return clock.Later(i.Finished, i.Work.Ends)
	case ItemTold:
		return clock.Later(i.Finished, i.ToldTime)
	case ItemAdopted:
		return clock.Later(i.Finished, i.AdoptedTime)
	case ItemQuiet:
		return i.quietFrom().Add(i.QuietPeriod)
	case ItemEdge:
	}
	return now
}

// judge reports whether an item has passed, and why.
func (i *Incident) judge(item Item, now time.Time, verifiers []Verifier) (passed bool, evidence string) {
	if !i.Closed.IsZero() {
		_, passed = i.Passed[item]
		return passed, "as it was when the incident was closed"
	}
	switch item {
	case ItemEnded:
		return i.ended(now)
	case ItemEdge:
		return i.edge(now, verifiers)
	case ItemTold:
		one, many := "has its new key", "have their new key"
		if i.Counts.ToldOnly > 0 {
			by := i.toldBy()
			one, many = "was told of its new key"+by, "have their new key, or were told of it"+by
		}
		passed, evidence = i.clients(i.Counts.Told, one, many, func(h Client) bool { return !h.Told })
		if n := i.Counts.Secondary; n > 0 {
			evidence += fmt.Sprintf("; the overlap of the secondary imported keys of %s has begun, and ends at %s: their clients need the new key, too",
				phrase.Plural(n, "key"), clock.Stamp(i.SecondaryEnds))
		}
		return passed, evidence
	case ItemAdopted:
		return i.clients(i.Counts.Adopted, "uses its new key", "use their new key", func(Client) bool { return true })
	case ItemQuiet:
		return i.quiet(now)
	}
	return false, ""
}

// uncounted is the evidence after a start of the plugin, if what was counted before is out of date.
const uncounted = "the affected keys are being counted"

// ended judges whether every affected version has ended.
func (i *Incident) ended(now time.Time) (bool, string) {
	w := &i.Work
	affected := fmt.Sprintf("%s of %s", phrase.Plural(w.Versions, "version"), phrase.Plural(w.Done, "key"))
	switch {
	case i.Finished.IsZero() && w.Done == 0:
		return false, goesOn
	case i.Finished.IsZero():
		return false, goesOn + ": so far it has come to " + affected
	case w.Unended > 0:
		return false, fmt.Sprintf("%s could not be changed, see failures: correct the cause, and use action=resume", phrase.Plural(w.Unended, "key"))
	case i.AsOf.IsZero():
		return false, uncounted
	case i.accepts(now):
		return false, i.stillAccepted()
	case w.Done == 0:
		affected = "the affected versions, and did before: there was nothing left to end"
	}
	evidence := "Vault refuses " + affected
	if i.UnknownTokens > 0 {
		evidence += fmt.Sprintf("; %s more had no key here", phrase.Plural(i.UnknownTokens, "token"))
	}
	return true, evidence
}

const goesOn = "the work goes on"

// accepts reports whether an affected version is accepted at now. What is recorded of its key may be
// a minute old, so that its time decides.
func (i *Incident) accepts(now time.Time) bool {
	return i.Counts.Accepted > 0 && i.Work.Ends.After(now)
}

// stillAccepted returns a sentence about the end of the last overlap.
func (i *Incident) stillAccepted() string {
	return fmt.Sprintf("the old versions are accepted until %s at the latest", clock.Stamp(i.Work.Ends))
}

// edge judges whether every verifier refuses the old keys. One that has not asked Vault for its
// MaxStale accepts nothing from its memory any more, so that nobody has to wait for it longer.
func (i *Incident) edge(now time.Time, verifiers []Verifier) (bool, string) {
	switch {
	case i.Finished.IsZero():
		return false, goesOn
	case i.AsOf.IsZero():
		return false, uncounted
	case i.accepts(now):
		return false, i.stillAccepted()
	}
	// The end of an overlap is in each answer that Vault gives after it was decided.
	ended := clock.Later(i.Finished, clock.NoLater(i.Work.Ends, i.Work.Changed))
	var behind []string
	for _, v := range verifiers {
		if until := v.until(ended); !v.Followed && now.Before(until) {
			behind = append(behind, fmt.Sprintf("%s until %s", v.Name, clock.Stamp(until)))
		}
	}
	if len(behind) > 0 && !i.edgeHasPassed() {
		return false, fmt.Sprintf("%d of %s may still accept an old key: %s at the latest", len(behind), phrase.Plural(len(verifiers), "verifier"),
			phrase.Few(behind, maxNamed, len(behind)))
	}
	switch len(verifiers) {
	case 0:
		return true, "no verifier is known that decides without asking Vault"
	case 1:
		return true, "the only verifier accepts no old key any more"
	}
	return true, fmt.Sprintf("none of %d verifiers accepts an old key any more", len(verifiers))
}

// edgeHasPassed reports whether every verifier was known to refuse the old keys at some time since
// they have ended. Then that stays so, although a new process does not know what each has
// followed.
func (i *Incident) edgeHasPassed() bool {
	at, passed := i.Passed[ItemEdge]
	return passed && !at.Before(i.Work.Changed) && !at.Before(i.Work.Ends)
}

// clients judges whether all clients have got, or use, a key that is safe after the leak. n is how
// many do. one and many say that in words, for one client and for several. waits reports whether a
// client is still missing.
func (i *Incident) clients(n int, one, many string, waits func(Client) bool) (bool, string) {
	all := i.Counts.Clients
	switch {
	case i.Finished.IsZero():
		return false, goesOn
	case i.Mode == End || i.Work.Done == 0:
		return true, "no successor was made"
	case i.AsOf.IsZero():
		return false, uncounted
	case all == 0:
		return true, "no client waits for a key: the affected ones were deleted, have ended on purpose, or live by leases"
	case n >= all && all == 1:
		return true, "the holder " + one
	case n >= all:
		return true, fmt.Sprintf("all %d holders %s", all, many)
	}
	if n == 1 || all == 1 {
		many = one
	}
	evidence := fmt.Sprintf("%d of %s %s", n, phrase.Plural(all, "holder"), many)
	var waiting []string
	for _, h := range i.Waiting {
		if waits(h) {
			waiting = append(waiting, h.Name)
		}
	}
	if len(waiting) > 0 {
		evidence += "; waiting for " + phrase.Few(waiting, maxNamed, all-n)
	}
	if i.Counts.MissingSuccessors > 0 {
		evidence += fmt.Sprintf("; %s had to be left without a new one, see failures", phrase.Plural(i.Counts.MissingSuccessors, "key"))
	}
	return false, evidence
}

// toldBy returns who has told the clients that have not fetched their new key, and when.
func (i *Incident) toldBy() string {
	var told []string
	for _, h := range i.Waiting {
		switch {
		case !h.ToldOnly:
		case h.ToldTime.IsZero():
			told = append(told, h.Name+" at an unknown time")
		default:
			told = append(told, fmt.Sprintf("%s by %s at %s", h.Name, cmp.Or(h.ToldBy, "an unknown person"), clock.Stamp(h.ToldTime)))
		}
	}
	if len(told) == 0 {
		return ""
	}
	return " (" + phrase.Few(told, maxNamed, i.Counts.ToldOnly) + ")"
}

// quiet judges whether nobody has tried an affected version for the quiet period.
func (i *Incident) quiet(now time.Time) (bool, string) {
	if i.Finished.IsZero() {
		return false, goesOn
	}
	tried, unless := "no request has used an old key since it ended", "if that stays so"
	if i.Work.Ends.Before(i.Started) { // what was before the incident is not known
		tried = "no request has used an old key since " + clock.Stamp(i.Finished)
	}
	switch {
	case i.accepts(now):
		tried, unless = "the old versions are still accepted", "if no request uses one after its end"
	case i.Tried.Count > 0:
		unless = "if no request uses one again"
		tried = fmt.Sprintf("the old key of %s was tried last at %s", i.Tried.Key, clock.Stamp(i.Tried.Time))
		if i.Tried.Source != "" {
			tried += " from " + i.Tried.Source
		}
		if i.Tried.Networks != "" {
			tried += ", by a client in " + i.Tried.Networks
		}
	}
	if until := i.quietFrom().Add(i.QuietPeriod); now.Before(until) {
		return false, fmt.Sprintf("%s; passes at %s %s", tried, clock.Stamp(until), unless)
	}
	return true, tried
}

// quietFrom returns since when nobody has tried an affected version that had ended.
func (i *Incident) quietFrom() time.Time {
	return clock.Later(clock.Later(i.Finished, i.Work.Ends), i.Tried.Time)
}
