// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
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
	versions := affectedVersions(k, i, t, now)
	for _, v := range versions {
		key.Versions = append(key.Versions, v.Number)
		if next, ok := k.Version(v.SupersededBy); m.Version == 0 && ok && v.HasLeaked() && !next.HasLeaked() {
			key.Successor = next.Number // of an ordinary rotation, or of another incident
		}
		if v.AcceptedAt(now) {
			key.Accepted, key.Until = true, clock.Later(key.Until, v.AcceptedUntil)
		}
	}
	key.EndedBy, key.Reach = endedByOthers(versions, i.UID, now), reachOf(k, t, key.Versions, m)
	return key
}

// affectedVersions returns the versions of k that the incident has changed. If it is undecided, or its
// work has not changed the key, they are those that it takes for leaked.
func affectedVersions(k *keyring.Key, i *incident.Incident, t incident.Target, now time.Time) []keyring.Version {
	if m, applied := k.FindJob(i.UID); applied {
		return slices.DeleteFunc(slices.Clone(k.Versions), func(v keyring.Version) bool { return !m.Affects(&v) })
	}
	leaked := k.Leaked(i.Leak(t, now), now)
	return slices.DeleteFunc(slices.Clone(k.Versions), func(v keyring.Version) bool { return !slices.Contains(leaked, v.Number) })
}

// endedByOthers returns the lowest id of the incidents that have ended the versions, or "" unless others than uid have ended all.
func endedByOthers(versions []keyring.Version, uid string, now time.Time) (id string) {
	for _, v := range versions {
		by := incident.IDOf(v.Incident)
		if by == "" || v.Incident == uid || v.StateAt(now) != keyring.StateCompromised {
			return ""
		}
		id = min(cmp.Or(id, by), by)
	}
	return id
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
