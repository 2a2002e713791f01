// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestWhoShortensAnOverlapIsToldForHowManyKeys checks that only a shorter overlap gives a
// warning, and that it says for how many keys.
func TestWhoShortensAnOverlapIsToldForHowManyKeys(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(object{"overlap_period": "48h"})
	write := func(data object, want string) {
		t.Helper()
		a := m.request(logical.PatchOperation, "roles/r", data)
		if got := strings.Join(a.warnings, "; "); (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("a write of %v warns %q, want %q", data, got, want)
		}
	}
	write(object{"overlap_period": "47h"}, "")
	m.key("acme", nil)
	write(object{"overlap_period": "46h"}, "now 46h0m0s instead of 47h0m0s, for 1 key of")
	_, _, lease := m.leased(m.request(logical.ReadOperation, "creds/r", nil))
	write(object{"overlap_period": nil}, "now 24h0m0s instead of 46h0m0s, for 2 keys of")
	m.endLease(lease)
	write(object{"overlap_period": 0}, "now 0s instead of 24h0m0s, for 1 key of")
	write(object{"overlap_period": 0}, "")
	write(object{"overlap_period": "1h"}, "")
	write(object{"rollback_window": "1h"}, "")
}

// TestCountingTheKeysOfARoleIsBounded checks that the warning counts at most 100 keys, and
// reads no more than that.
func TestCountingTheKeysOfARoleIsBounded(t *testing.T) {
	t.Parallel()
	for _, n := range []int{100, 101, 900} {
		memory := storetest.NewMemory()
		counting := storetest.NewCounting(memory)
		m := newMountOn(t, memory, counting, clock.NewManual(epoch))
		m.role(object{"overlap_period": "48h"})
		for i := range n {
			m.key(fmt.Sprintf("k%d", i), nil)
		}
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
	m := newMount(t)
	m.role(object{"overlap_period": "1h"})
	m.key("old", nil)
	m.key("older", nil)
	m.clock.Advance(10 * 24 * time.Hour)
	m.key("new", nil)
	for _, tc := range []struct {
		period, want string
	}{{"90d", ""}, {"5d", "2 keys of this role had their last rotation so long ago that they rotate now"}, {"4d", ""}, {"0", ""}} {
		a := m.request(logical.PatchOperation, "roles/r", object{"rotation_period": tc.period})
		if got := strings.Join(a.warnings, "; "); (tc.want == "") != (got == "") || !strings.Contains(got, tc.want) {
			t.Errorf("rotation_period=%s warns %q, want %q", tc.period, got, tc.want)
		}
	}
}

// TestARoleSaysWhatAChangeLeavesAsItIs checks that a write of a setting for new versions says how many
// keys have one that it does not concern.
func TestARoleSaysWhatAChangeLeavesAsItIs(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	if a := m.request(logical.PatchOperation, "roles/r", object{"version_ttl": "40d"}); len(a.warnings) > 0 {
		t.Errorf("without keys the answer is %s", a)
	}
	key := m.key("acme", nil)
	m.wantWarning(m.request(logical.PatchOperation, "roles/r", object{"version_ttl": "30d"}), "of 1 key of this role, keep the end that they have")
	m.wantWarning(m.request(logical.PatchOperation, "roles/r", object{"retrievable": false}), "of 1 key of this role stay stored and readable")
	m.pass(35 * 24 * time.Hour)
	if m.code(key) != "VALID" || m.read("static-creds/acme")["api_key"] != key {
		t.Error("the warnings are wrong")
	}
	m.rotate("acme", nil)
	if a := m.request(logical.PatchOperation, "roles/r", object{"retrievable": false}); len(a.warnings) > 0 {
		t.Errorf("without a change the answer is %s", a)
	}
}
