// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// itemsOf returns the states of a checklist by item, and checks that each has evidence.
func itemsOf(t tester, incident object) map[string]string {
	t.Helper()
	states := map[string]string{}
	all, ok := incident["checklist"].([]any)
	if !ok {
		t.Fatalf("the checklist is %v", incident["checklist"])
	}
	for _, item := range all {
		check := aMap(t, item)
		states[text(t, check["item"])] = text(t, check["state"])
		if text(t, check["evidence"]) == "" {
			t.Errorf("%v has no evidence", check["item"])
		}
	}
	return states
}

// TestALeakedKeyIsReplacedWhenTheCreationAnswers follows a leaked key to the end of its
// incident. It is refused once the request is answered, and the checklist shows what is
// left until nobody has to do anything.
func TestALeakedKeyIsReplacedWhenTheCreationAnswers(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, object{"overlap_period": "1h", "rollback_window": "24h"})
	m.rotate("acme", nil) // the leaked version is still accepted
	current := text(t, m.read("static-creds/acme")["api_key"])
	m.tell()

	opened := m.write("incidents/leak-1", object{"tokens": []any{leaked, current}, "mode": "replace", "reason": "in a public repository", "reference": "SEC-12"})
	m.wantCodes("COMPROMISED COMPROMISED", leaked, current)
	wantValues(t, "the answer", opened, object{"state": "waiting", "versions": 2, "successors": 1})
	want := map[string]string{"ended": "passed", "edge": "passed", "told": "waiting", "adopted": "waiting", "quiet": "waiting"}
	if got := itemsOf(t, m.read("incidents/leak-1")); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the checklist is %v, want %v", got, want)
	}

	// Its client reads the new key, and uses it.
	next := text(t, m.read("static-creds/acme")["api_key"])
	m.tell()
	m.wantItems("after the new key was read", "leak-1", map[string]string{"told": "passed", "adopted": "waiting"})
	m.wantCodes("VALID", next)
	m.tell()
	m.wantItems("after the new key was used", "leak-1", map[string]string{"adopted": "passed"})

	// If somebody tries the old key, the quiet time starts again.
	m.pass(20 * time.Hour)
	m.code(leaked)
	wantSaid(t, "the checklist", toJSON(m.read("incidents/leak-1")["checklist"]), "tried last at")
	m.engineTick()
	m.pass(5 * time.Hour)
	m.wantItems("5h after the old key was tried", "leak-1", map[string]string{"quiet": "waiting"})
	m.pass(20 * time.Hour)
	m.engineTick()
	wantValues(t, "in the end", m.read("incidents/leak-1"), object{"state": "completed"})
	wantValues(t, "closed", m.write("incidents/leak-1", object{"action": "close"}), object{"state": "closed"})
	m.answers(http.StatusBadRequest, logical.UpdateOperation, "incidents/leak-1", object{"action": "note", "reason": "x"})
}

// engineTick does the periodic work of incidents.
func (m *mount) engineTick() {
	m.t.Helper()
	stopOn(m.t, m.engineNow().incidents.Tick(m.t.Context()))
}
