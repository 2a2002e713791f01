// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// lately is how recent a use must be for its source to count as still using the version.
const lately = 24 * time.Hour

// previewIncident answers what an incident would do, and changes nothing.
func (b *Backend) previewIncident(
	ctx context.Context, c *call, i *incident.Incident, mode incident.Mode, targets []incident.Target,
) (*logical.Response, error) {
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
		row, err := c.previewKey(ctx, i, mode, t, now)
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
	return responseOf(response.Incident{Mode: string(mode), Would: rows}), nil
}

// previewKey returns what an incident would do to one key, nil if that changes nothing.
func (c *call) previewKey(ctx context.Context, i *incident.Incident, mode incident.Mode, t incident.Target, now time.Time) (*response.Affected, error) {
	k, err := c.store.Key(ctx, t.KeyID)
	if k == nil || err != nil || i.Role != "" && k.Role != i.Role {
		return nil, err
	}
	leak := keyring.Leak{Versions: t.Versions, Digests: t.Digests, Since: now, Clock: now, Overlap: i.Overlap, Named: i.Role == ""}
	leaked := slices.DeleteFunc(k.Leaked(leak, now), func(number int) bool {
		v, _ := k.Version(number)
		return v.StateAt(k.Now(now)) == keyring.StateCompromised
	})
	row := &response.Affected{Name: k.NameOrID(), KeyID: k.ID, Versions: leaked}
	if mode != incident.End && mode != incident.Decide {
		if row.Successor, row.NoSuccessor, err = c.keeper.CanReplace(ctx, k, leak, now); err != nil {
			return nil, err
		}
	}
	if len(leaked) == 0 && !row.Successor && row.NoSuccessor == "" {
		return nil, nil
	}
	return row, c.previewUse(ctx, k, leaked, now, row)
}

// previewUse adds to row who would be refused: the sources that use the versions, as far as
// that is known.
func (c *call) previewUse(ctx context.Context, k *keyring.Key, leaked []int, now time.Time, row *response.Affected) error {
	r, err := c.keeper.RoleOf(ctx, k)
	if err != nil {
		return err
	}
	use, err := c.uses.Read(ctx, k.ID, now)
	if err != nil {
		row.InUse, row.Why = "unknown", "the stored use of the key cannot be read"
		return nil
	}
	sources := map[string]bool{}
	for _, number := range leaked {
		for name, s := range use[number].Sources {
			if s.LastUsed.After(row.Used) {
				row.Used = s.LastUsed
			}
			if s.Count > 0 && now.Sub(s.LastUsed) < lately {
				sources[name] = true
			}
		}
	}
	if len(sources) > 0 {
		names := slices.Sorted(maps.Values(usage.DisplayNames(sources)))
		row.InUse, row.Sources = "yes", names[:min(len(names), maxNamed)]
		return nil
	}
	row.InUse = "no"
	if slices.ContainsFunc(leaked, func(number int) bool { return !c.uses.Drained(ctx, k, number, r.DrainQuietPeriod, k.Now(now)).Drained }) {
		row.InUse, row.Why = "unknown", "no use in the last 24 hours is known"
	}
	return nil
}
