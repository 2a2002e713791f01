// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"
)

// wantSaid checks that a text has each of words.
func wantSaid(t tester, what, said string, words ...string) {
	t.Helper()
	for _, word := range words {
		wantMention(t, what, said, word)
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

// editStored changes an entry behind the back of the engine.
func (m *mount) editStored(path string, edit func(stored object)) {
	m.t.Helper()
	entry, err := m.memory.Get(m.t.Context(), path)
	stopOn(m.t, err)
	stored := object{}
	stopOn(m.t, entry.DecodeJSON(&stored))
	edit(stored)
	m.put(path, []byte(toJSON(stored)))
}
