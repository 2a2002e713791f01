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
	for name, do := range map[string]func(f *fixture){
		"cut-over": func(f *fixture) {
			f.must(f.overlap(time.Minute, 0))
			f.wantAccepted(time.Minute, 1, 2, 4)
		},
		"compromise": func(f *fixture) {
			f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{Version: 3, Compromised: true}))
			f.wantAccepted(time.Minute, 1, 2, 4)
			f.wantState(4, active)
		},
		"rollback that revokes newer": func(f *fixture) {
			f.must(f.retire(0, 1, neverDrained, true))
			f.p.MaxAccepted = 1
			f.must(f.rollback(time.Minute, keyring.RollbackOptions{Version: 1, Overlap: time.Hour, RevokeNewer: true}))
			f.wantAccepted(time.Minute, 1)
		},
		"all": func(f *fixture) {
			f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{All: true, Compromised: true}))
			f.wantAccepted(time.Minute, 4)
		},
		"disabled": func(f *fixture) {
			f.k.Disabled = true
			f.must(f.revokeRotate(time.Minute, keyring.RevokeOptions{Version: 3, Compromised: true}))
			f.wantCode(time.Minute, 4, record.CodeDisabled)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := named(t, policy())
			f.must(f.overlap(0, 24*time.Hour))
			f.must(f.overlap(0, 24*time.Hour))
			f.refused(keyring.ErrWindowFull, f.overlap(0, time.Hour))
			f.p.MaxAccepted = 2 // the role has lowered the limit since
			do(f)
		})
	}
}

// TestEndedByForceLastsUntilRevived checks that a key gets no new version by itself
// after somebody has ended it on purpose. Only a request revives it.
func TestEndedByForceLastsUntilRevived(t *testing.T) {
	t.Parallel()
	wantForced := func(f *fixture, what string, want bool) {
		t.Helper()
		if _, active := f.k.Active(); f.k.EndedByForce != want || want && active {
			t.Errorf("%s: ended by force %t, has an active version %t", what, f.k.EndedByForce, active)
		}
	}
	dormant := func() *fixture {
		f := named(t, policy())
		f.p.MaxVersions, f.p.RollbackWindow = 1, 0
		f.must(f.overlap(0, 24*time.Hour))
		f.must(f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
		f.must(f.revoke(time.Minute, keyring.RevokeOptions{Version: 2, Force: true}))
		wantForced(f, "revoked", true)
		return f
	}
	f := dormant()
	f.tick(100 * time.Hour)
	f.wantState(3, pending)
	f.k = reload(t, f.k)
	wantForced(f, "after a tick and a restart", true)
	f.wantNothingDue(100 * time.Hour)
	f.must(f.promote(100*time.Hour, 0))
	f.wantState(3, active)
	wantForced(f, "promoted", false)

	f = dormant()
	f.must(f.rollback(time.Hour, keyring.RollbackOptions{Version: 1}))
	f.wantEvents("key.rolled_back v1", "version.activated v1")
	if e := f.k.History[len(f.k.History)-2]; e.Detail != "from no active version" {
		t.Errorf("detail %q", e.Detail)
	}
	wantForced(f, "rolled back", false)

	f = dormant()
	f.must(f.revoke(time.Hour, keyring.RevokeOptions{Version: 3}))
	f.must(f.rotate(time.Hour, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
	f.wantState(4, active)
	wantForced(f, "rotated", false)
	f.wantTime("the end of version 1", f.version(1).AcceptedUntil, 24*time.Hour)

	f = named(t, keyring.Policy{MaxAccepted: 1, MaxVersions: 1, RollbackWindow: 24 * time.Hour})
	f.must(f.overlap(0, 0))
	f.must(f.rollback(time.Minute, keyring.RollbackOptions{Version: 1}))
	f.must(f.revoke(time.Hour, keyring.RevokeOptions{Version: 1, Force: true}))
	if _, kept := f.k.Version(1); kept {
		t.Error("version 1 is kept")
	}
	wantForced(f, "its last active version is pruned", true)

	p := policy()
	p.VersionTTL = time.Hour
	f = named(t, p)
	f.tick(time.Hour)
	wantForced(f, "ended by its age", false)
	f.must(f.revoke(2*time.Hour, keyring.RevokeOptions{All: true}))
	wantForced(f, "all revoked, where none was active", true)
}
