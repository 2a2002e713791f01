// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

// Lease says who may rotate a leased key, and how long it can live.
type Lease struct {
	EntityID string `json:"entity_id,omitempty"`
	// Accessor is that of the holder's token, if the token has no entity.
	Accessor string `json:"accessor,omitempty"`
	// MaxExpireTime is the end of max_ttl, counted from the key's creation.
	MaxExpireTime time.Time `json:"max_expire_time,omitzero"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// ForgetAt returns when a leased key is to be deleted, LeasedKeepTime after the end of its last
// lease. It is zero for other keys, and while a version is accepted.
func (k *Key) ForgetAt(now time.Time) time.Time {
	if !k.Leased() {
		return time.Time{}
	}
	ended, last := k.AllEnded(now)
	if !ended {
		return time.Time{}
	}
	return last.Add(LeasedKeepTime)
}

// LeaseLimit returns the latest time to which the lease of a version can be renewed: the end of
// its overlap once it is superseded, and never past the key's own maximum. It is zero if
// nothing limits it.
func (k *Key) LeaseLimit(version int) time.Time {
	var limit time.Time
	if k.Lease != nil {
		limit = k.Lease.MaxExpireTime
	}
	if v, ok := k.Version(version); ok && v.State == StateRetiring {
		limit = clock.NoLater(v.AcceptedUntil, limit)
	}
	return limit
}

// Renew moves the end of the lease of a version to expire, or to LeaseLimit if that is earlier.
// It is refused (ErrFinal) if less than a second would be left, because Vault takes that for no
// lease at all.
func (k *Key) Renew(c Cause, version int, expire time.Time) (*Key, error) {
	if !k.Leased() {
		return nil, refuse(ErrWrongState, "%s is not leased and has nothing to renew", k.Label())
	}
	n, c, _ := k.beginTransition(c)
	i := n.index(version)
	if i < 0 {
		return nil, refuse(ErrNoSuchVersion, "%s has no version %d", k.Label(), version)
	}
	v := &n.Versions[i]
	if !v.AcceptedAt(c.Now) {
		return nil, refuse(ErrFinal, "version %d of %s has ended and its lease cannot be renewed", version, k.Label())
	}
	v.ExpireTime = clock.NoLater(expire, k.LeaseLimit(version))
	if v.ExpireTime.Sub(c.Now) < time.Second {
		return nil, refuse(ErrFinal, "the lease of version %d of %s has reached its end and cannot be renewed", version, k.Label())
	}
	return n, nil
}
