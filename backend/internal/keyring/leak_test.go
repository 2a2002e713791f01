// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// statesOf returns the states of the versions at a time, oldest first.
func statesOf(k *keyring.Key, when time.Duration) string {
	var states []string
	for i := range k.Versions {
		states = append(states, k.Versions[i].StateAt(t0.Add(when)).String())
	}
	return strings.Join(states, " ")
}

func (f *fixture) wantStates(when time.Duration, want string) {
	f.Helper()
	if got := statesOf(f.k, when); got != want {
		f.Errorf("after %s the versions are %s, want %s", when, got, want)
	}
}

// TestWhatALeakEnds has a key whose versions 1 to 3 were made at 0h, 1h and 2h, with
// overlaps of four hours. At 3h, an incident ends those that leaked, at once or after an
// overlap.
func TestWhatALeakEnds(t *testing.T) {
	t.Parallel()
	next := material(4)
	for name, tt := range map[string]struct {
		leak  keyring.Leak
		after time.Duration
		want  string
	}{
		"all of it":                {keyring.Leak{Successor: &next}, 3 * time.Hour, "compromised compromised compromised active"},
		"without a successor":      {keyring.Leak{}, 3 * time.Hour, "compromised compromised compromised"},
		"an older version":         {keyring.Leak{Versions: []int{1}, Successor: &next}, 3 * time.Hour, "compromised retiring active"},
		"what there was then":      {keyring.Leak{Since: t0.Add(90 * time.Minute), Successor: &next}, 3 * time.Hour, "compromised compromised active"},
		"in its overlap":           {keyring.Leak{Overlap: 30 * time.Minute, Successor: &next}, 3 * time.Hour, "retiring retiring retiring active"},
		"after its overlap":        {keyring.Leak{Overlap: 30 * time.Minute, Successor: &next}, 4 * time.Hour, "compromised compromised compromised active"},
		"no longer than it was":    {keyring.Leak{Versions: []int{1}, Overlap: 9 * time.Hour, Successor: &next}, 6 * time.Hour, "compromised retired active"},
		"none that there ever was": {keyring.Leak{Versions: []int{9}}, 3 * time.Hour, "retiring retiring active"},
		"all, and it is done":      {keyring.Leak{Complete: true, Successor: &next}, 3 * time.Hour, "retiring retiring active"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := named(t, policy())
			f.must(f.overlap(time.Hour, 4*time.Hour))
			f.must(f.overlap(2*time.Hour, 4*time.Hour))
			leak := tt.leak
			leak.Incident = "i.1"
			if leak.Versions == nil && leak.Since.IsZero() {
				leak.Since = t0.Add(3 * time.Hour)
			}
			f.must(func(k *keyring.Key) (*keyring.Key, error) {
				next, ended := k.EndLeaked(at(3*time.Hour), f.p, leak)
				for _, number := range ended {
					if v, _ := next.Version(number); v.Incident != "i.1" {
						t.Errorf("version %d does not know its incident", number)
					}
				}
				return next, nil
			})
			f.tick(tt.after)
			f.wantStates(tt.after, tt.want)
		})
	}
}

// TestNothingRevivesWhatLeaked checks that a leaked version cannot be restored, and that a
// deleted key still knows it as compromised. Both hold during its last overlap and after
// it.
func TestNothingRevivesWhatLeaked(t *testing.T) {
	t.Parallel()
	next := material(2)
	for _, when := range []time.Duration{time.Minute, 2 * time.Hour} {
		f := named(t, policy())
		f.must(func(k *keyring.Key) (*keyring.Key, error) {
			leaked, _ := k.EndLeaked(at(0), f.p, keyring.Leak{Incident: "i.1", Since: t0, Overlap: time.Hour, Successor: &next})
			return leaked, nil
		})
		f.refused(keyring.ErrFinal, f.rollback(when, keyring.RollbackOptions{Version: 1, Force: true}))
		if tomb := f.k.Tombstone(at(when), keyring.Cleanup{}); len(tomb.Versions) != 1 || tomb.Versions[0].State != keyring.StateCompromised {
			t.Errorf("a key that is deleted %s after the leak forgets it", when)
		}
	}
	// If somebody ends the overlap early, the version is still compromised, and not
	// retired.
	f := named(t, policy())
	f.k, _ = f.k.EndLeaked(at(0), f.p, keyring.Leak{Incident: "i.1", Since: t0, Overlap: time.Hour, Successor: &next})
	f.must(f.retire(time.Minute, 1, neverDrained, true))
	f.wantStates(time.Minute, "compromised active")
}

// TestALeakKeepsWhatItSaid checks that the overlap which an incident sets is kept, even if
// a planned rotation would have ended the version. Scopes that were limited before stay
// limited.
func TestALeakKeepsWhatItSaid(t *testing.T) {
	t.Parallel()
	next := material(9)
	f := named(t, policy())
	f.must(f.overlap(time.Hour, 9*time.Hour)) // version 2; version 1 is accepted until 10h
	f.must(f.rotate(2*time.Hour, keyring.RotateOptions{ActivationDelay: time.Hour, EndOlder: true}))
	f.k, _ = f.k.EndLeaked(at(150*time.Minute), f.p, keyring.Leak{Incident: "i.1", Versions: []int{2}, Overlap: time.Hour, Successor: &next})
	f.wantStates(3*time.Hour, "retired retiring active") // version 3 was to end all others

	f = named(t, policy())
	f.must(f.rotate(time.Hour, keyring.RotateOptions{Overlap: 4 * time.Hour, OverlapScopes: []string{"orders:read", "users:read"}}))
	f.k, _ = f.k.EndLeaked(at(2*time.Hour), f.p, keyring.Leak{Incident: "i.1", Versions: []int{1}, Overlap: time.Hour, Scopes: []string{"orders:*"}})
	if v, _ := f.k.Version(1); fmt.Sprint(v.OverlapScopes) != "[orders:read]" {
		t.Errorf("a version that leaked may do more than before: %v", v.OverlapScopes)
	}
}

// TestALeakGivesNoScopesBack checks that a version which is accepted past its overlap, with fewer
// scopes and until it has drained, is not in a new overlap because it has leaked.
func TestALeakGivesNoScopesBack(t *testing.T) {
	t.Parallel()
	next := material(3)
	limits := keyring.Limits{Scopes: []string{"read", "write"}, OverlapScopes: []string{"read"}}
	f := named(t, policy())
	f.p.ExtendUntilDrained = true
	f.must(f.overlap(0, time.Hour))
	f.tick(2 * time.Hour)
	f.k, _ = f.k.EndLeaked(at(2*time.Hour), f.p, keyring.Leak{Incident: "i.1", Since: t0.Add(2 * time.Hour), Overlap: 4 * time.Hour, Successor: &next})
	for version, want := range map[int]string{1: "VALID [read]", 2: "VALID [read write]"} {
		verdict := f.k.Verify(t0.Add(2*time.Hour), limits, record.Query{Digest: digest(version)})
		if got := fmt.Sprint(verdict.Code, " ", verdict.Scopes); got != want {
			t.Errorf("version %d is %s after the leak, want %s", version, got, want)
		}
	}
	f.tickWith(3*time.Hour, drained)
	f.wantStates(3*time.Hour, "compromised retiring active")
}

// TestALeakAfterTheClockWasSetBack checks that an incident also ends versions that were
// made at a time that is now ahead of the clock.
func TestALeakAfterTheClockWasSetBack(t *testing.T) {
	t.Parallel()
	next, now := material(3), 30*time.Minute
	f := named(t, policy())
	f.must(f.overlap(time.Hour, 4*time.Hour))
	f.k, _ = f.k.EndLeaked(at(now), f.p, keyring.Leak{Incident: "i.1", Since: t0.Add(now), Clock: t0.Add(now), Successor: &next})
	f.wantStates(time.Hour, "compromised compromised active")
}
