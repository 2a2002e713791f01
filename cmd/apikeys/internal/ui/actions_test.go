// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice/advicetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// TestTheMenuOfAKeyGivesNothingBack checks the menu in each state against the closed list, and that it has
// a rollback and an extension only if the engine says that the version may come back.
func TestTheMenuOfAKeyGivesNothingBack(t *testing.T) {
	t.Parallel()
	s := &server{commands: advice.Commands{Mount: "apikeys"}}
	for _, state := range []string{"pending", "retiring", "retired", "revoked", "compromised"} {
		for _, enabled := range []bool{false, true} {
			for _, r := range []*engine.Rollover{nil, {}, {Versions: []engine.Leaving{{From: 1}}}, {Versions: []engine.Leaving{{From: 1, Period: 3600}}}} {
				k := &engine.KeyDetail{Versions: []engine.Version{{Number: 2, State: "active"}, {Number: 1, State: state}}}
				k.Name, k.Enabled, k.Current = "acme", enabled, 2
				back := false
				for _, a := range s.actions(k, r) {
					back = back || strings.Contains(a.Command, "/rollback/") || strings.Contains(a.Command, "/extend/")
					if !advicetest.AllowedInMenu(a.Command) {
						t.Errorf("for a %s version the menu has %s", state, a.Command)
					}
				}
				if may := r.Leaves(1) != nil && r.Leaves(1).Period > 0; back != may {
					t.Errorf("a %s version with the rollover %+v: it can come back %t", state, r, back)
				}
			}
		}
	}
}
