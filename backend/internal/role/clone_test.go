// SPDX-License-Identifier: MPL-2.0

package role_test

import (
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

func TestACopyOfARoleSharesNothing(t *testing.T) {
	t.Parallel()
	if shared := storetest.Shared((*role.Role).Clone); len(shared) > 0 {
		t.Errorf("it shares %v", shared)
	}
}
