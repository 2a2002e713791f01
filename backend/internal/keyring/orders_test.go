// SPDX-License-Identifier: MPL-2.0

package keyring_test

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// walked is a key after some steps, with its state before the last one. got has, for each version,
// those whose holders can have it by exchanges.
type walked struct {
	steps   string
	k, prev *keyring.Key
	now     time.Duration
	got     map[int][]int
}

// fewVersions makes a key forget each version that it may.
var fewVersions = keyring.Policy{Overlap: time.Hour, MaxOverlap: 9 * time.Hour, RollbackWindow: 2 * time.Hour, MaxAccepted: 3, MaxVersions: 1}

// eachOrder calls check for w, and for what every sequence of up to depth steps makes of it.
func eachOrder(t *testing.T, w walked, depth int, check func(walked)) {
	if check(w); depth == 0 {
		return
	}
	f := &fixture{t, w.k, fewVersions}
	step := func(name string, wait time.Duration, got map[int][]int, do change) {
		if next, err := do(w.k); err == nil && (next != w.k || wait > 0) {
			eachOrder(t, walked{w.steps + ", " + name, next, w.k, w.now + wait, got}, depth-1, check)
		}
	}
	if accepted := w.k.Accepted(t0.Add(w.now)); len(accepted) > 0 {
		had, got := accepted[0], maps.Clone(w.got)
		step("exchange", 0, got, func(k *keyring.Key) (*keyring.Key, error) {
			number, _ := k.InExchangeFor(had, t0.Add(w.now))
			if number == 0 {
				number = k.Latest() + 1
			}
			got[number] = slices.Concat(got[number], got[had], []int{had})
			for later, hads := range w.got {
				if slices.Contains(hads, number) {
					got[later] = slices.Concat(got[later], got[number])
				}
			}
			return f.exchange(w.now, had)(k)
		})
	}
	step("promote", 0, w.got, f.promote(w.now, 0))
	step("rotate", 0, w.got, f.overlap(w.now, time.Hour))
	step("roll back", 0, w.got, f.rollback(w.now, keyring.RollbackOptions{Overlap: time.Hour}))
	step("revoke the oldest", 0, w.got, f.revoke(w.now, keyring.RevokeOptions{Version: w.k.Versions[0].Number}))
	step("wait", 2*time.Hour, w.got, func(k *keyring.Key) (*keyring.Key, error) {
		return k.Advance(at(w.now+2*time.Hour), f.p, neverDrained), nil
	})
	if w.prev != nil && !strings.Contains(w.steps, "snapshot") {
		step("restore a snapshot", time.Second, w.got, func(k *keyring.Key) (*keyring.Key, error) {
			next, _ := w.prev.CatchUp(at(w.now+time.Second), f.p, k.Exported(), true)
			return next, nil
		})
	}
}

// TestALeakReachesWhatWasGotForItInAnyOrder reports each token after every order of exchanges, rotations,
// rollbacks, pruning and restores. No version that its holder can have may stay accepted or restorable.
func TestALeakReachesWhatWasGotForItInAnyOrder(t *testing.T) {
	t.Parallel()
	eachOrder(t, walked{steps: "create", k: named(t, fewVersions).k, got: map[int][]int{}}, 6, func(w walked) {
		now := t0.Add(w.now)
		for number, hads := range w.got {
			for _, had := range hads {
				k, _ := w.k.EndLeaked(at(w.now), fewVersions, keyring.Leak{Incident: "i.1", Versions: []int{w.k.NumberOf(digest(had))}})
				if v, _ := k.Version(number); v.AcceptedAt(now) || v.RestorableAt(now) {
					t.Fatalf("%s: version %d has leaked, and version %d is %s", w.steps, had, number, v.State)
				}
			}
		}
	})
}

// TestNoTransitionChangesItsKey calls each method that returns a key, for each version. Others read the
// key meanwhile, and go on to do so if the commit fails.
func TestNoTransitionChangesItsKey(t *testing.T) {
	t.Parallel()
	// Transitions replace these as a whole.
	const replaced = "ImportDigest SecondaryDigests Scopes BoundCIDRs CustomMetadata Lease Versions.Sealed Versions.SealedForClaim " +
		"Versions.PlannedScopes Versions.OverlapScopes Versions.ExchangedFor Versions.HandedTo Requests.Retired Attempts.Retired Jobs.Versions Cleanup"
	if shared := strings.Join(storetest.Shared((*keyring.Key).Clone), " "); shared != replaced {
		t.Errorf("a copy shares %s, want %s", shared, replaced)
	}
	first := named(t, fewVersions).k.WithJob(keyring.AppliedJob{ID: "i.1"}, nil)
	first = first.Remember(keyring.Cause{Request: "first"}, nil, keyring.Request{ID: "first", Time: t0})
	eachOrder(t, walked{steps: "create", k: first, got: map[int][]int{}}, 3, func(w walked) {
		k, want := reload(t, w.k), reload(t, w.k)
		cause := keyring.Cause{Now: t0.Add(w.now + 30*time.Minute), Request: "second"}
		for _, v := range want.Versions {
			arguments := map[reflect.Type]reflect.Value{}
			for _, a := range []any{
				v.Number, "i.1", true, time.Hour, cause, cause.Now, fewVersions, material(9), digest(9), first, func(string) bool { return true },
				keyring.RotateOptions{Force: true}, keyring.RevokeOptions{Version: v.Number, Compromised: true, Force: true},
				keyring.RollbackOptions{Version: v.Number}, keyring.Leak{Versions: []int{v.Number}, Overlap: time.Hour}, keyring.Request{ID: "first"},
			} {
				arguments[reflect.TypeOf(a)] = reflect.ValueOf(a)
			}
			for method, call := range reflect.ValueOf(k).Methods() {
				if call.Type().NumOut() == 0 || call.Type().Out(0) != reflect.TypeOf(k) {
					continue
				}
				var in []reflect.Value
				for kind := range call.Type().Ins() {
					if _, given := arguments[kind]; !given {
						arguments[kind] = reflect.Zero(kind)
					}
					in = append(in, arguments[kind])
				}
				if call.Call(in); !reflect.DeepEqual(k, want) {
					t.Fatalf("%s: %s for version %d changes its key\nfrom %s\nto   %s", w.steps, method.Name, v.Number, dump(t, want), dump(t, k))
				}
			}
		}
	})
}
