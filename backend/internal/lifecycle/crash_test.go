// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// scenario is an operation that the test interrupts at each of its accesses to storage.
type scenario struct {
	// prepare sets up the world before the operation. It returns the id of the key, "" if
	// the operation makes it.
	prepare func(w *world) string
	// do carries out the operation. It may be called again.
	do func(w *world, id string) error
	// ends is set if the operation ends the key for good, or leaves it without an active
	// version.
	ends bool
	// unfiled is set if the key is missing in the due index beforehand.
	unfiled bool
}

func transition(change func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error)) func(*world, string) error {
	return func(w *world, id string) error {
		_, _, _, err := w.keeper.Update(w.t.Context(), id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
			return change(k, r.Policy(), keyring.Cause{Now: now, Actor: "test"})
		})
		return err
	}
}

func tickAt(d time.Duration) func(w *world, id string) error {
	return func(w *world, _ string) error {
		if at := start.Add(d); w.clock.Now().Before(at) {
			w.clock.Advance(at.Sub(w.clock.Now()))
		}
		return w.tick()
	}
}

func fresh(w *world) string { return w.create(lifecycle.Spec{Name: "client"}).Key.ID }

func rotated(overrides lifecycle.RotateOverrides) func(w *world) string {
	return func(w *world) string {
		id := fresh(w)
		w.clock.Advance(10 * time.Minute)
		w.rotate(id, overrides)
		w.clock.Advance(10 * time.Minute)
		return id
	}
}

func leased(w *world) string {
	return w.create(lifecycle.Spec{Lease: &keyring.Lease{EntityID: "e"}, ExpireTime: start.Add(time.Hour)}).Key.ID
}

func remove(w *world, id string) error {
	if k, err := w.keeper.Store.Key(w.t.Context(), id); err != nil || k == nil {
		return err
	}
	return w.keeper.Delete(w.t.Context(), id, byTest())
}

const importedToken = "imported-0123456789"

func imported(w *world) string {
	return w.create(lifecycle.Spec{Name: "client", ImportToken: importedToken}).Key.ID
}

func anHourAfter(prepare func(*world) string) func(*world) string {
	return func(w *world) string {
		id := prepare(w)
		w.clock.Advance(time.Hour)
		w.mustTick()
		return id
	}
}

func creating(spec lifecycle.Spec) scenario {
	return scenario{prepare: func(*world) string { return "" }, do: func(w *world, _ string) error {
		result, err := w.keeper.Create(w.t.Context(), spec, byTest())
		w.note(result)
		return err
	}}
}

func rotating(overrides lifecycle.RotateOverrides) scenario {
	return scenario{prepare: fresh, do: func(w *world, id string) error {
		result, err := w.keeper.Rotate(w.t.Context(), id, overrides, byTest())
		w.note(result)
		return err
	}}
}

// deleteHalf lets the process crash in the middle of a deletion.
func (w *world) deleteHalf(id string) {
	w.t.Helper()
	w.faulty.Inject(storetest.Fault{At: 5, WritesOnly: true, Rest: true})
	_ = w.keeper.Delete(w.t.Context(), id, byTest())
	w.crash()
	if k := w.key(id); k == nil || k.Deleted.IsZero() || k.Cleanup == nil {
		w.t.Fatalf("the deletion is not half done: %+v", k)
	}
}

// loseDueIndex starts a new process on a storage without the due index.
func (w *world) loseDueIndex() {
	w.t.Helper()
	for _, path := range append(w.memory.Paths("due/"), w.memory.Paths("dueh/")...) {
		must(w.t, w.memory.Delete(w.t.Context(), path))
	}
	w.crash()
}

func scenarios() map[string]scenario {
	minute := func(n int) *time.Duration { return new(time.Duration(n) * time.Minute) }
	return map[string]scenario{
		"create":              creating(lifecycle.Spec{Name: "client", Role: "r"}),
		"import":              creating(lifecycle.Spec{Name: "client", Role: "r", ImportToken: importedToken}),
		"rotate":              rotating(lifecycle.RotateOverrides{RequestID: "once"}),
		"rotate with a delay": rotating(lifecycle.RotateOverrides{RequestID: "once", ActivationDelay: minute(30)}),
		"promote": {
			prepare: rotated(lifecycle.RotateOverrides{ActivationDelay: minute(60)}),
			do: transition(func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
				if _, pending := k.Pending(); !pending {
					return k, nil
				}
				return k.Promote(c, p, 0)
			}),
		},
		"rollback": {
			prepare: rotated(lifecycle.RotateOverrides{}),
			do: transition(func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
				if active, _ := k.Active(); active.Number == 1 {
					return k, nil
				}
				return k.Rollback(c, p, keyring.RollbackOptions{Version: 1, Overlap: time.Hour})
			}),
		},
		"extend": {
			prepare: rotated(lifecycle.RotateOverrides{}),
			do: transition(func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
				if v, _ := k.Version(1); v.OverlapEnds.After(start.Add(3 * time.Hour)) {
					return k, nil
				}
				return k.Extend(c, p, 1, 4*time.Hour)
			}),
		},
		"retire": {
			prepare: rotated(lifecycle.RotateOverrides{}),
			do: transition(func(k *keyring.Key, _ keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
				if v, _ := k.Version(1); v.State == keyring.StateRetired {
					return k, nil
				}
				return k.Retire(c, keyring.Policy{}, 1, nil, true)
			}),
		},
		"revoke with a successor": {
			prepare: fresh,
			do: func(w *world, id string) error {
				result, _, err := w.keeper.Revoke(w.t.Context(), id, keyring.RevokeOptions{Version: 1, Compromised: true}, true, byTest())
				w.note(result)
				return err
			},
		},
		"revoke all": {
			prepare: rotated(lifecycle.RotateOverrides{}),
			do: func(w *world, id string) error {
				_, _, err := w.keeper.Revoke(w.t.Context(), id, keyring.RevokeOptions{All: true, Force: true}, false, byTest())
				return err
			},
			ends: true,
		},
		"delete":           {prepare: fresh, do: remove, ends: true},
		"delete an import": {prepare: imported, do: remove, ends: true},
		"delete what leaked": {
			prepare: func(w *world) string {
				id := imported(w)
				w.revoke(id, keyring.RevokeOptions{Version: 1, Compromised: true}, true)
				return id
			},
			do: remove, ends: true,
		},
		"finish a deletion": {
			prepare: func(w *world) string {
				id := imported(w)
				w.deleteHalf(id)
				return id
			},
			do: tickAt(2 * time.Minute), ends: true,
		},
		"rotate for a job": {
			prepare: fresh,
			do: func(w *world, id string) error {
				_, _, err := w.keeper.RotateForJob(w.t.Context(), id, "job", byTest(), lifecycle.RotateOverrides{})
				return err
			},
		},
		"a tick rotates":            {prepare: fresh, do: tickAt(24 * time.Hour)},
		"a tick rotates what waits": {prepare: fresh, do: tickAt(240 * time.Hour)},
		"a tick promotes":           {prepare: rotated(lifecycle.RotateOverrides{ActivationDelay: minute(30)}), do: tickAt(40 * time.Minute)},
		"a tick retires":            {prepare: rotated(lifecycle.RotateOverrides{}), do: tickAt(70 * time.Minute)},
		"a tick drops plaintext":    {prepare: anHourAfter(rotated(lifecycle.RotateOverrides{})), do: tickAt(190 * time.Minute)},
		"a tick ends a lease":       {prepare: leased, do: tickAt(time.Hour), ends: true},
		"a tick forgets a lease":    {prepare: anHourAfter(leased), do: tickAt(25 * time.Hour), ends: true},
		"reschedule": {
			prepare: func(w *world) string {
				id := fresh(w)
				w.role("r", func(r *role.Role) { r.RotationPeriod = 12 * time.Hour })
				return id
			},
			do: func(w *world, id string) error { return w.keeper.Reschedule(w.t.Context(), id) },
		},
		"refile": {
			prepare: func(w *world) string {
				id := fresh(w)
				w.loseDueIndex()
				w.clock.Advance(25 * time.Hour)
				w.mustTick()
				if !w.keeper.Store.LostFromDueIndex(w.key(id).DueMinute) {
					w.t.Fatal("the filing is not lost")
				}
				return id
			},
			do: func(w *world, id string) error {
				if err := w.tick(); err != nil {
					return err
				}
				return w.keeper.Reindex(w.t.Context(), id)
			},
			unfiled: true,
		},
	}
}

// state returns what a change can change of a key, byte for byte. Its place in the due
// index is checked separately.
func state(k *keyring.Key) string {
	if k == nil {
		return "none"
	}
	c := k.Clone()
	c.DueMinute = 0
	text, err := json.Marshal(c)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// TestEveryCrash interrupts each operation at each access to storage. The process crashes
// or goes on, and the failed access has taken effect or not. The key must then be in the
// state before or after a commit, and have an accepted version at all times. Everything due
// is done later, and the operation can be repeated.
func TestEveryCrash(t *testing.T) {
	t.Parallel()
	for name, sc := range scenarios() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base := newWorld(t)
			id := sc.prepare(base)
			moment := base.clock.Now()
			branch := func(t *testing.T) *world {
				w := &world{t: t, clock: clock.NewManual(moment), memory: base.memory.Clone(), rand: newRepeatable(9), issued: slices.Clone(base.issued)}
				w.open()
				return w
			}
			allowed := commits(branch(t), sc, id)
			for fault := range storetest.AtEach(slices.Concat(storetest.Crashes, storetest.Failures)...) {
				t.Run(fault.String(), func(t *testing.T) {
					w := branch(t)
					w.faulty.Inject(fault)
					err := sc.do(w, id)
					w.faulty.Heal()
					if err != nil && !errors.Is(err, storetest.ErrInjected) {
						t.Fatalf("the operation answered %v", err)
					}
					recovered(w, sc, id, fault.Rest, allowed)
				})
			}
		})
	}
}

// commits carries out the operation without an interruption, and returns the state of the
// key after each commit.
func commits(w *world, sc scenario, id string) []string {
	w.t.Helper()
	states := []string{state(w.stored(clientID(w, id)))}
	w.faulty.After(func(op storetest.Op) {
		if op.Kind.Write() {
			if k := w.stored(clientID(w, id)); state(k) != states[len(states)-1] {
				states = append(states, state(withUnknownUse(k)), state(k))
			}
		}
	})
	if err := sc.do(w, id); err != nil {
		w.t.Fatalf("undisturbed, the operation fails: %v", err)
	}
	w.faulty.After(nil)
	w.check()
	return states
}

// withUnknownUse returns k as its last commit is if the use of the key cannot be read. That delays no end
// of a version, but then its rollover has not completed yet.
func withUnknownUse(k *keyring.Key) *keyring.Key {
	if k == nil || len(k.History) == 0 || k.History[len(k.History)-1].Type != keyring.EventRolloverCompleted {
		return k
	}
	c, last := k.Clone(), k.History[len(k.History)-1]
	c.History, c.EventSeq = c.History[:len(c.History)-1], c.EventSeq-1
	c.Unqueued = slices.DeleteFunc(c.Unqueued, func(e keyring.Event) bool { return e.Seq == last.Seq })
	for i := range c.Versions {
		if c.Versions[i].Number == last.Version {
			c.Versions[i].JudgedAtPercent = 100
		}
	}
	return c
}

// clientID returns the id of the key that a scenario is about, even if the operation has
// made it.
func clientID(w *world, id string) string {
	if id != "" {
		return id
	}
	for _, id := range w.ids() {
		if k := w.stored(id); k.Deleted.IsZero() && k.Name == "client" {
			return id
		}
	}
	return "none"
}

func recovered(w *world, sc scenario, id string, lost bool, allowed []string) {
	w.t.Helper()
	t := w.t
	if lost {
		w.crash()
	}
	// The process must see what is stored, and that is the old or the new state.
	now := clientID(w, id)
	stored := w.stored(now)
	if got := state(w.key(now)); got != state(stored) {
		t.Errorf("the process believes %s, and stored is %s", got, state(stored))
	}
	if !slices.Contains(allowed, state(stored)) {
		t.Errorf("the key is in none of the states %q, but %s", allowed, state(stored))
	}
	if !sc.unfiled {
		w.check()
	}
	living := func() bool {
		k := w.stored(clientID(w, id))
		return k != nil && k.Deleted.IsZero() && !k.Leased()
	}
	if living() && !sc.ends {
		w.checkServed(now)
	}
	// A minute later a tick has caught up, and the operation is repeated.
	w.clock.Advance(time.Minute)
	w.mustTick()
	switch err := sc.do(w, id); {
	case errors.Is(err, lifecycle.ErrExists):
		// The key was made, but its token was not answered, so its client gets one by a
		// rotation.
		result := w.rotate(clientID(w, id), lifecycle.RotateOverrides{})
		if code := w.verify(result.Token); code != record.CodeValid {
			t.Errorf("after a rotation the token is %s", code)
		}
	case errors.Is(err, lifecycle.ErrNoKey) && sc.ends:
	case err != nil:
		t.Fatalf("repeated, the operation answers %v", err)
	}
	w.check()
	// Days later, everything due has been done.
	days := 51 * time.Hour
	if raceEnabled {
		days = 27 * time.Hour
	}
	w.run(days, func() {
		w.check()
		if living() && !sc.ends {
			w.checkServed(clientID(w, id))
		}
	})
	if !sc.ends && !living() {
		t.Fatal("the key is gone")
	}
	for _, id := range w.ids() {
		k := w.stored(id)
		if k.Deleted.IsZero() && !k.Leased() && !k.EndedByForce && w.clock.Now().Sub(k.LastRotation) > 24*time.Hour+2*time.Minute {
			t.Errorf("%s was last rotated at %s, and it is %s", k.Label(), k.LastRotation, w.clock.Now())
		}
		if !k.Deleted.IsZero() && (k.Cleanup != nil || k.DueMinute != 0) {
			t.Errorf("the deletion of %s was never finished", id)
		}
		if k.Leased() {
			t.Errorf("an ended leased key is still there: %s", state(k))
		}
	}
	w.checkEvidence()
	for _, path := range w.memory.Paths("name/") {
		if living() != (path == "name/client") {
			t.Errorf("a name is left: %q", path)
		}
	}
	if err := storetest.Scan(w.memory, w.issued...); err != nil {
		t.Error(err)
	}
}
