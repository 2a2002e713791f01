// SPDX-License-Identifier: MPL-2.0

package backend

// Names of fields that the code has only in the tags of package response.
const (
	fieldCreatedBy    = "created_by"
	fieldCreatedByID  = "created_by_id"
	fieldDecidedBy    = "decided_by"
	fieldExtendPeriod = "extend_period"
	fieldHelp         = "help"
	fieldIncident     = "incident"
	fieldRefusals     = "refusals"
	fieldRoleEnabled  = "role_enabled"
	fieldStanding     = "standing"
)
