// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
)

// warnRevived warns the caller who accepts a version of k for longer that no advice would propose. The
// command may have been pasted from yesterday's.
func (c *call) warnRevived(named rollover.Suspects, k *keyring.Key, v *keyring.Version, now time.Time) {
	switch _, tainted := named.Tainted(k, v); {
	case tainted:
		c.warn(fmt.Sprintf("a newer version than %d has leaked, so third parties may have this one, too. If the client only lacks its "+
			"new key, hand that over, and end this version with revoke", v.Number))
	case !v.Lapsed() && !v.AcceptedAt(now):
		c.warn(fmt.Sprintf("version %d was ended on purpose at %s, and is accepted again: the history of the key says by whom and why. "+
			"To undo this, end it with retire and force=true", v.Number, clock.Stamp(v.EndedTime)))
	}
}
