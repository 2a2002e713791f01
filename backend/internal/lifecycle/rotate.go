// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// ErrRequestDiffers says that a request_id was used before with other parameters.
var ErrRequestDiffers = errors.New("request_id was used before with other parameters")

// RotateOverrides is what a caller has asked of a rotation. A nil field follows the role. It is
// stored with a job that rotates many keys.
type RotateOverrides struct {
	Overlap         *time.Duration `json:"overlap,omitempty"`
	OverlapScopes   []string       `json:"overlap_scopes,omitzero"` // empty is not absent
	ActivationDelay *time.Duration `json:"activation_delay,omitempty"`
	RequestID       string         `json:"request_id,omitempty"`
	Force           bool           `json:"force,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// CutsOver reports whether the caller asked for an overlap of 0. Then only the new version is
// accepted, and all others end. An overlap of 0 that comes from the role ends only the previous
// version.
func (w RotateOverrides) CutsOver() bool { return w.Overlap != nil && *w.Overlap == 0 }

// Rotate makes and stores the next version of a key, and returns it with its token.
//
// A repeated request makes no further version. It gets the version that the first one made,
// with its token if that can be had. A request is repeated by Vault, under the same id, or by
// the caller, with the same request_id. If a caller's parameters differ from those of the first
// request, the error is ErrRequestDiffers.
func (kp *Keeper) Rotate(ctx context.Context, id string, overrides RotateOverrides, cause keyring.Cause) (*Result, error) {
	var result *Result
	_, after, r, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (next *keyring.Key, err error) {
		if earlier, repeated := k.FindEarlier(cause.Request, overrides.RequestID, now); repeated {
			if earlier.Parameters != "" && earlier.Parameters != overrides.parameters(cause.Reason) {
				return nil, ErrRequestDiffers
			}
			next, result, err = kp.madeBefore(k, r, earlier, now)
			return next, err
		}
		cause.Now = now
		if next, result, err = kp.nextVersion(ctx, k, r, r.Policy(), overrides.options(r), cause); err != nil {
			return nil, err
		}
		return next.Remember(cause, k, keyring.Request{
			ID: overrides.RequestID, Parameters: overrides.parameters(cause.Reason), Version: result.Version, Retired: result.Retired, Time: next.Recorded,
		}), nil
	})
	if err != nil {
		return nil, err
	}
	result.Key, result.Role = after, r
	return result, nil
}

// parameters returns a digest of the parameters, by which a repetition is told from another
// request that reuses its request_id.
func (w RotateOverrides) parameters(reason string) string {
	text := fmt.Sprintf("%v|%v|%q|%q|%v", deref(w.Overlap), deref(w.ActivationDelay), w.OverlapScopes, reason, w.Force)
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

func deref(d *time.Duration) string {
	if d == nil {
		return "default"
	}
	return d.String()
}

// options returns the options for Key.Rotate: what the caller asked for, and the settings of
// the role for the rest.
func (w RotateOverrides) options(r *role.Role) keyring.RotateOptions {
	o := keyring.RotateOptions{Overlap: r.OverlapPeriod, OverlapScopes: w.OverlapScopes, ActivationDelay: r.ActivationDelay, Force: w.Force}
	if w.Overlap != nil {
		o.Overlap = *w.Overlap
		if w.CutsOver() {
			// All other versions are to end now, unless the caller asks for a delay, too.
			o.ActivationDelay, o.EndOlder = 0, true
		}
	}
	if w.ActivationDelay != nil {
		o.ActivationDelay = *w.ActivationDelay
	}
	return o
}

// unattendedOptions returns the options for a rotation at now that nobody watches, by the
// schedule or by a job. Clients may still sleep for as long as the role told them before it was
// changed. So the overlap is long enough for them to wake, unless the caller has asked for a
// certain one. If the role does not allow such an overlap, wait is the time at which they have
// woken, and the rotation should wait until then. Otherwise wait is zero.
func (w RotateOverrides) unattendedOptions(r *role.Role, now time.Time) (o keyring.RotateOptions, wait time.Time) {
	o = w.options(r)
	if w.Overlap == nil {
		o.Overlap, wait = r.OverlapFor(now.Add(o.ActivationDelay))
		if !wait.IsZero() {
			wait = wait.Add(-o.ActivationDelay)
		}
	}
	return o, wait
}

// nextVersion rotates k to a new version. It returns the result for the caller, who adds the key
// and its role. It stores nothing.
func (kp *Keeper) nextVersion(
	ctx context.Context, k *keyring.Key, r *role.Role, p keyring.Policy, o keyring.RotateOptions, cause keyring.Cause,
) (next *keyring.Key, result *Result, err error) {
	result = &Result{}
	var material keyring.Material
	if result.Token, material, err = kp.Mint(ctx, r, k); err == nil {
		next, err = k.Rotate(cause, p, material, o)
	}
	if err != nil {
		return nil, nil, err
	}
	// Versions whose time was over before were not ended by the rotation.
	still := next.Accepted(next.Recorded)
	result.Retired = slices.DeleteFunc(k.Accepted(next.Recorded), func(number int) bool { return slices.Contains(still, number) })
	result.Version = next.Latest()
	return next, result, nil
}

// Mint makes the token of the next version of k. It returns the token and what is to be stored
// of it: the digest, and the encrypted token if the role is retrievable. Otherwise the
// encrypted token is stored only if a webhook can deliver a claim code for it, and until the
// code is redeemed or has expired. If neither is so, nobody but the caller has the token. Mint
// stores nothing.
func (kp *Keeper) Mint(ctx context.Context, r *role.Role, k *keyring.Key) (string, keyring.Material, error) {
	apiKey, err := token.New(kp.Rand, r.Format(), k.ID)
	if err != nil {
		return "", keyring.Material{}, fmt.Errorf("make a token: %w", err)
	}
	m := keyring.Material{Digest: token.Sum(apiKey)}
	// If nobody can claim the token, it is not kept: it is in the answer to the request.
	hand := &m.Sealed
	if !r.Retrievable {
		if can, _, err := kp.claimable(ctx, k); !can || err != nil {
			return apiKey, m, nil
		}
		hand = &m.SealedForClaim
	}
	if *hand, err = kp.Store.Seal(k.ID, k.Latest()+1, apiKey); err != nil {
		return "", m, err
	}
	return apiKey, m, nil
}

// Reveal returns the stored token of a version, or "" where none is stored.
func (kp *Keeper) Reveal(k *keyring.Key, v keyring.Version) (string, error) {
	if len(v.Sealed) == 0 {
		return "", nil
	}
	return kp.Store.Unseal(k.ID, v.Number, v.Sealed)
}
