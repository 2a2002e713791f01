// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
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
	m := newMount(t)
	m.role(object{"overlap_period": "1h", "rollback_window": "24h"})
	leaked := m.key("acme", nil)
	m.rotate("acme", nil) // the leaked version is still accepted
	current := text(t, m.read("static-creds/acme")["api_key"])
	m.tell()

	opened := m.write("incidents/leak-1", object{"tokens": []any{leaked, current}, "mode": "replace", "reason": "in a public repository", "reference": "SEC-12"})
	for _, token := range []string{leaked, current} {
		if code := m.code(token); code != "COMPROMISED" {
			t.Errorf("a leaked key is %v when the creation has answered", code)
		}
	}
	if opened["state"] != "waiting" || number(t, opened["versions"]) != 2 || number(t, opened["successors"]) != 1 {
		t.Errorf("the answer is %v", opened)
	}
	want := map[string]string{"ended": "passed", "edge": "passed", "told": "waiting", "adopted": "waiting", "quiet": "waiting"}
	if got := itemsOf(t, m.read("incidents/leak-1")); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the checklist is %v, want %v", got, want)
	}

	// Its client reads the new key, and uses it.
	next := text(t, m.read("static-creds/acme")["api_key"])
	m.tell()
	if got := itemsOf(t, m.read("incidents/leak-1")); got["told"] != "passed" || got["adopted"] != "waiting" {
		t.Errorf("after the new key was read the checklist is %v", got)
	}
	if code := m.code(next); code != "VALID" {
		t.Fatalf("the successor is %v", code)
	}
	m.tell()
	if got := itemsOf(t, m.read("incidents/leak-1")); got["adopted"] != "passed" {
		t.Errorf("after the new key was used the checklist is %v", got)
	}

	// If somebody tries the old key, the quiet time starts again.
	m.pass(20 * time.Hour)
	m.code(leaked)
	if evidence := toJSON(m.read("incidents/leak-1")["checklist"]); !strings.Contains(evidence, "tried last at") {
		t.Errorf("that the old key was tried just now is not told: %s", evidence)
	}
	m.engineTick()
	m.pass(5 * time.Hour)
	if got := itemsOf(t, m.read("incidents/leak-1")); got["quiet"] != "waiting" {
		t.Errorf("5h after the old key was tried the checklist is %v", got)
	}
	m.pass(20 * time.Hour)
	m.engineTick()
	if got := m.read("incidents/leak-1"); got["state"] != "completed" {
		t.Errorf("in the end the incident is %v", got)
	}
	if closed := m.write("incidents/leak-1", object{"action": "close"}); closed["state"] != "closed" {
		t.Errorf("closed it is %v", closed)
	}
	if a := m.send(logical.UpdateOperation, "incidents/leak-1", object{"action": "note", "reason": "x"}); a.status != http.StatusBadRequest {
		t.Errorf("a closed incident is changed: %v", a)
	}
}

// engineTick does the periodic work of incidents.
func (m *mount) engineTick() {
	m.t.Helper()
	if err := m.engineNow().incidents.Tick(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
}
