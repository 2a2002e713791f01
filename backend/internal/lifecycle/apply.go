// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// Apply does everything that is due for one key, which the due index has under minute, and
// reports whether it has changed the key: advance does that, or the key is removed if its time
// is over. early is set if minute has not begun yet, as in a sweep; a key for which nothing is
// due then stays as it is.
//
// The key itself says when it is due. If that is later than minute, or never, Apply only
// removes the entry of minute from the index. If it is earlier, Store.Postpone has moved the
// entry, and the key is handled now. So is one that was changed since the tick began: the change has
// indexed it under the minute after that, whatever was due.
//
// After an error the key is still in the index under minute. The caller tries again later, and
// postpones a key that is damaged. A panic is returned as an error.
func (kp *Keeper) Apply(ctx context.Context, id string, minute int64, early bool) (changed bool, err error) {
	defer panics.Recover(&err)
	defer kp.Store.LockKey(id)()
	k, err := kp.Store.Key(ctx, id)
	if err != nil {
		return false, err
	}
	now := kp.Store.CorrectedNow() // the clock may jump while a tick runs
	switch {
	case early && (k == nil || k.DueMinute != minute):
		return false, nil
	case k == nil || k.DueMinute == 0 || k.DueMinute > max(minute, kp.Store.NextMinute()):
		return false, kp.Store.DropDue(ctx, minute, id)
	case !k.Deleted.IsZero():
		kp.Uses.Forget(id)
		changed, err = true, kp.finishDelete(ctx, k)
	case clock.Reached(k.ForgetAt(now), k.Now(now)):
		changed = true
		var tomb *keyring.Key
		if tomb, err = kp.storeTombstone(ctx, k, keyring.Cause{Now: k.Now(now), Actor: keyring.ActorPeriodic}); err == nil {
			err = kp.finishDelete(ctx, tomb)
		}
	default:
		changed, err = kp.advance(ctx, k, early || k.DueMinute > minute)
	}
	if err == nil && k.DueMinute != minute { // else the commit has moved the entry, or it is to stay
		err = kp.Store.DropDue(ctx, minute, id)
	}
	return changed, err
}

// advance does everything that is due for a key that exists, in one commit: promotions and
// retirements, which Key.Advance makes, a rotation, and what observers have to add. Promotions
// and retirements come first: they may make room for a rotation, or leave the key in need of one.
// Unqueued events of the key are copied to the outbox before that.
//
// It commits the key even if nothing was due, so that it is indexed anew, but not if onlyIfDue is
// set: then the key is indexed as it should be. It reports whether it has committed it.
func (kp *Keeper) advance(ctx context.Context, before *keyring.Key, onlyIfDue bool) (changed bool, err error) {
	r, err := kp.RoleOf(ctx, before)
	if err != nil {
		return false, err
	}
	k, err := kp.copyEvents(ctx, before)
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	if err != nil {
		// The key keeps the events, and what is due does not wait for them.
		kp.Logger.Warn("the events of a key could not be queued for webhooks; this is tried again", "key_id", before.ID, "owed", len(before.Unqueued), "error", err)
		k = before
	}
	cause := keyring.Cause{Now: k.Now(kp.Store.CorrectedNow()), Actor: keyring.ActorPeriodic}
	_, pending := k.Pending()
	if pending { // its promotion is put off if its client could not claim it
		if k, err = kp.holdPromotion(ctx, KeepToken(k, r), r, cause); err != nil {
			return false, err
		}
	}
	next := k.Advance(cause, r.Policy(), kp.drained(ctx, k, r, cause.Now))
	if pending {
		if next, err = kp.replaceUnclaimed(ctx, k, next, r, cause.Now); err != nil {
			return false, err
		}
	}
	if next, err = kp.rotateIfDue(ctx, next, r, cause); err != nil {
		return false, err
	}
	if next == before {
		if onlyIfDue && !clock.Reached(kp.observed(before, r, cause.Now), cause.Now) {
			return false, nil
		}
		next = before.Clone()
	}
	return true, kp.commit(ctx, before, next, r, cause.Now)
}

// rotateIfDue returns k with a new version if its schedule says that it rotates now, and
// otherwise k. If the rotation has to wait, it returns a copy of k that says when to try again,
// and why if the rules refuse the rotation or nobody could get the new version.
func (kp *Keeper) rotateIfDue(ctx context.Context, k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
	k, due := r.RotationDue(k, cause.Now)
	if !due {
		return k, nil
	}
	o, wait := RotateOverrides{}.unattendedOptions(r, cause.Now)
	// Clients that may still sleep are waited for, unless the active version ends soon.
	if _, ok := k.Active(); ok && wait.After(cause.Now) && !clock.Reached(r.RotateBy(k), cause.Now) {
		next := k.Clone()
		next.RotateAt = wait
		return next, nil
	}
	if next, err := kp.waitForClaims(ctx, k, r, cause); next != nil || err != nil {
		return next, err
	}
	p := r.Policy()
	if clock.Reached(role.ForceRotateAt(k), cause.Now) {
		p.MaxAccepted++ // one too many, for the short time until the active version ends
	}
	next, _, err := kp.nextVersion(ctx, k, r, p, o, cause)
	if err == nil && onlyInAnswer(next, r) {
		return k.Block(cause, notClaimable+"it was claimable a moment ago", cause.Now.Add(claimRetry)), nil
	}
	var refusal *keyring.RuleError
	if errors.As(err, &refusal) {
		return k.Block(cause, refusal.Text, kp.retryAfter(k, cause.Now)), nil
	}
	return next, err
}

// retryAfter returns when to try a refused rotation again: at the promotion of the planned
// version, or else at the first end of an overlap, but in an hour at the latest.
func (kp *Keeper) retryAfter(k *keyring.Key, now time.Time) time.Time {
	if pending, ok := k.Planned(); ok {
		return pending.PromoteAt
	}
	retry := now.Add(time.Hour)
	for i := range k.Versions {
		if v := &k.Versions[i]; v.StateAt(now) == keyring.StateRetiring && v.AcceptedUntil.Before(retry) {
			retry = v.AcceptedUntil
		}
	}
	return retry
}
