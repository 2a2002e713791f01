// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestDocsStateThePatience(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/how-to/use-the-consumer-sdk.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		fmt.Sprintf("%.0f seconds with Vault, %.0f with Agent's file", defaultPatience.Seconds(), filePatience.Seconds()),
		fmt.Sprintf("and %.0f with claim codes", claimPatience.Seconds()),
	} {
		if !strings.Contains(string(page), text) {
			t.Errorf("the page does not say %q", text)
		}
	}
}
