// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	verdicts "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// TestRefusalsAreKeptWithTheUse checks that the refusals of a version are counted by their
// code, in memory and on its page, also if they had to be put back because the page could
// not be stored.
func TestRefusalsAreKeptWithTheUse(t *testing.T) {
	t.Parallel()
	_, tracker, b := drawered()
	refuse := func(at time.Time, source string, n uint64, code Code) {
		tracker.Add(at, "k", 1, source, Counts{Refused: n, Code: code})
	}
	wants := func(when string, want map[Code]RefusalCount) {
		b.ReadEach(t.Context(), []string{"k"}, noon.Add(time.Hour), func(_ string, use map[int]Version, err error) {
			if got := Refusals(use); err != nil || !maps.Equal(got, want) || use[1].Sources["c|us"].Codes[verdicts.CodeRetired].Count != 3 {
				t.Errorf("%s: %v, want %v, %v", when, got, want, err)
			}
		})
	}
	refuse(noon.Add(time.Minute), "c|eu", 2, verdicts.CodeRetired)
	refuse(noon, "c|us", 3, verdicts.CodeRetired)
	refuse(noon, "c|us", 4, "")
	want := map[Code]RefusalCount{verdicts.CodeRetired: {Count: 5, Last: noon.Add(time.Minute)}, page.CodeUnknown: {Count: 4, Last: noon}}
	wants("counted", want)
	tracker.putBack(map[string]page.Delta{"k": tracker.takeUnflushed("k")})
	wants("put back", want)
	must(t, b.Flush(t.Context(), noon, time.Hour))
	wants("flushed", want)
	refuse(noon.Add(time.Hour), "c|eu", 1, verdicts.CodeRetired)
	want[verdicts.CodeRetired] = RefusalCount{Count: 6, Last: noon.Add(time.Hour)}
	wants("counted again", want)
	must(t, b.Flush(t.Context(), noon.Add(time.Hour), time.Hour))
	wants("flushed again", want)
	if again := tracker.takeUnflushed("k"); len(again) > 0 {
		t.Errorf("%v is to be flushed again", again)
	}
	// An older plugin has stored the hours of accepted uses, but not the time of the last one.
	old := Source{LastUsed: noon.Add(1), Hours: map[string]uint64{fmt.Sprint(page.HourOf(noon)): 1}, Codes: want}
	if !old.LastAccepted().Equal(noon) || !old.LastRefused(page.CodeUnknown).Equal(old.LastUsed) {
		t.Errorf("last accepted at %s, and refused at %s", old.LastAccepted(), old.LastRefused(page.CodeUnknown))
	}
}
