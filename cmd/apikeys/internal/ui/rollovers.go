// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// mostRollovers is how many rollovers are read for a page. Each needs a request.
const mostRollovers = 200

// rolloversPage has the rollovers under way, the next deadline first. Those without a deadline
// to come are last.
type rolloversPage struct {
	All []rolloverRow
	// Total is the number of rollovers. Others is how many of them the page leaves out, and
	// First says which it has instead.
	Total, Others int
	First         string
	// Behind lists all keys whose clients need help, Names the names of all rollovers, and Live
	// shows rollovers in a terminal.
	Behind, Names, Live string
}

type rolloverRow struct {
	Name     string
	From, To int
	Deadline moment
	Moved    int
	Health   string
	// Laggards names the clients that still use the old version.
	Laggards string
	// Command helps them, if they need help.
	Command string
	// next is the deadline if it is to come, and otherwise zero.
	next time.Time
}

func (s *server) rollovers(ctx context.Context, q *pageRequest) (any, error) {
	list, err := q.engine.Rollovers(ctx, "deadline")
	if err != nil {
		return nil, err
	}
	names := list.Names
	p := &rolloversPage{
		Total: len(names), Behind: s.commands.Apikeys("keys", "-left-behind"),
		Names: s.commands.List("rollovers"), Live: s.commands.Apikeys("watch"),
	}
	if p.Others = len(names) - mostRollovers; p.Others > 0 {
		names, p.First = names[:mostRollovers], "that end first"
		if !list.Sorted {
			p.First = "that come first by name, because the plugin on the server is older than this page and does not sort them by their ends"
		}
	}
	read, err := q.engine.RolloversOf(ctx, names, nil)
	if err != nil {
		return nil, err
	}
	look := &advice.Advisor{Engine: q.engine, Commands: s.commands, Now: s.now}
	for i, r := range read {
		if r == nil {
			continue // it has ended in the meantime
		}
		row := rolloverRow{
			Name: names[i], From: r.From, To: r.To, Deadline: s.at(r.Deadline),
			Moved: int(100 * r.Moved), Health: health(r), Laggards: advice.Names(r.Laggards),
		}
		if row.next = r.NextEnd(s.now()); !row.next.IsZero() {
			row.Deadline = s.at(row.next)
		}
		if f, needed := look.Rollover(names[i], r); needed {
			row.Command = f.Command
		}
		p.All = append(p.All, row)
	}
	slices.SortStableFunc(p.All, func(a, b rolloverRow) int {
		return cmp.Or(engine.CompareEnds(a.next.Truncate(time.Minute), b.next.Truncate(time.Minute)), a.Moved-b.Moved) // least moved first in a wave
	})
	return p, nil
}
