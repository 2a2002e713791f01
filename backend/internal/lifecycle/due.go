// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// ReindexQueued calls Reindex for the keys that the store has reported since the last call. After
// an error it ends, and keeps that key for the next call.
func (kp *Keeper) ReindexQueued(ctx context.Context) error {
	for {
		select {
		case id := <-kp.Store.Reindex.Items():
			if err := kp.Reindex(ctx, id); err != nil {
				kp.Store.Reindex.PutBack(id)
				return err
			}
		default:
			return nil
		}
	}
}

// Reindex puts a key into the due index again if its entry there is lost, or is for much later
// than something is due. Otherwise it changes nothing.
func (kp *Keeper) Reindex(ctx context.Context, id string) error {
	defer kp.Store.LockKey(id)()
	k, err := kp.Store.Key(ctx, id)
	if err != nil || k == nil {
		return err
	}
	var r *role.Role
	if k.Deleted.IsZero() {
		if r, err = kp.RoleOf(ctx, k); err != nil {
			return err
		}
	}
	now := kp.Store.CorrectedNow()
	if !kp.Store.LostFromDueIndex(k.DueMinute) && !kp.Store.IndexedTooLate(k.DueMinute, kp.due(ctx, k, r, now)) {
		return nil
	}
	return kp.commit(ctx, k, k.Clone(), r, now)
}

// Reschedule files a key again if a change of its role has moved the time at which something is
// due. A rotation that was delayed or blocked is considered anew. It is no error if the key
// does not exist.
func (kp *Keeper) Reschedule(ctx context.Context, id string) error {
	_, _, _, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		next := k.Clone()
		next.Blocked = ""
		if _, ok := k.Active(); ok && !k.Unclaimed || k.EndedByForce {
			next.RotateAt = time.Time{} // else the key needs a version, whatever the schedule
		}
		due := kp.due(ctx, next, r, now)
		// A key that is late is stored in any case: Role.RotationDue judges its window by when that was.
		late := r.Rotates(k, now) && clock.Reached(r.Schedule().Next(k.LastRotation, k.ID), now)
		if k.RotateAt.IsZero() && !late && kp.Store.IndexedAt(k.DueMinute, due) {
			return k, nil
		}
		return next, nil
	})
	return unlessGone(err)
}
