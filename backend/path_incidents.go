// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	incidentsPattern = "incidents/?"
	incidentPattern  = "incidents/(?P<id>.+)"

	fieldTokens      = "tokens"
	fieldMode        = "mode"
	fieldReference   = "reference"
	fieldQuietPeriod = "quiet_period"
	fieldDryRun      = "dry_run"
	fieldAction      = "action"
	fieldAffected    = "affected"
)

func incidentFields() fields {
	return fields{
		fieldID: textField("An id that you choose: 1 to 128 of A-Z a-z 0-9 _ . -, beginning with a letter or digit."),
		fieldTokens: secret(listField("Up to 1000 leaked API keys, separated by commas or line breaks. To open an incident, set one of tokens, " +
			"keys and role.")),
		fieldSHA256: listField("SHA-256 of up to 1000 leaked imported keys, in hex or base64, with tokens or instead of it. Those that belong to " +
			"no key are ignored."),
		fieldKeys: listField("Names of up to 1000 affected keys, if you do not have the leaked API keys, separated by commas or line breaks. All " +
			"their accepted and restorable versions are affected. With action=note: keys whose holders have received their new key."),
		fieldRole: textField("Name of a role, if all its keys may have leaked. All their accepted and restorable versions are affected."),
		fieldMode: textField("Required to open an incident. replace ends the affected versions at once, and creates new ones. end creates no new " +
			"ones. rotate creates new ones, and accepts the affected versions for overlap_period. decide changes nothing until you write another " +
			"mode."),
		fieldReason: textField("What has happened, or your comment on the action, in one line of at most 256 bytes. The history of each key shows " +
			"it, so do not put a secret in it."),
		fieldReference: textField("Your own reference, such as a ticket number, in one line of at most 256 bytes."),
		fieldOverlapPeriod: durationField("Required for mode=rotate: how long the affected versions are still accepted. The role can limit this " +
			"further."),
		fieldOverlapScopes: listField("For mode=rotate: scopes that the affected versions keep until they end. By default all."),
		fieldQuietPeriod: byDefault(durationField("How long no client may have sent an affected version before the incident is completed."),
			int(seconds(incident.DefaultQuiet))),
		fieldDryRun:   boolField("Change nothing, and return in would what would happen to up to 1000 keys."),
		fieldAction:   textField("pause, resume, note (adds a line to the timeline) or close. resume also retries failed keys."),
		fieldAffected: inQuery(intField("For GET: how many affected keys to return, up to 1000. By default none.")),
		fieldForce: boolField("With action=close and a reason: close the incident before its checklist is complete. The item ended must have " +
			"passed."),
	}
}

func (b *Backend) pathIncidents() []*framework.Path {
	answer := answers("The incident.", fieldsOf[response.Incident]())
	return []*framework.Path{
		{
			Pattern:      incidentsPattern,
			DisplayAttrs: display("incidents"),
			Fields:       pageFields(),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: b.forwarded(b.listIncidents, "List the incidents.", "list", answers("The incidents.", fields{
					"keys": {Type: framework.TypeStringSlice, Description: "The ids, sorted."},
					"key_info": {Type: framework.TypeMap, Description: "A map by id with state, mode, reason and opened_time of each open " +
						"incident."},
				})),
			},
			HelpSynopsis:    "List the incidents.",
			HelpDescription: "Lists open incidents, and closed ones for the evidence_retention.",
		},
		{
			Pattern:        incidentPattern,
			DisplayAttrs:   display("incident"),
			Fields:         incidentFields(),
			ExistenceCheck: b.incidentExists,
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.CreateOperation: b.forwarded(b.writeIncident, "Open an incident.", "write", answer),
				logical.UpdateOperation: b.forwarded(b.writeIncident, "Change the mode of an incident, pause or resume it, add a note, or close it.",
					"write", answer),
				logical.ReadOperation:   b.forwarded(b.readIncident, "Read an incident and its checklist.", "read", answer),
				logical.DeleteOperation: b.forwarded(b.deleteIncident, "Delete an incident that is closed.", "delete", empty("Deleted.")),
			},
			HelpSynopsis: "Revoke or replace leaked keys, and track the remaining work.",
			HelpDescription: `An incident revokes or replaces leaked keys. Its checklist shows what remains to be
done.

The first 100 keys are changed before the response, and the others in the background.`,
		},
	}
}

func (b *Backend) incidentExists(ctx context.Context, req *logical.Request, data *framework.FieldData) (bool, error) {
	e, err := b.engine(ctx, req.Storage)
	if err != nil {
		return false, err
	}
	_, err = e.incidents.Get(ctx, valueOf[string](data, fieldID))
	if errors.Is(err, incident.ErrNone) {
		return false, nil
	}
	return err == nil, err
}

func (b *Backend) listIncidents(ctx context.Context, c *call) (*logical.Response, error) {
	ids, err := c.incidents.List(ctx)
	if err != nil {
		return nil, err
	}
	if ids, err = c.page(ids); err != nil {
		return nil, err
	}
	open, err := c.incidents.Unclosed(ctx)
	if err != nil {
		return nil, err
	}
	info := map[string]any{}
	for _, id := range ids {
		if i := open[id]; i != nil {
			info[id] = response.Data(response.IncidentInfo{State: string(i.State()), Mode: string(i.Mode), Reason: i.Reason, Opened: i.Opened})
		}
	}
	return logical.ListResponseWithInfo(ids, info), nil
}

func (b *Backend) readIncident(ctx context.Context, c *call) (*logical.Response, error) {
	if c.writable {
		if err := c.incidents.Count(ctx, c.text(fieldID), false); err != nil {
			c.logger.Warn("the keys of an incident could not be counted; this is tried again", "incident", c.text(fieldID), "error", err)
		}
	}
	i, err := c.incidents.Get(ctx, c.text(fieldID))
	if errors.Is(err, incident.ErrNone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	shown := c.incidentAnswer(i)
	if n := c.number(fieldAffected); n != 0 {
		if n < 0 || n > maxItems {
			return nil, badInput("affected must be from 0 to %d", maxItems)
		}
		if shown.Affected, err = c.affectedKeys(ctx, i, n); err != nil {
			return nil, err
		}
	}
	return responseOf(shown), nil
}

func (b *Backend) deleteIncident(ctx context.Context, c *call) (*logical.Response, error) {
	i, err := c.incidents.Get(ctx, c.text(fieldID))
	if errors.Is(err, incident.ErrNone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if i.Closed.IsZero() {
		return nil, badInput("incident %q is not closed: close it first, with action=close", i.ID)
	}
	return nil, c.incidents.Delete(ctx, i)
}

// writeIncident opens an incident, or changes one that is open.
func (b *Backend) writeIncident(ctx context.Context, c *call) (*logical.Response, error) {
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	if err := checkLine(fieldReference, c.text(fieldReference)); err != nil {
		return nil, err
	}
	if c.has(fieldAffected) {
		return nil, badInput("affected is for reading an incident")
	}
	i, err := c.incidents.Get(ctx, c.text(fieldID))
	switch {
	case errors.Is(err, incident.ErrNone):
		return b.openIncident(ctx, c, cause)
	case err != nil:
		return nil, err
	case i.Request != "" && i.Request == c.req.ID: // Vault repeats the last request about it
		return b.workedOn(ctx, c, i)
	}
	again, err := b.sameIncident(ctx, c, i)
	if err != nil {
		return nil, err
	}
	if again {
		c.warnOfKept(i, cause)
		return b.workedOn(ctx, c, i)
	}
	return b.changeIncident(ctx, c, i, cause)
}

// workedOn works on the first keys of an incident before it answers; the rest is done in the
// background. If storage fails or the request is cut off, the incident is stored all the same, and
// its work goes on by itself: at once, and if that fails, with the next tick.
func (b *Backend) workedOn(ctx context.Context, c *call, i *incident.Incident) (*logical.Response, error) {
	const atOnce = 100
	if err := errors.Join(c.incidents.Work(ctx, i.ID, atOnce), c.incidents.Count(ctx, i.ID, false)); err != nil {
		if c.writable { // the caller may have gone, and the leaked keys are still accepted
			c.incidents.Start(i.ID)
		}
		return nil, fmt.Errorf("the incident is stored, and not all of its keys are done; that goes on: %w", err)
	}
	i, err := c.incidents.Get(ctx, i.ID)
	if err != nil {
		return nil, err
	}
	if i.State() == incident.Working && c.writable {
		c.incidents.Start(i.ID)
	}
	return responseOf(c.incidentAnswer(i)), nil
}

// incidentAnswer returns the answer that describes an incident. It reads no key.
func (c *call) incidentAnswer(i *incident.Incident) *response.Incident {
	shown := &response.Incident{
		ID: i.ID, State: string(i.State()), Mode: string(i.Mode), Reason: i.Reason, Reference: i.Reference, Role: i.Role, Keys: i.Keys, Unknown: i.UnknownTokens,
		Done: i.Work.Done, Versions: i.Work.Versions, Successors: i.Counts.Successors, Failed: i.Failed(), Percent: i.Percent(), QuietPeriod: seconds(i.QuietPeriod),
		AsOf: i.AsOf, Opened: i.Opened, OpenedBy: i.Actor, Started: i.Started, Finished: i.Finished, Completed: i.Completed, Closed: i.Closed,
		CloseReason: i.CloseNote, Source: i.Source, URL: i.URL, Reports: i.Reports, Dropped: i.Timeline.Dropped,
	}
	for _, check := range c.incidents.Check(i) {
		shown.Checklist = append(shown.Checklist, response.Check{Item: string(check.Item), State: check.State, Time: check.Time, Evidence: check.Evidence})
	}
	for _, line := range i.Timeline.Lines {
		shown.Timeline = append(shown.Timeline, response.Line{Time: line.Time, Actor: line.Actor, Text: line.Text})
	}
	for _, f := range i.Work.Failures {
		shown.Failures = append(shown.Failures, response.Failure{Key: f.Key, Error: f.Error})
	}
	if i.Mode == incident.Rotate {
		shown.Overlap, shown.OverlapScopes = new(seconds(i.Overlap)), i.OverlapScopes
	}
	return shown
}
