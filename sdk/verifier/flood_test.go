// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// flood presents this many unknown keys, one each millisecond, while do runs.
func (v *edge) flood(keys int, stranger func(i int) string, do func()) {
	var presenting sync.WaitGroup
	for i := range keys {
		apiKey := stranger(i)
		presenting.Go(func() {
			time.Sleep(time.Duration(i) * time.Millisecond)
			if r := v.verify(apiKey); r.Verdict == verifier.Accepted {
				v.t.Error("an unknown key is accepted")
			}
		})
	}
	do()
	presenting.Wait()
}

// TestStrangersAreAskedAboutTogether checks that a flood of unknown keys makes few
// requests. The number of requests matters to Vault much more than their size.
func TestStrangersAreAskedAboutTogether(t *testing.T) {
	for name, stranger := range map[string]func(t *testing.T, i int) string{
		"keys of the usual form":       func(t *testing.T, i int) string { return newToken(t, benchID(i)) },
		"what only an import could be": func(_ *testing.T, i int) string { return strings.Repeat("x", 20+i%200) + benchID(i) },
	} {
		inBubbleNamed(t, name, func(t *testing.T) {
			e := newEngine()
			e.set(func() { e.tellsImports, e.delay = true, 3*time.Millisecond })
			v := polled(t, e, rates(5000, 5000))
			_, apiKey := e.key(t)
			v.accepts(apiKey)
			before := e.asked()
			const milliseconds = 2000
			v.flood(milliseconds, func(i int) string { return stranger(t, i) }, func() {})
			// There is one lookup for each pause. The first and last strangers come
			// alone, and have a few more.
			if lookups := e.asked() - before; lookups > milliseconds/20+20 {
				t.Errorf("%d lookups in %d ms", lookups, milliseconds)
			}
		})
	}
}

// TestTheFirstImportIsAcceptedAtOnce checks that an imported key is accepted even if
// similar keys were refused a moment ago, because there were no imports.
func TestTheFirstImportIsAcceptedAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		e.set(func() { e.tellsImports = true })
		v := polled(t, e)
		v.refuses(record.CodeMalformed, "legacy-key-0123456789-a")
		v.refuses(record.CodeMalformed, "legacy-key-0123456789-b")
		e.imported(t, "legacy-key-0123456789-c")
		v.accepts("legacy-key-0123456789-c")
	})
}

// TestAFloodHoldsUpNoKey checks that during a flood of unknown keys, a new key is accepted
// at once, because Vault has it in memory. A key that Vault has to read is accepted after a
// moment.
func TestAFloodHoldsUpNoKey(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		id, old := e.key(t)
		e.set(func() { e.hasMemory, e.cold = true, map[string]bool{id: true} })
		v := polled(t, e, rates(10, 10))
		_, first := e.key(t)
		v.accepts(first) // from now on, the verifier knows that Vault answers from memory
		v.flood(3000, func(i int) string { return newToken(t, benchID(i)) }, func() {
			time.Sleep(500 * time.Millisecond)
			if v.Stats().Limited == 0 {
				t.Error("500 unknown keys are within the limit")
			}
			for i := range 20 {
				_, apiKey := e.key(t)
				v.accepts(apiKey)
				legacy := "legacy-key-0123456789-" + benchID(i)
				e.imported(t, legacy)
				v.accepts(legacy)
				time.Sleep(50 * time.Millisecond)
			}
			v.accepts(old)
		})
	})
}

// TestAPolicyMayForbidToAskMemory checks a policy that lists the fields which verifiers may
// send, without in_memory. Keys that share a lookup with this field must still be accepted.
func TestAPolicyMayForbidToAskMemory(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		_, first := e.key(t)
		_, second := e.key(t)
		e.set(func() {
			e.hasMemory, e.delay = true, 3*time.Millisecond
			e.refuseWith = func(r verifier.LookupRequest) error {
				if len(r.InMemory) > 0 {
					return &vaultclient.StatusError{Op: "write", Path: "apikeys/lookup", Status: http.StatusForbidden}
				}
				return nil
			}
		})
		v := polled(t, e, rates(10, 10))
		v.accepts(first)
		v.flood(500, func(i int) string { return newToken(t, benchID(i)) }, func() {
			time.Sleep(15 * time.Millisecond) // it shares a lookup with the first keys beyond the limit
			v.accepts(second)
		})
		forbidden := 0
		e.set(func() {
			for _, r := range e.lookups {
				if len(r.InMemory) > 0 {
					forbidden++
				}
			}
		})
		if forbidden != 1 {
			t.Errorf("%d lookups with what is forbidden, want 1", forbidden)
		}
	})
}
