// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"testing"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// onlyAffected returns what an incident says of its one key.
func (m *mount) onlyAffected(id string) object {
	m.t.Helper()
	all := m.affectedKeys(id, 1)
	if len(all) != 1 {
		m.t.Fatalf("the affected keys are %v", all)
	}
	return aMap(m.t, all[0])
}

// TestAnUndecidedIncidentNamesTheOneThatEndedItsKeys checks that nobody has to decide about keys that
// another incident has ended.
func TestAnUndecidedIncidentNamesTheOneThatEndedItsKeys(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	leaked := []any{m.key("acme", nil), m.rotate("acme", nil)}
	m.write("incidents/one", object{"tokens": leaked, "mode": "decide"})
	for _, step := range []struct {
		path string
		data object
		want any
	}{
		{"incidents/one", object{"action": "note", "reason": "nothing has ended"}, nil},
		{"revoke/acme", object{"version": 1}, nil},
		{"incidents/two", object{"tokens": leaked, "mode": "replace"}, "two"},
	} {
		m.write(step.path, step.data)
		wantValues(t, "after "+step.path, m.onlyAffected("one"), object{"ended_by": step.want})
	}
}

// TestANoteSaysWhoHasToldTheClient checks that the note of a person says who has told the client and
// when, and not that the client has fetched its key.
func TestANoteSaysWhoHasToldTheClient(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	m.key("other", nil)
	// A note that names a wrong key changes nothing about the others.
	m.refused(badStatus, logical.UpdateOperation, "incidents/i", object{"action": "note", "keys": "acme,other"}, "index 1: this key is not affected")
	stands := func(when, evidence, holder string, collected bool) {
		t.Helper()
		wantSaid(t, when, evidenceOfItem(t, m.read("incidents/i"), "told"), evidence)
		wantValues(t, when, m.onlyAffected("i"), object{"holder": holder})
		wantValues(t, when, m.inventoryOf(nil)["acme"], object{"collected": collected})
	}
	stands("before the note", "0 of 1 holder", "waiting", false)
	at := clock.Stamp(m.clock.Now())
	if noted := m.write("incidents/i", object{"action": "note", "keys": "acme", "reason": "called them"}); itemsOf(t, noted)["told"] != "passed" {
		t.Errorf("after the note the checklist is %v", noted["checklist"])
	}
	stands("after the note", "was told of its new key (acme by token-tester at "+at+")", "told", false)
	m = m.reopen()
	if err := m.engineNow().incidents.Sweep(t.Context()); err != nil { // counts the keys anew
		t.Fatal(err)
	}
	stands("after a restart", "(acme by token-tester at "+at+")", "told", false)
	m.read("static-creds/acme")
	m.tell()
	stands("after the client has fetched it", "the holder has its new key", "fetched", true)
	m.client("acme")
	stands("after the client has used it", "the holder has its new key", "adopted", true)
}
