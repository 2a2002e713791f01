// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"errors"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestNoPanicReachesVault checks that the engine recovers from every panic, because a panic
// would end the process, which other mounts may share.
func TestNoPanicReachesVault(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(nil)
	open := m.opened()
	put := func(e *engine) {
		m.Backend.mu.Lock()
		defer m.Backend.mu.Unlock()
		m.open = e
	}
	t.Cleanup(func() { put(open) })
	put(nil)
	faulty.Before(func(storetest.Op) { panic("storage") })
	t.Cleanup(func() { faulty.Before(nil) })
	req := &logical.Request{Operation: logical.CreateOperation, Path: "roles/r", Storage: m.storage}
	if _, _, err := m.HandleExistenceCheck(t.Context(), req); !errors.Is(err, errInternal) {
		t.Errorf("an existence check answers %v", err)
	}
	if err := m.initialize(t.Context(), &logical.InitializationRequest{Storage: m.storage}); !errors.Is(err, errInternal) {
		t.Errorf("the initialization answers %v", err)
	}
	if err := m.periodic(t.Context(), req); !errors.Is(err, errInternal) {
		t.Errorf("the periodic function answers %v", err)
	}
	put(&engine{})
	m.invalidate(t.Context(), "key/a")
}

// TestAFilingThatCannotBeMadeIsTriedAgain checks that a key whose place in the due index
// could not be stored is filed later.
func TestAFilingThatCannotBeMadeIsTriedAgain(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(nil)
	m.key("a", nil)
	id := m.keyID("a")
	e := m.opened()
	e.store.Invalidate("key/" + id)
	faulty.Inject(storetest.Fault{At: 1, Rest: true})
	e.store.Reindex.PutBack(id)
	if err := e.keeper.ReindexQueued(t.Context()); err == nil {
		t.Fatal("the filing succeeded")
	}
	faulty.Heal()
	wantEqual(t, "keys that wait to be filed", len(e.store.Reindex.Items()), 1)
}

// TestAPanicHoldsUpNoOtherSighting checks that a key whose change causes a panic does not keep what
// was noticed about others from being written.
func TestAPanicHoldsUpNoOtherSighting(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(nil)
	names := []string{"k0", "k1", "k2", "k3"}
	tokens := m.numberedKeys(len(names))
	bad := "key/" + m.keyID("k0")
	faulty.Before(func(op storetest.Op) {
		if op.Kind == storetest.Put && op.Path == bad {
			panic("a fault of this key")
		}
	})
	for i, name := range names {
		m.read("static-creds/" + name)
		m.wantCodes("VALID", tokens[i])
	}
	e := m.engineNow()
	if err := e.tellOnce(t.Context()); !errors.Is(err, panics.Err) {
		t.Errorf("the run says %v", err)
	}
	e.useEvents.queued.Range(func(id, _ any) bool {
		t.Errorf("%v counts as queued", id)
		return true
	})
	for _, name := range names[1:] {
		if k := m.stored(m.keyID(name)); k.Versions[0].FirstReadTime.IsZero() || k.Versions[0].FirstUsedTime.IsZero() {
			t.Errorf("that %s was read and used is not recorded: %+v", name, k.Versions[0])
		}
	}
	faulty.Before(nil)
	m.read("static-creds/k0")
	m.tell()
	if k := m.stored(m.keyID("k0")); k.Versions[0].FirstReadTime.IsZero() || k.Versions[0].FirstUsedTime.IsZero() {
		t.Errorf("later, that the key was read and used is not recorded: %+v", k.Versions[0])
	}
}
