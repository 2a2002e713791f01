// SPDX-License-Identifier: MPL-2.0

package token_test

import (
	"crypto/rand"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

func TestMarksTellIDsThatWereMadeUp(t *testing.T) {
	t.Parallel()
	marks, others := token.Marks("0123456789abcdef"), token.Marks("0123456789abcdeg")
	made, foreign := 0, 0
	const n = 40_000
	for range n {
		id, err := token.NewID(rand.Reader)
		must(t, err)
		if marks.On(id) {
			made++
		}
		marked := marks.Put(id)
		if !token.ValidID(marked) || !marks.On(marked) || marks.Put(marked) != marked {
			t.Fatalf("%q is marked as %q", id, marked)
		}
		if others.On(marked) {
			foreign++
		}
	}
	// One in 3844 is expected, which is about 10.
	if made > 50 || foreign > 50 {
		t.Errorf("%d of %d made-up ids have the right mark, and %d of another key", made, n, foreign)
	}
	for _, id := range []string{"", "short", "EXAMPLEkey012", "EXAMPLEkey0\x00"} {
		if marks.On(id) {
			t.Errorf("%q has a mark", id)
		}
	}
}

// TestMarksStayAsTheyAre checks that marks never change, because stored ids have them and
// verifiers of other releases check them.
func TestMarksStayAsTheyAre(t *testing.T) {
	t.Parallel()
	if got := token.Marks("0123456789abcdef").Put("EXAMPLEkey01"); got != "EXAMPLEkeyGI" {
		t.Errorf("the mark of a known id has changed: %q", got)
	}
}
