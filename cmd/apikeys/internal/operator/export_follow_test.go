// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/backup"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// TestAnExportFollowsChanges checks that a change is appended, so that following does not read all keys each time.
func TestAnExportFollowsChanges(t *testing.T) {
	o := importOffice(t)
	x := &backup.Exporter{Engine: engine.New(o.vault), Now: time.Now, Progress: func(int) {}}
	for i, change := range []func(){
		func() { o.key(object{"role": "partner"}) },
		func() { o.write("rotate/acme", object{}) },
		func() { o.write("keys/acme", object{"enabled": false}) },
	} {
		change()
		err := x.Update(t.Context(), "keys.jsonl")
		if text, _ := os.ReadFile("keys.jsonl"); err != nil || strings.Count(string(text), `"name":"acme"`) != i+1 {
			t.Fatalf("after change %d: %v\n%s", i+1, err, text)
		}
	}
}
