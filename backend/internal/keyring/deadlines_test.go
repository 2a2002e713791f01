// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// TestNothingThatShortensALifeLengthensIt applies each change that can end a retiring
// version. None may move its deadline to a later time.
func TestNothingThatShortensALifeLengthensIt(t *testing.T) {
	t.Parallel()
	for name, shorten := range map[string]func(f *fixture, when time.Duration) change{
		"retire": func(f *fixture, w time.Duration) change { return f.retire(w, 1, drained, true) },
		"revoke": func(f *fixture, w time.Duration) change { return f.revoke(w, keyring.RevokeOptions{Version: 1}) },
		"lease":  func(f *fixture, w time.Duration) change { return f.endLease(w, 1) },
		"rotate": func(f *fixture, w time.Duration) change { return f.overlap(w, 100*time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := named(t, policy())
			f.must(f.overlap(0, time.Hour))
			f.must(shorten(f, 30*time.Minute))
			f.tick(31 * time.Minute)
			if v := f.version(1); v.AcceptedUntil.After(t0.Add(time.Hour)) {
				t.Errorf("accepted until %s", v.AcceptedUntil)
			}
			f.tick(2 * time.Hour)
			if v := f.version(1); v.AcceptedUntil.After(t0.Add(time.Hour)) || v.EndedTime.After(t0.Add(time.Hour)) {
				t.Errorf("accepted until %s, ended %s", v.AcceptedUntil, v.EndedTime)
			}
		})
	}
	t.Run("revoke after the end", func(t *testing.T) {
		t.Parallel()
		f := named(t, policy())
		f.must(f.overlap(0, time.Hour))
		f.must(f.revoke(2*time.Hour, keyring.RevokeOptions{Version: 1}))
		f.wantTime("ended_time", f.version(1).EndedTime, time.Hour)
		f.wantTime("accepted_until", f.version(1).AcceptedUntil, time.Hour)
	})
	t.Run("overlap scopes outlive an extension", func(t *testing.T) {
		t.Parallel()
		f := named(t, policy())
		f.must(f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, OverlapScopes: []string{"read"}}))
		f.tick(time.Hour)
		f.must(f.extend(time.Hour, 1, time.Hour))
		verdict := f.k.Verify(t0, keyring.Limits{Scopes: []string{"read", "write"}}, record.Query{Digest: digest(1)})
		if len(verdict.Scopes) != 1 {
			t.Errorf("scopes after the extension: %v", verdict.Scopes)
		}
	})
}

// TestDeadlinesDoNotMoveWhenARoleChanges checks that a version keeps the deadlines that it
// got when it was superseded.
func TestDeadlinesDoNotMoveWhenARoleChanges(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.p = keyring.Policy{MaxOverlap: time.Hour, RollbackWindow: time.Hour, MaxAccepted: 2, MaxVersions: 2, ExtendUntilDrained: true, VersionTTL: time.Hour}
	f.tick(2 * time.Hour)
	f.wantTime("accepted_until", f.version(1).AcceptedUntil, 24*time.Hour)
	f.wantAccepted(2*time.Hour, 1, 2)
	f.tick(24 * time.Hour)
	f.wantTime("restorable_until", f.version(1).RestorableUntil, 48*time.Hour)
}

func TestDisabledKeyIsNotRotatedButItsDeadlinesRun(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour}))
	f.k = f.k.Clone()
	f.k.Disabled = true
	f.refused(keyring.ErrDisabled, f.overlap(0, time.Hour))
	f.refused(keyring.ErrDisabled, f.promote(0, 0))
	f.refused(keyring.ErrDisabled, f.rollback(0, keyring.RollbackOptions{Version: 1}))
	f.wantTime("due", f.due(time.Minute), time.Hour)
	f.tick(2 * time.Hour)
	f.wantState(1, retired)
	f.wantState(3, pending)
	// Once the key is enabled, the pending version is promoted, and the overlap counts from
	// then.
	f.k = f.k.Clone()
	f.k.Disabled = false
	f.tick(3 * time.Hour)
	f.wantState(3, active)
	f.wantTime("the end of version 2", f.version(2).AcceptedUntil, 4*time.Hour)
}

// TestClockSetBackReverdictsNothing checks that nothing that has ended is accepted again
// after the clock was set back. The time of a key is never before its last change.
func TestClockSetBackReverdictsNothing(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.tick(2 * time.Hour)
	f.wantCode(0, 1, record.CodeRetired)
	f.wantCode(-1000*time.Hour, 1, record.CodeRetired)
	if got := f.k.Now(t0); !got.Equal(t0.Add(2 * time.Hour)) {
		t.Errorf("time runs below what was recorded: %s", got)
	}
	// New deadlines count from the last change of the key, not from the clock, which is
	// behind it.
	f.must(f.overlap(0, time.Hour))
	f.wantTime("overlap_ends", f.version(2).OverlapEnds, 3*time.Hour)
	f.wantTime("recorded", f.k.Recorded, 2*time.Hour)
	f.tick(0)
	f.wantAccepted(0, 2, 3)
	f.wantAccepted(2*time.Hour+59*time.Minute, 2, 3)
	// Scopes that an overlap has limited stay limited.
	f.k = named(t, policy()).k
	f.p.ExtendUntilDrained = true
	f.must(f.overlap(0, time.Hour))
	f.must(f.revoke(2*time.Hour, keyring.RevokeOptions{Version: 2, Compromised: true, Force: true}))
	narrow := keyring.Limits{Scopes: []string{"read", "write"}, OverlapScopes: []string{"read"}}
	if got := f.k.Verify(t0, narrow, record.Query{Digest: digest(1)}); len(got.Scopes) != 1 {
		t.Errorf("%+v", got)
	}
	f.must(f.overlap(3*time.Hour, time.Hour))
	// A revocation holds, too, and the key gets no new version by itself.
	f.must(f.revoke(-time.Hour, keyring.RevokeOptions{Version: 3, Force: true}))
	f.wantCode(-time.Hour, 3, record.CodeRevoked)
	if !f.k.EndedByForce {
		t.Error("equal times hide which version was the last")
	}
}

// TestVersionTTLIsAHardAge checks that nothing keeps a version accepted beyond version_ttl.
// The timeline version_ttl has overlaps and extensions that reach it.
func TestVersionTTLIsAHardAge(t *testing.T) {
	t.Parallel()
	p := policy()
	p.VersionTTL = 100 * time.Hour
	t.Run("it ends the active version", func(t *testing.T) {
		t.Parallel()
		f := named(t, p)
		f.wantCode(100*time.Hour-1, 1, record.CodeValid)
		f.wantCode(100*time.Hour, 1, record.CodeExpired)
		f.tick(101 * time.Hour)
		f.wantState(1, retired)
		f.wantTime("ended_time", f.version(1).EndedTime, 100*time.Hour)
		f.wantCode(101*time.Hour, 1, record.CodeExpired)
		f.refused(keyring.ErrNotRestorable, f.rollback(101*time.Hour, keyring.RollbackOptions{Version: 1, Force: true}))
		f.refused(keyring.ErrNotRestorable, f.extend(101*time.Hour, 1, time.Hour))
		f.wantTime("rotate_at", f.k.RotateAt, 101*time.Hour)
		f.must(f.overlap(102*time.Hour, time.Hour))
		if !f.k.RotateAt.IsZero() {
			t.Error("rotate_at outlived the rotation")
		}
	})
	t.Run("it ends the rollback window", func(t *testing.T) {
		t.Parallel()
		f := named(t, p)
		f.must(f.overlap(90*time.Hour, time.Hour))
		f.tick(91 * time.Hour)
		f.wantTime("restorable_until", f.version(1).RestorableUntil, 100*time.Hour)
		f.must(f.rollback(92*time.Hour, keyring.RollbackOptions{Version: 1, Overlap: 24 * time.Hour}))
		f.wantTime("expire_time", f.version(1).ExpireTime, 100*time.Hour)
	})
	t.Run("only its end makes a rotation due", func(t *testing.T) {
		t.Parallel()
		f := named(t, p)
		f.must(f.overlap(0, time.Hour))
		f.tick(2 * time.Hour)
		if !f.k.RotateAt.IsZero() {
			t.Errorf("the end of an overlap makes a rotation due at %s", f.k.RotateAt)
		}
		f.must(f.rotate(99*time.Hour, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: 5 * time.Hour}))
		f.tick(101 * time.Hour)
		if !f.k.RotateAt.IsZero() {
			t.Error("a rotation is due beside the pending version")
		}
		f.wantCode(101*time.Hour, 2, record.CodeExpired)
		f.wantTime("expire_time, which counts from the promotion", f.version(3).ExpireTime, 201*time.Hour)
		if f.version(2).SupersededBy != 0 {
			t.Error("an expired version was given an overlap")
		}
	})
}

// TestARecordedRetirementKeepsTheOutcomeOfTransitions checks that a change has the same
// result whether or not a tick has recorded the end of an overlap before it.
func TestARecordedRetirementKeepsTheOutcomeOfTransitions(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]func(f *fixture) change{
		"rotate": func(f *fixture) change { return f.overlap(25*time.Hour, time.Hour) },
		"rollback": func(f *fixture) change {
			return f.rollback(25*time.Hour, keyring.RollbackOptions{Version: 1, Overlap: time.Hour})
		},
		"extend":   func(f *fixture) change { return f.extend(25*time.Hour, 1, time.Hour) },
		"revoke":   func(f *fixture) change { return f.revoke(25*time.Hour, keyring.RevokeOptions{Version: 1}) },
		"cut over": func(f *fixture) change { return f.revokeRotate(25*time.Hour, keyring.RevokeOptions{Version: 2}) },
	} {
		ticked, late := named(t, policy()), named(t, policy())
		for _, f := range []*fixture{ticked, late} {
			f.must(f.overlap(0, 24*time.Hour))
			if f == ticked {
				f.tick(25 * time.Hour)
			}
			f.must(c(f))
			f.k.History, f.k.Unqueued = nil, nil // the two differ in who recorded the end
		}
		if a, b := dump(t, ticked.k), dump(t, late.k); a != b {
			t.Errorf("%s: with a tick before\n%s\nwithout\n%s", name, a, b)
		}
	}
}

func TestNextDueIsTheNextDeadline(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.p.ExtendUntilDrained = true
	f.wantNothingDue(0)
	f.must(f.rotate(0, keyring.RotateOptions{Overlap: 24 * time.Hour, ActivationDelay: time.Hour}))
	f.wantTime("due while pending", f.due(0), time.Hour)
	f.tick(time.Hour)
	f.wantTime("due in the overlap", f.due(time.Hour), 25*time.Hour)
	f.wantTime("due to tell that it is not drained", f.due(26*time.Hour), 25*time.Hour)
	f.tickWith(26*time.Hour, neverDrained)
	f.tickWith(26*time.Hour, neverDrained)
	f.wantEvents("version.activated v2", "overlap.extended v1") // reported once
	f.wantTime("due past the overlap", f.due(26*time.Hour), 26*time.Hour+time.Minute)
	f.wantTime("due when it can drain", f.k.NextDue(t0.Add(26*time.Hour), f.p, judged(keyring.DrainVerdict{Next: t0.Add(30 * time.Hour)})), 30*time.Hour)
	f.wantTime("due at the last", f.due(721*time.Hour-time.Second), 721*time.Hour)
	f.tick(721 * time.Hour)
	f.wantTime("due for the plaintext", f.due(721*time.Hour), 745*time.Hour)
}
