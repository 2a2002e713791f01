// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

var start = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// foldersOf returns the folders in which a Deliverer keeps what it stores.
func foldersOf(storage logical.Storage) (hooks, outboxes store.Folder) {
	return store.NewFolder(storage, "webhook/"), store.NewFolder(storage, "outbox/")
}

// rig is a Deliverer with all that it needs.
type rig struct {
	*Deliverer
	t       *testing.T
	clock   *clock.Manual
	memory  *storetest.Memory
	faulty  *storetest.Faulty
	redeem  *claim.Codes
	logged  *lockedBuffer
	options Options
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// newRig returns a running Deliverer on an empty storage.
func newRig(t *testing.T, change ...func(*Options)) *rig {
	t.Helper()
	r := rigOn(t, storetest.NewMemory(), clock.NewManual(start), change...)
	r.Start()
	return r
}

// rigOn returns a Deliverer, not yet running, on what memory holds, as a new
// process would make it.
func rigOn(t *testing.T, memory *storetest.Memory, c *clock.Manual, change ...func(*Options)) *rig {
	t.Helper()
	r := &rig{t: t, clock: c, memory: memory, faulty: storetest.NewFaulty(memory), logged: &lockedBuffer{}}
	r.redeem = claim.New(store.NewFolder(r.faulty, "claim/"), store.NewFolder(r.faulty, "claimend/"), c, rand.Reader)
	hooks, outboxes := foldersOf(r.faulty)
	r.options = Options{
		Hooks: hooks, Outboxes: outboxes, Claims: r.redeem, Clock: c, Rand: rand.Reader,
		Logger: hclog.New(&hclog.LoggerOptions{Output: r.logged, Level: hclog.Trace}),
	}
	for _, f := range change {
		f(&r.options)
	}
	r.Deliverer = New(r.options)
	t.Cleanup(r.halt)
	return r
}

// recovered returns a running Deliverer that has read what memory holds.
func recovered(t *testing.T, memory *storetest.Memory, c *clock.Manual) *rig {
	t.Helper()
	r := rigOn(t, memory, c)
	r.Start()
	must(t, r.Recover(t.Context()))
	return r
}

// withHook returns a running Deliverer with the webhook "ops", and its receiver.
func withHook(t *testing.T, answer func(int, request, http.ResponseWriter, *http.Request), change ...func(*Hook)) (*rig, *receiver) {
	r := newRig(t)
	rc := newReceiver(t, r.clock, answer)
	r.hook("ops", rc.URL, change...)
	return r, rc
}

// withHookThatIsDown is withHook with a receiver that fails until up is set.
func withHookThatIsDown(t *testing.T, change ...func(*Hook)) (r *rig, rc *receiver, up *atomic.Bool) {
	up = &atomic.Bool{}
	r, rc = withHook(t, func(_ int, _ request, w http.ResponseWriter, _ *http.Request) {
		if !up.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	}, change...)
	return r, rc, up
}

// count counts the operations of storage from now on.
func (r *rig) count() *storetest.Counting {
	counting := storetest.NewCounting(r.memory)
	r.hooks, r.outboxes = foldersOf(counting)
	return counting
}

func aSecret(t *testing.T) string {
	secret, err := NewSecret(rand.Reader)
	must(t, err)
	return secret
}

// halt stops the Deliverer, and waits for everything that it has started.
func (r *rig) halt() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.running.Wait()
	r.sender.close()
}

func (r *rig) hook(name, url string, change ...func(*Hook)) *Hook {
	r.t.Helper()
	secret := aSecret(r.t)
	h, err := r.Update(r.t.Context(), name, func(h *Hook) error {
		h.URL, h.AllowPrivate = url, true
		h.SetSecret(secret, r.clock.Now(), 0)
		for _, f := range change {
			f(h)
		}
		return nil
	})
	must(r.t, err)
	return h
}

// update changes the webhook "ops".
func (r *rig) update(change func(*Hook)) {
	r.t.Helper()
	_, err := r.Update(r.t.Context(), "ops", func(h *Hook) error {
		change(h)
		return nil
	})
	must(r.t, err)
}

func (r *rig) enqueue(events ...Event) {
	r.t.Helper()
	must(r.t, r.Enqueue(r.t.Context(), events...))
}

func (r *rig) status(name string) Status {
	r.t.Helper()
	s, err := r.Status(r.t.Context(), name)
	must(r.t, err)
	return s
}

// quiet waits until nothing is being sent and nothing can be. It returns how long it takes
// until something can be sent, or a negative value if nothing is waiting.
func (q *queue) quiet() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		s, wait := q.peek(q.clock.Elapsed())
		if s == nil && q.sending == 0 {
			return wait
		}
		if s != nil {
			// The clock may have moved between its reading and the start of the timer,
			// which is then late.
			q.wakeUp()
		}
		q.changed.Wait()
	}
}

// quiet waits for all queues, and returns the shortest time until something can be sent.
func (r *rig) quiet() time.Duration {
	next := time.Duration(-1)
	for _, q := range r.all() {
		if wait := q.quiet(); wait >= 0 && (next < 0 || wait < next) {
			next = wait
		}
	}
	return next
}

// pass lets time pass until nothing is waiting, or until most is over.
func (r *rig) pass(most time.Duration) {
	r.t.Helper()
	for end := r.clock.Elapsed() + most; ; {
		wait := r.quiet()
		if wait < 0 || r.clock.Elapsed()+wait > end {
			return
		}
		r.clock.Advance(wait)
	}
}

func event(key string, seq uint64) Event {
	return Event{
		Stream: key, Seq: seq, Type: "version.activated", Time: start, KeyID: key, KeyName: "name-of-" + key, Role: "billing",
		Metadata: map[string]string{"team": "payments"}, Data: map[string]any{"version": seq},
	}
}

// timeless returns the id of a message without the time of an event that has happened at start.
func timeless(id string) string {
	stream, digits, _ := strings.Cut(id, "_")
	if n, err := strconv.ParseInt(digits, 10, 64); err == nil && n > start.UnixMicro() {
		return fmt.Sprint(stream, "_", n-start.UnixMicro())
	}
	return id
}

// request is what a receiver got. Its id is timeless.
type request struct {
	id, timestamp, signature, contentType string
	header                                http.Header
	body                                  []byte
	at                                    time.Time
	message                               struct {
		Type      string
		Timestamp time.Time
		Data      map[string]any
	}
}

func (q request) verify(secret string) error {
	w, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		return err
	}
	// The library compares the timestamp with the real clock, not with that of the test.
	return w.VerifyIgnoringTimestamp(q.body, q.header)
}

// receiver is a server that records its requests. answer may be nil.
type receiver struct {
	*httptest.Server
	clock  *clock.Manual
	answer func(n int, q request, w http.ResponseWriter, r *http.Request)

	mu   sync.Mutex
	got  []request
	open map[string]int
	over string
}

func newReceiver(t *testing.T, c *clock.Manual, answer func(int, request, http.ResponseWriter, *http.Request)) *receiver {
	t.Helper()
	rc := newHandler(c, answer)
	rc.Server = httptest.NewServer(rc)
	t.Cleanup(rc.Close)
	return rc
}

// away returns the URL of a receiver that hangs up on everybody.
func away(t testing.TB) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(server.Close)
	return server.URL + "/"
}

func newHandler(c *clock.Manual, answer func(int, request, http.ResponseWriter, *http.Request)) *receiver {
	return &receiver{clock: c, answer: answer, open: map[string]int{}}
}

func (rc *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	q := request{
		id: timeless(r.Header.Get("webhook-id")), timestamp: r.Header.Get("webhook-timestamp"), signature: r.Header.Get("webhook-signature"),
		contentType: r.Header.Get("Content-Type"), header: r.Header.Clone(), body: body, at: rc.clock.Now(),
	}
	if err := json.Unmarshal(body, &q.message); err != nil {
		q.message.Type = "not JSON: " + err.Error()
	}
	key, _, _ := strings.Cut(q.id, "_")
	rc.mu.Lock()
	rc.got = append(rc.got, q)
	n := len(rc.got)
	if rc.open[key]++; rc.open[key] > 1 {
		rc.over = key
	}
	rc.mu.Unlock()
	defer func() {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		rc.open[key]--
	}()
	if rc.answer != nil {
		rc.answer(n, q, w, r)
	}
}

func (rc *receiver) requests() []request {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return append([]request(nil), rc.got...)
}

func (rc *receiver) ids() (ids []string) {
	for _, q := range rc.requests() {
		ids = append(ids, q.id)
	}
	return ids
}

// firsts returns the ids of the events in the order in which each arrived first.
func (rc *receiver) firsts() []string {
	var ids []string
	for _, id := range rc.ids() {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// checkInOrder returns an error unless ids has each of the events 1 to count of each key
// exactly once, and those of a key in order.
func checkInOrder(ids, keys []string, count int) error {
	next := map[string]int{}
	for _, id := range ids {
		key, seq, _ := strings.Cut(id, "_")
		n, err := strconv.Atoi(seq)
		if err != nil {
			return fmt.Errorf("id %q", id)
		}
		if n != next[key]+1 {
			return fmt.Errorf("key %s: event %d came after %d", key, n, next[key])
		}
		next[key] = n
	}
	for _, key := range keys {
		if next[key] != count {
			return fmt.Errorf("key %s: %d of %d events came", key, next[key], count)
		}
	}
	if len(next) != len(keys) {
		return errors.New("events of other keys came")
	}
	return nil
}

func wantNoOutbox(t *testing.T, memory *storetest.Memory) {
	t.Helper()
	if left := memory.Paths("outbox/"); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

func status(code int) func(int, request, http.ResponseWriter, *http.Request) {
	return func(_ int, _ request, w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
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
