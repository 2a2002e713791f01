// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

func TestPruneKeepsRestorableAndCompromised(t *testing.T) {
	t.Parallel()
	p := policy()
	p.MaxVersions = 3
	f := named(t, p)
	f.must(f.overlap(0, time.Hour))
	f.must(f.revoke(0, keyring.RevokeOptions{Version: 1, Compromised: true}))
	for i := range 5 { // versions 3 to 7, an hour apart: all in the rollback window
		f.must(f.overlap(time.Duration(i+1)*time.Hour, time.Hour))
	}
	if got := len(f.k.Versions); got != 7 {
		t.Errorf("kept %d versions, want all", got)
	}
	// Each rollback window ends a day after its overlap; that of version 2 at 26h.
	f.tick(6 * time.Hour)
	for when, want := range map[time.Duration]int{25: 7, 26: 6, 27: 5, 29: 3, 1000: 3} {
		late := &fixture{t, f.k, f.p}
		late.tick(when * time.Hour)
		if got := len(late.k.Versions); got != want {
			t.Errorf("after %d h: %d versions, want %d", when, got, want)
		}
	}
	f.tick(1000 * time.Hour)
	if got := f.k.Versions; got[0].Number != 1 || got[1].Number != 6 || got[2].Number != 7 {
		t.Errorf("kept %v, want 1 6 7", got)
	}
	f.wantCode(1000*time.Hour, 1, record.CodeCompromised)
	f.wantCode(1000*time.Hour, 2, record.CodeNotFound)
}

func TestNumbersAreNeverGivenOutAgain(t *testing.T) {
	t.Parallel()
	p := keyring.Policy{MaxAccepted: 1, MaxVersions: 1}
	f := named(t, p)
	f.must(f.revoke(0, keyring.RevokeOptions{All: true, Force: true}))
	f.tick(1000 * time.Hour)
	f.must(f.overlap(1000*time.Hour, 0))
	f.wantState(2, active)
	f.must(f.overlap(1000*time.Hour, 0))
	f.must(f.revoke(1000*time.Hour, keyring.RevokeOptions{All: true, Force: true}))
	f.must(f.overlap(1000*time.Hour, 0))
	f.wantState(4, active)
}

func TestPlaintextIsDroppedWhenTheRollbackWindowEnds(t *testing.T) {
	t.Parallel()
	f := named(t, policy())
	f.must(f.overlap(0, time.Hour))
	sealed := func() bool { return len(f.version(1).Sealed) > 0 }
	f.tick(time.Hour)
	f.tick(25*time.Hour - 1)
	if !sealed() {
		t.Error("dropped early")
	}
	f.tick(25 * time.Hour)
	if sealed() {
		t.Error("kept at the end of the window")
	}
	// Any change of the key drops the plaintext, not only a tick.
	f = named(t, policy())
	f.must(f.overlap(0, time.Hour))
	f.must(f.overlap(30*time.Hour, time.Hour))
	if sealed() {
		t.Error("kept past the window")
	}
}

// TestWhatCanBePrunedIsDue checks that the next tick removes ended versions beyond
// max_versions. They can be left by a change that removes none, or by a role that has
// lowered the limit.
func TestWhatCanBePrunedIsDue(t *testing.T) {
	t.Parallel()
	p := keyring.Policy{MaxOverlap: 48 * time.Hour, MaxAccepted: 2, MaxVersions: 2}
	f := named(t, p)
	f.must(f.overlap(0, time.Hour))
	f.must(f.revoke(0, keyring.RevokeOptions{Version: 1}))
	f.p.MaxVersions = 1
	f.wantTime("due", f.due(time.Minute), time.Minute)
	f.tick(time.Minute)
	if _, kept := f.k.Version(1); kept {
		t.Error("version 1 is kept")
	}
	f.wantNothingDue(time.Minute)
}

// TestExchangedVersionsAreKept checks that a leak of a version that its holder has exchanged long ago
// still ends the active one, and that the key neither grows without limit nor stays due because of that.
func TestExchangedVersionsAreKept(t *testing.T) {
	t.Parallel()
	f := named(t, keyring.Policy{MaxOverlap: time.Hour, MaxAccepted: 2, MaxVersions: 2})
	for n := 1; n <= 130; n++ {
		when := time.Duration(n) * 2 * time.Hour
		f.must(f.overlap(when, time.Hour))
		f.k = f.k.WithExchange(at(when), n, n+1, "192.0.2.0/24")
		f.tick(when + time.Hour)
		f.wantNothingDue(when + time.Hour)
		if got, want := len(f.k.Versions), min(n+1, 100); got != want {
			t.Fatalf("after %d exchanges, %d versions are kept, want %d", n, got, want)
		}
	}
	oldest := f.k.Versions[0].Number
	f.must(f.revoke(1000*time.Hour, keyring.RevokeOptions{Version: oldest, Compromised: true, Force: true}))
	f.wantAccepted(1000 * time.Hour)
}
