// SPDX-License-Identifier: MPL-2.0

package role

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// Adopt makes k, a key of former, a key of r, in place. Its versions and their deadlines stay. Its
// schedule begins anew at now, but it does not rotate while clients may still sleep by the
// refresh interval of former, if they would miss the overlap.
func (r *Role) Adopt(k *keyring.Key, former *Role, now time.Time) {
	k.Role, k.LastRotation, k.Blocked = r.Name, now, ""
	if _, ok := k.Active(); (!ok || k.Unclaimed) && !k.EndedByForce {
		return // it needs a version, whatever the schedule
	}
	k.RotateAt = time.Time{}
	refresh := former.LongestRefresh(now)
	awake, next := now.Add(refresh+wakeSlack), r.Schedule().Next(now, k.ID)
	if refresh > r.Refresh() && !next.IsZero() && next.Add(r.OverlapPeriod).Before(awake) {
		k.RotateAt = awake
	}
}
