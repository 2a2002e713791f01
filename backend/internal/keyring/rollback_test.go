// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func TestRollbackThatRevokesNewerLeavesTheCompromised(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.revokeRotate(0, keyring.RevokeOptions{Version: 2, Compromised: true}))
	f.must(f.rollback(0, keyring.RollbackOptions{Version: 1, RevokeNewer: true}))
	f.wantState(2, compromised)
	f.wantState(3, revoked)
}

func TestRollbackLeavesNoTraceOfTheOverlap(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.must(f.rollback(2*time.Hour, keyring.RollbackOptions{Overlap: 24 * time.Hour}))
	f.wantTime("last_rotation", f.k.LastRotation, 2*time.Hour)
	v := f.version(1)
	if v.SupersededBy != 0 || !v.SupersededTime.IsZero() || !v.OverlapEnds.IsZero() || !v.AcceptedUntil.IsZero() || v.OverlapScopes != nil {
		t.Errorf("the overlap left its traces: %+v", v)
	}
}

func TestRollbackRetiresThePendingOne(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.must(f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
	revoking := &fixture{t, f.k, f.p}
	f.must(f.rollback(0, keyring.RollbackOptions{Overlap: time.Hour}))
	f.wantAccepted(0, 1, 2)
	f.wantState(3, retired)
	f.wantCode(0, 3, record.CodeRetired)
	if len(f.version(3).Sealed) != 0 {
		t.Error("a version that was never handed out keeps its plaintext")
	}
	f.refused(keyring.ErrNotRestorable, f.rollback(0, keyring.RollbackOptions{Version: 3, Force: true}))
	f.refused(keyring.ErrNotRestorable, f.extend(0, 3, time.Hour))

	revoking.must(revoking.rollback(0, keyring.RollbackOptions{RevokeNewer: true}))
	revoking.wantAccepted(0, 1)
	revoking.wantState(2, revoked)
	revoking.wantState(3, revoked)
}

func TestRollbackHoldsToTheWindow(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.overlap(time.Hour, 24*time.Hour))
	f.must(f.overlap(time.Hour, 24*time.Hour))
	back := keyring.RollbackOptions{Version: 1, Overlap: 24 * time.Hour}
	if text := f.refused(keyring.ErrWindowFull, f.rollback(2*time.Hour, back)); !strings.Contains(text, "version 2") {
		t.Errorf("%q does not name the version in the way", text)
	}
	f.wantAccepted(2*time.Hour, 2, 3, 4)
	cut := &fixture{t, f.k, f.p}
	cut.must(cut.rollback(2*time.Hour, keyring.RollbackOptions{Version: 1}))
	cut.wantAccepted(2*time.Hour, 1, 2, 3)
	back.Force = true
	f.must(f.rollback(2*time.Hour, back))
	f.wantAccepted(2*time.Hour, 1, 3, 4)
	f.wantState(2, retired)
}

func TestRollbackOfAVersionWithoutPlaintextNeedsForce(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.k = keyring.Create(keyring.Key{ID: "EXAMPLEkey01", Name: "billing"}, at(0), f.p, keyring.Material{Digest: digest(1)})
	f.must(f.overlap(0, 24*time.Hour))
	if text := f.refused(keyring.ErrTokenGone, f.rollback(0, keyring.RollbackOptions{})); !strings.Contains(text, "force=true") {
		t.Errorf("%q", text)
	}
	f.must(f.rollback(0, keyring.RollbackOptions{Force: true}))
	f.wantState(1, active)
}

func TestRollbackPastTheWindowNeedsMoreThanForce(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	for _, recorded := range []bool{false, true} {
		if recorded {
			f.tick(2 * time.Hour)
		}
		f.refused(keyring.ErrNotRestorable, f.rollback(25*time.Hour, keyring.RollbackOptions{Version: 1, Force: true}))
		last := &fixture{t, f.k, f.p}
		last.must(last.rollback(25*time.Hour-1, keyring.RollbackOptions{Version: 1}))
	}
	// If the role has no rollback window, a version cannot be restored once it has ended.
	f.p.RollbackWindow = 0
	f.must(f.overlap(30*time.Hour, time.Hour))
	f.tick(31 * time.Hour)
	if len(f.version(2).Sealed) != 0 {
		t.Error("plaintext is kept for no window")
	}
	f.refused(keyring.ErrNotRestorable, f.rollback(31*time.Hour, keyring.RollbackOptions{Version: 2, Force: true}))
}

// TestARevokedVersionIsNoSuccessor checks that a version which a rollback has superseded names the
// version that took over in the end, once the one that it went back to is revoked.
func TestARevokedVersionIsNoSuccessor(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.must(f.rollback(0, keyring.RollbackOptions{Overlap: 24 * time.Hour}))
	f.must(f.overlap(time.Hour, 24*time.Hour))
	f.must(f.revoke(2*time.Hour, keyring.RevokeOptions{Version: 1}))
	if by := f.version(2).SupersededBy; by != 3 {
		t.Errorf("version 2 is superseded by %d, and version 3 is active", by)
	}
}
