// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// unreadable returns a fault for all reads of these paths.
func unreadable(paths ...string) storetest.Fault {
	return storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool {
		return (op.Kind == storetest.Get || op.Kind == storetest.List) && slices.Contains(paths, op.Path)
	}}
}

// storedBefore returns a Deliverer that has not yet read the webhook that another one has stored.
func storedBefore(t *testing.T, name string, change ...func(*Hook)) *rig {
	memory, c := storetest.NewMemory(), clock.NewManual(start)
	rigOn(t, memory, c).hook(name, away(t), change...)
	return rigOn(t, memory, c)
}

// TestAHookThatCannotBeReadHoldsNothingUp checks that the other webhook gets its events at
// once if the entry or the outbox of one cannot be read. That one gets its events once it
// can be read.
func TestAHookThatCannotBeReadHoldsNothingUp(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"webhook/bad", "outbox/bad/"} {
		t.Run(strings.ReplaceAll(path, "/", " "), func(t *testing.T) {
			t.Parallel()
			memory, c := storetest.NewMemory(), clock.NewManual(start)
			bad, good := newReceiver(t, c, nil), newReceiver(t, c, nil)
			first := rigOn(t, memory, c)
			first.hook("bad", bad.URL, func(h *Hook) { h.Roles = []string{"billing"} })
			first.hook("good", good.URL)
			first.enqueue(event("k0", 1)) // waits already

			r := rigOn(t, memory, c)
			r.Start()
			r.faulty.Inject(unreadable(path))
			other := event("k2", 1)
			other.Role = "shipping"
			r.enqueue(event("k1", 1), event("k1", 2), other)
			r.quiet()
			if got := slices.Sorted(slices.Values(good.firsts())); !slices.Equal(got, []string{"k0_1", "k1_1", "k1_2", "k2_1"}) {
				t.Errorf("the other hook was told %v", got)
			}
			if names, err := r.Names(t.Context()); err != nil || !slices.Equal(names, []string{"bad", "good"}) {
				t.Errorf("%v, %v", names, err)
			}
			if _, err := r.Hook(t.Context(), "bad"); !errors.Is(err, storetest.ErrInjected) {
				t.Errorf("reading it: %v", err)
			}
			if s := r.status("bad"); s.Hook != nil || s.Unreadable == nil {
				t.Errorf("%+v", s)
			}
			equal(t, "%d wait", len(r.queue("bad").byID["k1"].seqs), 2)
			equal(t, "it was told of %d events", len(bad.requests()), 0)
			// It is tried again later, and costs nothing in between.
			tries := r.faulty.Failed()
			for range 3 {
				must(t, r.Recover(t.Context()))
			}
			if r.faulty.Failed() != tries {
				t.Error("it is read at each recovery")
			}
			r.faulty.Heal()
			c.Advance(maxReread)
			must(t, r.Recover(t.Context()))
			r.quiet()
			if got := slices.Sorted(slices.Values(bad.firsts())); !slices.Equal(got, []string{"k0_1", "k1_1", "k1_2"}) {
				t.Errorf("once it can be read it is told %v", got)
			}
			wantNoOutbox(t, memory)
			if strings.Count(r.logged.String(), "cannot be read") != 1 {
				t.Errorf("the log: %s", r.logged)
			}
		})
	}
}

// TestWhatOneAsksForIsReadAgainAtOnce checks that a webhook that could not be read is read
// again as soon as somebody reads, writes or deletes it.
func TestWhatOneAsksForIsReadAgainAtOnce(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(*rig) error{
		"read": func(r *rig) error { _, err := r.Hook(r.t.Context(), "ops"); return err },
		"write": func(r *rig) error {
			_, err := r.Update(r.t.Context(), "ops", func(*Hook) error { return nil })
			return err
		},
		"status": func(r *rig) error { s, err := r.Status(r.t.Context(), "ops"); return errors.Join(err, s.Unreadable) },
		"delete": func(r *rig) error { return r.Delete(r.t.Context(), "ops") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := storedBefore(t, "ops")
			r.faulty.Inject(unreadable("webhook/ops"))
			r.enqueue(event("k1", 1))
			r.faulty.Heal()
			must(t, ask(r))
			if s, err := r.Status(t.Context(), "ops"); name == "delete" {
				if !errors.Is(err, ErrNoHook) || r.memory.Len() != 0 {
					t.Errorf("after the deletion: %v, left %v", err, r.memory.Paths(""))
				}
			} else if err != nil || s.Hook == nil || s.Pending != 1 {
				t.Errorf("%+v, %v", s, err)
			}
		})
	}
}

// TestRequestsDoNotPutOffTheNextAttempt checks that a webhook is read again after the first pause,
// however many requests have tried that in vain before.
func TestRequestsDoNotPutOffTheNextAttempt(t *testing.T) {
	t.Parallel()
	r := storedBefore(t, "claims", claimer)
	r.faulty.Inject(unreadable("webhook/claims"))
	for range 6 {
		if _, why, err := r.Claimable(t.Context(), event("k1", 1)); !strings.Contains(why, "cannot be read") || err != nil {
			t.Errorf("%q, %v", why, err)
		}
	}
	equal(t, "it was read %d times, want once to load it and once for each request", r.faulty.Failed(), 7)
	r.faulty.Heal()
	r.clock.Advance(minReread)
	must(t, r.Recover(t.Context()))
	if all := r.Statuses(); len(all) != 1 || all[0].Unreadable != nil {
		t.Errorf("%s after the first failure: %+v", minReread, all)
	}
}

// TestAHookOfANewerPluginIsToldLater checks that events wait for the newer release if this
// one cannot read the webhook, up to the limit of a disabled webhook.
func TestAHookOfANewerPluginIsToldLater(t *testing.T) {
	t.Parallel()
	memory, c := storetest.NewMemory(), clock.NewManual(start)
	rc := newReceiver(t, c, nil)
	first := rigOn(t, memory, c)
	first.hook("ops", rc.URL, func(h *Hook) { h.Events = []string{"version.*"} })
	hooks, _ := foldersOf(memory)
	stored, err := hooks.GetRaw(t.Context(), "ops")
	must(t, err)
	must(t, hooks.PutRaw(t.Context(), "ops", []byte(`{"schema":2}`)))
	old := rigOn(t, memory, c, func(o *Options) { o.KeptDisabled = 3 })
	old.Start()
	unwanted := event("k1", 1)
	unwanted.Type = "key.created"
	old.enqueue(unwanted)
	for seq := uint64(2); seq <= 6; seq++ {
		old.enqueue(event("k1", seq))
	}
	old.pass(time.Hour)
	equal(t, "%d events are kept", len(memory.Paths("outbox/ops/")), 3)
	old.halt()
	must(t, hooks.PutRaw(t.Context(), "ops", stored))
	next := recovered(t, memory, c)
	next.quiet()
	if got := rc.firsts(); !slices.Equal(got, []string{"k1_2", "k1_3"}) {
		t.Errorf("it was told %v", got)
	}
	wantNoOutbox(t, memory)
}

// TestADamagedHookKeepsNothing checks that no events are stored for a webhook that is
// damaged, because it has to be made again.
func TestADamagedHookKeepsNothing(t *testing.T) {
	t.Parallel()
	r := storedBefore(t, "ops")
	hooks, _ := foldersOf(r.memory)
	must(t, hooks.PutRaw(t.Context(), "ops", []byte(`{"schema":1,`)))
	r.enqueue(event("k1", 1))
	wantNoOutbox(t, r.memory)
}

// TestACallerWhoLeavesSaysNothingOfStorage checks that webhooks whose reading was cut short
// by the end of a request are read by the next one.
func TestACallerWhoLeavesSaysNothingOfStorage(t *testing.T) {
	t.Parallel()
	r := storedBefore(t, "ops")
	ctx, leave := context.WithCancel(t.Context())
	r.faulty.Before(func(op storetest.Op) {
		if op.Path == "webhook/ops" {
			leave()
		}
	})
	r.faulty.Inject(unreadable("webhook/ops"))
	if err := r.Enqueue(ctx, event("k1", 1)); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	r.faulty.Heal()
	r.faulty.Before(nil)
	if h, err := r.Hook(t.Context(), "ops"); h == nil || err != nil {
		t.Errorf("%v, %v", h, err)
	}
	if strings.Contains(r.logged.String(), "cannot be read") {
		t.Errorf("the log: %s", r.logged)
	}
}

// TestAnOutboxEntryThatCannotBeReadHoldsUpItsKeyOnly checks that an event that cannot be
// read delays only its key, and is dropped after the time of all attempts.
func TestAnOutboxEntryThatCannotBeReadHoldsUpItsKeyOnly(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, nil)
	r.faulty.Inject(unreadable("outbox/ops/" + position("bad", 1)))
	r.enqueue(event("bad", 1), event("bad", 2))
	const others = 200
	for i := range others {
		r.enqueue(event(fmt.Sprintf("k%d", i), 1))
		r.pass(time.Second)
		r.clock.Advance(time.Minute)
	}
	r.pass(2 * time.Minute)
	if n := len(rc.firsts()); n != others {
		t.Errorf("%d of %d other events came in %s", n, others, others*time.Minute)
	}
	for i := 0; r.clock.Elapsed() < span+3*maxReread; i++ {
		r.enqueue(event("later", uint64(i+1))) // storage works
		r.pass(time.Hour)
		r.clock.Advance(time.Hour)
	}
	r.pass(time.Hour)
	ids := rc.firsts()
	if slices.Contains(ids, "bad_1") || !slices.Contains(ids, "bad_2") {
		t.Error("the event after the lost one did not come")
	}
	if s := r.status("ops"); s.Hook.Failed != 1 || s.Pending != 0 {
		t.Errorf("%+v, %d wait", s.Hook, s.Pending)
	}
}

// TestStorageThatIsDownIsNotAskedForEachEvent checks that a webhook waits as a whole if its
// outbox cannot be read.
func TestStorageThatIsDownIsNotAskedForEachEvent(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, status(http.StatusOK), func(h *Hook) { h.Enabled = false })
	for i := range 50 {
		r.enqueue(event(fmt.Sprintf("k%d", i), 1))
	}
	r.faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return strings.HasPrefix(op.Path, "outbox/") }})
	r.update(func(h *Hook) { h.Enabled = true })
	r.pass(10 * time.Minute)
	if n := r.faulty.Failed(); n > 20*defaultParallel {
		t.Errorf("%d operations in ten minutes", n)
	}
	r.faulty.Heal()
	r.pass(time.Hour)
	equal(t, "%d events came", len(rc.firsts()), 50)
}

// TestLoadingSurvivesAnyFailure checks that no event is lost if webhooks cannot be read at
// the start. If they cannot be listed, the next caller tries again. A single one is read
// later.
func TestLoadingSurvivesAnyFailure(t *testing.T) {
	t.Parallel()
	memory, c := storetest.NewMemory(), clock.NewManual(start)
	rc := newReceiver(t, c, nil)
	first := rigOn(t, memory, c)
	first.hook("a", rc.URL)
	first.hook("b", rc.URL)
	first.enqueue(event("k1", 1))
	const loads = 5 // the list of webhooks, and for each of them its entry and the list of its outbox
	rounds := 0
	for fault := range storetest.AtEach(storetest.Fault{}) {
		at := fault.At
		if at > 60 {
			t.Fatal("it never ends without a fault")
		}
		rounds++
		r := rigOn(t, memory.Clone(), c)
		r.Start()
		r.faulty.Inject(fault)
		switch err := r.Enqueue(t.Context(), event("k1", 2)); {
		case err != nil && !errors.Is(err, storetest.ErrInjected), at == 1 && err == nil, at > 1 && at <= loads && err != nil:
			t.Errorf("operation %d: %v", at, err)
		}
		r.enqueue(event("k1", 2))
		// Deliveries have begun. If the fault has hit one of them, it waits for a while.
		for range 10 {
			c.Advance(minReread)
			if err := r.Recover(t.Context()); err != nil {
				t.Errorf("operation %d: %v", at, err)
			}
			r.quiet()
			if len(r.memory.Paths("outbox/")) == 0 {
				break
			}
		}
		if n := len(r.memory.Paths("outbox/")); n != 0 {
			t.Errorf("operation %d: %d wait", at, n)
		}
		r.halt()
	}
	if n := len(rc.requests()); n < rounds*4 || n > rounds*5 { // an event may be delivered again if the fault has hit its delivery
		t.Errorf("%d requests in %d rounds", n, rounds)
	}
	if rounds <= loads {
		t.Errorf("only %d operations", rounds-1)
	}
}
