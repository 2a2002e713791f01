// SPDX-License-Identifier: MPL-2.0

package page

import (
	"testing"
	"time"
)

// TestWhatAnOlderPluginHasStoredIsNoAcceptedUse checks that neither a refusal becomes an accepted use, nor an old
// source a new one, if the two times are missing.
func TestWhatAnOlderPluginHasStoredIsNoAcceptedUse(t *testing.T) {
	t.Parallel()
	const last = 1_767_574_200_000
	for name, tc := range map[string]struct {
		stored Source
		want   Accepted
	}{
		"never accepted":   {Source{Refused: 1, LastUsed: last}, Accepted{}},
		"never refused":    {Source{Count: 1, LastUsed: last}, Accepted{LongAgo, last * 1e6}},
		"accepted last":    {Source{Count: 1, Refused: 1, LastUsed: last, Codes: Refusals{{"DISABLED", 1, last - 1}}}, Accepted{LongAgo, last * 1e6}},
		"refused last":     {Source{Count: 1, Refused: 1, LastUsed: last, Codes: Refusals{{"DISABLED", 1, last}}}, Accepted{LongAgo, 0}},
		"without any code": {Source{Count: 1, Refused: 1, LastUsed: last}, Accepted{LongAgo, 0}},
	} {
		got := tc.stored.Accepted()
		if got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
		got.Add(AcceptedAt(time.UnixMilli(last + 5)))
		if tc.stored.setAccepted(2, got); (tc.stored.FirstAccepted != 0) != (tc.stored.Count == 0) {
			t.Errorf("%s: after another use it is %+v", name, tc.stored)
		}
	}
}
