// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// Behind is a key with clients that need help to change to its new version.
type Behind struct {
	Name     string            `json:"name"`
	Role     string            `json:"role,omitempty"`
	Metadata map[string]string `json:"custom_metadata,omitempty"`
	engine.Rollover
	// By is when the next clients will be refused. It is zero if they are refused already, or
	// were.
	By time.Time `json:"by,omitzero"`
	// Command helps them.
	Command string `json:"command"`
}

// LeftBehind returns all keys whose rollover needs somebody, or those of a role. The first old
// version to end comes first, and what has ended already comes last. done is called with the
// number of rollovers that were read, perhaps from several goroutines.
//
// An older engine does not say which rollovers these are. Then LeftBehind reads each one that is
// under way.
func (a *Advisor) LeftBehind(ctx context.Context, role string, done func(int)) ([]Behind, error) {
	list, err := a.Engine.Rollovers(ctx, "health")
	if err != nil {
		return nil, err
	}
	names := list.Names
	if len(names) > manyRollovers {
		if failed, late, err := list.Worst(); err == nil {
			names = list.WithDoubtful(slices.Concat(failed, late))
		}
	}
	all, err := a.behind(ctx, names, role, done, func(_ *engine.Rollover, needed bool) bool { return needed })
	slices.SortFunc(all, func(x, y Behind) int {
		return cmp.Or(engine.CompareEnds(x.By, y.By), strings.Compare(x.Name, y.Name))
	})
	return all, err
}

// NotMoved returns all keys with clients that still use an old version, or those of a role, the least
// moved first. It reads each rollover that is under way. done is called with the number of those that
// were read, perhaps from several goroutines.
func (a *Advisor) NotMoved(ctx context.Context, role string, done func(int)) ([]Behind, error) {
	list, err := a.Engine.Rollovers(ctx, "deadline")
	if err != nil {
		return nil, err
	}
	all, err := a.behind(ctx, list.Names, role, done, func(r *engine.Rollover, _ bool) bool {
		return len(r.Behind()) > 0 || r.Clients != engine.ClientsSafe && r.Clients != ""
	})
	for i := range all {
		all[i].By = all[i].NextEnd(a.Now())
	}
	slices.SortStableFunc(all, func(x, y Behind) int { return cmp.Or(cmp.Compare(x.Moved, y.Moved), engine.CompareEnds(x.By, y.By)) })
	return all, err
}

// behind reads the rollovers of these keys, and returns those of a role, or of all if role is empty,
// for which keep returns true. needed is set if somebody has to help the clients.
func (a *Advisor) behind(ctx context.Context, names []string, role string, done func(int), keep func(r *engine.Rollover, needed bool) bool) ([]Behind, error) {
	rollovers, err := a.Engine.RolloversOf(ctx, names, done)
	if err != nil {
		return nil, err
	}
	var all []Behind
	for i, r := range rollovers {
		if r == nil {
			continue // it has ended in the meantime
		}
		if f, needed := a.Rollover(names[i], r); keep(r, needed) {
			all = append(all, Behind{Name: names[i], Rollover: *r, By: f.By, Command: f.Command})
		}
	}
	return a.ofRole(ctx, all, role)
}

// ofRole adds the role and the metadata to keys of which only the names are known, and returns
// those of a role, or all if role is empty.
func (a *Advisor) ofRole(ctx context.Context, all []Behind, role string) ([]Behind, error) {
	err := engine.Each(ctx, len(all), func(ctx context.Context, i int) error {
		k, err := a.Engine.Key(ctx, all[i].Name)
		switch {
		case err == nil:
			all[i].Role, all[i].Metadata = k.Role, k.Metadata
		case engine.IsMissing(err), engine.IsForbidden(err) && role == "":
			return nil // the rest is worth showing
		}
		return err
	})
	return slices.DeleteFunc(all, func(b Behind) bool { return role != "" && b.Role != role }), err
}

// Names returns the first of these clients as text, and how many more there are.
func Names(clients []engine.Laggard) string {
	var names []string
	for i := range clients {
		if name := clients[i].Shown(); !slices.Contains(names, name) { // it may use two old versions
			names = append(names, name)
		}
	}
	return phrase.Few(names, 3, len(names))
}
