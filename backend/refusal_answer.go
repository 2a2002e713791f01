// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// remedyOf returns what helps a client.
func remedyOf(a refusals.Advice) response.Remedy {
	return response.Remedy{
		Help: string(a.Help), Period: seconds(a.Period), Incident: incident.IDOf(a.IncidentUID), Attention: string(a.Attention), Cause: string(a.Cause),
		CodeSent: a.Sent,
	}
}

// decisionOf returns who has done what refuses a client.
func decisionOf(v *refusals.Verdict) (d response.Decision) {
	if by := v.Decision; by != nil {
		d.By, d.Time, d.Reason = by.Actor, by.Time, by.Reason
	}
	if by := v.OfRole; by != nil {
		d.RoleBy, d.RoleTime, d.RoleReason = by.Actor, by.Time, by.Reason
	}
	return d
}

// refusalAnswer returns the answer about a refusal, without its code.
func refusalAnswer(v *refusals.Verdict) response.Refusal {
	one := response.Refusal{
		Count: v.Count, Last: v.Last, Unsure: v.Unsure, Version: v.Version, By: append([]string{}, v.By...),
		Remedy: remedyOf(v.Advice), Decision: decisionOf(v),
	}
	if v.Source != "" {
		one.Source = shownSource(v.Source)
	}
	if v.SourceIP.IsValid() {
		one.SourceIP = v.SourceIP.String()
	}
	if len(v.Scopes) > 0 {
		one.Scopes = v.Scopes
	}
	return one
}

// rememberRefusal remembers a refusal of k, so that somebody can help the client. It ignores leased
// keys: their clients get new ones by themselves. And a request to rotate-self or lookup-self is no use.
func (c *call) rememberRefusal(k *keyring.Key, one refusals.Refusal) {
	if k.Leased() || !k.Deleted.IsZero() || c.req.Path == rotateSelfPattern || c.req.Path == lookupSelfPattern {
		return
	}
	one.Accepted = c.tracker.LastAccepted(k.ID)
	c.refusals.Add(c.store.Now(), k.ID, one)
}

// missingScopes returns those of the wanted scopes that are not granted.
func missingScopes(granted, wanted []string) []string {
	var lacks []string
	for _, scope := range wanted {
		if !record.CoversAll(granted, []string{scope}) {
			lacks = append(lacks, scope)
		}
	}
	return lacks
}

// subject returns k with all that decides whether its clients need help. If the stored use of the
// key cannot be read, it adds a warning, and uses what is in memory.
func (c *call) subject(ctx context.Context, k *keyring.Key, r *role.Role, now time.Time) (*refusals.Subject, error) {
	named, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	use, err := c.uses.Read(ctx, k.ID, now)
	if err != nil {
		c.logger.Warn("the stored counts of uses of a key could not be read; the answer has only those since the plugin started", "key_id", k.ID, "error", err)
		c.warn("the stored use of the key could not be read: refusals are those since the plugin started")
		use = c.uses.Live(k.ID, now)
	}
	return &refusals.Subject{Key: k, Role: r, Use: use, Suspects: named.versionsOf(k, now), Now: now}, nil
}

// judged judges the refusals of a key in the last day, the latest first.
func (c *call) judged(s *refusals.Subject) []refusals.Verdict {
	known := c.refusals.Of(s.Key.ID, s.Now)
	all := make([]refusals.Verdict, 0, len(known))
	for _, one := range append(known, s.Stored(known)...) {
		all = append(all, s.Judge(one))
	}
	slices.SortStableFunc(all, func(a, b refusals.Verdict) int { return b.Last.Compare(a.Last) })
	return all
}
