// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/fence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// formerLeader is the storage of a node that has lost the lead, but does not know it.
// Vault's cache still shows it the old entries. Lists are up to date, and nothing can be
// written.
type formerLeader struct {
	*storetest.Memory
	old atomic.Pointer[storetest.Memory] // nil while it leads
	// charges counts the failed attempts to take charge.
	charges atomic.Int64
}

func (f *formerLeader) Get(ctx context.Context, path string) (*logical.StorageEntry, error) {
	if old := f.old.Load(); old != nil {
		return old.Get(ctx, path)
	}
	return f.Memory.Get(ctx, path)
}

func (f *formerLeader) Put(ctx context.Context, entry *logical.StorageEntry) error {
	if f.old.Load() != nil {
		if strings.HasPrefix(entry.Key, "charge/") {
			f.charges.Add(1)
		}
		return errNoLeader
	}
	return f.Memory.Put(ctx, entry)
}

func (f *formerLeader) Delete(ctx context.Context, path string) error {
	if f.old.Load() != nil {
		return errNoLeader
	}
	return f.Memory.Delete(ctx, path)
}

var errNoLeader = errors.New("node is not the leader")

// until waits until a check of storage, which is under way, has found something.
func until(t *testing.T, what string, found func() bool) {
	t.Helper()
	soon(t, 10*time.Second, what, func() {
		for !found() {
			<-clock.System().After(time.Millisecond)
		}
	})
}

// twoLeaders returns a mount whose keys are cached, and another process that has taken
// charge of it. The first one still reads old entries.
func twoLeaders(t *testing.T) (first, second *mount, tokens []string) {
	t.Helper()
	memory := storetest.NewMemory()
	storage := &formerLeader{Memory: memory}
	first = newMountOn(t, memory, storage, clock.NewManual(epoch))
	first.role(nil)
	tokens = []string{first.key("acme", nil), first.key("globex", nil)}
	first.wantCodes("VALID VALID", tokens...)
	first.tell()
	storage.old.Store(memory.Clone())
	second = newMountOn(t, memory, memory, first.clock)
	second.write("revoke/acme", object{"version": 1, "force": true})
	second.wantCodes("REVOKED VALID", tokens...)
	return first, second, tokens
}

// TestAProcessThatIsSupersededAnswersNothing checks that a process gives no verdict any
// more one second after another one has taken charge, if storage shows that.
func TestAProcessThatIsSupersededAnswersNothing(t *testing.T) {
	t.Parallel()
	// asks returns what is asked for the revoked token.
	asks := func(revoked string) map[string]logical.Request {
		const read, write = logical.ReadOperation, logical.UpdateOperation
		return map[string]logical.Request{
			"verify":          {Operation: write, Path: "verify", Data: object{"api_key": revoked}},
			"verify, a batch": {Operation: write, Path: "verify", Data: object{"batch_input": []any{object{"api_key": revoked}, object{"api_key": "of no known form"}}}},
			"sync":            {Operation: read, Path: "sync", Data: object{"verifier": "eu", "boot": "b"}},
			"lookup":          {Operation: write, Path: "lookup", Data: object{"key_ids": []any{strings.Repeat("a", 12)}}},
			"usage":           {Operation: write, Path: "usage", Data: object{"verifier": "eu", "boot": "b", "sequence": 1}},
			"static-creds":    {Operation: read, Path: "static-creds/acme"},
			"metadata":        {Operation: read, Path: "keys/globex"},
			"a rotation":      {Operation: write, Path: "rotate/globex"},
		}
	}
	for name := range asks("") {
		for _, idle := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, idle %v", name, idle), func(t *testing.T) {
				t.Parallel()
				first, second, tokens := twoLeaders(t)
				if idle {
					first.clock.Advance(fence.Fresh) // the request itself waits for the answer
				} else {
					first.clock.Advance(fence.Every)
					first.code(tokens[1]) // starts a check of storage
					until(t, "the fence", first.engineNow().fence.KnownSuperseded)
				}
				ask := asks(tokens[0])[name]
				if a := first.request(ask.Operation, ask.Path, ask.Data); a.status != http.StatusServiceUnavailable || !strings.Contains(a.errText, "taken charge") || len(a.data) > 0 {
					t.Errorf("the first process answers %s", a)
				}
				second.wantCodes("REVOKED VALID", tokens...)
			})
		}
	}
}

// TestAProcessThatIsSupersededEndsItsWork checks that a process that has lost the lead
// drops its caches, writes nothing more, and says so once in the log.
func TestAProcessThatIsSupersededEndsItsWork(t *testing.T) {
	t.Parallel()
	first, second, tokens := twoLeaders(t)
	e := first.engineNow()
	first.clock.Advance(fence.Fresh)
	first.answers(http.StatusServiceUnavailable, logical.UpdateOperation, "verify", object{"api_key": tokens[0]})
	eventually(t, "standing down", func() bool { return e.store.CachedKey(second.keyID("acme")) == nil })
	before := second.snapshot()
	if err := first.PeriodicFunc(t.Context(), &logical.Request{Storage: first.storage}); err != nil {
		t.Error(err)
	}
	first.Cleanup(t.Context())
	second.wantSameStorage("the first process", before)
	if said := strings.Count(first.logs.String(), "[WARN]"); said != 1 || !strings.Contains(first.logs.String(), "two nodes") {
		t.Errorf("it warned %d times:\n%s", said, first.logs.String())
	}
}

// TestAFailingStorageStopsNoCachedKey checks that cached keys are accepted while storage
// fails, for any time.
func TestAFailingStorageStopsNoCachedKey(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(nil)
	acme := m.key("acme", nil)
	m.wantCodes("VALID", acme)
	m.tell()
	faulty.Inject(storetest.Fault{At: 1, Rest: true})
	for range 100 {
		m.clock.Advance(time.Minute)
		m.wantCodes("VALID", acme)
	}
	faulty.Heal()
	m.clock.Advance(time.Minute)
	m.wantCodes("VALID", acme)
}

func TestAStartTakesChargeAndTheFirstTickTidies(t *testing.T) {
	t.Parallel()
	m, acme := mountWithAcme(t, nil)
	for n := range 3 {
		m = m.reopen()
		if got := m.memory.Paths("charge/"); len(got) != n+2 {
			t.Errorf("after %d starts: %q", n+2, got)
		}
	}
	m.engineNow().fence.Tidy(t.Context())
	if got := m.memory.Paths("charge/"); len(got) != 1 || !strings.HasPrefix(got[0], "charge/0000000004-") {
		t.Errorf("after tidying: %q", got)
	}
	m.clock.Advance(time.Minute)
	m.wantCodes("VALID", acme)
}

// TestAStartThatCannotTakeChargeWorks checks that a mount also starts if it cannot store
// that it is in charge. It does so later.
func TestAStartThatCannotTakeChargeWorks(t *testing.T) {
	t.Parallel()
	base, acme := mountWithAcme(t, nil)
	base.Cleanup(t.Context())
	for _, kind := range []storetest.Kind{storetest.List, storetest.Put} {
		for _, applied := range []bool{false, true} {
			memory := base.memory.Clone()
			faulty := storetest.NewFaulty(memory)
			faulty.Inject(storetest.Fault{At: 1, Applied: applied, Only: func(op storetest.Op) bool { return op.Kind == kind && strings.HasPrefix(op.Path, "charge/") }})
			m := newMountOn(t, memory, faulty, clock.NewManual(epoch))
			if faulty.Failed() != 1 {
				t.Fatalf("the start makes no %v under charge/", kind)
			}
			m.wantCodes("VALID", acme)
			m.clock.Advance(fence.Every)
			m.wantCodes("VALID", acme)
			until(t, "taking charge", func() bool { return len(memory.Paths("charge/")) > 1 })
			if got := memory.Paths("charge/"); len(got) != 2 || !strings.HasPrefix(got[1], "charge/0000000002-") {
				t.Errorf("%v, applied %v: %q", kind, applied, got)
			}
		}
	}
}

// TestACrashOfAStartLeavesNoFence checks that after a start that was interrupted at any
// point, the next one is in charge.
func TestACrashOfAStartLeavesNoFence(t *testing.T) {
	t.Parallel()
	base, acme := mountWithAcme(t, nil)
	base.Cleanup(t.Context())
	last := 0
	for fault := range storetest.AtEach(storetest.Crashes...) {
		last = fault.At
		memory := base.memory.Clone()
		faulty := storetest.NewFaulty(memory)
		faulty.Inject(fault)
		crashed := newIdleMount(t, memory, faulty, clock.NewManual(epoch))
		_ = crashed.Initialize(t.Context(), &logical.InitializationRequest{Storage: faulty})
		m := newMountOn(t, memory, memory, clock.NewManual(epoch))
		m.clock.Advance(fence.Fresh)
		m.wantCodes("VALID", acme)
		names := memory.Paths("charge/")
		if last := names[len(names)-1]; !strings.HasSuffix(last, m.engineNow().store.Feed().Position().Epoch) {
			t.Errorf("%v: the last of %q is not the one at work", fault, names)
		}
	}
	if last != 8 {
		t.Errorf("a start makes %d operations, want 7", last-1)
	}
}

// TestAProcessThatMayNotWriteAnswersNothing checks that a process gives no verdict once a
// write has shown that another node leads. When it leads again, it answers again.
func TestAProcessThatMayNotWriteAnswersNothing(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	storage := &formerLeader{Memory: memory}
	m := newMountOn(t, memory, storage, clock.NewManual(epoch))
	m.role(nil)
	token := m.key("acme", nil)
	m.wantCodes("VALID", token)
	storage.old.Store(memory)   // it cannot see who leads, for example because its disk is full
	m.wantCodes("VALID", token) // nothing has shown it yet
	// The first use from a source is a write.
	m.answers(http.StatusServiceUnavailable, logical.UpdateOperation, "verify", object{fieldAPIKey: token, fieldSource: "elsewhere"})
	if a := m.request(logical.UpdateOperation, "rotate/acme", nil); a.status < http.StatusInternalServerError {
		t.Errorf("rotate answers %s", a)
	}
	for n := range int64(3) {
		for path, data := range map[string]object{"verify": {fieldAPIKey: token}, "lookup": {"key_ids": []any{"0123456789ab"}}} {
			m.answers(http.StatusServiceUnavailable, logical.UpdateOperation, path, data)
		}
		m.clock.Advance(fence.Every)
		m.request(logical.UpdateOperation, "verify", object{fieldAPIKey: token})
		until(t, "an attempt to take charge", func() bool { return storage.charges.Load() > n })
	}
	storage.old.Store(nil)
	until(t, "taking charge", func() bool {
		m.clock.Advance(fence.Every)
		m.request(logical.UpdateOperation, "verify", object{fieldAPIKey: token})
		return !m.engineNow().fence.WritesRefused()
	})
	m.wantCodes("VALID", token)
}
