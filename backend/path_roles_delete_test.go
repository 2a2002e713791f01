// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"testing"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestDeletingARoleSaysWhatIsInTheWay checks that the error says how many keys of each kind
// the role has, and how to end them.
func TestDeletingARoleSaysWhatIsInTheWay(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("a", nil)
	m.refused(badStatus, logical.DeleteOperation, "roles/r", nil, "has 1 key and cannot", "LIST keys and role=r")
	_, id, _ := m.leased(m.request(logical.ReadOperation, "creds/r", nil))
	m.refused(badStatus, logical.DeleteOperation, "roles/r", nil, "2 keys (1 named and 1 leased)", "creds/r", "rotate-leased/<key_id>", id)
}

// TestDeletingAFullRoleIsBounded checks that the request does not read every key while it
// holds the lock of the role.
func TestDeletingAFullRoleIsBounded(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	m.numberedKeys(maxCounted + 300)
	m = m.reopen()
	counting.Reset()
	wantAnswer(t, "the deletion", m.request(logical.DeleteOperation, "roles/r", nil), badStatus, "at least 1000 keys")
	if n := counting.Under("key/").Get; n > maxCounted+1 {
		t.Errorf("%d keys were read", n)
	}
}
