// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// TestCatchUpAfterWeeks checks that after weeks without the engine, each overdue key
// rotates exactly once, and not all at the same time. Every key can be used throughout, and
// its old version for a full overlap.
func TestCatchUpAfterWeeks(t *testing.T) {
	t.Parallel()
	const keys = 120
	w := newWorld(t)
	ids := w.createMany("r", keys)
	w.clock.Advance(3 * 7 * 24 * time.Hour)
	w.crash()
	first := w.clock.Now()
	perMinute := map[int]int{}
	for m := range 75 {
		w.mustTick()
		for i, id := range ids {
			k := w.key(id)
			w.checkServed(id)
			if k.LastRotation.Equal(w.clock.Now()) {
				perMinute[m]++
			}
			if since := w.clock.Now().Sub(k.LastRotation); k.Latest() == 2 && since < time.Hour {
				if code := w.verify(w.issued[i]); code != record.CodeValid {
					t.Errorf("%s after its rotation the old token of %s is %s", since, k.Label(), code)
				}
			}
		}
		if m == 30 {
			w.crash() // this changes nothing
		}
		w.clock.Advance(time.Minute)
	}
	for _, id := range ids {
		if k := w.key(id); k.Latest() != 2 || k.LastRotation.Before(first) {
			t.Errorf("%s has %d versions", k.Label(), k.Latest())
		}
	}
	for m, n := range perMinute {
		if n > keys/10 {
			t.Errorf("%d of %d keys rotated in minute %d", n, keys, m)
		}
	}
	w.check()
	// From then on, keys rotate as usual.
	w.run(24*time.Hour, nil)
	for _, id := range ids {
		w.expectLatest(id, 3)
	}
}

// blocked returns a key whose rotation has waited for room since hour 34. Its version 1 is
// accepted until hour 40, and the role allows two versions.
func blocked(t *testing.T) (w *world, id string) {
	t.Helper()
	w = newWorld(t)
	w.role("narrow", func(r *role.Role) { r.MaxAcceptedVersions, r.OverlapPeriod = 2, 24*time.Hour })
	id = w.create(lifecycle.Spec{Name: "a", Role: "narrow"}).Key.ID
	w.run(10*time.Hour, nil)
	w.rotate(id, lifecycle.RotateOverrides{})
	w.update(id, func(k *keyring.Key, r *role.Role, now time.Time) (*keyring.Key, error) {
		return k.Extend(keyring.Cause{Now: now}, r.Policy(), 1, 30*time.Hour)
	})
	w.run(25*time.Hour, func() { w.checkServed(id) })
	w.expectStates(id, "1 retiring, 2 active")
	w.expectEvents(id, keyring.EventRotationBlocked, 1)
	return w, id
}

func TestABlockedRotationGoesOnAsSoonAsThereIsRoom(t *testing.T) {
	t.Parallel()
	w, id := blocked(t)
	w.run(4*time.Hour, nil)
	w.expectEvents(id, keyring.EventRotationBlocked, 1)
	w.expectStates(id, "1 retiring, 2 active")
	w.run(time.Hour, func() { w.checkServed(id) })
	w.expectStates(id, "1 retired, 2 retiring, 3 active")
	k := w.key(id)
	if want := start.Add(40 * time.Hour); k.LastRotation.Sub(want) > time.Minute || k.Blocked != "" {
		t.Errorf("rotated at %s, want %s; blocked: %q", k.LastRotation, want, k.Blocked)
	}
}

// TestABlockedRotationGoesOnWhereSomebodyMakesRoom also changes the key again and again after
// its minute in the due index has passed, and before a tick has come. Its rotation must not be
// delayed by that.
func TestABlockedRotationGoesOnWhereSomebodyMakesRoom(t *testing.T) {
	t.Parallel()
	for changes, wait := range map[int]time.Duration{0: 2 * time.Minute, 3: 0} {
		w, id := blocked(t)
		w.update(id, func(k *keyring.Key, _ *role.Role, now time.Time) (*keyring.Key, error) {
			return k.Retire(keyring.Cause{Now: now}, keyring.Policy{}, 1, nil, true)
		})
		for n := range changes {
			w.clock.Advance(65 * time.Second)
			w.edit(id, func(k *keyring.Key) { k.CustomMetadata = map[string]string{"note": fmt.Sprint(n)} })
		}
		w.clock.Advance(wait)
		w.mustTick()
		w.expectStates(id, "1 retired, 2 retiring, 3 active")
		w.check()
	}
}

// TestADuePromotionDoesNotBlockARotation checks that after an outage, a promotion that is
// due comes first, so that the rotation need not wait for it.
func TestADuePromotionDoesNotBlockARotation(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	w.rotate(id, lifecycle.RotateOverrides{ActivationDelay: new(time.Hour)})
	w.clock.Advance(30 * 24 * time.Hour)
	w.crash()
	w.run(2*time.Hour, func() { w.checkServed(id) })
	w.expectEvents(id, keyring.EventRotationBlocked, 0)
	w.expectLatest(id, 3)
}

func TestWhatWasPutOffKeepsToTheWindow(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.role("nightly", func(r *role.Role) {
		r.RotationPeriod, r.RotationSchedule, r.RotationWindow = 0, "0 2 * * *", 2*time.Hour
	})
	ids := w.createMany("nightly", 20)
	at := func(hour, minute int) {
		t.Helper()
		now := w.clock.Now()
		next := time.Date(now.Year(), now.Month(), now.Day(), hour, minute, 0, 0, time.UTC)
		for !next.After(now) {
			next = next.AddDate(0, 0, 1)
		}
		w.clock.Advance(next.Sub(now))
	}
	// The engine starts at 02:30, half an hour into the window, so late keys get their
	// turns inside the window. Then it is down again until after the window.
	at(2, 30)
	w.crash()
	w.mustTick()
	waiting := 0
	for _, id := range ids {
		if k := w.key(id); !k.RotateAt.IsZero() {
			waiting++
		}
	}
	if waiting == 0 {
		t.Fatal("no key was put off")
	}
	at(9, 0)
	w.crash()
	w.mustTick()
	w.run(4*time.Hour, nil)
	rotated := 0
	for _, id := range ids {
		if w.key(id).Latest() > 1 {
			rotated++
		}
	}
	if rotated != len(ids)-waiting {
		t.Errorf("%d keys rotated outside the window", rotated-(len(ids)-waiting))
	}
	at(2, 0)
	w.run(2*time.Hour, nil)
	for _, id := range ids {
		k := w.key(id)
		if last := k.LastRotation; last.Hour() < 2 || last.Hour() > 4 || k.Latest() < 2 {
			t.Errorf("%s was rotated at %s", k.Label(), last)
		}
	}
	w.check()
}

func TestRequestIDs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	overrides := lifecycle.RotateOverrides{RequestID: "r1", Overlap: new(time.Hour)}
	result := w.rotate(id, overrides)
	for range 2 {
		again := w.rotate(id, overrides)
		if again.Version != 2 || again.Token != result.Token || again.Key.Latest() != 2 {
			t.Errorf("the replay made version %d", again.Version)
		}
		w.crash()
	}
	for what, c := range map[string]struct {
		wish   lifecycle.RotateOverrides
		reason string
	}{
		"another overlap": {lifecycle.RotateOverrides{RequestID: "r1", Overlap: new(2 * time.Hour)}, ""},
		"no overlap":      {lifecycle.RotateOverrides{RequestID: "r1"}, ""},
		"a delay":         {lifecycle.RotateOverrides{RequestID: "r1", Overlap: new(time.Hour), ActivationDelay: new(time.Minute)}, ""},
		"scopes":          {lifecycle.RotateOverrides{RequestID: "r1", Overlap: new(time.Hour), OverlapScopes: []string{"read"}}, ""},
		"force":           {lifecycle.RotateOverrides{RequestID: "r1", Overlap: new(time.Hour), Force: true}, ""},
		"a reason":        {lifecycle.RotateOverrides{RequestID: "r1", Overlap: new(time.Hour)}, "why"},
	} {
		cause := byTest()
		cause.Reason = c.reason
		if _, err := w.keeper.Rotate(t.Context(), id, c.wish, cause); !errors.Is(err, lifecycle.ErrRequestDiffers) {
			t.Errorf("%s: %v", what, err)
		}
	}
	w.expectLatest(id, 2)
	// Once the plaintext is gone, a repeated request still names the version.
	w.revoke(id, keyring.RevokeOptions{Version: 2}, true)
	if again := w.rotate(id, overrides); again.Version != 2 || again.Token != "" {
		t.Errorf("after a revocation the replay named version %d, with a token: %v", again.Version, again.Token != "")
	}
	// A day later, the request is no longer known.
	w.run(24*time.Hour, nil)
	before := w.key(id).Latest()
	if again := w.rotate(id, overrides); again.Version != before+1 {
		t.Errorf("a day later the replay named version %d, want %d", again.Version, before+1)
	}
}

func TestConcurrentRotatesWithOneRequestIDMakeOneVersion(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	tokens := make([]string, 8)
	var all sync.WaitGroup
	for i := range tokens {
		all.Go(func() {
			result, err := w.keeper.Rotate(t.Context(), id, lifecycle.RotateOverrides{RequestID: "same"}, byTest())
			if err != nil {
				t.Error(err)
				return
			}
			tokens[i] = result.Token
		})
	}
	all.Wait()
	for _, text := range tokens {
		if text != tokens[0] || text == "" {
			t.Fatal("not all got the same token")
		}
	}
	w.expectStates(id, "1 retiring, 2 active")
}

// TestConcurrentCreatesOfOneNameMakeOneKey checks that requests at the same time make one
// key for one name, and one for the same imported token.
func TestConcurrentCreatesOfOneNameMakeOneKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.faulty.Before(func(op storetest.Op) {
		if op.Kind.Write() {
			for range 1000 {
				runtime.Gosched() // the others get as far as they can
			}
		}
	})
	var made, refused atomic.Int32
	var all sync.WaitGroup
	for i := range 16 {
		all.Go(func() {
			spec := lifecycle.Spec{Name: "same", Role: "r"}
			if i%2 == 0 {
				spec = lifecycle.Spec{Name: fmt.Sprintf("import-%d", i), Role: "r", ImportToken: importedToken}
			}
			switch _, err := w.keeper.Create(t.Context(), spec, byTest()); {
			case err == nil:
				made.Add(1)
			case errors.Is(err, lifecycle.ErrExists) || errors.Is(err, lifecycle.ErrImported):
				refused.Add(1)
			default:
				t.Error(err)
			}
		})
	}
	all.Wait()
	if made.Load() != 2 || refused.Load() != 14 {
		t.Errorf("%d were made and %d refused", made.Load(), refused.Load())
	}
	w.check()
}

// TestConcurrentLifeOfOneName makes, rotates and deletes keys of one name while ticks
// finish deletions. The name must always lead to a living key or to none.
func TestConcurrentLifeOfOneName(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ctx, stop := context.WithCancel(t.Context())
	var ticks, all sync.WaitGroup
	ticks.Go(func() {
		for ctx.Err() == nil && !t.Failed() {
			w.clock.Advance(time.Second)
			if err := w.tick(); err != nil {
				t.Error(err)
			}
		}
	})
	for range 4 {
		all.Go(func() {
			for range 25 {
				result, err := w.keeper.Create(t.Context(), lifecycle.Spec{Name: "same", Role: "r", ImportToken: importedToken}, byTest())
				if errors.Is(err, lifecycle.ErrExists) || errors.Is(err, lifecycle.ErrImported) {
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}
				if k, err := w.keeper.Store.KeyByName(t.Context(), "same"); err != nil || k == nil || k.ID != result.Key.ID {
					t.Errorf("a key just made is not found by its name: %v, %v", k, err)
				}
				unlock := w.keeper.Store.LockName("same")
				err = w.keeper.Delete(t.Context(), result.Key.ID, byTest())
				unlock()
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	stop()
	ticks.Wait()
	w.check()
	w.create(lifecycle.Spec{Name: "same", ImportToken: importedToken})
	w.check()
}

func TestDisabledKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	w.rotate(id, lifecycle.RotateOverrides{})
	w.edit(id, func(k *keyring.Key) { k.Disabled = true })
	// Its deadlines still hold, and it is not rotated.
	w.run(10*24*time.Hour, nil)
	w.expectStates(id, "1 retired, 2 active")
	for _, text := range w.issued {
		if code := w.verify(text); code != record.CodeDisabled {
			t.Errorf("a token is %s", code)
		}
	}
	if _, err := w.keeper.Rotate(t.Context(), id, lifecycle.RotateOverrides{}, byTest()); !errors.Is(err, keyring.ErrDisabled) {
		t.Errorf("Rotate = %v", err)
	}
	// Once the key is enabled, one overdue rotation happens, and the next one a day later.
	w.edit(id, func(k *keyring.Key) { k.Disabled = false })
	w.run(2*time.Hour, func() { w.checkServed(id) })
	w.expectLatest(id, 3)
	w.run(24*time.Hour, nil)
	w.expectLatest(id, 4)
	w.check()
}

func TestALeasedKeyIsForgottenADayAfterItsEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	result := w.create(lifecycle.Spec{Lease: &keyring.Lease{EntityID: "e"}, ExpireTime: start.Add(50 * time.Hour)})
	other := w.create(lifecycle.Spec{Lease: &keyring.Lease{EntityID: "e"}, ExpireTime: start.Add(50 * time.Hour)})
	id := result.Key.ID
	w.run(30*time.Hour, nil)
	w.expectStates(id, "1 active") // it does not rotate by itself
	// One key is revoked, and the other one expires.
	for range 2 {
		must(t, w.keeper.EndLease(t.Context(), other.Key.ID, 1))
	}
	if code := w.verify(other.Token); code != record.CodeRevoked {
		t.Errorf("after the lease was revoked the token is %s", code)
	}
	w.run(23*time.Hour, nil)
	if w.key(other.Key.ID) == nil {
		t.Error("forgotten before a day was over")
	}
	if code := w.verify(result.Token); code == record.CodeValid {
		t.Error("valid after its lease")
	}
	w.run(2*time.Hour, nil)
	if w.key(other.Key.ID) != nil {
		t.Error("not forgotten a day after its end")
	}
	w.run(23*time.Hour, nil)
	if w.key(id) != nil {
		t.Error("not forgotten a day after its expiry")
	}
	must(t, w.keeper.EndLease(t.Context(), id, 1)) // what is gone
	w.run(2*time.Hour, nil)
	if left := append(append(w.memory.Paths("key/"), w.memory.Paths("member/")...), w.memory.Paths("due/")...); len(left) != 0 {
		t.Errorf("left are %q", left)
	}
}

func TestAJobRotatesEachKeyOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	for i := range 3 {
		done, _, err := w.keeper.RotateForJob(t.Context(), id, "job-1", byTest(), lifecycle.RotateOverrides{})
		if err != nil || !done || w.key(id).Latest() != 2 {
			t.Errorf("run %d: %v, %v, version %d", i, done, err, w.key(id).Latest())
		}
		w.crash()
	}
	if changed, _, err := w.keeper.RotateForJob(t.Context(), id, "job-2", byTest(), lifecycle.RotateOverrides{}); err != nil || !changed {
		t.Errorf("another job: %v, %v", changed, err)
	}
	w.expectLatest(id, 3)
	if k, err := w.keeper.EndLeaked(t.Context(), id, keyring.Leak{Incident: "other", Versions: []int{9}}, true, byTest()); err != nil || len(k.Jobs) != 2 {
		t.Errorf("an incident about no version of the key: %+v, %v", k, err)
	}
	leased := w.create(lifecycle.Spec{Lease: &keyring.Lease{}, ExpireTime: start.Add(time.Hour)}).Key.ID
	if changed, _, err := w.keeper.RotateForJob(t.Context(), leased, "job-2", byTest(), lifecycle.RotateOverrides{}); err != nil || changed {
		t.Errorf("a leased key: %v, %v", changed, err)
	}
	if _, _, err := w.keeper.RotateForJob(t.Context(), "nobody", "job-2", byTest(), lifecycle.RotateOverrides{}); !errors.Is(err, lifecycle.ErrNoKey) {
		t.Errorf("no key: %v", err)
	}
}

// TestAPostponedKeyIsTakenUpAgain checks that a key that could not be read, and was indexed
// for later, rotates again once it can be read.
func TestAPostponedKeyIsTakenUpAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	intact, err := w.memory.Get(t.Context(), "key/"+id)
	must(t, err)
	must(t, w.memory.Put(t.Context(), &logical.StorageEntry{Key: "key/" + id, Value: []byte("{")}))
	w.crash()
	w.clock.Advance(24 * time.Hour)
	minute := w.clock.Now().Unix() / 60
	if _, err := w.keeper.Store.DueMinutes(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := w.keeper.Apply(t.Context(), id, minute, false); !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("Apply = %v", err)
	}
	for range 3 {
		later := w.clock.Now().Add(time.Hour)
		if _, err := w.keeper.Store.Postpone(t.Context(), id, minute, later); err != nil {
			t.Fatal(err)
		}
		w.clock.Advance(time.Hour)
		minute = later.Unix() / 60
		if err := w.tick(); !errors.Is(err, store.ErrDamaged) {
			t.Fatalf("the tick answered %v", err)
		}
	}
	must(t, w.memory.Put(t.Context(), intact))
	w.run(2*time.Hour, func() { w.checkServed(id) })
	w.expectLatest(id, 2)
	w.check()
	if left := w.memory.Paths("due/"); len(left) != 1 {
		t.Errorf("filed are %q", left)
	}
}

// TestRefileFindsLostKeys checks that keys which are missing in the due index are indexed
// again, also those whose deletion was not finished.
func TestRefileFindsLostKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	living := w.create(lifecycle.Spec{Name: "living"}).Key.ID
	gone := w.create(lifecycle.Spec{Name: "gone"}).Key.ID
	w.deleteHalf(gone)
	w.loseDueIndex()
	w.clock.Advance(30 * time.Hour)
	w.mustTick()
	for _, id := range []string{living, gone, "nobody"} {
		must(t, w.keeper.Reindex(t.Context(), id))
	}
	w.counting.Reset()
	if err := w.keeper.Reindex(t.Context(), living); err != nil || w.counting.Total().Writes() != 0 {
		t.Errorf("filed twice: %v, %v", w.counting.Ops(), err)
	}
	w.run(2*time.Hour, func() { w.checkServed(living) })
	w.expectLatest(living, 2)
	if w.key(gone) != nil || w.has("name/gone") {
		t.Error("the deletion was not finished")
	}
	w.check()
}

// TestClockSetBack checks that after the clock was set back, nothing that was recorded is
// undone, and nothing happens twice.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	result := w.create(lifecycle.Spec{Name: "a"})
	id := result.Key.ID
	w.rotate(id, lifecycle.RotateOverrides{})
	w.run(2*time.Hour, nil)
	w.expectStates(id, "1 retired, 2 active")
	w.clock.Jump(-90 * time.Minute)
	w.mustTick()
	w.expectStates(id, "1 retired, 2 active")
	if code := w.verify(result.Token); code != record.CodeRetired {
		t.Errorf("with the clock set back the retired token is %s", code)
	}
	again := w.rotate(id, lifecycle.RotateOverrides{})
	if v, _ := again.Key.Version(2); v.AcceptedUntil.Before(w.key(id).Recorded.Add(time.Hour)) {
		t.Errorf("the overlap ends at %s and was recorded at %s", v.AcceptedUntil, w.key(id).Recorded)
	}
	w.crash()
	w.mustTick()
	w.check()
	w.run(4*time.Hour, func() { w.checkServed(id) })
	w.expectStates(id, "1 retired, 2 retired, 3 active")
	w.check()
}

// TestExtendUntilDrained checks that with extend_until_drained, the old version is accepted
// as long as it is used, but no longer than max_overlap_period.
func TestExtendUntilDrained(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.role("patient", func(r *role.Role) {
		r.ExtendUntilDrained, r.MaxOverlapPeriod, r.RotationPeriod = true, 10*time.Hour, 0
	})
	for _, drains := range []bool{true, false} {
		result := w.create(lifecycle.Spec{Name: fmt.Sprintf("drains-%v", drains), Role: "patient"})
		id := result.Key.ID
		w.rotate(id, lifecycle.RotateOverrides{})
		promoted := w.clock.Now()
		source := usage.SourceName("caller", "eu")
		use := func(version int) { w.tracker.Add(w.clock.Now(), id, version, source, usage.Counts{Accepted: 1}) }
		use(1)
		w.run(3*time.Hour, func() { use(1) })
		w.expectStates(id, "1 retiring, 2 active")
		if drains {
			use(2)
			w.run(90*time.Minute, nil)
			w.expectStates(id, "1 retired, 2 active")
			w.expectEvents(id, keyring.EventVersionDrained, 1)
			continue
		}
		// A crash loses all uses. Within the quiet period, that does not count as drained.
		w.crash()
		w.run(55*time.Minute, func() { w.checkServed(id) })
		w.expectStates(id, "1 retiring, 2 active")
		use(1)
		left := promoted.Add(10 * time.Hour).Sub(w.clock.Now())
		w.run(left-time.Second, nil)
		w.expectStates(id, "1 retiring, 2 active")
		w.run(time.Minute, nil)
		w.expectStates(id, "1 retired, 2 active")
	}
	w.check()
}

// TestARoleThatIsGone checks that a key whose role is missing counts as damaged, and can be
// deleted. Deleting what is gone succeeds, too.
func TestARoleThatIsGone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a"}).Key.ID
	must(t, w.keeper.Store.DeleteRole(t.Context(), "r"))
	_, err := w.keeper.Rotate(t.Context(), id, lifecycle.RotateOverrides{}, byTest())
	if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), `key "a"`) {
		t.Errorf("Rotate = %v", err)
	}
	for range 3 {
		if err := w.keeper.Delete(t.Context(), id, byTest()); err != nil || w.key(id) != nil {
			t.Errorf("Delete = %v", err)
		}
	}
	if _, err := w.keeper.Rotate(t.Context(), id, lifecycle.RotateOverrides{}, byTest()); !errors.Is(err, lifecycle.ErrNoKey) {
		t.Errorf("Rotate = %v", err)
	}
}

// TestRefileBringsBackWhatIsFiledTooLate checks that a key which was indexed for next year
// while the clock was wrong is indexed again for when it is due.
func TestRefileBringsBackWhatIsFiledTooLate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create(lifecycle.Spec{Name: "a", Role: "r"}).Key.ID
	right := w.key(id).DueMinute
	must(t, w.keeper.Store.CommitKey(t.Context(), w.key(id), w.key(id).Clone(), start.Add(365*24*time.Hour)))
	w.crash()
	for range 2 {
		w.counting.Reset()
		if err := w.keeper.Reindex(t.Context(), id); err != nil || w.key(id).DueMinute != right {
			t.Fatalf("the key is filed %d minutes late: %v", w.key(id).DueMinute-right, err)
		}
	}
	if n := w.counting.Total().Writes(); n != 0 {
		t.Errorf("a key that is filed as it is due costs %d writes", n)
	}
	w.run(25*time.Hour, func() {})
	w.expectLatest(id, 2)
}

// TestAKeyThatARestoreHasLost exports a key that was made at minute 30. The mount may have another one, an older or a newer.
func TestAKeyThatARestoreHasLost(t *testing.T) {
	t.Parallel()
	noOverlap := func(w *world) string {
		w.role("r", func(r *role.Role) { r.OverlapPeriod = 0 })
		return ""
	}
	for name, c := range map[string]struct {
		lost, other              func(*world) string
		at                       time.Duration // when the other is made
		leaks, deleted, giveBack bool
		want                     string // what is taken and missing, the problem, and each key with its Imported
	}{
		"a lease":        {lost: leased, giveBack: true, want: "[] [][1 active false]"},
		"no overlap":     {lost: fresh, other: noOverlap, giveBack: true, want: "[] [][1 active false]"}, // a rotation would end it
		"an older name":  {lost: fresh, other: fresh, want: "[the former key of this name is deleted] [1][]"},
		"a newer name":   {lost: fresh, other: fresh, at: time.Hour, giveBack: true, want: "[] [1]another key of this name was created since the restore[1 active false]"},
		"a leak":         {lost: imported, leaks: true, want: "[its API key is known as leaked again] [2][1 compromised true]"},
		"a deleted leak": {lost: fresh, leaks: true, deleted: true, want: "[its API key is known as leaked again] [][1 compromised false]"},
		"imported again": {lost: imported, other: imported, at: time.Hour, leaks: true, want: `[its leaked API key ends in key "client"] [2]another key of this name was created since the restore[1 compromised true]`},
	} {
		was, w := newWorld(t), newWorld(t)
		was.keeper.Rand = newRepeatable(2)
		was.clock.Advance(30 * time.Minute)
		id := c.lost(was)
		if c.leaks {
			was.revoke(id, keyring.RevokeOptions{Version: 1, Compromised: true}, true)
		}
		if c.deleted {
			must(t, remove(was, id))
		}
		w.clock.Advance(c.at)
		if c.other != nil {
			c.other(w)
		}
		w.clock.Advance(40 * time.Minute)
		done, err := w.keeper.CatchUp(t.Context(), lifecycle.CatchUp{Export: was.key(id).Exported(), GiveBack: c.giveBack})
		var keys []string
		for _, id := range w.ids() {
			keys = append(keys, fmt.Sprint(w.states(id), " ", w.key(id).Imported))
		}
		if got := fmt.Sprint(done.Taken, done.Missing, done.Problem, keys); got != c.want || err != nil {
			t.Errorf("%s: %s, %v, want %s", name, got, err, c.want)
		}
	}
}

// TestARepeatedRequestMakesNoSecondKey checks a key without a name. If its token was only in the lost answer, it gets a new one.
func TestARepeatedRequestMakesNoSecondKey(t *testing.T) {
	t.Parallel()
	for _, kept := range []bool{true, false} {
		w, cause := newWorld(t), keyring.Cause{Request: "of Vault"}
		w.role("r", func(r *role.Role) { r.Retrievable = kept })
		first, err := w.keeper.Create(t.Context(), lifecycle.Spec{Role: "r"}, cause)
		must(t, err)
		again, err := w.keeper.Create(t.Context(), lifecycle.Spec{Role: "r"}, cause)
		must(t, err)
		if len(w.ids()) != 1 || (again.Token == first.Token) != kept || w.verify(again.Token) != record.CodeValid {
			t.Errorf("retrievable=%t: %d keys, the same token: %t", kept, len(w.ids()), again.Token == first.Token)
		}
	}
}
