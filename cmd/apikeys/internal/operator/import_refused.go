// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/imports"
)

// showRefused prints the rows that were refused. It prints no table, so that the reasons
// can be read to their end on a narrow terminal.
func (r *importRun) showRefused() {
	if r.Format != console.Table {
		return
	}
	for _, row := range r.refused[:min(len(r.refused), maxProblems)] {
		r.Say("%s", row.line(r.file.Unit))
	}
	if more := r.counts[importFailed] - maxProblems; more > 0 {
		r.Say("... and %d more: -report=FILE has all of them.", more)
	}
	if name := r.keyless.Name; name != "" {
		r.Say("To create a new key for a customer, and a claim code for it, run these commands. The row then counts as imported:\n  %s\n  %s\n"+
			"For all rows whose key is empty, -create does that.",
			r.commands.Write("keys/"+name, "role="+cmp.Or(r.keyless.Role, "ROLE")), r.commands.Apikeys("handover", name))
	}
}

// showUnforeseen prints rows that were refused although they passed the check: somebody has
// changed keys meanwhile.
func (r *importRun) showUnforeseen(shown []ImportedRow) {
	if r.Format != console.Table || len(shown) == maxProblems {
		return
	}
	for _, row := range r.refused {
		if !slices.ContainsFunc(shown, func(other ImportedRow) bool { return other.Row == row.Row }) {
			r.Say("%s", row.line(r.file.Unit))
		}
	}
}

func (row *ImportedRow) line(unit string) string {
	customer := row.Customer
	if customer != "" {
		customer = ", " + console.Plain(customer)
	}
	return fmt.Sprintf("%s %d%s: %s", unit, row.Row, customer, console.Plain(row.Error))
}

// explain returns an error of the engine in words that help with a file. If the key is
// disabled, it has the command that shows by whom. If another key has the same token, it has
// the name of that key, as long as the user may read it. If a former import may have mixed
// up the keys, it says how to correct that. It asks the engine about the first maxProblems
// rows only.
func (r *importRun) explain(ctx context.Context, row *imports.Row, fault string) string {
	if strings.HasPrefix(fault, otherEnabled) && row.Item["enabled"] == true {
		return "the key is disabled in the engine, and an import enables none. This shows who has disabled it, and why: " + r.commands.Read("history/"+row.Name)
	}
	if strings.HasPrefix(fault, "scopes") && r.file.Column(imports.FieldScopes) != "" {
		return fmt.Sprintf("%s. They are from the column %s: if it has no scopes, leave it out by -map=scopes=", fault, r.file.Column(imports.FieldScopes))
	}
	if strings.Contains(fault, " for good") {
		return endedForGood
	}
	another := strings.Contains(fault, "exists and was not made with this token")
	if another {
		fault = fmt.Sprintf("the engine has another key for %s. If the customer has two, import this one under another name", row.Name)
	}
	if !another && !strings.Contains(fault, "belongs to a key of this mount") || len(r.refused) >= maxProblems {
		return fault
	}
	what, value := "api_key", row.Item["import_key"]
	if value == nil {
		what, value = "sha256", row.Item["import_sha256"]
	}
	owner, err := r.engine.Identify(ctx, what, fmt.Sprint(value))
	if err != nil {
		owner = &engine.Identity{}
	}
	if !another && (owner.State == "revoked" || owner.State == "compromised") {
		return endedForGood
	}
	involved := []string{row.Name, owner.Name}
	if !another {
		if owner.Name == "" {
			return fault
		}
		fault = fmt.Sprintf("the key is that of %s in the engine: if that is the same customer, name it so here, too", owner.Name)
		involved = involved[1:]
	}
	if owner.Name == row.Name { // this row cannot be imported after a deletion either
		return fault
	}
	return fault + r.mixedUp(ctx, involved)
}

// endedForGood is the error of a row whose key was ended in the engine.
const endedForGood = "this key was revoked here, or has leaked, and never works again: delete the row. If the customer has a newer key, that one goes on working"

// mixedUp returns what to add to an error if the first of these keys may have been imported for the
// wrong customer. It advises to delete that key only if none of them was used or replaced since. It
// returns "" if one cannot be read, or was not imported.
func (r *importRun) mixedUp(ctx context.Context, names []string) string {
	for _, name := range names {
		if name == "" {
			continue
		}
		k, err := r.engine.Key(ctx, name)
		if engine.IsMissing(err) { // it was deleted to correct the same fault
			continue
		}
		if err != nil || !k.Imported {
			return ""
		}
		if inUse(k) {
			return fmt.Sprintf(". If a wrong file gave %s the key of another customer, delete no key, because customers use them: give both a new one", name)
		}
	}
	name := names[0]
	remove := "vault delete" + strings.TrimPrefix(r.commands.Read("keys/"+name), "vault read") // with the same server and mount
	return fmt.Sprintf(". If a wrong file gave %s the key of another customer, and no customer in it has used a key or got a new one since, delete %s with all its keys, "+
		"and import this file again at once, because they are refused in between: %s", name, name, remove)
}

// inUse reports whether the client of an imported key has used it, or may use a newer one. All tokens
// that were imported with the key were stored at the same time as version 1.
func inUse(k *engine.KeyDetail) bool {
	first := slices.IndexFunc(k.Versions, func(v engine.Version) bool { return v.Number == 1 })
	return first < 0 || slices.ContainsFunc(k.Versions, func(v engine.Version) bool {
		return v.Uses > 0 || !v.Used.IsZero() || (v.State == "active" || v.State == "retiring") && v.Created.After(k.Versions[first].Created)
	})
}

// errRefused returns an error with the number of rows that were left out, or nil if there
// are none.
func (r *importRun) errRefused(try bool) error {
	n := r.counts[importFailed]
	if n == 0 {
		return nil
	}
	rows, them := console.Subject(n, "row", "was", "were"), "them"
	if try {
		rows = plural(n, "row") + " would be"
	}
	if n == 1 {
		them = "it"
	}
	text := fmt.Sprintf("%s refused. Correct %s in %s, and run the same command again: the other rows do not change", rows, them, r.name)
	if r.blocked > 0 {
		text = fmt.Sprintf("%s refused. For %d, the customer is blocked in %s, but the key is enabled: run the same command with -disable to disable it",
			rows, r.blocked, r.name)
		if n > r.blocked {
			text += ". Correct the others in the file"
		}
	}
	if r.report == nil {
		text += ". -report=FILE writes the result of each row"
	}
	return errors.New(text)
}
