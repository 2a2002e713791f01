// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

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

func importOf(n int) object {
	rows := make([]any, n)
	for i := range rows {
		rows[i] = object{fieldName: fmt.Sprint("c", i), fieldRole: "r", fieldImportKey: fmt.Sprint("made-elsewhere-000-", i)}
	}
	return object{fieldBatchInput: rows}
}

// TestAnImportSlowsDownWhileOthersAsk tries 40 keys, and imports them, which takes a second each.
func TestAnImportSlowsDownWhileOthersAsk(t *testing.T) {
	t.Parallel()
	for askedUpTo, want := range map[int32]string{0: "", 8: "4s after 8,", 9: "4s after 8,2s after 12,", 40: "4s after 8,2s after 12,2s after 16,"} {
		m, faulty := faultyMount(t)
		m.role(nil)
		var stored atomic.Int32
		faulty.Before(func(op storetest.Op) {
			if stored.Load() < askedUpTo {
				m.arrived.Add(1)
			}
			if puts("key/")(op) {
				m.clock.Advance(time.Second)
				stored.Add(1)
			}
		})
		pauses := ""
		m.Backend.pause = func(_ context.Context, d time.Duration) { pauses += fmt.Sprintf("%s after %d,", d, stored.Load()) }
		tried := importOf(40)
		tried[fieldDryRun] = true
		m.write("import", tried)
		wantValues(t, "the import", m.write("import", importOf(40)), object{"imported": 40})
		wantEqual(t, fmt.Sprint("the pauses if others ask up to key ", askedUpTo), pauses, want)
	}
}

func TestAPanicEndsOnlyTheImport(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"member/", "key/"} {
		m, faulty := faultyMount(t)
		m.role(nil)
		faulty.Before(func(op storetest.Op) {
			if puts(kind)(op) {
				panic("storage")
			}
		})
		_, err := m.HandleRequest(t.Context(), m.newRequest(logical.UpdateOperation, "import", importOf(2)))
		if faulty.Before(nil); !errors.Is(err, errInternal) || !strings.Contains(m.logs.String(), "import_order_test.go") {
			t.Errorf("a panic at %s is answered with %v, and the log has: %s", kind, err, m.logs)
		}
		wantValues(t, "the next attempt", m.write("import", importOf(2)), object{"imported": 2})
	}
}
