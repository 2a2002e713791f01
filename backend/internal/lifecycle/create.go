// SPDX-License-Identifier: MPL-2.0

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Spec describes a key that is to be made.
type Spec struct {
	// ID is set for keys whose id must be known beforehand; else one is made.
	ID             string
	Name           string
	Role           string
	Disabled       bool
	Scopes         *[]string
	BoundCIDRs     []string
	CustomMetadata map[string]string
	// EndTime is when the key as a whole is refused, zero for never; EndAfter,
	// where set, counts from its creation instead.
	EndTime  time.Time
	EndAfter time.Duration

	// ImportToken or ImportDigest, where set, is a token made elsewhere.
	ImportToken  string
	ImportDigest *token.Digest
	// Secondary are more tokens of the same client, accepted until the key is first
	// rotated, and ImportCreatedTime is when the key was made elsewhere.
	Secondary         []Import
	ImportCreatedTime time.Time

	// Lease and ExpireTime belong to leased keys.
	Lease      *keyring.Lease
	ExpireTime time.Time
}

// Import is a token that was made elsewhere. Token is empty where only its
// digest is known.
type Import struct {
	Token  string
	Digest token.Digest
	// ExpireTime is when a secondary token ends in the other system, zero for never.
	ExpireTime time.Time
}

// Create makes a key of a role and returns its token, which is empty for an imported one. If an
// earlier attempt at the same request has made the key, it returns that. The error is
// ErrNoRole, ErrExists, ErrImported, or a failure of storage.
func (kp *Keeper) Create(ctx context.Context, spec Spec, cause keyring.Cause) (*Result, error) {
	defer kp.Store.RLockRole(spec.Role)()
	r, err := kp.Store.Role(ctx, spec.Role)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, fmt.Errorf("role %q: %w", spec.Role, ErrNoRole)
	}
	if spec.Name != "" {
		defer kp.Store.LockName(spec.Name)()
		if taken, err := kp.Store.KeyByName(ctx, spec.Name); err != nil {
			return nil, err
		} else if taken != nil {
			if result, err := kp.createdBefore(ctx, taken.ID, cause); result != nil || err != nil {
				return result, err
			}
			return nil, fmt.Errorf("key %q: %w", spec.Name, ErrExists)
		}
	}
	id := spec.ID
	if id == "" {
		var earlier *Result
		if id, earlier, err = kp.newID(ctx, spec, cause); earlier != nil || err != nil {
			return earlier, err
		}
	}
	imported, secondaries := spec.importDigest(), spec.secondaryDigests()
	if imported != nil {
		defer kp.Store.LockDigests(append(secondaries, *imported))()
		if err := kp.checkImports(ctx, &spec, *imported); err != nil {
			return nil, err
		}
	}
	defer kp.Store.LockKey(id)()
	apiKey, material, err := kp.material(ctx, spec, r, id, imported)
	if err != nil {
		return nil, err
	}
	secondary := make([]keyring.Material, len(spec.Secondary))
	for i, b := range spec.Secondary {
		if secondary[i], err = kp.imported(r, id, i+1, b); err != nil {
			return nil, err
		}
	}
	cause.Now = kp.Store.Now()
	if spec.EndAfter > 0 {
		spec.EndTime = EndOf(cause.Now, spec.EndAfter)
	}
	k := keyring.Create(keyring.Key{
		ID: id, Name: spec.Name, Role: spec.Role, Disabled: spec.Disabled, Imported: imported != nil, ImportDigest: imported,
		Scopes: spec.Scopes, BoundCIDRs: spec.BoundCIDRs, CustomMetadata: spec.CustomMetadata, Lease: spec.Lease,
		SecondaryDigests: secondaries, ImportCreatedTime: spec.ImportCreatedTime, ExpireTime: spec.EndTime,
	}, cause, r.Policy(), material, secondary...)
	if k.Leased() {
		k.Versions[0].ExpireTime = spec.ExpireTime
	}
	k = k.Remember(cause, nil, keyring.Request{Version: k.Latest(), Time: k.Recorded})
	if err := kp.commit(ctx, nil, k, r, cause.Now); err != nil {
		return nil, err
	}
	return &Result{Key: k, Role: r, Token: apiKey, Version: k.Latest()}, nil
}

// Importable returns the error with which Create would refuse an import now: ErrExists,
// ErrImported, or a failure of storage.
func (kp *Keeper) Importable(ctx context.Context, spec Spec) error {
	taken, err := kp.Store.KeyByName(ctx, spec.Name)
	if err != nil {
		return err
	}
	if taken != nil {
		return ErrExists
	}
	if imported := spec.importDigest(); imported != nil {
		return kp.checkImports(ctx, &spec, *imported)
	}
	return nil
}

// checkImports returns ErrImported, or ErrSecondaryImported, if a token of spec is in use in this
// mount, or was and is compromised.
func (kp *Keeper) checkImports(ctx context.Context, spec *Spec, imported token.Digest) error {
	if err := kp.checkUnused(ctx, imported, spec.ImportToken); err != nil {
		return err
	}
	for _, b := range spec.Secondary {
		if err := kp.checkUnused(ctx, b.Digest, b.Token); errors.Is(err, ErrImported) {
			return ErrSecondaryImported
		} else if err != nil {
			return err
		}
	}
	return nil
}

// EndOf returns when a key ends that was made at the given time and lives for so long, in whole
// seconds.
func EndOf(created time.Time, life time.Duration) time.Time {
	return created.Add(life).UTC().Truncate(time.Second)
}

func (spec *Spec) secondaryDigests() []token.Digest {
	var digests []token.Digest
	for _, b := range spec.Secondary {
		digests = append(digests, b.Digest)
	}
	return digests
}

// importDigest returns the digest of the token that is to be imported, or nil.
func (spec *Spec) importDigest() *token.Digest {
	if spec.ImportToken != "" {
		d := token.Sum(spec.ImportToken)
		return &d
	}
	return spec.ImportDigest
}

// checkUnused returns ErrImported if a key of the mount has the token, or had it and it is
// compromised. It never says which key.
func (kp *Keeper) checkUnused(ctx context.Context, d token.Digest, apiKey string) error {
	has, err := kp.Store.HasImports(ctx)
	if err != nil {
		return err
	}
	if has {
		taken, err := kp.Store.KeyByImport(ctx, d, func() error { return nil })
		if err != nil {
			return err
		}
		if taken != nil {
			return ErrImported
		}
	}
	parsed, err := token.Parse(apiKey)
	if err != nil {
		return nil // not of our form: only an import can have it
	}
	own, err := kp.Store.Key(ctx, parsed.KeyID)
	if err != nil {
		return err
	}
	if own != nil && own.Holds(d) {
		return ErrImported
	}
	return nil
}

// material returns the token for the answer, which is empty for an imported key, and what is
// stored of the active version.
func (kp *Keeper) material(ctx context.Context, spec Spec, r *role.Role, id string, imported *token.Digest) (string, keyring.Material, error) {
	if imported == nil {
		return kp.Mint(ctx, r, &keyring.Key{ID: id, Name: spec.Name, Role: spec.Role, CustomMetadata: spec.CustomMetadata, Lease: spec.Lease})
	}
	m, err := kp.imported(r, id, len(spec.Secondary)+1, Import{Token: spec.ImportToken, Digest: *imported})
	return "", m, err
}

// imported returns what is stored of a token that was made elsewhere and becomes this version
// of key id: its digest, and the encrypted token if that is known and the role is retrievable.
func (kp *Keeper) imported(r *role.Role, id string, version int, i Import) (keyring.Material, error) {
	m := keyring.Material{Digest: i.Digest, ExpireTime: i.ExpireTime}
	if i.Token == "" || !r.Retrievable {
		return m, nil
	}
	var err error
	m.Sealed, err = kp.Store.Seal(id, version, i.Token)
	return m, err
}
