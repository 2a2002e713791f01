// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"context"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

const (
	// mostClosed is how many closed incidents are listed. mostAffected is how many keys of
	// an incident are.
	mostClosed   = 50
	mostAffected = 20
)

// incidentsPage has the open incidents, and the names of closed ones.
type incidentsPage struct {
	Open       []incidentRow
	Closed     []string
	MoreClosed int
	// Command opens an incident.
	Command string
}

type incidentRow struct {
	ID, State, Reason string
	Opened            moment
}

// incidentState returns the state of an incident in words.
func incidentState(state, mode string) string {
	text := advice.State(state, mode)
	return strings.ToUpper(text[:1]) + text[1:]
}

func (s *server) incidents(ctx context.Context, q *pageRequest) (any, error) {
	ids, open, err := q.engine.Incidents(ctx)
	if err != nil {
		return nil, err
	}
	p := &incidentsPage{Command: s.commands.Apikeys("incident", "open")}
	for _, id := range ids {
		if i, isOpen := open[id]; isOpen {
			p.Open = append(p.Open, incidentRow{id, incidentState(i.State, i.Mode), i.Reason, s.at(i.Opened)})
		} else if len(p.Closed) < mostClosed {
			p.Closed = append(p.Closed, id)
		} else {
			p.MoreClosed++
		}
	}
	slices.SortStableFunc(p.Open, func(a, b incidentRow) int { return b.Opened.time.Compare(a.Opened.time) })
	return p, nil
}

// incidentPage has an incident, and what must still become true.
type incidentPage struct {
	*engine.Incident
	State  string
	Opened moment
	// Ended says what was done so far.
	Ended     string
	Checklist []check
	Passed    int
	Timeline  []happening
	Actions   []action
	// MoreKeys is the number of affected keys that are not named.
	MoreKeys int
}

// check is an item of the checklist.
type check struct{ What, State, Evidence string }

func (s *server) incident(ctx context.Context, q *pageRequest) (any, error) {
	i, err := q.engine.Incident(ctx, q.Name, mostAffected)
	if err != nil {
		return nil, err
	}
	p := &incidentPage{Incident: i, State: incidentState(i.State, i.Mode), Opened: s.at(i.Opened)}
	p.Ended = advice.Progress(i)
	for _, c := range i.Checklist {
		if c.State != "waiting" {
			p.Passed++
		}
		p.Checklist = append(p.Checklist, check{advice.CheckText(c.Item), c.State, engine.ShownText(c.Evidence)})
	}
	for _, l := range slices.Backward(i.Timeline) {
		p.Timeline = append(p.Timeline, happening{At: s.at(l.Time), What: l.Text, Actor: actor(l.Actor)})
	}
	p.MoreKeys = max(0, i.Keys-len(i.Affected))
	p.Actions = s.commands.NextSteps(i)
	return p, nil
}
