// SPDX-License-Identifier: MPL-2.0

package advice

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// Step is a possible next step, with its command.
type Step struct {
	What    string `json:"what"`
	Command string `json:"command"`
}

// states are the states of an incident in words.
var states = map[string]string{
	"decide": "waits for a decision", "working": "keys are being ended", "paused": "the work is paused",
	"waiting": "waits for the rest of its checklist", "completed": "all has passed; it can be closed",
}

// State returns the state of an incident in words.
func State(state, mode string) string {
	if state == "working" && mode == "rotate" {
		return "keys are being rotated"
	}
	return cmp.Or(states[state], state)
}

// Progress returns a text about what was done with the keys of an incident so far.
func Progress(i *engine.Incident) string {
	versions := fmt.Sprintf("%s of %s", phrase.Plural(i.Versions, "version"), phrase.Plural(i.Done, "key"))
	successors := ", with " + phrase.Plural(i.Successors, "successor")
	switch {
	case i.Done == 0 && (i.State == "working" || i.State == "paused"):
		return "No key was processed yet."
	case i.State == "decide":
		return undecidedText(i)
	case i.Mode == "decide":
		return "The keys were not changed."
	case i.Mode == "rotate" && !hasEnded(i):
		return versions + " replaced" + successors + ". The old ones are still accepted, until their overlap is over."
	}
	return versions + " ended" + successors + "."
}

// EndedBefore returns the other incident that has ended the keys of an undecided one, so that there is
// nothing left to decide. It returns "" if any of them has not ended in this way, or may not have.
func EndedBefore(i *engine.Incident) (by string) {
	if i.State != "decide" || len(i.Affected) < i.Keys {
		return ""
	}
	for _, k := range i.Affected {
		if by = k.EndedBy; by == "" {
			return ""
		}
	}
	return by
}

// undecidedText says how the keys of an undecided incident stand.
func undecidedText(i *engine.Incident) string {
	accepted, replaced := 0, 0
	for _, k := range i.Affected {
		if k.Accepted {
			accepted++
		}
		if k.Successor > 0 {
			replaced++
		}
	}
	const nothing = "The keys were not changed yet"
	switch by := EndedBefore(i); {
	case by != "":
		return fmt.Sprintf("The keys were ended by incident %s. Close this one.", by)
	case replaced > 0:
		return fmt.Sprintf("Another incident has made new versions of %s. The old versions of %d are still accepted.", phrase.Plural(replaced, "key"), accepted)
	case len(i.Affected) == 0:
		return nothing + "."
	case accepted == 0:
		return nothing + ", but they are refused for another reason."
	case accepted < len(i.Affected):
		return fmt.Sprintf("%s: %d of %d are accepted.", nothing, accepted, len(i.Affected))
	}
	return nothing + ": they are accepted."
}

// hasEnded reports whether Vault refuses all affected versions.
func hasEnded(i *engine.Incident) bool { return checkState(i, "ended") == "passed" }

// checkState returns the state of an item of the checklist, or "" if it is not there.
func checkState(i *engine.Incident, item string) string {
	for _, c := range i.Checklist {
		if c.Item == item {
			return c.State
		}
	}
	return ""
}

// checks has the items of a checklist in words.
var checks = map[string]string{
	"ended": "Vault refuses the old keys", "edge": "All verifiers refuse them, too", "told": "The customers have their new keys, or were informed",
	"adopted": "The new keys are in use", "quiet": "The old keys are no longer used",
}

// CheckText returns what an item of a checklist requires.
func CheckText(item string) string { return cmp.Or(checks[item], item) }

// waitingFor returns the names of the affected keys whose holders stand in one of these ways. An older
// plugin does not say how they stand: then it returns all that have a current version, as long as any
// holder waits.
func waitingFor(i *engine.Incident, holders ...string) (names []string) {
	if checkState(i, "told") == "waiting" {
		holders = append(holders, "")
	}
	for _, k := range i.Affected {
		if k.NoSuccessor == "" && k.Name != "" && !k.Deleted && slices.Contains(holders, k.Holder) {
			names = append(names, k.Name)
		}
	}
	return names
}

// noteOf returns the step that notes who was told. It names a key only while a client waits for one.
func (c Commands) noteOf(i *engine.Incident) Step {
	note := []string{"incident", "note", i.ID}
	if names := waitingFor(i, "waiting"); len(names) > 0 {
		note = append(note, "-keys="+names[0])
	}
	return Step{"Record whom you have informed", c.Apikeys(append(note, "called their operations")...)}
}

// handOver returns the step that gets the clients their new keys, and none if they have fetched them. For
// a whole role the command itself leaves out those that have. Keys with an unused code are not named: another
// one would make it useless.
func (c Commands) handOver(i *engine.Incident) []Step {
	whose := slices.DeleteFunc(waitingFor(i, "waiting", "told"), func(name string) bool {
		return slices.ContainsFunc(i.Affected, func(k response.AffectedKey) bool { return k.Name == name && !k.CodeSent.IsZero() })
	})
	if i.Role != "" && (checkState(i, "told") == "waiting" || checkState(i, "adopted") == "waiting") {
		whose = []string{"-role=" + i.Role}
	}
	if len(whose) == 0 {
		return nil
	}
	text := "Create claim codes for the new keys"
	if i.Role != "" {
		text += ", unless somebody has sent some: new codes replace the unused ones"
	} else if len(whose) == 1 {
		text = "Create a claim code for the new key"
	}
	return []Step{{text, c.Apikeys(append([]string{"handover"}, whose...)...)}}
}

// rotateByHand returns the step for keys that have no new version, because nobody could have
// fetched it: somebody has to make it and pass it on. It returns none if there are no such keys.
func (c Commands) rotateByHand(i *engine.Incident) []Step {
	var names []string
	for _, k := range i.Affected {
		if k.NoSuccessor != "" && k.Name != "" && !k.Deleted {
			names = append(names, k.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	text := "There is no new version of %s, because no client could have fetched it. Create one, and give the printed key to the client"
	if len(names) > 1 {
		text = "There are no new versions of %s, because no client could have fetched them. " +
			"Create them one by one, and give each printed key to its client, beginning with " + names[0]
	}
	return []Step{{fmt.Sprintf(text, some(names)), c.Write("rotate/" + names[0])}}
}

// NextSteps returns the possible next steps for an incident in its state.
func (c Commands) NextSteps(i *engine.Incident) []Step {
	write := func(fields ...string) string { return c.Write("incidents/"+i.ID, fields...) }
	note := c.noteOf(i)
	closing := func(flags ...string) string {
		return c.Apikeys(append([]string{"incident", "close", i.ID}, flags...)...)
	}
	switch i.State {
	case "decide":
		if by := EndedBefore(i); by != "" {
			return []Step{{"Close it", closing("-reason=ended by incident " + by)}}
		}
		return []Step{
			{"Revoke the keys now, and create new ones", write("mode=replace")},
			{"Create new keys, and accept the old ones for another day", write("mode=rotate", "overlap_period=24h")},
			{"Revoke the keys now, without new ones", write("mode=end")},
			{"Close it as a false alarm", closing("-reason=a false alarm")},
		}
	case "working":
		return append(c.rotateByHand(i), Step{"Pause the work", write("action=pause")}, note)
	case "paused":
		return append(c.rotateByHand(i), Step{"Resume the work", write("action=resume")}, note)
	case "waiting":
		all := append(c.handOver(i), note)
		if hasEnded(i) { // otherwise it cannot be closed
			all = append(all, Step{"Close it with an incomplete checklist", closing("-force", "-reason=WHY")})
		} else if len(i.Failures) > 0 {
			all = append([]Step{{"Retry the failed keys", write("action=resume")}}, all...)
		}
		return append(c.rotateByHand(i), all...)
	case "completed":
		return []Step{{"Close it", closing()}}
	}
	return nil
}
