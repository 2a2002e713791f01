// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	rolesPattern = "roles/?"
	rolePattern  = "roles/(?P<role>.+)"

	fieldScanPattern      = "scan_pattern"
	fieldDisabledBy       = "disabled_by"
	fieldRotationSchedule = "rotation_schedule"
)

// roleField is one field of a role: how it is declared, read and written. A line in roleSchema
// adds a field to the API.
type roleField struct {
	schema *framework.FieldSchema
	read   func(*role.Role) any
	write  func(*call, string, *role.Role)
	// reset sets the field of the first role to that of the second, which has the defaults.
	reset func(*role.Role, *role.Role)
}

// roleValue is a field that is shown as it is stored. get reads it from a request.
func roleValue[T any](schema *framework.FieldSchema, get func(*call, string) T, at func(*role.Role) *T) roleField {
	return roleField{
		schema: byDefault(schema, *at(role.New(""))),
		read:   func(r *role.Role) any { return *at(r) },
		write:  func(c *call, f string, r *role.Role) { *at(r) = get(c, f) },
		reset:  func(r, d *role.Role) { *at(r) = *at(d) },
	}
}

func roleText(description string, at func(*role.Role) *string) roleField {
	return roleValue(textField(description), (*call).text, at)
}

func roleInt(description string, at func(*role.Role) *int) roleField {
	return roleValue(intField(description), (*call).number, at)
}

func roleBool(description string, at func(*role.Role) *bool) roleField {
	return roleValue(boolField(description), (*call).flag, at)
}

func roleDuration(description string, at func(*role.Role) *time.Duration) roleField {
	return roleField{
		schema: byDefault(durationField(description), int(seconds(*at(role.New(""))))),
		read:   func(r *role.Role) any { return seconds(*at(r)) },
		write:  func(c *call, f string, r *role.Role) { *at(r) = c.duration(f) },
		reset:  func(r, d *role.Role) { *at(r) = *at(d) },
	}
}

func roleList(description string, at func(*role.Role) *[]string) roleField {
	return roleField{
		schema: listField(description),
		read:   func(r *role.Role) any { return append([]string{}, *at(r)...) },
		write:  func(c *call, f string, r *role.Role) { *at(r) = c.list(f) },
		reset:  func(r, d *role.Role) { *at(r) = *at(d) },
	}
}

// roleDerived is a duration that is calculated from other fields until it is written.
func roleDerived(description string, at func(*role.Role) **time.Duration, derived func(*role.Role) time.Duration) roleField {
	return roleField{
		schema: durationField(description),
		read:   func(r *role.Role) any { return seconds(derived(r)) },
		write:  func(c *call, f string, r *role.Role) { *at(r) = c.optionalDuration(f) },
		reset:  func(r, _ *role.Role) { *at(r) = nil },
	}
}

var roleSchema = map[string]roleField{
	fieldEnabled: {
		schema: byDefault(boolField("With false, all keys of the role are refused with the code DISABLED, and not rotated."), true),
		read:   func(r *role.Role) any { return !r.Disabled },
		write:  func(c *call, f string, r *role.Role) { r.Disabled = !c.flag(f) },
		reset:  func(r, d *role.Role) { r.Disabled = d.Disabled },
	},
	"prefix": roleText("First part of each API key, such as tm_live: 1 to 32 of a-z 0-9 _, beginning with a letter.",
		func(r *role.Role) *string { return &r.Prefix }),
	"secret_length": roleInt("Length of the random part of each API key, from 22 to 128 letters and digits.",
		func(r *role.Role) *int { return &r.SecretLength }),
	fieldScopes: roleList("Scopes that keys of the role may have, of the characters A-Z a-z 0-9 _ . : / -. A scope with * at its end includes all "+
		"scopes with this prefix.",
		func(r *role.Role) *[]string { return &r.Scopes }),
	fieldOverlapScopes: roleList("Scopes that a replaced version keeps after its overlap_ends, while it is still accepted. By default all.",
		func(r *role.Role) *[]string { return &r.OverlapScopes }),
	fieldRotationPeriod: roleDuration("Time between two automatic rotations. With 0 and no rotation_schedule, there are none.",
		func(r *role.Role) *time.Duration { return &r.RotationPeriod }),
	fieldRotationSchedule: roleText("When keys rotate: a cron expression of five fields, in UTC or in a time zone, as in "+
		"CRON_TZ=Europe/Berlin 0 9 * * MON. With rotation_period, a key rotates at the first of these times that is at least the period, less 2h, "+
		"after its last rotation.",
		func(r *role.Role) *string { return &r.RotationSchedule }),
	"rotation_window": roleDuration("Maximum delay of a scheduled rotation. After that, it waits for the next scheduled time. 0 sets no limit. "+
		"Only with rotation_schedule.", func(r *role.Role) *time.Duration { return &r.RotationWindow }),
	"disable_automated_rotation": roleBool("Pause automatic rotations.",
		func(r *role.Role) *bool { return &r.DisableAutomatedRotation }),
	"rotation_jitter": roleInt("Spread automatic rotations of the keys over this percentage of the period, or of the time between two "+
		"scheduled times, from 0 to 50.",
		func(r *role.Role) *int { return &r.RotationJitter }),
	fieldOverlapPeriod: roleDuration("How long a replaced version is still accepted. With automatic rotations, at least 5m, or 0 for no overlap. "+
		"After refresh_interval was shortened, the overlap is long enough for clients that still use the previous interval.",
		func(r *role.Role) *time.Duration { return &r.OverlapPeriod }),
	"max_overlap_period": roleDuration("Maximum overlap with all extensions.",
		func(r *role.Role) *time.Duration { return &r.MaxOverlapPeriod }),
	"extend_until_drained": roleBool("Accept a replaced version beyond its overlap until it is drained, up to max_overlap_period.",
		func(r *role.Role) *bool { return &r.ExtendUntilDrained }),
	"drain_quiet_period": roleDuration("How long a version must be unused before it counts as drained.",
		func(r *role.Role) *time.Duration { return &r.DrainQuietPeriod }),
	fieldActivationDelay: roleDuration("How long a new version is pending: it is accepted, but clients still get the previous one.",
		func(r *role.Role) *time.Duration { return &r.ActivationDelay }),
	"max_accepted_versions": roleInt("How many versions of a key can be accepted at the same time: 2 to 16, or 1 if overlap_period and "+
		"activation_delay are 0.",
		func(r *role.Role) *int { return &r.MaxAcceptedVersions }),
	"max_versions": roleInt("How many versions of a key are stored, including ended ones, from max_accepted_versions to 100.",
		func(r *role.Role) *int { return &r.MaxVersions }),
	"rollback_window": roleDuration("How long rollback and extend can restore a retired version. Its API key is stored for this time.",
		func(r *role.Role) *time.Duration { return &r.RollbackWindow }),
	"version_ttl": roleDuration("Maximum age of a version since it became active, after which it is refused. 0 sets no limit.",
		func(r *role.Role) *time.Duration { return &r.VersionTTL }),
	"ttl": roleDuration("Duration of the leases of keys from creds. 0 uses the default of the mount.",
		func(r *role.Role) *time.Duration { return &r.TTL }),
	"max_ttl": roleDuration("Maximum lifetime of a key from creds, with all renewals of its lease. 0 uses the maximum of the mount.",
		func(r *role.Role) *time.Duration { return &r.MaxTTL }),
	"refresh_interval": roleDerived("Interval at which clients read their key again. By default a quarter of overlap_period, but at most 1h; 1m if "+
		"there is no overlap.",
		func(r *role.Role) **time.Duration { return &r.RefreshInterval }, (*role.Role).Refresh),
	"retrievable": roleBool("Store API keys encrypted, so that clients can read them from static-creds.",
		func(r *role.Role) *bool { return &r.Retrievable }),
	"self_rotation": roleBool("Let customers exchange their API keys at rotate-self, and see their end at lookup-self. An attacker with a stolen "+
		"API key can then also get later ones. To lock out the holder of an old one, rotate with overlap_period=0. Requires retrievable=true "+
		"and an overlap_period above 0.",
		func(r *role.Role) *bool { return &r.SelfRotation }),
	fieldBoundCIDRs: roleList("IP addresses and ranges from which keys of the role are accepted. By default all.",
		func(r *role.Role) *[]string { return &r.BoundCIDRs }),
	"notify_before": roleDerived("How long before an automatic rotation the event rotation.upcoming is sent. By default a tenth of the rotation "+
		"interval.",
		func(r *role.Role) **time.Duration { return &r.NotifyBefore }, (*role.Role).Notify),
	"reminders": {
		schema: byDefault(&framework.FieldSchema{Type: framework.TypeCommaIntSlice, Description: "When the event rollover.reminder lists clients " +
			"that still use the old version, in percent of the overlap, in ascending order."}, role.New("").Reminders),
		read:  func(r *role.Role) any { return append([]int{}, r.Reminders...) },
		write: func(c *call, f string, r *role.Role) { r.Reminders = c.numbers(f) },
		reset: func(r, d *role.Role) { r.Reminders = d.Reminders },
	},
	"leak_response": roleText("Effect of a report at report-leak. alert opens an incident that waits for your decision, revoke ends the version at "+
		"once, and rotate also creates a new one. For imported keys, it is always alert.",
		func(r *role.Role) *string { return &r.LeakResponse }),
	fieldMetadata: {
		schema: pairsField("Up to 64 names and values of your own, such as the team that owns the role."),
		read:   func(r *role.Role) any { return metadata(r.CustomMetadata) },
		write:  func(c *call, f string, r *role.Role) { r.CustomMetadata = c.pairsOver(f, r.CustomMetadata) },
		reset:  func(r, d *role.Role) { r.CustomMetadata = d.CustomMetadata },
	},
}

func roleInputFields() fields {
	all := roleFields()
	for name, f := range roleSchema {
		all[name] = f.schema
	}
	all[fieldReason] = textField("Reason for a change of enabled, scopes or bound_cidrs, in one line of at most 256 bytes. It is shown to users " +
		"who check why a client is refused, so do not put a secret in it.")
	return all
}

func roleAnswerFields() fields {
	all := fields{
		fieldName:         always(textField("Name of the role.")),
		fieldScanPattern:  always(textField("Regular expression for secret scanners that find API keys of the role.")),
		fieldDisabledBy:   textField("With enabled=false: display name of the user who disabled the role."),
		"disabled_time":   timeField("With enabled=false: when the role was disabled."),
		"disabled_reason": textField("With enabled=false: the reason in that request."),
	}
	for name, f := range roleSchema {
		all[name] = always(&framework.FieldSchema{Type: f.schema.Type, Description: f.schema.Description})
	}
	return all
}

func (b *Backend) pathRoles() []*framework.Path {
	return []*framework.Path{
		{
			Pattern:      rolesPattern,
			DisplayAttrs: display("roles"),
			Fields:       pageFields(),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: b.local(b.listRoles, "List the roles.", "list", listAnswer("The roles.")),
			},
			HelpSynopsis:    "List the roles.",
			HelpDescription: `Returns the names of the roles.`,
		},
		{
			Pattern:        rolePattern,
			DisplayAttrs:   display("role"),
			Fields:         roleInputFields(),
			ExistenceCheck: exists(b, fieldRole, func(e *engine) func(context.Context, string) (*role.Role, error) { return e.store.Role }),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.CreateOperation: b.forwarded(b.writeRole, "Create a role.", "write", empty("Created.")),
				logical.UpdateOperation: b.forwarded(b.writeRole, "Change a role; absent fields keep their value.", "write", empty("Changed.")),
				logical.PatchOperation:  b.forwarded(b.writeRole, "Change a role; null sets a field to its default.", "patch", empty("Changed.")),
				logical.ReadOperation:   b.local(b.readRole, "Read a role.", "read", answers("The role.", roleAnswerFields())),
				logical.DeleteOperation: b.forwarded(b.deleteRole, "Delete a role that has no keys.", "delete", empty("Deleted.")),
			},
			HelpSynopsis: "Create, read, change and delete roles.",
			HelpDescription: `A role has the settings that its keys share: format, scopes, rotation schedule and
overlap.

A change applies to all keys of the role at once, but does not move existing deadlines,
such as the end of an overlap. Both the role and the key limit scopes and IP addresses.`,
		},
	}
}

func (b *Backend) listRoles(ctx context.Context, c *call) (*logical.Response, error) {
	return c.listed(c.store.Roles(ctx))
}

func (b *Backend) readRole(ctx context.Context, c *call) (*logical.Response, error) {
	r, err := c.store.Role(ctx, c.text(fieldRole))
	if err != nil || r == nil {
		return nil, err
	}
	data := map[string]any{fieldName: r.Name, fieldScanPattern: token.ScanPattern(r.Format())}
	for name, f := range roleSchema {
		data[name] = f.read(r)
	}
	if change, known := r.Changes[fieldEnabled]; known && r.Disabled {
		data[fieldDisabledBy], data["disabled_time"], data["disabled_reason"] = change.Actor, clock.Stamp(change.Time), change.Reason
	}
	return &logical.Response{Data: data}, nil
}

// writeRole writes a role. If that changes when its keys are due, it first stores a job that
// updates their entries in the due index. A crash between the two leaves a job that finds
// nothing to do.
func (b *Backend) writeRole(ctx context.Context, c *call) (*logical.Response, error) {
	name := c.text(fieldRole)
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	defer c.store.LockRole(name)()
	old, err := c.store.Role(ctx, name)
	if err != nil {
		return nil, err
	}
	next := role.New(name)
	switch {
	case old != nil:
		next = old.Clone()
	case c.req.Operation == logical.PatchOperation:
		return nil, noRole(name)
	}
	defaults := role.New(name)
	for field, f := range roleSchema {
		switch {
		case c.has(field):
			f.write(c, field, next)
		case c.reset(field):
			f.reset(next, defaults)
		}
	}
	if err := next.Validate(); err != nil {
		if days := eitherDay(next, c.store.Now()); days != "" {
			return nil, badInput("%s. Note that %s", err, days)
		}
		return nil, badInput("%s", err)
	}
	c.warnSchedule(next)
	if err := c.checkClaims(ctx, old, next); err != nil {
		return nil, err
	}
	if err := errors.Join(c.warnShorterOverlap(ctx, old, next), c.warnDueRotations(ctx, old, next), c.warnPresentVersions(ctx, old, next)); err != nil {
		return nil, err
	}
	if !next.RecordChanges(old, role.Change{Time: c.store.Now(), Actor: cause.Actor, Reason: cause.Reason}) && cause.Reason != "" {
		c.warn("the reason is not recorded: it is for a change of enabled, scopes or bound_cidrs, and none of them has changed")
	}
	if old != nil {
		next.InheritRefresh(old, c.store.Now())
	}
	moved := old != nil && !old.SameSchedule(next)
	if moved {
		if err := c.bulk.StartReschedule(ctx, name); err != nil {
			return nil, err
		}
	}
	if err := c.store.PutRole(ctx, next); err != nil {
		return nil, err
	}
	if moved {
		c.wakeJobs()
	}
	return nil, nil
}

// checkClaims refuses a change after which nobody could get new keys of the role. If that was
// so before, the role can still be changed, because its webhook may be missing only for a
// while: then there is a warning.
func (c *call) checkClaims(ctx context.Context, old, next *role.Role) error {
	if !next.NeedsClaims() {
		return nil
	}
	found, some, err := c.hooks.Claiming(ctx, next.Name)
	switch {
	case err != nil:
		return err
	case !found && (old == nil || !old.NeedsClaims()):
		return badInput("retrievable=false with automatic rotation needs a webhook that delivers claim codes: "+
			"first create one with deliver=claim whose events match %s and whose roles match %q, or set retrievable=true or disable_automated_rotation=true",
			webhook.EventClaimed, next.Name)
	case !found:
		c.warn("no enabled webhook with deliver=claim is for keys of this role: their rotations wait until one is")
	case some:
		c.warn("the webhooks that deliver claims for this role filter by keys or metadata: rotations of keys that none of them matches wait")
	}
	return nil
}
