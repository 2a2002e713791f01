// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

func TestCreateMakesVersionOneActive(t *testing.T) {
	t.Parallel()
	scopes := []string{"read"}
	meta := map[string]string{"team": "a"}
	p := policy()
	p.VersionTTL = 100 * time.Hour
	k := keyring.Create(keyring.Key{
		ID: "EXAMPLEkey01", Name: "billing", Imported: true, Scopes: &scopes, CustomMetadata: meta,
		History: make([]keyring.Event, 3, 10),
	}, at(0), p, material(1))
	scopes[0], meta["team"] = "write", "b"
	f := &fixture{t, k, p}
	f.wantState(1, active)
	f.wantTime("expire_time", f.version(1).ExpireTime, 100*time.Hour)
	f.wantTime("last_rotation", k.LastRotation, 0)
	if (*k.Scopes)[0] != "read" || k.CustomMetadata["team"] != "a" {
		t.Error("the key shares what its maker gave")
	}
	if !f.version(1).Imported || k.Schema != keyring.Schema || len(k.History) != 3 {
		t.Errorf("created %+v", k)
	}
}

// TestTheNextPeriodCountsFromTheLastRotation checks that the next rotation period begins
// when a new version is made, by a rotation or a revocation. A later promotion does not
// move it.
func TestTheNextPeriodCountsFromTheLastRotation(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.rotate(time.Hour, keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Minute, OverlapScopes: []string{"read"}}))
	f.wantTime("last_rotation", f.k.LastRotation, time.Hour)
	f.tick(2 * time.Hour)
	f.wantTime("activated_time", f.version(2).ActivatedTime, 2*time.Hour)
	if v := f.version(2); !v.PromoteAt.IsZero() || v.PlannedOverlap != 0 || v.PlannedScopes != nil {
		t.Errorf("the plan outlived the promotion: %+v", v)
	}
	f.wantTime("last_rotation", f.k.LastRotation, time.Hour)
	f.must(f.revokeRotate(3*time.Hour, keyring.RevokeOptions{Version: 2}))
	f.wantTime("last_rotation", f.k.LastRotation, 3*time.Hour)
	f.must(f.revoke(4*time.Hour, keyring.RevokeOptions{Version: 1}))
	f.must(f.overlap(4*time.Hour, 0))
	f.wantTime("last_rotation", f.k.LastRotation, 4*time.Hour)
}

func TestForceRetiresTheOldestEarly(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, 24*time.Hour))
	f.must(f.overlap(time.Hour, 24*time.Hour))
	// If the role has lowered max_accepted_versions, several versions are retired.
	f.p.MaxAccepted = 2
	f.must(f.rotate(3*time.Hour, keyring.RotateOptions{Overlap: 24 * time.Hour, Force: true}))
	f.wantAccepted(3*time.Hour, 3, 4)
	// The active version is never retired to make room, so with a limit of 1 no overlap
	// fits.
	f.p.MaxAccepted = 1
	f.k = named(t, f.p).k
	f.refused(keyring.ErrWindowFull, f.rotate(0, keyring.RotateOptions{Overlap: time.Hour, Force: true}))
	f.must(f.overlap(0, 0))
}

func TestAnOverlapIsWithinTheMaximum(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.refused(keyring.ErrOverlapTooLong, f.overlap(0, 720*time.Hour+1))
	f.refused(keyring.ErrOverlapTooLong, f.overlap(0, -1))
	f.must(f.overlap(0, 720*time.Hour))
	f.refused(keyring.ErrOverlapTooLong, f.rollback(0, keyring.RollbackOptions{Version: 1, Overlap: 721 * time.Hour}))
}

func TestOneVersionIsPendingAtMost(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	opts := keyring.RotateOptions{Overlap: time.Hour, ActivationDelay: time.Hour, Force: true}
	f.must(f.rotate(0, opts))
	f.refused(keyring.ErrPendingExists, f.rotate(0, opts))
	f.refused(keyring.ErrPendingExists, f.rotate(0, keyring.RotateOptions{ActivationDelay: time.Hour, EndOlder: true}))
	f.refused(keyring.ErrPendingExists, f.overlap(0, 0)) // a role with an overlap of 0 does not end the pending version
	f.refused(keyring.ErrWrongState, f.promote(0, 1))
	// A negative delay counts as none.
	f.must(f.promote(0, 2))
	f.must(f.rotate(0, keyring.RotateOptions{ActivationDelay: -1}))
	f.wantState(3, active)
	f.wantAccepted(0, 1, 3)
}

// TestBlockIsRecordedOnce checks that the history has one event while a rotation stays
// blocked for the same reason, not one for each attempt.
func TestBlockIsRecordedOnce(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	block := func(when time.Duration, reason string, retry time.Duration) {
		f.Helper()
		f.must(func(k *keyring.Key) (*keyring.Key, error) { return k.Block(at(when), reason, t0.Add(retry)), nil })
	}
	block(0, "full", time.Hour)
	f.wantEvents("version.activated v1", "rotation.blocked v0")
	same := f.k
	block(time.Minute, "full", time.Hour)
	if f.k != same {
		t.Error("recorded twice")
	}
	block(time.Hour, "full", 2*time.Hour)
	f.wantEvents("version.activated v1", "rotation.blocked v0")
	f.wantTime("rotate_at", f.k.RotateAt, 2*time.Hour)
	block(time.Hour, "pending", 2*time.Hour)
	f.wantEvents("rotation.blocked v0", "rotation.blocked v0")
	f.must(f.overlap(2*time.Hour, time.Hour))
	if f.k.Blocked != "" || !f.k.RotateAt.IsZero() {
		t.Error("still blocked after the rotation")
	}
	block(2*time.Hour, "full", 3*time.Hour)
	f.must(f.revokeRotate(2*time.Hour, keyring.RevokeOptions{Version: 2}))
	if f.k.Blocked != "" || !f.k.RotateAt.IsZero() {
		t.Error("still blocked after the successor was made")
	}
	block(2*time.Hour, "full", 3*time.Hour)
	f.must(f.rollback(2*time.Hour, keyring.RollbackOptions{Version: 1}))
	if f.k.Blocked != "" || !f.k.RotateAt.IsZero() {
		t.Error("the rollback did not put the next rotation a period away")
	}
}
