// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"testing"
)

// generic writes dataJSON by PUT and reads the path back, as Terraform's
// vault_generic_endpoint does. It fails the test for a field that reads back with
// another value or type, because Terraform would write it again at every run.
func (m *mount) generic(path, dataJSON string) {
	m.t.Helper()
	if a := m.call(http.MethodPut, path, dataJSON); !a.ok() {
		m.t.Fatalf("PUT %s: %d %v", path, a.status, a.errs)
	}
	m.readsBack(path, dataJSON)
}

func (m *mount) readsBack(path, dataJSON string) {
	m.t.Helper()
	var wrote map[string]any
	must(m.t, json.Unmarshal([]byte(dataJSON), &wrote))
	read := m.read(path)
	for field, want := range wrote {
		if got, ok := read[field]; !ok || !reflect.DeepEqual(got, want) {
			m.t.Errorf("%s: %s was written as %#v and reads back as %#v", path, field, want, got)
		}
	}
}

// TestWhatTerraformWritesReadsBackEqual has the fields that the tests of the backend do not read back.
func TestWhatTerraformWritesReadsBackEqual(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("plain")
	m.write("keys/imported", fields("role", "plain", "import_key", "made-elsewhere-0123456789"))
	for range 2 {
		m.generic("roles/narrow", `{"scopes": ["orders:write", "orders:read"], "overlap_scopes": ["orders:read"]}`)
		m.generic("roles/cron", `{"rotation_schedule": "0 4 * * 1", "rotation_window": 7200, "self_rotation": true}`)
		m.generic("keys/imported", `{"role": "plain", "import_created_time": "2021-05-31T12:30:00Z", "expire_time": "2099-12-31T00:00:00Z"}`)
	}
}

// differsFrom fails the test for a written value that is the default, because it would
// read back equal even if the engine ignored the field.
func (m *mount) differsFrom(path, dataJSON string, defaults map[string]any, but ...string) {
	m.t.Helper()
	var wrote map[string]any
	must(m.t, json.Unmarshal([]byte(dataJSON), &wrote))
	for field, value := range wrote {
		if reflect.DeepEqual(value, defaults[field]) && !slices.Contains(but, field) {
			m.t.Errorf("%s: %v is the default of %s and proves nothing", path, value, field)
		}
	}
}
