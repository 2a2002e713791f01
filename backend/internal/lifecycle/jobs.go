// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// A job over many keys changes each key once, even if a crash makes it begin again: the
// commit that changes a key also marks the key with the job.

// RotateForJob rotates a key for a bulk job, once for each job however often it is called. It
// reports whether the job has rotated the key, now or before, and how many versions that ended
// at once. It leaves out keys that are leased, disabled or expired. The error is a RuleError if
// this key cannot be rotated now.
func (kp *Keeper) RotateForJob(ctx context.Context, id, job string, cause keyring.Cause, overrides RotateOverrides) (done bool, retired int, err error) {
	_, _, _, err = kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		if m, applied := k.FindJob(job); applied || k.Leased() || k.ClosedBy(now, r.Policy()) != nil {
			done, retired = applied, m.Retired
			return k, nil
		}
		cause.Now = now
		o, wait := overrides.unattendedOptions(r, k.Now(now))
		if !wait.IsZero() {
			return nil, &keyring.RuleError{Rule: keyring.ErrOverlapTooLong, Text: fmt.Sprintf("clients of %s may sleep until %s, "+
				"as the role told them before it was changed, and its overlap_period would be over before: rotate then, or give overlap_period",
				k.Label(), clock.Stamp(wait))}
		}
		next, result, err := kp.nextVersion(ctx, k, r, r.Policy(), o, cause)
		if err != nil {
			return nil, err
		}
		if onlyInAnswer(next, r) {
			_, why, err := kp.claimable(ctx, k)
			if err != nil {
				return nil, err
			}
			return nil, &keyring.RuleError{Rule: keyring.ErrNobodyCanRead, Text: notClaimable + why}
		}
		done, retired = true, len(result.Retired)
		return next.WithJob(keyring.AppliedJob{ID: job, Retired: retired}, kp.JobOver), nil
	})
	return err == nil && done, retired, err
}

// EndLeaked ends the leaked versions of a key, once for each incident however often it is
// called. If replace is set and the client loses its key, the same commit makes a successor,
// unless nobody could read that. It returns the key afterwards, which has the UID of the incident
// if that is about any of its versions. The error is ErrNoKey, or a failure of storage.
func (kp *Keeper) EndLeaked(ctx context.Context, id string, leak keyring.Leak, replace bool, cause keyring.Cause) (*keyring.Key, error) {
	_, after, _, err := kp.Update(ctx, id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		return kp.AfterLeak(ctx, k, r, leak, replace, cause, now)
	})
	return after, err
}

// AfterLeak returns what EndLeaked makes of k at now. It stores nothing.
func (kp *Keeper) AfterLeak(
	ctx context.Context, k *keyring.Key, r *role.Role, leak keyring.Leak, replace bool, cause keyring.Cause, now time.Time,
) (*keyring.Key, error) {
	if _, done := k.FindJob(leak.Incident); done {
		return k, nil
	}
	cause.Now, leak.Clock = now, now
	leak.Overlap = min(leak.Overlap, r.MaxOverlapPeriod)
	kept := KeepToken(k, r) // it may be the successor
	m := keyring.AppliedJob{ID: leak.Incident}
	if replace {
		var err error
		if leak.Successor, m.NoSuccessor, err = kp.mintSuccessor(ctx, kept, r, leak, now); err != nil {
			return nil, err
		}
		leak.EndPending = m.NoSuccessor != ""
	}
	next, numbers := kept.EndLeaked(cause, r.Policy(), leak)
	if next == kept && m.NoSuccessor == "" {
		return k, nil
	}
	m.Retired, m.Versions = len(numbers), numbers
	active, ok := next.Active()
	switch {
	case ok && active.Incident == leak.Incident:
		m.Version = active.Number
	case m.NoSuccessor != "": // its client waits for the next version, whoever makes it
		m.Version = next.Latest() + 1
	}
	if m.Needs = m.Version; m.Needs == 0 && replace && !k.Leased() {
		m.Needs = active.Number
	}
	return next.WithJob(m, kp.JobOver), nil
}

// mintSuccessor makes the token that takes the place of the active version, see NeedsSuccessor.
// It returns nil if none is needed, and nil with the reason if nobody could read it. If the
// planned version can take the place, it returns an empty Material, which only says that a
// successor is wanted.
func (kp *Keeper) mintSuccessor(ctx context.Context, k *keyring.Key, r *role.Role, leak keyring.Leak, now time.Time) (*keyring.Material, string, error) {
	if !k.NeedsSuccessor(leak, now) {
		return nil, "", nil
	}
	if pending, ok := k.Planned(); ok && !slices.Contains(k.Leaked(leak, now), pending.Number) {
		why, err := kp.whyPendingNotClaimable(ctx, k, pending)
		if err != nil {
			return nil, "", err
		}
		if why != "" {
			return nil, rotateByHand + why, nil
		}
		return &keyring.Material{}, "", nil // it takes the place, and nothing is made
	}
	_, material, err := kp.Mint(ctx, r, k)
	if err != nil {
		return nil, "", err
	}
	if len(material.Sealed)+len(material.SealedForClaim) > 0 {
		return &material, "", nil
	}
	why, err := kp.whyNotClaimable(ctx, k)
	switch {
	case err != nil:
		return nil, "", err // the work is tried again, and then makes a successor
	case why == "": // Mint could not read the webhooks, and now they are in memory
		return kp.mintSuccessor(ctx, k, r, leak, now)
	}
	return nil, rotateByHand + why, nil
}

// rotateByHand begins the reason for which a leaked key has no successor. What to do comes first,
// because an incident keeps only the beginning of a long text.
const rotateByHand = "rotate it, and hand over the key in the answer: " + notClaimable
