// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// openIncident opens an incident. With dry_run it only answers what the incident would do.
func (b *Backend) openIncident(ctx context.Context, c *call, cause keyring.Cause) (*logical.Response, error) {
	for _, field := range []string{fieldAction, fieldForce} {
		if c.has(field) {
			return nil, badInput("there is no incident %q, and %s is for one that is open", c.text(fieldID), field)
		}
	}
	i := incident.Incident{
		ID: c.text(fieldID), Reason: cause.Reason, Reference: c.text(fieldReference), Role: c.text(fieldRole), QuietPeriod: c.duration(fieldQuietPeriod),
		Actor: cause.Actor, EntityID: cause.EntityID, Accessor: cause.Accessor, Request: c.req.ID,
	}
	if !c.has(fieldMode) {
		return nil, badInput("mode is required: replace, end, rotate or decide")
	}
	mode, err := c.readMode(&i)
	if err != nil {
		return nil, err
	}
	affected, err := b.readAffected(ctx, c, &i)
	if err != nil {
		return nil, err
	}
	if c.flag(fieldDryRun) {
		return b.previewIncident(ctx, c, &i, mode, affected)
	}
	return b.beginIncident(ctx, c, &i, mode, affected)
}

// beginIncident stores a new incident, and begins its work unless that waits for a decision.
func (b *Backend) beginIncident(ctx context.Context, c *call, i *incident.Incident, mode incident.Mode, affected *affected) (*logical.Response, error) {
	i.Opened = c.incidentCutoff(i)
	i.Timeline.Add(i.Opened, i.Actor, "opened for "+affected.text)
	if i.Mode = mode; mode != incident.Decide {
		i.Start(mode, i.Opened, i.Actor)
	}
	stored, err := c.incidents.Open(ctx, *i, affected.targets)
	if errors.Is(err, incident.ErrExists) {
		return nil, badInput("id %q is taken by another incident: choose a new one", i.ID)
	}
	if err != nil {
		return nil, err
	}
	return b.workedOn(ctx, c, stored)
}

// incidentCutoff returns the time that separates the versions which an incident affects from those made
// later. If it is about a role, it first waits until keys of the role that are being made are
// stored.
func (c *call) incidentCutoff(i *incident.Incident) time.Time {
	if i.Role != "" {
		defer c.store.LockRole(i.Role)()
	}
	return c.store.Cutoff()
}

// readMode returns the mode that the request gives, and sets the overlap of i.
func (c *call) readMode(i *incident.Incident) (incident.Mode, error) {
	mode := incident.Mode(c.text(fieldMode))
	switch mode {
	case incident.Rotate:
		if !c.has(fieldOverlapPeriod) || c.duration(fieldOverlapPeriod) <= 0 {
			return "", badInput("overlap_period is required with mode=rotate, above 0s: how long the affected versions are still accepted")
		}
		i.Overlap = c.duration(fieldOverlapPeriod)
		if c.has(fieldOverlapScopes) {
			i.OverlapScopes = c.list(fieldOverlapScopes)
			if err := role.CheckGrants(fieldOverlapScopes, i.OverlapScopes); err != nil {
				return "", badInput("%s", err)
			}
		}
		return mode, nil
	case incident.Replace, incident.End, incident.Decide:
		for _, field := range []string{fieldOverlapPeriod, fieldOverlapScopes} {
			if c.has(field) {
				return "", badInput("%s is for mode=rotate: the others end the affected versions at once, or not yet", field)
			}
		}
		return mode, nil
	}
	return "", badInput("mode must be replace, end, rotate or decide")
}

// affected are the keys that an incident is about.
type affected struct {
	targets []incident.Target
	names   []string
	// text describes them for people.
	text string
	// digests is set if the request has sha256.
	digests *digestsFound
}

// readAffected returns the keys that a request names.
func (b *Backend) readAffected(ctx context.Context, c *call, i *incident.Incident) (*affected, error) {
	given := ""
	for _, field := range []string{fieldTokens, fieldKeys, fieldRole} {
		if !c.has(field) && (field != fieldTokens || !c.has(fieldSHA256)) { // digests stand for tokens
			continue
		}
		if given != "" {
			return nil, badInput("%s and %s exclude each other: give one of tokens, keys and role", given, field)
		}
		given = field
	}
	switch given {
	case fieldRole:
		return c.affectedRole(ctx, i)
	case fieldKeys:
		targets, text, err := c.targetsNamed(ctx, i, c.keyNames())
		return &affected{targets: targets, text: text}, err
	case fieldTokens:
		return b.affectedTokens(ctx, c, i)
	}
	return nil, badInput("one of tokens, keys and role is required: what has leaked")
}

// affectedTokens returns the keys to which the tokens and the digests in a request belong.
func (b *Backend) affectedTokens(ctx context.Context, c *call, i *incident.Incident) (_ *affected, err error) {
	a, found := &affected{}, &foundTargets{imported: map[string]bool{}}
	if c.has(fieldTokens) {
		if found, err = b.targetsOf(ctx, c, linesOf(c.list(fieldTokens)), maxItems); err != nil {
			return nil, err
		}
	}
	if found.unasked {
		return nil, errTooManyMisses
	}
	if c.has(fieldSHA256) {
		if a.digests, err = b.addDigests(ctx, c, found, c.list(fieldSHA256)); err != nil {
			return nil, err
		}
	}
	found.addDamaged(c)
	if searches := a.digests != nil && c.flag(fieldDryRun); len(found.targets) == 0 && !searches {
		return nil, badInput("tokens: none belongs to a key of this mount: they are mistyped, cut off, of another mount, or of keys that were deleted")
	}
	if len(found.targets) > maxItems {
		return nil, badInput("tokens and sha256 belong to %d keys, and one incident takes %d: divide them", len(found.targets), maxItems)
	}
	if i.UnknownTokens = found.unknown; found.unknown > 0 {
		c.warn(fmt.Sprintf("%d of %d tokens belong to no key of this mount, see identify", found.unknown, found.given))
	}
	a.targets, a.text = found.targets, namesText(found.names)
	return a, nil
}

func (c *call) affectedRole(ctx context.Context, i *incident.Incident) (*affected, error) {
	name := i.Role
	if err := checkName(fieldRole, name); err != nil {
		return nil, err
	}
	if _, err := c.existingRole(ctx, name, noRole); err != nil {
		return nil, err
	}
	ids, _, err := c.store.SomeMembers(ctx, name, 1)
	if err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, badInput("role %q has no keys", name)
	}
	open, err := c.incidents.Unclosed(ctx)
	if err != nil {
		return nil, err
	}
	for id, other := range open {
		if other.Role == name && other.UID != i.UID && other.Mode != incident.Decide && c.text(fieldMode) != string(incident.Decide) {
			c.warn(fmt.Sprintf("incident %q has dealt with the keys of this role at %s. This one also ends the keys that it has made: "+
				"clients that have just got theirs need another one", id, clock.Stamp(other.Started)))
		}
	}
	return &affected{text: fmt.Sprintf("the role %q", name)}, nil
}

// keyNames returns the names in the field keys, without what people paste around them.
func (c *call) keyNames() []string {
	names := linesOf(c.list(fieldKeys))
	for i, name := range names {
		names[i] = token.Unwrap(name)
	}
	return names
}

// targetsNamed returns the keys with these names, and a text that lists them.
func (c *call) targetsNamed(ctx context.Context, i *incident.Incident, names []string) ([]incident.Target, string, error) {
	if len(names) == 0 || len(names) > maxItems {
		return nil, "", badInput("keys must hold between 1 and %d names, got %d", maxItems, len(names))
	}
	var targets []incident.Target
	for index, name := range names {
		k, err := c.store.KeyByName(ctx, name)
		if id, damaged := store.DamagedKey(err); damaged {
			c.warn(fmt.Sprintf(damagedKey, fieldKeys, index))
			targets = append(targets, incident.Target{KeyID: id})
			continue
		}
		if errors.Is(err, store.ErrDamaged) {
			return nil, "", badInput("keys, index %d: what is stored of this name cannot be read, so open the incident without it", index)
		}
		if err != nil {
			return nil, "", err
		}
		if k == nil { // it may be an API key that was pasted there, so it is not repeated
			return nil, "", badInput("keys, index %d: there is no key of this name; API keys go into tokens", index)
		}
		targets = append(targets, incident.Target{KeyID: k.ID})
		if v, _ := k.Active(); c.text(fieldMode) != string(incident.Decide) && v.Incident != i.UID {
			c.warnOfReplaced(k, v)
		}
	}
	return incident.SortTargets(targets), namesText(names), nil
}

// warnOfReplaced warns the caller, who ends the active version of k, if that was made within a day
// because the one before had leaked. Two people may be dealing with the same leak.
func (c *call) warnOfReplaced(k *keyring.Key, active keyring.Version) {
	if c.store.Now().Sub(active.ActivatedTime) > lately {
		return
	}
	for _, v := range k.Versions {
		if v.State == keyring.StateCompromised && v.EndedTime.Equal(active.ActivatedTime) || v.EndsCompromised && v.SupersededBy == active.Number {
			c.warn(fmt.Sprintf("version %d of %s was made by %s at %s because version %d had leaked. This ends it, too: if its client has just got it, "+
				"it needs another one", active.Number, k.Label(), active.CreatedBy, clock.Stamp(active.ActivatedTime), v.Number))
			return
		}
	}
}

// damagedKey warns of a key that an incident is about and whose entry is damaged. The work on it
// fails, and can be resumed once somebody has mended the entry.
const damagedKey = "%s, index %d: the stored entry of this key cannot be read, so that its versions could not be ended; see failures"

// namesText lists the first names: "acme, b and 18 more".
func namesText(names []string) string { return phrase.Few(names, maxNamed, len(names)) }
