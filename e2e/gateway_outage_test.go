// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

func (p *proxied) withoutVault() {
	known := p.m.key("known", "partner", "scopes", "orders:read")
	unknown := p.m.key("unknown", "partner", "scopes", "orders:read")
	p.expect("before", p.get("/v1/orders", withKey(known)), http.StatusOK)
	p.vault.setCut(true)
	for range 20 {
		p.expect("a known key without Vault", p.get("/v1/orders", withKey(known)), http.StatusOK)
	}
	got := p.get("/v1/orders", withKey(unknown))
	p.expect("an unknown key without Vault", got, http.StatusServiceUnavailable)
	if got.fields.Get("Retry-After") == "" {
		p.t.Errorf("unavailable without Retry-After: %v", got.fields)
	}
	p.vault.setCut(false)
	becomes(p.t, 40*time.Second, "the status when Vault is back", http.StatusOK, func() int { return p.get("/v1/orders", withKey(unknown)).status })

	p.hangs(known)
	// Without the gateway nobody passes.
	p.stop()
	time.Sleep(p.keeps)
	got = p.get("/v1/orders", withKey(known))
	if got.seen != nil || got.status != http.StatusServiceUnavailable && got.status != http.StatusBadGateway {
		p.t.Errorf("without the gateway: %d, seen by the upstream: %v", got.status, got.seen != nil)
	}
}

// hangs freezes the gateway with its connections open. The proxy must answer its
// clients with an error in time.
func (p *proxied) hangs(apiKey string) {
	thaw := p.gateway.Freeze(p.t)
	time.Sleep(p.keeps)
	got := p.get("/v1/orders", withKey(apiKey)) // in less than the client's 30 s
	thaw()
	if got.seen != nil || got.status < http.StatusBadGateway || got.status > http.StatusGatewayTimeout {
		p.t.Errorf("with a gateway that does not answer: %d, seen by the upstream: %v", got.status, got.seen != nil)
	}
	becomes(p.t, 20*time.Second, "the status when the gateway goes on", http.StatusOK, func() int { return p.get("/v1/orders", withKey(apiKey)).status })
}

// TestGatewayOnAVaultThatIsSlowAndAwayForLong slows Vault down, takes it away for
// longer than max_stale, and brings it back as another node. A valid key passes
// until max_stale is over, is answered 503 then, and is never refused.
func TestGatewayOnAVaultThatIsSlowAndAwayForLong(t *testing.T) {
	t.Parallel()
	const (
		maxStale = 6 * time.Second
		late     = 600 * time.Millisecond
	)
	cluster, m := ownCluster(t)
	e := gatewayEdgeOn(t, m, func(config string) string {
		return strings.Replace(config, "verifier {", "verifier {\n  max_stale = \""+maxStale.String()+"\"", 1)
	})
	key := func(name string) string { return m.key(name, "partner", "scopes", "orders:read") }
	known, other := key("known"), key("other")
	e.asks(http.StatusOK, known)
	// valid asks for orders with a valid key and returns the status. That may be 503,
	// but never a refusal.
	valid := func(what, apiKey string) int {
		t.Helper()
		status, fields, err := e.askFully(apiKey)
		switch {
		case err != nil:
			t.Fatalf("%s: %v", what, err)
		case status == http.StatusServiceUnavailable && fields.Get("Retry-After") == "":
			t.Errorf("%s: unavailable without Retry-After", what)
		case status != http.StatusOK && status != http.StatusServiceUnavailable:
			t.Errorf("%s: a valid key is answered %d", what, status)
		}
		return status
	}

	// Vault is slow: the feed and lookups of unknown keys take longer, but all answers are right.
	e.vault.slow(late)
	for began := time.Now(); time.Since(began) < maxStale+2*time.Second; time.Sleep(50 * time.Millisecond) {
		e.asks(http.StatusOK, known)
	}
	made := key("made-meanwhile")
	e.asks(http.StatusOK, made)
	e.asks(http.StatusUnauthorized, otherSecret(t, known))
	e.vault.slow(0)

	// Vault is away.
	old := m.srv
	e.vault.setCut(true)
	old.Kill(t)
	cut := time.Now()
	var lastPass, firstFail time.Time
	for firstFail.IsZero() || time.Since(firstFail) < 2*time.Second {
		asked := time.Now()
		switch valid("without Vault", known) {
		case http.StatusOK:
			lastPass = asked
			if !firstFail.IsZero() {
				t.Error("without Vault: a key passes again")
			}
		case http.StatusServiceUnavailable:
			if firstFail.IsZero() {
				firstFail = asked
			}
		}
		if got := valid("an unknown key without Vault", other); got != http.StatusServiceUnavailable {
			t.Errorf("an unknown key without Vault: %d", got)
		}
		if time.Since(cut) > 2*maxStale {
			t.Fatalf("a known key passes %s after Vault is gone; max_stale is %s", time.Since(cut), maxStale)
		}
		time.Sleep(20 * time.Millisecond)
	}
	t.Logf("without Vault the last request passed after %s, the first was unavailable after %s", lastPass.Sub(cut), firstFail.Sub(cut))
	if lastPass.Sub(cut) >= maxStale {
		t.Errorf("a request passed %s after Vault was gone, which is more than max_stale", lastPass.Sub(cut))
	}
	if firstFail.Sub(cut) < maxStale/2 {
		t.Errorf("a valid key was unavailable %s after Vault was gone", firstFail.Sub(cut))
	}
	if err := answers("http://"+e.admin+"/-/ready", http.StatusServiceUnavailable); err != nil {
		t.Error(err)
	}

	// Vault is back, as another node.
	m.srv = cluster.Leader(t)
	e.vault.leadTo(strings.TrimPrefix(m.srv.Addr, "http://"))
	e.vault.setCut(false)
	eventually(t, time.Minute, func() error {
		for _, apiKey := range []string{known, other, made} {
			if got := valid("Vault is back", apiKey); got != http.StatusOK {
				return fmt.Errorf("Vault is back, and a valid key is answered %d", got)
			}
		}
		return answers("http://"+e.admin+"/-/ready", http.StatusOK)
	})
	m.write("revoke/other", fields("version", 1, "force", true))
	e.becomes(http.StatusUnauthorized, other)
	e.asks(http.StatusOK, known)
}

// otherSecret returns a key with the same id as apiKey and another secret, which was
// never given out.
func otherSecret(t testing.TB, apiKey string) string {
	t.Helper()
	parsed, err := token.Parse(apiKey)
	if err != nil {
		t.Fatal("the key cannot be parsed")
	}
	other, err := token.New(rand.Reader, token.Format{Prefix: parsed.Prefix}, parsed.KeyID)
	must(t, err)
	return other
}
