// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

// Outbox delivers the events of keys to webhooks. It is implemented by webhook.Outbox.
//
// The events of a key are unqueued from the commit that made them: they stay in its own entry until Copy
// has stored them for delivery. So each event is delivered at least once, with the same id,
// even if the process crashes in between.
type Outbox interface {
	// Copy stores events of a key for delivery. It may be repeated. If it fails, the events are
	// delivered later. Only the removal of a deleted key waits for that.
	Copy(ctx context.Context, k *keyring.Key, events []keyring.Event) error
	// Claimable reports whether a webhook would let the client of k claim a new version. why is
	// empty, or says why that is not possible, or why it may take long.
	Claimable(ctx context.Context, k *keyring.Key) (can bool, why string, err error)
}

// MaxUnqueuedKeys bounds how many keys with unqueued events wait in memory, see Keeper.Unqueued.
const MaxUnqueuedKeys = 16_384

// maxFailing is how many keys may fail in a row before CopyEvents ends.
const maxFailing = 8

// CopyEvents copies the events of the changes that were committed since it last ran to the
// outbox, and tries once more what could not be copied before. It returns the first error; what has
// failed is tried by the next run, unless the key is damaged in storage.
func (kp *Keeper) CopyEvents(ctx context.Context) error {
	failures, failed := worker.Failures{Most: maxFailing}, map[string]bool{}
	for range len(kp.Unqueued.Items()) {
		id := <-kp.Unqueued.Items()
		if failed[id] {
			continue // it is in the queue once more
		}
		err := kp.CopyUnqueued(ctx, id)
		if err != nil && !errors.Is(err, store.ErrDamaged) {
			failed[id] = true
			kp.Unqueued.PutBack(id)
		}
		if failures.Count(err); failures.TooMany() || ctx.Err() != nil {
			break
		}
	}
	return cmp.Or(ctx.Err(), failures.First)
}

// CopyUnqueued gives the unqueued events of a key to Outbox.Copy, and commits that the key keeps them no
// more.
func (kp *Keeper) CopyUnqueued(ctx context.Context, id string) error {
	defer kp.Store.LockKey(id)()
	k, err := kp.Store.Key(ctx, id)
	if err != nil || k == nil || len(k.Unqueued) == 0 {
		return err
	}
	if !k.Deleted.IsZero() {
		return kp.finishDelete(ctx, k)
	}
	r, err := kp.RoleOf(ctx, k)
	if err != nil {
		return err
	}
	next, err := kp.copyEvents(ctx, k)
	if err != nil {
		return err
	}
	return kp.commit(ctx, k, next, r, kp.Store.CorrectedNow())
}

// copyEvents gives the unqueued events of k to Outbox.Copy, and returns a copy of k that has none,
// which the caller commits. It returns k itself if it has none.
func (kp *Keeper) copyEvents(ctx context.Context, k *keyring.Key) (*keyring.Key, error) {
	if len(k.Unqueued) == 0 {
		return k, nil
	}
	err := kp.Outbox.Copy(ctx, k, k.Unqueued)
	if err == nil || ctx.Err() == nil { // else it was broken off, and says nothing
		kp.copyFails.Store(err != nil)
	}
	if err != nil {
		return nil, err
	}
	next := k.Clone()
	next.Trim(false)
	return next, nil
}

// copyBacklog copies the unqueued events of k at once, because they have become many, and returns the
// key as it is stored then. The request that has changed the key waits for that. So changes that
// come faster than their events can be copied are slowed down, and no event is dropped. It runs
// after the commit of the change, so that it delays no revocation. If it fails, the key keeps
// its events.
func (kp *Keeper) copyBacklog(ctx context.Context, k *keyring.Key, r *role.Role, now time.Time) *keyring.Key {
	copied, err := kp.copyEvents(ctx, k)
	if err == nil {
		err = kp.commit(ctx, k, copied, r, now)
	}
	if err != nil {
		kp.Logger.Debug("the events of a key could not be queued for webhooks; this is tried again", "key_id", k.ID, "owed", len(k.Unqueued), "error", err)
		return k
	}
	return copied
}

const (
	// copySoon is for how long each tick tries to copy the unqueued events of a key, and maxCopyPause
	// is the longest pause after that.
	copySoon     = 2 * time.Minute
	maxCopyPause = time.Hour
)

// copyAgainAt returns when a tick is to copy the unqueued events of k: the next one, or, if copying
// fails, after pauses that grow with the age of the oldest event.
func (kp *Keeper) copyAgainAt(k *keyring.Key, now time.Time) time.Time {
	age := now.Sub(k.Unqueued[0].Time)
	if age < copySoon || !kp.copyFails.Load() {
		return now
	}
	return now.Add(min(age, maxCopyPause))
}
