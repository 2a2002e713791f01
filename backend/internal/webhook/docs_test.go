// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// TestDocsStateTheRetriesOfTheCode looks for the schedule and the limits of deliveries in the
// page about webhooks.
func TestDocsStateTheRetriesOfTheCode(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/how-to/webhooks.md")
	must(t, err)
	var delays []string
	for _, d := range schedule {
		text := fmt.Sprintf("%.0f h", d.Hours())
		if d < time.Minute {
			text = fmt.Sprintf("%.0f s", d.Seconds())
		} else if d < time.Hour {
			text = fmt.Sprintf("%.0f m", d.Minutes())
		}
		delays = append(delays, text)
	}
	for _, text := range []string{
		delays[0] + ", then " + strings.Join(delays[1:], ", "),
		fmt.Sprintf("takes longer than %.0f seconds", attemptTimeout.Seconds()),
		fmt.Sprintf("%d,000 events wait, or %d,000 while the webhook is disabled", defaultKeptEnabled/1000, defaultKeptDisabled/1000),
		fmt.Sprintf("in at least %d attempts", disableAfterAttempts),
		fmt.Sprintf("At most %d KiB of a response", maxAnswer>>10),
	} {
		if !strings.Contains(string(page), text) {
			t.Errorf("the page does not say %q", text)
		}
	}
}
