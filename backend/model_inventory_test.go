// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// checkRefusals checks that refusals names only keys that exist, each once, with a code for
// refusals.
func (x *modelMachine) checkRefusals() {
	named := map[string]bool{}
	for _, one := range list(x, x.m.read("refusals")["keys"]) {
		row := aMap(x, one)
		name, code := text(x, row[fieldName]), text(x, row["code"])
		if x.ref.keys[name] == nil || named[name] || code == string(record.CodeValid) || number(x, row["count"]) < 1 {
			x.Fatalf("at %s the client of %s is said to be refused: %v", clock.Stamp(x.now()), name, row)
		}
		named[name] = true
	}
}

// checkInventory checks that the inventory has each named key with its accepted versions,
// and that the evidence has none of these as ended.
func (x *modelMachine) checkInventory(named []string) {
	ids := map[string]*refKey{}
	var got []string
	for _, one := range list(x, x.m.read("inventory")["keys"]) {
		row := aMap(x, one)
		name := text(x, row[fieldName])
		k := x.ref.keys[name]
		if k == nil {
			x.Fatalf("the inventory has %s, and there is no such key", name)
		}
		got, ids[text(x, row[fieldKeyID])] = append(got, name), k
		accepted, current := []int{}, 0
		for _, v := range k.versions {
			switch v.at(k.now(x.now())) {
			case "active":
				current = v.number
				accepted = append(accepted, v.number)
			case "pending", "retiring":
				accepted = append(accepted, v.number)
			}
		}
		if shown := fmt.Sprint(row["accepted_versions"]); shown != fmt.Sprint(accepted) || current > 0 && number(x, row["current_version"]) != current {
			x.Fatalf("at %s the inventory says of %s that %s are accepted and %v is the current one, the model says %v and %d",
				clock.Stamp(x.now()), name, shown, row["current_version"], accepted, current)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, named) && !x.failed || len(got) < len(named) {
		x.Fatalf("there are the keys %v, and the inventory has %v", named, got)
	}
	for _, one := range list(x, x.m.read("evidence")["versions"]) {
		line := aMap(x, one)
		k := ids[text(x, line[fieldKeyID])]
		if k == nil {
			continue // it is deleted
		}
		if v := k.version(number(x, line[fieldVersion])); v != nil && slices.Contains([]string{"active", "pending", "retiring"}, v.at(k.now(x.now()))) {
			x.Fatalf("at %s the evidence says that version %d has ended, and it is %s: %v", clock.Stamp(x.now()), v.number, v.at(k.now(x.now())), line)
		}
	}
}
