// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
)

// apiServer is a server that asks for an API key, and echoes what it is sent.
type apiServer struct {
	*httptest.Server
	refusals atomic.Int64
}

// startAPI starts a server that accepts the keys that check accepts. An error
// of check is a 503.
func startAPI(t testing.TB, check func(ctx context.Context, apiKey string) (accepted bool, err error)) *apiServer {
	t.Helper()
	s := &apiServer{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil {
			return
		}
		apiKey, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		switch accepted, err := check(r.Context(), apiKey); {
		case err != nil:
			t.Logf("a request could not be verified: %v", err)
			w.WriteHeader(http.StatusServiceUnavailable)
		case !accepted:
			s.refusals.Add(1)
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = w.Write(body)
	}))
	t.Cleanup(s.Close)
	return s
}

// byVerify returns a check for startAPI that asks verify of a mount.
func byVerify(m *mount) func(context.Context, string) (bool, error) {
	return func(_ context.Context, apiKey string) (bool, error) {
		v, err := m.tryVerify(apiKey, "source", "api")
		return v.Valid, err
	}
}

// load is an API client with some workers, on sdk/consumer.
type load struct {
	t      testing.TB
	source *consumer.Source
	client *http.Client
	url    string

	sent   atomic.Int64
	failed atomic.Int64
	stop   context.CancelFunc
	wg     sync.WaitGroup
}

// consume starts a consumer.Source and workers that each send one request after the
// other. The bodies can be sent again. The test fails if any request fails.
func consume(t testing.TB, server *apiServer, workers int, config consumer.Config) *load {
	t.Helper()
	source, err := consumer.New(config)
	must(t, err)
	base := &http.Transport{MaxIdleConnsPerHost: workers}
	transport, err := consumer.NewTransport(source, consumer.TransportConfig{Hosts: []string{server.URL}, Base: base})
	must(t, err)
	l := &load{t: t, source: source, client: &http.Client{Transport: transport, Timeout: time.Minute}, url: server.URL}
	t.Cleanup(base.CloseIdleConnections)
	runUntilEnd(t, source.Run)
	working, stop := context.WithCancel(context.Background()) //nolint:usetesting // the clean-up ends the workers, and then their source
	l.stop = stop
	for worker := range workers {
		l.wg.Go(func() {
			for n := 0; working.Err() == nil; n++ {
				l.request(fmt.Sprintf("worker %d, request %d", worker, n))
			}
		})
	}
	t.Cleanup(l.end)
	return l
}

func (l *load) request(text string) {
	resp, err := l.client.Post(l.url+"/orders", "text/plain", strings.NewReader(text))
	if err == nil {
		var body []byte
		body, err = io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err == nil && (resp.StatusCode != http.StatusOK || string(body) != text) {
			err = fmt.Errorf("status %d, %d bytes", resp.StatusCode, len(body))
		}
	}
	l.sent.Add(1)
	if err != nil && l.failed.Add(1) <= 10 {
		l.t.Errorf("%s: %v", text, err)
	}
}

// passes waits until some more requests have been answered.
func (l *load) passes(requests int64) {
	l.t.Helper()
	goal := l.sent.Load() + requests
	harness.Eventually(l.t, 2*time.Minute, 2*time.Millisecond, func() error {
		if now := l.sent.Load(); now < goal {
			return fmt.Errorf("%d requests are still to come", goal-now)
		}
		return nil
	})
}

// changesOverTo waits until requests are sent with a version.
func (l *load) changesOverTo(version int) {
	l.t.Helper()
	becomes(l.t, 30*time.Second, "the version in use", version, func() int { return l.source.Current().Version() })
}

// end stops the workers and waits for them.
func (l *load) end() {
	l.stop()
	l.wg.Wait()
}
