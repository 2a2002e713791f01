// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/evidence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// evidenceNow returns all lines of evidence, which it reads a few at a time.
func (w *world) evidenceNow() []evidence.Line {
	w.t.Helper()
	var all []evidence.Line
	for q := (evidence.Query{Limit: 3}); ; {
		found, err := w.evidence.Read(w.t.Context(), q)
		if err != nil || found.Damaged > 0 {
			w.t.Fatalf("read evidence: %v, %d pages damaged", err, found.Damaged)
		}
		all = append(all, found.Lines...)
		if !found.More {
			return all
		}
		q.After = found.Lines[len(found.Lines)-1].Position()
	}
}

// checkEvidence checks that there is exactly one line for each ended version of living
// keys, even if the key no longer has the version.
func (w *world) checkEvidence() {
	w.t.Helper()
	told := map[string][]string{}
	for _, l := range w.evidenceNow() {
		name := fmt.Sprintf("%s/%d", l.KeyID, l.Version)
		told[name] = append(told[name], l.State)
	}
	for _, id := range w.ids() {
		k := w.stored(id)
		for number := 1; number <= k.Latest() && k.Deleted.IsZero() && !k.Leased(); number++ {
			want := 1
			v, kept := k.Version(number)
			if kept && !v.State.Ended() {
				want = 0
			}
			if got := told[fmt.Sprintf("%s/%d", id, number)]; len(got) != want || kept && want == 1 && got[0] != v.State.String() {
				w.t.Errorf("version %d of %s is %s, and the evidence says %v", number, k.Label(), v.State, got)
			}
		}
	}
}

// ledger has what the evidence must contain, from watching each commit.
type ledger map[string]entry

// entry is a version as it is now, or as it was when its key dropped it.
type entry struct {
	state keyring.State
	ended time.Time
	gone  bool
}

// follow adds each commit of a named key to the ledger.
func (l ledger) follow(w *world) {
	w.faulty.After(func(op storetest.Op) {
		id, isKey := strings.CutPrefix(op.Path, "key/")
		if !isKey || !op.Kind.Write() {
			return
		}
		k := &keyring.Key{ID: id}
		if stored, err := w.memory.Get(w.t.Context(), op.Path); err != nil {
			w.t.Error(err)
		} else if stored != nil {
			if err := json.Unmarshal(stored.Value, k); err != nil {
				w.t.Error(err)
			}
		}
		for name, e := range l {
			if strings.HasPrefix(name, id+"/") {
				e.gone = true
				l[name] = e
			}
		}
		for _, v := range k.Versions {
			l[fmt.Sprintf("%s/%d", id, v.Number)] = entry{state: v.State, ended: v.EndedTime}
		}
	})
}

// compare returns an error for the first line that is missing, differs or should not be
// there.
func (l ledger) compare(lines []evidence.Line) error {
	told := map[string]evidence.Line{}
	for _, line := range lines {
		name := fmt.Sprintf("%s/%d", line.KeyID, line.Version)
		if _, twice := told[name]; twice {
			return fmt.Errorf("version %s is told twice: %+v and %+v", name, told[name], line)
		}
		told[name] = line
	}
	for _, name := range slices.Sorted(maps.Keys(l)) {
		e := l[name]
		line, has := told[name]
		delete(told, name)
		switch ended := e.state.Ended(); {
		case has != (ended || e.gone):
			return fmt.Errorf("version %s is %+v, and told is %v: %+v", name, e, has, line)
		case ended && (line.State != e.state.String() || !line.EndedTime.Equal(e.ended)):
			return fmt.Errorf("version %s is %s since %s, and told is %+v", name, e.state, e.ended, line)
		}
	}
	if len(told) > 0 {
		return fmt.Errorf("told is of versions that never were: %v", told)
	}
	return nil
}

// TestEvidenceIsWhatWasCommitted makes random changes while storage operations fail, with
// or without effect, and while the process dies. After each step, the evidence must match
// what was committed.
func TestEvidenceIsWhatWasCommitted(t *testing.T) {
	t.Parallel()
	seeds := 400
	if testing.Short() || raceEnabled {
		seeds = 40
	}
	for seed := range seeds {
		if !evidenceAtRandom(t, uint64(seed)) {
			return
		}
	}
}

func evidenceAtRandom(t *testing.T, seed uint64) bool {
	random := rand.New(rand.NewPCG(seed, 0))
	w := newWorld(t)
	w.role("r", func(r *role.Role) {
		r.RotationPeriod, r.RollbackWindow, r.MaxVersions, r.MaxAcceptedVersions = 0, 5*time.Hour, 4, 4
	})
	book := ledger{}
	book.follow(w)
	id := ""
	hour := time.Hour
	again := func() string { // the key, or a new one if it was deleted
		if id != "" {
			if k := w.stored(id); k != nil && k.Deleted.IsZero() {
				return id
			}
		}
		result, err := w.keeper.Create(t.Context(), lifecycle.Spec{Name: "client", Role: "r"}, byTest())
		if err != nil {
			return id
		}
		w.note(result)
		id = result.Key.ID
		return id
	}
	change := func(f func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error)) func() error {
		return func() error { return transition(f)(w, id) }
	}
	number := func(k *keyring.Key) int { return k.Versions[random.IntN(len(k.Versions))].Number }
	steps := []func() error{
		func() error {
			o := random.IntN(2)
			result, err := w.keeper.Rotate(t.Context(), id, lifecycle.RotateOverrides{Overlap: new(time.Duration(o) * hour), Force: true}, byTest())
			w.note(result)
			return err
		},
		change(func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
			return k.Rollback(c, p, keyring.RollbackOptions{Version: number(k), Overlap: time.Duration(random.IntN(2)) * hour, Force: true})
		}),
		change(func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
			return k.Extend(c, p, number(k), 2*hour)
		}),
		func() error {
			result, _, err := w.keeper.Revoke(t.Context(), id, keyring.RevokeOptions{Version: number(w.stored(id)), Compromised: random.IntN(2) == 0}, true, byTest())
			w.note(result)
			return err
		},
		func() error {
			if random.IntN(4) > 0 {
				return nil
			}
			return w.keeper.Delete(t.Context(), id, byTest())
		},
		w.tick,
		func() error { return w.evidence.Tick(t.Context()) },
		func() error { w.clock.Advance(time.Duration(random.IntN(100)) * time.Minute); return w.tick() },
	}
	var done []string
	for range 40 {
		again()
		fault := storetest.Fault{}
		if random.IntN(3) == 0 {
			fault = storetest.Fault{At: 1 + random.IntN(8), Applied: random.IntN(2) == 0, Rest: random.IntN(2) == 0}
		}
		step := random.IntN(len(steps))
		done = append(done, fmt.Sprintf("%d with %+v", step, fault))
		w.faulty.Inject(fault)
		err := steps[step]()
		w.faulty.Heal()
		if refusal := (*keyring.RuleError)(nil); err != nil && !errors.Is(err, storetest.ErrInjected) && !errors.As(err, &refusal) && !errors.Is(err, lifecycle.ErrNoKey) {
			t.Fatalf("seed %d: %s answers %v", seed, done[len(done)-1], err)
		}
		if random.IntN(6) == 0 {
			w.crash()
			book.follow(w)
			done = append(done, "crash")
		}
		if err := book.compare(w.evidenceNow()); err != nil {
			t.Errorf("seed %d: %v, after\n%s", seed, err, strings.Join(done, "\n"))
			return false
		}
	}
	return true
}

// TestEvidenceWhileManyEnd ends and restores versions on several goroutines, while others
// store and read the evidence.
func TestEvidenceWhileManyEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.role("r", func(r *role.Role) { r.RotationPeriod, r.MaxVersions = 0, 5 })
	ids := w.createMany("r", 5)
	ctx, stop := context.WithCancel(t.Context())
	var makers, others sync.WaitGroup
	for range 2 {
		others.Go(func() {
			for ctx.Err() == nil {
				w.clock.Advance(10 * time.Minute)
				if err := w.evidence.Tick(t.Context()); err != nil {
					t.Error(err)
				}
				if _, err := w.evidence.Read(t.Context(), evidence.Query{Limit: 50}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 4 {
		makers.Go(func() {
			for i := range 10 * len(ids) {
				id := ids[i%len(ids)]
				if _, err := w.keeper.Rotate(t.Context(), id, lifecycle.RotateOverrides{Overlap: new(time.Duration), Force: true}, byTest()); err != nil {
					t.Error(err)
				}
				if i%5 > 0 {
					continue
				}
				err := transition(func(k *keyring.Key, p keyring.Policy, c keyring.Cause) (*keyring.Key, error) {
					return k.Rollback(c, p, keyring.RollbackOptions{Force: true})
				})(w, id)
				if refusal := (*keyring.RuleError)(nil); err != nil && !errors.As(err, &refusal) {
					t.Error(err)
				}
			}
		})
	}
	makers.Wait()
	stop()
	others.Wait()
	w.checkEvidence()
}
