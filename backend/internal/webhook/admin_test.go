// SPDX-License-Identifier: MPL-2.0

package webhook

import (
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

func TestLoadingCostsByHooksNotKeys(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	first := rigOn(t, memory, clock.NewManual(start)) // this one never starts
	for _, name := range []string{"a", "b", "c"} {
		first.hook(name, away(t))
	}
	_, events := keysAndEvents(500, 2)
	first.enqueue(events...)
	counting := storetest.NewCounting(memory)
	hooks, outboxes := foldersOf(counting)
	next := New(Options{Hooks: hooks, Outboxes: outboxes, Clock: first.clock, Rand: first.rand, Logger: first.logger})
	if c := counting.Total(); c.All() != 0 {
		t.Errorf("New cost %s", c)
	}
	for range 3 {
		must(t, next.Recover(t.Context()))
	}
	if c := counting.Total(); c.List != 4 || c.Get != 3 || c.Writes() != 0 {
		t.Errorf("loading cost %s", c)
	}
	for _, s := range next.Statuses() {
		if s.Pending != 1000 || len(next.queue(s.Name).byID["k7"].seqs) != 2 {
			t.Errorf("%s: %d wait", s.Name, s.Pending)
		}
	}
	for _, op := range counting.Ops() {
		if op.Kind == storetest.List && op.Path == "outbox/" {
			t.Error("all outboxes were listed at once")
		}
	}
}

func TestDeletingAHookLeavesNothing(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, status(500))
	r.hook("big", rc.URL, func(h *Hook) { h.Enabled = false })
	r.enqueue(event("k1", 1), event("k1", 2), event("k2", 1))
	r.quiet()
	for range 2 {
		must(t, r.Delete(t.Context(), "ops"))
	}
	if left := append(r.memory.Paths("outbox/ops/"), r.memory.Paths("webhook/")...); len(left) != 1 {
		t.Errorf("left: %v", left)
	}
	if h, err := r.Hook(t.Context(), "ops"); h != nil || err != nil {
		t.Errorf("%v, %v", h, err)
	}
	// A new webhook with the same name starts from nothing.
	before := len(rc.requests())
	r.hook("ops", rc.URL)
	r.pass(time.Hour)
	if r.status("ops").Pending != 0 || len(rc.requests()) != before {
		t.Error("the new hook was sent events of the old one")
	}
	// A webhook with a full outbox is gone at once. Its outbox is emptied later.
	_, events := keysAndEvents(1199, 1)
	r.enqueue(events...) // two of them are there already
	must(t, r.Delete(t.Context(), "big"))
	if names, err := r.Names(t.Context()); err != nil || !slices.Equal(names, []string{"ops"}) {
		t.Errorf("%v, %v", names, err)
	}
	equal(t, "%d events are left", len(r.memory.Paths("outbox/big/")), 700)
	var wrong *InputError
	if _, err := r.Update(t.Context(), "big", func(h *Hook) error { h.URL = rc.URL; return nil }); !errors.As(err, &wrong) {
		t.Errorf("made again too early: %v", err)
	}
	equal(t, "%d events are left after another try", len(r.memory.Paths("outbox/big/")), 200)
	next := rigOn(t, r.memory.Clone(), r.clock)
	for _, one := range []*rig{next, r} {
		must(t, one.Recover(t.Context()))
		if left := append(one.memory.Paths("outbox/big/"), one.memory.Paths("webhook/")...); len(left) != 1 {
			t.Errorf("left: %v", left)
		}
	}
	r.hook("big", rc.URL)
}

func TestADeletedHookIsNotWrittenBack(t *testing.T) {
	t.Parallel()
	there, release := make(chan struct{}), make(chan struct{})
	r, _ := withHook(t, func(n int, _ request, w http.ResponseWriter, _ *http.Request) {
		if n == 2 {
			close(there)
			<-release
		}
		w.WriteHeader(http.StatusGone - n%2) // 409, then 410
	})
	r.enqueue(event("k1", 1))
	r.quiet()
	r.clock.Advance(schedule[0] * 2)
	r.queue("ops").wakeUp() // its timer is late if the clock has moved just before it was started
	<-there
	must(t, r.Delete(t.Context(), "ops"))
	close(release)
	r.enqueue(event("k1", 2))
	r.halt()
	if r.memory.Len() != 0 {
		t.Errorf("left: %v", r.memory.Paths(""))
	}
}

func TestUpdatesThatFailChangeNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var wrong *InputError
	if _, err := r.Update(t.Context(), "new", func(h *Hook) error { h.URL = "file:///x"; return nil }); !errors.As(err, &wrong) {
		t.Error(err)
	}
	if _, err := r.Update(t.Context(), "../new", func(*Hook) error { return nil }); !errors.As(err, &wrong) {
		t.Error(err)
	}
	url := away(t)
	r.hook("ops", url)
	mine := errors.New("mine")
	if _, err := r.Update(t.Context(), "ops", func(h *Hook) error { h.URL, h.Events[0] = "x", "y"; return mine }); !errors.Is(err, mine) {
		t.Error(err)
	}
	r.faulty.Inject(storetest.Fault{At: 1})
	if _, err := r.Update(t.Context(), "ops", func(h *Hook) error { h.URL = url + "other"; return nil }); !errors.Is(err, storetest.ErrInjected) {
		t.Error(err)
	}
	r.faulty.Heal()
	if h, err := r.Hook(t.Context(), "ops"); err != nil || h.URL != url || h.Events[0] != "*" {
		t.Errorf("%+v, %v", h, err)
	}
	if names, err := r.Names(t.Context()); err != nil || !slices.Equal(names, []string{"ops"}) {
		t.Errorf("%v, %v", names, err)
	}
	for i := 1; i < MaxHooks; i++ {
		r.hook(fmt.Sprintf("h%d", i), url)
	}
	if _, err := r.Update(t.Context(), "more", func(h *Hook) error { h.URL = url; return nil }); !errors.As(err, &wrong) {
		t.Errorf("one hook too many: %v", err)
	}
}

func TestDamagedEntries(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	first := rigOn(t, memory, clock.NewManual(start))
	rc := newReceiver(t, first.clock, nil)
	first.hook("ops", rc.URL)
	first.hook("torn", rc.URL)
	first.hook("newer", rc.URL)
	first.enqueue(event("k1", 1), event("k1", 2), event("k2", 1), event("k2", 2), event("k3", 1))
	hooks, outboxes := foldersOf(memory)
	for path, text := range map[string]string{"torn": `{"schema":1,"secrets":"s3cr3t`, "newer": `{"schema":2}`} {
		must(t, hooks.PutRaw(t.Context(), path, []byte(text)))
	}
	for place, text := range map[string]string{position("k1", 1): `{"schema":1,`, position("k2", 1): `{"schema":2}`, "what": "{}"} {
		must(t, outboxes.In("ops").PutRaw(t.Context(), place, []byte(text)))
	}
	r := recovered(t, memory, first.clock)
	r.enqueue(event("k4", 1))
	r.quiet()
	if ids := rc.firsts(); !slices.Equal(slices.Sorted(slices.Values(ids)), []string{"k1_2", "k3_1", "k4_1"}) {
		t.Errorf("%v", ids)
	}
	if s := r.status("ops"); s.Hook.Failed != 1 || s.Pending != 2 {
		t.Errorf("%+v, %d wait", s.Hook, s.Pending)
	}
	for name, says := range map[string]string{"torn": "delete it", "newer": "newer plugin"} {
		if _, err := r.Hook(t.Context(), name); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := r.Update(t.Context(), name, func(*Hook) error { return nil }); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s is overwritten: %v", name, err)
		}
		if s := r.status(name); s.Hook != nil {
			t.Errorf("%s: %+v", name, s)
		}
		must(t, r.Delete(t.Context(), name))
	}
	if names, err := r.Names(t.Context()); err != nil || len(names) != 1 {
		t.Errorf("%v, %v", names, err)
	}
}

// TestAnInvalidationIsTakenUpWhereNothingRuns checks that a node that delivers nothing
// still sees webhooks that another node has written.
func TestAnInvalidationIsTakenUpWhereNothingRuns(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	c := clock.NewManual(start)
	writer, reader := rigOn(t, memory, c), rigOn(t, memory, c)
	if h, err := reader.Hook(t.Context(), "ops"); h != nil || err != nil {
		t.Fatal(h, err)
	}
	writer.hook("ops", away(t))
	reader.Forget()
	if h, err := reader.Hook(t.Context(), "ops"); h == nil || err != nil {
		t.Error(h, err)
	}
}

func TestStopDoesNotWaitForReceivers(t *testing.T) {
	t.Parallel()
	there := make(chan struct{})
	r, _ := withHook(t, func(_ int, _ request, _ http.ResponseWriter, q *http.Request) {
		close(there)
		<-q.Context().Done()
	})
	r.enqueue(event("k1", 1))
	<-there
	r.Stop() // the clock does not move, so waiting would never end
	if s := r.status("ops"); s.Pending != 1 || s.FailedAttempts != 0 {
		t.Errorf("%+v", s)
	}
	if len(r.memory.Paths("outbox/")) != 1 {
		t.Error("the event is lost")
	}
	r.Stop()
	r.Start() // this does nothing after Stop
}

func TestTheLogKeepsTheLastHundred(t *testing.T) {
	t.Parallel()
	r, _ := withHook(t, nil)
	for seq := uint64(1); seq <= 250; seq++ {
		r.enqueue(event("k1", seq))
	}
	r.quiet()
	s := r.status("ops")
	log := s.Log
	if s.Delivered != 250 || len(log) != logSize || timeless(log[0].EventID) != "k1_250" || timeless(log[99].EventID) != "k1_151" {
		t.Errorf("%d delivered, %d attempts, the newest %s", s.Delivered, len(log), log[0].EventID)
	}
}
