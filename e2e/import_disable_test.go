// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAnImportDisablesOnlyWhatItIsAskedTo imports customers, and then the same file again with
// the column that says who is blocked.
func TestAnImportDisablesOnlyWhatItIsAskedTo(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner")
	report := filepath.Join(t.TempDir(), "report.csv")
	file := filepath.Join(t.TempDir(), "customers.csv")
	keys := map[string]string{}
	write := func(rows ...string) {
		t.Helper()
		text := "Name,Key,Contact,Status\n"
		for _, row := range rows {
			name, rest, _ := strings.Cut(row, ",")
			if keys[name] == "" {
				keys[name] = legacyToken()
			}
			text += fmt.Sprintf("%s,%s,%s\n", name, keys[name], rest)
		}
		must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	run := func(code int, flags string, words ...string) {
		t.Helper()
		m.says(t, code, "", append([]string{"import", "-role=partner", "-report=" + report, file}, strings.Fields(flags)...), words...)
	}
	accepted := func(names ...string) {
		t.Helper()
		for _, name := range names {
			m.accepts(keys[name])
		}
	}

	write("good,a@x.example,active", "blocked,b@x.example,blocked", "moved,c@x.example,blocked", "ours,d@x.example,active", "rotated,e@x.example,blocked")
	run(0, "-yes", `add -map="enabled=Status"`, "Imported 5 keys")
	accepted("good", "blocked", "moved", "ours", "rotated")
	m.write("keys/ours", fields("enabled", false)) // an operator has a reason for this
	fresh := m.rotate("rotated")
	// The contact of one has changed since, and a blocked customer has the name of another key.
	m.write("keys/other", fields("role", "partner", "import_key", legacyToken()))
	write("good,a@x.example,active", "blocked,b@x.example,blocked", "moved,new@x.example,blocked", "ours,d@x.example,active", "rotated,e@x.example,blocked",
		"other,f@x.example,blocked")

	run(2, "-yes -map=enabled=Status", "1 unchanged, 5 refused", "For 3, the customer is blocked in "+file+", but the key is enabled: run the same command with -disable",
		"Row 5, ours: the key is disabled in the engine", "vault read "+m.path+"/history/ours")
	ask := "3 keys to disable, because the customer is blocked in " + file + ": blocked, moved, rotated."
	run(2, "-dry-run -disable -map=enabled=Status", ask, "Nothing was imported or disabled, since this was a dry run")
	run(2, "-disable -map=enabled=Status", ask, "cannot ask without a terminal: give -yes")
	accepted("good", "blocked", "moved", "rotated")

	run(2, "-disable -yes -map=enabled=Status", "Disabled 3 keys.", "Row 4, moved: -disable disables this key, but the key exists with another contact", "Row 7, other: the engine has another key for other.")
	for _, key := range []string{keys["blocked"], keys["moved"], keys["rotated"], fresh, keys["ours"]} {
		m.rejects("DISABLED", key)
	}
	accepted("good")
	if !m.info("other").Enabled {
		t.Error("a key is disabled that was not made from this file")
	}
	text, err := os.ReadFile(report)
	if err != nil || !strings.Contains(string(text), "3,blocked,blocked,disabled,,\n") {
		t.Errorf("the report: %s, %v", text, err)
	}

	// The same again changes nothing, and neither does a file in which nobody is blocked.
	run(2, "-disable -yes -map=enabled=Status", "Imported 0 keys; 3 were there before, and 3 rows were refused")
	write("good,a@x.example,active", "blocked,b@x.example,active")
	run(2, "-disable -yes -map=enabled=Status", "Row 3, blocked: the key is disabled in the engine")
	m.rejects("DISABLED", keys["blocked"])
}
