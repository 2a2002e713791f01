// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"cmp"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// RollbackOptions are the options of one rollback.
type RollbackOptions struct {
	// Version is the one to make active; 0 means the one before the active.
	Version int
	// Overlap is how long the previous version stays accepted.
	Overlap time.Duration
	// RevokeNewer revokes the previous version instead, and all versions that are newer
	// than Version.
	RevokeNewer bool
	// Force allows a version whose plaintext is gone, and retires the oldest retiring versions
	// if too many would be accepted.
	Force bool
}

// Rollback makes a retiring version, or a retired one inside its rollback
// window, active again. The previous version and an offered one are accepted
// for a full overlap from now, a planned one is retired, other retiring ones keep their
// deadlines, and the next automatic rotation is due as after a rotation at c.Now.
//
// It is refused for a version that has ended for good (ErrFinal), that is past
// its rollback window (ErrNotRestorable), or that nobody could read any more
// (ErrTokenGone, unless forced).
func (k *Key) Rollback(c Cause, p Policy, o RollbackOptions) (*Key, error) {
	n, c, _ := k.beginTransition(c)
	if k.Leased() {
		return nil, refuse(ErrLeased, "%s cannot be rolled back: revoke its lease and read a new key", k.Label())
	}
	if err := k.refuseDisabledOrExpired(c.Now, p, "%s %s: set %s before a rollback"); err != nil {
		return nil, err
	}
	previous, hasPrevious := n.Active()
	target, err := n.rollbackTarget(c.Now, o, previous.Number)
	if err != nil {
		return nil, err
	}
	if err := n.checkOverlap(p, o.Overlap); err != nil {
		return nil, err
	}
	if pending, ok := n.Planned(); ok && !o.RevokeNewer {
		n.at(pending.Number).retire(c.Now, "rolled back before its promotion")
		n.AddEvent(c, EventVersionRetired, pending.Number, "rolled back before its promotion")
	}
	if o.RevokeNewer {
		n.revokeNewer(c, target, previous.Number)
	}
	// Where the previous version leaves the window, the target takes its
	// place, and nothing has to make room.
	leaves := hasPrevious && (o.RevokeNewer || o.Overlap == 0)
	if (n.at(target).State == StateRetired || !n.at(target).counts()) && !leaves {
		if err := n.makeRoom(c, p, o.Force, "wait, retire it, or set force=true to retire it early", "raise max_accepted_versions"); err != nil {
			return nil, err
		}
	}
	from := "no active version"
	if hasPrevious {
		from = fmt.Sprintf("version %d", previous.Number)
	}
	n.AddEvent(c, EventKeyRolledBack, target, "from "+from)
	n.makeActive(c, p, target, RotateOptions{Overlap: o.Overlap})
	n.restartSchedule(c.Now)
	n.prune(c.Now, p.MaxVersions)
	return n, nil
}

// rollbackTarget returns the version to roll back to, or the RuleError with which Rollback
// refuses it. active is the number of the active version, 0 if there is none.
func (k *Key) rollbackTarget(now time.Time, o RollbackOptions, active int) (int, error) {
	number := o.Version
	if number == 0 {
		number = k.newestBefore(now, active)
		if number == 0 {
			return 0, refuse(ErrNotRestorable, "%s has no earlier version to roll back to", k.Label())
		}
	}
	i := k.index(number)
	if i < 0 {
		return 0, refuse(ErrNoSuchVersion, "%s has no version %d", k.Label(), number)
	}
	v := &k.Versions[i]
	switch state := v.StateAt(now); {
	case state.Final():
		return 0, refuse(ErrFinal, "version %d of %s is %s and cannot become active", number, k.Label(), state)
	case v.EndsCompromised:
		return 0, refuse(ErrFinal, "version %d of %s has leaked and cannot become active", number, k.Label())
	case state == StateActive:
		return 0, refuse(ErrWrongState, "version %d of %s is active already", number, k.Label())
	case state == StatePending:
		return 0, refuse(ErrWrongState, "version %d of %s is pending: promote it instead", number, k.Label())
	case v.ExpiredAt(now):
		return 0, refuse(ErrNotRestorable, "version %d of %s reached its version_ttl at %s and cannot become active", number, k.Label(), clock.Stamp(v.ExpireTime))
	case state == StateRetired && !v.RestorableAt(now):
		return 0, refuse(ErrNotRestorable, "version %d of %s is retired and outside its rollback window", number, k.Label())
	}
	if len(v.Sealed) == 0 && !o.Force {
		return 0, refuse(ErrTokenGone, "the plaintext of version %d of %s is not stored, so static-creds could not return it: "+
			"set force=true to make it active all the same", number, k.Label())
	}
	return number, nil
}

// newestBefore returns the newest version below active that can come back. If there is none it
// returns the newest one below active at all, so that the error can name it, or 0. If active is
// 0, every version counts as below it.
func (k *Key) newestBefore(now time.Time, active int) int {
	fallback := 0
	for i := len(k.Versions) - 1; i >= 0; i-- {
		v := &k.Versions[i]
		if active != 0 && v.Number >= active || v.State == StatePending || v.Offered() || v.AwaitsRotation() || v.EndsCompromised {
			continue
		}
		fallback = cmp.Or(fallback, v.Number)
		if v.StateAt(now) == StateRetiring || v.RestorableAt(now) {
			return v.Number
		}
	}
	return fallback
}

// revokeNewer revokes previous and all versions that are newer than target.
func (k *Key) revokeNewer(c Cause, target, previous int) {
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.Number != previous && v.Number <= target || v.State.Final() {
			continue
		}
		v.end(StateRevoked, c.Now, "revoked by a rollback")
		k.AddEvent(c, v.endEvent(), v.Number, fmt.Sprintf("rolled back to version %d", target))
	}
}
