// SPDX-License-Identifier: MPL-2.0

package store_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestAnImportWritesItsIndexEntriesTogether lets each combination of them fail, while those of the role
// and the due index take a second each.
func TestAnImportWritesItsIndexEntriesTogether(t *testing.T) {
	t.Parallel()
	kinds := []string{"imported", "name", "member", "due"}
	for failing := range 1 << len(kinds) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			place := func(op storetest.Op) int { return slices.Index(kinds, strings.Split(op.Path, "/")[0]) }
			w.faulty.Before(func(op storetest.Op) {
				if place(op) >= 2 {
					time.Sleep(time.Second)
				}
			})
			w.faulty.Inject(storetest.Fault{At: 1, Rest: true, Only: func(op storetest.Op) bool { return place(op) >= 0 && failing>>place(op)&1 == 1 }})
			k, begun := importedKey("a", "secret"), time.Now()
			err := w.store.CommitKey(t.Context(), nil, k, minutes(11))
			took := time.Since(begun)
			w.restart()
			for _, there := range []bool{err == nil, w.key("a") != nil, w.owner(k.Name) != "", w.byImport("secret") != nil} {
				if there != (failing == 0) || took != time.Second {
					t.Fatalf("failing %04b: after %s, the commit says %v, and the key is there: %t", failing, took, err, there)
				}
			}
			again := importedKey("b", "secret")
			again.Name = k.Name
			if must(t, w.store.CommitKey(t.Context(), nil, again, minutes(11))); w.owner(k.Name) != "b" || w.byImport("secret").ID != "b" {
				t.Errorf("failing %04b: the next attempt is not found", failing)
			}
		})
	}
}
