// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const (
	// reportEntries bounds the entries of one report; the engine takes 1000. Nearly
	// always maxStrings is reached first.
	reportEntries = 1000
	// maxCount bounds one count of a report.
	maxCount = 1_000_000_000
	// counting is the longest time between the decision about a use and its count.
	counting = time.Second
)

// run reports each ReportInterval until ctx ends.
func (u *usage) run(ctx context.Context) {
	loop.Every(ctx, u.v.config.ReportInterval, nil, func() { u.report(ctx) })
}

// report sends the reports that failed before, and then what has been counted since. It
// reports whether all of it was taken. What is not sent stays pending.
func (u *usage) report(ctx context.Context) bool {
	if !u.send(ctx) {
		return false
	}
	u.prepare()
	return u.send(ctx)
}

// prepare makes reports of everything that is pending. They are complete up to a moment
// ago. If something was lost, a new run tells the engine so.
func (u *usage) prepare() {
	now := u.v.now()
	u.collect()
	collected := u.v.now()
	f, pending := u.takePending()
	complete := !u.networksSkipped.Swap(f.clientNetworks == networksOff)
	if f.generation == 0 && len(pending) == 0 {
		return // nothing has happened, and Vault's time is not known
	}
	// There may be a million entries, so u.mu is not held while they are made. What is
	// counted meanwhile goes into the next reports.
	u.ready(entriesOf(pending, f, collected, complete), f, now)
}

// takePending removes and returns everything that is pending, with the state of the
// feed whose clock the reports use.
func (u *usage) takePending() (*feedState, map[useKey]use) {
	u.mu.Lock()
	defer u.mu.Unlock()
	pending := u.pending
	u.pending, u.sources = map[useKey]use{}, map[useKey]int{}
	u.v.shortcuts.networks.turn.Add(1)
	if u.losing {
		u.losing = false
		u.startRun()
	}
	return u.v.feed.Load(), pending
}

// entriesOf returns the entries that report pending, which was collected at collected,
// with times by the clock of f. complete means that networks were recorded all the time.
func entriesOf(pending map[useKey]use, f *feedState, collected mono, complete bool) []Use {
	entries := make([]Use, 0, len(pending))
	for k, p := range pending {
		last := time.Time{}
		if f.generation > 0 {
			last = vaultTime(f.earliest(min(p.last, collected))).Truncate(time.Millisecond)
		}
		for first := true; first || p.count > 0 || p.refused > 0; first = false {
			e := Use{KeyID: k.key, Version: k.version, Source: k.source, Count: min(p.count, maxCount), Refused: min(p.refused, maxCount), LastUsed: last, Code: k.code}
			if k.code == "" {
				e.Networks, e.NetworksComplete = p.networks.report(f.clientNetworks == networksMasked, complete)
			} else if p.refused > 0 {
				e.RefusedNetworks, e.NetworksComplete = p.networks.report(f.clientNetworks == networksMasked, true)
			}
			p.count -= e.Count
			p.refused -= e.Refused
			entries = append(entries, e)
		}
	}
	return entries
}

// ready makes reports of entries and appends them to unsent. By the clock of f, they
// are complete up to a little before now.
func (u *usage) ready(entries []Use, f *feedState, now mono) {
	u.mu.Lock()
	defer u.mu.Unlock()
	through := time.Time{}
	if f.generation > 0 {
		through = vaultTime(f.earliest(now) - int64(counting)).Truncate(time.Millisecond)
	}
	for first := true; first || len(entries) > 0; first = false {
		part := entries[:fitting(entries, u.most)]
		entries = entries[len(part):]
		u.sequence++
		if len(entries) == 0 {
			u.through = through
		} else if u.through.After(through) {
			u.through = time.Time{} // the clock has gone back a little
		}
		u.unsent = append(u.unsent, Report{
			Verifier: u.v.config.Name, Boot: u.thisRun.Load().id, Sequence: u.sequence, ReportedThrough: u.through, Entries: part,
		})
	}
	// A reset may have set the clock back since f. If that happens from here on,
	// wentBack finds these reports in unsent.
	if latest := u.v.feed.Load(); latest.generation != f.generation && f.behind(vaultTime(latest.read), latest.sent) > 0 {
		u.goBack(latest)
	}
}

// wentBack is called after a reset that has set Vault's clock back to that of f. Nobody
// can know yet whether the reports that wait are complete up to a time in the future,
// so it clears their ReportedThrough, and sets later times of use to now.
func (u *usage) wentBack(f *feedState) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.goBack(f)
}

// goBack is wentBack for callers that hold u.mu.
func (u *usage) goBack(f *feedState) {
	u.through = time.Time{}
	now := vaultTime(f.earliest(u.v.now())).Truncate(time.Millisecond)
	for i := range u.unsent {
		r := &u.unsent[i]
		r.ReportedThrough = time.Time{}
		r.Entries = slices.Clone(r.Entries)
		for j := range r.Entries {
			if e := &r.Entries[j]; e.LastUsed.After(now) {
				e.LastUsed = now
			}
		}
	}
}

// send sends the reports that are ready, in order, until one fails. A report that is
// refused for its size, or twice for another reason, is divided. If a single entry is
// refused like this, it is given up.
func (u *usage) send(ctx context.Context) bool {
	for {
		r, ok := u.next()
		if !ok {
			return true
		}
		bounded, cancel := context.WithTimeout(ctx, u.v.config.RequestTimeout)
		answer, err := u.v.engine.Report(bounded, r)
		cancel()
		if err != nil {
			large := vaultclient.IsTooLarge(err)
			if ctx.Err() == nil { // else the request was ended, which is no failure
				u.failed(err)
			}
			switch {
			case !judged(err):
				u.unsure = true
				return false
			case !large && r.Sequence > u.refused:
				u.refused = r.Sequence
				return false
			case len(r.Entries) > 1:
				u.divide(!large)
			default:
				u.v.log.Error("a report of use is refused and given up; what it told is lost", "sequence", r.Sequence, "error", err)
				u.giveUp()
			}
			continue
		}
		u.v.stats.reports.Add(1)
		u.resolveDoubt(answer.Duplicate)
		u.taken(&r, answer.Errors)
		if u.failing {
			u.failing = false
			u.v.log.Info("use is reported again")
		}
	}
}

func (u *usage) failed(err error) {
	u.v.stats.reportFailures.Add(1)
	if !u.failing {
		u.failing = true
		u.v.log.Warn("use cannot be reported; it is kept, and adds up", "error", err)
	}
}

// taken removes the first report, which the engine took with these errors. Entries with
// an error are lost, because they would be refused again. This needs no new run: if
// such an entry could belong to a version that exists, the engine itself does not treat
// the report as complete.
func (u *usage) taken(r *Report, errs []EntryError) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.done(r)
	dropped := map[int]bool{}
	for _, e := range errs {
		if e.Index < 0 || e.Index >= len(r.Entries) || dropped[e.Index] {
			continue
		}
		dropped[e.Index] = true
		entry := &r.Entries[e.Index]
		u.lost += entry.Count + entry.Refused
		if len(dropped) == 1 {
			u.v.log.Warn("the engine does not count some use", "key_id", entry.KeyID, "version", entry.Version, "of", len(errs))
		}
	}
}

// giveUp removes the first report, and the parts that belong to it, and counts their
// uses as lost. The reports after them can then be sent.
func (u *usage) giveUp() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for range 1 + u.held {
		u.lost += u.done(&u.unsent[0])
	}
	u.losing = true
	u.held, u.doubted, u.unsure = 0, false, false
	u.most = reportEntries // the size was not the reason
}

// done removes r, the first report, and returns how many uses it has. The caller holds
// u.mu.
func (u *usage) done(r *Report) (uses uint64) {
	uses = usesIn(r)
	u.unreported -= uses
	u.unsent[0] = Report{} // else its entries would stay in memory until all reports are sent
	if u.unsent = u.unsent[1:]; len(u.unsent) == 0 {
		u.unsent = nil
	}
	return uses
}

func usesIn(r *Report) (uses uint64) {
	for i := range r.Entries {
		uses += r.Entries[i].Count + r.Entries[i].Refused
	}
	return uses
}
