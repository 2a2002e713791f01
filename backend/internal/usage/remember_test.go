// SPDX-License-Identifier: MPL-2.0

package usage_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
)

// hold blocks the operations that begin with op until release is called.
func hold(f *storetest.Faulty, op string) (release func()) {
	open := make(chan struct{})
	f.Before(func(o storetest.Op) {
		if strings.HasPrefix(o.String(), op) {
			<-open
		}
	})
	return func() { close(open) }
}

// twoPages is a storage with a page for each of two keys.
func twoPages(t *testing.T) *storetest.Memory {
	t.Helper()
	memory := storetest.NewMemory()
	for _, name := range []string{"0", "1"} {
		must(t, memory.Put(t.Context(), &logical.StorageEntry{Key: "usage/" + name, Value: []byte(`{"schema":1,"keys":{}}`)}))
	}
	return memory
}

// TestAFlushThatHangsHoldsNoFirstUseUp checks that no verification waits for a flush that
// hangs in storage, whichever page its key is on.
func TestAFlushThatHangsHoldsNoFirstUseUp(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"put usage/", "delete firstuse/"} {
		synctest.Test(t, func(t *testing.T) {
			faulty := storetest.NewFaulty(twoPages(t))
			_, tracker, b := opened(faulty, start)
			answer(t, tracker, b, start, "k", 1, "c|eu")
			release := hold(faulty, op)
			var flushing sync.WaitGroup
			flushing.Go(func() { _ = b.Flush(t.Context(), start, week) })
			synctest.Wait()
			began := time.Now()
			for i := range 10 {
				answer(t, tracker, b, start, fmt.Sprint("key", i), 1, "c|eu")
			}
			answer(t, tracker, b, start, "k", 1, "c|us")
			b.Forget("k")
			if took := time.Since(began); took > 0 {
				t.Errorf("%s hangs: uses waited for %s", op, took)
			}
			release()
			flushing.Wait()
		})
	}
}

// TestAHerdReadsAPageOnce checks that many first uses after a start share one read of each
// page, and one listing of the pages.
func TestAHerdReadsAPageOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		counting := storetest.NewCounting(twoPages(t))
		faulty := storetest.NewFaulty(counting)
		_, tracker, b := opened(faulty, start)
		counting.Reset()
		release := hold(faulty, "get usage/")
		var answered sync.WaitGroup
		for i := range 500 {
			answered.Go(func() { answer(t, tracker, b, start, fmt.Sprint("key", i), 1, "c|eu") })
		}
		synctest.Wait()
		release()
		answered.Wait()
		if got := counting.Total(); got.Get != 2 || got.List != 1 {
			t.Errorf("500 first uses took %s", got)
		}
	})
}

// slow returns a storage in which the operations that begin with op take d, even if the caller has given up.
func slow(s logical.Storage, op string, d time.Duration) logical.Storage {
	f := storetest.NewFaulty(s)
	f.Before(func(o storetest.Op) {
		if strings.HasPrefix(o.String(), op) {
			time.Sleep(d)
		}
	})
	return f
}

// TestAWriteThatHadToWaitHasItsFullTime checks that a write which had to wait for another
// one is still stored, although the requests that wait for it have given up.
func TestAWriteThatHadToWaitHasItsFullTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		memory := storetest.NewMemory()
		_, tracker, b := opened(slow(memory, "put", 1900*time.Millisecond), start)
		var answered sync.WaitGroup
		answered.Go(func() { answer(t, tracker, b, start, "k", 1, "c|eu") })
		synctest.Wait()
		began := time.Now()
		if err := b.SaveFirstUses(t.Context(), tracker.Record(start, "other", 1, "c|us", true)); err == nil {
			t.Error("two writes of 1.9 s took less than 2 s")
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("it took %s", took)
		}
		answered.Wait()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		restarted := newStore(usage.New(at(time.Hour)), memory)
		restarted.Recover(t.Context())
		wantLaggard(t, "the second", restarted, rolling("other"), at(100*time.Hour), "us")
	})
}

// TestNotesAreNotReadByRequests checks that the notes of earlier processes are read in the
// background, and again after a failure. Until they are known, no version counts as
// drained.
func TestNotesAreNotReadByRequests(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	_, tracker, b := opened(memory, start)
	for i := range 300 {
		answer(t, tracker, b, start, fmt.Sprint("key", i), 1, "c|us")
	}
	counting := storetest.NewCounting(memory)
	faulty := storetest.NewFaulty(counting)
	_, tracker, b = opened(faulty, at(time.Hour))
	counting.Reset()
	answer(t, tracker, b, at(time.Hour), "key7", 2, "c|eu")
	later := at(100 * time.Hour)
	if slices.ContainsFunc(counting.Ops(), func(op storetest.Op) bool { return op.Kind != storetest.Put && strings.HasPrefix(op.Path, "firstuse/") }) {
		t.Errorf("a use took %v", counting.Ops())
	}
	for fault := range storetest.AtEach(storetest.Fault{}) {
		faulty.Inject(fault)
		if b.Recover(t.Context()); faulty.Failed() > 0 {
			wantLaggard(t, "after a failure", b, rolling("key7"), later, "not known yet")
		}
	}
	wantLaggard(t, "at last", b, rolling("key7"), later, "us")
	counting.Reset()
	b.Recover(t.Context())
	if got := counting.Total(); got.All() != 0 {
		t.Errorf("once all are read it takes %s", got)
	}
	_, _, b = opened(memory, at(time.Hour))
	wantLaggard(t, "who asks before the first tick", b, rolling("key7"), later, "us")
	_, _, b = opened(storetest.NewMemory(), start)
	wantDrained(t, true, b.Drained(t.Context(), rolling("k"), 1, quiet, later)) // there are no notes
}

// void is a storage that drops what is written, and counts the writes.
type void struct {
	logical.Storage
	puts int
}

func (v *void) Put(context.Context, *logical.StorageEntry) error { v.puts++; return nil }
func (v *void) Delete(context.Context, string) error             { return nil }

// TestFirstUsesAreBounded checks that the first uses of 100,000 keys take few writes and
// little memory, and that they ask for flushes. After that, one more is stored only once
// there was a flush. The test measures memory, so no other may run beside it.
func TestFirstUsesAreBounded(t *testing.T) { //nolint:paralleltest // see above
	const keys = 100_000
	notes := &void{}
	s := &shelf{Storage: storetest.NewMemory()}
	tracker := usage.New(start)
	asked := 0
	b := usage.NewStore(tracker, pagesIn(s), notesIn(notes), clock.NewManual(start), hclog.NewNullLogger(), func(o *usage.Options) {
		o.FlushSoon = func() { asked++ }
	})
	heap := func() uint64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return stats.HeapAlloc
	}
	before := heap()
	for i := 0; i < keys; i += 1000 {
		firsts := make([]*usage.FirstUse, 1000)
		for n := range firsts {
			firsts[n] = &usage.FirstUse{KeyID: fmt.Sprintf("key%09d", i+n), Version: 1, Source: fmt.Sprintf("entity:0f5c3e9a-7d10-4c1b-9f0e-%012d|eu", i+n), At: start}
		}
		must(t, b.SaveFirstUses(t.Context(), firsts...))
	}
	took := heap() - before
	t.Logf("%d first uses: %d writes, %d KiB", keys, notes.puts, took>>10)
	if notes.puts > 2*keys/1000 || took > 30<<20 || asked != 4 {
		t.Errorf("%d writes, %d KiB, asked for %d flushes", notes.puts, took>>10, asked)
	}
	more := tracker.Record(start, "one more", 1, "c|eu", true)
	if err := b.SaveFirstUses(t.Context(), more); err == nil || asked != 5 {
		t.Errorf("one more: %v, asked for %d flushes", err, asked)
	}
	flushAll(t, b, s, start)
	puts := notes.puts
	if err := b.SaveFirstUses(t.Context(), more); err != nil || notes.puts != puts {
		t.Errorf("after the flushes: %v, %d writes", err, notes.puts-puts)
	}
}
