// SPDX-License-Identifier: MPL-2.0

package refusals

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the table in the reference")

// TestTheReferenceHasTheRules looks up each cause for each kind of source, and compares that with the page.
func TestTheReferenceHasTheRules(t *testing.T) {
	t.Parallel()
	const path, begin, end = "../../../docs/reference/advice.md", "<!-- rules: go test ./backend/internal/refusals -update -->\n", "<!-- end of rules -->"
	table := "| `cause` | refused because | left behind | never accepted | shared | cut off | first day | proposed |\n|---|---|---|---|---|---|---|---|\n"
	for _, r := range rules {
		table += fmt.Sprintf("| `%s` | %s |", r.cause, r.because)
		for _, known := range []facts{leftBehind | unshared, unshared, 0, cutOff, fresh} {
			table += fmt.Sprintf(" %s |", attention(r.cause, known))
		}
		table += " " + r.proposed + " |\n"
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, _ := strings.Cut(string(page), begin)
	has, tail, _ := strings.Cut(rest, end)
	if *update {
		if err := os.WriteFile(path, []byte(head+begin+table+end+tail), 0o600); err != nil {
			t.Fatal(err)
		}
	} else if has != table {
		t.Errorf("the page has\n%s\nthe rules say\n%s", has, table)
	}
}
