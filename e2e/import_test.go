// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// legacyToken returns a key as another system may have made it.
func legacyToken() string {
	b := make([]byte, 20)
	_, _ = rand.Read(b)
	apiKey := "legacy-" + hex.EncodeToString(b)
	issued.add(apiKey, "a key that was imported")
	return apiKey
}

func digest(apiKey string) string {
	sum := sha256.Sum256([]byte(apiKey))
	return hex.EncodeToString(sum[:])
}

func TestImportOfABatch(t *testing.T) {
	t.Parallel()
	onBoth(t, importsABatch)
}

func importsABatch(t *testing.T, m *mount) {
	m.role("partner")
	size := 1000
	if m.srv.OpenBao {
		size = openBaoImports
	}
	tokens := make([]string, size)
	items := make([]any, size)
	for i := range items {
		tokens[i] = legacyToken()
		item := fields("name", fmt.Sprintf("client-%04d", i), "role", "partner")
		if i%2 == 0 {
			item["import_key"] = tokens[i]
		} else {
			item["import_sha256"] = digest(tokens[i])
		}
		items[i] = item
	}
	over := slices.Clone(items)
	for len(over) <= 1000 {
		over = append(over, fields("name", "x", "role", "partner", "import_key", "x"))
	}
	m.refuses(http.StatusBadRequest, http.MethodPost, "import", fields("batch_input", over), "batch_input", "at most 1000", "1001")
	if names := m.list("keys"); len(names) != 0 {
		t.Fatalf("a refused batch left %d keys", len(names))
	}

	first := m.write("import", fields("batch_input", items))
	if first["imported"] != float64(size) || first["failed"] != 0.0 {
		t.Fatalf("imported %v, failed %v", first["imported"], first["failed"])
	}
	queries := make([]any, size)
	for i := range queries {
		queries[i] = fields("api_key", tokens[i])
	}
	answers, _ := m.write("verify", fields("batch_input", queries))["batch_results"].([]any)
	if len(answers) != size {
		t.Fatalf("%d verdicts, want %d", len(answers), size)
	}
	for i, a := range answers {
		v, err := convert[verdict](a)
		if err != nil || !v.Valid || v.Name != fmt.Sprintf("client-%04d", i) {
			t.Fatalf("item %d: %+v, %v", i, v, err)
		}
	}

	// The same again changes nothing, and says so.
	second := m.write("import", fields("batch_input", items))
	if fmt.Sprint(second) != strings.ReplaceAll(fmt.Sprint(first), "result:created", "result:unchanged") {
		t.Errorf("the same batch again: imported %v, failed %v", second["imported"], second["failed"])
	}
	got := slices.DeleteFunc(m.history("client-0000"), func(e transition) bool { return e.Type == "version.first_used" })
	if len(got) != 3 {
		t.Errorf("the history after a repeated import: %+v", got)
	}

}

// TestAnImportKnowsWhichKeysHaveEnded repeats an import after one customer has left, the key of another
// one has leaked, and a third one has got a new key instead of the one that the file lacks.
func TestAnImportKnowsWhichKeysHaveEnded(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner")
	left, leaked := legacyToken(), legacyToken()
	file := writeFile(t, t.TempDir(), "customers.csv", "Name,Key\nleft,"+left+"\nleaked,"+leaked+"\nkeyless,\n")
	run := func(want int, words ...string) {
		t.Helper()
		if out := m.says(t, want, "", []string{"import", "-role=partner", "-yes", file}, words...); strings.Contains(out, "vault delete") {
			t.Errorf("the import proposes to delete a key:\n%s", out)
		}
	}
	run(2, "Imported 2 keys", "vault write "+m.path+"/keys/keyless role=partner")
	m.write("keys/keyless", fields("role", "partner"))
	run(0, "0 keys to import, 3 unchanged")

	m.must(http.MethodDelete, "keys/left", nil)
	m.write("revoke/leaked", fields("all", true, "compromised", true, "rotate", true))
	const ended = "Row 3, leaked: this key was revoked here, or has leaked, and never works again: delete the row"
	run(2, "1 of them was deleted here before, and would work again: left.", ended)
	m.must(http.MethodDelete, "keys/leaked", nil)
	run(2, ended)
	m.accepts(left)
	m.rejects("COMPROMISED", leaked)
}
