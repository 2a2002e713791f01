// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestRetriesFollowTheSchedule(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, status(500))
	counting := r.count()
	r.enqueue(event("k1", 1))
	r.pass(1000 * time.Hour)
	got := rc.requests()
	if len(got) != 10 {
		t.Fatalf("%d attempts", len(got))
	}
	for i, delay := range schedule {
		if d := got[i+1].at.Sub(got[i].at); d < delay || d > delay+delay/5 {
			t.Errorf("retry %d came after %s", i+1, d)
		}
	}
	if got[1].at.Sub(got[0].at) == schedule[0] && got[2].at.Sub(got[1].at) == schedule[1] {
		t.Error("there is no jitter")
	}
	for _, q := range got {
		if q.id != "k1_1" || q.timestamp != fmt.Sprint(q.at.Unix()) {
			t.Errorf("%s at %s", q.id, q.timestamp)
		}
	}
	s := r.status("ops")
	if s.Pending != 0 || s.Hook.Failed != 1 || s.Hook.Exhausted != 1 || !s.Hook.Enabled || s.Hook.FailingSince.IsZero() || len(s.Log) != 10 || s.Log[0].Number != 10 {
		t.Errorf("%+v", s)
	}
	// There is one write for the event and one for each retry except the first, and one
	// deletion at the end.
	if c := counting.Under("outbox/"); c.Put != 9 || c.Delete != 1 || c.Get != 10 {
		t.Errorf("it cost %s", c)
	}
	if c := counting.Under("webhook/"); c.Put > 2 {
		t.Errorf("the hook was written %d times", c.Put)
	}
}

// TestAReceiverOfClaimsThatIsBackGetsItsCodesSoon checks that a webhook with deliver=claim tries
// one event each minute beside the schedule: after any time away, all codes arrive soon.
func TestAReceiverOfClaimsThatIsBackGetsItsCodesSoon(t *testing.T) {
	t.Parallel()
	for _, count := range []int{1, 2, 300} { // with 300 keys, the webhook also pauses
		r, rc, up := withHookThatIsDown(t, claimer)
		keys, events := keysAndEvents(count, 1)
		r.enqueue(events...)
		for _, away := range []time.Duration{20 * time.Second, 2 * time.Hour} {
			up.Store(false)
			r.pass(away)
			r.clock.Advance(time.Second)
			up.Store(true)
			before, at := len(rc.requests()), r.clock.Elapsed()
			r.pass(time.Hour)
			if took := r.clock.Elapsed() - at; took > claimRetry {
				t.Errorf("%d keys, %s away: it took %s", count, away, took)
			}
			if got := len(rc.requests()) - before; got != len(keys) || r.status("ops").Pending != 0 {
				t.Errorf("%d keys, %s away: %d messages came", count, away, got)
			}
			for i := range events {
				events[i].Seq++
			}
			up.Store(false)
			r.enqueue(events...)
		}
	}
}

// TestRetriesOfClaimsLeaveTheScheduleAlone checks that the attempts of each minute cost no write,
// respect Retry-After, and neither give an event up earlier nor disable the webhook.
func TestRetriesOfClaimsLeaveTheScheduleAlone(t *testing.T) {
	t.Parallel()
	var busy atomic.Bool
	r, rc := withHook(t, func(_ int, _ request, w http.ResponseWriter, _ *http.Request) {
		if busy.Load() {
			w.Header().Set("Retry-After", "3000")
		}
		w.WriteHeader(http.StatusInternalServerError)
	}, claimer)
	counting := r.count()
	r.enqueue(event("k1", 1))
	r.pass(2 * time.Hour)
	if n := len(rc.requests()); n < 100 || n > 125 {
		t.Errorf("%d attempts in 2 hours", n)
	}
	busy.Store(true)
	r.pass(span - r.clock.Elapsed() - time.Minute)
	all := rc.requests()
	if last := len(all) - 1; all[last].at.Sub(all[last-1].at) < 3000*time.Second || r.status("ops").Pending != 1 {
		t.Errorf("after %d attempts the last two came at %s and %s, and %d events wait", last+1, all[last-1].at, all[last].at, r.status("ops").Pending)
	}
	r.pass(1000 * time.Hour)
	if s := r.status("ops"); s.Pending != 0 || s.Hook.Failed != 1 || s.Hook.Exhausted != 1 || !s.Hook.Enabled || r.clock.Elapsed() > span+span/5 {
		t.Errorf("after %s: %+v", r.clock.Elapsed(), s.Hook)
	}
	if c := counting.Total(); c.Put > 11 || c.Delete != 1 {
		t.Errorf("it cost %s", c)
	}
	r.clock.Advance(500 * time.Hour)
	r.enqueue(event("k1", 2)) // its first failure must not disable the webhook
	r.pass(time.Minute)
	if s := r.status("ops"); s.Pending != 1 || !s.Hook.Enabled {
		t.Errorf("%d wait, %+v", s.Pending, s.Hook)
	}
}

func TestRepeatedFailureDisables(t *testing.T) {
	t.Parallel()
	r, rc, up := withHookThatIsDown(t)
	r.enqueue(event("k1", 1), event("k1", 2), event("k1", 3), event("k1", 4), event("k2", 1))
	r.pass(3000 * time.Hour)
	s := r.status("ops")
	if s.Hook.Enabled || !strings.Contains(s.Hook.DisabledReason, "status 502") || s.Hook.DisabledTime.IsZero() || s.Pending == 0 {
		t.Fatalf("%+v, %d wait", s.Hook, s.Pending)
	}
	// The next process knows that.
	next := rigOn(t, r.memory.Clone(), r.clock)
	if h, err := next.Hook(t.Context(), "ops"); err != nil || h.Enabled || h.DisabledReason != s.Hook.DisabledReason || h.Failed != s.Hook.Failed {
		t.Errorf("%+v, %v", h, err)
	}
	before := len(rc.requests())
	r.enqueue(event("k3", 1))
	r.quiet()
	equal(t, "%d requests with the hook disabled", len(rc.requests()), before)
	waited := s.Pending + 1
	up.Store(true)
	r.update(func(h *Hook) { h.Enabled = true })
	r.quiet()
	s = r.status("ops")
	if s.Pending != 0 || len(rc.requests())-before != waited || !s.Hook.Enabled || s.Hook.DisabledReason != "" || !s.Hook.FailingSince.IsZero() {
		t.Errorf("enabled again: %d wait, %d came, %+v", s.Pending, len(rc.requests())-before, s.Hook)
	}
}

func TestFiveDaysWithoutSuccessDisable(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, status(500))
	// There are so many keys that no event runs out of attempts in this time.
	_, events := keysAndEvents(2000, 1)
	r.enqueue(events...)
	for r.status("ops").Hook.Enabled && r.clock.Elapsed() < 300*time.Hour {
		r.pass(10 * time.Hour)
	}
	s := r.status("ops")
	if s.Hook.Enabled || r.clock.Elapsed() < disableAfterTime || s.Hook.Failed != 0 || s.Pending != 2000 || !strings.HasPrefix(s.Hook.DisabledReason, "no delivery succeeded since 2026-03-01") {
		t.Errorf("after %s: %+v, %d wait", r.clock.Elapsed(), s.Hook, s.Pending)
	}
	if n := len(rc.requests()); n > 2200 {
		t.Errorf("%d requests were made to a receiver that is down", n)
	}
}

// TestTimeWithoutEventsIsNoFailure checks that a short outage does not disable a webhook whose last event
// was dropped long ago, and which had nothing to send since.
func TestTimeWithoutEventsIsNoFailure(t *testing.T) {
	t.Parallel()
	r, _, up := withHookThatIsDown(t)
	r.enqueue(event("old", 1))
	r.pass(1000 * time.Hour)
	r.clock.Advance(500 * time.Hour)
	_, events := keysAndEvents(30, 2)
	r.enqueue(events...)
	r.pass(3 * time.Hour)
	if s := r.status("ops"); !s.Hook.Enabled || s.Hook.Failed != 1 || s.Pending != 60 {
		t.Fatalf("after three hours: %+v, %d wait", s.Hook, s.Pending)
	}
	up.Store(true)
	r.pass(time.Hour)
	equal(t, "%d wait", r.status("ops").Pending, 0)
}

func TestGoneDisables(t *testing.T) {
	t.Parallel()
	var gone atomic.Bool
	gone.Store(true)
	r, rc := withHook(t, func(_ int, _ request, w http.ResponseWriter, _ *http.Request) {
		if gone.Load() {
			w.WriteHeader(http.StatusGone)
		}
	})
	r.enqueue(event("k1", 1), event("k1", 2))
	r.pass(1000 * time.Hour)
	s := r.status("ops")
	if s.Hook.Enabled || !strings.Contains(s.Hook.DisabledReason, "410 Gone") || s.Pending != 2 || len(rc.requests()) != 1 {
		t.Errorf("%+v, %d wait, %d requests", s.Hook, s.Pending, len(rc.requests()))
	}
	// The same holds if another process enables it.
	gone.Store(false)
	next := recovered(t, r.memory.Clone(), r.clock)
	next.quiet()
	equal(t, "%d requests with the hook disabled", len(rc.requests()), 1)
	next.update(func(h *Hook) { h.Enabled = true })
	next.quiet()
	must(t, checkInOrder(rc.firsts(), []string{"k1"}, 2))
}

// TestRetryAfterHoldsUpTheHook checks that a Retry-After header delays all events of the
// webhook, but not without limit.
func TestRetryAfterHoldsUpTheHook(t *testing.T) {
	t.Parallel()
	for _, code := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		for header, most := range map[string]time.Duration{"600": 600 * time.Second, "999999999": maxHold} {
			r, rc := withHook(t, func(n int, _ request, w http.ResponseWriter, _ *http.Request) {
				if n == 1 {
					w.Header().Set("Retry-After", header)
					w.WriteHeader(code)
				}
			})
			r.enqueue(event("k1", 1))
			r.quiet()
			r.enqueue(event("k2", 1))
			r.pass(100 * time.Hour)
			got := rc.requests()
			if len(got) != 3 || got[1].id != "k2_1" && got[2].id != "k2_1" {
				t.Fatalf("%d requests", len(got))
			}
			for _, q := range got[1:] {
				wait := most
				if q.id == "k1_1" && most == maxHold {
					wait = maxRetryAfter
				}
				if d := q.at.Sub(start); d != wait {
					t.Errorf("%d with %s: %s came after %s", code, header, q.id, d)
				}
			}
		}
	}
}

func TestRetryAfterIsBounded(t *testing.T) {
	t.Parallel()
	for value, wait := range map[string]time.Duration{
		"": 0, "30": 30 * time.Second, "-5": 0, "x": 0, "99999999": maxRetryAfter, "99999999999999999999": 0, "4294967295": maxRetryAfter,
		start.Add(time.Minute).Format(http.TimeFormat): time.Minute, start.Add(-time.Minute).Format(http.TimeFormat): 0,
		start.Add(1000 * time.Hour).Format(http.TimeFormat): maxRetryAfter, "1.5": 0,
	} {
		if got := retryAfter(http.Header{"Retry-After": {value}}, start); got != wait {
			t.Errorf("%q: %s", value, got)
		}
	}
}

// TestAReceiverThatIsDownCostsLittleAndIsFoundAgain checks that a webhook pauses if its
// receiver is down, and soon notices when it is back.
func TestAReceiverThatIsDownCostsLittleAndIsFoundAgain(t *testing.T) {
	t.Parallel()
	r, rc, up := withHookThatIsDown(t)
	counting := r.count()
	keys, events := keysAndEvents(300, 2)
	r.enqueue(events...)
	counting.Reset()
	r.pass(10 * time.Hour)
	down := len(rc.requests())
	if writes := counting.Total().Writes(); down > 150 || writes > 150 {
		t.Errorf("10 hours of failure cost %d requests and %d writes", down, writes)
	}
	if r.status("ops").Hook.FailingSince.IsZero() {
		t.Error("the hook does not show that it fails")
	}
	up.Store(true)
	at := r.clock.Elapsed()
	r.pass(time.Hour)
	if took := r.clock.Elapsed() - at; took > maxPause+maxPause/5 {
		t.Errorf("it took %s to find it again", took)
	}
	must(t, checkInOrder(rc.ids()[down:], keys, 2))
	if s := r.status("ops"); s.Pending != 0 || !s.Hook.FailingSince.IsZero() || s.Failures != 0 {
		t.Errorf("%+v", s)
	}
}

// TestNoEventIsGivenUpOnEarly checks that events keep all their attempts if the receiver is
// back for a moment again and again, so that they are sent early.
func TestNoEventIsGivenUpOnEarly(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	r, rc := withHook(t, func(_ int, q request, w http.ResponseWriter, _ *http.Request) {
		if !up.Load() && !strings.HasPrefix(q.id, "good_") {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	keys, events := keysAndEvents(6, 1)
	r.enqueue(events...)
	// The webhook pauses and resumes about every half an hour.
	for seq := uint64(1); r.clock.Elapsed() < 75*time.Hour; seq++ {
		r.pass(30 * time.Minute)
		r.clock.Advance(time.Minute)
		r.enqueue(event("good", seq))
		r.pass(time.Minute)
		r.clock.Advance(20 * time.Minute)
	}
	tries := len(slices.DeleteFunc(rc.ids(), func(id string) bool { return id != "k0_1" }))
	if s := r.status("ops"); s.Hook.Failed != 0 || s.Pending != 6 || tries < 12 {
		t.Fatalf("%+v, %d wait, %d attempts", s.Hook, s.Pending, tries)
	}
	up.Store(true)
	before := len(rc.requests())
	r.pass(40 * time.Hour)
	must(t, checkInOrder(rc.ids()[before:], keys, 1))
}

// TestAClockThatIsSetBackDelaysLittle checks that no attempt comes later than the schedule
// allows after the clock was set back.
func TestAClockThatIsSetBackDelaysLittle(t *testing.T) {
	t.Parallel()
	r, rc := withHook(t, status(500))
	r.enqueue(event("k1", 1))
	r.pass(time.Hour)
	n := len(rc.requests())
	r.halt()
	r.clock.Jump(-10000 * time.Hour)
	next := recovered(t, r.memory, r.clock)
	next.pass(maxDelay)
	if len(rc.requests()) == n {
		t.Error("nothing was tried")
	}
}

// TestAFailureThatIsOverIsNotReadAgain: the hook is stored while it fails, since somebody
// changes it, and a delivery succeeds later. A new process must not count from the failure.
func TestAFailureThatIsOverIsNotReadAgain(t *testing.T) {
	t.Parallel()
	r, _, up := withHookThatIsDown(t)
	r.enqueue(event("k1", 1))
	r.quiet()
	r.update(func(h *Hook) { h.Events = []string{"version.*"} })
	up.Store(true)
	r.pass(time.Hour)
	if s := r.status("ops"); s.Pending != 0 || !s.Hook.FailingSince.IsZero() {
		t.Fatalf("%d events wait, failing since %s", s.Pending, s.Hook.FailingSince)
	}
	r.halt()
	again := rigOn(t, r.memory, r.clock)
	again.Start()
	if s := again.status("ops"); !s.Hook.FailingSince.IsZero() {
		t.Errorf("a new process takes it for failing since %s", s.Hook.FailingSince)
	}
}
