// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

func TestTwentyVerifiersRefuseARevocationWithinThePoll(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading", "overlap_period", "1h")
	first := m.key("acme", "trading")
	f := m.startFleet(m.srv.Addr)
	f.accept(first)
	second := m.rotate("acme")
	f.accept(second) // a version that was made a moment ago
	f.accept(first)
	time.Sleep(2 * time.Second) // the verifiers fetch the changed key again meanwhile
	f.accept(first)

	results := make(chan []watched)
	go func() { results <- f.untilRefused(first, 30*time.Second) }()
	time.Sleep(300 * time.Millisecond)
	m.write("revoke/acme", fields("version", 1))
	revoked := time.Now()
	f.refusedWithin(<-results, record.CodeRevoked, revoked, revocationBound)
	f.accept(second)
	growsTo(t, 40*time.Second, "the count of uses", 2*fleetSize, func() int { return m.use("acme").version(2).UseCount })
}

func TestTwentyVerifiersRetireAVersionAtItsDeadline(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading", "overlap_period", "4s")
	old := m.key("acme", "trading")
	f := m.startFleet(m.srv.Addr)
	f.accept(old)
	current := m.rotate("acme")
	deadline := m.accepts(old).AcceptedUntil // in whole seconds, rounded down
	all := f.untilRefused(old, 30*time.Second)
	worst := time.Duration(0)
	for i, w := range all {
		if w.code != record.CodeRetired {
			t.Errorf("verifier %d: %+v", i, w)
			continue
		}
		if !w.accepted.Before(deadline.Add(time.Second)) {
			t.Errorf("verifier %d accepted a request that began %s after the deadline", i, w.accepted.Sub(deadline))
		}
		if w.refused.Before(deadline) {
			t.Errorf("verifier %d refused %s before the deadline", i, deadline.Sub(w.refused))
		}
		if w.unavailability > 0 {
			t.Errorf("verifier %d was unavailable %d times", i, w.unavailability)
		}
		worst = max(worst, w.refused.Sub(deadline))
	}
	t.Logf("refused up to %s after the deadline; the machine stalled for up to %s", worst, time.Duration(f.stalls.longest.Load()))
	if worst > time.Second+250*time.Millisecond+f.stalls.grace() {
		t.Errorf("a retired version was refused only %s after its deadline", worst)
	}
	f.accept(current)
}

func TestVerifierBridgesASealedAndAMissingVault(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	m := enable(t, srv, "apikeys")
	m.role("trading", "overlap_period", "1h")
	cached, other, third := m.key("acme", "trading"), m.key("other", "trading"), m.key("third", "trading")
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	v := m.startVerifier("edge", func(c *verifier.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	wants := func(verdict verifier.Verdict, apiKey string) {
		t.Helper()
		if r, err := v.Verify(t.Context(), apiKey, verifier.Check{}); r.Verdict != verdict {
			t.Errorf("%s %s %v, want %s", r.Verdict, r.Code, err, verdict)
		}
	}
	// recovers waits until the feed works, and the keys are cached in its current epoch.
	recovers := func(apiKeys ...string) {
		t.Helper()
		eventually(t, 60*time.Second, func() error {
			if h := v.Health(); !h.Ready || h.LastError != nil {
				return fmt.Errorf("the feed is not well: %w", h.LastError)
			}
			for _, apiKey := range apiKeys {
				r, err := v.Verify(t.Context(), apiKey, verifier.Check{})
				if r.Verdict == verifier.Refused {
					t.Errorf("a valid key was refused: %s", r.Code)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	recovers(cached)
	srv.Seal(t)
	wants(verifier.Accepted, cached)
	wants(verifier.Unavailable, other)
	becomes(t, 20*time.Second, "whether the loss of the feed is noticed", true, func() bool { return v.Health().LastError != nil })
	wants(verifier.Accepted, cached)
	srv.Unseal(t)
	recovers(other, cached)
	srv.Kill(t)
	wants(verifier.Accepted, cached)
	wants(verifier.Accepted, other)
	wants(verifier.Unavailable, third)
	srv.Start(t)
	srv.Unseal(t)
	recovers(cached)
	// The verifier's token is revoked, so it has to log in again.
	if err := srv.Client.Sys().RevokePrefix("auth/" + m.path + "-edge"); err != nil {
		t.Fatalf("revoke the verifier's tokens: %v", err)
	}
	recovers(third)
	m.write("revoke/acme", fields("all", true, "force", true))
	becomes(t, 10*time.Second, "the code of a revoked key", record.CodeRevoked, func() record.Code {
		r, _ := v.Verify(t.Context(), cached, verifier.Check{})
		return r.Code
	})
	if found := issued.FindIn([]byte(harness.ReadFile(t, log.Name()))); len(found) > 0 {
		t.Errorf("the log has %v in clear", found)
	}
}
