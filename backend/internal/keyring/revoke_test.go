// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func TestRevokedIsFinal(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.revoke(0, keyring.RevokeOptions{Version: 1}))
	f.wantCode(0, 1, record.CodeRevoked)
	f.refused(keyring.ErrFinal, f.rollback(0, keyring.RollbackOptions{Version: 1, Force: true}))
	f.refused(keyring.ErrFinal, f.extend(0, 1, time.Hour))
	f.must(f.overlap(0, time.Hour))
	f.tick(1000 * time.Hour)
	f.wantState(1, revoked)
	if len(f.version(1).Sealed) != 0 {
		t.Error("the plaintext of a revoked version is kept")
	}
}

func TestCompromisedIsOnlyReachedNeverLeft(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.revoke(0, keyring.RevokeOptions{Version: 1}))
	f.must(f.revoke(time.Minute, keyring.RevokeOptions{Version: 1, Compromised: true}))
	f.wantState(1, compromised)
	f.wantTime("ended_time", f.version(1).EndedTime, 0)
	f.wantTime("accepted_until", f.version(1).AcceptedUntil, 0)
	same := f.k
	f.must(f.revoke(0, keyring.RevokeOptions{Version: 1}))
	f.must(f.endLease(0, 1))
	f.must(f.revoke(time.Hour, keyring.RevokeOptions{Version: 1, Compromised: true}))
	if f.k != same {
		t.Error("what had ended as asked was changed")
	}
	f.must(f.revoke(time.Hour, keyring.RevokeOptions{All: true, Force: true}))
	f.wantState(1, compromised)
	f.wantState(2, revoked)
}

// TestEmergencyNeverFailsForAFullWindow checks that max_accepted_versions never stops an
// operator who has to end a version now.
func TestEmergencyNeverFailsForAFullWindow(t *testing.T) {
	t.Parallel()
	full := func(t *testing.T) *fixture {
		f := named(t, policy())
		f.must(f.overlap(0, 24*time.Hour))
		f.must(f.overlap(0, 24*time.Hour))
		f.refused(keyring.ErrWindowFull, f.overlap(0, time.Hour))
		f.p.MaxAccepted = 2 // the role has lowered the limit since
		return f
	}
	t.Run("cut-over", func(t *testing.T) {
		t.Parallel()
		f := full(t)
		f.must(f.overlap(time.Minute, 0))
		f.wantAccepted(time.Minute, 1, 2, 4)
	})
	t.Run("compromise", func(t *testing.T) {
		t.Parallel()
		f := full(t)
		f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{Version: 3, Compromised: true}))
		f.wantAccepted(time.Minute, 1, 2, 4)
		f.wantState(4, active)
	})
	t.Run("rollback that revokes newer", func(t *testing.T) {
		t.Parallel()
		f := full(t)
		f.must(f.retire(0, 1, neverDrained, true))
		f.p.MaxAccepted = 1
		f.must(f.rollback(time.Minute, keyring.RollbackOptions{Version: 1, Overlap: time.Hour, RevokeNewer: true}))
		f.wantAccepted(time.Minute, 1)
	})
	t.Run("all", func(t *testing.T) {
		t.Parallel()
		f := full(t)
		f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{All: true, Compromised: true}))
		f.wantAccepted(time.Minute, 4)
	})
	t.Run("a pending version takes the place", func(t *testing.T) {
		t.Parallel()
		f := named(t, policy())
		f.must(f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
		f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{Version: 1, Compromised: true}))
		f.wantState(2, active)
		f.wantState(1, compromised)
		if f.k.Latest() != 2 {
			t.Errorf("a version %d was made beside the pending one", f.k.Latest())
		}
	})
	t.Run("disabled", func(t *testing.T) {
		t.Parallel()
		f := full(t)
		f.k = f.k.Clone()
		f.k.Disabled = true
		f.must(f.revoke(time.Minute, keyring.RevokeOptions{Version: 1, Compromised: true}))
		f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{Version: 3, Compromised: true}))
		f.wantCode(time.Minute, 1, record.CodeCompromised)
		f.wantCode(time.Minute, 3, record.CodeCompromised)
		f.wantCode(time.Minute, 4, record.CodeDisabled)
	})
}

// TestEndedByForceLastsUntilRevived checks that a key gets no new version by itself
// after somebody has ended it on purpose. Only a request revives it.
func TestEndedByForceLastsUntilRevived(t *testing.T) {
	t.Parallel()
	dormant := func(t *testing.T) *fixture {
		p := policy()
		p.MaxVersions = 1
		p.RollbackWindow = 0
		f := named(t, p)
		f.must(f.overlap(0, 24*time.Hour))
		f.must(f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
		f.must(f.revoke(time.Minute, keyring.RevokeOptions{Version: 2, Force: true}))
		if _, ok := f.k.Active(); ok || !f.k.EndedByForce {
			t.Fatal("there is an active version, or automation goes on")
		}
		return f
	}
	t.Run("automation leaves it alone", func(t *testing.T) {
		t.Parallel()
		f := dormant(t)
		f.tick(100 * time.Hour)
		f.wantState(3, pending)
		f.k = reload(t, f.k)
		if !f.k.EndedByForce {
			t.Error("it is forgotten")
		}
		if due := f.k.NextDue(t0.Add(100*time.Hour), f.p, neverDrained); !due.IsZero() {
			t.Errorf("due %s", due)
		}
	})
	t.Run("promote", func(t *testing.T) {
		t.Parallel()
		f := dormant(t)
		f.must(f.promote(time.Hour, 0))
		f.wantState(3, active)
		if f.k.EndedByForce {
			t.Error("still dormant")
		}
	})
	t.Run("rollback", func(t *testing.T) {
		t.Parallel()
		f := dormant(t)
		f.must(f.rollback(time.Hour, keyring.RollbackOptions{Version: 1}))
		f.wantEvents("key.rolled_back v1", "version.activated v1")
		if e := f.k.History[len(f.k.History)-2]; e.Detail != "from no active version" {
			t.Errorf("detail %q", e.Detail)
		}
		if f.k.EndedByForce {
			t.Error("still dormant")
		}
	})
	t.Run("rotate", func(t *testing.T) {
		t.Parallel()
		f := dormant(t)
		f.must(f.revoke(time.Hour, keyring.RevokeOptions{Version: 3}))
		f.must(f.rotate(time.Hour, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
		f.wantState(4, active)
		if f.k.EndedByForce {
			t.Error("still dormant")
		}
		f.wantTime("the end of version 1", f.version(1).AcceptedUntil, 24*time.Hour)
	})
	t.Run("its last active version is pruned", func(t *testing.T) {
		t.Parallel()
		p := keyring.Policy{MaxAccepted: 1, MaxVersions: 1, RollbackWindow: 24 * time.Hour}
		f := named(t, p)
		f.must(f.overlap(0, 0))
		f.must(f.rollback(time.Minute, keyring.RollbackOptions{Version: 1}))
		f.must(f.revoke(time.Hour, keyring.RevokeOptions{Version: 1, Force: true}))
		if _, kept := f.k.Version(1); kept || !f.k.EndedByForce {
			t.Errorf("kept %t, dormant %t", kept, f.k.EndedByForce)
		}
	})
	t.Run("all, where none was active", func(t *testing.T) {
		t.Parallel()
		p := policy()
		p.VersionTTL = time.Hour
		f := named(t, p)
		f.tick(time.Hour)
		if f.k.EndedByForce {
			t.Error("age is no force")
		}
		f.must(f.revoke(2*time.Hour, keyring.RevokeOptions{All: true}))
		if !f.k.EndedByForce {
			t.Error("automation goes on after all were revoked")
		}
	})
}
