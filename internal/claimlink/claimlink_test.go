// SPDX-License-Identifier: MPL-2.0

package claimlink

import (
	"encoding/json"
	"os"
	"testing"
)

func TestLinksSurviveMailPrograms(t *testing.T) {
	t.Parallel()
	raw, err := os.ReadFile("../../testdata/vectors/link.json")
	if err != nil {
		t.Fatal(err)
	}
	var links []struct{ What, Text, Page, Code string }
	if err := json.Unmarshal(raw, &links); err != nil || len(links) == 0 {
		t.Fatalf("%d links: %v", len(links), err)
	}
	for _, l := range links {
		if page, code := Split(l.Text); page != l.Page || code != l.Code {
			t.Errorf("%s: got %q and %q, want %q and %q", l.What, page, code, l.Page, l.Code)
		}
	}
}
