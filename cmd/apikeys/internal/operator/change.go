// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/picture"
)

// The states of a Change.
const (
	underWay = "under_way"
	isOver   = "over"
	isGone   = "deleted"
)

// Change is what `apikeys watch` prints for each change of a rollover if the output is not
// a terminal. It describes the new state.
type Change struct {
	Time time.Time `json:"time"`
	Name string    `json:"name"`
	// State is under_way, over or deleted. The other fields are set only with under_way.
	State  string  `json:"state"`
	From   int     `json:"from,omitempty"`
	To     int     `json:"to,omitempty"`
	Health string  `json:"health,omitempty"`
	Moved  float64 `json:"traffic_moved"`
	// Deadline is the time at which the old version ends or has ended.
	Deadline time.Time `json:"deadline,omitzero"`
	Accepted bool      `json:"accepted"`
	// Left has the clients that still use an old version.
	Left []string `json:"left"`
}

// change returns the present state of a rollover as a Change.
func (r *rollover) change(now time.Time) Change {
	c := Change{Time: now.UTC().Truncate(time.Second), Name: r.name, State: isOver, Left: []string{}}
	switch {
	case r.deleted:
		c.State = isGone
	case r.state != nil:
		s := r.state
		c.State, c.From, c.To, c.Health, c.Moved, c.Deadline = underWay, s.From, s.To, s.Health, s.Moved, s.Deadline
		c.Accepted = s.Deadline.IsZero() || s.Deadline.After(now)
		for _, l := range s.Behind() {
			if !slices.Contains(c.Left, l.Name()) {
				c.Left = append(c.Left, l.Name())
			}
		}
	}
	return c
}

// essence returns the parts of a Change for which a new one is reported if they differ. The
// share of traffic is not among them, because it changes all the time.
func (c *Change) essence() string {
	return fmt.Sprint(c.State, c.From, c.To, c.Health, c.Deadline.Unix(), c.Accepted, c.Left)
}

// progress returns a text about how far a rollover is, and until when the old version is
// accepted.
func (c *Change) progress(now time.Time) string {
	text := fmt.Sprintf("%.0f %% moved to version %d, ", 100*c.Moved, c.To)
	at := c.Deadline.UTC().Format(time.DateTime)
	switch {
	case c.Deadline.IsZero():
		return text + fmt.Sprintf("version %d has no end yet", c.From)
	case c.Accepted:
		return text + fmt.Sprintf("version %d ends in %s, at %s", c.From, picture.Span(c.Deadline.Sub(now)), at)
	}
	return text + fmt.Sprintf("version %d has ended at %s", c.From, at)
}

// line returns the Change as a line of text.
func (c *Change) line() string {
	text := c.Time.Format(time.DateTime) + " " + c.Name + ": "
	switch c.State {
	case isGone:
		return text + "deleted"
	case isOver:
		return text + "no rollover under way"
	}
	text += words(c.Health) + ", " + c.progress(c.Time)
	if len(c.Left) > 0 {
		text += "; left: " + phrase.Few(engine.ShownSources(c.Left), maxLaggards, len(c.Left))
	}
	return text
}
