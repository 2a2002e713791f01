// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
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
