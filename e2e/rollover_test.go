// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// endsOnTime verifies a key until it is refused, and checks each answer
// against the deadline that the server had told, in whole seconds: accepted before
// it, and refused within a second from it on.
func (m *mount) endsOnTime(apiKey string) {
	m.t.Helper()
	deadline := m.accepts(apiKey).AcceptedUntil
	if deadline.IsZero() {
		m.t.Fatal("the version has no accepted_until")
	}
	harness.Eventually(m.t, time.Until(deadline)+10*time.Second, 20*time.Millisecond, func() error {
		asked := time.Now()
		v := m.verify(apiKey)
		answered := time.Now()
		switch {
		case v.Valid && !asked.Before(deadline.Add(time.Second)):
			m.t.Errorf("accepted %s past its accepted_until", asked.Sub(deadline))
		case !v.Valid && answered.Before(deadline):
			m.t.Errorf("refused with %s %s before its accepted_until", v.Code, deadline.Sub(answered))
		case !v.Valid && v.Code != "RETIRED":
			m.t.Errorf("refused with %s, want RETIRED", v.Code)
		case v.Valid:
			return fmt.Errorf("still %s", v.Code)
		}
		return nil
	})
}

func TestEmergencyRevocationEndsTheLeakedVersionAtOnce(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	v1 := m.key("acme", "trading")
	v2 := m.rotate("acme")

	m.refuses(http.StatusBadRequest, http.MethodPost, "revoke/acme", fields("version", 2, "compromised", true), "rotate=true", "force=true")
	m.accepts(v2)
	revoked := m.cliJSON("write", m.path+"/revoke/acme", "version=2", "compromised=true", "rotate=true", "reason=found on GitHub")
	v3, _ := revoked["api_key"].(string)
	if revoked["version"] != 3.0 || revoked["state"] != "active" || v3 == "" {
		t.Fatalf("revoke answered version %v, state %v", revoked["version"], revoked["state"])
	}
	m.rejects("COMPROMISED", v2)
	m.accepts(v1) // what did not leak lives on
	m.accepts(v3)
	if creds := m.read("static-creds/acme"); creds["api_key"] != v3 {
		t.Errorf("static-creds answers version %v", creds["version"])
	}

}

func TestHistoryTellsItAll(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading", "overlap_period", "1h")
	m.key("acme", "trading")
	m.rotate("acme", "activation_delay", "1h", "reason", "quarterly")
	m.write("promote/acme", nil)
	m.write("extend/acme", fields("overlap_period", "2h", "reason", "slow clients"))
	m.write("rollback/acme", fields("reason", "clients fail"))
	m.write("retire/acme", fields("force", true))
	m.write("revoke/acme", fields("version", 1, "compromised", true, "rotate", true, "reason", "leaked"))
	m.must(http.MethodPatch, "keys/acme", fields("enabled", false))

	var got []string
	for _, e := range m.history("acme") {
		if e.Actor == "" || e.Time.IsZero() || time.Since(e.Time) > 10*time.Minute {
			t.Errorf("without who or when: %+v", e)
		}
		line := e.Type
		if e.Version > 0 {
			line += fmt.Sprint(" ", e.Version)
		}
		if e.Reason != "" {
			line += " (" + e.Reason + ")"
		}
		got = append(got, line)
	}
	want := []string{
		"key.created", "version.created 1", "version.activated 1",
		"version.created 2 (quarterly)",
		"version.retiring 1", "version.activated 2",
		"overlap.extended 1 (slow clients)",
		"key.rolled_back 1 (clients fail)", "version.retiring 2 (clients fail)", "version.activated 1 (clients fail)",
		"version.retired 2", "rollover.completed 2",
		"version.compromised 1 (leaked)", "version.created 3 (leaked)", "version.activated 3 (leaked)",
		"key.updated",
	}
	if !slices.Equal(got, want) {
		t.Errorf("history:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
