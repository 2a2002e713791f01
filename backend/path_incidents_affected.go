// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// affectedKeys returns what has become of the first keys of an incident that is not about a
// whole role, most at the most. It reads these keys.
func (c *call) affectedKeys(ctx context.Context, i *incident.Incident, most int) ([]response.AffectedKey, error) {
	targets, err := c.incidents.Targets(ctx, i)
	if err != nil {
		return nil, err
	}
	keys := []response.AffectedKey{}
	for _, t := range targets[:min(most, len(targets))] {
		k, err := c.store.Key(ctx, t.KeyID)
		if errors.Is(err, store.ErrDamaged) {
			k = &keyring.Key{ID: t.KeyID}
		} else if err != nil {
			return nil, err
		}
		key := affectedKey(k, i, t, c.store.Now())
		if key.Accepted {
			r, err := c.store.Role(ctx, k.Role)
			if err != nil {
				return nil, err
			}
			if k.Disabled || r != nil && r.Disabled {
				key.Accepted, key.Disabled = false, true
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// affectedKey returns what has become of one key. k is nil if it was deleted: then its id may
// be all that is known.
func affectedKey(k *keyring.Key, i *incident.Incident, t incident.Target, now time.Time) response.AffectedKey {
	if k == nil {
		return response.AffectedKey{KeyID: t.KeyID, Versions: t.Versions, Deleted: true}
	}
	key := response.AffectedKey{KeyID: t.KeyID, Name: k.Name, Role: k.Role, Deleted: !k.Deleted.IsZero()}
	m, applied := k.FindJob(i.UID)
	switch {
	case m.NoSuccessor != "" && k.Latest() < m.Version: // Version is the number that the next one will have
		key.NoSuccessor = m.NoSuccessor
	case m.Version > 0:
		key.Successor = m.Version
	}
	if applied {
		key.Holder = incident.ClientState(k, i.UID)
		key.CodeSent = (&refusals.Subject{Key: k, Now: now}).OfAccepted().Sent
	}
	var concerned []int
	if !applied { // the incident is undecided, or its work has not changed the key
		concerned = k.Leaked(i.Leak(t, now), now)
	}
	endedBy := map[string]bool{}
	for n := range k.Versions {
		v := &k.Versions[n]
		if affects := applied && m.Affects(v); !affects && !slices.Contains(concerned, v.Number) {
			continue
		}
		key.Versions = append(key.Versions, v.Number)
		if next, ok := k.Version(v.SupersededBy); m.Version == 0 && ok && v.HasLeaked() && !next.HasLeaked() {
			key.Successor = next.Number // of an ordinary rotation, or of another incident
		}
		by := ""
		if v.StateAt(now) == keyring.StateCompromised && v.Incident != i.UID {
			by = incident.IDOf(v.Incident)
		}
		endedBy[by] = true
		if v.AcceptedAt(now) {
			key.Accepted = true
			if v.AcceptedUntil.After(key.Until) {
				key.Until = v.AcceptedUntil
			}
		}
	}
	if len(endedBy) > 0 && !endedBy[""] {
		key.EndedBy = slices.Min(slices.Collect(maps.Keys(endedBy)))
	}
	key.Reach = reachOf(k, t, key.Versions, m)
	return key
}

// reachOf returns what an incident does to k beyond what t names. concerned are its versions, and m its
// AppliedJob in k, if there is one.
func reachOf(k *keyring.Key, t incident.Target, concerned []int, m keyring.AppliedJob) (r response.Reach) {
	for _, number := range concerned {
		if v, _ := k.Version(number); t.Versions != nil && !t.Names(&v) {
			r.Exchanged = append(r.Exchanged, number)
		}
	}
	r.Secondary, r.SecondaryEnds = k.Secondary(m)
	return r
}
