// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// CatchUp is the repair of one key after a snapshot was restored, see keyring.Key.CatchUp.
type CatchUp struct {
	Export           *keyring.Key
	GiveBack, DryRun bool
	// Deleted is set if the key is absent because it was deleted here, and not because of the restore.
	Deleted bool
	Cause   keyring.Cause
}

// CaughtUp is the result of a CatchUp. Problem says why the export could not be applied as a whole.
type CaughtUp struct {
	keyring.CaughtUp
	// Name is that of a key whose export has none, because it was deleted.
	Name, Problem string
}

// CatchUp brings a key to its exported state, in one commit. The error is a failure of storage; the call can be repeated.
func (kp *Keeper) CatchUp(ctx context.Context, o CatchUp) (done CaughtUp, err error) {
	k, err := kp.Store.Key(ctx, o.Export.ID)
	switch {
	case err != nil || k != nil && !k.Deleted.IsZero():
		return done, err
	case k == nil:
		return kp.recreate(ctx, o)
	}
	deleted := !o.Export.Deleted.IsZero()
	if done, err = kp.catchUp(ctx, k, o); err != nil || !deleted {
		return done, err
	}
	done.Name, done.Taken = k.Name, append(done.Taken, "it is deleted")
	if o.DryRun {
		return done, nil
	}
	defer kp.Store.LockName(k.Name)()
	return done, kp.Delete(ctx, k.ID, o.Cause)
}

// catchUp is CatchUp for a key that exists.
func (kp *Keeper) catchUp(ctx context.Context, k *keyring.Key, o CatchUp) (done CaughtUp, err error) {
	defer kp.Store.RLockRoles(k.Role, o.Export.Role)()
	to, err := kp.Store.Role(ctx, o.Export.Role)
	if err != nil {
		return done, err
	}
	if to == nil && o.Export.Deleted.IsZero() {
		done.Problem = fmt.Sprintf("it was moved to the role %s, which does not exist: create that, and move the key", o.Export.Role)
		o.Export = o.Export.Clone()
		o.Export.Role = k.Role
	}
	_, _, _, err = kp.Update(ctx, k.ID, func(k *keyring.Key, r *role.Role, now time.Time) (next *keyring.Key, err error) {
		if to != nil {
			r = to
		}
		if next, done.CaughtUp, err = kp.merged(ctx, k, r, o, now); o.DryRun {
			return k, err
		}
		return next, err
	})
	return done, unlessGone(err)
}

// merged returns k with its export applied. If its clients get their keys from Vault, which lacks the one that was
// given back, the key rotates in the same commit: they would otherwise find none at their next start.
func (kp *Keeper) merged(ctx context.Context, k *keyring.Key, r *role.Role, o CatchUp, now time.Time) (*keyring.Key, keyring.CaughtUp, error) {
	o.Cause.Now, o.Cause.Reason = k.Now(now), keyring.ReasonRestored
	next, done := k.CatchUp(o.Cause, r.Policy(), o.Export, o.GiveBack)
	active, _ := next.Active()
	done.Unstored = done.Unstored && !next.Leased() && !active.Imported && (r.Retrievable || active.FirstReadTime.IsZero() && active.FirstUsedTime.IsZero())
	if !done.Unstored || !r.Rotates(next, now) {
		return next, done, nil
	}
	p := r.Policy()
	p.MaxAccepted = len(next.Versions) + 1 // no client may lose its version for this
	rotated, _, err := kp.nextVersion(ctx, next, r, p, keyring.RotateOptions{Overlap: p.Overlap}, o.Cause)
	var refusal *keyring.RuleError
	if errors.As(err, &refusal) || err == nil && (p.Overlap == 0 || onlyInAnswer(rotated, r)) {
		return next, done, nil
	}
	done.Given, done.Unstored = append(done.Given, "it rotates, because Vault does not have that version for its clients"), false
	return rotated, done, err
}

// recreate is CatchUp for a key that the mount does not have. Without GiveBack, only its leaked imports are stored, so
// that nobody imports them again, and what a deleted key has left.
func (kp *Keeper) recreate(ctx context.Context, o CatchUp) (done CaughtUp, err error) {
	e := o.Export
	var imported, leaked []token.Digest
	for _, v := range e.Versions {
		if v.Imported {
			imported = append(imported, v.Digest)
		}
		if v.Imported && v.HasLeaked() {
			leaked = append(leaked, v.Digest)
		}
	}
	now, live := kp.Store.Now(), e.Deleted.IsZero()
	if o.Deleted || len(e.Versions) == 0 || len(leaked) == 0 && e.Leased() && len(e.Accepted(now)) == 0 {
		return done, nil
	}
	defer kp.Store.RLockRole(e.Role)()
	defer kp.Store.LockName(e.Name)()
	defer kp.Store.LockDigests(imported)()
	r, err := kp.Store.Role(ctx, e.Role)
	if err != nil {
		return done, err
	}
	taken, err := kp.makeRoom(ctx, o, imported, leaked, &done)
	if err != nil {
		return done, err
	}
	if live && r == nil {
		done.Problem = fmt.Sprintf("its role %s does not exist: create it, and run this again", e.Role)
	}
	next := e.Blank()
	switch {
	case live && done.Problem == "" && o.GiveBack:
		var merged keyring.CaughtUp
		if next, merged, err = kp.merged(ctx, next, r, o, now); err != nil || len(next.Versions) == 0 {
			return done, err
		}
		merged.Taken = append(done.Taken, merged.Taken...)
		done.CaughtUp = merged
	case !taken, len(leaked) == 0 && !live: // a deleted key has only versions that have leaked
		// A key that may still be given back keeps its id for that.
		o.Cause.Now = now
		next, r = e.Tombstone(o.Cause, keyring.Cleanup{Role: e.Role}), nil
		next.Name, next.Imported, next.Unqueued = "", len(leaked) > 0, nil
		if live {
			done.Missing = e.Accepted(now)
			if next.ID, err = kp.Store.NewID(kp.Rand); err != nil {
				return done, err
			}
		}
		done.Taken = append(done.Taken, "its API key is known as leaked again")
	default:
		done.Missing = e.Accepted(now)
		return done, nil
	}
	if o.DryRun {
		return done, nil
	}
	defer kp.Store.LockKey(next.ID)()
	if k, err := kp.Store.Key(ctx, next.ID); k != nil || err != nil { // another request was quicker
		return CaughtUp{}, err
	}
	return done, kp.commit(ctx, nil, next, r, now)
}

// makeRoom deals with the keys that have the name or an imported token of an export. An older one had been deleted, or the exported
// key could not have been made. A newer one was made since the restore: it stays, but without the tokens that have leaked. taken
// reports whether such keys know all of these. The caller holds the locks of the name and of the digests.
func (kp *Keeper) makeRoom(ctx context.Context, o CatchUp, imported, leaked []token.Digest, done *CaughtUp) (taken bool, err error) {
	e := o.Export
	if e.Name != "" && e.Deleted.IsZero() {
		other, err := kp.Store.KeyByName(ctx, e.Name)
		switch {
		case err != nil:
			return false, err
		case other == nil || other.ID == e.ID:
		case other.CreatedTime.After(e.CreatedTime):
			done.Problem = "another key of this name was created since the restore"
		default:
			if done.Taken = append(done.Taken, "the former key of this name is deleted"); !o.DryRun {
				if err := kp.Delete(ctx, other.ID, o.Cause); err != nil {
					return false, err
				}
			}
		}
	}
	known := 0
	for _, d := range imported {
		other, err := kp.Store.KeyByImport(ctx, d, func() error { return nil })
		if err != nil {
			return false, err
		}
		if other == nil || o.DryRun && other.Deleted.IsZero() && other.CreatedTime.Before(e.CreatedTime) {
			continue
		}
		if !slices.ContainsFunc(leaked, d.Equal) {
			done.Problem = "its API key was imported for another key: " + other.Label()
			continue
		}
		known++
		_, _, _, err = kp.Update(ctx, other.ID, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
			if !slices.ContainsFunc(k.Versions, func(v keyring.Version) bool { return v.Digest.Equal(d) && !v.HasLeaked() }) {
				return k, nil
			}
			if done.Taken = append(done.Taken, "its leaked API key ends in "+k.Label()); o.DryRun {
				return k, nil
			}
			o.Cause.Now = now
			next, _ := k.EndLeaked(o.Cause, r.Policy(), keyring.Leak{Versions: []int{}, Digests: []token.Digest{d}})
			return next, nil
		})
		if err = unlessGone(err); err != nil {
			return false, err
		}
	}
	return known == len(leaked), nil
}
