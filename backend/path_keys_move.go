// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// errMovedMeanwhile says that another request has moved a key between the locking of its role and of the key.
var errMovedMeanwhile = errors.New("the key was moved at the same time")

// mayMove reports whether the request can move a key to another role. One that creates or imports a
// key cannot: if it were repeated later, it would undo a move.
func (c *call) mayMove() bool {
	return c.req.Operation != logical.CreateOperation && !c.imports()
}

// targetRole returns the role to which the request moves k. The caller holds the locks of both roles.
// Incidents and rotations walk over the keys of a role, and would miss one that moves meanwhile.
func (b *Backend) targetRole(ctx context.Context, c *call, k *keyring.Key) (*role.Role, error) {
	name := c.text(fieldRole)
	if err := checkName(fieldRole, name); err != nil {
		return nil, err
	}
	to, err := c.existingRole(ctx, name, createRoleFirst)
	if err != nil {
		return nil, err
	}
	open, err := c.incidents.Unclosed(ctx)
	if err != nil {
		return nil, err
	}
	for _, of := range []string{k.Role, name} {
		for _, id := range sortedNames(open) {
			if open[id].Role == of {
				return nil, badInput("role: %s cannot be moved while incident %q is about role %q: close the incident first", k.Label(), id, of)
			}
		}
		job, err := c.bulk.Rotation(ctx, of)
		if err != nil && !errors.Is(err, store.ErrDamaged) { // a damaged job does not run
			return nil, err
		}
		if job != nil && job.State != jobs.JobFinished {
			return nil, badInput("role: %s cannot be moved while the rotation of role %q is %s: let it finish, or write action=stop to roles/%s/rotate",
				k.Label(), of, job.State, of)
		}
	}
	return to, nil
}

// move gives k, which has the other changes of the request, the role to in place of from. It warns of
// what the client of the key loses by that.
func (c *call) move(ctx context.Context, k *keyring.Key, from, to *role.Role, now time.Time) error {
	if k.Scopes != nil && !record.CoversAll(to.Scopes, *k.Scopes) {
		return badInput("role: %s has scopes of its own that role %q lacks: give scopes in the same request, or set them to null with PATCH", k.Label(), to.Name)
	}
	if from.Disabled != to.Disabled && !k.Disabled {
		return badInput("role: only one of the roles %q and %q is enabled, and a move must not change whether %s is accepted: "+
			"enable the role first, or move the key with enabled=false", from.Name, to.Name, k.Label())
	}
	to.Adopt(k, from, now)
	if lost := slices.DeleteFunc(slices.Clone(k.GrantedScopes(from.Limits())), func(s string) bool { return record.CoversAll(to.Scopes, []string{s}) }); len(lost) > 0 {
		c.warn(fmt.Sprintf("role %q lacks scopes that the key had: %s", to.Name, namesText(lost)))
	}
	if len(to.BoundCIDRs) > 0 && !sameSet(from.BoundCIDRs, to.BoundCIDRs) {
		c.warn(fmt.Sprintf("role %q has other bound_cidrs: the key is now refused outside of %s", to.Name, namesText(to.BoundCIDRs)))
	}
	if refresh := from.LongestRefresh(now); refresh > to.LongestRefresh(now) && refresh > to.OverlapPeriod {
		c.warn(fmt.Sprintf("clients may not read the key again until %s, and role %q has an overlap_period of %s: before then, rotate it only with a longer one",
			clock.Stamp(now.Add(refresh)), to.Name, to.OverlapPeriod))
	}
	active, ok := k.Active()
	if !ok {
		return nil
	}
	switch stored := len(active.Sealed) > 0; {
	case to.Retrievable && !stored:
		c.warn(fmt.Sprintf("the current API key is not stored, although role %q is retrievable: static-creds has none until the next rotation", to.Name))
	case !to.Retrievable && stored:
		c.warn(fmt.Sprintf("the current API key stays stored and readable until it is replaced, although role %q is not retrievable", to.Name))
	}
	if !active.ExpireTime.IsZero() && !to.Schedule().Automatic() {
		c.warn(fmt.Sprintf("version %d still ends at %s, and role %q has no automatic rotation: rotate the key before then", active.Number,
			clock.Stamp(active.ExpireTime), to.Name))
	}
	if !to.NeedsClaims() {
		return nil
	}
	can, _, err := c.keeper.Outbox.Claimable(ctx, k)
	if !can {
		c.warn(fmt.Sprintf("role %q is not retrievable, and no webhook with deliver=claim is for this key: its rotations wait until one is", to.Name))
	}
	return err
}
