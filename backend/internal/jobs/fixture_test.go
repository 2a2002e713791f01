// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/evidence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

var epoch = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)

// lines is a log that can be read while it is written.
type lines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// fixture has the keys of a mount, and what works on them.
type fixture struct {
	t      *testing.T
	memory *storetest.Memory
	faulty *storetest.Faulty
	count  *storetest.Counting
	clock  *clock.Manual
	log    *lines
	store  *store.Store
	keeper *lifecycle.Keeper
	ticker *Ticker
	bulk   *Bulk
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return openFixture(t, storetest.NewMemory(), clock.NewManual(epoch))
}

// withKeys returns a fixture with n keys that rotate each hour.
func withKeys(t *testing.T, n int) *fixture {
	t.Helper()
	f := newFixture(t)
	f.role(nil)
	f.keys(n)
	return f
}

func openFixture(t *testing.T, memory *storetest.Memory, c *clock.Manual) *fixture {
	t.Helper()
	f := &fixture{t: t, memory: memory, faulty: storetest.NewFaulty(memory), clock: c, log: &lines{}}
	f.count = storetest.NewCounting(f.faulty)
	logger := hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: f.log})
	s, err := store.Open(t.Context(), f.count, c, rand.Reader, true)
	must(t, err)
	f.store = s
	tracker := usage.New(c.Now())
	uses := usage.NewStore(tracker, s.UsagePages(), s.FirstUses(), c, logger)
	f.keeper = &lifecycle.Keeper{
		Store: s, Clock: c, Rand: rand.Reader, Uses: uses, Logger: logger,
		Observers: []lifecycle.Observer{{Before: evidence.New(s, uses, c, logger).KeepEnded}},
		Unqueued:  worker.NewQueue[string](worker.New("events", logger), lifecycle.MaxUnqueuedKeys), Outbox: noOutbox{}, JobOver: func(string) bool { return false },
	}
	uses.Recover(t.Context())
	f.ticker, f.bulk = NewTicker(f.keeper, logger, func(Run) {}), NewBulk(NewRunningJobs(s), f.keeper, logger)
	return f
}

// noOutbox is the outbox of a mount without webhooks.
type noOutbox struct{}

func (noOutbox) Copy(context.Context, *keyring.Key, []keyring.Event) error { return nil }
func (noOutbox) Claimable(context.Context, *keyring.Key) (bool, string, error) {
	return false, "there is no webhook", nil
}

// restart returns a new process on what is stored.
func (f *fixture) restart() *fixture {
	f.t.Helper()
	return openFixture(f.t, f.memory.Clone(), f.clock)
}

func (f *fixture) role(change func(*role.Role)) {
	f.t.Helper()
	r := role.New("r")
	r.RotationPeriod, r.OverlapPeriod = time.Hour, 10*time.Minute
	// These tests are only about changes of keys, not about events.
	r.NotifyBefore, r.Reminders = new(time.Duration(0)), []int{}
	if change != nil {
		change(r)
	}
	must(f.t, f.store.PutRole(f.t.Context(), r))
}

func (f *fixture) keys(n int) {
	f.t.Helper()
	for i := range n {
		f.create(lifecycle.Spec{Name: fmt.Sprintf("k%d", i), Role: "r"})
	}
}

func (f *fixture) create(spec lifecycle.Spec) {
	f.t.Helper()
	_, err := f.keeper.Create(f.t.Context(), spec, keyring.Cause{Actor: "test"})
	must(f.t, err)
}

// put writes to storage behind the back of the store.
func (f *fixture) put(path, value string) {
	must(f.t, f.memory.Put(f.t.Context(), &logical.StorageEntry{Key: path, Value: []byte(value)}))
}

func (f *fixture) key(i int) *keyring.Key {
	f.t.Helper()
	k, err := f.store.KeyByName(f.t.Context(), fmt.Sprintf("k%d", i))
	if err != nil || k == nil {
		f.t.Fatalf("key %d: %v, %v", i, k, err)
	}
	return k
}

// rotated returns how many of the first n keys have a second version. None may have a
// third.
func (f *fixture) rotated(n int) int {
	f.t.Helper()
	count := 0
	for i := range n {
		switch latest := f.key(i).Latest(); latest {
		case 1:
		case 2:
			count++
		default:
			f.t.Errorf("key %d has version %d", i, latest)
		}
	}
	return count
}

func (f *fixture) allRotated(n int) {
	f.t.Helper()
	if got := f.rotated(n); got != n {
		f.t.Errorf("%d of %d keys are rotated", got, n)
	}
}

func (f *fixture) tick() Run {
	f.t.Helper()
	sum, err := f.ticker.Tick(f.t.Context())
	must(f.t, err)
	return sum
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
