// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// Cleanup returns the index entries that have to be removed when k is deleted. The digests
// of versions stay that are compromised, or become so with the deletion.
func (s *Store) Cleanup(k *keyring.Key) keyring.Cleanup {
	c := keyring.Cleanup{Name: k.Name, Role: k.Role}
	for _, v := range k.Versions {
		if v.Imported && !v.HasLeaked() {
			c.Imported = append(c.Imported, s.importedPath(v.Digest)[len(importedPrefix):])
		}
	}
	return c
}

// FinishDelete removes the index entries that a tombstone lists. Then it removes the
// tombstone itself, unless that has compromised versions to remember. It may be repeated.
// The caller holds the lock of the key. If a new key has taken over the name or an imported
// token, its entries stay.
func (s *Store) FinishDelete(ctx context.Context, tomb *keyring.Key) error {
	ctx, cancel, err := detach(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	if c := tomb.Cleanup; c != nil {
		if c.Name != "" {
			defer s.names.remove(c.Name)
			if err := s.removePointer(ctx, namePrefix+c.Name, tomb.ID); err != nil {
				return err
			}
		}
		if err := s.remove(ctx, memberPath(c.Role, tomb.ID)); err != nil {
			return err
		}
		// The cache may still lead from these tokens to the deleted key. That gives the
		// same answer as no key, and a new import of the token replaces it.
		for _, hmac := range c.Imported {
			if err := s.removePointer(ctx, importedPrefix+hmac, tomb.ID); err != nil {
				return err
			}
		}
	}
	if len(tomb.Versions) > 0 {
		next := tomb.Clone()
		next.Cleanup, next.CustomMetadata = nil, nil
		return s.CommitKey(ctx, tomb, next, time.Time{})
	}
	write := s.keys.writing(tomb.ID)
	err = s.remove(ctx, keyPrefix+tomb.ID)
	write.done(err)
	if err != nil {
		return err
	}
	if tomb.DueMinute != 0 {
		s.due.remove(ctx, tomb.DueMinute, tomb.ID)
	}
	return nil
}
