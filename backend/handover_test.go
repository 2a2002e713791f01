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
	m, _ := mountWithAcme(t, nil)
	code := m.handOver("acme", object{"reason": "sent to their operations"})
	m.wantCurrent("after a code was made", "acme", 1)
	second := m.rotate("acme", nil)
	wantValues(t, "after a rotation", m.claimed(code).data, object{fieldAPIKey: second, fieldVersion: 2, fieldName: "acme"})
	m.answers(http.StatusBadRequest, logical.UpdateOperation, claimPattern, object{"code": code})
	told := map[string]int{}
	for _, event := range m.transitions("acme") {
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
	m, _ := mountWithAcme(t, nil)
	sentWrongly := m.handOver("acme", nil)
	code := m.handOver("acme", object{"ttl": "2h"})
	m.answers(http.StatusBadRequest, logical.UpdateOperation, claimPattern, object{"code": sentWrongly})
	m.pass(2*time.Hour - time.Second)
	late := m.handOver("acme", nil)
	m.pass(time.Second)
	m.answers(http.StatusBadRequest, logical.UpdateOperation, claimPattern, object{"code": code})
	m.pass(7*24*time.Hour - 2*time.Second)
	m.answers(http.StatusOK, logical.UpdateOperation, claimPattern, object{"code": late})
}

func TestWhatCannotBeHandedOverSaysWhatToDo(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("keys/hashed", object{fieldRole: "r", fieldImportSHA256: strings.Repeat("a1", 32)})
	m.key("ended", nil)
	m.write("revoke/ended", object{fieldAll: true, fieldForce: true})
	m.key("acme", nil)
	m.refused(badStatus, logical.UpdateOperation, "handover/hashed", nil, "rotate the key first")
	m.refused(notFoundStatus, logical.UpdateOperation, "handover/ended", nil, "rotate it to make one")
	m.refused(notFoundStatus, logical.UpdateOperation, "handover/nobody", nil, "nobody")
	for _, ttl := range []any{"100d", 0} {
		m.refused(badStatus, logical.UpdateOperation, "handover/acme", object{"ttl": ttl}, "ttl must be between 1m and 90d")
	}
	next := m.rotate("hashed", nil)
	// A client may present the whole link from a mail in place of the code.
	link := "https://keys.example.com/#" + m.handOver("hashed", nil)
	wantValues(t, "the link", m.write(claimPattern, object{"code": link}), object{fieldAPIKey: next})
}

// TestHandOverCodesAreDeletedWithoutAWebhook checks that old codes are deleted in a mount that never
// had a webhook.
func TestHandOverCodesAreDeletedWithoutAWebhook(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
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
