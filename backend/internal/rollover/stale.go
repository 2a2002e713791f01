// SPDX-License-Identifier: MPL-2.0

package rollover

import (
	"context"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// RecordStaleUse records in k that the rollover away from a version has failed, if clients were
// refused with the version since it ended. It does so once for each end, and reports whether it
// has recorded anything.
func (w *Watch) RecordStaleUse(ctx context.Context, k *keyring.Key, number int, c keyring.Cause) bool {
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.Number != number || !FailedBy(v, c.Now) {
			continue
		}
		report := rolloverOf(k, v, w.read(ctx, k.ID, c.Now), c.Now).Judge(c.Now)
		if !report.refused {
			return false
		}
		report.Status, v.JudgedAtPercent = Failed, judgeAgain // also if the client has moved since
		return recordHealth(k, v, c, report)
	}
	return false
}

// staleUse is how long after the end of an overlap a refused use still shows that the rollover
// has left a client behind, even if the version cannot be restored.
const staleUse = 24 * time.Hour

// FailedBy reports whether a use of v that is refused at now shows that its rollover has
// failed, and the history does not say so yet. It returns false until the end of v is recorded:
// the rollover is judged then.
func FailedBy(v *keyring.Version, now time.Time) bool {
	return v.State == keyring.StateRetired && v.SupersededBy > 0 && v.Health != string(Failed) &&
		(v.RestorableAt(now) || now.Before(v.EndedTime.Add(staleUse)))
}
