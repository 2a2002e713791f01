// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// This file has what a change of a key means for its customer, who has to install a new API key.

// oldKeyEnds returns by when the customer has to switch to the version with this number: the first
// end of an overlap. For a version that is accepted past its overlap, that is the end of that time.
// It is zero if no other version is in an overlap.
func oldKeyEnds(k *keyring.Key, number int, now time.Time) time.Time {
	now = k.Now(now)
	var first clock.Soonest
	for i := range k.Versions {
		switch v := &k.Versions[i]; {
		case v.Number == number || !inOverlap(v, now):
		case now.Before(v.OverlapEnds):
			first.Add(clock.NoLater(v.OverlapEnds, k.ExpireTime))
		default:
			first.Add(clock.NoLater(v.AcceptedUntil, k.ExpireTime))
		}
	}
	return first.Time
}

func inOverlap(v *keyring.Version, now time.Time) bool {
	return v.StateAt(now) == keyring.StateRetiring && !v.AwaitsRotation()
}

// warnOfOffer adds a warning if a change has superseded or ended the version that was offered before it.
func (c *call) warnOfOffer(before, after *keyring.Key) {
	offered, _ := before.Pending()
	v, _ := after.Version(offered.Number)
	if !offered.Offered() || !v.Offered() || v.State == keyring.StatePending {
		return
	}
	end := "is refused from now on"
	if v.State == keyring.StateRetiring {
		end = "ends at " + clock.Stamp(v.OverlapEnds)
	}
	c.warn(fmt.Sprintf("the customer has got version %d at rotate-self, and may be about to install it. It %s: tell the customer", v.Number, end))
}

// warnOfRecentRotation adds a warning if a rotation has replaced a version to which clients were
// still switching.
func (c *call) warnOfRecentRotation(before, after *keyring.Key) {
	was, ok := before.Active()
	if !ok || after.Leased() || after.Latest() == before.Latest() {
		return
	}
	if slices.ContainsFunc(before.Versions, func(v keyring.Version) bool { return inOverlap(&v, after.Recorded) }) {
		c.warn(fmt.Sprintf("this key was replaced lately: version %d has been active only since %s, and its client has to change once more. "+
			"The history of the key says who has replaced it, and why", was.Number, clock.Stamp(was.ActivatedTime)))
	}
}
