// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"fmt"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

// action is a possible next step. The page shows its command and never runs it.
type action = advice.Step

// actions returns what can be done with a key in its state, the likeliest first. id is what identify
// says of it. r is its rollover, or nil if none is under way.
func (s *server) actions(k *engine.KeyDetail, id *engine.Identity, r *engine.Rollover) []action {
	var all []action
	add := func(command, what string, args ...any) {
		all = append(all, action{What: fmt.Sprintf(what, args...), Command: command})
	}
	write := s.commands.Write
	pending, restorable := 0, 0
	for _, v := range k.Versions { // newest first
		number, left := fmt.Sprintf("version=%d", v.Number), r.Leaves(v.Number)
		switch v.State {
		case "pending":
			pending = v.Number
			add(write("promote/"+k.Name), "Activate version %d now", v.Number)
		case "retiring":
			if left != nil && left.Period > 0 {
				add(s.commands.Extend(k.Name, v.Number, left.Period), "Accept version %d for longer", v.Number)
			}
			if left != nil && len(left.Laggards) == 0 { // otherwise the engine refuses it
				add(write("retire/"+k.Name, number), "Retire version %d, if it is no longer used", v.Number)
			}
		}
		if restorable == 0 && left != nil && left.Period > 0 { // the engine says which version may come back
			restorable = v.Number
		}
	}
	if r != nil {
		add(s.commands.Apikeys("watch", k.Name), "Watch the rollover live in a terminal")
	}
	if restorable > 0 && (r.Attention != "" || r.Leaves(restorable).Deadline.After(s.now())) { // an older engine offers what a person has ended
		add(write("rollback/"+k.Name, fmt.Sprintf("version=%d", restorable)), "Roll back to version %d", restorable)
	}
	if pending == 0 && k.Enabled {
		add(write("rotate/"+k.Name), "Rotate the key; the current version is accepted for the overlap")
	}
	if k.Current > 0 && id.Cause != engine.CauseDoubtful && id.LeakIncident == "" && id.CodeSent.IsZero() {
		add(s.commands.Apikeys("handover", k.Name), "Create a claim code for the customer")
	}
	if k.Enabled {
		add(s.commands.Apikeys("incident", "open"), "Revoke a leaked key")
		add(write("keys/"+k.Name, "enabled=false"), "Disable the key temporarily")
	} else {
		add(s.commands.Read("history/"+k.Name), "See who has disabled the key, and why")
	}
	return all
}
