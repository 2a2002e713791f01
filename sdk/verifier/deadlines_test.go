// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

func TestALostFeedIsBridgedUpToMaxStale(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var logged bytes.Buffer
		e, v, id, apiKey := withCachedKey(t, func(c *verifier.Config) { c.Logger = slog.New(slog.NewTextHandler(&logged, nil)) })
		time.Sleep(time.Second - time.Millisecond)
		e.set(func() { e.down = true })
		lost := time.Now().Add(-time.Second + time.Millisecond)
		time.Sleep(time.Until(lost.Add(10*time.Minute - time.Millisecond)))
		v.accepts(apiKey)
		if h := v.Health(); !h.Ready || h.FeedAge < 9*time.Minute || h.LastError == nil {
			t.Errorf("health %+v", h)
		}
		time.Sleep(time.Millisecond)
		v.unavailable(apiKey)
		v.unavailable(newToken(t, id))
		if h := v.Health(); h.Ready {
			t.Errorf("health %+v", h)
		}
		e.set(func() { e.down = false })
		v.accepts(apiKey) // by a lookup
		time.Sleep(poll)
		if h := v.Health(); !h.Ready || h.LastError != nil || h.FeedAge > poll {
			t.Errorf("health %+v", h)
		}
		if n := strings.Count(logged.String(), "the feed of changes is lost"); n != 1 {
			t.Errorf("the loss was told %d times:\n%s", n, logged.String())
		}
		if n := strings.Count(logged.String(), "the feed of changes is back"); n != 1 {
			t.Errorf("the return was told %d times", n)
		}
		if strings.Contains(logged.String(), apiKey) {
			t.Error("a key was logged")
		}
	})
}

// TestMaxStaleCountsFromTheQuestion checks that max_stale counts from when the verifier has
// asked the feed. The answer may be as old as that.
func TestMaxStaleCountsFromTheQuestion(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, _, apiKey := withCachedKey(t, func(c *verifier.Config) { c.MaxStale = 5 * time.Second })
		const way = 1500 * time.Millisecond
		var asked time.Time
		e.set(func() {
			e.spoilSync = func(*verifier.SyncAnswer) {
				e.set(func() { e.down, asked = true, time.Now() }) // the last answer
				time.Sleep(way)
			}
		})
		time.Sleep(poll + way)
		if v.Stats().Syncs != 2 {
			t.Fatalf("%d good answers, want the first and a slow one", v.Stats().Syncs)
		}
		time.Sleep(time.Until(asked.Add(5*time.Second - time.Millisecond)))
		v.accepts(apiKey)
		time.Sleep(time.Millisecond)
		v.unavailable(apiKey)
	})
}

func TestRecordsAreRevalidatedWithinFiveMinutes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		ids, keys := e.manyKeys(t, 1200)
		v := start(t, e, func(c *verifier.Config) { c.FirstFill = true })
		time.Sleep(poll)
		v.acceptsAll(keys)
		if n := e.asked(); n != 2 {
			t.Fatalf("%d lookups of a first fill of two pages", n)
		}
		// A change that the feed never names is noticed, too.
		e.set(func() {
			for _, id := range ids {
				r := *e.keys[id]
				r.Enabled = false
				e.keys[id] = &r
			}
		})
		time.Sleep(5 * time.Minute)
		batches := e.asked() - 2
		if batches < 10 || batches > 45 {
			t.Errorf("%d lookups revalidated 1200 records: want them spread, and in batches", batches)
		}
		for _, k := range keys[:20] {
			v.refuses(record.CodeDisabled, k)
		}
	})
}

func TestARecordIsNotUsedPastFiveMinutesWhileTheFeedIsWell(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, _, apiKey := withCachedKey(t)
		e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return true } })
		time.Sleep(5*time.Minute - 2*time.Second)
		v.accepts(apiKey)
		time.Sleep(4 * time.Second)
		v.unavailable(apiKey)
	})
}

func TestNothingIsAcceptedLateOrRefusedEarly(t *testing.T) {
	for _, rtt := range []time.Duration{0, 4 * time.Millisecond, 120 * time.Millisecond} {
		inBubbleNamed(t, rtt.String(), func(t *testing.T) {
			e := newEngine()
			id, apiKey := e.key(t)
			e.set(func() { e.delay = rtt })
			v := start(t, e)
			time.Sleep(poll)
			v.accepts(apiKey)
			overlap := 3 * time.Second
			ends := time.Now().Add(overlap)
			e.rotate(t, id, overlap)
			accepted, refused := time.Time{}, time.Time{}
			for time.Now().Before(ends.Add(time.Second)) {
				before := time.Now()
				r := v.verify(apiKey)
				after := time.Now()
				switch r.Verdict {
				case verifier.Accepted:
					accepted = after
					// The answer to a lookup may arrive after the deadline. What counts
					// is when the verifier answers.
					if !after.Before(ends) {
						t.Fatalf("accepted %s past the deadline", after.Sub(ends))
					}
				case verifier.Refused:
					if refused.IsZero() {
						refused = after
					}
					if after.Before(ends) {
						t.Fatalf("refused %s before the deadline, asked %s before it", ends.Sub(after), ends.Sub(before))
					}
					if r.Code != record.CodeRetired {
						t.Fatalf("refused for %s", r.Code)
					}
				case verifier.Unavailable, verifier.VerdictUnknown:
					t.Fatalf("unavailable %s from the deadline", time.Until(ends))
				}
				time.Sleep(time.Millisecond)
			}
			if gap := ends.Sub(accepted); gap > rtt+5*time.Millisecond {
				t.Errorf("last accepted %s before the deadline", gap)
			}
			if late := refused.Sub(ends); late > rtt+5*time.Millisecond {
				t.Errorf("first refused %s after the deadline", late)
			}
		})
	}
}

func TestTheClockIsVaultsAndNotOurs(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, time.Hour} {
		inBubbleNamed(t, ahead.String(), func(t *testing.T) {
			var logged bytes.Buffer
			e := newEngine()
			e.set(func() { e.ahead = ahead })
			id, apiKey := e.key(t)
			v := polled(t, e, func(c *verifier.Config) { c.Logger = slog.New(slog.NewTextHandler(&logged, nil)) })
			e.rotate(t, id, 10*time.Second)
			v.accepts(apiKey)
			time.Sleep(9 * time.Second)
			v.accepts(apiKey)
			time.Sleep(time.Second + 2*time.Millisecond)
			v.refuses(record.CodeRetired, apiKey)
			if got := v.Health().Skew; (got + ahead).Abs() > 10*time.Millisecond {
				t.Errorf("a skew of %s, want %s", got, -ahead)
			}
			if n := strings.Count(logged.String(), "the wall clock differs"); n != 1 {
				t.Errorf("the skew was told %d times:\n%s", n, logged.String())
			}
			if got := e.lastSync().Skew; (got + ahead).Abs() > 10*time.Millisecond {
				t.Errorf("sync was told a skew of %s", got)
			}
		})
	}
}

func TestScopesNarrowAtTheEndOfTheOverlap(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withKey(t)
		e.rotate(t, id, 10*time.Second)
		e.change(id, func(r *record.Record) {
			r.Versions[0].AcceptedUntil = r.Versions[0].AcceptedUntil.Add(time.Hour)
			r.Versions[0].LateScopes = &[]string{"orders:read"}
		})
		time.Sleep(poll)
		writes := verifier.Check{Scopes: []string{"orders:write"}}
		v.accepts(apiKey, writes)
		time.Sleep(10 * time.Second)
		asked := e.asked()
		if r := v.accepts(apiKey); len(r.Scopes) != 1 || r.Scopes[0] != "orders:read" {
			t.Errorf("scopes %v", r.Scopes)
		}
		e.wantLookups(t, asked) // none in the late part of an overlap
		v.refuses(record.CodeInsufficientScope, apiKey, writes)
	})
}

// TestAPastedKeyHasOneTimeout checks that VerifyTimeout bounds the whole call, although a key
// in quotes is looked up twice: without them, and as it is written.
func TestAPastedKeyHasOneTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e, func(c *verifier.Config) { c.VerifyTimeout = time.Second })
		e.set(func() { e.delay = 900 * time.Millisecond })
		began := time.Now()
		v.unavailable(`"legacy-0123456789abcdef"`)
		if took := time.Since(began); took > time.Second || e.asked() < 2 {
			t.Errorf("it took %s, with %d lookups", took, e.asked())
		}
	})
}

// TestTheTimeOfASuspendedMachineCounts suspends the machine, which stops the clock of Go. Without Vault, no key is
// accepted for longer than MaxStale. With it, an old version ends on time, and nothing has to be looked up again.
func TestTheTimeOfASuspendedMachineCounts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, m := newEngine(), newMachine(t)
		id, former := e.key(t)
		v := m.start(e)
		suspend := func(d time.Duration) {
			e.set(func() { e.ahead += d })
			m.suspended.Add(int64(d))
			time.Sleep(poll)
		}
		v.accepts(former)
		current := e.rotate(t, id, time.Hour)
		v.accepts(current)
		time.Sleep(poll)
		resets := v.Stats().Resets
		suspend(50 * time.Minute)
		v.accepts(former)
		e.setDown(true)
		suspend(9 * time.Minute)
		v.accepts(current)
		suspend(time.Minute)
		v.unavailable(current)
		e.setDown(false)
		time.Sleep(poll)
		v.refuses(record.CodeRetired, former)
		v.accepts(current)
		if n := v.Stats().Resets; n != resets {
			t.Errorf("%d resets, had %d", n, resets)
		}
	})
}
