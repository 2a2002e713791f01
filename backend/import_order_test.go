// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestABatchIsImportedAsIfRowByRow imports rows that share names and tokens, in one request and in one each.
func TestABatchIsImportedAsIfRowByRow(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	var rows []any
	for i := range 300 {
		some := func() string { return fmt.Sprintf("made-elsewhere-%03d-%d", i/6, random.IntN(5)) }
		row := object{fieldName: fmt.Sprintf("c%d-%d", i/6, random.IntN(4)), fieldRole: "r"}
		switch random.IntN(3) {
		case 0:
			row[fieldImportKey] = some()
		case 1:
			row[fieldImportSHA256] = token.Sum(some()).Hex()
		default:
			row[fieldImportKey], row[fieldImportPrevious] = some(), some()
		}
		rows = append(rows, row)
	}
	m, faulty := faultyMount(t)
	m.write("roles/r", nil)
	var writing atomic.Int32
	var together atomic.Bool
	faulty.Before(func(op storetest.Op) {
		if puts("key/")(op) {
			if writing.Add(1) > 1 {
				together.Store(true)
			}
			time.Sleep(2 * time.Millisecond)
			writing.Add(-1)
		}
	})
	results := list(t, m.write("import", object{fieldBatchInput: rows})[fieldBatchResults])
	if !together.Load() {
		t.Error("the keys were stored one after the other")
	}
	twin := newMount(t)
	twin.role(nil)
	for i, row := range rows {
		got, want := aMap(t, results[i]), twin.importOne(aMap(t, row))
		wantValues(t, fmt.Sprint("row ", i), got, object{fieldName: want[fieldName], fieldResult: want[fieldResult], "error": want["error"]})
	}
}
