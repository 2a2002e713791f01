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

// TestAForgottenServerIsNamed: a customer has forty servers in networks of their own, behind nginx and a
// gateway. One of them keeps the old key after a rotation. `apikeys watch` names its network, in the sentence
// of the reminder to the customer. No server can name another network by an X-Forwarded-For of its own.
func TestAForgottenServerIsNamed(t *testing.T) {
	t.Parallel()
	const servers, forgotten = 40, 17
	m, vault := embedded(t)
	m.role("partner", "scopes", "orders:read", "overlap_period", "1h")
	old := m.key("acme", "partner")

	e := newEdge(t, m, vault)
	login := regexp.MustCompile(`(?s)auth "approle" \{.*?\}`).ReplaceAllLiteralString(e.fit(docsFile(t, "gateway.hcl")),
		fmt.Sprintf("auth \"token_file\" { path = %q }", e.file("token", m.token)))
	e.config = e.file("gateway.hcl", strings.Replace(login, "verifier {", "verifier {\n  report_interval = \"1s\"", 1))
	e.start()
	p := behindEdge(t, "nginx", e, func(file string) string { return file })

	clients := make([]*http.Client, servers)
	for i := range clients {
		clients[i] = clientFrom(t, fmt.Sprintf("127.0.%d.1", i+1))
	}
	use := func(server int, apiKey string) {
		t.Helper()
		p.client = clients[server]
		p.expect("a request", p.get("/v1/orders", withKey(apiKey, "X-Forwarded-For", "198.51.100.7")), http.StatusOK)
	}
	for i := range servers {
		use(i, old)
	}
	becomes(t, 20*time.Second, "the count of uses", servers, func() int { return m.info("acme").Versions[0].UseCount })
	fresh := m.rotate("acme")
	for i := range servers {
		if i != forgotten {
			use(i, fresh)
		}
	}

	const network = "127.0.18.0/24" // of the forgotten server
	var reminder string
	for line := range strings.Lines(harness.ReadFile(t, "..", "docs", "how-to", "give-keys-to-customers.md")) {
		if text, found := strings.CutPrefix(line, "> NETWORK "); found {
			reminder, _, _ = strings.Cut(network+" "+text, "TIME")
		}
	}
	// Times of networks have whole minutes, so this takes up to a minute.
	harness.Eventually(t, 90*time.Second, time.Second, func() error {
		use(forgotten, old)
		code, out := people(t, m, "", "watch", "-once", "acme")
		if code != 0 || reminder == "" || !strings.Contains(out, reminder) || strings.Count(out, "/24") != 1 {
			return fmt.Errorf("exit %d, want %q and no other network:\n%s", code, reminder, out)
		}
		return nil
	})
	if use := fmt.Sprint(m.read("usage/acme")); strings.Contains(use, "198.51.100.0/24") || !strings.Contains(use, network) {
		t.Errorf("the networks of the key are in %s", use)
	}
}
