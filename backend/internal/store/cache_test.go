// SPDX-License-Identifier: MPL-2.0

package store_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// gate blocks the first operation that matches until it is opened.
type gate struct {
	reached, open chan struct{}
	once          sync.Once
}

func newGate() *gate { return &gate{reached: make(chan struct{}), open: make(chan struct{})} }

// hold returns a hook that blocks the first operation of this kind and path.
func (g *gate) hold(want storetest.Op) func(storetest.Op) {
	return func(op storetest.Op) {
		if op == want {
			g.once.Do(func() {
				close(g.reached)
				<-g.open
			})
		}
	}
}

// upTo runs do in the background until it reaches a gate. finish opens the gate, and waits for it.
func (w *world) upTo(g *gate, do func() error) (finish func()) {
	done := make(chan error)
	go func() { done <- do() }()
	<-g.reached
	return func() {
		w.t.Helper()
		close(g.open)
		must(w.t, <-done)
	}
}

// TestAReaderThatOverlapsAWriterLeavesNothingStale checks that a reader which has read the
// old value before or during a write does not leave it in the cache.
func TestAReaderThatOverlapsAWriterLeavesNothingStale(t *testing.T) {
	t.Parallel()
	key := storetest.Op{Kind: storetest.Get, Path: "key/a"}
	write := storetest.Op{Kind: storetest.Put, Path: "key/a"}
	for _, fails := range []bool{false, true} {
		for _, ends := range []string{"before the write lands", "after the write landed", "after the write returned"} {
			t.Run(fmt.Sprintf("%s, failing %v", ends, fails), func(t *testing.T) {
				t.Parallel()
				w := newWorld(t)
				k := w.create("a", minutes(5))
				w.restart()
				reader, early, late := newGate(), newGate(), newGate()
				w.faulty.After(func(op storetest.Op) {
					reader.hold(key)(op)
					late.hold(write)(op)
				})
				w.faulty.Before(early.hold(write))
				read := make(chan struct{})
				go func() {
					defer close(read)
					if got, err := w.store.Key(t.Context(), "a"); err != nil || got == nil {
						t.Errorf("Key = %v, %v", got, err)
					}
				}()
				<-reader.reached // it has read the old value
				next := k.Clone()
				next.HandoverID = "new"
				if fails {
					w.faulty.Inject(storetest.Fault{At: 1, WritesOnly: true, Applied: true})
				}
				written := make(chan error)
				go func() { written <- w.store.CommitKey(t.Context(), k, next, minutes(5)) }()
				finish := func(here string) {
					if here == ends {
						close(reader.open)
						<-read
					}
				}
				<-early.reached
				finish("before the write lands")
				close(early.open)
				<-late.reached
				finish("after the write landed")
				close(late.open)
				if err := <-written; (err != nil) != fails {
					t.Fatalf("CommitKey = %v", err)
				}
				finish("after the write returned")
				if got := w.key("a"); got.HandoverID != "new" {
					t.Error("the cache kept the old value")
				}
			})
		}
	}
}

// TestAReaderThatIsOvertakenLeavesNothingStale checks the same for a key that is deleted during
// the read, and for one that another node replaces.
func TestAReaderThatIsOvertakenLeavesNothingStale(t *testing.T) {
	t.Parallel()
	overtaken := func(by func(*world, *keyring.Key)) *keyring.Key {
		w := newWorld(t)
		k := w.create("a", minutes(5))
		w.restart()
		reader := newGate()
		w.faulty.After(reader.hold(storetest.Op{Kind: storetest.Get, Path: "key/a"}))
		finish := w.upTo(reader, func() error { _, err := w.store.Key(t.Context(), "a"); return err })
		by(w, k)
		finish()
		return w.key("a")
	}
	if got := overtaken((*world).remove); got != nil {
		t.Errorf("the deleted key is still cached: %+v", got)
	}
	replace := func(w *world, _ *keyring.Key) {
		w.raw("key/a", strings.Replace(w.stored("key/a"), `"role":"r"`, `"role":"other"`, 1))
		w.store.Invalidate("key/a")
	}
	if overtaken(replace).Role != "other" {
		t.Error("the cache kept what another node had overwritten")
	}
}

// TestConcurrentReadersAndWriters checks that once a write has returned, no reader gets an
// older value. Run it with -race.
func TestConcurrentReadersAndWriters(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ids := []string{"a", "b", "c"}
	for _, id := range ids {
		w.create(id, minutes(5))
	}
	var all sync.WaitGroup
	for _, id := range ids {
		var written atomic.Int64
		all.Go(func() {
			k := w.key(id)
			for i := 1; i <= 200; i++ {
				next := k.Clone()
				next.RotateAt = minutes(i)
				if err := w.store.CommitKey(t.Context(), k, next, minutes(5)); err != nil {
					t.Error(err)
					return
				}
				k = next
				written.Store(int64(i))
			}
		})
		for range 2 {
			all.Go(func() {
				for i := range 300 {
					least := int(written.Load())
					k, err := w.store.KeyByName(t.Context(), "name-"+id)
					if err != nil || k == nil {
						t.Errorf("KeyByName = %v, %v", k, err)
						return
					}
					if k.RotateAt.Before(minutes(least)) && least > 0 {
						t.Errorf("read %s after %d was written", k.RotateAt, least)
						return
					}
					if i%10 == 0 {
						w.store.Invalidate("key/" + id)
						w.store.Invalidate("name/name-" + id)
					}
				}
			})
		}
	}
	all.Wait()
}

// TestInvalidateForgetsWhatTheStoreWrote checks this for each kind of entry. The test takes
// the paths from what the store has written.
func TestInvalidateForgetsWhatTheStoreWrote(t *testing.T) {
	t.Parallel()
	for kind, found := range map[string]func(w *world) bool{
		"key/":      func(w *world) bool { return w.key("a") != nil },
		"name/":     func(w *world) bool { return w.owner("name-a") != "" },
		"imported/": func(w *world) bool { return w.byImport("imported-elsewhere-1") != nil },
		"role/":     func(w *world) bool { return w.role() != nil },
	} {
		w := newWorld(t)
		w.putRole()
		w.imported("a", "imported-elsewhere-1")
		path := w.memory.Paths(kind)[0]
		if !found(w) {
			t.Fatalf("%q is not found", path)
		}
		must(t, w.memory.Delete(t.Context(), path))
		if !found(w) {
			t.Errorf("%q is not cached", path)
		}
		if w.store.Invalidate(path); found(w) {
			t.Errorf("%q is found after its invalidation", path)
		}
	}
}

// TestInvalidationOfAnotherNodesImport checks that an imported token is found once another
// node has imported it, although it was cached as unknown before.
func TestInvalidationOfAnotherNodesImport(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	other := &world{t: t, clock: w.clock, memory: w.memory}
	other.open()
	const secret = "imported-elsewhere-2"
	if k := other.byImport(secret); k != nil {
		t.Fatalf("KeyByImport = %v", k)
	}
	if has, err := other.store.HasImports(t.Context()); has || err != nil {
		t.Fatalf("HasImports = %v, %v", has, err)
	}
	w.imported("a", secret)
	for _, op := range w.counting.Ops() {
		if op.Kind == storetest.Put {
			other.store.Invalidate(op.Path)
		}
	}
	if has, err := other.store.HasImports(t.Context()); !has || err != nil {
		t.Errorf("HasImports = %v, %v", has, err)
	}
	if other.byImport(secret) == nil {
		t.Error("the import is not found")
	}
}

func TestInvalidateForgetsConfig(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	if _, err := w.store.Config(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.raw("config", `{"leak_rate":5}`)
	w.store.Invalidate("config")
	if c, err := w.store.Config(t.Context()); err != nil || c.LeakRate != 5 {
		t.Errorf("Config = %+v, %v", c, err)
	}
	for _, odd := range []string{"", "/", "unknown", "due/1/x", "dueh/1"} {
		w.store.Invalidate(odd)
	}
}

// TestConcurrentImportsAndLookups is for the race detector, and is about the mount's own
// entry.
func TestConcurrentImportsAndLookups(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			k := importedKey(fmt.Sprintf("k%d", i), fmt.Sprintf("imported-elsewhere-%d", i))
			if err := w.store.CommitKey(t.Context(), nil, k, minutes(5)); err != nil {
				t.Error(err)
			}
			if got, err := w.store.KeyByImport(t.Context(), k.Versions[0].Digest, func() error { return nil }); err != nil || got != k {
				t.Errorf("KeyByImport = %v, %v", got, err)
			}
		})
		all.Go(func() {
			w.store.Invalidate("mount/state")
			if _, err := w.store.HasImports(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// TestAFailedOpeningLeavesTheFormerStoreAsItWas checks that the old store still works if a
// new one cannot be opened, because it may be needed for long.
func TestAFailedOpeningLeavesTheFormerStoreAsItWas(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(5))
	position := w.store.Feed().Position()
	for fault := range storetest.AtEach(storetest.Fault{}) {
		faulty := storetest.NewFaulty(w.memory)
		faulty.Inject(fault)
		_, err := store.Open(t.Context(), faulty, w.clock, rand.Reader, true, func(o *store.Options) { o.Former = w.store })
		if err == nil {
			if fault.At != 3 {
				t.Errorf("an opening took %d operations of storage, want 2", fault.At-1)
			}
			return
		}
		w.counting.Reset()
		if w.key("a"); w.counting.Total().All() != 0 || w.store.Feed().Position() != position {
			t.Errorf("after a %v, the former store has lost its caches or its place in the feed", fault)
		}
	}
}

// TestASuccessorSharesLocksAndCaches checks that operations that are still under way on the
// old store exclude those on the new one, which then sees what they wrote.
func TestASuccessorSharesLocksAndCaches(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	k := w.create("a", minutes(5))
	former := w.store
	position := former.Feed().Position()
	w.open(func(o *store.Options) { o.Former = former })
	w.counting.Reset()
	if w.key("a"); w.counting.Under("key/").Get != 1 {
		t.Error("the successor trusts what its predecessor had cached")
	}
	if w.store.Feed() != former.Feed() || !w.store.Feed().Since(position).Reset {
		t.Error("a verifier that followed the predecessor is not told to read everything again")
	}
	unlock := former.LockKey("a")
	locked := make(chan func())
	go func() { locked <- w.store.LockKey("a") }()
	next := k.Clone()
	next.Disabled = true
	must(t, former.CommitKey(t.Context(), k, next, minutes(5)))
	select {
	case <-locked:
		t.Fatal("both hold the lock of the key")
	default:
	}
	unlock()
	defer (<-locked)()
	if !w.key("a").Disabled {
		t.Error("the successor does not see what its predecessor wrote")
	}
}
