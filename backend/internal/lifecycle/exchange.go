// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// Exchange gives the holder of a version the one that takes its place, with its token; see
// Key.InExchangeFor. It makes one if there is none, which becomes active with its first use. A
// repetition gets the same one, and stores nothing.
//
// allowed returns the number of the version that the holder has, or an error if it gets nothing
// for that. from says in the history where the holder is. doubtful says that the key was never
// used there.
func (kp *Keeper) Exchange(
	ctx context.Context, id, from string, doubtful bool, allowed func(k *keyring.Key, r *role.Role, now time.Time) (int, error), cause keyring.Cause,
) (*Result, error) {
	result := &Result{}
	_, after, r, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		number, err := allowed(k, r, now)
		if err != nil {
			return nil, err
		}
		cause.Now = k.Now(now)
		if result.Version, err = k.InExchangeFor(number, now); err != nil {
			return nil, err
		}
		next := k
		if result.Version == 0 {
			next, result, err = kp.nextVersion(ctx, k, r, r.Policy(), keyring.RotateOptions{Overlap: r.OverlapPeriod, ActivationDelay: keyring.UntilUsed}, cause)
			var refusal *keyring.RuleError
			if errors.As(err, &refusal) { // its text names the key
				return nil, &keyring.RuleError{Rule: refusal.Rule, Text: "this API key cannot be replaced now: ask again later"}
			}
		} else {
			v, _ := k.Version(result.Version)
			result.Token, err = kp.Reveal(k, v)
		}
		if err != nil || result.Token == "" {
			return k, err
		}
		if doubtful && result.Version != number {
			next = next.WithDoubt(result.Version, cause.Now)
		}
		return next.WithExchange(cause, number, result.Version, from), nil
	})
	if err != nil {
		return nil, err
	}
	result.Key, result.Role = after, r
	return result, nil
}
