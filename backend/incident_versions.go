// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// unfinishedIncidents are the open incidents with versions that are not marked as leaked yet.
type unfinishedIncidents []unfinishedIncident

type unfinishedIncident struct {
	*incident.Incident
	// targets are in the order of their keys. There are none for a whole role.
	targets []incident.Target
}

// unfinishedIncidents reads the targets of each open incident that is undecided or still has work to do. It
// leaves out incidents that cannot be read.
func (c *call) unfinishedIncidents(ctx context.Context) (unfinishedIncidents, error) {
	open, err := c.incidents.Unclosed(ctx)
	if err != nil {
		return nil, err
	}
	var all unfinishedIncidents
	for _, id := range slices.Sorted(maps.Keys(open)) {
		i := open[id]
		if !i.Finished.IsZero() && i.Work.Unended == 0 {
			continue
		}
		targets, err := c.incidents.Targets(ctx, i)
		if errors.Is(err, store.ErrDamaged) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, unfinishedIncident{i, targets})
	}
	return all, nil
}

// leaks returns what the incidents are still to do to k. Those that have changed it are left out: its
// versions say the rest.
func (all unfinishedIncidents) leaks(k *keyring.Key, now time.Time) (leaks []keyring.Leak) {
	for _, s := range all {
		target, named := incident.TargetOf(s.targets, k.ID)
		if _, done := k.FindJob(s.UID); !done && (named || s.Role == k.Role) {
			leaks = append(leaks, s.Leak(target, now))
		}
	}
	return leaks
}

// versionsOf returns the versions of k that the incidents concern, and have not marked as leaked yet.
func (all unfinishedIncidents) versionsOf(k *keyring.Key, now time.Time) rollover.Suspects {
	suspects := rollover.Suspects{}
	for _, leak := range all.leaks(k, now) {
		for _, number := range k.Leaked(leak, now) {
			suspects[number] = leak.Incident
		}
	}
	return suspects
}

// refuse returns an error if the change from k to next extends or activates a suspect version. asked
// is the version in the request, or 0, and done says in a word what the change does to it.
func (all unfinishedIncidents) refuse(k, next *keyring.Key, asked int, now time.Time, done string) error {
	number, _ := changeOf(k, next, asked, now)
	uid, named := all.versionsOf(k, now)[number]
	if !named {
		return nil
	}
	id := incident.IDOf(uid)
	remedy := "that incident is about to end it"
	if slices.ContainsFunc(all, func(s unfinishedIncident) bool { return s.UID == uid && s.Mode == incident.Decide }) {
		remedy = fmt.Sprintf("decide with mode at incidents/%s, or close that with action=close and a reason if it was a false alarm", id)
	}
	return badInput("version %d of %s has leaked (incident %s) and cannot be %s: %s", number, k.Label(), id, done, remedy)
}

// tellAccepted warns the caller of each leaked version that next accepts for longer than k, and notes
// it in its incidents. That has to be done before next is stored, so that no incident ends too early.
func (c *call) tellAccepted(ctx context.Context, all unfinishedIncidents, k, next *keyring.Key, cause keyring.Cause) error {
	for i := range next.Versions {
		v := &next.Versions[i]
		before, _ := k.Version(v.Number)
		longer := v.AcceptedUntil.After(before.AcceptedUntil) || v.AcceptedUntil.IsZero() && !before.AcceptedUntil.IsZero()
		if !longer || !v.AcceptedAt(cause.Now) {
			continue
		}
		if !v.EndsCompromised {
			c.warnRevived(all.versionsOf(k, cause.Now), k, &before, cause.Now)
			continue
		}
		ids, err := c.incidents.Extended(ctx, next, v, cause)
		if err != nil {
			return err
		}
		about := ""
		if len(ids) > 0 {
			about = " (incident " + strings.Join(ids, ", ") + ")"
		}
		c.warn(fmt.Sprintf("version %d has leaked%s, and can be used by third parties until %s. If the client only lacks its new key, "+
			"hand that over, and end this version with revoke", v.Number, about, clock.Stamp(v.AcceptedUntil)))
	}
	return nil
}

// warnRevived warns the caller who accepts a version of k for longer that no advice would propose. The
// command may have been pasted from yesterday's.
func (c *call) warnRevived(named rollover.Suspects, k *keyring.Key, v *keyring.Version, now time.Time) {
	switch _, tainted := named.Tainted(k, v); {
	case tainted:
		c.warn(fmt.Sprintf("a newer version than %d has leaked, so third parties may have this one, too. If the client only lacks its "+
			"new key, hand that over, and end this version with revoke", v.Number))
	case !v.Lapsed() && !v.AcceptedAt(now):
		c.warn(fmt.Sprintf("version %d was ended on purpose at %s, and is accepted again: the history of the key says by whom and why. "+
			"To undo this, end it with retire and force=true", v.Number, clock.Stamp(v.EndedTime)))
	}
}
