// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"testing"
	"time"
)

// TestADamagedPageOfUseHoldsNoTransitionUp checks that keys rotate and old versions end
// even if the record of their uses cannot be read.
func TestADamagedPageOfUseHoldsNoTransitionUp(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(object{"overlap_period": "10m", "rotation_period": "1h"})
	m.wantCodes("VALID", m.key("acme", nil))
	m.flush()
	for _, page := range m.memory.Paths("usage/") {
		m.putRaw(page, "{")
	}
	m = m.reopen()
	wantSome(t, "the inventory says of the use", m.inventoryOf(object{"use": true})["acme"], object{"last_used_time": nil, "use_unread": true})
	m.pass(3 * time.Hour)
	m.wantStates("acme", "retired retired retiring active") // three rotations, the last just now
}
