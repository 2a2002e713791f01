// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// plannedChanges returns when versions of k will become active or end by themselves. The end of an overlap
// that has not begun is not known yet.
func plannedChanges(k *keyring.Key, now time.Time) []response.Change {
	var planned []response.Change
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.State == keyring.StatePending && v.PromoteTime().After(now) {
			planned = append(planned, response.Change{Time: v.PromoteTime(), Version: v.Number, State: keyring.StateActive.String()})
		}
		if end := v.PlannedEnd(); end.After(now) {
			planned = append(planned, response.Change{Time: end, Version: v.Number, State: keyring.StateRetired.String()})
		}
	}
	return planned
}

// addAuditFacts adds to the row of k from where it is accepted, and who has rotated or disabled it. It returns
// how many bytes of text that is.
func addAuditFacts(row *response.Key, k *keyring.Key, r *role.Role) (bytes int) {
	row.BoundCIDRs, row.RoleBoundCIDRs = append([]string{}, k.BoundCIDRs...), r.BoundCIDRs
	if v, ok := k.Version(row.Current); ok && v.Number > 1 && !v.Imported {
		row.RotatedBy = v.CreatedBy
		if e := k.RotationEvent(); e != nil {
			row.RotatedBy, row.RotationReason = e.Actor, e.Reason
		}
	}
	if e := k.DisabledEvent(); e != nil {
		row.DisabledBy, row.DisabledTime, row.DisabledReason = e.Actor, e.Time, e.Reason
	} else if change := r.Changes[fieldEnabled]; r.Disabled && !k.Disabled {
		row.DisabledBy, row.DisabledTime, row.DisabledReason = change.Actor, change.Time, change.Reason
	}
	const rangeBytes = 46 // of the longest IPv6 range in JSON
	return rangeBytes*(len(row.BoundCIDRs)+len(row.RoleBoundCIDRs)) + len(row.RotatedBy) + len(row.RotationReason) + len(row.DisabledBy) + len(row.DisabledReason)
}
