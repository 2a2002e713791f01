// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestALeakedVersionEndsEvenIfTheNextCannotBeShown checks that revoke with rotate=true ends a
// version although the stored API key of the pending one, which takes over, is damaged.
func TestALeakedVersionEndsEvenIfTheNextCannotBeShown(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, object{"activation_delay": "1h"})
	next := m.rotate("acme", nil)
	m.editStored("key/"+m.keyID("acme"), func(k object) {
		aMap(t, list(t, k["versions"])[1])["sealed"] = []byte("this is no API key that was encrypted here")
	})
	for range 2 { // Vault repeats the request
		m = m.reopen()
		m.requestID = "leak"
		a := m.answers(http.StatusOK, logical.UpdateOperation, "revoke/acme", object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true})
		wantValues(t, "revoke", a.data, object{fieldVersion: 2, fieldAPIKey: nil})
		m.wantWarning(a, "version 2 is active now, but its API key cannot be shown")
	}
	m.wantCodes("COMPROMISED VALID", leaked, next)
}

// TestADamagedPageOfUseHoldsNoTransitionUp checks that keys rotate and old versions end
// even if the record of their uses cannot be read.
func TestADamagedPageOfUseHoldsNoTransitionUp(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "10m", "rotation_period": "1h"})
	m.wantCodes("VALID", m.key("acme", nil))
	m.flush()
	for _, page := range m.memory.Paths("usage/") {
		m.put(page, []byte("{"))
	}
	m = m.reopen()
	wantValues(t, "the inventory", m.inventoryOf(object{"use": true})["acme"], object{"last_used_time": nil, "use_unread": true})
	m.pass(3 * time.Hour)
	m.wantStates("acme", "retired retired retiring active") // three rotations, the last just now
}
