// SPDX-License-Identifier: MPL-2.0

package rollover

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// Status is the verdict on a rollover.
type Status string

// The verdicts, from good to bad.
const (
	// OnTrack: the clients are Safe.
	OnTrack Status = "on_track"
	// Stalled: they are Late, and most requests use the old version while there is still time.
	Stalled Status = "stalled"
	// AtRisk: they are Late or Missing.
	AtRisk Status = "at_risk"
	// Failed: they are Refused, or Missing while the new version was never used.
	Failed Status = "failed"
)

// Clients says how the clients of an old version are. Status is the same in another word.
type Clients string

// The ways in which clients can be, from good to bad.
const (
	// Safe: all have moved, or the overlap is young.
	Safe Clients = "safe"
	// Late: late in the overlap, a source is still on the old version.
	Late Clients = "late"
	// Missing: the version has ended, and a source that used it last has not come since.
	Missing Clients = "missing"
	// Refused: a source was refused with it within a day, and has not moved since.
	Refused Clients = "refused"
)

// WorseThan reports whether c is worse than o.
func (c Clients) WorseThan(o Clients) bool {
	order := []Clients{Late, Missing, Refused}
	return slices.Index(order, c) > slices.Index(order, o)
}

// WorseThan reports whether s is worse than o. Nothing is better than OnTrack.
func (s Status) WorseThan(o Status) bool { return s.rank() > o.rank() }

// Urgency is 0 if nobody has to act, 1 if clients will be refused, and 2 if they are or were.
func (s Status) Urgency() int { return (s.rank() + 2) / 2 }

func (s Status) rank() int { return slices.Index([]Status{Stalled, AtRisk, Failed}, s) }

const (
	// Recent is the time over which traffic is compared.
	Recent = 30 * time.Minute
	// recently is Recent in words.
	recently = "30 minutes"
	// late is the share of an overlap after which most traffic should have
	// moved, and veryLate that after which nobody should be left.
	late     = 0.5
	veryLate = 0.8
	// lateUse says when a source that uses both versions in turn is still on the old one: if its
	// last use of that is less than a tenth of the overlap ago, and less than Recent.
	lateUse = 10
	// Nightly is how long a client may stay away and still be expected back.
	Nightly = 25 * time.Hour
	day     = 24 * time.Hour
	// Skew is how much earlier than the end of a version the time of a refusal can be that the end has caused.
	Skew = time.Second
	// most is the share of the traffic that has to have moved late in an overlap.
	most = 0.5
)

// Instance is the statement of a client instance about which version it uses.
type Instance struct {
	Name    string
	Version int
	Time    time.Time
}

// Rollover is what is known of the clients of a version that is being replaced.
type Rollover struct {
	From, To int
	// Promoted is when the new version took over; zero while it is pending.
	Promoted time.Time
	// Planned is the end of the overlap that clients were told, and Deadline the end that
	// verifiers enforce.
	Planned  time.Time
	Deadline time.Time
	// Ended is when the old version was retired; zero while it is accepted.
	Ended time.Time
	// KnownSince is when the record of use begins. After a start of the plugin earlier use may
	// be missing.
	KnownSince time.Time
	Sources    []Source
	Instances  []Instance
}

// Laggard is a source or an instance that is still on the old version.
type Laggard struct {
	Source   string
	Instance string
	LastUsed time.Time
	// Recently counts uses of the old version in the last Recent time.
	Recently uint64
	// Networks are the client networks of the source that are still on the old version, the one
	// that used it last first.
	Networks []usage.Client
	// counts is set if the source makes clients Late or Missing. It is not for networks that may be
	// instances which a deployment has replaced.
	counts bool
}

// Report is the judgement of a rollover at a moment.
type Report struct {
	Status  Status
	Clients Clients
	// Moved is the share of the recent traffic that is on the new version, from 0 to 1. Without
	// recent traffic it is the share of the sources that have moved, and 0 if no use is known.
	Moved    float64
	Laggards []Laggard
	// Lagging are the sources because of which clients are not Safe. Waiting is when one of them that was
	// not refused has come last.
	Lagging  []string
	Waiting  time.Time
	Evidence []string

	// refused is set if a source was refused since the end, whether or not it has moved since, and
	// aboutToFail if one that used the old version last did so shortly before the end.
	refused, aboutToFail bool
	// unproven is set if a source, or a network of the last day, was not accepted with a newer version
	// after the old one.
	unproven bool
}

// Judge judges a rollover at now: how much of the traffic has moved to the new version, and who is
// still on the old one. If use is not known, the evidence says so.
func (r Rollover) Judge(now time.Time) Report {
	// Clients that were never accepted, such as for a scope that they lack, lose nothing by the end of a version.
	r.Sources = slices.DeleteFunc(slices.Clone(r.Sources), func(s Source) bool { return s.Old.Total+s.New.Total == 0 && s.Old.LastStale.IsZero() })
	j := judge{r: r, now: now}
	j.weigh()
	j.findLaggards()
	j.report.Moved = j.moved()
	j.report.Clients = j.clients()
	j.report.Status = j.status()
	j.describe()
	return j.report
}

type judge struct {
	r      Rollover
	now    time.Time
	report Report

	oldRecent, newRecent uint64
	oldTotal, newTotal   uint64
	// behind are the sources that count as still on the old version, and lastRefused is the last refusal
	// of one that has not moved since.
	behind      []string
	lastRefused time.Time
	// onNew has the last use of the new version by client network, from any source.
	onNew map[record.Network]time.Time
}

// weigh adds up the use of all sources.
func (j *judge) weigh() {
	j.onNew = map[record.Network]time.Time{}
	for _, s := range j.r.Sources {
		for _, c := range s.New.Networks.Clients() {
			j.onNew[c.Network] = clock.Later(j.onNew[c.Network], c.Last)
		}
		j.oldRecent += s.Old.Recently
		j.newRecent += s.New.Recently
		j.oldTotal += s.Old.Total
		j.newTotal += s.New.Total
	}
}

// moved returns Report.Moved.
func (j *judge) moved() float64 {
	if all := j.oldRecent + j.newRecent; all > 0 {
		return float64(j.newRecent) / float64(all)
	}
	if j.oldTotal+j.newTotal == 0 {
		return 0
	}
	return float64(len(j.r.Sources)-len(j.behind)) / float64(len(j.r.Sources))
}

// findLaggards finds the sources that may still have clients on the old version, and the instances
// whose last statement is that they use it.
func (j *judge) findLaggards() {
	report, over := &j.report, !j.r.Ended.IsZero()
	lately := min(Recent, j.r.Planned.Sub(j.r.Promoted)/lateUse)
	for i := range j.r.Sources {
		s := &j.r.Sources[i]
		refused := over && j.r.Ended.Sub(s.Old.LastStale) < Skew
		stillRefused := refused && !s.Moved(s.Old.LastStale) && j.now.Sub(s.Old.LastStale) < day
		if stillRefused {
			j.lastRefused = clock.Later(j.lastRefused, s.Old.LastStale)
		}
		report.refused = report.refused || refused
		report.aboutToFail = report.aboutToFail || over && s.LeftBehind() && j.r.Ended.Sub(s.Old.LastUsed) < Recent
		report.unproven = report.unproven || !s.isProven(j.onNew, j.now.Add(-day))
		inTurn := !over && s.Old.LastUsed.After(s.New.FirstUsed) && j.now.Sub(s.Old.LastUsed) < lately
		l := Laggard{Source: s.Name, LastUsed: s.Old.LastUsed, Recently: s.Old.Recently, counts: true}
		complete, began := s.New.Networks.CompleteSince(j.r.Promoted), clock.Later(s.New.FirstUsed, j.r.Promoted)
		switch {
		case s.LeftBehind() || inTurn || stillRefused:
			since := j.r.Promoted
			if !complete { // those that have not come for an hour may be among the unknown ones
				since = clock.Later(since, s.Old.LastUsed.Add(-time.Hour))
			}
			l.Networks = s.networksBehind(j.onNew, since)
		case !complete:
			continue
		default:
			if l.Networks = s.networksBehind(j.onNew, clock.Later(began, j.now.Add(-Nightly))); len(l.Networks) == 0 {
				continue
			}
			if l.LastUsed, l.counts = l.Networks[0].Last, l.Networks[0].Last.Sub(began) > changeover; over && !l.counts {
				continue
			}
		}
		if report.Laggards = append(report.Laggards, l); l.counts {
			j.behind = append(j.behind, s.Name)
		}
		if l.counts && !refused {
			report.Waiting = clock.Later(report.Waiting, l.LastUsed)
		}
	}
	for _, i := range j.r.Instances {
		if i.Version == j.r.From {
			report.Laggards = append(report.Laggards, Laggard{Instance: i.Name, LastUsed: i.Time, counts: true})
		}
	}
	slices.SortFunc(report.Laggards, func(a, b Laggard) int {
		return strings.Compare(a.Source+"\x00"+a.Instance, b.Source+"\x00"+b.Instance)
	})
}

// progress returns the share of the overlap that is over.
func (j *judge) progress() float64 {
	whole := j.r.Planned.Sub(j.r.Promoted)
	if j.r.Promoted.IsZero() {
		return 0
	}
	if whole <= 0 {
		return 1
	}
	return min(1, float64(j.now.Sub(j.r.Promoted))/float64(whole))
}

// isStalled reports whether most requests use the old version in the second half of the overlap.
func (j *judge) isStalled() bool {
	return j.progress() >= late && j.oldRecent > 0 && j.report.Moved < most
}

func (j *judge) clients() Clients {
	over := !j.r.Ended.IsZero()
	if len(j.behind) == 0 || j.r.Promoted.IsZero() || !over && j.progress() < veryLate && !j.isStalled() {
		return Safe
	}
	switch j.report.Lagging = j.behind; {
	case !j.lastRefused.IsZero():
		return Refused
	case over:
		return Missing
	}
	return Late
}

func (j *judge) status() Status {
	switch clients := j.report.Clients; {
	case clients == Safe:
		return OnTrack
	case clients == Refused, clients == Missing && j.newTotal == 0:
		return Failed
	case clients == Late && j.progress() < veryLate:
		return Stalled
	}
	return AtRisk
}

func (j *judge) describe() {
	say := func(format string, args ...any) {
		j.report.Evidence = append(j.report.Evidence, fmt.Sprintf(format, args...))
	}
	if j.r.Promoted.IsZero() {
		say("version %d is pending", j.r.To)
		return
	}
	say("%.0f%% of the overlap is over", j.progress()*100)
	// Clients that have moved to a version between the two do not need the old one.
	between := j.r.To > j.r.From+1
	switch {
	case j.oldRecent+j.newRecent == 0 && between:
		say("no use of version %d or a newer one in the last %s", j.r.From, recently)
	case j.oldRecent+j.newRecent == 0:
		say("no use of either version in the last %s", recently)
	case between:
		say("in the last %s version %d had %s and newer ones had %d", recently, j.r.From, phrase.Plural(j.oldRecent, "use"), j.newRecent)
	default:
		say("in the last %s version %d had %s and version %d had %d", recently, j.r.From, phrase.Plural(j.oldRecent, "use"), j.r.To, j.newRecent)
	}
	if j.r.KnownSince.After(j.r.Promoted) {
		say("use is known in full only since %s", clock.Stamp(j.r.KnownSince))
	}
	if n := len(j.r.Sources); n > 0 {
		say("%d of %d sources have moved", n-len(j.behind), n)
	}
	if len(j.report.Lagging) > 0 {
		say("not known to have moved: %s", strings.Join(j.report.Lagging, ", "))
	}
	switch {
	case j.newTotal > 0 || j.oldTotal == 0:
	case between:
		say("no newer version has ever been used")
	default:
		say("version %d has never been used", j.r.To)
	}
	if !j.lastRefused.IsZero() {
		say("version %d was refused after its end, last at %s", j.r.From, clock.Stamp(j.lastRefused))
	} else if j.report.refused {
		say("version %d was refused after its end", j.r.From)
	}
}
