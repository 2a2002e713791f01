// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// ActorLease is the Actor of changes that come from the leases of a key.
const ActorLease = "lease"

// TTLFunc returns how long the lease of a version may last from now. created is when the key
// was made.
type TTLFunc func(r *role.Role, created, now time.Time) (time.Duration, error)

// RotateLeased makes the next version of a leased key under a lease of its own, and returns it
// with the length of that lease. allowed gets the lease of the key, and returns an error if the
// caller must not rotate it. The previous version stays accepted for the overlap, or until its
// own lease ends.
func (kp *Keeper) RotateLeased(
	ctx context.Context, id string, allowed func(*keyring.Lease) error, overlap *time.Duration, ttl TTLFunc, cause keyring.Cause,
) (*Result, time.Duration, error) {
	var result *Result
	var life time.Duration
	_, after, r, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (next *keyring.Key, err error) {
		if !k.Leased() {
			return nil, ErrNoKey
		}
		if err := allowed(k.Lease); err != nil {
			return nil, err
		}
		if earlier, repeated := k.FindEarlier(cause.Request, "", now); repeated {
			next, result, err = kp.madeBefore(k, r, earlier, now)
			v, _ := next.Version(result.Version)
			if life = v.ExpireTime.Sub(k.Now(now)).Truncate(time.Second); life <= 0 && err == nil {
				return nil, &keyring.RuleError{Rule: keyring.ErrFinal, Text: "the version that this request made has ended: ask again"}
			}
			return next, err
		}
		now = k.Now(now)
		if life, err = ttl(r, k.CreatedTime, now); err != nil {
			return nil, err
		}
		expire := clock.NoLater(now.Add(life), k.Lease.MaxExpireTime)
		if life = expire.Sub(now).Truncate(time.Second); life <= 0 {
			return nil, &keyring.RuleError{Rule: keyring.ErrFinal, Text: "the key has reached its max_ttl: read a new one at creds/" + k.Role}
		}
		o := RotateOverrides{Overlap: overlap, ActivationDelay: new(time.Duration)}.options(r)
		cause.Now = now
		if next, result, err = kp.nextVersion(ctx, k, r, r.Policy(), o, cause); err != nil {
			return nil, err
		}
		next.Versions[len(next.Versions)-1].ExpireTime = expire
		return next.Remember(cause, k, keyring.Request{Version: result.Version, Retired: result.Retired, Time: next.Recorded}), nil
	})
	if err != nil {
		return nil, 0, err
	}
	result.Key, result.Role = after, r
	return result, life, nil
}

// Renew stores the new end of the lease of a version, which verification enforces, and returns
// how long it is from now.
func (kp *Keeper) Renew(ctx context.Context, id string, version int, ttl TTLFunc) (time.Duration, error) {
	var life time.Duration
	_, _, _, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		now = k.Now(now) // below it, the new end could be over already
		wanted, err := ttl(r, k.CreatedTime, now)
		if err != nil {
			return nil, err
		}
		next, err := k.Renew(keyring.Cause{Now: now, Actor: ActorLease}, version, now.Add(wanted))
		if err != nil {
			return nil, err
		}
		v, _ := next.Version(version)
		life = v.ExpireTime.Sub(now).Truncate(time.Second)
		return next, nil
	})
	return life, err
}

// EndLease ends the version whose lease is over. It is no error if the key does not exist.
func (kp *Keeper) EndLease(ctx context.Context, id string, version int) error {
	_, _, _, err := kp.Update(ctx, id, func(k *keyring.Key, _ *role.Role, now time.Time) (*keyring.Key, error) {
		return k.EndLease(keyring.Cause{Now: now, Actor: ActorLease}, version), nil
	})
	return unlessGone(err)
}
