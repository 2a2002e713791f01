// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestTheFirstImportWaitsForVerifiers checks that the first import of a token from another
// mount waits. Verifiers may still refuse all ids that this mount has not made.
func TestTheFirstImportWaitsForVerifiers(t *testing.T) {
	t.Parallel()
	other := mountWithRole(t, nil)
	m := mountWithRole(t, nil)
	var paused time.Duration // the longest wait: the rows of an import wait at the same time
	var mu sync.Mutex
	m.Backend.pause = func(ctx context.Context, d time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		if names, err := m.engineNow().store.Names(ctx); err != nil || d > paused && len(names) > 1 {
			t.Errorf("there are %v, %v while verifiers may refuse what is imported", names, err)
		}
		paused = max(paused, d)
		m.clock.Advance(d)
	}
	marks := func() any { return m.ok(logical.ReadOperation, "sync", object{"verifier": "edge"})["id_marks"] }
	item := func(name string) object {
		return object{"name": name, "role": "r", "import_key": other.key(name, nil)}
	}

	if marks() == nil {
		t.Fatal("a new mount tells no marks")
	}
	m.clock.Advance(time.Second)
	m.key("made-here", nil)
	m.write("import", object{"batch_input": []any{item("tried")}, "dry_run": true})
	if paused != 0 || marks() == nil {
		t.Errorf("a key that was made here, and an import that was only tried, waited for %s", paused)
	}
	m.clock.Advance(time.Second)
	if m.write("import", object{"batch_input": []any{item("first"), item("second")}}); paused != store.MarksLife-time.Second {
		t.Errorf("the first imports waited for %s", paused)
	}
	wantEqual(t, "the marks of a mount with imports", marks(), nil)
	paused = 0
	if m.write("keys/third", without(item("third"), "name")); paused != 0 {
		t.Errorf("a later import waited, too: for %s", paused)
	}
}

// TestOnlyImportsWaitThatVerifiersMayRefuse checks that only tokens with an id in them
// wait, because verifiers refuse only those.
func TestOnlyImportsWaitThatVerifiersMayRefuse(t *testing.T) {
	t.Parallel()
	_, foreign := mountWithAcme(t, nil)
	for name, c := range map[string]struct {
		fields object
		wait   time.Duration
	}{
		"a token of another system":  {object{"import_key": primary}, 0},
		"two of them":                {object{"import_key": primary, "import_previous": []any{secondary}}, 0},
		"one of another mount":       {object{"import_key": foreign}, store.MarksLife},
		"one with a wrong checksum":  {object{"import_key": foreign + "x"}, store.MarksLife},
		"one beside another":         {object{"import_key": primary, "import_previous": []any{foreign}}, store.MarksLife},
		"one of which it is unknown": {object{"import_sha256": token.Sum(foreign).Hex()}, store.MarksLife},
	} {
		m, waited := mountWithRole(t, nil), time.Duration(0)
		m.Backend.pause = func(_ context.Context, d time.Duration) { waited += d }
		m.ok(logical.ReadOperation, "sync", object{"verifier": "edge"})
		c.fields["role"] = "r"
		if m.write("keys/imported", c.fields); waited != c.wait {
			t.Errorf("%s waits for %s, want %s", name, waited, c.wait)
		}
	}
}

// TestAnImportThatIsGivenUpMakesNoKey checks that an import whose request ended during the
// wait makes no key. If it is repeated, it waits for the rest of the time, even if another
// process answers.
func TestAnImportThatIsGivenUpMakesNoKey(t *testing.T) {
	t.Parallel()
	_, foreign := mountWithAcme(t, nil)
	m := mountWithRole(t, nil)
	m.ok(logical.ReadOperation, "sync", object{"verifier": "edge"})
	ctx, cancel := context.WithCancel(t.Context())
	m.Backend.pause = func(context.Context, time.Duration) { cancel() }
	fields := object{"role": "r", "import_key": foreign}
	if resp, err := m.HandleRequest(ctx, m.newRequest(logical.CreateOperation, "keys/moved", fields)); err == nil {
		t.Fatalf("an import that was given up is answered %v", resp)
	}
	m.wantCodes("NOT_FOUND", foreign)
	if wait, err := m.engineNow().store.ExpectImport(t.Context()); err != nil || wait != store.MarksLife {
		t.Errorf("the next attempt waits for %s, %v", wait, err)
	}
	m = m.reopen()
	waited := time.Duration(0)
	m.Backend.pause = func(_ context.Context, d time.Duration) { waited = d }
	m.write("keys/moved", fields)
	if m.wantCodes("VALID", foreign); waited < store.MarksLife {
		t.Errorf("after a start in between it waits for %s", waited)
	}
}

// TestAfterAStartTheFirstImportWaitsForTheLeaderBefore checks that an import also waits
// after a start, because the former leader may have given verifiers the marks.
func TestAfterAStartTheFirstImportWaitsForTheLeaderBefore(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m = m.reopen()
	wantEqual(t, "marks before it is known who made keys", m.ok(logical.ReadOperation, "sync", object{"verifier": "edge"})["id_marks"], nil)
	stopOn(t, m.engineNow().tick(t.Context()))
	if got := m.ok(logical.ReadOperation, "sync", object{"verifier": "edge"}); got["id_marks"] == nil {
		t.Error("no marks are told after the first tick")
	}
	if wait, err := m.engineNow().store.ExpectImport(t.Context()); err != nil || wait <= store.MarksLife {
		t.Errorf("after a start an import waits for %s, %v", wait, err)
	}
}
