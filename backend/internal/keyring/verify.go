// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"reflect"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Limits are what the role allows now. A key never has more scopes or addresses than these.
type Limits struct {
	// Disabled refuses every key of the role.
	Disabled bool
	Scopes   []string
	// OverlapScopes limit a version that is accepted past the end of its overlap. Nil is no
	// limit.
	OverlapScopes []string
	BoundCIDRs    []string
}

// Verify judges q at now. It compares the digest with that of every version, each in constant
// time. Verifiers elsewhere come to the same verdict with the VerifierRecord of the key.
func (k *Key) Verify(now time.Time, limits Limits, q record.Query) record.Verdict {
	var v *Version
	for i := range k.Versions {
		if k.Versions[i].Digest.Equal(q.Digest) {
			v = &k.Versions[i]
		}
	}
	if v == nil {
		return record.Verdict{Code: record.CodeNotFound}
	}
	r := k.header(limits)
	described := v.record(r.Scopes, limits)
	return r.Judge(now, &described, q)
}

// Holds reports whether a version has this digest. It compares all of them, each in constant
// time.
func (k *Key) Holds(d token.Digest) bool {
	found := false
	for i := range k.Versions {
		found = k.Versions[i].Digest.Equal(d) || found
	}
	return found
}

// VerifierRecord returns what verifiers need to check the key. It never has a plaintext. The
// digest of an imported version is in it only if it is among presented.
func (k *Key) VerifierRecord(limits Limits, presented []token.Digest) *record.Record {
	r := k.header(limits)
	r.Versions = make([]record.Version, len(k.Versions))
	for i := range k.Versions {
		v := &k.Versions[i]
		r.Versions[i] = v.record(r.Scopes, limits)
		r.Versions[i].ExpireTime = k.Expiry(v) // for verifiers that do not know of the key's own
		if v.Imported && !containsDigest(presented, v.Digest) {
			r.Versions[i].Digest = token.Digest{}
		}
	}
	return &r
}

// header returns the VerifierRecord without its versions.
func (k *Key) header(limits Limits) record.Record {
	return record.Record{
		KeyID: k.ID, Name: k.Name, Role: k.Role, Imported: k.Imported,
		Enabled: !k.Disabled && !limits.Disabled, ExpireTime: k.ExpireTime, Deleted: !k.Deleted.IsZero(),
		Scopes: k.GrantedScopes(limits), BoundCIDRs: k.BoundCIDRs, RoleBoundCIDRs: limits.BoundCIDRs,
		CustomMetadata: k.CustomMetadata, Recorded: k.Recorded,
	}
}

// record returns the version as it stands in the VerifierRecord. granted are the scopes of the
// key.
func (v *Version) record(granted []string, limits Limits) record.Version {
	described := record.Version{
		Number: v.Number, Digest: v.Digest, Imported: v.Imported, Life: v.life(), SupersededBy: v.SupersededBy,
	}
	if v.OverlapScopes != nil {
		granted = record.Intersect(granted, v.OverlapScopes)
		described.Scopes = &granted
	}
	if limits.OverlapScopes != nil && v.State == StateRetiring {
		late := record.Intersect(granted, limits.OverlapScopes)
		described.LateScopes = &late
	}
	return described
}

func containsDigest(digests []token.Digest, d token.Digest) bool {
	found := false
	for _, one := range digests {
		found = one.Equal(d) || found
	}
	return found
}

// GrantedScopes returns the scopes that key and role both grant now.
func (k *Key) GrantedScopes(limits Limits) []string {
	if k.Scopes == nil {
		return limits.Scopes
	}
	return record.Intersect(*k.Scopes, limits.Scopes)
}

// Equal reports whether l and o allow the same.
func (l Limits) Equal(o Limits) bool {
	return l.Disabled == o.Disabled && slices.Equal(l.Scopes, o.Scopes) && slices.Equal(l.BoundCIDRs, o.BoundCIDRs) &&
		(l.OverlapScopes == nil) == (o.OverlapScopes == nil) && slices.Equal(l.OverlapScopes, o.OverlapScopes)
}

// SameToVerifiers reports whether the VerifierRecords of k and o differ only in when they were
// recorded, whatever the limits of the role. If in doubt it returns false.
func (k *Key) SameToVerifiers(o *Key) bool {
	return (k.Scopes == nil) == (o.Scopes == nil) && reflect.DeepEqual(k.forVerifiers(), o.forVerifiers())
}

// forVerifiers returns the record of the key for a role that allows everything and limits
// nothing, with all digests.
func (k *Key) forVerifiers() *record.Record {
	all := []string{"*"}
	r := k.VerifierRecord(Limits{Scopes: all, OverlapScopes: all}, nil)
	for i := range r.Versions {
		r.Versions[i].Digest = k.Versions[i].Digest
	}
	r.Recorded = time.Time{}
	return r
}

// IsEndCode reports whether Verify refuses versions that have ended with this code.
func IsEndCode(code record.Code) bool {
	return code == record.CodeRetired || code == record.CodeExpired || code == record.CodeRevoked || code == record.CodeCompromised
}
