// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// acmeMount returns a mount with the role r, which has these fields, and the token of its key "acme".
func acmeMount(t tester, role object) (*mount, string) {
	t.Helper()
	m := newMount(t)
	m.role(role)
	return m, m.key("acme", nil)
}

// countedMount returns a mount whose accesses to storage are counted.
func countedMount(t *testing.T) (*mount, *storetest.Counting) {
	t.Helper()
	memory := storetest.NewMemory()
	counting := storetest.NewCounting(memory)
	return newMountOn(t, memory, counting, clock.NewManual(epoch)), counting
}

func noErr(t tester, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantSome checks the fields of got that want names. One that must be absent is nil in want.
func wantSome(t tester, what string, got, want object) {
	t.Helper()
	for name, value := range want {
		if !same(got[name], value) {
			t.Errorf("%s: %s is %s, want %s, in %v", what, name, toJSON(got[name]), toJSON(value), got)
		}
	}
}

// wantSaid checks that a text has each of words.
func wantSaid(t tester, what, said string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(said, word) {
			t.Errorf("%s: %q is not in %s", what, word, said)
		}
	}
}

// wantSameStorage checks that what has happened since before has changed nothing.
func (m *mount) wantSameStorage(what string, before snapshot) {
	m.t.Helper()
	if diff := before.diff(m.snapshot()); diff != "" {
		m.t.Errorf("%s changed %s", what, diff)
	}
}

// answers makes a request that must get this status. Unlike with refused, storage may change.
func (m *mount) answers(status int, op logical.Operation, path string, data object) *answer {
	m.t.Helper()
	a := m.request(op, path, data)
	if a.status != status {
		m.t.Fatalf("%s %s: got %s, want status %d", op, path, a, status)
	}
	return a
}

// wantOnlyWarnings checks that a request has succeeded with one warning for each of words, in this order.
func (m *mount) wantOnlyWarnings(a *answer, words ...string) {
	m.t.Helper()
	if a.status >= 300 || !slices.EqualFunc(a.warnings, words, strings.Contains) {
		m.t.Errorf("got %s, want the warnings %q", a, words)
	}
}

// transitions returns the history of a key, newest first.
func (m *mount) transitions(name string) (all []object) {
	m.t.Helper()
	for _, one := range list(m.t, m.read("history/" + name)["transitions"]) {
		all = append(all, aMap(m.t, one))
	}
	return all
}

// putRaw writes an entry behind the back of the engine.
func (m *mount) putRaw(path, value string) {
	m.t.Helper()
	noErr(m.t, m.memory.Put(m.t.Context(), &logical.StorageEntry{Key: path, Value: []byte(value)}))
}

// editStored changes an entry behind the back of the engine.
func (m *mount) editStored(path string, edit func(stored object)) {
	m.t.Helper()
	entry, err := m.memory.Get(m.t.Context(), path)
	noErr(m.t, err)
	stored := object{}
	noErr(m.t, entry.DecodeJSON(&stored))
	edit(stored)
	m.putRaw(path, toJSON(stored))
}
