// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"
)

// FuzzSideFields verifies a key without restrictions, with any text in the other fields. It
// must be accepted.
func FuzzSideFields(f *testing.F) {
	for _, seed := range [][2]string{{"192.0.2.1", "eu"}, {"192.0.2.1:80", " eu\n"}, {"[::1", "no source"}, {"", "\x00"}, {`"::1"`, strings.Repeat("x", 129)}, {"é", "é"}} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, sourceIP, source string) {
		m, presented := mountWithAcme(t, nil)
		ask := object{fieldAPIKey: presented, fieldSourceIP: sourceIP, fieldSource: source}
		if a := m.send(logical.UpdateOperation, "verify", ask); a.data["code"] != "VALID" {
			t.Errorf("from %q at %q it is answered %s", sourceIP, source, a)
		}
	})
}

// FuzzPairs decodes any text as a map, as it comes from one argument of the CLI. No part of
// it may be lost, and several arguments are never divided.
func FuzzPairs(f *testing.F) {
	for _, seed := range []string{"x=1,y=2", "note=a=1,b=2", "company=Example Co., Ltd.", "=", ",", "x", `{"x":"1,y=2"}`, "{x=1", "x=1,x=2", " x = 1 , y = 2 "} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if name, value, ok := strings.Cut(text, "="); ok && name != "" {
			got, err := decodePairs([]any{text})
			if pairs, _ := got.(map[string]string); err != nil || !maps.Equal(pairs, map[string]string{name: value}) {
				t.Errorf("%q as one of several arguments is %v, %v", text, got, err)
			}
		}
		got, err := decodePairs(text)
		if err != nil || strings.HasPrefix(strings.TrimSpace(text), "{") {
			return
		}
		pairs, _ := got.(map[string]string)
		length := 0
		for name, value := range pairs {
			length += len(name) + len("=") + len(value)
		}
		if commas := max(len(pairs)-1, 0); len(pairs) < 2 && length != len(strings.TrimSpace(text)) || commas > strings.Count(text, ",") {
			t.Errorf("%q is %q", text, pairs)
		}
	})
}
