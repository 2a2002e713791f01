// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// codesOf verifies keys in batches, and returns how often each code was answered.
func codesOf(t *testing.T, m *mount, keys []string) map[string]int {
	t.Helper()
	counts := map[string]int{}
	for batch := range slices.Chunk(keys, maxItems) {
		var items []any
		for _, k := range batch {
			items = append(items, object{"api_key": k})
		}
		for _, r := range list(t, m.write("verify", object{"batch_input": items})["batch_results"]) {
			counts[fmt.Sprint(cmp.Or(aMap(t, r)["code"], aMap(t, r)["error"]))]++
		}
	}
	return counts
}

func unknownTokens(t *testing.T, n int) []string {
	t.Helper()
	tokens := make([]string, n)
	for i := range tokens {
		id, err := token.NewID(rand.Reader)
		stopOn(t, err)
		tokens[i], err = token.New(rand.Reader, token.Format{}, id)
		stopOn(t, err)
	}
	return tokens
}

// guess returns a token that nobody has made, with an id that this mount could have made.
func (m *mount) guess() string {
	m.t.Helper()
	id, err := m.engineNow().store.NewID(rand.Reader)
	stopOn(m.t, err)
	guessed, err := token.New(rand.Reader, token.Format{}, id)
	stopOn(m.t, err)
	return guessed
}

// TestAReadThatFindsAKeyCostsItsCallerNothing checks that only unknown keys use up the
// limit of a caller. After a start, every known key has to be read from storage.
func TestAReadThatFindsAKeyCostsItsCallerNothing(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	keys := m.numberedKeys(300)
	cold := m.reopen()
	if got := codesOf(t, cold, unknownTokens(t, missBurst-50)); got["NOT_FOUND"] != missBurst-50 {
		t.Fatalf("unknown keys: %v", got)
	}
	wantEqual(t, "valid keys after a start", codesOf(t, cold, keys)["VALID"], len(keys))
	wantEqual(t, "unknown keys beyond the limit", codesOf(t, cold, unknownTokens(t, 100))["NOT_FOUND"], 50)
}

// TestAMadeUpIDCostsNoRead checks that made-up ids cost no read of storage and use up no
// limit, except for about one in 3844.
func TestAMadeUpIDCostsNoRead(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	known := m.key("acme", nil)
	few := func(when string, m *mount) {
		t.Helper()
		counting.Reset()
		const n = 20_000
		wantEqual(t, when, codesOf(t, m, unknownTokens(t, n))["NOT_FOUND"], n)
		if reads := counting.Total().Reads(); reads > n/500 {
			t.Errorf("%s: %d reads for %d unknown keys", when, reads, n)
		}
		m.wantCodes("VALID", known)
	}
	few("in a new mount", m)
	m = m.reopen()
	stopOn(t, m.engineNow().tick(t.Context()))
	few("after a start and a tick", m)
}

func TestATokenOfAnotherMountThatWasImportedIsVerifiedFromTheCache(t *testing.T) {
	t.Parallel()
	_, foreign := mountWithAcme(t, nil)
	m, counting := mountThatCounts(t, nil)
	m.write("keys/imported", object{"role": "r", "import_key": foreign})
	codesOf(t, m, []string{foreign, foreign})
	counting.Reset()
	many := slices.Repeat([]string{foreign}, 2*missBurst)
	wantEqual(t, "verified", codesOf(t, m, many)["VALID"], len(many))
	wantEqual(t, "storage operations", counting.Total().All(), 0)
}
