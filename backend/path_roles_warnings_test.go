// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// warnsOf makes a request that must succeed with a warning that has these words, or without any if they are "".
func (m *mount) warnsOf(op logical.Operation, path string, data object, words string) {
	m.t.Helper()
	a := m.request(op, path, data)
	if got := strings.Join(a.warnings, "; "); a.status >= 300 || (words == "") != (got == "") || !strings.Contains(got, words) {
		m.t.Errorf("%s with %v answers %s, want the warning %q", path, data, a, words)
	}
}

// TestWhoShortensAnOverlapIsToldForHowManyKeys checks that only a shorter overlap gives a
// warning, and that it says for how many keys.
func TestWhoShortensAnOverlapIsToldForHowManyKeys(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "48h"})
	m.warnsOf(logical.PatchOperation, "roles/r", object{"overlap_period": "47h"}, "")
	m.key("acme", nil)
	m.warnsOf(logical.PatchOperation, "roles/r", object{"overlap_period": "46h"}, "now 46h0m0s instead of 47h0m0s, for 1 key of")
	_, _, lease := m.leased(m.request(logical.ReadOperation, "creds/r", nil))
	m.warnsOf(logical.PatchOperation, "roles/r", object{"overlap_period": nil}, "now 24h0m0s instead of 46h0m0s, for 2 keys of")
	m.endLease(lease)
	m.warnsOf(logical.PatchOperation, "roles/r", object{"overlap_period": 0}, "now 0s instead of 24h0m0s, for 1 key of")
	m.warnsOf(logical.PatchOperation, "roles/r", object{"overlap_period": 0}, "")
	m.warnsOf(logical.PatchOperation, "roles/r", object{"overlap_period": "1h"}, "")
	m.warnsOf(logical.PatchOperation, "roles/r", object{"rollback_window": "1h"}, "")
}

// TestCountingTheKeysOfARoleIsBounded checks that the warning counts at most 100 keys, and
// reads no more than that.
func TestCountingTheKeysOfARoleIsBounded(t *testing.T) {
	t.Parallel()
	for _, n := range []int{100, 101, 900} {
		m, counting := mountThatCounts(t, object{"overlap_period": "48h"})
		m.numberedKeys(n)
		m = m.reopen()
		counting.Reset()
		a := m.request(logical.PatchOperation, "roles/r", object{"overlap_period": "1h"})
		want := "for 100 keys of"
		if n > maxConcerned {
			want = "for more than 100 keys of"
		}
		if len(a.warnings) != 1 || !strings.Contains(a.warnings[0], want) {
			t.Errorf("with %d keys the answer is %s", n, a)
		}
		if got := counting.Total(); got.List > maxConcerned+3 || got.Get > maxConcerned+3 {
			t.Errorf("with %d keys it costs %s", n, got)
		}
	}
}

// TestWhoShortensThePeriodIsToldWhatRotatesNow checks that a write of a schedule says how many keys are
// older than that, and that nothing is said if none is.
func TestWhoShortensThePeriodIsToldWhatRotatesNow(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	m.key("old", nil)
	m.key("older", nil)
	m.clock.Advance(10 * 24 * time.Hour)
	m.key("new", nil)
	patch := func(period, words string) {
		m.warnsOf(logical.PatchOperation, "roles/r", object{"rotation_period": period}, words)
	}
	patch("90d", "")
	patch("5d", "2 keys of this role had their last rotation so long ago that they rotate now")
	patch("4d", "")
	patch("0", "")
}

// TestARoleSaysWhatAChangeLeavesAsItIs checks that a write of a setting for new versions says how many
// keys have one that it does not concern.
func TestARoleSaysWhatAChangeLeavesAsItIs(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.warnsOf(logical.PatchOperation, "roles/r", object{"version_ttl": "40d"}, "") // it has no keys
	key := m.key("acme", nil)
	m.wantWarning(m.request(logical.PatchOperation, "roles/r", object{"version_ttl": "30d"}), "of 1 key of this role, keep the end that they have")
	m.wantWarning(m.request(logical.PatchOperation, "roles/r", object{"retrievable": false}), "of 1 key of this role stay stored and readable")
	m.pass(35 * 24 * time.Hour)
	if m.code(key) != "VALID" || m.read("static-creds/acme")["api_key"] != key {
		t.Error("the warnings are wrong")
	}
	m.rotate("acme", nil)
	m.warnsOf(logical.PatchOperation, "roles/r", object{"retrievable": false}, "") // it is no change
}
