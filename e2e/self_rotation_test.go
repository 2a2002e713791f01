// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net/http"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestAThiefIsLockedOutByThePlaybook: a thief exchanges a stolen key at the public address of the
// gateway, and uses the new one first. Then somebody follows the playbook for leaked keys. Every key
// that the thief has is refused, and the customer has a new one.
func TestAThiefIsLockedOutByThePlaybook(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	addr := harness.FreeAddr(t)
	e := gatewayEdgeOn(t, m, func(config string) string {
		return config + "\nlistener \"handover\" {\n  address = \"" + addr + "\"\n  public_url = \"http://" + addr + "/\"\n}\n"
	})
	m.role("partner", "self_rotation", true)
	// Thieves and customers make their requests without a Vault token.
	public := &regionalGateway{edge: e, handover: addr}
	stolen := m.key("acme", "partner", "scopes", "orders:read")
	second, _ := public.post(http.StatusOK, "rotate-self", "api_key", stolen)["api_key"].(string)
	if second == "" || second == stolen {
		t.Fatal("rotate-self answers no new key")
	}
	e.becomes(http.StatusOK, second)
	becomes(t, time.Minute, "the current version", 2, func() int { // once the gateway has reported the use
		m.write("sweep", nil)
		return m.info("acme").CurrentVersion
	})
	e.becomes(http.StatusOK, stolen) // the customer's programs are not refused
	if public.post(http.StatusOK, "rotate-self", "api_key", stolen)["api_key"] != second {
		t.Error("the customer gets another key than the thief")
	}

	m.write("incidents/leak", fields("tokens", stolen, "mode", "replace", "reason", "found in public"))
	for _, apiKey := range []string{stolen, second} {
		e.becomes(http.StatusUnauthorized, apiKey)
		public.post(http.StatusBadRequest, "rotate-self", "api_key", apiKey)
	}
	code, _ := m.write("handover/acme", nil)["code"].(string)
	issued.add(code, aClaimCode)
	fresh, _ := public.post(http.StatusOK, "claim", "code", code)["api_key"].(string)
	e.becomes(http.StatusOK, fresh)
}
