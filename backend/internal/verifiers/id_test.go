// SPDX-License-Identifier: MPL-2.0

package verifiers_test

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

// TestAnIDIsReadAsItWasWritten checks the stored form of ids, which never changes. The name
// of a caller without an entity may contain the separator.
func TestAnIDIsReadAsItWasWritten(t *testing.T) {
	t.Parallel()
	for stored, id := range map[string]verifiers.ID{
		"":                     {},
		"entity:9|eu":          {Caller: "entity:9", Name: "eu"},
		"token:accessor|":      {Caller: "token:accessor"},
		"display:jwt-a|eu":     {Caller: "display:jwt-a", Name: "eu"},
		"display:jwt-a|b|eu/1": {Caller: "display:jwt-a|b", Name: "eu/1"},
		"display:jwt-a|b|":     {Caller: "display:jwt-a|b"},
	} {
		if got := id.String(); got != stored {
			t.Errorf("%+v is stored as %q, want %q", id, got, stored)
		}
		if got := verifiers.ParseID(stored); got != id {
			t.Errorf("%q is read as %+v, want %+v", stored, got, id)
		}
	}
}

// TestACallerIsShownTheSameEverywhere checks that a caller is shown by its entity, or by a
// hash that reveals nothing.
func TestACallerIsShownTheSameEverywhere(t *testing.T) {
	t.Parallel()
	for caller, want := range map[string][2]string{
		"entity:9":       {"entity:9", "eu~HASH"},
		"token:accessor": {"token:HASH", "eu~HASH"},
		"display:a|b":    {"display:HASH", "eu~HASH"},
	} {
		sum := sha256.Sum256([]byte(caller))
		for i, got := range []string{verifiers.DisplayCaller(caller), verifiers.ID{Caller: caller, Name: "eu"}.ByCaller()} {
			if want := strings.ReplaceAll(want[i], "HASH", hex.EncodeToString(sum[:4])); got != want {
				t.Errorf("%s is shown as %s, want %s", caller, got, want)
			}
		}
	}
}

// TestLabelsTellStartsApart checks that each start has a label of its own, which says no more than
// it must.
func TestLabelsTellStartsApart(t *testing.T) {
	t.Parallel()
	at := func(caller, name, boot string) verifiers.Run {
		return verifiers.Run{ID: verifiers.ID{Caller: caller, Name: name}, Boot: boot}
	}
	alone, other, first, second := at("a", "us", "1"), at("b", "eu", "1"), at("a", "eu", "1"), at("a", "eu", "2")
	labels := verifiers.Labels([]verifiers.Run{alone, other, first, second})
	want := map[verifiers.Run]string{alone: "us", other: other.ByCaller(), first: first.ByStart(), second: second.ByStart()}
	if !maps.Equal(labels, want) || first.ByStart() == second.ByStart() || len(second.ByStart()) != len("eu~12345678") {
		t.Errorf("the labels are %v, want %v", labels, want)
	}
}
