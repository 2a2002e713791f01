// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// TestOnlyWhatTimeHasEndedIsProposedAgain ends version 1 in each way. If a person did, or a newer version has
// leaked, extend is not proposed, and warns whoever pastes it from an older message.
func TestOnlyWhatTimeHasEndedIsProposedAgain(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		end           func(m *mount, v2 string)
		help, warning string
	}{
		"by time":  {func(m *mount, _ string) { m.pass(61 * time.Minute) }, "extend", ""},
		"by force": {func(m *mount, _ string) { m.write("retire/acme", object{"force": true}) }, "handover", "was ended on purpose"},
		"before a leak": {func(m *mount, v2 string) {
			m.pass(61 * time.Minute)
			m.write("incidents/log", object{"mode": "replace", "tokens": v2})
		}, "handover", "a newer version than 1 has leaked"},
	} {
		for _, path := range []string{"extend/acme", "rollback/acme"} {
			m, v1, v2 := rolling(t, object{"overlap_period": "1h"})
			tc.end(m, v2)
			m.use(v1, "us")
			wantValues(t, name, m.read("rollovers/acme"), object{fieldHelp: tc.help})
			if a := m.request(logical.UpdateOperation, path, object{fieldVersion: 1}); tc.warning != "" {
				m.wantWarning(a, tc.warning)
			} else if len(a.warnings) > 0 {
				t.Errorf("%s: %s warns %v", name, path, a.warnings)
			}
		}
	}
}
