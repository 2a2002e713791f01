// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// The actions on an open incident.
const (
	actionPause  = "pause"
	actionResume = "resume"
	actionNote   = "note"
	actionClose  = "close"
)

// changeIncident changes an incident that exists as the request says.
func (b *Backend) changeIncident(ctx context.Context, c *call, i *incident.Incident, cause keyring.Cause) (*logical.Response, error) {
	if !i.Closed.IsZero() {
		return nil, badInput("incident %q is closed and cannot be changed: open another one, with an id of its own", i.ID)
	}
	for _, field := range []string{fieldTokens, fieldSHA256, fieldRole, fieldDryRun} {
		if c.has(field) {
			return nil, badInput("incident %q exists, and %s is for a new one: what it affects cannot be changed, "+
				"so open another one, with an id of its own", i.ID, field)
		}
	}
	action := c.text(fieldAction)
	if c.has(fieldForce) && action != actionClose {
		return nil, badInput("force is for action=close")
	}
	if c.has(fieldMode) {
		if action != "" {
			return nil, badInput("mode and action exclude each other: decide first")
		}
		return b.decideIncident(ctx, c, i, cause)
	}
	if c.has(fieldKeys) && action != actionNote {
		return nil, badInput("incident %q exists, and keys names those whose holders were told, with action=note: what it affects cannot be changed", i.ID)
	}
	for _, field := range []string{fieldQuietPeriod, fieldOverlapPeriod, fieldOverlapScopes} {
		if c.has(field) {
			return nil, badInput("%s can be given only with mode, to open an incident or to decide about it", field)
		}
	}
	var err error
	switch action {
	case actionPause:
		i, err = c.pauseIncident(ctx, i.ID, cause)
	case actionResume:
		if i, err = c.resumeIncident(ctx, i.ID, cause); err == nil {
			return b.workedOn(ctx, c, i)
		}
	case actionNote:
		i, err = c.noteIncident(ctx, i, cause)
	case actionClose:
		i, err = c.closeIncident(ctx, i, cause)
	default:
		err = badInput("incident %q exists: give action=pause, resume, note or close, or mode while it is undecided", i.ID)
	}
	if err != nil {
		return nil, err
	}
	return responseOf(c.incidentAnswer(i)), nil
}

// decideIncident begins the work of an incident that waited for a decision. A caller who got no
// answer may repeat the request: the same decision is made only once.
func (b *Backend) decideIncident(ctx context.Context, c *call, i *incident.Incident, cause keyring.Cause) (*logical.Response, error) {
	decided, err := c.readDecision(i)
	if err != nil {
		return nil, err
	}
	if c.has(fieldKeys) {
		same, err := b.affectsSame(ctx, c, i)
		if err != nil {
			return nil, err
		}
		if !same {
			return nil, badInput("incident %q is not about exactly these keys, and what it affects cannot be changed: leave out keys to decide "+
				"about all that it affects, or open another one, with an id of its own", i.ID)
		}
	}
	if decided.Mode != incident.Decide && sameDecision(decided, i) {
		c.warnOfKept(i, cause)
		return b.workedOn(ctx, c, i)
	}
	now := c.incidentCutoff(i)
	i, err = c.incidents.Change(ctx, i.ID, func(i *incident.Incident) error {
		if i.Mode != incident.Decide {
			return badInput("incident %q was decided before, as %s: open another one for what is to be done beside that", i.ID, i.Mode)
		}
		if decided.Mode == incident.Decide {
			return badInput("incident %q is undecided already", i.ID)
		}
		i.Overlap, i.OverlapScopes, i.QuietPeriod = decided.Overlap, decided.OverlapScopes, decided.QuietPeriod
		i.Actor, i.EntityID, i.Accessor, i.Request = cause.Actor, cause.EntityID, cause.Accessor, c.req.ID
		if cause.Reason != "" {
			i.Reason = cause.Reason
		}
		c.refer(i)
		i.Start(decided.Mode, now, cause.Actor)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return b.workedOn(ctx, c, i)
}

// refer takes over the reference, if the request has one.
func (c *call) refer(i *incident.Incident) {
	if c.has(fieldReference) {
		i.Reference = c.text(fieldReference)
	}
}

// addToTimeline adds a line about a change to the timeline, and takes over the reference. If Vault
// repeats the request, the incident does not change again.
func (c *call) addToTimeline(i *incident.Incident, cause keyring.Cause, text string) {
	c.refer(i)
	i.Request = c.req.ID
	i.Timeline.Add(c.store.Now(), cause.Actor, text)
}

func (c *call) pauseIncident(ctx context.Context, id string, cause keyring.Cause) (*incident.Incident, error) {
	return c.incidents.Change(ctx, id, func(i *incident.Incident) error {
		if state := i.State(); state != incident.Working {
			return badInput("the work of incident %q is not under way: it is %s", id, state)
		}
		i.Paused = true
		c.addToTimeline(i, cause, withReason("paused the work", cause.Reason))
		return nil
	})
}

// resumeIncident continues paused work, or begins finished work anew for the keys that failed.
func (c *call) resumeIncident(ctx context.Context, id string, cause keyring.Cause) (*incident.Incident, error) {
	return c.incidents.Change(ctx, id, func(i *incident.Incident) error {
		text := "resumed the work"
		switch state := i.State(); {
		case state == incident.Paused:
			i.Paused = false
		case !i.Finished.IsZero() && i.Failed() > 0:
			i.Again()
			text = "let the keys that failed be tried again"
		case !i.Finished.IsZero(): // somebody may have mended what the caller has seen
			return nil
		default:
			return badInput("incident %q has nothing to resume: it is %s", id, state)
		}
		c.addToTimeline(i, cause, withReason(text, cause.Reason))
		return nil
	})
}

// noteIncident adds a line to the timeline. If the request names keys, it records that the caller has
// told their clients of the new key.
func (c *call) noteIncident(ctx context.Context, i *incident.Incident, cause keyring.Cause) (*incident.Incident, error) {
	if cause.Reason == "" && !c.has(fieldKeys) {
		return nil, badInput("reason is required with action=note: the text, or keys: whose holders you have told of their new key")
	}
	text := cause.Reason
	if c.has(fieldKeys) {
		names := c.keyNames()
		if len(names) == 0 || len(names) > maxItems {
			return nil, badInput("keys must hold between 1 and %d names, got %d", maxItems, len(names))
		}
		told := map[string]int{} // the active version by the id of its key
		for index, name := range names {
			k, err := c.store.KeyByName(ctx, name)
			if err != nil {
				return nil, err
			}
			if k == nil {
				return nil, badInput("keys, index %d: there is no key of this name", index)
			}
			active, ok := k.Active()
			if _, affected := k.FindJob(i.UID); !affected {
				return nil, badInput("keys, index %d: this key is not affected by incident %q", index, i.ID)
			} else if !ok {
				return nil, badInput("keys, index %d: this key has no active version: rotate it first", index)
			}
			told[k.ID] = active.Number
		}
		for id, version := range told {
			if err := c.keeper.SetTold(ctx, id, i.UID, version, cause.Actor, c.store.Now()); err != nil {
				return nil, err
			}
		}
		text = withReason("told "+namesText(names), cause.Reason)
	}
	return c.incidents.Change(ctx, i.ID, func(i *incident.Incident) error {
		c.addToTimeline(i, cause, text)
		return nil
	})
}

// closeIncident closes an incident whose checklist has passed. With force it waives the items
// that are left. An incident that is still undecided was a false alarm, and needs a reason.
func (c *call) closeIncident(ctx context.Context, i *incident.Incident, cause keyring.Cause) (*incident.Incident, error) {
	return c.incidents.Close(ctx, i.ID, func(i *incident.Incident, checks []incident.Check) error {
		var left []string
		for _, check := range checks {
			if check.State != incident.Passed {
				left = append(left, string(check.Item))
			}
		}
		undecided := i.Mode == incident.Decide
		switch {
		case undecided && cause.Reason == "":
			return badInput("reason is required to close an incident about which nothing was decided: why it was a false alarm")
		case undecided || len(left) == 0:
		case slices.Contains(left, string(incident.ItemEnded)):
			return badInput("incident %q cannot be closed before the affected versions have ended, see its checklist", i.ID)
		case !c.flag(fieldForce):
			return badInput("the checklist of incident %q has items left: %s. Wait for them, or do without by force=true and a reason", i.ID, strings.Join(left, ", "))
		case cause.Reason == "":
			return badInput("reason is required with force=true: why the incident is closed without %s", strings.Join(left, ", "))
		default:
			for _, item := range left {
				i.Waived = append(i.Waived, incident.Item(item))
			}
		}
		i.CloseNote = cause.Reason
		text := "closed"
		if len(i.Waived) > 0 {
			text = "closed without " + strings.Join(left, ", ")
		}
		c.addToTimeline(i, cause, withReason(text, cause.Reason))
		return nil
	})
}

func withReason(text, reason string) string {
	if reason == "" {
		return text
	}
	return fmt.Sprintf("%s: %s", text, reason)
}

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
