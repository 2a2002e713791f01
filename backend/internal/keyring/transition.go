// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// A transition says who wants it, and when, in a Cause, and gets what the role allows in a
// Policy. It starts with beginTransition, and ends with prune if versions may have ended in it.

// ActorPeriodic is the Actor of transitions that happen by themselves, because they are due.
const ActorPeriodic = "periodic"

// Cause says when a transition happens, at whose request, and why.
type Cause struct {
	Now time.Time
	// Actor is the display name of the caller. Several callers may share one.
	Actor string
	// EntityID identifies the caller. If it has none, Accessor does, which is that of its
	// token. Both are empty if the transition happens by itself.
	EntityID string
	Accessor string
	Reason   string
	// Request is Vault's id of the request, empty if there is none. If Vault repeats a request,
	// it has the same id.
	Request string
}

// Policy is what the role of a key says about transitions now.
type Policy struct {
	// Disabled refuses every key of the role.
	Disabled bool
	// Overlap is the overlap of a rotation that does not ask for another one.
	Overlap            time.Duration
	MaxOverlap         time.Duration
	ExtendUntilDrained bool
	RollbackWindow     time.Duration
	// VersionTTL is the maximum age of a version, counted from its first activation; 0 is none.
	VersionTTL  time.Duration
	MaxAccepted int
	MaxVersions int
}

// beginTransition starts a transition. It returns a copy of k to change, and c with the time of the
// transition, which is never before k.Recorded.
//
// In the copy everything is recorded that has ended by time alone: versions past their end are
// retired, so that none of them is given another overlap, and plaintext is dropped that could
// only serve a restoration for which it is too late. This changes no verdict on a token.
// changed reports whether any of it was new.
func (k *Key) beginTransition(c Cause) (n *Key, at Cause, changed bool) {
	n = k.Clone()
	c.Now = k.Now(c.Now)
	n.Recorded = c.Now
	periodic := Cause{Now: c.Now, Actor: ActorPeriodic}
	for i := range n.Versions {
		v := &n.Versions[i]
		if end, timed := v.timedEnd(); timed && !c.Now.Before(end) {
			if _, waiting := n.Planned(); v.State == StateActive && !waiting && !n.Leased() {
				// The key has lost its active version. If it rotates by itself, it gets a
				// new one now, and not only when its period is over.
				n.RotateAt = c.Now
			}
			reason := "overlap over"
			switch l := v.life(); {
			case l.AgedOut() && n.Leased():
				reason = "lease expired"
			case l.AgedOut():
				reason = "version_ttl reached"
			}
			v.retire(end, reason)
			n.AddEvent(periodic, v.endEvent(), v.Number, reason)
			changed = true
		}
		if v.State == StateRetired && (v.Watched || len(v.Sealed) > 0) && !c.Now.Before(v.RestorableUntil) {
			v.Sealed, v.Watched = nil, false
			changed = true
		}
	}
	return n, c, n.recordExpiry(periodic) || changed
}

// recordExpiry records key.expiring a week and a day before the ExpireTime of the key, and
// key.expired once that is over, each once for each ExpireTime. If several are due, it records
// the last one. It reports whether it has recorded any.
func (k *Key) recordExpiry(c Cause) bool {
	last, _ := k.expirySteps(c.Now)
	if last.IsZero() || k.ExpiryWarned.Equal(last) {
		return false
	}
	k.ExpiryWarned = last
	if k.ExpiredAt(c.Now) {
		k.AddEvent(c, EventKeyExpired, 0, "expire_time was "+clock.Stamp(k.ExpireTime))
	} else {
		k.AddEvent(c, EventKeyExpiring, 0, "expire_time is "+clock.Stamp(k.ExpireTime))
	}
	return true
}

// expirySteps returns the last time until now, and the first one after it, at which recordExpiry
// has something to record. Each is zero if there is none.
func (k *Key) expirySteps(now time.Time) (last, next time.Time) {
	if k.ExpireTime.IsZero() {
		return time.Time{}, time.Time{}
	}
	for _, before := range [...]time.Duration{7 * 24 * time.Hour, 24 * time.Hour, 0} {
		next = k.ExpireTime.Add(-before)
		if now.Before(next) {
			return last, next
		}
		last = next
	}
	return last, time.Time{}
}
