// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// What clients do with a key is no transition of it. Some of it is recorded in the history of the
// key.

// SetFirstRead records when a client was first given a version. It records no event.
func (kp *Keeper) SetFirstRead(ctx context.Context, id string, version int) error {
	return unlessGone(kp.Annotate(ctx, id, func(k *keyring.Key, _ *role.Role, now time.Time) (*keyring.Key, error) {
		return k.WithRead(version, now), nil
	}))
}

// SetTold records in the AppliedJob of an incident that a person has told the client of a version. by is
// empty and at is zero if that is not known.
func (kp *Keeper) SetTold(ctx context.Context, id, incident string, version int, by string, at time.Time) error {
	return unlessGone(kp.Annotate(ctx, id, func(k *keyring.Key, _ *role.Role, _ time.Time) (*keyring.Key, error) {
		return k.WithTold(incident, version, by, at), nil
	}))
}

// Emit commits an event that does not come from a transition, such as a first use. It calls
// note with a copy of the key, to which note adds the event. If note returns false, nothing is
// stored.
//
// A deleted key is found as long as it has compromised versions; note then gets no role. For
// any other key that does not exist, Emit does nothing.
func (kp *Keeper) Emit(ctx context.Context, id, actor string, note func(k *keyring.Key, r *role.Role, c keyring.Cause) bool) error {
	err := kp.Annotate(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		next := k.Clone()
		if !note(next, r, keyring.Cause{Now: k.Now(now), Actor: actor}) {
			return k, nil
		}
		return next, nil
	})
	if errors.Is(err, ErrNoKey) {
		return kp.emitDeleted(ctx, id, actor, note)
	}
	return err
}

// emitDeleted does what Emit does, for a deleted key of which only its compromised versions are
// left. Their use is still worth an alarm.
func (kp *Keeper) emitDeleted(ctx context.Context, id, actor string, note func(k *keyring.Key, r *role.Role, c keyring.Cause) bool) error {
	defer kp.Store.LockKey(id)()
	k, err := kp.Store.Key(ctx, id)
	if err != nil || k == nil || k.Deleted.IsZero() || len(k.Versions) == 0 || k.Cleanup != nil {
		return err
	}
	next, now := k.Clone(), k.Now(kp.Store.CorrectedNow())
	if !note(next, nil, keyring.Cause{Now: now, Actor: actor}) {
		return nil
	}
	return kp.commit(ctx, k, next, nil, now)
}
