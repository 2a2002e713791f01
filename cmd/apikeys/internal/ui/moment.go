// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// moment is a time in the form in which a page shows it. The page says once that all times
// are UTC.
type moment struct{ time, now time.Time }

func (s *server) at(t time.Time) moment { return moment{t.UTC(), s.now().UTC()} }

// Known reports whether there is a time.
func (m moment) Known() bool { return !m.time.IsZero() }

// Past reports whether the time is over.
func (m moment) Past() bool { return !m.time.After(m.now) }

// ISO returns the time for programs.
func (m moment) ISO() string { return m.time.Format(time.RFC3339) }

// Date returns the day and the time of day, with the year if it is not the present one.
func (m moment) Date() string {
	if m.time.Year() != m.now.Year() {
		return m.time.Format("2 Jan 2006, 15:04")
	}
	return m.time.Format("Mon 2 Jan, 15:04")
}

// Short returns Date without the day of the week.
func (m moment) Short() string { return strings.TrimPrefix(m.Date(), m.time.Format("Mon ")) }

// Clock returns only the time of day.
func (m moment) Clock() string { return m.time.Format("15:04") }

// Away returns the distance from now in words: 3 days ago, in 5 minutes.
func (m moment) Away() string {
	d := m.time.Sub(m.now)
	switch {
	case d >= time.Minute:
		return "in " + words(d)
	case d > -time.Minute:
		return "now"
	}
	return words(-d) + " ago"
}

// words returns a duration in the largest unit that is exact enough.
func words(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Hour:
		return phrase.Plural(int(d/time.Minute), "minute")
	case d < 2*day:
		return phrase.Plural(int(d/time.Hour), "hour")
	}
	return phrase.Plural(int(d/day), "day")
}
