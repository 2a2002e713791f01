// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// Systems with a primary and a secondary key accept both for as long as they
// like. An import brings the others along as earlier versions, which are
// accepted until the key is first rotated, and then for the overlap of that
// rotation.

// secondaryTime is how long such versions are accepted if the key is never rotated. They are
// stored as retiring, with this as their overlap, so that verifiers need no rule for them.
const secondaryTime = 100 * 365 * 24 * time.Hour

// secondaryReason is the reason that such a version has until its overlap begins.
const secondaryReason = "imported beside the active version: accepted until the first rotation, and then for its overlap"

// AwaitsRotation reports whether v was imported in addition to the active version and its
// overlap has not begun. No rollover is under way because of such a version.
func (v *Version) AwaitsRotation() bool {
	return v.Secondary && v.State == StateRetiring && v.SupersededTime.IsZero()
}

// missedRotation reports whether v, which awaits the first rotation, has missed it: a version
// that was made later is active. Version 0.1.0 does that, because it does not know such versions.
// If nobody could claim the active version, v is still needed, and the next one ends it.
func (k *Key) missedRotation(v *Version) bool {
	active, ok := k.Active()
	return ok && !active.Imported && !k.Unclaimed && v.AwaitsRotation()
}

// beginMissedOverlaps begins the overlap of the versions that have missed the first rotation. It
// reports whether there were any.
func (k *Key) beginMissedOverlaps(c Cause, p Policy) (changed bool) {
	for i := range k.Versions {
		if v := &k.Versions[i]; k.missedRotation(v) {
			active, _ := k.Active()
			k.supersede(c, p, v, active.Number, RotateOptions{Overlap: p.Overlap})
			changed = true
		}
	}
	return changed
}

// acceptSecondary makes v accepted in addition to the active version, until the key is first
// rotated, and at most until end if that is set.
func (v *Version) acceptSecondary(c Cause, p Policy, end time.Time) {
	v.State, v.Imported, v.Secondary, v.Reason = StateRetiring, true, true, secondaryReason
	v.OverlapEnds = c.Now.Add(secondaryTime)
	if p.VersionTTL > 0 {
		v.ExpireTime = c.Now.Add(p.VersionTTL)
	}
	if !end.IsZero() {
		v.ExpireTime = clock.NoLater(clock.Later(end, c.Now), v.ExpireTime)
	}
	v.AcceptedUntil = clock.NoLater(v.OverlapEnds, v.ExpireTime)
	v.OverlapEnds = v.AcceptedUntil
}

// counts reports whether v counts towards Policy.MaxAccepted while it is accepted. Offered versions
// do not, nor do those that were imported in addition to another.
func (v *Version) counts() bool { return !v.Secondary && !v.Offered() }

// countAccepted returns how many of the versions that are accepted at now count.
func (k *Key) countAccepted(now time.Time) int {
	n := 0
	for i := range k.Versions {
		if v := &k.Versions[i]; v.counts() && v.AcceptedAt(now) {
			n++
		}
	}
	return n
}
