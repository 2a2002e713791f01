// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestNoRequestIsRefusedWhileRolesAreOperated has five customers send 20 requests a second each, which both
// Vault and a verifier check. The rotation of their role is paused, resumed and stopped, and they change their plan.
func TestNoRequestIsRefusedWhileRolesAreOperated(t *testing.T) {
	t.Parallel()
	const size, customers = 400, 5
	m := onRaft(t)
	m.role("basic", "scopes", "read")
	m.role("pro", "scopes", "read,trade")
	apiKeys := m.importMany("basic", size)
	edge := m.startFleet(m.srv.Addr).verifiers[0]
	ctx, stop := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stop()
	var sent atomic.Int64
	for i, apiKey := range apiKeys[:customers] {
		sending.Go(func() {
			for pace := time.Tick(time.Second / 20); ctx.Err() == nil; <-pace {
				v, err := m.tryVerify(apiKey, "scopes", "read")
				r, edgeErr := edge.Verify(t.Context(), apiKey, verifier.Check{Scopes: []string{"read"}})
				if !v.Valid || r.Verdict != verifier.Accepted {
					t.Errorf("customer %d is refused: %s, %v in Vault, %s, %v in the verifier", i, v.Code, err, r.Code, edgeErr)
				}
				sent.Add(1)
			}
		})
	}
	aSecond := func() {
		goal := sent.Load() + 20*customers
		growsTo(t, time.Minute, "the number of requests", goal, sent.Load)
	}
	// halt starts or resumes the rotation, and gives it an action once it has rotated more keys.
	rotated := 0.0
	halt := func(start map[string]any, action, state string) {
		m.write("roles/basic/rotate", start)
		harness.Eventually(t, time.Minute, time.Millisecond, func() error {
			if job := m.read("roles/basic/rotate"); job["rotated"] == rotated {
				return fmt.Errorf("the job is %v", job)
			}
			return nil
		})
		rotated, _ = m.write("roles/basic/rotate", fields("action", action))["rotated"].(float64)
		aSecond()
		if job := m.read("roles/basic/rotate"); job["state"] != state || job["rotated"] != rotated || rotated == size || float64(len(m.list("rollovers"))) != rotated {
			t.Fatalf("after %s at %v keys, the job is %v, and %d keys have a rollover", action, rotated, job, len(m.list("rollovers")))
		}
	}
	aSecond()
	halt(nil, "pause", "paused")
	m.refuses(http.StatusBadRequest, http.MethodPost, "keys/client-00000", fields("role", "pro"), "is paused")
	halt(fields("action", "resume"), "stop", "finished")

	for i, apiKey := range apiKeys[:customers] {
		name := fmt.Sprintf("client-%05d", i)
		next := m.rotate(name) // the key in use is in its overlap, whether the job has come to it or not
		m.must(http.MethodPatch, "keys/"+name, fields("role", "pro", "custom_metadata", fields("plan", "pro")))
		for _, apiKey := range []string{apiKey, next} {
			m.accepts(apiKey, "scopes", "trade")
			eventually(t, 30*time.Second, func() error {
				if r, _ := edge.Verify(t.Context(), apiKey, verifier.Check{Scopes: []string{"trade"}}); r.Verdict != verifier.Accepted {
					return fmt.Errorf("the verifier answers %s about the new plan of %s", r.Code, name)
				}
				return nil
			})
		}
	}
	aSecond()
	t.Logf("%d requests were sent, and %v of %d keys rotated", sent.Load(), rotated, size)
}
