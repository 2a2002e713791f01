// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func TestExtendMovesLaterNeverEarlier(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.refused(keyring.ErrNotLater, f.extend(time.Hour, 1, 22*time.Hour))
	f.refused(keyring.ErrNotLater, f.extend(time.Hour, 1, 23*time.Hour))
	f.refused(keyring.ErrNotLater, f.extend(time.Hour, 1, -time.Hour))
	f.must(f.extend(time.Hour, 1, 24*time.Hour))
	f.wantTime("overlap_ends", f.version(1).OverlapEnds, 25*time.Hour)
	f.wantTime("accepted_until", f.version(1).AcceptedUntil, 25*time.Hour)
	// The limit counts from when the version was superseded, not from now.
	text := f.refused(keyring.ErrOverlapTooLong, f.extend(20*time.Hour, 1, 701*time.Hour))
	if !strings.Contains(text, "at most 700h0m0s:") {
		t.Errorf("%q does not say what fits", text)
	}
	f.must(f.extend(20*time.Hour, 1, 700*time.Hour))
	f.wantTime("accepted_until", f.version(1).AcceptedUntil, 720*time.Hour)
	f.refused(keyring.ErrOverlapTooLong, f.extend(21*time.Hour, 1, 1<<62))
}

// TestExtendHoldsToTheWindow checks that max_accepted_versions also limits extensions of
// versions that have ended.
func TestExtendHoldsToTheWindow(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.overlap(time.Hour, 24*time.Hour))
	f.must(f.overlap(time.Hour, 24*time.Hour))
	f.wantAccepted(time.Hour, 2, 3, 4)
	text := f.refused(keyring.ErrWindowFull, f.extend(time.Hour, 1, time.Hour))
	if !strings.Contains(text, "version 2") || strings.Contains(text, "force") {
		t.Errorf("%q", text)
	}
	// A version that is still accepted can be extended, even if the role has lowered the
	// limit.
	f.p.MaxAccepted = 2
	f.must(f.extend(time.Hour, 2, 30*time.Hour))
	f.p.MaxAccepted = 1
	f.must(f.retire(time.Hour, 2, drained, true))
	f.must(f.retire(time.Hour, 3, drained, true))
	f.refused(keyring.ErrWindowFull, f.extend(time.Hour, 3, time.Hour))
}

func TestAVersionRetiredEarlyCanBeExtended(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.must(func(k *keyring.Key) (*keyring.Key, error) {
		return k.Retire(keyring.Cause{Now: t0.Add(time.Hour), Reason: "all clients moved"}, f.p, 1, neverDrained, true)
	})
	if got := f.version(1).Reason; got != "all clients moved" {
		t.Errorf("reason %q", got)
	}
	f.wantCode(time.Hour, 1, record.CodeRetired)
	f.refused(keyring.ErrNotLater, f.extend(2*time.Hour, 1, 0))
	f.must(f.extend(2*time.Hour, 1, time.Hour))
	f.wantCode(2*time.Hour, 1, record.CodeValid)
	f.wantTime("overlap_ends", f.version(1).OverlapEnds, 3*time.Hour)
	f.wantTime("accepted_until", f.version(1).AcceptedUntil, 3*time.Hour)
	if v := f.version(1); !v.EndedTime.IsZero() || v.Reason != "" {
		t.Errorf("the end is still told: %+v", v)
	}
}

// TestDrainRetiresOnlyPastTheOverlap checks that with extend_until_drained, a version is
// accepted until its overlap is over and it has drained.
func TestDrainRetiresOnlyPastTheOverlap(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.p.ExtendUntilDrained = true
	f.must(f.overlap(0, 24*time.Hour))
	f.tickWith(23*time.Hour, drained)
	f.wantState(1, retiring)
	f.must(f.extend(30*time.Hour, 1, 10*time.Hour))
	f.tickWith(39*time.Hour, drained)
	f.wantState(1, retiring)
	f.tickWith(40*time.Hour, drained)
	f.wantEvents("version.drained v1", "version.retired v1")

	// If its clients come back, it is accepted until it has drained again.
	f.must(f.extend(41*time.Hour, 1, 7*time.Hour))
	f.wantTime("overlap_ends", f.version(1).OverlapEnds, 48*time.Hour)
	f.wantTime("accepted_until", f.version(1).AcceptedUntil, 720*time.Hour)
	f.tick(48 * time.Hour)
	f.wantCode(48*time.Hour, 1, record.CodeValid)
	f.tickWith(49*time.Hour, drained)
	f.wantCode(49*time.Hour, 1, record.CodeRetired)

	// An operator can retire a version while the engine waits for its drain.
	f.must(f.overlap(50*time.Hour, time.Hour))
	f.must(f.retire(60*time.Hour, 2, drained, false))
	f.wantState(2, retired)
}
