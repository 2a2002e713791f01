// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// removeOldEvery is how often closed incidents are looked through.
const removeOldEvery = 24 * time.Hour

// Tick is called about once a minute. It stores how the keys of each incident stand, continues the
// work, sends its unqueued events, and records what of the checklists has passed. It
// touches no storage in a mount that never had an incident, nor for incidents of which nothing
// new is known.
func (r *Register) Tick(ctx context.Context) error {
	if !r.store.HasIncidents() {
		return nil
	}
	ids, err := r.all(ctx)
	if err != nil {
		return err
	}
	var failed error
	for _, id := range ids {
		goesOn := false
		err := r.with(ctx, id, func(rec *heldIncident) error {
			if err := r.tickIncident(ctx, rec); err != nil {
				return err
			}
			goesOn = rec.now.State() == Working || !r.live.complete(rec.now.UID) || r.live.listsFew(rec.now.UID)
			return nil
		})
		switch {
		case err == nil:
			if goesOn {
				r.Start(id)
			}
		case errors.Is(err, ErrNone):
		case errors.Is(err, store.ErrDamaged):
			r.Logger.Error("a stored incident cannot be read; its work does not continue", "incident", id, "error", err)
		default:
			failed = errors.Join(failed, err)
		}
	}
	r.live.dropUnknown()
	return errors.Join(failed, r.removeOld(ctx))
}

// Resume starts the work of each incident that was interrupted, and counts its keys. It touches no
// storage in a mount that never had an incident, nor after the first call. While the wall clock is not trusted, an
// incident with an overlap waits: its versions could end weeks too late.
func (r *Register) Resume(ctx context.Context) error {
	if !r.store.HasIncidents() {
		return nil
	}
	open, err := r.Unclosed(ctx)
	for id, i := range open {
		if i.State() == Working && (i.Mode != Rotate || r.store.Wall.Trusted()) || i.State() != Working && !r.live.complete(i.UID) {
			r.Start(id)
		}
	}
	return err
}

// Sweep does what Tick does, and waits until the work is done.
func (r *Register) Sweep(ctx context.Context) error {
	if err := r.Tick(ctx); err != nil {
		return err
	}
	open, err := r.Unclosed(ctx)
	for id := range open {
		if err == nil {
			err = r.goOn(ctx, id)
		}
	}
	return err
}

// tickIncident stores how the keys of an incident stand and what of its checklist has passed, if that is
// new, and sends its unqueued events. The caller holds the lock of rec.
func (r *Register) tickIncident(ctx context.Context, rec *heldIncident) error {
	now := r.store.Now()
	r.live.endTriedBy(rec.now.UID, now)
	next := r.current(rec.now).clone()
	if r.live.complete(next.UID) {
		next.stampPassed(now, r.Check(next))
	}
	err := r.sendUnqueued(ctx, next)
	asOf := next.AsOf
	next.AsOf = rec.now.AsOf
	if !next.equal(rec.now) {
		next.AsOf = asOf
		err = errors.Join(err, r.put(ctx, rec, next))
	}
	return err
}

// stampPassed records since when items have passed, and when all of them have.
func (i *Incident) stampPassed(now time.Time, checks []Check) {
	if i.Mode == Decide {
		return
	}
	passed := map[Item]time.Time{}
	for _, c := range checks {
		if c.State == Passed {
			passed[c.Item] = c.Time
		}
	}
	if all := len(passed) == len(Items); all == i.Completed.IsZero() {
		i.Completed = time.Time{}
		if all {
			i.Completed = now
			i.Timeline.Add(now, "", "all of the checklist has passed")
			if !i.ToldCompleted {
				i.ToldCompleted = true
				i.Unqueued = append(i.Unqueued, EventCompleted)
			}
		} else {
			i.Timeline.Add(now, "", "the checklist has items left again")
		}
	}
	i.Passed = passed
}

// removeOld removes closed incidents that were kept for long enough, and what a crash has left of
// others. It does so once in removeOldEvery, but not in the hour after a start or a jump of the wall
// clock, because that may be wrong.
func (r *Register) removeOld(ctx context.Context) error {
	now, elapsed := r.store.Now(), r.Keeper.Clock.Elapsed()
	r.mu.Lock()
	due := elapsed-r.removedOld >= removeOldEvery
	r.mu.Unlock()
	if !due || !r.store.Wall.Steady() {
		return nil
	}
	keep, err := r.Retention(ctx)
	if err != nil {
		return err
	}
	ids, err := r.closed.List(ctx)
	if err != nil {
		return err
	}
	open, err := r.all(ctx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if slices.Contains(open, id) {
			continue // a crash has undone its closing
		}
		i := &Incident{}
		found, err := r.closed.Get(ctx, id, i)
		if errors.Is(err, store.ErrDamaged) || err == nil && !found {
			continue
		}
		if err == nil && now.Sub(i.Closed) > keep {
			err = r.Delete(ctx, i)
		}
		if err != nil {
			return err
		}
	}
	if err := r.dropOrphans(ctx); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removedOld = elapsed
	return nil
}

// dropOrphans removes stored parts whose incident does not exist. A crash while one was
// opened, or right after it was closed, leaves them.
func (r *Register) dropOrphans(ctx context.Context) error {
	folders, err := r.parts.List(ctx)
	if err != nil {
		return err
	}
	for _, folder := range folders {
		uid, orphan := strings.TrimSuffix(folder, "/"), false
		// Who opens an incident holds its lock from before its parts are stored.
		err := r.with(ctx, IDOf(uid), func(rec *heldIncident) error { orphan = rec.now.UID != uid; return nil })
		switch {
		case errors.Is(err, ErrNone):
			orphan = true
		case err != nil && !errors.Is(err, store.ErrDamaged):
			return err
		}
		if orphan {
			r.dropParts(ctx, uid)
		}
	}
	return nil
}
