// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

func TestManyRotationsInOneRollbackWindowDoNotGrowAKeyForEver(t *testing.T) {
	t.Parallel()
	k := named(t, policy()).k
	const rotations = keyring.RetainLimit + 50
	for i := range rotations {
		next, err := k.Rotate(at(time.Duration(i+1)*time.Second), policy(), material(i+2), keyring.RotateOptions{})
		must(t, err)
		k = next
		k.Trim(false) // as each commit does; a worker has copied the events to the outboxes
	}
	if got := len(k.Versions); got != keyring.RetainLimit {
		t.Errorf("the key has %d versions, want %d", got, keyring.RetainLimit)
	}
	if active, ok := k.Active(); !ok || active.Number != rotations+1 {
		t.Errorf("version %d is active, want %d", active.Number, rotations+1)
	}
	if _, ok := k.Version(rotations); !ok {
		t.Error("the version before the active one is gone")
	}
}

// TestTheEntryOfAKeyFitsStorage checks that a key never outgrows an entry of the storage,
// even with the longest scopes that a rotation can set. Old versions are removed for that,
// also inside their rollback window, but never compromised ones.
func TestTheEntryOfAKeyFitsStorage(t *testing.T) {
	t.Parallel()
	var scopes []string
	for i := range 128 {
		scopes = append(scopes, fmt.Sprintf("%03d:%s", i, strings.Repeat("x", 124)))
	}
	for _, compromised := range []bool{false, true} {
		p := keyring.Policy{MaxOverlap: time.Hour, RollbackWindow: 24 * time.Hour, MaxAccepted: 3, MaxVersions: 100}
		now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		k := keyring.Create(keyring.Key{ID: "EXAMPLEkey01", Name: "billing", Role: "r", Scopes: &scopes}, keyring.Cause{Now: now}, p, keyring.Material{Digest: digest(1)})
		for i := range 150 {
			now = now.Add(time.Second)
			next, err := k.Rotate(keyring.Cause{Now: now, Reason: strings.Repeat("\"", 100)}, p, keyring.Material{Digest: digest(i + 2), Sealed: make([]byte, 200)}, keyring.RotateOptions{OverlapScopes: scopes})
			must(t, err)
			if compromised {
				next, err = next.Revoke(keyring.Cause{Now: now}, p, keyring.RevokeOptions{Version: i + 1, Compromised: true})
				must(t, err)
			}
			k = next
			k.Trim(false) // as each commit does; a worker has copied the events to the outboxes
			if data := dump(t, k); len(data) > keyring.EntryLimit {
				t.Fatalf("after %d rotations the entry has %d bytes", i+1, len(data))
			}
		}
		if _, ok := k.Version(150); !ok {
			t.Error("the version before the active one is gone")
		}
		for n := 1; n <= 150 && compromised; n++ {
			if _, ok := k.Version(n); !ok {
				t.Errorf("compromised version %d is gone", n)
			}
		}
	}
}
