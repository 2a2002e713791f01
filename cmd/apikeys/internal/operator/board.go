// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/picture"
)

// manyRollovers is the greatest number of rollovers that are read one by one. Of the others, the health is
// the one that was recorded last.
const manyRollovers = 200

// rollover is what the board knows about a key.
type rollover struct {
	name    string
	deleted bool
	// state is nil if no rollover is under way.
	state *engine.Rollover
	// past has the states of each version
	// over time, also from before a version was made the current one again.
	versions []engine.Version
	past     map[int][]picture.Change
	reported string // the essence of the last Change that was reported
}

// board holds what is known about the rollovers that are watched. It reads only the first ones in the
// list of the engine, which has the worst first.
type board struct {
	engine *engine.Client
	now    func() time.Time
	// asked are the names of the keys to watch. None means all rollovers.
	asked []string

	list *engine.RolloverList
	// names are the keys that were read in the last look, the worst first.
	names   []string
	known   map[string]*rollover
	changes []Change
}

func newBoard(client *engine.Client, now func() time.Time, asked []string) *board {
	return &board{engine: client, now: now, asked: asked, known: map[string]*rollover{}, list: &engine.RolloverList{Names: asked, Sorted: true}}
}

// look reads the first room rollovers, and those that have left the list since the last look.
func (b *board) look(ctx context.Context, room int) error {
	list, names := b.list, slices.Clone(b.asked)
	if len(names) == 0 {
		var err error
		if list, err = b.engine.Rollovers(ctx, "health"); err != nil {
			return err
		}
		names = slices.Clone(list.Names[:min(room, len(list.Names))])
	}
	read := slices.Clone(names)
	for _, name := range slices.Sorted(maps.Keys(b.known)) {
		if !slices.Contains(list.Names, name) {
			read = append(read, name)
		} else if !slices.Contains(names, name) {
			delete(b.known, name) // worse ones have taken its place
		}
	}
	notes := make([]func(), len(read))
	if err := engine.Each(ctx, len(read), func(ctx context.Context, i int) (err error) {
		notes[i], err = b.ask(ctx, read[i])
		return err
	}); err != nil {
		return err
	}
	for _, update := range notes {
		update()
	}
	names = slices.DeleteFunc(names, func(name string) bool { return b.known[name] == nil })
	slices.SortStableFunc(names, func(x, y string) int { return b.known[y].rank() - b.known[x].rank() })
	b.list, b.names = list, names
	return nil
}

// rank returns how urgently the rollover needs somebody: 0 for not at all, 3 for the worst.
func (r *rollover) rank() int {
	if r.state == nil {
		return 0
	}
	return slices.Index([]string{"stalled", "at_risk", "failed"}, r.state.Health) + 1
}

// ask reads the rollover of a key, and its versions. It returns a function that stores the answer.
func (b *board) ask(ctx context.Context, name string) (update func(), err error) {
	r, err := b.engine.Rollover(ctx, name)
	if err != nil {
		return nil, err
	}
	k, err := b.engine.Key(ctx, name)
	switch {
	case err == nil:
		return func() { b.update(name, r, k.Versions, false) }, nil
	case engine.IsMissing(err):
		return func() { b.update(name, nil, nil, true) }, nil
	case engine.IsForbidden(err) && r != nil: // a token that may read only rollovers sees no bars
		return func() { b.update(name, r, nil, false) }, nil
	}
	return nil, err
}

// update stores what the engine has answered about a key. state is nil if no rollover is under way, and
// versions is nil if they were not read. If the state of the rollover has changed, update adds a Change.
func (b *board) update(name string, state *engine.Rollover, versions []engine.Version, deleted bool) {
	r := b.known[name]
	if r == nil {
		r = &rollover{name: name, past: map[int][]picture.Change{}}
		b.known[name] = r
	}
	r.state, r.deleted = state, deleted
	if versions != nil {
		r.versions = versions
	}
	for i := range versions {
		v := &versions[i]
		r.past[v.Number] = remember(r.past[v.Number], engine.PastOf(v, versions), b.now())
	}
	change := r.change(b.now())
	if reported := change.essence(); reported != r.reported {
		r.reported = reported
		b.changes = append(b.changes, change)
	}
	if state == nil && len(b.asked) == 0 {
		delete(b.known, name)
	}
}

// takeChanges returns what has changed since the last call.
func (b *board) takeChanges() []Change {
	all := b.changes
	b.changes = nil
	return all
}

// deleted returns the names in b.asked whose key has been deleted.
func (b *board) deleted() []string {
	var names []string
	for _, name := range b.asked {
		if r := b.known[name]; r != nil && r.deleted {
			names = append(names, name)
		}
	}
	return names
}
