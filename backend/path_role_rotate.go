// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

const roleRotatePattern = "roles/(?P<role>.+)/rotate"

func jobAnswerFields() fields {
	return fields{
		"job_id":     always(textField("Id of the job, also in the history of the rotated keys.")),
		fieldState:   always(textField("State of the job: running, paused or finished.")),
		"rotated":    always(intField("Number of keys that were rotated.")),
		fieldRetired: always(intField("Number of versions that these rotations ended at once.")),
		"skipped": always(intField("Number of keys skipped because they are leased, disabled, expired, deleted or without an active version, or, " +
			"after a pause, were replaced since the job began.")),
		"failed":        always(intField("Number of keys that could not be rotated.")),
		"failures":      always(itemsField("The first 100 keys that could not be rotated, each with key and error.")),
		"stopped":       boolField("True if the job was stopped before its last key. Absent otherwise."),
		"percent":       always(intField("Progress in percent.")),
		"started_time":  always(timeField("When the job began.")),
		"finished_time": timeField("When the job finished. Absent until then."),
	}
}

func (b *Backend) pathRoleRotate() []*framework.Path {
	return []*framework.Path{{
		Pattern:      roleRotatePattern,
		DisplayAttrs: display("role-rotation"),
		Fields: join(roleFields(), overrideFields(), reasonFields(), fields{
			fieldKeys:   listField("Names of up to 1000 keys of this role. By default all."),
			fieldAction: textField("pause, resume or stop the job under way, instead of starting one. It takes no other field but reason."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.rotateRole, "Start to rotate the keys of a role, or pause, resume or stop that.",
				"start", answers("The job.", jobAnswerFields())),
			logical.ReadOperation: b.forwarded(b.readRoleRotation, "Read the progress of the last rotation of a role.",
				"read", answers("The job.", jobAnswerFields())),
		},
		HelpSynopsis: "Rotate all or some keys of a role.",
		HelpDescription: `Starts a job that rotates each named key of the role once. It continues after a crash or a failover.

With action=pause or stop, the keys under way are finished, and no other key changes after
the response. Rotated keys keep their new version and their overlap. A resumed job skips
keys that were replaced since it began, except with overlap_period=0.

A read returns the progress and the errors.`,
	}}
}

func (b *Backend) rotateRole(ctx context.Context, c *call) (*logical.Response, error) {
	name := c.text(fieldRole)
	if c.has(fieldAction) {
		return c.controlRotation(ctx, name)
	}
	unlock := c.store.LockRole(name)
	defer unlock()
	r, err := c.existingRole(ctx, name, noRole)
	if err != nil {
		return nil, err
	}
	if r.Disabled {
		return nil, disabledRole(name)
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	overrides, err := c.overrides(ctx, name)
	if err != nil {
		return nil, err
	}
	keys, err := c.keysToRotate(ctx, name)
	if err != nil {
		return nil, err
	}
	again := ""
	if keys == nil && !overrides.CutsOver() {
		if again, err = c.changingKeys(ctx, name); err != nil {
			return nil, err
		}
	}
	job, err := c.bulk.StartRotation(ctx, name, keys, overrides, cause)
	if err != nil {
		return nil, err
	}
	if again != "" && job.NextShard == 0 { // later, a repeated request sees what the job itself has replaced
		c.warn("all keys of the role are rotated, also " + again + " that were replaced lately: their clients have to change once more. " +
			"Next time, write the names of the keys to rotate to keys. rollback takes back the rotation of a key")
	}
	if now := c.store.Now(); overrides.Overlap != nil && *overrides.Overlap < r.LongestRefresh(now) {
		c.warn(soonRefused("the former versions are", *overrides.Overlap, r.LongestRefresh(now)))
	}
	c.wakeJobs()
	return jobAnswer(job), nil
}

// actionStates are the states that the actions give a rotation.
var actionStates = map[string]string{actionPause: jobs.JobPaused, actionResume: jobs.JobRunning, "stop": jobs.JobFinished}

// controlRotation pauses, resumes or stops the rotation of a role.
func (c *call) controlRotation(ctx context.Context, name string) (*logical.Response, error) {
	action := c.text(fieldAction)
	state, known := actionStates[action]
	if !known {
		return nil, badInput("action must be pause, resume or stop")
	}
	for _, field := range append(sortedNames(overrideFields()), fieldKeys) {
		if c.has(field) {
			return nil, badInput("%s is for a new rotation, and cannot be given with action: stop the rotation, and start another one", field)
		}
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	switch r, err := c.existingRole(ctx, name, noRole); {
	case err != nil:
		return nil, err
	case r.Disabled && action == actionResume:
		return nil, disabledRole(name)
	}
	job, err := c.bulk.SetState(ctx, name, state)
	if errors.Is(err, jobs.ErrJobState) {
		if job, err = c.bulk.Rotation(ctx, name); err != nil {
			return nil, err
		}
		if job == nil {
			return nil, badInput("role %q has no rotation to %s", name, action)
		}
		return nil, badInput("the rotation of role %q has nothing to %s: it is %s", name, action, job.State)
	}
	if err != nil {
		return nil, err
	}
	c.logger.Info("the state of a role's rotation was set", "role", name, "job", job.ID, "action", action, "actor", cause.Actor, "reason", cause.Reason)
	c.wakeJobs()
	return jobAnswer(job), nil
}

func disabledRole(name string) error {
	return badInput("role %q is disabled and its keys are not rotated: set enabled=true first", name)
}

// keysToRotate returns the ids of the keys that the request names, or nil if it is about all keys of
// the role.
func (c *call) keysToRotate(ctx context.Context, roleName string) ([]string, error) {
	if !c.has(fieldKeys) {
		return nil, nil
	}
	names := c.keyNames()
	if len(names) == 0 || len(names) > maxItems {
		return nil, badInput("keys must hold between 1 and %d names, got %d; without it all keys of the role are rotated", maxItems, len(names))
	}
	ids := make([]string, 0, len(names))
	for i, name := range names {
		k, err := c.store.KeyByName(ctx, name)
		if err != nil {
			return nil, err
		}
		if k == nil || k.Role != roleName {
			return nil, badInput("keys, index %d: role %q has no key of this name", i, roleName)
		}
		ids = append(ids, k.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// changingKeys returns a text with the number of keys of a role that were replaced, and whose previous
// version is still accepted, or "" if there are none. It reads at most maxConcerned keys. If more
// rollovers are under way, the text has the least number, and with few of this role among them it may
// miss these.
func (c *call) changingKeys(ctx context.Context, roleName string) (string, error) {
	ids, err := c.store.Rollovers(ctx)
	if err != nil {
		return "", err
	}
	now, n := c.store.Now(), 0
	for _, id := range ids[:min(len(ids), maxConcerned)] {
		k, err := c.store.Key(ctx, id)
		if err != nil && !errors.Is(err, store.ErrDamaged) {
			return "", err
		}
		if err == nil && k != nil && k.Role == roleName && !k.Disabled && k.RollingOver() && slices.ContainsFunc(k.Versions, func(v keyring.Version) bool {
			return v.State == keyring.StateRetiring && !v.AwaitsRotation() && v.AcceptedAt(now)
		}) {
			n++
		}
	}
	switch {
	case n == 0:
		return "", nil
	case len(ids) > maxConcerned:
		return "at least " + phrase.Plural(n, "key"), nil
	}
	return phrase.Plural(n, "key"), nil
}

func (b *Backend) readRoleRotation(ctx context.Context, c *call) (*logical.Response, error) {
	job, err := c.bulk.Rotation(ctx, c.text(fieldRole))
	if err != nil || job == nil {
		return nil, err
	}
	return jobAnswer(job), nil
}

func jobAnswer(job *jobs.Job) *logical.Response {
	failures := []any{}
	for _, f := range job.Failures {
		failures = append(failures, map[string]any{"key": f.Key, "error": f.Error})
	}
	data := map[string]any{
		"job_id": job.ID, fieldState: job.State, "rotated": job.Done, fieldRetired: job.Retired, "skipped": job.Skipped, "failed": job.Failed,
		"failures": failures, "percent": job.Percent(),
	}
	if job.Stopped {
		data["stopped"] = true
	}
	putTime(data, "started_time", job.Started)
	putTime(data, "finished_time", job.Finished)
	return &logical.Response{Data: data}
}
