// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/vault/sdk/framework"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// overrideFields are the fields with which a request changes how a rotation is done.
func overrideFields() fields {
	return fields{
		fieldOverlapPeriod: durationField("How long the previous version is still accepted. By default overlap_period of the role. 0 ends all " +
			"other versions at once, and ignores the role's activation_delay."),
		fieldOverlapScopes: listField("Scopes that the previous version keeps during the overlap. By default all."),
		fieldActivationDelay: durationField("How long the new version is pending before it becomes active. By default activation_delay of the " +
			"role."),
		fieldForce: boolField("End the oldest version early if more than max_accepted_versions would be accepted. Otherwise, the rotation is " +
			"refused."),
	}
}

// overrides returns how the request wants keys of a role to be rotated.
func (c *call) overrides(ctx context.Context, roleName string) (lifecycle.RotateOverrides, error) {
	overrides := lifecycle.RotateOverrides{
		Overlap:         c.optionalDuration(fieldOverlapPeriod),
		ActivationDelay: c.optionalDuration(fieldActivationDelay),
		Force:           c.flag(fieldForce),
	}
	if !c.has(fieldOverlapScopes) {
		return overrides, nil
	}
	overrides.OverlapScopes = c.list(fieldOverlapScopes)
	if err := role.CheckGrants(fieldOverlapScopes, overrides.OverlapScopes); err != nil {
		return overrides, badInput("%s", err)
	}
	r, err := c.store.Role(ctx, roleName)
	if err != nil {
		return overrides, err
	}
	if r != nil && !record.CoversAll(r.Scopes, overrides.OverlapScopes) { // if the role is missing, the rotation fails later
		return overrides, badInput("overlap_scopes must be covered by the scopes of role %q", r.Name)
	}
	return overrides, nil
}

// fieldRetired has the versions that a rotation has ended at once.
const fieldRetired = "retired"

// retiredFields are the fields of an answer that name the versions which a rotation has ended.
func retiredFields() fields {
	return fields{fieldRetired: &framework.FieldSchema{Type: framework.TypeCommaIntSlice, Description: "Numbers of the versions that this rotation " +
		"ended at once. Absent if there are none."}}
}

// putRetired adds the versions that a rotation has ended to its answer, if there are any.
func putRetired(data map[string]any, result *lifecycle.Result) {
	if len(result.Retired) > 0 {
		data[fieldRetired] = result.Retired
	}
}

// soonRefused returns the warning that versions end before all clients have looked for a new
// one. subject is "version 1 is" or the like, left the time until the end, and interval how
// often clients were told to look.
func soonRefused(subject string, left, interval time.Duration) string {
	if left <= 0 {
		return fmt.Sprintf("%s refused from now on, and clients were told to look for a new one every %s: each is refused until it has", subject, interval)
	}
	return fmt.Sprintf("%s accepted for another %s only, and clients were told to look for a new one every %s: those that have not will be refused",
		subject, left, interval)
}

// resultAnswer returns the answer of an operation that made a version.
func resultAnswer(m *lifecycle.Result) map[string]any {
	data := map[string]any{fieldKeyID: m.Key.ID, fieldVersion: m.Version}
	if v, kept := m.Key.Version(m.Version); kept {
		data[fieldState] = v.State.String()
	}
	putIfSet(data, fieldAPIKey, m.Token)
	if previous := m.Key.Predecessor(m.Version); previous != nil && previous.State == keyring.StateRetiring {
		putTime(data, fieldOverlapEnds, previous.OverlapEnds)
	}
	return data
}
