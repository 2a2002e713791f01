// SPDX-License-Identifier: MPL-2.0

package usage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
)

// answer counts a use, as a verification does before it answers.
func answer(t *testing.T, tracker *usage.Tracker, b *usage.Store, now time.Time, id string, version int, source string) {
	t.Helper()
	if first := tracker.Record(now, id, version, source, true); first != nil {
		if err := b.SaveFirstUses(t.Context(), first); err != nil {
			t.Fatalf("remember: %v", err)
		}
	}
}

func wantLaggard(t *testing.T, what string, b *usage.Store, k *keyring.Key, now time.Time, laggard string) {
	t.Helper()
	if v := b.Drained(t.Context(), k, 1, quiet, now); v.Drained || !strings.Contains(v.Why, laggard) {
		t.Errorf("%s: drained %v: %s", what, v.Drained, v.Why)
	}
}

// TestACrashHidesNoSource lets the process crash at each storage operation of a flush. The
// next process knows only what is stored, and must not take the old version for unused,
// however long it is quiet. That holds for uses before and after the version was
// superseded.
func TestACrashHidesNoSource(t *testing.T) {
	t.Parallel()
	for _, used := range []time.Duration{-time.Minute, time.Minute} {
		for fault := range storetest.AtEach(storetest.Crashes...) {
			what := fmt.Sprintf("used at %s, %v", used, fault)
			faulty := storetest.NewFaulty(storetest.NewMemory())
			s, tracker, b := opened(faulty, at(-time.Hour))
			answer(t, tracker, b, at(-30*time.Minute), "k", 1, "c|eu")
			flush(t, b, at(-30*time.Minute))
			answer(t, tracker, b, at(used), "k", 1, "c|us")
			answer(t, tracker, b, at(used), "other", 1, "c|us")
			faulty.Inject(fault)
			err := b.Flush(t.Context(), at(2*time.Minute), week)
			hit := faulty.Failed() > 0
			if hit && !errors.Is(err, storetest.ErrInjected) {
				t.Fatalf("%s: the flush says %v", what, err)
			}
			faulty.Heal()
			for round := range 3 {
				tracker = usage.New(at(3 * time.Minute))
				b = newStore(tracker, s)
				later := at(time.Duration(round+1) * 100 * time.Hour)
				wantLaggard(t, what, b, rolling("k"), later, "not seen on a newer version yet")
				answer(t, tracker, b, at(time.Hour), "k", 2, "c|eu")
				wantLaggard(t, what, b, rolling("k"), later, "us")
				wantLaggard(t, what, b, rolling("other"), later, "us")
				flushAll(t, b, s, at(time.Hour))
				if left, _ := notesIn(faulty).List(t.Context()); len(left) > 0 {
					t.Fatalf("%s: after a flush there are notes: %v", what, left)
				}
				wantLaggard(t, what, b, rolling("k"), later, "us")
			}
			answer(t, tracker, b, at(time.Hour), "k", 2, "c|us")
			if v := b.Drained(t.Context(), rolling("k"), 1, quiet, at(3*time.Hour)); !v.Drained {
				t.Errorf("%s: once all have moved: %s", what, v.Why)
			}
			if use, err := b.Read(t.Context(), "k", at(time.Hour)); err != nil || use[1].Sources["c|us"].Count != 1 {
				t.Errorf("%s: us has used version 1 %d times, %v", what, use[1].Sources["c|us"].Count, err)
			}
			if !hit && fault.At < 3 {
				t.Fatalf("a flush has %d operations", fault.At-1)
			}
		}
	}
}

// TestAFirstUseIsStoredOnce checks that only the first use from a source costs a write.
// After a restart, it is found on the page.
func TestAFirstUseIsStoredOnce(t *testing.T) {
	t.Parallel()
	counting := storetest.NewCounting(storetest.NewMemory())
	_, tracker, b := opened(counting, start)
	writes := func(what string, want int) {
		t.Helper()
		if got := counting.Total(); got.Writes() != want {
			t.Errorf("%s: %s", what, got)
		}
		counting.Reset()
	}
	answer(t, tracker, b, start, "k", 1, "c|eu")
	writes("a first use", 1)
	answer(t, tracker, b, start, "k", 1, "c|eu")
	writes("another one", 0)
	answer(t, tracker, b, start, "k", 1, "c|us")
	writes("another source", 1)
	flush(t, b, start)
	writes("the flush", 2) // the page, and the note that is over
	answer(t, tracker, b, at(time.Minute), "k", 1, "c|us")
	writes("a use after the flush", 0)
	for i := range 100 {
		answer(t, tracker, b, at(time.Minute), "k", 2, fmt.Sprintf("c|%d", i))
	}
	writes("a hundred sources", 33)
	_, tracker, b = opened(counting, at(time.Hour))
	b.Recover(t.Context())
	answer(t, tracker, b, at(time.Hour), "k", 1, "c|us")
	for i := range 100 {
		answer(t, tracker, b, at(time.Hour), "k", 2, fmt.Sprintf("c|%d", i))
	}
	writes("after a start", 0)
	wantLaggard(t, "more than are told apart", b, rolling("k"), at(9*time.Hour), "us")
}

// TestFirstUsesAreStoredTogether checks that all first uses that come during a write are
// stored with the next one.
func TestFirstUsesAreStoredTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keys = 500
		counting := storetest.NewCounting(storetest.NewMemory())
		g := storetest.NewFaulty(counting)
		release := hold(g, "put")
		_, tracker, b := opened(g, start)
		id := func(i int) string { return fmt.Sprintf("key%09d", i) }
		var answered sync.WaitGroup
		for i := range keys {
			answered.Go(func() { answer(t, tracker, b, start, id(i), 1, "c|eu") })
			if i == 0 {
				synctest.Wait()
			}
		}
		synctest.Wait()
		release()
		answered.Wait()
		if got := counting.Total(); got.Put != 2 {
			t.Errorf("%d first uses took %s", keys, got)
		}
		restarted := newStore(usage.New(at(time.Hour)), counting)
		restarted.Recover(t.Context())
		for i := range keys {
			wantLaggard(t, id(i), restarted, rolling(id(i)), at(100*time.Hour), "eu")
		}
	})
}

// TestStorageThatHangsHoldsNobodyUp checks that a verification waits at most two seconds
// for a storage that hangs, and that the log has one line about it.
func TestStorageThatHangsHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := storetest.NewFaulty(storetest.NewMemory())
		release := hold(g, "put")
		tracker, logs := usage.New(start), &strings.Builder{}
		b := usage.NewStore(tracker, pagesIn(g), notesIn(g), clock.NewManual(start), hclog.New(&hclog.LoggerOptions{Output: logs}))
		var hanging, answered sync.WaitGroup
		remember := func(id string) {
			if err := b.SaveFirstUses(t.Context(), tracker.Record(start, id, 1, "c|eu", true)); err == nil {
				t.Errorf("the use of %s is said to be stored", id)
			}
		}
		hanging.Go(func() { _ = b.SaveFirstUses(t.Context(), tracker.Record(start, "first", 1, "c|eu", true)) })
		synctest.Wait()
		for i := range 3 {
			answered.Go(func() { remember(fmt.Sprint(i)) })
		}
		began := time.Now()
		answered.Wait()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("it took %s", took)
		}
		release()
		hanging.Wait()
		if told := strings.Count(logs.String(), "could not be stored"); told != 1 {
			t.Errorf("the log says so %d times: %s", told, logs)
		}
	})
}

// TestClientsGoOnWhereAFirstUseCannotBeStored checks that after a failure, no use waits for
// storage for a while, and that the log has one line about it. A later use stores what is
// missing.
func TestClientsGoOnWhereAFirstUseCannotBeStored(t *testing.T) {
	t.Parallel()
	faulty := storetest.NewFaulty(storetest.NewMemory())
	c, logs := clock.NewManual(start), &strings.Builder{}
	s := &shelf{Storage: faulty}
	tracker := usage.New(start)
	b := usage.NewStore(tracker, pagesIn(s), notesIn(s), c, hclog.New(&hclog.LoggerOptions{Output: logs}))
	fails := func(what string, operations, told int) {
		t.Helper()
		before := faulty.Failed()
		if err := b.SaveFirstUses(t.Context(), tracker.Record(start, "k", 1, "c|us", true)); err == nil {
			t.Errorf("%s: the use is said to be stored", what)
		}
		if got := faulty.Failed() - before; got != operations {
			t.Errorf("%s: storage was asked %d times", what, got)
		}
		if got := strings.Count(logs.String(), "could not be stored"); got != told {
			t.Errorf("%s: the log says so %d times: %s", what, got, logs)
		}
	}
	faulty.Inject(storetest.Fault{At: 1, Rest: true})
	fails("a first use", 1, 1)
	for range 10 {
		fails("right after it", 0, 1)
	}
	c.Advance(5 * time.Second)
	fails("later", 1, 2)
	fails("right after that", 0, 2)
	faulty.Heal()
	c.Advance(5 * time.Second)
	answer(t, tracker, b, start, "k", 1, "c|us")
	answer(t, tracker, b, start, "k", 1, "c|eu")
	crashed := newStore(usage.New(at(time.Hour)), s)
	crashed.Recover(t.Context())
	wantLaggard(t, "after a crash", crashed, rolling("k"), at(100*time.Hour), "us")
}

// TestANoteThatCannotBeReadIsNotDrained checks that no version counts as drained while a
// note cannot be read, because it may be about any of them. The log names the note once. If
// it is deleted, versions can drain again.
func TestANoteThatCannotBeReadIsNotDrained(t *testing.T) {
	t.Parallel()
	for _, data := range []string{"{", `{"schema": 99, "uses": []}`, `{"schema": 1, "uses": 7}`} {
		const path = "firstuse/0000000000000007"
		memory, logs := storetest.NewMemory(), &strings.Builder{}
		must(t, memory.Put(t.Context(), &logical.StorageEntry{Key: path, Value: []byte(data)}))
		s := &shelf{Storage: memory}
		tracker := usage.New(at(-time.Hour))
		b := usage.NewStore(tracker, pagesIn(s), notesIn(s), clock.NewManual(start), hclog.New(&hclog.LoggerOptions{Output: logs}))
		answer(t, tracker, b, start, "k", 2, "c|eu")
		for range 3 {
			b.Recover(t.Context())
			wantLaggard(t, data, b, rolling("k"), at(100*time.Hour), "could not be read")
		}
		if strings.Count(logs.String(), path) != 1 {
			t.Errorf("the log says: %s", logs)
		}
		flushAll(t, b, s, start)
		if left := memory.Paths("firstuse/"); len(left) != 1 {
			t.Errorf("of the notes there are %v", left)
		}
		must(t, memory.Delete(t.Context(), path))
		b.Recover(t.Context())
		wantDrained(t, true, b.Drained(t.Context(), rolling("k"), 1, quiet, at(100*time.Hour)))
	}
}

// TestADeletedKeyIsNotBroughtBack checks that a deleted key does not return to its page by
// a use that was under way, or by a note that a crash has left. Its notes are deleted, too.
func TestADeletedKeyIsNotBroughtBack(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	s, tracker, b := opened(memory, start)
	stored := func(what string) {
		t.Helper()
		flushAll(t, b, s, start)
		if page, err := pagesIn(s).GetRaw(t.Context(), "r"); err != nil || strings.Contains(string(page), "gone") || !strings.Contains(string(page), "stays") {
			t.Errorf("%s: the page is %s, %v", what, page, err)
		}
		if left := memory.Paths("firstuse/"); len(left) > 0 {
			t.Errorf("%s: there are %v", what, left)
		}
	}
	answer(t, tracker, b, start, "k", 1, "c|eu")
	b.Forget("k")
	flushAll(t, b, s, start)
	if left := memory.Paths("firstuse/"); len(left) > 0 {
		t.Errorf("a deleted key leaves %v", left)
	}
	answer(t, tracker, b, start, "stays", 1, "c|eu")
	b.Forget("gone")
	answer(t, tracker, b, start, "gone", 1, "c|eu")
	stored("a late use")
	answer(t, tracker, b, start, "gone later", 1, "c|eu")
	answer(t, tracker, b, start, "stays", 2, "c|eu")
	_, _, b = opened(memory, at(time.Hour))
	b.Deleted = func(_ context.Context, keyID string) bool { return keyID == "gone later" }
	b.Recover(t.Context())
	stored("a note of a deleted key")
	if got := count(t, b, "stays", start); got != 1 {
		t.Errorf("version 1 of the other key was used %d times", got)
	}
}

// TestWhatIsSaidToBeRememberedIs checks that no first use is reported as stored if it is
// not, even if storage answers just as the time is over.
func TestWhatIsSaidToBeRememberedIs(t *testing.T) {
	t.Parallel()
	said := 0
	for range 100 {
		synctest.Test(t, func(t *testing.T) {
			memory := storetest.NewMemory()
			tracker := usage.New(start)
			b := usage.NewStore(tracker, pagesIn(slow(memory, "get", 2*time.Second)), notesIn(memory), clock.NewManual(start), hclog.NewNullLogger())
			err := b.RetryFirstUses(t.Context(), tracker.Record(start, "k", 1, "c|eu", true))
			if stored := len(memory.Paths("firstuse/")) > 0; err == nil && !stored {
				t.Error("it is said to be stored, and is not")
			}
			if err != nil {
				said++
			}
			time.Sleep(time.Minute)
		})
	}
	if said == 0 {
		t.Error("storage was never too slow")
	}
}
