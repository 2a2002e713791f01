// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// Record counts one verification of a version from a source.
func (t *Tracker) Record(now time.Time, keyID string, number int, source string, accepted bool) *FirstUse {
	if accepted {
		return t.Add(now, keyID, number, source, Counts{Accepted: 1})
	}
	return t.Add(now, keyID, number, source, Counts{Refused: 1})
}

// Version returns the use of one version that no page has yet.
func (t *Tracker) Version(keyID string, number int) Version {
	use := map[int]Version{}
	t.addLive(keyID, use, time.Time{})
	return use[number]
}

// Drained is Store.Drained by memory alone.
func (t *Tracker) Drained(k *keyring.Key, number int, quiet time.Duration, now time.Time) keyring.DrainVerdict {
	verdict, _ := t.drained(k, number, quiet, time.Time{}, now)
	return verdict
}
