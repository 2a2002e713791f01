// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/picture"
)

// maxLaggards is how many clients that still use the old version are named.
const maxLaggards = 8

// frame draws the rollovers into this many columns and lines, where 0 means any number. It
// also returns how many of them had room.
func (w *watch) frame(width, height int) (lines []string, shown int) {
	b, now := w.board, w.Now()
	lines = console.Wrap(w.heading(), width)
	if !w.away.IsZero() {
		lines = append(lines, console.Wrap(w.paint(text.FgRed, fmt.Sprintf("Vault has not answered for %s: %s. Trying again.",
			picture.Span(now.Sub(w.away)), console.Plain(engine.Reason(w.trouble)))), width)...)
	}
	for _, name := range b.names {
		block := append([]string{""}, w.block(b.known[name], width, now)...)
		if height > 0 && shown > 0 && len(lines)+len(block) >= height {
			break
		}
		lines = append(lines, block...)
		shown++
	}
	if rest := len(b.list.Names) - shown; rest > 0 && shown > 0 {
		more := fmt.Sprintf("... and %d more.", rest)
		if height > 0 {
			lines = lines[:min(len(lines), height-1)]
		}
		lines = append(lines, more)
	}
	if width >= len(picture.Legend) && height > len(lines)+1 && shown > 0 {
		lines = append(lines, "", picture.Legend)
	}
	return lines, shown
}

// heading returns a line with the number of rollovers, and how many need somebody.
func (w *watch) heading() string {
	b := w.board
	count, under := map[string]int{}, len(b.list.Names)
	maps.Copy(count, b.list.Health)
	for _, name := range b.names { // what was read is newer than the list
		count[b.list.Info[name].Health]--
		if r := b.known[name].state; r != nil {
			count[r.Health]++
		} else {
			under--
		}
	}
	if under == 0 {
		return "No rollover is under way."
	}
	parts := []string{plural(under, "rollover")}
	for _, health := range []string{"failed", "at_risk", "stalled"} {
		if count[health] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count[health], words(health)))
		}
	}
	if !b.list.Sorted && len(b.names) < len(b.list.Names) {
		parts = append(parts, "most of them not looked at, because the plugin on the server is older than this command")
	}
	return strings.Join(parts, ", ") + "."
}

// words returns a health as people write it.
func words(health string) string { return strings.ReplaceAll(health, "_", " ") }

func (w *watch) paint(color text.Color, s string) string {
	if !w.Colours() {
		return s
	}
	return text.Colors{color}.Sprint(s)
}

// block returns the lines about one key.
func (w *watch) block(r *rollover, width int, now time.Time) []string {
	name := console.Plain(r.name)
	switch {
	case r.deleted:
		return console.Wrap(name+" is deleted.", width)
	case r.state == nil:
		lines := console.Wrap(name+" has no rollover under way.", width)
		return append(lines, r.draw(width, now)...)
	}
	colors := map[string]text.Color{"failed": text.FgRed, "at_risk": text.FgRed, "stalled": text.FgYellow}
	color := cmp.Or(colors[r.state.Health], text.FgGreen)
	change := r.change(now)
	lines := console.Wrap(fmt.Sprintf("%s: %s, %s.", name, w.paint(color, words(r.state.Health)), change.progress(now)), width)
	lines = append(lines, r.draw(width, now)...)
	for _, l := range r.state.Versions {
		if left := laggardNames(l.Laggards, now); left != "" {
			lines = append(lines, console.Wrap(fmt.Sprintf("Still on version %d: %s.", l.From, console.Plain(left)), width)...)
		}
	}
	if len(r.state.Laggards) == 0 {
		lines = append(lines, console.Wrap(fmt.Sprintf("No client is known to use version %d still.", r.state.From), width)...)
	}
	if f, needed := w.advisor().Rollover(r.name, r.state); needed {
		lines = append(lines, console.Wrap(console.Plain(engine.ShownText(f.Text)), width)...)
		lines = append(lines, console.WrapCommand(console.Plain(f.Command), width)...)
	} else if from := w.advisor().StillFrom(r.state.Behind()); from != "" && !r.state.Deadline.IsZero() { // without an end, the version is still the current one
		lines = append(lines, console.Wrap(console.Plain(from), width)...)
	}
	return lines
}

// laggardNames returns the clients that still use the old version, and when they were last
// seen.
func laggardNames(all []engine.Laggard, now time.Time) string {
	var names []string
	for _, l := range all[:min(len(all), maxLaggards)] {
		name := l.Shown()
		if !l.Used.IsZero() {
			name += " (" + picture.Span(max(0, now.Sub(l.Used))) + " ago)"
		}
		names = append(names, name)
	}
	return phrase.Few(names, maxLaggards, len(all))
}

// draw returns a picture of the versions that are accepted, or that clients still use.
func (r *rollover) draw(width int, now time.Time) []string {
	from, to := now, now
	var shown []picture.Version
	for i := range slices.Backward(r.versions) {
		v := &r.versions[i]
		left := r.state != nil && (v.Number == r.state.From || slices.ContainsFunc(r.state.Versions, func(l engine.Leaving) bool { return l.From == v.Number }))
		if !left && v.State != "active" && v.State != "pending" && v.State != "retiring" {
			continue
		}
		shown = append(shown, picture.Version{Number: v.Number, State: v.State, Past: r.past[v.Number], Until: v.Until, Uses: v.Uses, Used: v.Used})
		if v.Until.After(to) {
			to = v.Until
		}
		// The picture begins a little before the rollover.
		if begin := cmp.Or(v.Activated, v.Created); (r.state == nil || v.Number == r.state.To) && begin.Before(from) {
			from = begin
		}
	}
	if len(shown) == 0 {
		return nil
	}
	width = cmp.Or(width, 100)
	margin := to.Sub(from) / 8
	return picture.Draw(shown, picture.Fit(picture.Columns(width), from.Add(-margin), to.Add(margin), now), width, now)
}

// remember adds the new states in said to those known of a version. If a version was made
// current again since the last look, now is taken for the time of that.
func remember(known, said []picture.Change, now time.Time) []picture.Change {
	if len(known) == 0 {
		return said
	}
	latest := known[len(known)-1]
	for _, c := range said {
		if c.At.After(latest.At) && c.State != latest.State {
			known, latest = append(known, c), c
		}
	}
	if state := said[len(said)-1].State; state != latest.State {
		known = append(known, picture.Change{At: now, State: state})
	}
	return known
}
