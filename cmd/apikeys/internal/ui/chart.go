// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"cmp"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// versionChart is the picture of a key. It has a row for each version, all on the same axis of
// time, so that one sees which versions were accepted together and who used which.
type versionChart struct {
	Rows []chartRow
	// From and To are the ends of the axis. Now is the place of the present time on it, in
	// percent.
	From, To moment
	Now      float64
	// More is the number of versions without a row, because they ended long ago.
	More int
}

// chartRow is a version with its past and future states as bars, and its accepted uses.
type chartRow struct {
	Version int
	State   string
	// Words says what the bars show.
	Words string
	Bars  []bar
	Uses  []bar
	Total int64
}

// bar is a part of the axis, in percent of its length. A bar of uses also has a height.
type bar struct {
	X, Width, Y, Height float64
	// Kind is pending, active, overlap or coming.
	Kind string
}

const (
	// maxChartRows is how many versions are drawn.
	maxChartRows = 5
	// pastMost bounds the part of the axis before now, because uses are known for this
	// long.
	pastMost = 30 * 24 * time.Hour
	// pastLeast is the length of that part for a key that was made a moment ago.
	pastLeast = 10 * time.Minute
	// margin is the part of the axis that stays free after the last known event.
	margin = 0.04
	// leastWidth is the least width of a bar, in percent.
	leastWidth = 0.4
	// useHeight is the height of the bar for the busiest hour, in pixels.
	useHeight = 28
)

// span is a time during which a version was in one state.
type span struct {
	from, to time.Time
	kind     string
}

// life returns the states of a version over time, including future ones.
func life(v *engine.Version, all []engine.Version, now time.Time) (spans []span) {
	kinds := map[string]string{"pending": "pending", "active": "active", "retiring": "overlap"}
	past := engine.PastOf(v, all)
	for i, c := range past {
		to := now
		if i+1 < len(past) {
			to = past[i+1].At
		}
		if kind := kinds[c.State]; kind == "active" || kind != "" && c.At.Before(to) {
			spans = append(spans, span{c.At, to, kind})
		}
	}
	if ends := maxTime(v.Promotes, v.Until); (v.State == "pending" || v.State == "retiring") && ends.After(now) {
		spans = append(spans, span{now, ends, "coming"})
	}
	return spans
}

// drawVersions draws the versions of a key, newest first, with their use as far as it is known.
func (s *server) drawVersions(versions []engine.Version, use map[int]engine.Usage) *versionChart {
	now := s.now()
	// The axis shows the whole time in which versions are accepted, and as much time before
	// it, so that one sees how it was before the rollover.
	oldest, rollover, to := now, now, now
	lives := make([][]span, len(versions))
	for i := range versions {
		lives[i] = life(&versions[i], versions, now)
		for _, part := range lives[i] {
			oldest = minTime(oldest, part.from)
			to = maxTime(to, part.to)
			if part.kind != "active" && part.to.After(now.Add(-time.Hour)) {
				rollover = minTime(rollover, part.from)
			}
		}
	}
	from := now.Add(-pastMost)
	if rollover.Before(now) || to.After(now) {
		from = rollover.Add(-max(to.Sub(rollover)/2, pastLeast))
	}
	from = minTime(maxTime(from, oldest), now.Add(-pastLeast))
	to = to.Add(time.Duration(float64(to.Sub(from)) * margin))
	at := func(t time.Time) float64 { return 100 * float64(t.Sub(from)) / float64(to.Sub(from)) }

	l := &versionChart{From: s.at(from), To: s.at(to), Now: at(now)}
	busiest := int64(1)
	for i := range versions {
		v := &versions[i]
		drawn := chartRow{Version: v.Number, State: v.State, Words: s.said(v)}
		for _, part := range lives[i] {
			if begin, end := maxTime(part.from, from), part.to; !end.Before(begin) {
				drawn.Bars = append(drawn.Bars, bar{X: at(begin), Width: max(at(end)-at(begin), leastWidth), Kind: part.kind})
			}
		}
		if len(drawn.Bars) == 0 || len(l.Rows) == maxChartRows {
			l.More++
			continue
		}
		hours := map[time.Time]int64{}
		for _, source := range use[v.Number].Sources {
			for hour, n := range source.Hours {
				if !hour.Before(from.Truncate(time.Hour)) {
					hours[hour.UTC()] += n
				}
			}
		}
		for hour, n := range hours {
			busiest = max(busiest, n)
			drawn.Total += n
			end := minTime(hour.Add(time.Hour), now)
			if !v.Ended.IsZero() {
				end = minTime(end, v.Ended)
			}
			begin := max(at(maxTime(hour, v.Created)), 0) // no version was used before it was made
			drawn.Uses = append(drawn.Uses, bar{X: begin, Width: max(at(end)-begin, leastWidth), Height: float64(n)})
		}
		slices.SortFunc(drawn.Uses, func(a, b bar) int { return cmp.Compare(a.X, b.X) })
		l.Rows = append(l.Rows, drawn)
	}
	for _, drawn := range l.Rows {
		for i := range drawn.Uses {
			u := &drawn.Uses[i]
			u.Height = max(useHeight*u.Height/float64(busiest), 1) // a single use must be visible beside thousands
			u.Y = useHeight - u.Height
		}
	}
	return l
}

// said returns the state of a version in words.
func (s *server) said(v *engine.Version) string {
	switch v.State {
	case "pending":
		if v.Promotes.After(s.now()) {
			return "becomes the current one " + s.at(v.Promotes).Away()
		}
		return "pending until its first use"
	case "active":
		return "the current one, since " + s.at(v.Activated).Short()
	case "retiring":
		return "still accepted, until " + s.at(v.Until).Short()
	case "retired":
		text := "refused since " + s.at(v.Ended).Short()
		if v.Restorable.After(s.now()) {
			text += "; can be restored until " + s.at(v.Restorable).Short()
		}
		return text
	}
	return "revoked since " + s.at(v.Ended).Short()
}

func minTime(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
func maxTime(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// The labels of the axis are left out if they would overlap with "now".

// RoomBefore reports whether there is room for the label at the beginning.
func (l *versionChart) RoomBefore() bool { return l.Now > 30 }

// RoomAfter reports whether there is room for the label at the end.
func (l *versionChart) RoomAfter() bool { return l.Now < 70 }

// NowAnchor returns the alignment that keeps "now" inside the picture.
func (l *versionChart) NowAnchor() string {
	switch {
	case l.Now < 10:
		return "start"
	case l.Now > 90:
		return "end"
	}
	return "middle"
}

// Axis returns a label for the axis: the day, or the time of day if the axis is short.
func (l *versionChart) Axis(m moment) string {
	if l.To.time.Sub(l.From.time) < 48*time.Hour {
		return m.Clock()
	}
	return m.time.Format("2 Jan")
}
