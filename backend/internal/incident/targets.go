// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// targetsPart is the name under which the targets of an incident are stored.
const targetsPart = "targets"

type targetList struct {
	Schema  int      `json:"schema"`
	Targets []Target `json:"targets"`
}

type storedTargets targetList

// UnmarshalJSON reads stored targets and refuses those of a newer schema.
func (l *targetList) UnmarshalJSON(data []byte) error {
	return jsonkeep.Unmarshal(data, schema, (*storedTargets)(l))
}

// Targets returns the keys that an incident is about, none for a whole role.
func (r *Register) Targets(ctx context.Context, i *Incident) ([]Target, error) {
	if i.Keys == 0 {
		return nil, nil
	}
	var list targetList
	found, err := r.parts.In(i.UID).Get(ctx, targetsPart, &list)
	if err != nil {
		return nil, fmt.Errorf("read the keys of incident %q: %w", i.ID, err)
	}
	if !found && i.Closed.IsZero() {
		return nil, fmt.Errorf("the keys of incident %q are missing from storage: %w", i.ID, store.ErrDamaged)
	}
	return list.Targets, nil
}

// Reported returns an incident that is not closed, came from a report, and is about all
// versions of t. If mode ends them at once, the incident has to do that, too. It returns nil if there
// is none.
func (r *Register) Reported(ctx context.Context, t Target, mode Mode) (*Incident, error) {
	open, err := r.Unclosed(ctx)
	if err != nil {
		return nil, err
	}
	for _, i := range open {
		if i.Reports == 0 || mode.EndsAtOnce() && (!i.Mode.EndsAtOnce() || i.Paused) {
			continue
		}
		targets, err := r.targetsOf(ctx, i)
		if errors.Is(err, store.ErrDamaged) {
			continue // it holds up no report about other keys
		}
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(targets, func(of Target) bool { return of.covers(t) }) {
			return i, nil
		}
	}
	return nil, nil
}

// ReportedAgain counts one more report for each incident with one of these UIDs, if it came
// from a report and is not closed.
func (r *Register) ReportedAgain(ctx context.Context, uids map[string]bool) error {
	if len(uids) == 0 {
		return nil
	}
	open, err := r.Unclosed(ctx)
	for _, i := range open {
		if i.Reports > 0 && uids[i.UID] {
			r.live.mu.Lock()
			r.live.of(i.UID).reports++
			r.live.mu.Unlock()
		}
	}
	return err
}

// AddReport adds a line to the timeline of the incident with this UID, unless that came from a report
// and counts them. Anybody can repeat a report, so each text is added once.
func (r *Register) AddReport(ctx context.Context, uid, actor, text string) error {
	_, err := r.Change(ctx, IDOf(uid), func(i *Incident) error {
		if i.UID != uid || i.Reports > 0 || i.Timeline.Dropped > 0 || slices.ContainsFunc(i.Timeline.Lines, func(l Line) bool { return l.Text == text }) {
			return ErrNone
		}
		i.Timeline.Add(r.store.Now(), actor, text)
		return nil
	})
	if errors.Is(err, ErrNone) || errors.Is(err, store.ErrDamaged) {
		return nil
	}
	return err
}

// targetsOf returns the targets of an incident. It reads them from storage only once.
func (r *Register) targetsOf(ctx context.Context, i *Incident) (targets []Target, err error) {
	err = r.with(ctx, i.ID, func(rec *heldIncident) error {
		if rec.targets == nil {
			if rec.targets, err = r.Targets(ctx, rec.now); err != nil {
				return err
			}
		}
		targets = rec.targets
		return nil
	})
	if errors.Is(err, ErrNone) {
		return nil, nil // closed in the meantime
	}
	return targets, err
}

// covers reports whether t includes all versions of other.
func (t Target) covers(other Target) bool {
	return t.KeyID == other.KeyID && (t.Versions == nil || !slices.ContainsFunc(other.Versions, func(n int) bool { return !slices.Contains(t.Versions, n) }))
}

// SortTargets returns targets in the order in which the work goes through them, with one for
// each key.
func SortTargets(targets []Target) []Target {
	targets = slices.Clone(targets)
	slices.SortStableFunc(targets, func(a, b Target) int { return strings.Compare(a.KeyID, b.KeyID) })
	joined := targets[:0]
	for _, t := range targets {
		if n := len(joined); n > 0 && joined[n-1].KeyID == t.KeyID {
			last := &joined[n-1]
			if last.Versions != nil && t.Versions != nil {
				last.Versions = append(slices.Clone(last.Versions), t.Versions...)
				slices.Sort(last.Versions)
				last.Versions = slices.Compact(last.Versions)
				last.Digests = append(slices.Clone(last.Digests), t.Digests...)
			} else {
				last.Versions, last.Digests = nil, nil // all of them
			}
			continue
		}
		joined = append(joined, t)
	}
	return joined
}

// TargetOf returns the target with this key, and reports whether there is one.
func TargetOf(targets []Target, keyID string) (Target, bool) {
	index, named := slices.BinarySearchFunc(targets, keyID, func(t Target, id string) int { return strings.Compare(t.KeyID, id) })
	if !named {
		return Target{KeyID: keyID}, false
	}
	return targets[index], true
}

// batch is a few keys that are done together, and the last of them.
type batch struct {
	ids []string
	cursor
	// last is set if no key comes after them.
	last bool
}

// next returns the keys of an incident that come after from, chunk at most. It goes through several
// parts of a role if they have few keys each.
func (r *Register) next(ctx context.Context, i *Incident, from cursor) (*batch, error) {
	b := &batch{cursor: from}
	for part, err := range r.members(ctx, i, from.Part) {
		if err != nil {
			return nil, err
		}
		if part.Shard != b.Part {
			b.Part, b.After = part.Shard, ""
		}
		first, found := slices.BinarySearch(part.IDs, b.After)
		if found {
			first++
		}
		some := part.IDs[first:min(len(part.IDs), first+chunk-len(b.ids))]
		if len(some) > 0 {
			b.ids, b.After = append(b.ids, some...), some[len(some)-1]
		}
		if first+len(some) < len(part.IDs) {
			return b, nil
		}
	}
	b.last = true
	return b, nil
}

// members goes through the keys of an incident, from a part on. Named keys are one part.
func (r *Register) members(ctx context.Context, i *Incident, part int) iter.Seq2[store.Part, error] {
	if i.Role != "" {
		return r.store.Members(ctx, i.Role, part)
	}
	return func(yield func(store.Part, error) bool) {
		targets, err := r.targetsOf(ctx, i)
		named := store.Part{IDs: make([]string, len(targets))}
		for n := range targets {
			named.IDs[n] = targets[n].KeyID
		}
		yield(named, err)
	}
}
