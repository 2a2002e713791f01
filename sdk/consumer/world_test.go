// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
)

// world is an engine with one key, and an API server that accepts it. It is the Origin, the
// Confirmer and the http.RoundTripper of the client. It does not use the network, so that
// tests can use the clock of synctest.
type world struct {
	t testing.TB

	mu       sync.Mutex
	version  int
	accepted map[string]bool
	next     time.Duration // the field Next of Fetched
	spread   time.Duration
	lag      time.Duration // how late the origin shows a new version
	untold   bool          // the origin does not name versions
	versions []activation

	fetchTakes   func() time.Duration // before and after the key is read
	requestTakes func() time.Duration // before and after the key is judged
	fetchErr     error

	fetches   int
	looks     []time.Time
	requests  int
	refusals  int
	bodies    []string
	confirmed []string
	confirm   error
	odd       string // paths with this prefix always answer 401
	open      int    // bodies of responses that were not closed
}

type activation struct {
	at      time.Time
	version int
}

func at(version int) string { return fmt.Sprintf("secret-of-version-%d", version) }

func newWorld(t testing.TB) *world {
	none := func() time.Duration { return 0 }
	w := &world{t: t, accepted: map[string]bool{}, next: time.Hour, fetchTakes: none, requestTakes: none}
	w.rotate(0)
	return w
}

// rotate makes a new version. The former one is accepted for the overlap, 0 for not at all.
func (w *world) rotate(overlap time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := at(w.version)
	w.version++
	w.accepted[at(w.version)] = true
	w.versions = append(w.versions, activation{time.Now(), w.version})
	if overlap == 0 {
		delete(w.accepted, old)
		return
	}
	time.AfterFunc(overlap, func() { w.see(func() { delete(w.accepted, old) }) })
}

func (w *world) revoke() { w.see(func() { clear(w.accepted) }) }

// fails makes each Fetch fail with err, or none if it is nil.
func (w *world) fails(err error) { w.see(func() { w.fetchErr = err }) }

func (w *world) String() string { return "world" }

// Fetch returns what the origin shows.
func (w *world) Fetch(ctx context.Context) (consumer.Fetched, error) {
	w.mu.Lock()
	w.fetches++
	w.looks = append(w.looks, time.Now())
	takes := w.fetchTakes
	w.mu.Unlock()
	if err := pass(ctx, takes()); err != nil {
		return consumer.Fetched{}, err
	}
	w.mu.Lock()
	version, err := 0, w.fetchErr
	for _, a := range w.versions {
		if !a.at.Add(w.lag).After(time.Now()) {
			version = a.version
		}
	}
	got, told := consumer.Fetched{Next: w.next, Spread: w.spread}, version
	if w.untold {
		told = 0
	}
	w.mu.Unlock()
	if err := pass(ctx, takes()); err != nil {
		return consumer.Fetched{}, err
	}
	if err != nil {
		return consumer.Fetched{}, err
	}
	got.Key, err = consumer.NewKey(at(version), told)
	return got, err
}

// Confirm records which instance uses which version.
func (w *world) Confirm(_ context.Context, version int, instance string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.confirmed = append(w.confirmed, fmt.Sprintf("%s:%d", instance, version))
	return w.confirm
}

// RoundTrip is the API server. It answers 401 to keys that are not accepted when the
// request arrives.
func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	w.mu.Lock()
	w.requests++
	takes := w.requestTakes
	w.mu.Unlock()
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
		_ = r.Body.Close()
	}
	if err := pass(r.Context(), takes()); err != nil {
		return nil, err
	}
	w.mu.Lock()
	ok := w.accepted[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
	if w.odd != "" && strings.HasPrefix(r.URL.Path, w.odd) {
		ok = false
	}
	status := http.StatusOK
	if !ok {
		status = http.StatusUnauthorized
		w.refusals++
	}
	w.bodies = append(w.bodies, string(body))
	w.open++
	w.mu.Unlock()
	if strings.Contains(r.URL.String(), "secret") {
		w.t.Errorf("a key in the URL: %s", r.URL)
	}
	if err := pass(r.Context(), takes()); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: &counted{Reader: strings.NewReader("answer"), w: w}, Request: r}, nil
}

type counted struct {
	io.Reader
	w    *world
	once sync.Once
}

func (c *counted) Close() error {
	c.once.Do(func() { c.w.see(func() { c.w.open-- }) })
	return nil
}

func pass(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// upTo returns a function that returns random durations below d.
func upTo(d time.Duration) func() time.Duration {
	return func() time.Duration { return rand.N(d) }
}

// see calls f with the lock of the world.
func (w *world) see(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) fetched() (n int) {
	w.see(func() { n = w.fetches })
	return n
}

// wantConfirmed checks the confirmations, once the client has nothing more to do.
func (w *world) wantConfirmed(want ...string) {
	w.t.Helper()
	synctest.Wait()
	equal(w.t, "confirmed %s", fmt.Sprint(w.confirmed), fmt.Sprint(want))
}

// settle lets time pass, and waits for what is due then.
func settle(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) source(change ...func(*consumer.Config)) *consumer.Source {
	w.t.Helper()
	c := consumer.Config{Origin: w, Instance: "eu", Logger: slog.New(slog.NewTextHandler(&noSecrets{w.t}, nil))}
	for _, f := range change {
		f(&c)
	}
	return newSource(w.t, c)
}

func newSource(t testing.TB, c consumer.Config) *consumer.Source {
	t.Helper()
	s, err := consumer.New(c)
	must(t, err)
	return s
}

func newKey(t testing.TB, secret string, version int) consumer.Key {
	t.Helper()
	key, err := consumer.NewKey(secret, version)
	must(t, err)
	return key
}

func logTo(log io.Writer) func(*consumer.Config) {
	return func(c *consumer.Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) }
}

// inWorld runs a test in a world of its own, with a source that does not run yet and a
// client that uses it. The clock moves on when all goroutines wait.
func inWorld(t *testing.T, f func(*testing.T, *world, *consumer.Source, *http.Client), change ...func(*consumer.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		s := w.source(change...)
		f(t, w, s, w.client(s))
	})
}

// run runs a source until the test ends.
func run(t testing.TB, s *consumer.Source) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v", err)
		}
	})
}

func (w *world) client(s *consumer.Source) *http.Client {
	w.t.Helper()
	return newClient(w.t, s, consumer.TransportConfig{Hosts: []string{"api.test"}, Base: w})
}

func newClient(t testing.TB, s *consumer.Source, c consumer.TransportConfig) *http.Client {
	t.Helper()
	transport, err := consumer.NewTransport(s, c)
	must(t, err)
	return &http.Client{Transport: transport}
}

// accepted sends a request that must be answered with 200.
func accepted(t testing.TB, api *http.Client) {
	t.Helper()
	equal(t, "status %d", post(t, api, "x"), http.StatusOK)
}

// refused sends a request that must be answered with 401, and returns how long that took.
func refused(t testing.TB, api *http.Client, path string) time.Duration {
	t.Helper()
	began := time.Now()
	equal(t, "status %d", postTo(t, api, path, "x"), http.StatusUnauthorized)
	return time.Since(began)
}

// post sends a request whose body can be sent again, and returns the status.
func post(t testing.TB, api *http.Client, body string) int {
	t.Helper()
	return postTo(t, api, "/orders", body)
}

func postTo(t testing.TB, api *http.Client, path, body string) int {
	t.Helper()
	resp, err := api.Post("https://api.test"+path, "text/plain", strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return 0
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	if resp.Request.Header.Get("Authorization") != "" {
		t.Error("the response's request holds the key")
	}
	return resp.StatusCode
}

// noSecrets is a log that fails the test if a key is written to it.
type noSecrets struct{ t testing.TB }

func (n *noSecrets) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("secret-of-version")) {
		n.t.Errorf("a key in the log: %s", p)
	}
	return len(p), nil
}

// sharedLog is the log of several sources, which may write to it at the same time.
type sharedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// equal checks a value. format describes it, with one verb.
func equal[T comparable](t testing.TB, format string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf(format+", want %v", got, want)
	}
}
