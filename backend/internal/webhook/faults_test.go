// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// engine keeps events as keys do: until Enqueue has accepted them.
type engine struct {
	keys []string
	owed map[string][]Event
}

func newEngine(keys, count int) *engine {
	e := &engine{owed: map[string][]Event{}}
	names, events := keysAndEvents(keys, count)
	for _, one := range events {
		if one.Seq == 1 {
			one.Claim = &claim.Offer{Version: 1}
		}
		e.owed[one.KeyID] = append(e.owed[one.KeyID], one)
	}
	e.keys = names
	return e
}

// pay enqueues all events that are left, and reports whether all were accepted.
func (e *engine) pay(ctx context.Context, d *Deliverer) bool {
	for _, key := range e.keys {
		if len(e.owed[key]) > 0 && d.Enqueue(ctx, e.owed[key]...) == nil {
			delete(e.owed, key)
		}
	}
	return len(e.owed) == 0
}

func forgetful(n int, q request, w http.ResponseWriter, _ *http.Request) {
	switch {
	case share(q.id, n) < 0.2:
		w.WriteHeader(http.StatusInternalServerError)
	case share(q.id, n) < 0.3:
		panic(http.ErrAbortHandler) // the receiver has taken the event
	}
}

// TestACrashAtAnyOperationLosesNothing lets the process end at any storage operation, which
// may have taken effect. The next process enqueues the events that were not accepted, or
// all of them if that was not stored. There are two webhooks, one of which delivers claims.
func TestACrashAtAnyOperationLosesNothing(t *testing.T) {
	t.Parallel()
	for _, applied := range []bool{false, true} {
		for _, again := range []bool{false, true} {
			t.Run(fmt.Sprintf("applied %t, enqueued again %t", applied, again), func(t *testing.T) {
				t.Parallel()
				last := 0
				for fault := range storetest.AtEach(storetest.Fault{Applied: applied, Rest: true}) {
					crash(t, fault, again)
					last = fault.At
				}
				if last < 20 {
					t.Errorf("only %d operations", last)
				}
			})
		}
	}
}

func crash(t *testing.T, fault storetest.Fault, again bool) {
	t.Helper()
	r := rigOn(t, storetest.NewMemory(), clock.NewManual(start))
	one, two := newReceiver(t, r.clock, forgetful), newReceiver(t, r.clock, forgetful)
	r.hook("one", one.URL)
	r.hook("two", two.URL, func(h *Hook) { h.Deliver = DeliverClaim })
	r.Start()
	const count = 2
	e := newEngine(2, count)

	r.faulty.Inject(fault)
	e.pay(t.Context(), r.Deliverer)
	r.pass(time.Hour)
	r.halt()

	next := rigOn(t, r.memory, r.clock)
	next.Start()
	if again {
		e = newEngine(2, count)
	}
	must(t, next.Recover(t.Context()))
	if !e.pay(t.Context(), next.Deliverer) {
		t.Fatal("events are still owed")
	}
	next.pass(1000 * time.Hour)
	for name, rc := range map[string]*receiver{"one": one, "two": two} {
		if err := checkInOrder(rc.firsts(), e.keys, count); err != nil {
			t.Errorf("%v: %s: %v", fault, name, err)
		}
	}
	if left := next.memory.Paths("outbox/"); len(left) != 0 {
		t.Errorf("%v: left %v", fault, left)
	}
	codes := map[any]bool{}
	for _, q := range two.requests() {
		if code := q.message.Data["claim_code"]; code != nil {
			codes[code] = true
		}
	}
	if len(codes) != len(e.keys) {
		t.Errorf("%v: %d codes for %d keys", fault, len(codes), len(e.keys))
	}
}

// TestAFailureOfAnyOperationLosesNothing lets a single operation fail, and the process goes
// on.
func TestAFailureOfAnyOperationLosesNothing(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(storetest.Failures...) {
		r, rc := withHook(t, forgetful, claimer)
		e := newEngine(2, 3)
		r.faulty.Inject(fault)
		for !e.pay(t.Context(), r.Deliverer) {
			r.quiet()
		}
		r.pass(1000 * time.Hour)
		if err := checkInOrder(rc.firsts(), e.keys, 3); err != nil {
			t.Errorf("%v: %v", fault, err)
		}
		if left := r.memory.Paths("outbox/"); len(left) != 0 || r.status("ops").Pending != 0 {
			t.Errorf("%v: left %v", fault, left)
		}
		r.halt()
	}
}

// shaky fails regularly, after so many operations each time. Half of those that fail have
// taken effect.
type shaky struct {
	logical.Storage
	every int64
	n     atomic.Int64
}

func (s *shaky) do(op func() error) error {
	switch n := s.n.Add(1); {
	case s.every == 0 || n%s.every != 0:
		return op()
	case n%(2*s.every) == 0:
		return errors.Join(op(), storetest.ErrInjected)
	}
	return storetest.ErrInjected
}

func (s *shaky) Get(ctx context.Context, key string) (*logical.StorageEntry, error) {
	if err := s.do(func() error { return nil }); err != nil {
		return nil, err
	}
	return s.Storage.Get(ctx, key)
}

func (s *shaky) Put(ctx context.Context, entry *logical.StorageEntry) error {
	return s.do(func() error { return s.Storage.Put(ctx, entry) })
}

func (s *shaky) Delete(ctx context.Context, key string) error {
	return s.do(func() error { return s.Storage.Delete(ctx, key) })
}

// TestEverythingFailsAtOnce lets storage, receiver and process fail while several
// goroutines enqueue events. By its id, each event must still arrive exactly once, and
// those of a key in order.
func TestEverythingFailsAtOnce(t *testing.T) {
	t.Parallel()
	memory, c := storetest.NewMemory(), clock.NewManual(start)
	rc := newReceiver(t, c, flaky(0.3))
	rigOn(t, memory, c).hook("ops", rc.URL)
	const keys, count, writers = 24, 5, 4
	e := newEngine(keys, count)
	var mu sync.Mutex
	left := maps.Clone(e.owed)
	for life := 0; life < 20; life++ {
		unsteady := &shaky{Storage: memory, every: 5}
		if life == 19 {
			unsteady.every = 0
		}
		r := rigOn(t, memory, c, func(o *Options) { o.Hooks, o.Outboxes = foldersOf(unsteady) })
		r.Start()
		_ = r.Recover(t.Context())
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				for i := w; i < keys; i += writers {
					key := e.keys[i]
					mu.Lock()
					owed := left[key]
					mu.Unlock()
					// Some events are left for the next process.
					if len(owed) == 0 || life < 19 && share(key, life) < 0.6 {
						continue
					}
					if r.Enqueue(t.Context(), owed...) == nil && (life == 19 || share(key, life, "noted") < 0.5) {
						mu.Lock()
						delete(left, key)
						mu.Unlock()
					}
				}
			})
		}
		all.Wait()
		if life < 19 {
			r.pass(time.Duration(life) * time.Minute)
		} else {
			r.pass(1000 * time.Hour)
		}
		r.halt()
	}
	if len(left) != 0 {
		t.Fatalf("%d keys still owe events", len(left))
	}
	must(t, checkInOrder(rc.firsts(), e.keys, count))
	wantNoOutbox(t, memory)
	if rc.over != "" {
		t.Errorf("two events of %s were on their way at once", rc.over)
	}
}

// TestHooksSurviveACrashAtAnyOperation makes, changes, disables and deletes a webhook.
// After a crash at any operation, it is stored completely or not at all.
func TestHooksSurviveACrashAtAnyOperation(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(storetest.Crashes...) {
		r := newRig(t)
		rc := newReceiver(t, r.clock, status(http.StatusGone))
		r.faulty.Inject(fault)
		secret := aSecret(t)
		_, made := r.Update(t.Context(), "ops", func(h *Hook) error {
			h.URL, h.AllowPrivate = rc.URL, true
			h.SetSecret(secret, start, 0)
			return nil
		})
		told := r.Enqueue(t.Context(), event("k1", 1), event("k1", 2))
		r.pass(time.Hour)
		deleted := r.Delete(t.Context(), "ops")
		r.halt()

		next := rigOn(t, r.memory, r.clock)
		must(t, next.Recover(t.Context()))
		h, err := next.Hook(t.Context(), "ops")
		switch {
		case err != nil:
			t.Errorf("%v: %v", fault, err)
		case deleted == nil && made == nil && h != nil:
			t.Errorf("%v: the deleted hook is back", fault)
		case h != nil && h.Validate() != nil:
			t.Errorf("%v: %v", fault, h.Validate())
		case h != nil && told == nil && made == nil && len(next.memory.Paths("outbox/")) != 2:
			t.Errorf("%v: the hook is there and its outbox is not", fault)
		case h == nil && next.memory.Len() != 0:
			t.Errorf("%v: left %v", fault, next.memory.Paths(""))
		}
	}
}

// TestAHookThatGoesAwayWhileAnEventIsTaken checks that an event waits if a write of its
// webhook fails just before the delivery. It is delivered once the webhook was read again.
func TestAHookThatGoesAwayWhileAnEventIsTaken(t *testing.T) {
	t.Parallel()
	r := rigOn(t, storetest.NewMemory(), clock.NewManual(start))
	r.hook("ops", away(t))
	r.enqueue(event("k1", 1))
	q := r.queue("ops")
	s, _ := q.take()
	q.writeFailed(storetest.ErrInjected)
	must(t, q.attempt(t.Context(), s))
	if n := r.status("ops").Pending; n != 1 || s.index < 0 || q.sending != 0 {
		t.Errorf("%d wait, %d are being sent", n, q.sending)
	}
}
