// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"slices"
	"strings"
	"testing"
)

// TestDocsSecurityReviewNamesTestsThatExist checks that each threat names a test
// that covers it, and that all of those exist.
func TestDocsSecurityReviewNamesTestsThatExist(t *testing.T) {
	t.Parallel()
	tests := captures(`:func (\w+)\(`, grep(t, "^func ", "*_test.go"))
	threats := section(t, "docs/explanation/security-review.md", "\n## Threats\n", "\n## What is left")
	rows := 0
	for line := range strings.Lines(threats) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| threat |") {
			continue
		}
		rows++
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		named := captures("`((?:Test|Fuzz)\\w+)`", cells[len(cells)-1])
		if len(cells) != 3 || len(named) == 0 {
			t.Errorf("a threat without a test: %s", line)
		}
		for _, name := range named {
			if !slices.Contains(tests, name) {
				t.Errorf("%s does not exist, and is to cover: %s", name, strings.TrimSpace(cells[0]))
			}
		}
	}
	if rows < 20 {
		t.Errorf("the page has %d threats", rows)
	}
}
