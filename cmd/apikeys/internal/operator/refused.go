// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// refusedBecause says in a few words what the codes of verify mean.
var refusedBecause = map[string]string{
	"DISABLED": "disabled", "EXPIRED": "expired", "RETIRED": "uses an old version",
	"REVOKED": "uses a revoked version", "COMPROMISED": "uses a version that leaked",
	"FORBIDDEN_SOURCE": "comes from another address", "INSUFFICIENT_SCOPE": "lacks a scope", "NOT_FOUND": "sends a wrong secret",
}

// showRefused lists the keys whose clients are being refused.
func showRefused(ctx context.Context, s *session, opts *keysOptions) error {
	if opts.older.set || opts.unused.set || opts.uncollected || opts.imported || opts.sort != "" {
		return wrong("-refused can be combined only with -role")
	}
	refused, err := s.engine.Refusals(ctx, engine.MaxRefused)
	if err != nil {
		return err
	}
	keys := slices.DeleteFunc(refused.Keys, func(k engine.RefusedKey) bool { return opts.role != "" && k.Role != opts.role })
	if len(keys) == 0 && opts.role != "" {
		if err := checkRole(ctx, s, opts.role); err != nil {
			return err
		}
	}
	if done, err := s.List(len(keys), func(i int) any { return &keys[i] }); done {
		return err
	}
	s.Rows("Name", "Role", "Why", "Last refused", "From", "Contact").WriteAll(len(keys), func(i int) []string {
		k := &keys[i]
		return []string{k.Name, k.Role, cmp.Or(refusedBecause[k.Code], strings.ToLower(k.Code)), console.Date(k.Last), cmp.Or(k.From(), "-"), k.Contact()}
	})
	if len(keys) > 0 {
		s.Note("This shows why, and what helps: %s", s.commands.Apikeys("why", "NAME"))
	} else {
		s.Note("No client is refused, as far as is known since %s UTC.", console.Date(refused.Since))
	}
	if refused.More > 0 {
		s.Note("%s more were refused in the last day; they may be accepted again.", plural(refused.More, "key"))
	}
	return nil
}
