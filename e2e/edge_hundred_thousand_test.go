// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// startVerifier runs a verifier of the mount, with its policy, until the test
// ends.
func (m *mount) startVerifier(name string, change func(*verifier.Config)) *verifier.Verifier {
	m.t.Helper()
	app := newApp(m.t, m.srv, m.path+"-"+name, writePolicy(m.t, m, name, strings.ReplaceAll(policy(m.t, "verifier"), "apikeys/", m.path+"/")))
	config := verifier.Config{Vault: m.sdkClient(app.appRole()), Name: name, Source: name}
	change(&config)
	v, err := verifier.New(config)
	must(m.t, err)
	runUntilEnd(m.t, v.Run)
	m.t.Cleanup(func() { // before Run ends
		closing, done := context.WithTimeout(context.Background(), 10*time.Second)
		defer done()
		if err := v.Close(closing); err != nil {
			m.t.Logf("close the verifier: %v", err)
		}
	})
	return v
}

// byVerifier returns a check for startAPI that asks a verifier.
func byVerifier(v *verifier.Verifier) func(context.Context, string) (bool, error) {
	return func(ctx context.Context, apiKey string) (bool, error) {
		result, err := v.Verify(ctx, apiKey, verifier.Check{})
		return result.Verdict == verifier.Accepted, err
	}
}

// None of 100,000 requests may fail through 200 rotations, three in four of them
// without an overlap. The client uses sdk/consumer, and the server sdk/verifier. The
// verifier polls the feed often, so that nearly every rotation makes it refuse a
// request at first.
func TestEdgeHundredThousandRequestsThroughTwoHundredRotations(t *testing.T) {
	t.Parallel()
	const (
		requests  = 100_000
		rotations = 200
	)
	s := agentOn(onDev(t))
	s.role("hard", "overlap_period", 0, "max_accepted_versions", 16, "max_versions", 20)
	s.key("acme", "hard")
	v := s.startVerifier("gate", func(c *verifier.Config) {
		c.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
		c.PollInterval = 20 * time.Millisecond
	})
	server := startAPI(t, byVerifier(v))
	l := consume(t, server, 16, consumer.Config{
		Origin: consumer.Vault(s.sdkClient(s.app.appRole()), "acme"), Instance: "eu-1",
	})
	began := time.Now()
	for n := range rotations {
		l.passes(requests / (rotations + 1))
		if n%4 == 3 {
			s.rotate("acme", "overlap_period", "1s")
		} else {
			s.rotate("acme")
		}
	}
	l.passes(max(requests-l.sent.Load(), 1))
	l.changesOverTo(rotations + 1)
	l.end()
	t.Logf("%d requests through %d rotations in %s: %d refused at first, %d failed; verifier: %+v",
		l.sent.Load(), rotations, time.Since(began).Round(time.Second), server.refusals.Load(), l.failed.Load(), v.Stats())
	if l.sent.Load() < requests || l.failed.Load() > 0 {
		t.Errorf("%d of %d requests failed", l.failed.Load(), l.sent.Load())
	}
	if server.refusals.Load() < rotations/2 {
		t.Errorf("only %d requests were refused at first: this proves little", server.refusals.Load())
	}
}
