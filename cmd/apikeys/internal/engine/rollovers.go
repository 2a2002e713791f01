// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"context"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

// RolloverList has the keys with a rollover under way.
type RolloverList struct {
	// Names are in the order that was asked for if Sorted is set. Otherwise the engine is older than
	// that order, and they are sorted by name.
	Names  []string `json:"keys"`
	Sorted bool     `json:"-"`
	// Info has what was recorded last of the first 1000, and Health the number of rollovers with each
	// health.
	Info   map[string]RolloverInfo `json:"key_info"`
	Health map[string]int          `json:"health"`
	// Doubtful are the keys whose current version may be a thief's. Their health does not show that.
	Doubtful []string `json:"doubtful"`
}

// Rollovers lists the keys with a rollover under way, sorted by deadline or health.
func (c *Client) Rollovers(ctx context.Context, order string) (*RolloverList, error) {
	l := &RolloverList{Sorted: true}
	err := c.api.Read(ctx, "rollovers", url.Values{"list": {"true"}, "sort": {order}}, l)
	if IsUnfit(err) { // an older engine does not have this order
		l.Sorted = false
		err = c.api.Read(ctx, "rollovers", url.Values{"list": {"true"}}, l)
	}
	if IsMissing(err) {
		return l, nil // there are none
	}
	return l, err
}

// Worst returns the keys whose clients are refused, or were, and those whose clients will be, the first
// to end first. The list must be sorted by health.
func (l *RolloverList) Worst() (failed, late []string, err error) {
	if !l.Sorted {
		return nil, nil, errOlder
	}
	n := l.Health["failed"]
	return l.Names[:n], l.Names[n : n+l.Health["at_risk"]+l.Health["stalled"]], nil
}

// WithDoubtful returns names, and after them the doubtful keys that are not among them.
func (l *RolloverList) WithDoubtful(names []string) []string {
	return slices.Concat(names, slices.DeleteFunc(slices.Clone(l.Doubtful), func(name string) bool { return slices.Contains(names, name) }))
}

// RolloversOf reads the rollovers of these keys, and returns them in the same order, with nil for
// each that is not under way any more. It calls done, which may be nil, with the number that it
// has read, perhaps from several goroutines.
func (c *Client) RolloversOf(ctx context.Context, names []string, done func(int)) ([]*Rollover, error) {
	all := make([]*Rollover, len(names))
	var read atomic.Int64
	err := Each(ctx, len(names), func(ctx context.Context, i int) (err error) {
		if all[i], err = c.Rollover(ctx, names[i]); err != nil {
			return err
		}
		if n := read.Add(1); done != nil {
			done(int(n))
		}
		return nil
	})
	return all, err
}

// CompareEnds puts the first end first, and last what has no end to come, which is the zero time.
func CompareEnds(a, b time.Time) int {
	if a.IsZero() != b.IsZero() {
		return b.Compare(a)
	}
	return a.Compare(b)
}
