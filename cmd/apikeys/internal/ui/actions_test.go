// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice/advicetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// TestTheMenuOfAKeyGivesNothingBack checks the menu in each state against the closed list, and that it has
// a rollback and an extension only if the engine says that the version may come back.
func TestTheMenuOfAKeyGivesNothingBack(t *testing.T) {
	t.Parallel()
	s := &server{commands: advice.Commands{Mount: "apikeys"}, now: time.Now}
	for _, state := range []string{"pending", "retiring", "retired", "revoked", "compromised"} {
		for _, enabled := range []bool{false, true} {
			for _, r := range []*engine.Rollover{nil, {}, {Versions: []engine.Leaving{{From: 1}}}, {Remedy: engine.Remedy{Attention: engine.AttentionNow}, Versions: []engine.Leaving{{From: 1, Period: 3600}}}} {
				k := &engine.KeyDetail{Versions: []engine.Version{{Number: 2, State: "active"}, {Number: 1, State: state}}}
				k.Name, k.Enabled, k.Current = "acme", enabled, 2
				back := false
				for _, a := range s.actions(k, &engine.Identity{}, r) {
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

// TestTheMenuOfAKeyLeavesOutWhatWouldHarm checks that there is no handover of a version that a third party may
// have or that has an unused code, and no rollback to an ended version on the word of an older engine.
func TestTheMenuOfAKeyLeavesOutWhatWouldHarm(t *testing.T) {
	t.Parallel()
	s := &server{commands: advice.Commands{Mount: "apikeys"}, now: time.Now}
	k := &engine.KeyDetail{Key: engine.Key{Name: "acme", Enabled: true, Current: 2}, Versions: []engine.Version{{Number: 2, State: "active"}, {Number: 1, State: "retired"}}}
	older := &engine.Rollover{Versions: []engine.Leaving{{From: 1, Period: 3600}}}
	for name, id := range map[string]*engine.Identity{
		"clean": {}, "doubtful": {Remedy: engine.Remedy{Cause: engine.CauseDoubtful}}, "sent": {Remedy: engine.Remedy{CodeSent: time.Now()}}, "leaked": {LeakIncident: "log"},
	} {
		menu := fmt.Sprint(s.actions(k, id, older))
		if strings.Contains(menu, "apikeys handover") != (name == "clean") || strings.Contains(menu, "/rollback/") {
			t.Errorf("%s: %s", name, menu)
		}
	}
}
