// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"crypto/sha256"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// share returns a number in [0, 1) that only depends on its arguments.
func share(of ...any) float64 {
	sum := sha256.Sum256(fmt.Append(nil, of...))
	return float64(sum[0]) / 256
}

// flaky refuses this share of all requests, in every way that there is.
func flaky(part float64) func(int, request, http.ResponseWriter, *http.Request) {
	return func(n int, q request, w http.ResponseWriter, r *http.Request) {
		if share(q.id, n) >= part {
			return
		}
		// A receiver that fails may still have taken the event.
		switch n % 4 {
		case 0:
			w.WriteHeader(http.StatusInternalServerError)
		case 1:
			w.Header().Set("Retry-After", "7")
			w.WriteHeader(http.StatusServiceUnavailable)
		case 2:
			http.Redirect(w, r, "/", http.StatusFound) // to itself, so that a client that follows the redirect is noticed
		default:
			panic(http.ErrAbortHandler)
		}
	}
}

func keysAndEvents(keys, count int) ([]string, []Event) {
	var names []string
	var events []Event
	for i := range keys {
		names = append(names, fmt.Sprintf("k%d", i))
	}
	for seq := range count {
		for _, key := range names {
			events = append(events, event(key, uint64(seq)+1))
		}
	}
	return names, events
}

func TestKeysDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	r, rc := withHook(t, func(_ int, q request, _ http.ResponseWriter, _ *http.Request) {
		if strings.HasPrefix(q.id, "slow_") {
			<-release
		}
	})
	r.enqueue(event("slow", 1), event("slow", 2))
	q := r.queue("ops")
	for i := range 20 {
		r.enqueue(event(fmt.Sprintf("k%d", i), 1))
	}
	q.mu.Lock()
	for q.delivered < 20 {
		q.changed.Wait()
	}
	q.mu.Unlock()
	if ids := rc.firsts(); slices.Contains(ids, "slow_2") {
		t.Error("the second event of the slow key overtook the first")
	}
	close(release)
	r.quiet()
	if ids := rc.firsts(); len(ids) != 22 || slices.Index(ids, "slow_1") > slices.Index(ids, "slow_2") {
		t.Errorf("%v", ids)
	}
}

// TestParallelIsBounded checks how many events are sent to a receiver at the same time.
func TestParallelIsBounded(t *testing.T) {
	t.Parallel()
	var open, most atomic.Int32
	r, rc := withHook(t, func(int, request, http.ResponseWriter, *http.Request) {
		n := open.Add(1)
		for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
		}
		open.Add(-1)
	})
	_, events := keysAndEvents(200, 1)
	r.enqueue(events...)
	r.quiet()
	if most.Load() > defaultParallel || len(rc.firsts()) != 200 {
		t.Errorf("%d at once, %d events", most.Load(), len(rc.firsts()))
	}
}

// TestAPoisonedEventDelaysItsKeyOnly checks that an event that a receiver never accepts
// delays only other events of the same key.
func TestAPoisonedEventDelaysItsKeyOnly(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, func(_ int, q request, w http.ResponseWriter, _ *http.Request) {
		if q.id == "bad_1" {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	r.enqueue(event("bad", 1), event("bad", 2))
	for seq := uint64(1); seq <= 300; seq++ {
		r.enqueue(event("good", seq))
		r.pass(time.Minute)
		r.clock.Advance(time.Hour)
	}
	s := r.status("ops")
	if !s.Hook.Enabled || s.Pending != 0 || s.Hook.Failed != 1 || s.Hook.Exhausted != 0 {
		t.Errorf("%+v, %d wait", s.Hook, s.Pending)
	}
	if ids := rc.firsts(); len(ids) != 302 || ids[slices.Index(ids, "bad_2")-1] == "bad_1" {
		t.Errorf("%d events", len(ids))
	}
}

func TestEnqueueIsIdempotent(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	r, rc := withHook(t, func(int, request, http.ResponseWriter, *http.Request) { <-release })
	r.hook("deaf", rc.URL, func(h *Hook) { h.Events = []string{"incident.*"} })
	counting := r.count()
	for range 3 {
		r.enqueue(event("k1", 1), event("k1", 2))
	}
	if c := counting.Total(); c.Put != 2 || c.List != 0 {
		t.Errorf("waiting, it cost %s", c)
	}
	close(release)
	r.quiet()
	counting.Reset()
	r.enqueue(event("k1", 1), event("k1", 2))
	r.quiet()
	if c := counting.Total(); c.All() != 0 || len(rc.requests()) != 2 {
		t.Errorf("delivered, it cost %s; %d requests", c, len(rc.requests()))
	}
}

// TestDataThatCannotBeSentIsLeftOut checks that an event is delivered without data that is too long or
// cannot be encoded, and always says which key it is about.
func TestDataThatCannotBeSentIsLeftOut(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, nil)
	last := event("k3", math.MaxUint64)
	last.Data = map[string]any{"reason": long(maxData), "key_id": "somebody else"}
	odd := event("k4", 1)
	odd.Data = map[string]any{"ratio": math.NaN()}
	r.enqueue(event("k2", 1), last, odd)
	r.quiet()
	if ids := rc.firsts(); len(ids) != 3 {
		t.Errorf("%v", ids)
	}
	for _, q := range rc.requests() {
		if key, _, _ := strings.Cut(q.id, "_"); q.message.Data["key_id"] != key || (key != "k2") != (q.message.Data["truncated"] == true) {
			t.Errorf("%s: %.200s", q.id, q.body)
		}
	}
}

func TestOutboxesAreBounded(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.KeptEnabled, o.KeptDisabled = 20, 10 })
	rc := newReceiver(t, r.clock, status(500))
	r.hook("up", rc.URL)
	r.hook("off", rc.URL, func(h *Hook) { h.Enabled = false })
	_, events := keysAndEvents(30, 1)
	r.enqueue(events...)
	r.quiet()
	for name, kept := range map[string]int{"up": 20, "off": 10} {
		s := r.status(name)
		if s.Pending != kept || s.Hook.Dropped != uint64(30-kept) || len(r.memory.Paths("outbox/"+name+"/")) != kept {
			t.Errorf("%s keeps %d and drops %d", name, s.Pending, s.Hook.Dropped)
		}
	}
	if h := r.status("off").Hook; h.DisabledReason == "" || h.DisabledTime.IsZero() {
		t.Errorf("%+v", h)
	}
	// Recover stores the number of dropped events.
	must(t, r.Recover(t.Context()))
	next := rigOn(t, r.memory.Clone(), r.clock)
	if h, err := next.Hook(t.Context(), "off"); err != nil || h.Dropped != 20 {
		t.Errorf("%+v, %v", h, err)
	}
	if n := len(r.status("up").Log); n > logSize {
		t.Errorf("the log holds %d", n)
	}
	// A full outbox still accepts events about incidents.
	r.enqueue(Event{Stream: "incident-1", Seq: 1, Type: "incident.opened", Time: r.clock.Now()})
	r.quiet()
	if s := r.status("up"); s.Pending != 21 || s.Hook.Dropped != 10 {
		t.Errorf("%d events are kept and %d dropped, want 21 with that of the incident, and 10", s.Pending, s.Hook.Dropped)
	}
}

func TestClaimsAreDelivered(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	rc := newReceiver(t, r.clock, func(n int, _ request, w http.ResponseWriter, _ *http.Request) {
		if n < 3 {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	r.hook("hand", rc.URL, func(h *Hook) { h.Deliver = DeliverClaim })
	e := event("k1", 1)
	e.Claim = &claim.Offer{Version: 4, Overlap: time.Hour}
	e.Time = start.Add(600 * time.Millisecond)
	r.enqueue(e, event("k1", 2))
	must(t, storetest.Scan(r.memory, fmt.Sprintf("claim_%d", start.Unix()/(24*60*60))))
	r.pass(time.Hour)
	got := rc.requests()
	if len(got) != 4 {
		t.Fatalf("%d requests", len(got))
	}
	code, ok := got[0].message.Data["claim_code"].(string)
	if !ok || got[1].message.Data["claim_code"] != code || got[2].message.Data["claim_code"] != code || got[2].message.Data["version"] != 1.0 {
		t.Errorf("%s, %s", got[0].body, got[2].body)
	}
	if got[0].message.Data["claim_expires"] != "2026-03-01T13:00:00Z" || !got[0].message.Timestamp.Equal(start) {
		t.Errorf("the times are not as expected: %s", got[0].body)
	}
	if _, there := got[3].message.Data["claim_code"]; there {
		t.Error("an event without an offer carries a code")
	}
	if c, err := r.redeem.Redeem(t.Context(), code, "", 0); err != nil || c.Version != 4 || c.Hook != "hand" || c.KeyID != "k1" {
		t.Errorf("%+v, %v", c, err)
	}
	must(t, storetest.Scan(r.memory, code))
	// A webhook that does not deliver claims gets no code.
	plain := newReceiver(t, r.clock, nil)
	r.hook("plain", plain.URL)
	e.Seq = 3
	r.enqueue(e)
	r.quiet()
	if q := plain.requests()[0]; strings.Contains(string(q.body), "claim") {
		t.Errorf("%s", q.body)
	}
}
