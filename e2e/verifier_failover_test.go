// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// balance starts a load balancer for the nodes of a cluster, and returns its URL. If a
// node does not answer, it asks the next one.
func balance(t testing.TB, nodes []*harness.Server) string {
	t.Helper()
	next := atomic.Uint64{}
	client := &http.Client{Timeout: 2 * time.Second, Transport: nodes[0].Client.CloneConfig().HttpClient.Transport}
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		first := next.Add(1)
		for i := range uint64(len(nodes)) {
			node := nodes[(first+i)%uint64(len(nodes))]
			asked, err := http.NewRequestWithContext(r.Context(), r.Method, node.Addr+r.URL.RequestURI(), bytes.NewReader(body))
			if err != nil {
				break
			}
			asked.Header = r.Header.Clone()
			resp, err := client.Do(asked)
			if err != nil {
				continue
			}
			answer, err := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if err != nil || resp.StatusCode >= 500 {
				continue
			}
			w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
			w.WriteHeader(resp.StatusCode)
			_, _ = w.Write(answer)
			return
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(balancer.Close)
	return balancer.URL
}

// Verifiers use keys through a step-down and the death of a leader. No valid key may be
// refused, and no revoked key accepted for longer than the bound.
func TestTwentyVerifiersThroughFailovers(t *testing.T) {
	t.Parallel()
	cluster, m := ownCluster(t)
	m.role("trading", "overlap_period", "1h")
	var keys []string
	for i := range 5 {
		keys = append(keys, m.key(fmt.Sprintf("acme-%d", i), "trading"))
	}
	doomed, later := m.key("doomed", "trading"), m.key("later", "trading")
	f := m.startFleet(balance(t, cluster.Nodes))
	for _, apiKey := range append(append([]string{}, keys...), doomed, later) {
		f.accept(apiKey)
	}

	var requests, unavailable atomic.Int64
	stop := make(chan struct{})
	var load sync.WaitGroup
	for i, v := range f.verifiers {
		load.Go(func() {
			for n := i; ; n++ {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				requests.Add(1)
				r, _ := v.Verify(t.Context(), keys[n%len(keys)], verifier.Check{})
				switch r.Verdict {
				case verifier.Unavailable:
					unavailable.Add(1)
				case verifier.Accepted:
				case verifier.Refused, verifier.VerdictUnknown:
					t.Errorf("verifier %d: a valid key is %s %s", i, r.Verdict, r.Code)
				}
			}
		})
	}
	changeOver := func(end func(leader *harness.Server)) {
		old := m.srv
		end(old)
		eventually(t, 60*time.Second, func() error {
			if m.srv = cluster.Leader(t); m.srv == old {
				return errors.New("there is no new leader yet")
			}
			_, err := m.tryVerify(keys[0])
			return err
		})
		eventually(t, 60*time.Second, func() error {
			for _, v := range f.verifiers {
				if h := v.Health(); h.LastError != nil {
					return fmt.Errorf("a verifier has no feed: %w", h.LastError)
				}
			}
			return nil
		})
	}

	// The key is revoked just before the leader steps down. The feed of the next leader
	// has a new epoch, and never names this change.
	m.write("revoke/doomed", fields("all", true, "force", true))
	revoked := time.Now()
	changeOver(func(leader *harness.Server) {
		if err := leader.Client.Sys().StepDown(); err != nil {
			t.Fatalf("step down: %v", err)
		}
	})
	for i, w := range f.untilRefused(doomed, 30*time.Second) {
		if w.code != record.CodeRevoked || w.acceptances > 0 {
			t.Errorf("verifier %d, after the failover: %+v, revoked %s ago", i, w, time.Since(revoked))
		}
	}
	for _, apiKey := range keys {
		f.accept(apiKey)
	}
	changeOver(func(leader *harness.Server) { leader.Kill(t) })
	f.accept(later)
	m.write("revoke/later", fields("all", true, "force", true))
	revoked = time.Now() // by the third leader
	f.refusedWithin(f.untilRefused(later, 60*time.Second), record.CodeRevoked, revoked, revocationBound)
	close(stop)
	load.Wait()
	t.Logf("%d requests with valid keys, %d of them unavailable", requests.Load(), unavailable.Load())
	if requests.Load() < 1000 {
		t.Errorf("only %d requests: this proves little", requests.Load())
	}
}

// TestARevocationDuringAFailover revokes a key while its cluster has no leader, and
// repeats the request until a node answers that it is done. From then on no verifier
// may accept the key once the feed has answered a later poll, nor for longer than
// max_stale without an answer.
func TestARevocationDuringAFailover(t *testing.T) {
	t.Parallel()
	const maxStale = 30 * time.Second
	cluster, m := ownCluster(t)
	m.role("trading", "overlap_period", "1h")
	doomed, valid := m.key("doomed", "trading"), m.key("acme", "trading")
	f := m.startFleet(balance(t, cluster.Nodes), func(c *verifier.Config) { c.MaxStale = maxStale })
	f.accept(doomed)
	f.accept(valid)

	results := make(chan []watched)
	go func() { results <- f.untilRefused(doomed, 2*maxStale) }()
	old := m.srv
	old.Kill(t)
	killed := time.Now()
	var revoked time.Time
	tries := 0
	eventually(t, time.Minute, func() error {
		var failures []error
		for _, node := range cluster.Nodes {
			if node == old {
				continue
			}
			tries++
			a, err := m.at(node).send(http.MethodPost, m.path+"/revoke/doomed", fields("all", true, "force", true))
			switch {
			case err != nil:
				failures = append(failures, err)
			case a.ok():
				revoked = time.Now()
				return nil
			default:
				failures = append(failures, fmt.Errorf("status %d", a.status))
			}
		}
		return fmt.Errorf("no node revokes: %w", errors.Join(failures...))
	})
	all := <-results
	for i, w := range all {
		if w.knew.After(revoked) {
			t.Errorf("verifier %d accepted the key after the feed had answered a question from %s after its revocation", i, w.knew.Sub(revoked))
		}
		if w.stalest > maxStale {
			t.Errorf("verifier %d accepted the key %s after the last answer of the feed", i, w.stalest)
		}
	}
	t.Logf("revoked %s after the leader died, by try %d", revoked.Sub(killed), tries)
	// The node that revoked the key leads, and answers the feed. So the bound of a
	// healthy feed applies, plus the timeout of a request that was sent before the
	// failover was over.
	f.refusedWithin(all, record.CodeRevoked, revoked, requestTimeout+revocationBound)
	m.srv = cluster.Leader(t)
	eventually(t, time.Minute, func() error {
		for i, v := range f.verifiers {
			r, err := v.Verify(t.Context(), valid, verifier.Check{})
			if r.Verdict == verifier.Refused {
				t.Errorf("verifier %d: a valid key is refused: %s", i, r.Code)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// requestTimeout is the default timeout of a verifier's requests.
const requestTimeout = 2 * time.Second

func TestVerifierBridgesASealedVault(t *testing.T) {
	t.Parallel()
	srv := ownRaft(t)
	m := enable(t, srv, "apikeys")
	m.role("trading", "overlap_period", "1h")
	cached, other := m.key("acme", "trading"), m.key("other", "trading")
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
	m.write("revoke/acme", fields("all", true, "force", true))
	becomes(t, 10*time.Second, "the code of a revoked key", record.CodeRevoked, func() record.Code {
		r, _ := v.Verify(t.Context(), cached, verifier.Check{})
		return r.Code
	})
	if found := issued.FindIn([]byte(harness.ReadFile(t, log.Name()))); len(found) > 0 {
		t.Errorf("the log has %v in clear", found)
	}
}
