// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// A role with retrievable=false stores no plaintext. If its keys rotate by themselves, no
// request gets the new key in its answer either: the client has to claim it, with a code that
// a webhook delivers. Rotations and promotions wait until that is possible. Otherwise the
// previous version would end, and its client could not get the new one.

const (
	// claimRetry is after how long a rotation or a promotion is tried again if nobody could
	// claim the new key.
	claimRetry = time.Hour
	// claimUnknown is the same if the webhooks cannot be read.
	claimUnknown = time.Minute

	notClaimable = "retrievable=false, and no client could claim the new key: "
)

// onlyInAnswer reports whether the plaintext of the newest version of k is in the answer to the
// request alone: it is not stored, and nobody can claim it.
func onlyInAnswer(k *keyring.Key, r *role.Role) bool {
	v, _ := k.Version(k.Latest())
	return !r.Retrievable && len(v.SealedForClaim)+len(v.Sealed) == 0
}

// claimable reports whether a new version of k can be claimed. why is empty, or says why that
// is not possible, or why it may take long.
func (kp *Keeper) claimable(ctx context.Context, k *keyring.Key) (can bool, why string, err error) {
	if k.Leased() {
		return false, "the client of a leased key gets it in the answer", nil
	}
	if !kp.Store.HasHooks() {
		return false, "there is no webhook with deliver=claim", nil
	}
	return kp.Outbox.Claimable(ctx, k)
}

// waitForClaims returns nil if a rotation of k that is due can go on. If nobody could claim the
// new version, or the webhooks cannot be read, it returns a copy of k that says when to try
// again.
func (kp *Keeper) waitForClaims(ctx context.Context, k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
	if r.Retrievable {
		return nil, nil
	}
	_, why, err := kp.claimable(ctx, k)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		kp.Logger.Warn("a rotation waits and is tried again: it could not be checked whether a webhook can deliver the code for the new key",
			"key_id", k.ID, "error", err)
		next := k.Clone()
		next.RotateAt = cause.Now.Add(claimUnknown)
		return next, nil
	case why != "":
		return k.Block(cause, notClaimable+why, cause.Now.Add(claimRetry)), nil
	}
	return nil, nil
}

// KeepToken returns a copy of k in which the plaintext of the pending version is stored for
// good. That is right if the role has become retrievable since the version was made: nobody has
// to claim it any more. In all other cases it returns k itself.
func KeepToken(k *keyring.Key, r *role.Role) *keyring.Key {
	pending, ok := k.Pending()
	if !ok || !r.Retrievable || len(pending.SealedForClaim) == 0 || len(pending.Sealed) > 0 {
		return k
	}
	next := k.Clone()
	for i := range next.Versions {
		if v := &next.Versions[i]; v.Number == pending.Number {
			v.Sealed, v.SealedForClaim = v.SealedForClaim, nil // encrypted alike
		}
	}
	return next
}

// Unclaimable returns why nobody could claim the pending version of k. It returns "" if
// somebody could, or if the version need not be claimed.
func (kp *Keeper) Unclaimable(ctx context.Context, k *keyring.Key) string {
	pending, ok := k.Pending()
	if !ok || len(pending.SealedForClaim) == 0 {
		return ""
	}
	_, why, err := kp.claimable(ctx, k)
	if err != nil {
		return "webhooks cannot be read"
	}
	return why
}

// whyNotClaimable returns why no webhook would hand over a new version of k. It returns "" if one
// would, even if that may take long. The error says that the webhooks cannot be read.
func (kp *Keeper) whyNotClaimable(ctx context.Context, k *keyring.Key) (why string, err error) {
	can, why, err := kp.claimable(ctx, k)
	if can || err != nil {
		return "", err
	}
	return why, nil
}

// whyPendingNotClaimable returns why nobody would get the pending version of k if it became active now. It
// returns "" if somebody would, or has used it already. It does so too if the webhooks cannot be
// read: with that version the client may have a key, and without it has none. The error is that
// of ctx.
func (kp *Keeper) whyPendingNotClaimable(ctx context.Context, k *keyring.Key, pending keyring.Version) (why string, err error) {
	if len(pending.SealedForClaim) == 0 || !pending.FirstReadTime.IsZero() || !pending.FirstUsedTime.IsZero() {
		return "", nil
	}
	if why, err = kp.whyNotClaimable(ctx, k); err != nil {
		return "", ctx.Err()
	}
	return why, nil
}

// replaceUnclaimed deals with a pending version that nobody can claim, and that was promoted
// all the same because the active one had reached its end. It returns a copy of after with a
// rotation that is due at once, and that waits until somebody can claim its version (see
// waitForClaims). In all other cases it returns after itself.
func (kp *Keeper) replaceUnclaimed(ctx context.Context, before, after *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
	pending, waited := before.Pending()
	active, ok := after.Active()
	if !waited || !ok || active.Number != pending.Number || len(pending.SealedForClaim) == 0 || len(active.Sealed) > 0 || !r.Rotates(after, now) {
		return after, nil
	}
	can, _, err := kp.claimable(ctx, after)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil && can:
		return after, nil
	}
	next := after.Clone()
	next.RotateAt, next.Unclaimed = now, true
	return next, nil
}

// holdPromotion returns a copy of k whose promotion is put off, if the pending version is due,
// has to be claimed, and nobody could. Otherwise it returns k itself. A key without an active
// version does not wait: the promotion then ends no version that a client has.
func (kp *Keeper) holdPromotion(ctx context.Context, k *keyring.Key, r *role.Role, cause keyring.Cause) (*keyring.Key, error) {
	pending, ok := k.Pending()
	if _, active := k.Active(); !ok || !active || len(pending.SealedForClaim) == 0 || pending.PromoteAt.After(cause.Now) ||
		k.ClosedBy(cause.Now, r.Policy()) != nil {
		return k, nil
	}
	_, why, err := kp.claimable(ctx, k)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		kp.Logger.Warn("a promotion waits and is tried again: it could not be checked whether a webhook can deliver the code for the new key",
			"key_id", k.ID, "error", err)
		return k.PutOff(cause, "", cause.Now.Add(claimUnknown)), nil
	case why == "":
		return k, nil
	}
	return k.PutOff(cause, notClaimable+why, cause.Now.Add(claimRetry)), nil
}
