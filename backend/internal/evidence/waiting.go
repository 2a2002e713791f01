// SPDX-License-Identifier: MPL-2.0

package evidence

import (
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// waiting has the lines of one key that are on no page yet, or on one in another form. There
// may be several lines for a version, because a commit failed or because the version was
// brought back: compare decides which is true. A waiting does not change once it is stored.
type waiting struct {
	Schema int    `json:"schema"`
	Lines  []Line `json:"lines"`

	// since is when the last line was added, by the clock's Elapsed.
	since time.Duration
	Extra jsonkeep.Extra `json:"+,omitempty"`
}

type waitingFields waiting

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (w waiting) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(waitingFields(w)) }

// UnmarshalJSON reads what waits of a key, and refuses a newer schema.
func (w *waiting) UnmarshalJSON(data []byte) error {
	return jsonkeep.Unmarshal(data, schema, (*waitingFields)(w))
}

// with returns the lines that wait once next is committed in place of prev: those of w, which
// may be nil, and fresh. It returns w itself if nothing changes.
//
// Once the key does not have a version any more, compare trusts its last line. So if next drops
// a version that has ended, the line that agrees with prev is put last. If next brings a
// version back, its former line is added, so that compare removes that from the pages.
func (w *waiting) with(prev, next *keyring.Key, fresh []Line) *waiting {
	n := &waiting{Schema: schema}
	if w != nil {
		n.Lines, n.Extra = slices.Clone(w.Lines), w.Extra
	}
	changed := len(fresh) > 0
	for i := range prev.Versions {
		v := &prev.Versions[i]
		after, kept := next.Version(v.Number)
		if !v.State.Ended() || kept && after.State.Ended() && after.EndedTime.Equal(v.EndedTime) {
			continue
		}
		if !kept && !slices.ContainsFunc(n.Lines, func(l Line) bool { return l.Version == v.Number }) {
			continue // its line is on a page, and no other line contradicts it
		}
		line := lineOf(prev, v)
		if index := slices.IndexFunc(n.Lines, func(l Line) bool { return l.agreesWith(v) }); index >= 0 {
			line = n.Lines[index]
			n.Lines = slices.Delete(n.Lines, index, index+1)
		}
		n.Lines, changed = append(n.Lines, line), true
	}
	if !changed {
		return w
	}
	n.Lines = append(n.Lines, fresh...)
	return n
}

// compare compares the waiting lines with the key as it is stored, nil if it is gone. put has
// the lines that are true, at most one for each version. drop has the positions at which these
// versions must have no line.
func (w *waiting) compare(k *keyring.Key) (put []Line, drop []string) {
	byVersion := map[int][]*Line{}
	for i := range w.Lines {
		l := &w.Lines[i]
		byVersion[l.Version] = append(byVersion[l.Version], l)
	}
	for _, number := range slices.Sorted(maps.Keys(byVersion)) {
		lines, stays := byVersion[number], ""
		if l := trueLine(lines, k, number); l != nil && l.kept() {
			put, stays = append(put, *l), l.Position()
		}
		for _, l := range lines {
			if l.Position() != stays {
				drop = append(drop, l.Position())
			}
		}
	}
	return put, drop
}

// trueLine returns the line that says how the version with this number really ended. lines are
// those of the version, in the order in which they were added. It returns nil if the version has
// not ended.
func trueLine(lines []*Line, k *keyring.Key, number int) *Line {
	v, kept := keyring.Version{}, false
	if k != nil {
		v, kept = k.Version(number)
	}
	switch {
	case !kept:
		return lines[len(lines)-1]
	case !v.State.Ended():
		return nil
	}
	for _, l := range slices.Backward(lines) {
		if l.agreesWith(&v) {
			return l
		}
	}
	l := lineOf(k, &v) // its line was stored before, or an older write has replaced it
	return &l
}
