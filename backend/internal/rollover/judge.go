// SPDX-License-Identifier: MPL-2.0

package rollover

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
)

// Judgement is a rollover away from one version: what is known of its clients, and the judgement.
type Judgement struct {
	Rollover
	Report Report
	// Accepted is set while the version is still accepted.
	Accepted bool
}

// Concerns reports whether somebody may have to act: the version is still accepted, or its
// clients are not safe.
func (l *Judgement) Concerns() bool { return l.Accepted || l.Report.Status != OnTrack }

// compare orders rollovers by urgency, the most urgent first. If two are equal in one point, the
// next one decides: somebody may have to act (Concerns), clients and health are worse, the new version
// has taken over, clients are still on the old version, the old version has the lower number.
func (l *Judgement) compare(o *Judgement) int {
	first := func(a, b bool) int {
		switch {
		case a == b:
			return 0
		case a:
			return -1
		}
		return 1
	}
	return cmp.Or(
		first(l.Concerns(), o.Concerns()),
		first(l.Report.Clients.WorseThan(o.Report.Clients), o.Report.Clients.WorseThan(l.Report.Clients)),
		first(l.Report.Status.WorseThan(o.Report.Status), o.Report.Status.WorseThan(l.Report.Status)),
		first(!l.Promoted.IsZero(), !o.Promoted.IsZero()),
		first(len(l.Report.Laggards) > 0, len(o.Report.Laggards) > 0),
		cmp.Compare(l.From, o.From),
	)
}

// Known is what is known of the use of a key.
type Known struct {
	// Versions has the use of each version, by its number.
	Versions map[int]usage.Version
	// Since is the time from which on all use is known.
	Since time.Time
}

// Judge judges each rollover of k that is under way, the worst first. There is one for each
// version from which clients have to move.
func Judge(k *keyring.Key, use Known, now time.Time) []Judgement {
	now = k.Now(now)
	old := oldVersions(k)
	all := make([]Judgement, 0, len(old))
	for _, v := range old {
		r := rolloverOf(k, v, use, now)
		all = append(all, Judgement{Rollover: r, Report: r.Judge(now), Accepted: v.AcceptedAt(now)})
	}
	slices.SortFunc(all, func(a, b Judgement) int { return a.compare(&b) })
	return all
}

// Recorded returns what the entry of k says of its worst rollover, without the use of its versions. k
// must have a rollover under way.
func Recorded(k *keyring.Key, now time.Time) Judgement {
	now = k.Now(now)
	worst := Judgement{Report: Report{Status: OnTrack}}
	for i, v := range oldVersions(k) {
		l := Judgement{Rollover: Rollover{From: v.Number, Promoted: v.SupersededTime, Deadline: v.AcceptedUntil}, Accepted: v.AcceptedAt(now)}
		l.Report.Status = OnTrack
		// Older plugins left the last health in a version whose rollover had completed.
		if status := Status(v.Health); status == Failed || status != "" && (l.Accepted || v.JudgedAtPercent == judgeAgain) {
			l.Report.Status = status
		}
		if i == 0 || l.compare(&worst) < 0 {
			worst = l
		}
	}
	return worst
}

// oldVersions returns the versions from which clients have to move: those that were superseded
// and are still accepted, or can be restored for clients left behind, and the active one if
// another is pending. If there is none of these but a pending version, it returns the one
// before that.
func oldVersions(k *keyring.Key) []*keyring.Version {
	if !k.RollingOver() {
		return nil
	}
	next, pending := k.Pending()
	pending = pending && !next.AwaitsUse()
	var old []*keyring.Version
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.State == keyring.StateRetiring && !v.AwaitsRotation() || v.LeftBehind() || pending && v.State == keyring.StateActive {
			old = append(old, v)
		}
	}
	if before := len(k.Versions) - 2; len(old) == 0 && before >= 0 {
		old = append(old, &k.Versions[before])
	}
	return old
}

// successorOf returns the number of the version to which clients of v have to move: the active
// one. If that is v itself, or if there is none, it is the pending one, or else the one that
// superseded v.
func successorOf(k *keyring.Key, v *keyring.Version) int {
	active, ok := k.Active()
	if ok && active.Number != v.Number {
		return active.Number
	}
	if pending, waits := k.Pending(); waits {
		return pending.Number
	}
	return v.SupersededBy
}

// rolloverOf gathers what is known of the clients of one version that is being left.
func rolloverOf(k *keyring.Key, from *keyring.Version, known Known, now time.Time) Rollover {
	use := known.Versions
	r := Rollover{
		From: from.Number, To: successorOf(k, from), Promoted: from.SupersededTime, Planned: from.OverlapEnds, Deadline: from.AcceptedUntil,
		KnownSince: known.Since,
	}
	if from.StateAt(now).Ended() {
		r.Ended = from.AcceptedUntil
	}
	names := map[string]bool{}
	for number, v := range use {
		if number == from.Number || isSuccessor(k, from.Number, number) {
			for name := range v.Sources {
				names[name] = true
			}
		}
	}
	shown := usage.DisplayNames(names)
	for name := range names {
		s := SourceOf(k, use, from.Number, name, now)
		s.Name = shown[name]
		r.Sources = append(r.Sources, s)
	}
	slices.SortFunc(r.Sources, func(a, b Source) int { return strings.Compare(a.Name, b.Name) })
	for _, c := range k.Confirmations {
		r.Instances = append(r.Instances, Instance{Name: c.Instance, Version: c.Version, Time: c.Time})
	}
	return r
}

// isSuccessor reports whether a client that uses version number has moved away from version
// from: the version is newer, or it is active.
func isSuccessor(k *keyring.Key, from, number int) bool {
	v, ok := k.Version(number)
	return ok && number != from && (number > from || v.State == keyring.StateActive)
}
