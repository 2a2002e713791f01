// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// Revoke ends versions of a key at once. If successor is set and the active version ends, the
// same commit makes another one active: the pending one if its client can get it, or else a new
// one. The token is returned, unless only a claim hands it over. changed is false if the versions had
// ended before. Result.Retired has their numbers, also of those that the key has forgotten since.
func (kp *Keeper) Revoke(ctx context.Context, id string, o keyring.RevokeOptions, successor bool,
	cause keyring.Cause) (result *Result, changed bool, err error) {
	var minted string
	var unreadable error // it must not keep a leaked version from being ended
	_, after, r, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (next *keyring.Key, err error) {
		if earlier, repeated := k.FindEarlier(cause.Request, "", now); repeated {
			changed = true
			next, result, unreadable = kp.madeBefore(k, r, earlier, now)
			if result.Retired == nil { // an older version of the plugin did not store them
				result.Retired = k.EndedBy(o)
			}
			return next, nil
		}
		result = &Result{Retired: k.EndedBy(o)}
		cause.Now = now
		if successor {
			token, material, err := kp.Mint(ctx, r, k)
			if err != nil {
				return nil, err
			}
			minted, o.Successor = token, &material
		}
		kept := KeepToken(k, r) // it may be the successor
		if pending, ok := kept.Pending(); ok && successor {
			why, err := kp.whyPendingNotClaimable(ctx, kept, pending)
			if err != nil {
				return nil, err
			}
			o.EndPending = why != "" // the caller gets a new one
		}
		next, err = kept.Revoke(cause, r.Policy(), o)
		if err != nil || next == kept {
			return k, err
		}
		changed = true
		if successor {
			result.Token, result.Version, unreadable = kp.newActive(k, next, minted)
		}
		return next.Remember(cause, k, keyring.Request{Version: result.Version, Retired: result.Retired, Time: next.Recorded}), nil
	})
	if err != nil {
		return nil, false, err
	}
	result.Key, result.Role, result.Unreadable = after, r, unreadable
	return result, changed, nil
}

// newActive returns the token and the number of the version that became active between before
// and after: the new one, with the token minted, or a pending one that was promoted instead. It
// returns "" and 0 if none did.
func (kp *Keeper) newActive(before, after *keyring.Key, minted string) (string, int, error) {
	active, ok := after.Active()
	if previous, had := before.Active(); !ok || had && previous.Number == active.Number {
		return "", 0, nil
	}
	if active.Number > before.Latest() {
		return minted, active.Number, nil
	}
	token, err := kp.Reveal(after, active)
	return token, active.Number, err
}
