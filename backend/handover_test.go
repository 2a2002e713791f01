// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

func (m *mount) handOver(name string, data object) string {
	m.t.Helper()
	return m.secret(text(m.t, m.write("handover/"+name, data)["code"]))
}

func (m *mount) claimed(code string) *answer {
	return m.request(logical.UpdateOperation, claimPattern, object{"code": code})
}

func TestAHandOverGivesTheCurrentVersionOnce(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	first := m.key("acme", nil)
	code := m.handOver("acme", object{"reason": "sent to their operations"})
	if got := m.read("keys/acme")["current_version"]; number(t, got) != 1 {
		t.Errorf("making a code has rotated the key: version %v", got)
	}
	second := m.rotate("acme", nil)
	a := m.claimed(code)
	if a.status != http.StatusOK || a.data[fieldAPIKey] != second || number(t, a.data[fieldVersion]) != 2 || a.data[fieldName] != "acme" {
		t.Fatalf("after a rotation the code gives %s; the first key was %t", a, a.data[fieldAPIKey] == first)
	}
	if a := m.claimed(code); a.status != http.StatusBadRequest {
		t.Errorf("the code used twice: %s", a)
	}
	told := map[string]int{}
	transitions, _ := m.read("history/acme")["transitions"].([]any)
	for _, one := range transitions {
		event := aMap(t, one)
		if kind := text(t, event["type"]); strings.HasPrefix(kind, "claim.") {
			told[kind]++
			if kind == "claim.created" && event["reason"] != "sent to their operations" {
				t.Errorf("the history says %v", event)
			}
		}
	}
	for _, kind := range []string{"claim.created", "claim.redeemed", "claim.reused"} {
		if told[kind] != 1 {
			t.Errorf("%s stands in the history %d times", kind, told[kind])
		}
	}
}

func TestOnlyTheLastHandOverWorksAndForItsTime(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	m.key("acme", nil)
	sentWrongly := m.handOver("acme", nil)
	code := m.handOver("acme", object{"ttl": "2h"})
	if a := m.claimed(sentWrongly); a.status != http.StatusBadRequest {
		t.Errorf("a code that was made anew still works: %s", a)
	}
	m.pass(2*time.Hour - time.Second)
	late := m.handOver("acme", nil)
	m.pass(time.Second)
	if a := m.claimed(code); a.status != http.StatusBadRequest {
		t.Errorf("a code after its time: %s", a)
	}
	m.pass(7*24*time.Hour - 2*time.Second)
	if a := m.claimed(late); a.status != http.StatusOK {
		t.Errorf("a code within its seven days: %s", a)
	}
}

func TestWhatCannotBeHandedOverSaysWhatToDo(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	m.write("keys/hashed", object{fieldRole: "r", fieldImportSHA256: strings.Repeat("a1", 32)})
	m.key("ended", nil)
	m.write("revoke/ended", object{fieldAll: true, fieldForce: true})
	m.key("acme", nil)
	for _, c := range []struct {
		name   string
		data   object
		status int
		says   string
	}{
		{"hashed", nil, http.StatusBadRequest, "rotate the key first"},
		{"ended", nil, http.StatusNotFound, "rotate it to make one"},
		{"nobody", nil, http.StatusNotFound, "nobody"},
		{"acme", object{"ttl": "100d"}, http.StatusBadRequest, "ttl must be between 1m and 90d"},
		{"acme", object{"ttl": 0}, http.StatusBadRequest, "ttl must be between 1m and 90d"},
	} {
		a := m.request(logical.UpdateOperation, "handover/"+c.name, c.data)
		if a.status != c.status || !strings.Contains(a.String(), c.says) {
			t.Errorf("handover/%s %v: %s, want %d with %q", c.name, c.data, a, c.status, c.says)
		}
	}
	next := m.rotate("hashed", nil)
	// A client may present the whole link from a mail in place of the code.
	link := "https://keys.example.com/#" + m.handOver("hashed", nil)
	wantSome(t, "the link", m.write(claimPattern, object{"code": link}), object{fieldAPIKey: next})
}

// TestHandOverCodesAreDeletedWithoutAWebhook checks that old codes are deleted in a mount that never
// had a webhook.
func TestHandOverCodesAreDeletedWithoutAWebhook(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	m.key("acme", nil)
	m.handOver("acme", nil)
	m = m.reopen()
	for range 2 {
		m.clock.Advance(8 * 24 * time.Hour)
		m.flush()
	}
	if left := m.memory.Paths("claim/"); len(left) != 0 {
		t.Errorf("two weeks later there is still %v", left)
	}
}
