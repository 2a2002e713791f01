// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Router verifies the keys of several Vaults. Each key belongs to one verifier, and no other one sees
// it. Packages verifierhttp and verifiergrpc take a Router in place of a Verifier.
type Router struct {
	routes []route   // the longest prefix first
	rest   *Verifier // of keys that no route matches; may be nil
	all    []*Verifier
}

type route struct {
	prefix string // with the underscore that follows it
	to     *Verifier
	// head is headOf(prefix), and mask has the bits of it that prefix fills. Comparing these is cheaper than
	// comparing texts.
	head, mask uint64
}

// ByPrefix returns a Router that gives each key to the verifier with the longest prefix that matches.
// Prefixes match whole words between underscores: "tm" matches tm_eu_..., but not tme_.... The verifier
// with the empty prefix gets all other keys; without one, they are refused. A verifier can have several
// prefixes. The caller runs and closes the verifiers.
func ByPrefix(verifiers map[string]*Verifier) (*Router, error) {
	if len(verifiers) == 0 {
		return nil, errors.New("at least one verifier is required")
	}
	r := &Router{rest: verifiers[""]}
	for prefix, v := range verifiers {
		if prefix != "" {
			if err := CheckPrefix(prefix); err != nil {
				return nil, err
			}
			r.routes = append(r.routes, route{prefix: prefix + "_", to: v, head: headOf(prefix + "_"), mask: 1<<(8*(len(prefix)+1)) - 1})
		}
		if v == nil {
			return nil, fmt.Errorf("prefix %q has no verifier", prefix)
		}
		if !slices.Contains(r.all, v) {
			r.all = append(r.all, v)
		}
	}
	slices.SortFunc(r.routes, func(a, b route) int {
		return cmp.Or(len(b.prefix)-len(a.prefix), strings.Compare(a.prefix, b.prefix))
	})
	return r, nil
}

// CheckPrefix returns an error unless ByPrefix can route keys by prefix. The error does not repeat it,
// because it may be a whole key.
func CheckPrefix(prefix string) error {
	const longest = 32 // as the prefix of a role
	if prefix == "" || len(prefix) > longest || !isLabel(prefix) || strings.HasSuffix(prefix, "_") {
		return errors.New("a prefix must be 1 to 32 of A-Z a-z 0-9 _ . : / -, without the underscore that follows it in a key, such as tm_eu")
	}
	return nil
}

// For returns the verifier that apiKey belongs to, or nil if there is none.
func (r *Router) For(apiKey string) *Verifier {
	if v := r.match(apiKey); v != nil {
		return v
	}
	return cmp.Or(r.match(token.Unwrap(apiKey)), r.rest)
}

func (r *Router) match(apiKey string) *Verifier {
	head := headOf(apiKey)
	for i := range r.routes {
		if at := &r.routes[i]; head&at.mask == at.head && (len(at.prefix) <= 8 || strings.HasPrefix(apiKey, at.prefix)) {
			return at.to
		}
	}
	return nil
}

// headOf returns the first 8 bytes of s, filled up with zeros.
func headOf(s string) uint64 {
	var head [8]byte
	if len(s) >= 8 {
		return binary.LittleEndian.Uint64([]byte(s[:8]))
	}
	copy(head[:], s)
	return binary.LittleEndian.Uint64(head[:])
}

// Verify is [Verifier.Verify] of the verifier that apiKey belongs to. A key that belongs to none is
// refused like an unknown one.
func (r *Router) Verify(ctx context.Context, apiKey string, check Check) (result Result, err error) {
	v := r.match(apiKey)
	if v == nil {
		v = r.For(apiKey)
	}
	if v != nil {
		// Not v.Verify: copying its arguments and its result would cost a tenth of a hit.
		now, ok := v.byShortcut(apiKey, &check, &result)
		if ok {
			return result, nil
		}
		return v.verifySlowly(ctx, apiKey, check, now)
	}
	if _, err := token.Parse(token.Unwrap(apiKey)); err != nil {
		return Result{Verdict: Refused, Code: record.CodeMalformed}, nil
	}
	return Result{Verdict: Refused, Code: record.CodeNotFound}, nil
}

// AddUses is [Verifier.AddUses] of the verifier that has cached the key. If none has, as after a
// restart, each one whose Vault may have the key gets the uses: a version whose uses were dropped could
// count as drained. A Vault without the key refuses them.
func (r *Router) AddUses(keyID string, version int, source string, n uint64) {
	id, _ := parseID(keyID)
	cached := slices.ContainsFunc(r.all, func(v *Verifier) bool { return v.cache.peek(id) != nil })
	for _, v := range r.all {
		if v.cache.peek(id) != nil || !cached && !v.isMadeUp(id, v.now()) {
			v.AddUses(keyID, version, source, n)
		}
	}
}
