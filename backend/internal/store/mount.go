// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const mountSchema = 1

// mountState is the one entry that a mount needs at its start.
type mountState struct {
	Schema int `json:"schema"`
	// DataKey encrypts the plaintext of versions, AES-256-GCM.
	DataKey []byte `json:"data_key"`
	// IndexKey is the HMAC-SHA-256 key of the index of imported tokens.
	IndexKey []byte `json:"index_key"`
	// HasImports is set before the first import and never unset.
	HasImports bool `json:"has_imports,omitempty"`
	// HasHooks is set before the first webhook and never unset.
	HasHooks bool `json:"has_hooks,omitempty"`
	// HasHandovers is set before the first hand-over code and never unset.
	HasHandovers bool `json:"has_handovers,omitempty"`
	// HasIncidents is set before the first incident and never unset.
	HasIncidents bool `json:"has_incidents,omitempty"`
	// EvidenceSince is the time from which on the evidence of ended versions is complete.
	EvidenceSince time.Time `json:"evidence_since,omitzero"`
	// MarkedIDs is set if all ids of keys have marks; see MadeUp. If marks are ever
	// computed in another way, this field and fenceEntry.Marks need new JSON names, or existing
	// keys are refused. marked_ids and marks are taken: under these names, a mark had one
	// character.
	MarkedIDs bool `json:"ids_have_marks,omitempty"`

	// Extra has the stored fields that this code does not know.
	Extra jsonkeep.Extra `json:"+,omitempty"`
	// stale is set if another node has written the entry since it was read.
	stale bool
	// changes counts how often this node has learned of a write of the entry.
	changes uint64
}

// mountKeyLength is the length in bytes of the mount's keys.
const mountKeyLength = 32

type mountFields mountState

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (m mountState) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(mountFields(m)) }

// UnmarshalJSON reads a stored mountState and refuses one that this code must
// not use. The schema is judged first: a newer one may change everything else.
func (m *mountState) UnmarshalJSON(data []byte) error {
	if err := jsonkeep.Unmarshal(data, mountSchema, (*mountFields)(m)); err != nil {
		return fmt.Errorf("the mount's storage: %w", err)
	}
	if len(m.DataKey) != mountKeyLength || len(m.IndexKey) != mountKeyLength {
		return errors.New("a key of the mount is missing or has a wrong length")
	}
	return nil
}

// openMount returns the mount's own entry. If there is none, it stores one with new keys
// and reports that the mount is new, or returns ErrReadOnly on a node that cannot write.
func openMount(ctx context.Context, e entries, now time.Time, rand io.Reader, writable bool) (m mountState, isNew bool, err error) {
	if found, err := e.get(ctx, mountPath, &m); err != nil || found {
		return m, false, err
	}
	if !writable {
		return m, false, ErrReadOnly
	}
	m = mountState{
		Schema: mountSchema, DataKey: make([]byte, mountKeyLength), IndexKey: make([]byte, mountKeyLength), EvidenceSince: now, MarkedIDs: true,
	}
	for _, key := range [][]byte{m.DataKey, m.IndexKey} {
		if _, err := io.ReadFull(rand, key); err != nil {
			return m, false, fmt.Errorf("make the mount's keys: %w", err)
		}
	}
	return m, true, e.put(ctx, mountPath, m)
}

// HasImports reports whether any token of this mount may have been made
// elsewhere. It costs no storage access, except once after another node wrote.
func (s *Store) HasImports(ctx context.Context) (bool, error) {
	m, err := s.freshMount(ctx)
	return m.HasImports, err
}

// freshMount returns the mount's own entry. It reads the entry again if another node has
// written it, without holding mountMu, which commits, polls and loads of keys need.
func (s *Store) freshMount(ctx context.Context) (mountState, error) {
	s.mountMu.RLock()
	m := s.mount
	s.mountMu.RUnlock()
	if !m.stale {
		return m, nil
	}
	fresh := mountState{}
	if found, err := s.get(ctx, mountPath, &fresh); err != nil || !found {
		return m, err
	}
	s.mountMu.Lock()
	defer s.mountMu.Unlock()
	if s.mount.changes == m.changes { // else what was read may be outdated already
		fresh.changes = m.changes
		s.mount = fresh
	}
	return fresh, nil
}

// flagImports must be called before the first import. If the import then fails, the flag
// stays set, which does no harm.
func (s *Store) flagImports(ctx context.Context) error {
	return s.setFlag(ctx, func(m *mountState) *bool { return &m.HasImports })
}

// HasHooks reports, without storage access, whether the mount ever had a
// webhook.
func (s *Store) HasHooks() bool {
	s.mountMu.RLock()
	defer s.mountMu.RUnlock()
	return s.mount.HasHooks
}

// FlagHooks must be called before the first webhook is stored.
func (s *Store) FlagHooks(ctx context.Context) error {
	return s.setFlag(ctx, func(m *mountState) *bool { return &m.HasHooks })
}

// HasClaims reports, without storage access, whether the mount may have claim codes, of a webhook
// or a hand-over.
func (s *Store) HasClaims() bool {
	s.mountMu.RLock()
	defer s.mountMu.RUnlock()
	return s.mount.HasHooks || s.mount.HasHandovers
}

// FlagHandovers must be called before the first hand-over code is stored.
func (s *Store) FlagHandovers(ctx context.Context) error {
	return s.setFlag(ctx, func(m *mountState) *bool { return &m.HasHandovers })
}

// HasIncidents reports, without storage access, whether the mount ever had an
// incident.
func (s *Store) HasIncidents() bool {
	s.mountMu.RLock()
	defer s.mountMu.RUnlock()
	return s.mount.HasIncidents
}

// FlagIncidents must be called before the first incident is stored.
func (s *Store) FlagIncidents(ctx context.Context) error {
	return s.setFlag(ctx, func(m *mountState) *bool { return &m.HasIncidents })
}

// setFlag sets a flag of the mount. Only the first call for a flag writes.
func (s *Store) setFlag(ctx context.Context, flag func(*mountState) *bool) error {
	return s.changeMount(ctx, func(m *mountState) bool {
		changed := !*flag(m)
		*flag(m) = true
		return changed
	})
}

// changeMount stores the mount's own entry if change reports that it has changed it. Until
// storage has it, everybody else reads the entry as it was.
func (s *Store) changeMount(ctx context.Context, change func(*mountState) bool) error {
	s.mountWrites.Lock()
	defer s.mountWrites.Unlock()
	m, err := s.freshMount(ctx)
	if err != nil || !change(&m) {
		return err
	}
	if err := s.put(ctx, mountPath, m); err != nil {
		return err
	}
	s.mountMu.Lock()
	defer s.mountMu.Unlock()
	m.stale, m.changes = s.mount.stale, s.mount.changes+1 // another node may have written meanwhile
	s.mount = m
	return nil
}

// importedPath returns the path of the index entry of an imported token. The path has an
// HMAC of the digest: Vault does not encrypt paths, and the token may be easy to guess.
func (s *Store) importedPath(d token.Digest) string {
	mac := hmac.New(sha256.New, s.indexKey)
	_, _ = mac.Write(d[:])
	return importedPrefix + hex.EncodeToString(mac.Sum(nil))
}

// box encrypts the plaintext of versions.
type box struct {
	aead cipher.AEAD
	rand io.Reader
}

func newBox(key []byte, rand io.Reader) (*box, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("the mount's data key is damaged: %w", err)
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, fmt.Errorf("the mount's data key is damaged: %w", err)
	}
	return &box{aead: aead, rand: rand}, nil
}

// Seal encrypts the token of one version of one key. Unseal opens the result only for the
// same version.
func (s *Store) Seal(keyID string, version int, plaintext string) ([]byte, error) {
	nonce := make([]byte, s.box.aead.NonceSize())
	if _, err := io.ReadFull(s.box.rand, nonce); err != nil {
		return nil, fmt.Errorf("encrypt version %d: %w", version, err)
	}
	return s.box.aead.Seal(nonce, nonce, []byte(plaintext), sealContext(keyID, version)), nil
}

// Unseal decrypts what Seal returned.
func (s *Store) Unseal(keyID string, version int, sealed []byte) (string, error) {
	size := s.box.aead.NonceSize()
	if len(sealed) < size {
		return "", fmt.Errorf("the stored token of version %d is damaged", version)
	}
	plaintext, err := s.box.aead.Open(nil, sealed[:size], sealed[size:], sealContext(keyID, version))
	if err != nil {
		return "", fmt.Errorf("the stored token of version %d is damaged: %w", version, err)
	}
	return string(plaintext), nil
}

func sealContext(keyID string, version int) []byte {
	return fmt.Appendf(nil, "apikeys/v1/%s/%d", keyID, version)
}
