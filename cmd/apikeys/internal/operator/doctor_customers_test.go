// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"testing"
)

// TestDoctorLetsNoImportedKeysRotate checks that doctor advises automatic rotation only when the
// imported keys are replaced, and never changes an overlap that somebody has chosen.
func TestDoctorLetsNoImportedKeysRotate(t *testing.T) {
	const never = "The keys of the role partner never rotate automatically. "
	imported := func(state string) object {
		return object{"name": "acme", "role": "partner", "state": state, "imported": true, "current_version": 1, "current_imported": true, "collected": true}
	}
	for _, tt := range map[string]struct {
		key     object
		overlap int
		want    string
	}{
		"imported":             {imported("active"), 2592000, "First replace the imported keys (1 left). This lists them.\n    apikeys keys -role=partner -imported\n"},
		"imported and blocked": {imported("disabled"), 2592000, "If all clients fetch new keys automatically, this lets them rotate.\n    vault write apikeys/roles/partner rotation_period=90d\n"},
		"no overlap":           {object{"name": "acme", "role": "partner"}, 0, "If all clients fetch new keys automatically, this lets them rotate.\n    vault write apikeys/roles/partner rotation_period=90d overlap_period=7d\n"},
	} {
		doctorWith(t, object{"inventory": object{"keys": []any{tt.key}}, "roles/partner": object{"enabled": true, "overlap_period": tt.overlap}}).
			prints(never + tt.want)
	}
}
