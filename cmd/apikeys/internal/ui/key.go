// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// keyPage has a key with its versions, who uses them, and what happened to it.
type keyPage struct {
	*engine.KeyDetail
	Created, Rotates, Expires moment
	// Why has what the command why prints.
	Why    []advice.Advice
	Health string
	// Evidence has the reasons for Health, if Worried is set.
	Evidence []string
	Worried  bool
	Moved    int
	Rolling  bool
	*versionChart
	Sources []sourceRow
	Columns []int // the numbers of the versions for which Sources has a column
	History []happening
	Old     []happening // the rest of the history, which would not fit on a screen
	Actions []action
	// These say why a part could not be read, if so.
	NoWhy, NoRollover, NoUse, NoHistory string
}

// sourceRow is one place that a key is used from.
type sourceRow struct {
	Name string
	// Uses has the number of uses in the last day for each of Columns.
	Uses []int64
	Used moment
	// Lagging means that it still uses a version that ends.
	Lagging bool
	// Networks are those of its clients that still use such a version.
	Networks []string
}

// happening is a line of the history.
type happening struct {
	At                        moment
	What, Actor, Reason, Type string
}

func (s *server) key(ctx context.Context, q *pageRequest) (any, error) {
	k, err := q.engine.Key(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	p := &keyPage{KeyDetail: k, Created: s.at(k.Key.Created), Rotates: s.at(k.Rotates), Expires: s.at(k.Expires)}
	var (
		id       *engine.Identity
		rollover *engine.Rollover
		use      map[int]engine.Usage
		past     []engine.Transition
	)
	// If a part cannot be read, the page says so in its place.
	var parts errgroup.Group
	read := func(what string, problem *string, ask func() error) {
		parts.Go(func() error {
			*problem = unread(ask(), what)
			return nil
		})
	}
	read("why clients are refused", &p.NoWhy, func() (err error) {
		id, err = q.engine.Identify(ctx, "name", q.Name)
		return err
	})
	read("how far the rollover is", &p.NoRollover, func() (err error) {
		rollover, err = q.engine.Rollover(ctx, q.Name)
		return err
	})
	read("who uses the key", &p.NoUse, func() (err error) {
		use, err = q.engine.Usage(ctx, q.Name)
		return err
	})
	read("what happened to the key", &p.NoHistory, func() (err error) {
		past, err = q.engine.History(ctx, q.Name)
		return err
	})
	_ = parts.Wait() // each part has stored its error
	if p.NoRollover != "" {
		rollover = nil
	}
	var lagging []engine.Laggard
	if rollover != nil {
		p.Rolling, p.Health, p.Moved, lagging = true, health(rollover), int(100*rollover.Moved), rollover.Behind()
		p.Worried = rollover.Clients != engine.ClientsSafe
		for _, text := range rollover.Evidence {
			p.Evidence = append(p.Evidence, engine.ShownText(text))
		}
	}
	if p.NoWhy == "" {
		look := &advice.Advisor{Engine: q.engine, Commands: s.commands, Now: s.now}
		p.Why = look.WithLeak(id, look.Explain(ctx, id, k, rollover))
		if id.Help != "" && id.Help != engine.NoHelp {
			p.Health = "Refused" // whatever its rollover does
		}
		if id.LeakIncident != "" {
			p.Health = "Leaked"
		}
	}
	p.versionChart = s.drawVersions(k.Versions, use)
	p.Columns, p.Sources = s.sources(k, use, lagging)
	p.History, p.Old = s.happenings(past)
	p.Actions = s.actions(k, id, rollover)
	return p, nil
}

// health says how the clients of a key are while it is being replaced.
func health(r *engine.Rollover) string {
	if r.Clients == engine.ClientsSafe && slices.ContainsFunc(r.Versions, func(l engine.Leaving) bool { return l.Incident != "" }) {
		return "An old version has leaked"
	}
	return cmp.Or(map[string]string{
		engine.ClientsSafe: "On track", engine.ClientsLate: "Clients will be left behind", engine.ClientsMissing: "Clients were left behind",
		engine.ClientsRefused: "Clients are refused",
	}[r.Clients], "Status of the clients unknown")
}

// mostColumns is how many versions have a column in the table of sources.
const mostColumns = 3

// sources returns who used the versions that are accepted or were used lately.
func (s *server) sources(k *engine.KeyDetail, use map[int]engine.Usage, lagging []engine.Laggard) (columns []int, rows []sourceRow) {
	since := s.now().Add(-24 * time.Hour)
	for _, v := range k.Versions { // newest first
		accepted := v.State == "pending" || v.State == "active" || v.State == "retiring"
		if len(columns) < mostColumns && (accepted || use[v.Number].Used.After(since)) {
			columns = append(columns, v.Number)
		}
	}
	slices.Reverse(columns)
	found := map[string]*sourceRow{}
	for i, number := range columns {
		for name, u := range use[number].Sources {
			row := found[name]
			if row == nil {
				row = &sourceRow{Name: engine.ShownSource(name), Uses: make([]int64, len(columns)), Used: s.at(u.Used)}
				for _, l := range lagging {
					if l.Source != name {
						continue
					}
					row.Lagging = true
					for _, n := range l.Networks {
						if !slices.Contains(row.Networks, n.Network) {
							row.Networks = append(row.Networks, n.Network)
						}
					}
				}
				found[name] = row
			}
			if u.Used.After(row.Used.time) {
				row.Used = s.at(u.Used)
			}
			for hour, n := range u.Hours {
				if hour.After(since) {
					row.Uses[i] += n
				}
			}
		}
	}
	for _, first := range []bool{true, false} { // those who must still move
		for _, name := range slices.Sorted(maps.Keys(found)) {
			if found[name].Lagging == first {
				rows = append(rows, *found[name])
			}
		}
	}
	return columns, rows
}

// firstHappenings is how many lines of the history are shown at first.
const firstHappenings = 8

var transitions = map[string]string{
	"key.created":         "The key was created",
	"key.updated":         "The key was changed",
	"key.expiring":        "The key expires soon",
	"key.expired":         "The key has expired",
	"key.rolled_back":     "Version %d is the current one again",
	"key.exchanged":       "The customer replaced version %d",
	"version.created":     "Version %d was created",
	"version.activated":   "Version %d became the current one",
	"version.first_used":  "Version %d was used for the first time",
	"version.retiring":    "Version %d was replaced, and is still accepted",
	"version.drained":     "Version %d is no longer used",
	"version.retired":     "Version %d has ended",
	"version.revoked":     "Version %d was revoked",
	"version.compromised": "Version %d was revoked because it leaked",
	"version.stale_use":   "Requests still use version %d",
	"overlap.extended":    "Version %d is accepted for longer",
	"rotation.upcoming":   "A rotation is planned",
	"rotation.blocked":    "A rotation was postponed",
	"rollover.reminder":   "Clients were reminded",
	"rollover.stalled":    "The rollover has stalled",
	"rollover.at_risk":    "Clients will be left behind",
	"rollover.failed":     "Clients were left behind",
	"rollover.completed":  "The rollover is complete",
	"anomaly.detected":    "Unusual use of the key",
	"claim.created":       "A claim code was created",
	"claim.redeemed":      "A claim code was exchanged for the key",
	"claim.reused":        "A used claim code was sent again",
}

func (s *server) happenings(past []engine.Transition) (first, old []happening) {
	for _, t := range past {
		what := transitions[t.Type]
		if strings.Contains(what, "%d") {
			what = fmt.Sprintf(what, t.Version)
		}
		h := happening{At: s.at(t.Time), What: cmp.Or(what, t.Type), Actor: actor(t.Actor), Reason: strings.Trim(t.Reason+"; "+engine.ShownText(t.Detail), "; "), Type: t.Type}
		if len(first) < firstHappenings {
			first = append(first, h)
		} else {
			old = append(old, h)
		}
	}
	return first, old
}

// actor returns who did something, or that it happened by itself.
func actor(name string) string {
	switch name {
	case "periodic", "lease":
		return "by itself"
	case "verify", "anomaly detection":
		return "seen at a check"
	case "":
		return ""
	}
	return "by " + name
}
