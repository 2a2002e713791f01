// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// A request about an incident may come twice: Vault repeats it if the plugin's process died in
// it, and people do if they got no answer. A repetition changes nothing, and is answered like
// the first request. It asks for the same in all that decides about keys.

// sameIncident reports whether somebody repeats the request that opened an incident.
func (b *Backend) sameIncident(ctx context.Context, c *call, i *incident.Incident) (bool, error) {
	if !i.Closed.IsZero() || !c.has(fieldTokens) && !c.has(fieldSHA256) && !c.has(fieldKeys) && !c.has(fieldRole) {
		return false, nil
	}
	if c.has(fieldAction) || c.has(fieldForce) || c.flag(fieldDryRun) || c.text(fieldMode) != string(i.Mode) {
		return false, nil
	}
	if asked, err := c.readDecision(i); err != nil || !sameDecision(asked, i) {
		return false, err
	}
	return b.affectsSame(ctx, c, i)
}

// readDecision returns a copy of i with the mode, the overlap and the quiet period that the
// request gives.
func (c *call) readDecision(i *incident.Incident) (*incident.Incident, error) {
	asked := *i
	asked.Overlap, asked.OverlapScopes = 0, nil
	mode, err := c.readMode(&asked)
	if err != nil {
		return nil, err
	}
	if asked.Mode = mode; c.has(fieldQuietPeriod) {
		asked.QuietPeriod = c.duration(fieldQuietPeriod)
	}
	return &asked, nil
}

// sameDecision reports whether two incidents do the same to the keys that they affect, and wait
// for the same time afterwards. No scopes and all scopes differ.
func sameDecision(a, b *incident.Incident) bool {
	return a.Mode == b.Mode && a.Overlap == b.Overlap && a.QuietPeriod == b.QuietPeriod &&
		(a.OverlapScopes == nil) == (b.OverlapScopes == nil) && slices.Equal(a.OverlapScopes, b.OverlapScopes)
}

// affectsSame reports whether the tokens, keys or role in a request are exactly what an
// incident is about.
func (b *Backend) affectsSame(ctx context.Context, c *call, i *incident.Incident) (bool, error) {
	asked := *i
	asked.Role = c.text(fieldRole)
	affected, err := b.readAffected(ctx, c, &asked)
	if err != nil {
		return false, err
	}
	targets, err := c.incidents.Targets(ctx, i)
	if err != nil {
		return false, err
	}
	same := asked.Role == i.Role && slices.EqualFunc(targets, affected.targets, func(a, b incident.Target) bool {
		return a.KeyID == b.KeyID && slices.Equal(a.Versions, b.Versions) && slices.Equal(a.Digests, b.Digests)
	})
	return same, nil
}

// warnOfKept adds a warning if a repeated request has another reason or reference than the
// incident, which keeps its own.
func (c *call) warnOfKept(i *incident.Incident, cause keyring.Cause) {
	if cause.Reason != "" && cause.Reason != i.Reason || c.has(fieldReference) && c.text(fieldReference) != i.Reference {
		c.warn("the incident was there before, and keeps its reason and reference")
	}
}
