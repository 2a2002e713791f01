// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Vault repeats a request whose plugin process died. If the first attempt was
// stored, the repetition must not make a second version, or a second key.

// madeBefore returns what an earlier request has made of k, for one that repeats it, with the
// token if that can be had. The caller adds the key and its role to it.
//
// If the token was only in the answer that was lost, a new one takes its place, and next is a
// changed copy of k, which the caller commits. Otherwise next is k itself.
func (kp *Keeper) madeBefore(k *keyring.Key, r *role.Role, earlier keyring.Request, now time.Time) (next *keyring.Key, result *Result, err error) {
	result = &Result{Version: earlier.Version, Retired: earlier.Retired}
	lost := earlier.Parameters == "" // Vault repeats a request only if the answer was lost
	v, kept := k.Version(earlier.Version)
	switch {
	case !kept:
	case lost && len(v.SealedForClaim) > 0:
		result.Token, err = kp.Store.Unseal(k.ID, v.Number, v.SealedForClaim)
	case len(v.Sealed) == 0 && earlier.Unkept && v.AcceptedAt(k.Now(now)):
		if result.Token, err = token.New(kp.Rand, r.Format(), k.ID); err != nil {
			return k, result, fmt.Errorf("make a token: %w", err)
		}
		return k.Replace(v.Number, token.Sum(result.Token)), result, nil
	default:
		result.Token, err = kp.Reveal(k, v)
	}
	return k, result, err
}

// createdBefore returns the key with this id, as Create returns it, if an earlier attempt at
// the same request has created it. Otherwise it returns nil.
func (kp *Keeper) createdBefore(ctx context.Context, id string, cause keyring.Cause) (*Result, error) {
	var result *Result
	_, after, r, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (next *keyring.Key, err error) {
		earlier, repeated := k.FindEarlier(cause.Request, "", now)
		if !repeated || earlier.Version == 0 { // or it has changed a key that somebody else had made
			return k, nil
		}
		next, result, err = kp.madeBefore(k, r, earlier, now)
		return next, err
	})
	switch {
	case errors.Is(err, ErrNoKey):
		return nil, nil
	case err != nil || result == nil:
		return nil, err
	}
	result.Key, result.Role = after, r
	return result, nil
}

// newID returns an unused id for a new key. If an earlier attempt at the same request has
// created a key without a name, newID returns that key, too, and nothing is to be made. It
// finds it because the id of such a key is derived from the id of the request.
func (kp *Keeper) newID(ctx context.Context, spec Spec, cause keyring.Cause) (string, *Result, error) {
	if spec.Name == "" && cause.Request != "" {
		id, err := kp.Store.NewID(rand.NewChaCha8(sha256.Sum256([]byte(cause.Request))))
		if err != nil {
			return "", nil, err
		}
		earlier, err := kp.Store.Key(ctx, id)
		if earlier == nil || err != nil {
			return id, nil, err
		}
		result, err := kp.createdBefore(ctx, id, cause)
		if err != nil {
			return "", nil, err
		}
		if result != nil {
			if v, _ := result.Key.Version(result.Version); v.AcceptedAt(kp.Store.Now()) {
				return id, result, nil
			}
		}
	}
	for range 8 {
		id, err := kp.Store.NewID(kp.Rand)
		if err != nil {
			return "", nil, err
		}
		if taken, err := kp.Store.Key(ctx, id); taken == nil || err != nil {
			return id, nil, err
		}
	}
	return "", nil, errors.New("the random source makes ids that keys have already")
}
