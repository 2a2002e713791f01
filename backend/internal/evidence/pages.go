// SPDX-License-Identifier: MPL-2.0

package evidence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

const (
	// pageBytes is the size of a full page. Consul takes about 383 KiB as one entry, Raft a
	// megabyte.
	pageBytes = 256 << 10
	// maxRemoved bounds the pages that one call of expire removes.
	maxRemoved = 64
)

// pages store all lines in the order of their positions, divided into entries. The name of a
// page is the first position that can be on it, and it goes up to the name of the next page.
// Lines outside of that range are left from a division that a crash has interrupted, and are
// ignored.
type pages struct {
	folder store.Folder
	logger hclog.Logger
	// full is the size of a full page, in bytes of JSON.
	full int
	// misses notes, before lines are removed, that evidence from before a time may be missing.
	misses func(ctx context.Context, before time.Time) error

	mu sync.Mutex
	// names has the names of all pages in order. It is nil until they were listed, and after a
	// failure.
	names []string
	// oldest is when the first line of the first page ended, zero if that is not known.
	oldest time.Time
}

func newPages(s *store.Store, logger hclog.Logger, full int) pages {
	return pages{folder: s.Evidence(), logger: logger, full: full, misses: s.MissesEvidence}
}

type page struct {
	Schema int    `json:"schema"`
	Lines  []Line `json:"lines"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

type pageFields page

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (p page) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(pageFields(p)) }

// UnmarshalJSON reads a stored page, and refuses a newer schema.
func (p *page) UnmarshalJSON(data []byte) error {
	return jsonkeep.Unmarshal(data, schema, (*pageFields)(p))
}

// change has lines to be stored, by position, each in place of one that is there already, and
// positions whose lines are to be removed. If a position is in both, the line is stored.
type change struct {
	put  map[string]Line
	drop map[string]bool
}

func newChange() change { return change{put: map[string]Line{}, drop: map[string]bool{}} }

// add adds what compare returned for one key.
func (c *change) add(put []Line, drop []string) {
	for _, l := range put {
		c.put[l.Position()] = l
	}
	for _, position := range drop {
		c.drop[position] = true
	}
}

// positions returns all positions of the change in order.
func (c *change) positions() []string {
	all := maps.Clone(c.drop)
	for position := range c.put {
		all[position] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// on returns lines, which are in order, after the change. It applies only the part of the
// change from the position first up to end, and leaves out lines from end on. An empty text is
// no limit.
func (c *change) on(lines []Line, first, end string) []Line {
	within := func(position string) bool { return position >= first && (end == "" || position < end) }
	all := map[string]Line{}
	for _, l := range lines {
		if position := l.Position(); end == "" || position < end {
			all[position] = l
		}
	}
	for position := range c.drop {
		if within(position) {
			delete(all, position)
		}
	}
	for position, l := range c.put {
		if within(position) {
			all[position] = l
		}
	}
	changed := make([]Line, 0, len(all))
	for _, position := range slices.Sorted(maps.Keys(all)) {
		changed = append(changed, all[position])
	}
	return changed
}

// open lists the pages, unless their names are known. The caller holds mu.
func (p *pages) open(ctx context.Context) error {
	if p.names != nil {
		return nil
	}
	names, err := p.folder.List(ctx)
	if err != nil {
		return err
	}
	p.names, p.oldest = append([]string{}, names...), time.Time{}
	return nil
}

// pageOf returns the index of the page for a position, -1 if it comes before all pages.
func (p *pages) pageOf(position string) int {
	i, found := slices.BinarySearch(p.names, position)
	if !found {
		i--
	}
	return i
}

// end returns the first position that is no longer on the i-th page, which is the name of the
// next one. For -1 that is the first page. It is empty if no page follows.
func (p *pages) end(i int) string {
	if i+1 < len(p.names) {
		return p.names[i+1]
	}
	return ""
}

// apply stores a change. After a failure or a crash some of it may be stored: then the caller
// has to repeat it, which does no harm.
func (p *pages) apply(ctx context.Context, c change) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.open(ctx); err != nil {
		return err
	}
	for positions := c.positions(); len(positions) > 0; {
		i := p.pageOf(positions[0])
		if _, put := c.put[positions[0]]; i < 0 && !put {
			positions = positions[1:] // nothing stands there
			continue
		}
		if i < 0 {
			i, p.names = 0, slices.Insert(p.names, 0, positions[0])
		}
		end := p.end(i)
		if err := p.applyTo(ctx, i, c); err != nil {
			p.names = nil // what was stored is found out by listing them
			return err
		}
		positions = slices.DeleteFunc(positions, func(position string) bool { return end == "" || position < end })
	}
	return nil
}

// applyTo stores the part of a change that belongs on the i-th page. If the page has become too
// large it is divided, and the last part is stored first: as long as the page itself still has
// all lines, a crash loses none.
func (p *pages) applyTo(ctx context.Context, i int, c change) error {
	name, end := p.names[i], p.end(i)
	stored := page{}
	_, err := p.folder.Get(ctx, name, &stored)
	if errors.Is(err, store.ErrDamaged) {
		return p.applyBehind(ctx, i, c, err)
	}
	if err != nil {
		return err
	}
	lines := c.on(stored.Lines, name, end)
	if i == 0 && len(lines) > 0 {
		p.oldest = lines[0].EndedTime
	}
	parts, err := divide(lines, p.full)
	if err != nil {
		return err
	}
	var added []string
	for n, part := range slices.Backward(parts) {
		if n > 0 {
			name = part[0].Position()
			added = append([]string{name}, added...)
		} else {
			name = p.names[i]
		}
		if err := p.folder.Put(ctx, name, page{Schema: schema, Lines: part, Extra: stored.Extra}); err != nil {
			return err
		}
	}
	p.names = slices.Insert(p.names, i+1, added...)
	return nil
}

// applyBehind is applyTo for a page that cannot be read because of fault. It leaves that page
// as it is, and begins another one behind it with the first new line that belongs there.
func (p *pages) applyBehind(ctx context.Context, i int, c change, fault error) error {
	p.logger.Error("a page of evidence cannot be read; it is left as it is, and new evidence goes to another page", "page", p.names[i], "error", fault)
	end := p.end(i)
	var behind []string
	for _, position := range c.positions() {
		if _, put := c.put[position]; put && position > p.names[i] && (end == "" || position < end) {
			behind = append(behind, position)
		}
	}
	if len(behind) == 0 {
		return nil
	}
	p.names = slices.Insert(p.names, i+1, behind[0])
	return p.applyTo(ctx, i+1, c)
}

// divide divides lines into parts of at most full bytes. A larger line is a part of its own.
// There is at least one part.
func divide(lines []Line, full int) ([][]Line, error) {
	parts, begin, size := [][]Line{}, 0, 0
	for i := range lines {
		data, err := json.Marshal(&lines[i])
		if err != nil {
			return nil, fmt.Errorf("encode a line of evidence: %w", err)
		}
		if size += len(data) + 1; size > full && i > begin {
			parts, begin, size = append(parts, lines[begin:i]), i, len(data)+1
		}
	}
	return append(parts, lines[begin:]), nil
}

// read calls f for each line from a position on, in order, until f returns false. The lines are
// those that there will be once the change c is stored. damaged is how many pages were left out
// because they cannot be read.
func (p *pages) read(ctx context.Context, from string, c change, f func(l *Line) bool) (damaged int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.open(ctx); err != nil {
		return 0, err
	}
	for i := p.pageOf(from); i < len(p.names); i++ {
		stored, first := page{}, ""
		if i >= 0 {
			first = p.names[i]
			_, err := p.folder.Get(ctx, first, &stored)
			if errors.Is(err, store.ErrDamaged) {
				p.logger.Error("a page of evidence cannot be read", "page", first, "error", err)
				damaged++
			} else if err != nil {
				return damaged, err
			}
		}
		lines := c.on(stored.Lines, first, p.end(i))
		for j := range lines {
			if lines[j].Position() >= from && !f(&lines[j]) {
				return damaged, nil
			}
		}
	}
	return damaged, nil
}

// expire removes lines of versions that ended before a time. It removes pages that have only
// such lines, up to maxRemoved in one call. Lines on a page with younger ones go only once the
// oldest is older by slack, so that the page is not written each time.
//
// It first notes up to when lines will be missing. The wall clock may be wrong, and then younger
// lines are removed than those that are older than the retention.
func (p *pages) expire(ctx context.Context, before time.Time, slack time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.open(ctx); err != nil {
		return err
	}
	cutoff, old := positionAt(before), 0
	for old < maxRemoved && old+1 < len(p.names) && p.names[old+1] <= cutoff {
		old++
	}
	if old > 0 {
		if err := p.misses(ctx, timeAfter(p.names[old])); err != nil {
			return err
		}
	}
	for range old {
		if err := p.removeFirst(ctx); err != nil {
			return err
		}
	}
	if old == maxRemoved {
		return nil // the next call goes on
	}
	if len(p.names) == 0 || p.names[0] >= positionAt(before.Add(-slack)) || !p.oldest.IsZero() && !p.oldest.Before(before.Add(-slack)) {
		return nil
	}
	stored := page{}
	_, err := p.folder.Get(ctx, p.names[0], &stored)
	if errors.Is(err, store.ErrDamaged) {
		p.oldest = before // the page is read again once slack has passed
		return nil
	}
	if err != nil {
		return err
	}
	lines := (&change{}).on(stored.Lines, "", p.end(0))
	first := 0 // that stays
	for first < len(lines) && lines[first].EndedTime.Before(before) {
		first++
	}
	if first > 0 {
		if err := p.misses(ctx, timeAfter(lines[first-1].Position())); err != nil {
			return err
		}
	}
	young := lines[first:]
	if len(young) == 0 {
		return p.removeFirst(ctx)
	}
	if len(young) < len(stored.Lines) {
		stored.Lines = young
		if err := p.folder.Put(ctx, p.names[0], stored); err != nil {
			p.names = nil
			return err
		}
	}
	p.oldest = young[0].EndedTime
	return nil
}

func (p *pages) removeFirst(ctx context.Context) error {
	if err := p.folder.Delete(ctx, p.names[0]); err != nil {
		p.names = nil
		return err
	}
	p.names, p.oldest = p.names[1:], time.Time{}
	return nil
}
