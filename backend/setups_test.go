// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// mountWithRole returns a new mount that has the role r with these fields.
func mountWithRole(t tester, role object) *mount {
	t.Helper()
	m := newMount(t)
	m.role(role)
	return m
}

// mountWithAcme is mountWithRole with the key acme. It also returns its API key.
func mountWithAcme(t tester, role object) (*mount, string) {
	t.Helper()
	m := mountWithRole(t, role)
	return m, m.key("acme", nil)
}

// mountWithHolder is mountWithAcme for a role whose holders can replace their keys.
func mountWithHolder(t tester, role object) (*mount, string) {
	t.Helper()
	m := newMount(t)
	m.selfRole(role)
	return m, m.key("acme", nil)
}

// mountThatCounts is mountWithRole on a storage that counts its operations.
func mountThatCounts(t tester, role object) (*mount, *storetest.Counting) {
	t.Helper()
	memory := storetest.NewMemory()
	counting := storetest.NewCounting(memory)
	m := newMountOn(t, memory, counting, clock.NewManual(epoch))
	m.role(role)
	return m, counting
}

// numberedKeys makes n keys, from k0 on, and returns their API keys.
func (m *mount) numberedKeys(n int) (apiKeys []string) {
	m.t.Helper()
	for i := range n {
		apiKeys = append(apiKeys, m.key(fmt.Sprint("k", i), nil))
	}
	return apiKeys
}

// mapAt returns the map that is nested in data under these names.
func mapAt(t tester, data object, names ...string) object {
	t.Helper()
	for _, name := range names {
		data = aMap(t, data[name])
	}
	return data
}

// stopOn ends the test if err is not nil.
func stopOn(t tester, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantEqual checks that a client sees no difference between two values.
func wantEqual(t tester, what string, got, want any) {
	t.Helper()
	if !same(got, want) {
		t.Errorf("%s: got %s, want %s", what, toJSON(got), toJSON(want))
	}
}

// wantValues checks some fields of an answer. nil stands for a field without a value.
func wantValues(t tester, what string, got, want object) {
	t.Helper()
	for field, value := range want {
		wantEqual(t, what+", "+field, got[field], value)
	}
}

// wantMention checks that a text contains these words.
func wantMention(t tester, what, got, words string) {
	t.Helper()
	if !strings.Contains(got, words) {
		t.Errorf("%s: %q is not in %s", what, words, got)
	}
}

// wantAnswer checks the status of an answer, and that its error contains each of words.
func wantAnswer(t tester, what string, a *answer, status int, words ...string) {
	t.Helper()
	if a.status != status {
		t.Errorf("%s: got %s, want status %d", what, a, status)
	}
	for _, word := range words {
		wantMention(t, what, a.errText, word)
	}
}
