// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestTwoGatewaysWithOneNameAreTwo has two gateways on one host, neither with a name. One that has
// lost Vault still accepts a leaked key, and the incident waits for it. One that was stopped is not
// waited for.
func TestTwoGatewaysWithOneNameAreTwo(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	// One with a cache_file could start again without Vault, and is waited for.
	noFile := func(config string) string {
		return regexp.MustCompile(`(?m)^  cache_file .*\n`).ReplaceAllString(config, "")
	}
	one, other := gatewayEdgeOn(t, m, noFile), gatewayEdgeOn(t, m, noFile)
	first, second := m.key("first", "partner", "scopes", "orders:read"), m.key("second", "partner", "scopes", "orders:read")
	one.asks(http.StatusOK, first)
	other.asks(http.StatusOK, first)
	if names := m.list("verifiers"); len(names) != 2 || !strings.Contains(names[0], "~") {
		t.Errorf("the verifiers are %v", names)
	}

	other.vault.setCut(true)
	m.write("incidents/cut-off", fields("tokens", first, "mode", "replace", "reason", "found"))
	one.becomes(http.StatusUnauthorized, first)
	time.Sleep(3 * time.Second) // the other one would have followed by now
	other.asks(http.StatusOK, first)
	if got := m.item("cut-off", "edge"); !strings.HasPrefix(got, "waiting: 1 of 2 verifiers") {
		t.Errorf("while a gateway accepts the leaked key, the incident says %s", got)
	}

	other.vault.setCut(false)
	other.becomes(http.StatusUnauthorized, first)
	m.passed(20*time.Second, "cut-off", "edge")
	other.stop()
	m.write("incidents/stopped", fields("tokens", second, "mode", "replace", "reason", "found"))
	m.passed(10*time.Second, "stopped", "edge")
	if got := m.item("stopped", "edge"); !strings.HasPrefix(got, "passed: the only verifier") {
		t.Errorf("after a gateway was stopped, the incident says %s", got)
	}
}

// TestADeadSecretIDLocksNoGatewayOut has two gateways with one AppRole. The secret id of one of them was
// destroyed. The other one goes on, also after a restart.
func TestADeadSecretIDLocksNoGatewayOut(t *testing.T) {
	t.Parallel()
	good := gatewayEdge(t)
	apiKey := good.m.key("acme", "partner", "scopes", "orders:read")
	good.asks(http.StatusOK, apiKey)

	role := "auth/approle/role/gateway-" + good.m.path
	dead := good.m.admin(role + "/secret-id")["secret_id"]
	good.m.admin(role+"/secret-id/destroy", "secret_id", dead)
	bad := newEdge(t, good.m, good.vault)
	bad.file("role-id", harness.ReadFile(t, good.dir, "role-id"))
	secretID := bad.file("secret-id", fmt.Sprint(dead))
	bad.gateway = bad.launch(bad.file("gateway.hcl", bad.fit(docsFile(t, "gateway.hcl"))), bad.admin+"/-/healthy")
	time.Sleep(15 * time.Second) // Vault locks the role after 5 failures, which took less
	if log := bad.gateway.Log(); strings.Count(log, "login refused") != 1 || !strings.Contains(log, "not tried again until "+secretID+" has changed") {
		t.Errorf("the log of the gateway with the dead secret id:\n%s", log)
	}

	good.stop()
	good.start() // it waits until the gateway is ready
	good.asks(http.StatusOK, apiKey)

	bad.file("secret-id", harness.ReadFile(t, good.dir, "secret-id"))
	eventually(t, 10*time.Second, func() error { return answers("http://"+bad.admin+"/-/ready", http.StatusOK) })
}
