// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// Delete ends a key for good. Only its compromised versions are remembered. The caller holds
// the lock of its name, if it has one. It is no error if the key does not exist. leaks are those of
// incidents that have not dealt with the key yet, see Key.WithLeakedImports.
func (kp *Keeper) Delete(ctx context.Context, id string, cause keyring.Cause, leaks ...keyring.Leak) error {
	defer kp.Store.LockKey(id)()
	k, err := kp.Store.Key(ctx, id)
	if err != nil || k == nil {
		return err
	}
	if k.Deleted.IsZero() {
		cause.Now = kp.Store.Now()
		if k, err = kp.storeTombstone(ctx, k, cause, leaks...); err != nil {
			return err
		}
	}
	if err := kp.finishDelete(ctx, k); err != nil {
		kp.Logger.Warn("the index entries of a deleted key could not be removed yet; this is tried again", "key_id", id, "error", err)
	}
	return nil
}

// storeTombstone stores a tombstone in place of a key, and returns it. From then on the key is
// deleted. finishDelete removes the rest, now or in a later tick.
func (kp *Keeper) storeTombstone(ctx context.Context, k *keyring.Key, cause keyring.Cause, leaks ...keyring.Leak) (*keyring.Key, error) {
	last := k
	for _, leak := range leaks {
		last = last.WithLeakedImports(cause, leak)
	}
	tomb := last.Tombstone(cause, kp.Store.Cleanup(last))
	if err := kp.commit(ctx, k, tomb, nil, cause.Now); err != nil {
		return nil, err
	}
	kp.Uses.Forget(k.ID)
	return tomb, nil
}

// finishDelete removes what a deleted key has left behind: its entries in the indexes, and its
// tombstone if that has no compromised versions. Before that it passes on the events that the
// key has not queued yet. After an error it has to be called again.
func (kp *Keeper) finishDelete(ctx context.Context, tomb *keyring.Key) error {
	copied, err := kp.copyEvents(ctx, tomb)
	if err != nil {
		return err
	}
	return kp.Store.FinishDelete(ctx, copied)
}
