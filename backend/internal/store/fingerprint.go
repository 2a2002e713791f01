// SPDX-License-Identifier: MPL-2.0

package store

import (
	"crypto/hmac"
	"crypto/sha256"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Fingerprint returns 12 hex digits that tell a version from others. For a generated token they are the
// beginning of its SHA-256, which its holder can compute. An imported token may be weak, so they are
// that of an HMAC with a secret of the mount, against which nobody can test guesses.
func (s *Store) Fingerprint(v *keyring.Version) string {
	if !v.Imported {
		return v.Digest.Fingerprint()
	}
	mac := hmac.New(sha256.New, s.indexKey)
	_, _ = mac.Write(append([]byte("fingerprint "), v.Digest[:]...))
	return token.Digest(mac.Sum(nil)).Fingerprint()
}
