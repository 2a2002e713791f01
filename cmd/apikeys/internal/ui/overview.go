// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// overview is the first page. It shows what needs somebody, and what will happen in the
// next days.
type overview struct {
	Groups       []findings
	Count        int
	Well, Unseen []string
	Days         []day
	// Keys is the number of keys. Unread is the number of rollovers whose ends are missing.
	Keys, Unread int
	// Looking is set while the page has only the urgent findings, if any.
	Looking bool
}

// findings has the findings of one urgency.
type findings struct {
	Title string
	Cards []*card
}

// card has one finding, or several with the same cause. Then Title says what that is.
type card struct {
	Title string
	All   []finding
}

type finding struct {
	advice.Finding
	By moment
}

var urgencies = map[advice.Urgency]string{advice.Urgent: "Now", advice.Soon: "Soon", advice.Someday: "When you have time", advice.Known: "Good to know"}

// causes has the titles of cards with several findings.
var causes = map[string]string{ //nolint:gosec // titles, not secrets
	"lapsed": "Refused with a version whose overlap is over", "ended": "Refused with a version that a person has ended",
	"leaked": "Refused with a version that may have leaked", "closed": "Disabled or expired", "limits": "Refused for an address or a scope",
	"wrong_secret": "Refused for a wrong secret, or without a reported reason", "doubtful": "Replaced from an unknown network",
	"left_behind": "Used an old version last", "not_fetched": "New version not fetched",
}

func (s *server) overview(ctx context.Context, q *pageRequest) (any, error) {
	o, coming := &overview{}, &week{from: s.now().UTC(), events: map[[2]string]event{}}
	look := &advice.Advisor{Engine: q.engine, Commands: s.commands, Now: s.now}
	look.Done = func(n int) { q.progress(fmt.Sprintf("%d of %d checks done ...", n, advice.Checkups)) }
	look.Keys = func(page []engine.Key) {
		o.Keys += len(page)
		coming.keys(page)
		q.progress(phrase.Plural(o.Keys, "key") + " read ...")
	}
	look.Urgent = func(found []advice.Finding) { // the other checks may read every key, which takes a while
		q.first = &overview{Groups: s.byUrgency(found), Count: len(found), Looking: true}
	}
	look.Rollovers = coming.rollover
	report, err := look.Examine(ctx)
	if err != nil {
		return nil, err
	}
	if o.Groups = s.byUrgency(slices.Concat(report.Findings, report.Known)); !coming.hasEnds {
		o.Unread = report.Unread
	}
	o.Count, o.Well, o.Unseen, o.Days = len(report.Findings), report.Well, report.Unseen, coming.days(s)
	return o, nil
}

// byUrgency groups findings, which are sorted with the worst first, by urgency and then by cause.
func (s *server) byUrgency(all []advice.Finding) []findings {
	var groups []findings
	for _, f := range all {
		f.Text = engine.ShownText(f.Text)
		if title := urgencies[f.Urgency]; len(groups) == 0 || groups[len(groups)-1].Title != title {
			groups = append(groups, findings{Title: title})
		}
		group, cause := &groups[len(groups)-1], ""
		if f.Key != "" {
			cause = causes[f.Cause]
		}
		i := slices.IndexFunc(group.Cards, func(c *card) bool { return cause != "" && c.Title == cause })
		if i < 0 {
			i, group.Cards = len(group.Cards), append(group.Cards, &card{Title: cause})
		}
		group.Cards[i].All = append(group.Cards[i].All, finding{f, s.at(f.By)})
	}
	return groups
}

// dayEvents is how many events of a day are named one by one.
const dayEvents = 5

// week collects what will happen by itself in the next days.
type week struct {
	from time.Time
	// events are by key and text, because the end of a version is both in its rollover and in its key.
	events map[[2]string]event
	// hasEnds is set if the keys say when their versions end. With an older engine, only rollovers do.
	hasEnds bool
}

// event is something that will happen to a key.
type event struct {
	At        moment
	Key, What string
	// Name is that of the customer, or else of the key.
	Name string
	// kind is a noun for such events.
	kind string
	time time.Time
}

// day has the first events of a day, and how many others of each kind there are.
type day struct {
	Title  string
	Events []event
	More   []string
	others map[string]int
}

func (w *week) add(at time.Time, k *engine.Key, kind, what string) {
	if advice.IsAhead(at, w.from) {
		w.events[[2]string{k.Name, what}] = event{time: at, Key: k.Name, Name: cmp.Or(k.Customer(), k.Name), kind: kind, What: what}
	}
}

func (w *week) keys(page []engine.Key) {
	for i := range page {
		k := &page[i]
		w.hasEnds = w.hasEnds || k.Planned != nil
		if k.State == "disabled" || k.State == "expired" {
			continue // it neither rotates nor ends
		}
		w.add(k.Rotates, k, "rotation", "gets a new version")
		w.add(k.Expires, k, "key expiration", "expires")
		for _, c := range k.Planned {
			switch {
			case c.State == "active":
				w.add(c.Time, k, "activation", fmt.Sprintf("version %d becomes the current one", c.Version))
			case c.Version == k.Current:
				w.add(c.Time, k, "version end", fmt.Sprintf("version %d ends at the latest, by its age", c.Version))
			default:
				w.ends(c.Time, k, c.Version)
			}
		}
	}
}

func (w *week) rollover(name string, r *engine.Rollover) {
	w.ends(r.Deadline, &engine.Key{Name: name}, r.From)
}

func (w *week) ends(at time.Time, k *engine.Key, version int) {
	w.add(at, k, "version end", fmt.Sprintf("version %d ends", version))
}

// days returns the days on which something happens.
func (w *week) days(s *server) []day {
	var days []day
	for _, e := range slices.SortedFunc(maps.Values(w.events), func(a, b event) int {
		return cmp.Or(a.time.Compare(b.time), cmp.Compare(a.Key, b.Key), cmp.Compare(a.What, b.What))
	}) {
		title := e.time.UTC().Format("Monday, 2 January")
		switch int(e.time.Sub(w.from.Truncate(24*time.Hour)) / (24 * time.Hour)) {
		case 0:
			title = "Today"
		case 1:
			title = "Tomorrow"
		}
		if len(days) == 0 || days[len(days)-1].Title != title {
			days = append(days, day{Title: title, others: map[string]int{}})
		}
		last := &days[len(days)-1]
		if len(last.Events) == dayEvents {
			last.others[e.kind]++
			continue
		}
		e.At = s.at(e.time)
		last.Events = append(last.Events, e)
	}
	for i := range days {
		for _, kind := range slices.Sorted(maps.Keys(days[i].others)) {
			days[i].More = append(days[i].More, phrase.Plural(days[i].others[kind], "more "+kind))
		}
	}
	return days
}
