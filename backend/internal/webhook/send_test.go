// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

func (r *rig) try(name string) Attempt {
	r.t.Helper()
	a, err := r.Test(r.t.Context(), name)
	must(r.t, err)
	return a
}

func TestMessagesFollowTheSpecification(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	rc := newReceiver(t, r.clock, nil)
	h := r.hook("ops", rc.URL+"/in?a=b")
	first := h.Secrets[0].Value
	second := aSecret(t)
	r.update(func(h *Hook) { h.SetSecret(second, r.clock.Now(), time.Hour) })
	r.enqueue(event("k1", 1))
	r.quiet()
	r.clock.Advance(time.Hour)
	r.enqueue(event("k1", 2))
	r.quiet()
	got := rc.requests()
	if len(got) != 2 {
		t.Fatalf("%d requests", len(got))
	}
	q := got[0]
	if q.id != "k1_1" || q.contentType != "application/json" || q.timestamp != strconv.FormatInt(start.Unix(), 10) {
		t.Errorf("headers: %q, %q, %q", q.id, q.contentType, q.timestamp)
	}
	if q.message.Type != "version.activated" || !q.message.Timestamp.Equal(start) || !strings.HasPrefix(string(q.body), `{"type":"version.activated","timestamp":"2026-03-01T12:00:00Z","data":{`) {
		t.Errorf("body: %s", q.body)
	}
	if d := q.message.Data; d["key_id"] != "k1" || d["name"] != "name-of-k1" || d["role"] != "billing" || d["version"] != 1.0 {
		t.Errorf("data: %v", d)
	}
	if len(strings.Fields(q.signature)) != 2 || q.verify(first) != nil || q.verify(second) != nil {
		t.Errorf("inside the overlap: %v, %v, %q", q.verify(first), q.verify(second), q.signature)
	}
	if later := got[1]; later.verify(first) == nil || later.verify(second) != nil {
		t.Errorf("after the overlap: %v, %v", later.verify(first), later.verify(second))
	}
	q.body = append(q.body, ' ')
	if q.verify(first) == nil {
		t.Error("a changed body is accepted")
	}
	log := r.status("ops").Log
	if len(log) != 2 || timeless(log[0].EventID) != "k1_2" || log[0].Status != 200 || log[0].Number != 1 || !log[0].Delivered() || log[1].EventType != "version.activated" {
		t.Errorf("log: %+v", log)
	}
}

func TestATestIsSentAtOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	rc := newReceiver(t, r.clock, nil)
	h := r.hook("ops", rc.URL, func(h *Hook) { h.Enabled = false })
	r.clock.Advance(700 * time.Millisecond)
	if a := r.try("ops"); !a.Delivered() || a.Status != 200 || a.EventType != "webhook.test" {
		t.Errorf("%+v", a)
	}
	if q := rc.requests()[0]; q.verify(h.Secrets[0].Value) != nil || q.message.Type != "webhook.test" || q.message.Data["webhook"] != "ops" || strings.Contains(q.id, ".") || !q.message.Timestamp.Equal(start) {
		t.Errorf("%s %s", q.id, q.body)
	}
	if log := r.status("ops").Log; len(log) != 1 || log[0].Number != 0 {
		t.Errorf("log: %+v", log)
	}
	if _, err := r.Test(t.Context(), "none"); !errors.Is(err, ErrNoHook) {
		t.Errorf("no hook: %v", err)
	}
}

// TestADeliveredTestSendsWhatWaits checks that waiting events are sent at once when the
// test message was delivered, but not when it has failed.
func TestADeliveredTestSendsWhatWaits(t *testing.T) {
	t.Parallel()
	r, rc, up := withHookThatIsDown(t)
	r.enqueue(event("k1", 1), event("k2", 1))
	r.pass(time.Minute) // two attempts each; the next ones are minutes away
	for _, isUp := range []bool{false, true} {
		up.Store(isUp)
		before := len(rc.requests())
		r.try("ops")
		r.quiet()
		if s := r.status("ops"); (s.Pending == 0) != isUp || s.Hook.FailingSince.IsZero() != isUp {
			t.Errorf("up: %t, %d events wait, failing since %s, %d requests", isUp, s.Pending, s.Hook.FailingSince, len(rc.requests())-before)
		}
	}
}

// TestADeliveredTestEndsAFailure checks that a delivered test message also ends a failure
// if no event is left to send.
func TestADeliveredTestEndsAFailure(t *testing.T) {
	t.Parallel()
	r, _, up := withHookThatIsDown(t)
	r.enqueue(event("k1", 1))
	r.pass(4 * 24 * time.Hour)
	if s := r.status("ops"); s.Pending != 0 || s.Hook.FailingSince.IsZero() {
		t.Fatalf("%d events wait, failing since %s", s.Pending, s.Hook.FailingSince)
	}
	up.Store(true)
	r.try("ops")
	if s := r.status("ops"); !s.Hook.FailingSince.IsZero() || s.Hook.Failed != 1 {
		t.Errorf("%+v", s.Hook)
	}
}

// TestAnswers checks how each answer of a receiver counts.
func TestAnswers(t *testing.T) {
	t.Parallel()
	raw := func(text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				panic(err)
			}
			_, _ = conn.Write([]byte(text))
			_ = conn.Close()
		}
	}
	var redirected atomic.Int32
	inside := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { redirected.Add(1) }))
	t.Cleanup(inside.Close)
	var endless atomic.Int64
	chunk := []byte(long(4096))
	for name, test := range map[string]struct {
		answer  http.HandlerFunc
		failure string
		status  int
	}{
		"200": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(200) }, "", 200},
		"204": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) }, "", 204},
		"299": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(299) }, "", 299},
		"304": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(304) }, FailureRedirect, 304},
		"400": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(400) }, FailureStatus, 400},
		"500": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }, FailureStatus, 500},
		"600": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(600) }, FailureStatus, 600},
		"a redirect": {func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, inside.URL, http.StatusTemporaryRedirect)
		}, FailureRedirect, 307},
		"a redirect that asks for GET": {func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, inside.URL, http.StatusSeeOther) }, FailureRedirect, 303},
		"an endless body": {func(w http.ResponseWriter, _ *http.Request) {
			for {
				n, err := w.Write(chunk)
				if endless.Add(int64(n)); err != nil {
					return
				}
			}
		}, "", 200},
		"1 GB announced":           {raw("HTTP/1.1 200 OK\r\nContent-Length: 1073741824\r\n\r\nx"), "", 200},
		"a giant header":           {func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X", long(1<<20)) }, "header_too_large", 0},
		"many headers":             {raw("HTTP/1.1 200 OK\r\n" + strings.Repeat("A: b\r\n", 10000) + "\r\n"), "header_too_large", 0},
		"many interim answers":     {raw(strings.Repeat("HTTP/1.1 103 Early Hints\r\nA: b\r\n\r\n", 5000) + "HTTP/1.1 200 OK\r\n\r\n"), "header_too_large", 0},
		"the end after the header": {raw("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhalf"), "", 200},
		"the end in the header":    {raw("HTTP/1.1 200 OK\r\nContent-Le"), "bad_answer", 0},
		"the end":                  {raw(""), "connection_lost", 0},
		"something else":           {raw("SSH-2.0-OpenSSH_9.2\r\n"), "bad_answer", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, rc := withHook(t, func(_ int, _ request, w http.ResponseWriter, q *http.Request) { test.answer(w, q) })
			a := r.try("ops")
			if a.Failure != test.failure || a.Status != test.status {
				t.Errorf("%q, status %d", a.Failure, a.Status)
			}
			equal(t, "%d requests", len(rc.requests()), 1)
		})
	}
	t.Cleanup(func() {
		if redirected.Load() != 0 {
			t.Error("a redirect was followed")
		}
		if n := endless.Load(); n > 64<<20 {
			t.Errorf("%d bytes of an endless body were taken", n)
		}
	})
}

func TestNoConnection(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	address := listener.Addr().String()
	must(t, listener.Close())
	r.hook("ops", "http://"+address)
	equal(t, "the failure is %q", r.try("ops").Failure, FailureConnect)
}

// TestASlowReceiverTimesOut checks that an attempt takes 15 seconds at most if the receiver
// does not answer, or never ends its header.
func TestASlowReceiverTimesOut(t *testing.T) {
	t.Parallel()
	for _, begin := range []string{"", "HTTP/1.1 200 OK\r\nX: "} {
		log := held(t, func(w http.ResponseWriter, q *http.Request, there func()) {
			if begin != "" {
				conn, _, err := http.NewResponseController(w).Hijack()
				if err != nil {
					panic(err)
				}
				defer func() { _ = conn.Close() }()
				_, _ = conn.Write([]byte(begin))
				there()
				_, _ = conn.Read(make([]byte, 1)) // until the client gives up
				return
			}
			there()
			<-q.Context().Done()
		})
		if len(log) != 1 || log[0].Failure != FailureTimeout || log[0].Duration != attemptTimeout {
			t.Errorf("after %q: %+v", begin, log)
		}
	}
}

// TestAnAnswerThatNeverEndsHoldsNothingUp checks that an endless answer takes no longer
// than any attempt. Whether the header has arrived by then, so that the event counts as
// delivered, depends on the network.
func TestAnAnswerThatNeverEndsHoldsNothingUp(t *testing.T) {
	t.Parallel()
	log := held(t, func(w http.ResponseWriter, q *http.Request, there func()) {
		_, _ = w.Write([]byte("a little"))
		_ = http.NewResponseController(w).Flush()
		there()
		<-q.Context().Done()
	})
	if len(log) != 1 || log[0].Duration != attemptTimeout || !log[0].Delivered() && log[0].Failure != FailureTimeout {
		t.Errorf("%+v", log)
	}
}

// held returns the log of a delivery to a receiver that does not end its answer. All the
// time of the attempt passes once answer has called there.
func held(t *testing.T, answer func(w http.ResponseWriter, q *http.Request, there func())) []Attempt {
	t.Helper()
	there := make(chan struct{})
	r, _ := withHook(t, func(_ int, _ request, w http.ResponseWriter, q *http.Request) {
		answer(w, q, func() { close(there) })
	})
	r.enqueue(event("k1", 1))
	<-there
	r.clock.Advance(attemptTimeout)
	r.quiet()
	return r.status("ops").Log
}

func TestNothingSecretIsLogged(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.Resolver = &names{} })
	rc := newReceiver(t, r.clock, flaky(0.7))
	h := r.hook("ops", rc.URL+"/in?token=t0ps3cret", func(h *Hook) { h.Deliver = DeliverClaim })
	lost := r.hook("lost", "http://no-such-host.invalid:1/t0ps3cret", func(h *Hook) { h.Deliver = DeliverClaim })
	for i := range 10 {
		e := event(fmt.Sprintf("k%d", i), 1)
		e.Claim = &claim.Offer{Version: 1}
		r.enqueue(e)
	}
	r.pass(400 * time.Hour)
	for at := 1; at < 12; at++ {
		r.faulty.Inject(storetest.Fault{At: at, Rest: true})
		e := event("x", uint64(at))
		e.Claim = &claim.Offer{Version: 1}
		if err := r.Enqueue(t.Context(), e); err != nil && strings.Contains(err.Error(), "t0ps3cret") {
			t.Error(err)
		}
		r.pass(time.Hour)
	}
	r.faulty.Heal()
	r.halt()
	text := r.logged.String()
	if text == "" {
		t.Error("nothing is logged at all")
	}
	for _, secret := range []string{"t0ps3cret", rc.Listener.Addr().String(), "no-such-host", h.Secrets[0].Value[6:], lost.Secrets[0].Value[6:], "claim_", "name-of-"} {
		if i := strings.Index(text, secret); i >= 0 {
			t.Errorf("the log holds %q: %s", secret, text[max(0, i-100):i+len(secret)])
		}
	}
	for _, s := range r.Statuses() {
		raw, err := json.Marshal(r.status(s.Name).Log)
		if err != nil || strings.Contains(string(raw), "t0ps3cret") || strings.Contains(string(raw), "127.0.0.1") {
			t.Errorf("%s, %v", raw, err)
		}
	}
}

// TestAnEventNumberThatIsUsedAgainGetsAnotherID is what happens after a snapshot was restored. Claim codes are made from the id.
func TestAnEventNumberThatIsUsedAgainGetsAnotherID(t *testing.T) {
	t.Parallel()
	first, again := event("k1", 7), event("k1", 7)
	again.Time = start.Add(time.Millisecond)
	if a, b := newEntry(&first).ID, newEntry(&again).ID; a >= b || len(a) != len(b) {
		t.Errorf("%s does not come after %s", b, a)
	}
}
