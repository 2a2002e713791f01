// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// Change is what a transition does to a key: it returns the changed key, which is a copy,
// or the one it was given where there is nothing to do.
type Change func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error)

// Update applies a transition to the key with this id under its lock and
// commits the result. It returns the key before and after, and its role then. The
// error is ErrNoKey, what change returned, or a failure of storage.
func (kp *Keeper) Update(ctx context.Context, id string, change Change) (before, after *keyring.Key, r *role.Role, err error) {
	return kp.update(ctx, id, kp.Store.Now, change)
}

// unlessGone returns the error of Update or Note, but nil if there is no such key.
func unlessGone(err error) error {
	if errors.Is(err, ErrNoKey) {
		return nil
	}
	return err
}

// Annotate is Update for a change that begins or ends no version, such as a first use that is noted.
// If the wall clock has jumped ahead, the change gets the time that it should show. Otherwise the
// key would still be judged by the wrong time once the clock is right again.
func (kp *Keeper) Annotate(ctx context.Context, id string, change Change) error {
	_, _, _, err := kp.update(ctx, id, kp.Store.CorrectedNow, change)
	return err
}

// update is Update with a function that returns the time to record.
func (kp *Keeper) update(ctx context.Context, id string, present func() time.Time, change Change) (before, after *keyring.Key, r *role.Role, err error) {
	defer kp.Store.LockKey(id)()
	before, err = kp.Store.Key(ctx, id)
	if err == nil && (before == nil || !before.Deleted.IsZero()) {
		err = ErrNoKey
	}
	if err == nil {
		r, err = kp.RoleOf(ctx, before)
	}
	if err != nil {
		return nil, nil, nil, err
	}
	now := present()
	after, err = change(before, r, now)
	if err != nil {
		return before, nil, r, err
	}
	if after == before {
		return before, before, r, nil
	}
	if after.Role != before.Role {
		if r, err = kp.RoleOf(ctx, after); err != nil {
			return before, nil, nil, err
		}
	}
	after.Unblock(before, now)
	if err := kp.commit(ctx, before, after, r, now); err != nil {
		return before, nil, r, err
	}
	if after.HasBacklog() {
		after = kp.copyBacklog(ctx, after, r, now)
	}
	return before, after, r, nil
}

// RoleOf returns the role of a key. A key without its role is a fault of
// storage: a role with members cannot be deleted.
func (kp *Keeper) RoleOf(ctx context.Context, k *keyring.Key) (*role.Role, error) {
	r, err := kp.Store.Role(ctx, k.Role)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, fmt.Errorf("role %q of %s is missing from storage: %w", k.Role, k.Label(), store.ErrDamaged)
	}
	return r, nil
}

// Observer is told of each change of a key, under the lock of the key. prev is nil for a new key.
// Each function may be nil.
type Observer struct {
	// Amend adds events to next that follow from the change, or whose time has come, and notes which
	// ones it has added. It changes nothing by which a key is accepted or rotates. It is not called
	// for new and deleted keys.
	Amend func(ctx context.Context, prev, next *keyring.Key, r *role.Role, now time.Time)
	// Due returns when Amend has something to add although nothing else happens, zero for never.
	Due func(k *keyring.Key, r *role.Role, now time.Time) time.Time
	// Before stores what must not be missing once next is stored. If it fails, nothing changes. The
	// change may still fail after it: the key says what is true, not what Before has stored.
	Before func(ctx context.Context, prev, next *keyring.Key) error
	// After is called once next is stored. If err is not nil, either state may be stored. After
	// touches no storage and locks no key, and a crash may come first.
	After func(prev, next *keyring.Key, err error)
}

// commit stores next in place of prev, which is nil for a new key, and files it under the time
// at which something is due for it. r is nil for a key that was deleted. Every change of a key
// ends here, but for the removal of a deleted one. After an error either state may be stored.
//
// First the observers add their events to next. Then the order of writes is: what observers store
// before, the index entries of next, next itself, which is the commit, and the removal of entries
// that are out of date. The new events of next are stored with it, and CopyEvents gives them to the
// outbox soon after.
func (kp *Keeper) commit(ctx context.Context, prev, next *keyring.Key, r *role.Role, now time.Time) error {
	next.Recorded = next.Now(now) // no later event gets an earlier time
	for _, o := range kp.Observers {
		if o.Amend != nil && prev != nil && r != nil {
			o.Amend(ctx, prev, next, r, now)
		}
	}
	next.Trim(kp.Store.HasHooks())
	due := kp.due(ctx, next, r, now)
	for _, o := range kp.Observers {
		if o.Before == nil {
			continue
		}
		if err := o.Before(ctx, prev, next); err != nil {
			return err
		}
	}
	err := kp.Store.CommitKey(ctx, prev, next, due)
	for _, o := range kp.Observers {
		if o.After != nil {
			o.After(prev, next, err)
		}
	}
	if err == nil && len(next.Unqueued) > 0 {
		kp.Unqueued.Add(next.ID)
	}
	return err
}

// due returns the next time at which a tick has to look at k, zero for never. That is no verdict:
// a tick decides anew what there is to do. r is nil for a deleted key.
func (kp *Keeper) due(ctx context.Context, k *keyring.Key, r *role.Role, now time.Time) time.Time {
	var due clock.Soonest
	now = k.Now(now)
	switch {
	case k.Deleted.IsZero():
		due.Add(k.NextDue(now, r.Policy(), kp.drained(ctx, k, r, now)))
		due.Add(r.NextRotation(k, now))
		due.Add(kp.observed(k, r, now))
	case k.Cleanup != nil:
		due.Add(now) // a crash may cut the deletion off
	}
	if len(k.Unqueued) > 0 {
		due.Add(kp.copyAgainAt(k, now))
	}
	return due.Time
}

// observed returns when an observer has something to add to k, zero for never.
func (kp *Keeper) observed(k *keyring.Key, r *role.Role, now time.Time) time.Time {
	var due clock.Soonest
	for _, o := range kp.Observers {
		if o.Due != nil {
			due.Add(o.Due(k, r, now))
		}
	}
	return due.Time
}

// drained returns whether the versions of k have drained that are still accepted past the end
// of their overlap.
func (kp *Keeper) drained(ctx context.Context, k *keyring.Key, r *role.Role, now time.Time) keyring.Drained {
	verdicts := keyring.Drained{}
	for i := range k.Versions {
		if v := &k.Versions[i]; v.StateAt(now) == keyring.StateRetiring && !now.Before(v.OverlapEnds) {
			verdicts[v.Number] = kp.Uses.Drained(ctx, k, v.Number, r.DrainQuietPeriod, now)
		}
	}
	return verdicts
}
