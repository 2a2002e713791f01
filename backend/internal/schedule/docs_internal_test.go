// SPDX-License-Identifier: MPL-2.0

package schedule

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestDocsStateTheLimitsOfSchedules(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/reference/api-roles.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		fmt.Sprintf("| `rotation_period` | at most %.0f years |", maxPeriod.Hours()/24/365),
		fmt.Sprintf("the period, less %.0f hours", periodSlack.Hours()),
		fmt.Sprintf("from %.0f minute to the shortest interval", minWindow.Minutes()),
	} {
		if !strings.Contains(string(page), text) {
			t.Errorf("the page does not say %q", text)
		}
	}
}
