// SPDX-License-Identifier: MPL-2.0

package store_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// start is the beginning of an hour.
var start = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// world is a store on a storage that counts, fails and can be copied.
type world struct {
	t        *testing.T
	clock    *clock.Manual
	memory   *storetest.Memory
	faulty   *storetest.Faulty
	counting *storetest.Counting
	store    *store.Store
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, clock: clock.NewManual(start), memory: storetest.NewMemory()}
	w.open()
	return w
}

// open opens a new store on what is stored.
func (w *world) open(options ...func(*store.Options)) {
	w.t.Helper()
	w.faulty = storetest.NewFaulty(w.memory)
	w.counting = storetest.NewCounting(w.faulty)
	s, err := store.Open(w.t.Context(), w.counting, w.clock, rand.Reader, true, options...)
	must(w.t, err)
	w.store = s
}

// restart starts a new process on what is stored.
func (w *world) restart() {
	w.t.Helper()
	w.memory = w.memory.Clone()
	w.open()
}

func testKey(id string) *keyring.Key {
	return &keyring.Key{
		Schema: keyring.Schema, ID: id, Name: "name-" + id, Role: "r", CreatedTime: start,
		Versions: []keyring.Version{{Number: 1, State: keyring.StateActive, Digest: token.Sum(id), CreatedTime: start, ActivatedTime: start}},
	}
}

func (w *world) create(id string, due time.Time) *keyring.Key {
	w.t.Helper()
	k := testKey(id)
	must(w.t, w.store.CommitKey(w.t.Context(), nil, k, due))
	return k
}

func (w *world) commit(k *keyring.Key, due time.Time) *keyring.Key {
	w.t.Helper()
	next := k.Clone()
	must(w.t, w.store.CommitKey(w.t.Context(), k, next, due))
	return next
}

func (w *world) key(id string) *keyring.Key {
	w.t.Helper()
	k, err := w.store.Key(w.t.Context(), id)
	must(w.t, err)
	return k
}

// owner returns the id of the key that has a name, or "".
func (w *world) owner(name string) string {
	w.t.Helper()
	k, err := w.store.KeyByName(w.t.Context(), name)
	must(w.t, err)
	if k == nil {
		return ""
	}
	return k.ID
}

// putRole stores the role "r".
func (w *world) putRole() {
	w.t.Helper()
	must(w.t, w.store.PutRole(w.t.Context(), role.New("r")))
}

// role returns the role "r", or nil.
func (w *world) role() *role.Role {
	w.t.Helper()
	r, err := w.store.Role(w.t.Context(), "r")
	must(w.t, err)
	return r
}

func (w *world) dueMinutes() []int64 {
	w.t.Helper()
	minutes, err := w.store.DueMinutes(w.t.Context())
	must(w.t, err)
	return minutes
}

func (w *world) dueIn(minute int64) []string {
	w.t.Helper()
	ids, err := w.store.DueIn(w.t.Context(), minute)
	must(w.t, err)
	return ids
}

// tick handles everything that is due, as a job does, and returns the ids of the keys.
func (w *world) tick() []string {
	w.t.Helper()
	var all []string
	for _, m := range w.dueMinutes() {
		ids := w.dueIn(m)
		for _, id := range ids {
			must(w.t, w.store.DropDue(w.t.Context(), m, id))
		}
		all = append(all, ids...)
		must(w.t, w.store.MinuteDone(w.t.Context(), m))
	}
	must(w.t, w.store.RemoveMarkers(w.t.Context()))
	return all
}

// expectTick calls tick, and checks which keys were due.
func (w *world) expectTick(want ...string) {
	w.t.Helper()
	if got := w.tick(); !slices.Equal(got, want) {
		w.t.Fatalf("at %s due are %q, want %q", w.clock.Now().Format(time.TimeOnly), got, want)
	}
}

// expectCost checks the operations of storage since the last start or reset.
func (w *world) expectCost(what string, want storetest.Counts) {
	w.t.Helper()
	if got := w.counting.Total(); got != want {
		w.t.Errorf("%s cost %v, want %v: %v", what, got, want, w.counting.Ops())
	}
}

func (w *world) raw(path, value string) {
	w.t.Helper()
	must(w.t, w.memory.Put(w.t.Context(), &logical.StorageEntry{Key: path, Value: []byte(value)}))
}

func (w *world) stored(path string) string {
	w.t.Helper()
	entry, err := w.memory.Get(w.t.Context(), path)
	must(w.t, err)
	if entry == nil {
		return ""
	}
	return string(entry.Value)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func minutes(m int) time.Time { return start.Add(time.Duration(m) * time.Minute) }

func minuteOf(t time.Time) int64 { return t.Unix() / 60 }

func TestOpenCostsTheSameForAnyNumberOfKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.expectCost("the first start", storetest.Counts{Get: 1, Put: 1, List: 1})
	for i := range 3000 {
		w.create(fmt.Sprintf("k%d", i), minutes(i))
	}
	w.restart()
	w.expectCost("a start", storetest.Counts{Get: 1, List: 1})
}

func TestReadOnlyNodeDoesNotSetUp(t *testing.T) {
	t.Parallel()
	m := storetest.NewMemory()
	_, err := store.Open(t.Context(), m, clock.NewManual(start), rand.Reader, false)
	if err == nil || !strings.Contains(err.Error(), store.ErrReadOnly.Error()) || m.Len() != 0 {
		t.Errorf("Open = %v with %d entries stored", err, m.Len())
	}
}

// TestWritesOfEachOperation checks the limits that the design sets.
func TestWritesOfEachOperation(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(10)) // this also writes the marker of the hour
	w.counting.Reset()
	k := w.create("b", minutes(20))
	if got := w.counting.Total().Writes(); got != 5 {
		t.Errorf("create took %d writes: %v", got, w.counting.Ops())
	}
	w.counting.Reset()
	k = w.commit(k, minutes(90))
	if got := w.counting.Total(); got.Writes() > 4 || got.Reads() > 0 {
		t.Errorf("a new due time took %v: %v", got, w.counting.Ops())
	}
	w.counting.Reset()
	k = w.commit(k, minutes(90))
	w.expectCost("the same due time", storetest.Counts{Put: 1})
	w.counting.Reset()
	for range 3 {
		if got := w.key("b"); got != k {
			t.Fatal("the key is not the one that was stored")
		}
		if got, err := w.store.KeyByName(t.Context(), "name-b"); got != k || err != nil {
			t.Fatalf("KeyByName = %v, %v", got, err)
		}
	}
	w.expectCost("cached reads", storetest.Counts{Get: 1})
}

func TestImportsTakeAtMostSixWritesOnceThereWasOne(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.imported("a", "a")
	w.counting.Reset()
	must(t, w.store.CommitKey(t.Context(), nil, importedKey("b", "b"), minutes(11)))
	if got := w.counting.Total().Writes(); got > 6 {
		t.Errorf("an import took %d writes: %v", got, w.counting.Ops())
	}
}

func TestRolesAndConfigAreReadOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.putRole()
	must(t, w.store.UpdateConfig(t.Context(), func(c *store.Config) error { c.LeakRate = 7; return nil }))
	w.restart()
	w.counting.Reset()
	for range 3 {
		if got := w.role(); got.Name != "r" {
			t.Fatalf("Role = %v", got)
		}
		if got, err := w.store.Config(t.Context()); err != nil || got.LeakRate != 7 || got.UsageRetention != store.DefaultConfig().UsageRetention {
			t.Fatalf("Config = %v, %v", got, err)
		}
	}
	w.expectCost("reads", storetest.Counts{Get: 2})
	if got := w.store.CacheUse(); !slices.Contains(got, store.CacheUse{Cache: "roles", Hits: 2, Misses: 1}) {
		t.Errorf("CacheUse = %v", got)
	}
	must(t, w.store.DeleteRole(t.Context(), "r"))
	if got := w.role(); got != nil {
		t.Errorf("a deleted role is still there: %v", got)
	}
}

func TestFailedChangeOfConfigWritesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	before := w.memory.Len()
	err := w.store.UpdateConfig(t.Context(), func(c *store.Config) error { c.LeakRate = 9; return fmt.Errorf("no") })
	if err == nil || w.memory.Len() != before {
		t.Errorf("err is %v and %d entries were written", err, w.memory.Len()-before)
	}
	if c, err := w.store.Config(t.Context()); err != nil || c.LeakRate != 60 {
		t.Errorf("Config = %v, %v", c, err)
	}
}

// TestASlowRotationKeepsItsOverlap also checks that only a rotated key gets a summary without a list.
func TestASlowRotationKeepsItsOverlap(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	k := w.create("a", minutes(5))
	if got, err := w.store.Summary(t.Context(), "a"); err != nil || got != k {
		t.Errorf("a new key has a summary of its own: %v", err)
	}
	next := k.Clone()
	next.Recorded = start
	next.Versions = []keyring.Version{{Number: 1, State: keyring.StateRetiring, AcceptedUntil: minutes(5)}, {Number: 2, State: keyring.StateActive}}
	w.clock.Advance(time.Minute)
	must(t, w.store.CommitKey(t.Context(), k, next, minutes(5)))
	if got, err := w.store.Summary(t.Context(), "a"); err != nil || got == next || !got.Versions[0].AcceptedUntil.Equal(minutes(6)) {
		t.Errorf("Summary = %+v, %v; want a copy, with an overlap until minute 6", got, err)
	}
}
