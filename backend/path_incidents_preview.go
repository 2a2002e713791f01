// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// lately is how recent a use must be for its source to count as still using the version.
const lately = 24 * time.Hour

// previewIncident answers what an incident would do, and changes nothing.
func (b *Backend) previewIncident(ctx context.Context, c *call, i *incident.Incident, mode incident.Mode, a *affected) (*logical.Response, error) {
	i.Mode, i.UID = mode, i.ID+".preview"
	targets := a.targets
	if i.Role != "" {
		ids, more, err := c.store.SomeMembers(ctx, i.Role, maxItems)
		if err != nil {
			return nil, err
		}
		if more {
			c.warn("the role has more keys than are shown")
		}
		slices.Sort(ids)
		for _, id := range ids {
			targets = append(targets, incident.Target{KeyID: id})
		}
	}
	now := c.store.Now()
	rows := []response.Affected{}
	for _, t := range targets {
		row, err := c.previewKey(ctx, i, t, now)
		if errors.Is(err, store.ErrDamaged) {
			row, err = &response.Affected{
				Name: t.KeyID, KeyID: t.KeyID, InUse: "unknown",
				Why: "the stored entry of the key or of its role cannot be read, so that its versions could not be ended",
			}, nil
		}
		if err != nil {
			return nil, err
		}
		if row != nil {
			rows = append(rows, *row)
		}
	}
	if mode == incident.Decide {
		c.warn("mode=decide ends nothing: shown is what is affected")
	}
	preview := response.Incident{Mode: string(mode), Would: rows}
	if a.digests != nil {
		preview.Found, preview.HasImports = a.digests.at, a.digests.imports
	}
	return responseOf(preview), nil
}

// previewKey returns what an incident would do to one key, nil if that changes nothing.
func (c *call) previewKey(ctx context.Context, i *incident.Incident, t incident.Target, now time.Time) (*response.Affected, error) {
	k, err := c.store.Key(ctx, t.KeyID)
	if k == nil || err != nil || !k.Deleted.IsZero() || i.Role != "" && k.Role != i.Role {
		return nil, err
	}
	r, err := c.keeper.RoleOf(ctx, k)
	if err != nil {
		return nil, err
	}
	after, err := c.keeper.AfterLeak(ctx, k, r, i.Leak(t, now), i.Mode == incident.Replace || i.Mode == incident.Rotate, keyring.Cause{}, now)
	if err != nil {
		return nil, err
	}
	m, _ := after.FindJob(i.UID)
	leaked := slices.DeleteFunc(m.Versions, func(number int) bool {
		v, _ := k.Version(number)
		return v.StateAt(k.Now(now)) == keyring.StateCompromised
	})
	row := &response.Affected{
		Name: k.NameOrID(), KeyID: k.ID, Versions: leaked, Successor: m.Version > 0 && m.NoSuccessor == "", NoSuccessor: m.NoSuccessor,
		Reach: reachOf(after, t, leaked, m),
	}
	if len(leaked) == 0 && !row.Successor && row.NoSuccessor == "" {
		return nil, nil
	}
	c.previewUse(ctx, k, r, now, row)
	return row, nil
}

// previewUse adds to row who would be refused: the sources that use the versions, as far as
// that is known.
func (c *call) previewUse(ctx context.Context, k *keyring.Key, r *role.Role, now time.Time, row *response.Affected) {
	use, err := c.uses.Read(ctx, k.ID, now)
	if err != nil {
		row.InUse, row.Why = "unknown", "the stored use of the key cannot be read"
		return
	}
	sources := map[string]bool{}
	for _, number := range row.Versions {
		for name, s := range use[number].Sources {
			row.Used = clock.Later(row.Used, s.LastUsed)
			if s.Count > 0 && now.Sub(s.LastUsed) < lately {
				sources[name] = true
			}
		}
	}
	if len(sources) > 0 {
		names := slices.Sorted(maps.Values(usage.DisplayNames(sources)))
		row.InUse, row.Sources = "yes", names[:min(len(names), maxNamed)]
		return
	}
	row.InUse = "no"
	if slices.ContainsFunc(row.Versions, func(number int) bool { return !c.uses.Drained(ctx, k, number, r.DrainQuietPeriod, k.Now(now)).Drained }) {
		row.InUse, row.Why = "unknown", "no use in the last 24 hours is known"
	}
}
