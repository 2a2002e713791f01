// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestDocsStateTheDefaultTimes(t *testing.T) {
	t.Parallel()
	c, err := Config{Engine: struct{ Engine }{}, Name: "docs"}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	stale := c.MaxStale.Minutes()
	for _, stated := range []struct{ page, text string }{
		{"README.md", fmt.Sprintf("accept known keys for %.0f minutes", stale)},
		{"docs/playbooks/vault-is-down.md", fmt.Sprintf("accept known keys for %.0f minutes", stale)},
		{"docs/explanation/edge.md", fmt.Sprintf("until `max_stale` ends, %.0f minutes by default", stale)},
		{"docs/reference/gateway.md", fmt.Sprintf("| `max_stale` | `%.0fm` |", stale)},
		{"docs/reference/gateway.md", fmt.Sprintf("| `poll_interval` | `%s` |", c.PollInterval)},
		{"docs/reference/gateway.md", fmt.Sprintf("| `report_interval` | `%s` |", c.ReportInterval)},
	} {
		page, err := os.ReadFile("../../" + stated.page)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(page), stated.text) {
			t.Errorf("%s does not say %q", stated.page, stated.text)
		}
	}
}
