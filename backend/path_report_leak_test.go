// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// withoutToken makes a request without a Vault token. address is the one that Vault sees.
func (m *mount) withoutToken(path, address string, data object) *answer {
	m.t.Helper()
	req := m.newRequest(logical.UpdateOperation, path, data)
	req.DisplayName, req.EntityID, req.ClientTokenAccessor = "", "", ""
	req.Connection = &logical.Connection{RemoteAddr: address}
	resp, err := m.HandleRequest(m.t.Context(), req)
	return m.answer(req, resp, err)
}

// report sends a report of a leak without a Vault token, and lets the second pass that each
// answer takes.
func (m *mount) report(address string, data object) *answer {
	m.t.Helper()
	done := make(chan *answer)
	go func() { done <- m.withoutToken("report-leak", address, overTheWire(m.t, data)) }()
	for {
		select {
		case a := <-done:
			return a
		case <-clock.System().After(time.Millisecond):
			m.clock.Advance(leakAnswer / 4)
		}
	}
}

// hurried is a clock on which every wait ends at once.
type hurried struct{ clock.Clock }

func (h hurried) After(time.Duration) <-chan time.Time {
	over := make(chan time.Time, 1)
	over <- h.Now()
	return over
}

// reportNow is reportFrom for a new address, whose limit is unused.
func (m *mount) reportNow(presented string) *answer {
	m.t.Helper()
	n := m.arrived.Load()
	return m.reportFrom(fmt.Sprintf("2001:db8:%x:%x::1", n>>16, n&0xffff), presented)
}

// reportFrom is report without the second that each answer takes.
func (m *mount) reportFrom(address, presented string) *answer {
	m.t.Helper()
	m.Backend.clock = hurried{m.clock}
	defer func() { m.Backend.clock = m.clock }()
	return m.withoutToken("report-leak", address, object{"tokens": presented, "source": "a scanner"})
}

// TestAReportDoesWhatTheRoleSays checks what a report does for each leak_response.
func TestAReportDoesWhatTheRoleSays(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		response, code, state string
		successors            int
		imported              bool
	}{
		{"rotate", "COMPROMISED", "waiting", 1, false},
		{"revoke", "COMPROMISED", "waiting", 0, false},
		{"alert", "VALID", "decide", 0, false},
		{"revoke", "VALID", "decide", 0, true}, // it may have been guessed
	} {
		t.Run(tt.response, func(t *testing.T) {
			t.Parallel()
			m, leaked := mountWithAcme(t, object{"leak_response": tt.response})
			m.write("config", object{"report_leak": true})
			if tt.imported {
				leaked = "an-imported-key-0123456789"
				m.key("brought", object{fieldImportKey: leaked})
			}
			before := m.memory.Clone()
			data := object{"tokens": leaked + "\n" + leaked, "source": "a scanner", "url": "https://example.com/a?b=c"}
			for i := range 2 { // the second report opens nothing new
				if a := m.report("198.51.100.7", data); a.status != http.StatusOK || number(t, a.data["received"]) != 2 || len(a.data) != 1 {
					t.Fatalf("report %d is answered %v", i+1, a)
				}
			}
			ids := m.list("incidents/", nil)
			if len(ids) != 1 {
				t.Fatalf("the incidents are %v", ids)
			}
			wantValues(t, "the incident", m.read("incidents/"+ids[0]), object{"state": tt.state, "source": "a scanner", "successors": tt.successors})
			m.wantCodes(tt.code, leaked)
			if before.Len() >= m.memory.Len() {
				t.Error("nothing was stored")
			}
			m.reportNow(leaked) // it is counted even if the key has ended
			m.engineTick()
			wantEqual(t, "reports", m.read("incidents/" + ids[0])["reports"], 3)
		})
	}
}

// TestBadReports checks that bad reports are refused, or answered like any other, and
// change nothing.
func TestBadReports(t *testing.T) {
	t.Parallel()
	m, leaked := mountWithAcme(t, nil)
	wantAnswer(t, "a report without report_leak", m.report("198.51.100.7", object{"tokens": leaked}), http.StatusNotFound)
	m.write("config", object{"report_leak": true, "leak_rate": 5})
	many := make([]any, 101)
	for i := range many {
		many[i] = fmt.Sprint("key_", i)
	}
	for name, tt := range map[string]struct {
		data   object
		status int
	}{
		"nothing":          {object{}, http.StatusBadRequest},
		"101 tokens":       {object{"tokens": many}, http.StatusBadRequest},
		"1 MB":             {object{"tokens": strings.Repeat("x", 1<<20)}, http.StatusBadRequest},
		"binary":           {object{"tokens": "\x00\x01\xff"}, http.StatusOK},
		"another mount's":  {object{"tokens": unknownTokens(t, 1)[0]}, http.StatusOK},
		"a page of no web": {object{"tokens": leaked, "url": "javascript:alert(1)"}, http.StatusBadRequest},
		"a long url":       {object{"tokens": leaked, "url": "https://example.com/" + strings.Repeat("a", 512)}, http.StatusBadRequest},
		"two lines":        {object{"tokens": leaked, "source": "a\nb"}, http.StatusBadRequest},
	} {
		wantAnswer(t, name, m.report("198.51.100.8", tt.data), tt.status)
	}
	if ids := m.list("incidents/", nil); len(ids) > 0 || m.code(leaked) != "VALID" {
		t.Errorf("bad reports have opened %v", ids)
	}
	// An address that reports many unknown tokens is limited. Others are not.
	limited := 0
	for range 10 {
		if a := m.report("198.51.100.9", object{"tokens": m.guess()}); a.status == http.StatusTooManyRequests {
			limited++
		}
	}
	if limited == 0 {
		t.Error("an address may ask for as many unknown keys as it likes")
	}
	if a := m.report("198.51.100.10", object{"tokens": leaked}); a.status != http.StatusOK || len(m.list("incidents/", nil)) != 1 {
		t.Errorf("a good report from elsewhere is answered %v", a)
	}
}

// TestAKnownKeyInAReportNeedNotWaitForTheOthers checks that the leaked keys of this mount
// end even if the same report has more unknown tokens than one address may look up.
func TestAKnownKeyInAReportNeedNotWaitForTheOthers(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"leak_response": "revoke"})
	m.write("config", object{"report_leak": true, "leak_rate": 5})
	m.key("brought", object{"import_key": "legacy-token-0123456789"}) // with an import, each unknown token costs two lookups
	leaked, other := m.key("acme", nil), mountWithRole(t, nil)
	tokens := []any{leaked}
	for i := range 12 {
		tokens = append(tokens, other.key(fmt.Sprint("key-", i), nil))
	}
	wantAnswer(t, "as many unknown tokens as an address may send", m.report("198.51.100.7", object{"tokens": tokens[:6]}), http.StatusOK)
	next := m.rotate("acme", nil)
	if a := m.report("198.51.100.8", object{"tokens": append([]any{next}, tokens[6:]...)}); a.status != http.StatusTooManyRequests {
		t.Errorf("more unknown tokens than an address may send are answered %v", a)
	}
	m.wantCodes("COMPROMISED COMPROMISED", leaked, next)
}
