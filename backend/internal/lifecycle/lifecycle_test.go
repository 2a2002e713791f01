// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/evidence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// start is the beginning of an hour.
var start = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// repeatable is a random source that returns the same bytes in each run, so that the
// results of two runs can be compared byte for byte.
type repeatable struct {
	mu     sync.Mutex
	source *rand.ChaCha8
}

func newRepeatable(seed byte) *repeatable {
	return &repeatable{source: rand.NewChaCha8([32]byte{seed})}
}

func (r *repeatable) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Read(p)
}

// world is a mount: its storage, its clock, and the process that serves it.
type world struct {
	t        *testing.T
	clock    *clock.Manual
	memory   *storetest.Memory
	faulty   *storetest.Faulty
	counting *storetest.Counting
	rand     *repeatable
	keeper   *lifecycle.Keeper
	evidence *evidence.Log
	tracker  *usage.Tracker
	// issued has all tokens that were answered.
	issued []string
	// decoded caches keys by their stored form, for the function stored.
	decoded map[string]*keyring.Key
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, clock: clock.NewManual(start), memory: storetest.NewMemory(), rand: newRepeatable(1)}
	w.open()
	w.role("r", func(*role.Role) {})
	t.Cleanup(func() {
		if err := storetest.Scan(w.memory, w.issued...); err != nil {
			t.Errorf("a token was stored in the clear: %v", err)
		}
	})
	return w
}

// open starts a new process on what is stored.
func (w *world) open() {
	w.t.Helper()
	w.faulty = storetest.NewFaulty(w.memory)
	w.counting = storetest.NewCounting(w.faulty)
	s, err := store.Open(w.t.Context(), w.counting, w.clock, w.rand, true)
	must(w.t, err)
	w.tracker = usage.New(w.clock.Now())
	logger := hclog.NewNullLogger()
	uses := usage.NewStore(w.tracker, s.UsagePages(), s.FirstUses(), w.clock, logger)
	w.evidence = evidence.New(s, uses, w.clock, logger)
	w.keeper = &lifecycle.Keeper{
		Store: s, Clock: w.clock, Rand: w.rand, Uses: uses, Logger: logger,
		Observers: []lifecycle.Observer{{Amend: (&rollover.Watch{Tracker: w.tracker, Uses: uses, Logger: logger}).Amend, Due: rollover.Due}, {Before: w.evidence.KeepEnded}},
		Unqueued:  worker.NewQueue[string](worker.New("events", logger), lifecycle.MaxUnqueuedKeys), Outbox: &outbox{}, JobOver: func(string) bool { return false },
	}
	uses.Recover(w.t.Context())
}

// crash ends the process without a shutdown, and starts another one.
func (w *world) crash() {
	w.t.Helper()
	w.memory = w.memory.Clone()
	w.open()
}

// role writes a role whose keys rotate daily, with an overlap of an hour.
func (w *world) role(name string, change func(*role.Role)) {
	w.t.Helper()
	r := role.New(name)
	r.Scopes = []string{"read"}
	r.RotationPeriod, r.OverlapPeriod, r.RollbackWindow = 24*time.Hour, time.Hour, 2*time.Hour
	change(r)
	must(w.t, r.Validate())
	must(w.t, w.keeper.Store.PutRole(w.t.Context(), r))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func byTest() keyring.Cause { return keyring.Cause{Actor: "test"} }

func (w *world) create(spec lifecycle.Spec) *lifecycle.Result {
	w.t.Helper()
	if spec.Role == "" {
		spec.Role = "r"
	}
	result, err := w.keeper.Create(w.t.Context(), spec, byTest())
	must(w.t, err)
	w.note(result)
	return result
}

// createMany makes n keys of a role, and returns their ids.
func (w *world) createMany(role string, n int) (ids []string) {
	w.t.Helper()
	for i := range n {
		ids = append(ids, w.create(lifecycle.Spec{Name: fmt.Sprintf("key-%d", i), Role: role}).Key.ID)
	}
	return ids
}

func (w *world) note(result *lifecycle.Result) {
	if result != nil && result.Token != "" {
		w.issued = append(w.issued, result.Token)
	}
}

func (w *world) rotate(id string, overrides lifecycle.RotateOverrides) *lifecycle.Result {
	w.t.Helper()
	result, err := w.keeper.Rotate(w.t.Context(), id, overrides, byTest())
	must(w.t, err)
	w.note(result)
	return result
}

func (w *world) update(id string, change lifecycle.Change) {
	w.t.Helper()
	_, _, _, err := w.keeper.Update(w.t.Context(), id, change)
	must(w.t, err)
}

// edit changes the fields of a key without a transition.
func (w *world) edit(id string, change func(*keyring.Key)) {
	w.t.Helper()
	w.update(id, func(k *keyring.Key, _ *role.Role, _ time.Time) (*keyring.Key, error) {
		k = k.Clone()
		change(k)
		return k, nil
	})
}

func (w *world) revoke(id string, o keyring.RevokeOptions, successor bool) {
	w.t.Helper()
	_, _, err := w.keeper.Revoke(w.t.Context(), id, o, successor, byTest())
	must(w.t, err)
}

func (w *world) key(id string) *keyring.Key {
	w.t.Helper()
	k, err := w.keeper.Store.Key(w.t.Context(), id)
	must(w.t, err)
	return k
}

// verify returns the code that verify would answer for a token now.
func (w *world) verify(text string) record.Code {
	w.t.Helper()
	parsed, err := token.Parse(text)
	must(w.t, err)
	k := w.key(parsed.KeyID)
	if k == nil {
		return record.CodeNotFound
	}
	limits := keyring.Limits{}
	if k.Deleted.IsZero() {
		r, err := w.keeper.RoleOf(w.t.Context(), k)
		must(w.t, err)
		limits = r.Limits()
	}
	return k.Verify(w.keeper.Store.Now(), limits, record.Query{Digest: token.Sum(text)}).Code
}

// tick does what is due, as the periodic job does.
func (w *world) tick() error {
	ctx := w.t.Context()
	minutes, err := w.keeper.Store.DueMinutes(ctx)
	if err != nil {
		return err
	}
	for _, minute := range minutes {
		ids, err := w.keeper.Store.DueIn(ctx, minute)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if _, err := w.keeper.Apply(ctx, id, minute, false); err != nil {
				return err
			}
		}
		if err := w.keeper.Store.MinuteDone(ctx, minute); err != nil {
			return err
		}
	}
	return w.keeper.Store.RemoveMarkers(ctx)
}

func (w *world) mustTick() {
	w.t.Helper()
	must(w.t, w.tick())
}

// run lets d pass, with a tick now and in every minute for which something is indexed.
func (w *world) run(d time.Duration, each func()) {
	w.t.Helper()
	end := w.clock.Now().Add(d)
	w.mustTick()
	for {
		now := w.clock.Now()
		next := end
		for _, path := range w.memory.Paths("due/") {
			var minute int64
			if _, err := fmt.Sscanf(path, "due/%08d/", &minute); err != nil {
				w.t.Fatal(err)
			}
			if at := time.Unix(minute*60, 0); at.After(now) && at.Before(next) {
				next = at
			}
		}
		w.clock.Advance(next.Sub(now))
		w.mustTick()
		if each != nil {
			each()
		}
		if !next.Before(end) {
			return
		}
	}
}

// ids returns the ids of all keys in storage, also of deleted ones that are remembered.
func (w *world) ids() []string {
	var ids []string
	for _, path := range w.memory.Paths("key/") {
		ids = append(ids, strings.TrimPrefix(path, "key/"))
	}
	return ids
}

// stored reads a key from storage, without any cache.
func (w *world) stored(id string) *keyring.Key {
	w.t.Helper()
	entry, err := w.memory.Get(w.t.Context(), "key/"+id)
	must(w.t, err)
	if entry == nil {
		return nil
	}
	k := w.decoded[string(entry.Value)]
	if k == nil {
		k = &keyring.Key{}
		must(w.t, json.Unmarshal(entry.Value, k))
		if w.decoded == nil {
			w.decoded = map[string]*keyring.Key{}
		}
		w.decoded[string(entry.Value)] = k
	}
	return k
}

func (w *world) has(path string) bool {
	w.t.Helper()
	entry, err := w.memory.Get(w.t.Context(), path)
	must(w.t, err)
	return entry != nil
}

// check checks what must hold in storage at any time.
func (w *world) check() {
	w.t.Helper()
	for _, id := range w.ids() {
		k := w.stored(id)
		w.checkIndexed(k)
		if !k.Deleted.IsZero() {
			continue
		}
		if k.Name != "" {
			if found, err := w.keeper.Store.KeyByName(w.t.Context(), k.Name); err != nil || found == nil || found.ID != id {
				w.t.Errorf("the name of %s leads to %v, %v", k.Label(), found, err)
			}
		}
		if len(w.memory.Paths("member/"+k.Role+"/")) == 0 || !slices.ContainsFunc(w.memory.Paths("member/"+k.Role+"/"), func(p string) bool { return strings.HasSuffix(p, "/"+id) }) {
			w.t.Errorf("%s is not a member of its role", k.Label())
		}
		for _, v := range k.Versions {
			if !v.Imported {
				continue
			}
			if found, err := w.keeper.Store.KeyByImport(w.t.Context(), v.Digest, func() error { return nil }); err != nil || found == nil || found.ID != id {
				w.t.Errorf("the imported token of %s leads to %v, %v", k.Label(), found, err)
			}
		}
	}
}

// checkIndexed checks that a key has its entry in the due index.
func (w *world) checkIndexed(k *keyring.Key) {
	if k.DueMinute == 0 {
		return
	}
	if !w.has(fmt.Sprintf("due/%08d/%s", k.DueMinute, k.ID)) {
		w.t.Errorf("%s (%s) is not filed in its minute, %d", k.Label(), k.ID, k.DueMinute)
	}
	entry, err := w.memory.Get(w.t.Context(), fmt.Sprintf("dueh/%06d", k.DueMinute/60))
	var bits uint64
	if err != nil || entry == nil || json.Unmarshal(entry.Value, &bits) != nil || bits&(1<<uint(k.DueMinute%60)) == 0 {
		w.t.Errorf("the minute of %s (%s) is not marked: %v", k.Label(), k.ID, err)
	}
}

// checkServed checks rule 1 of the design for a key: it has an active version, which is
// accepted, and its token can be read.
func (w *world) checkServed(id string) {
	w.t.Helper()
	k := w.key(id)
	if k == nil || !k.Deleted.IsZero() {
		w.t.Errorf("key %s is gone", id)
		return
	}
	active, ok := k.Active()
	if !ok {
		w.t.Errorf("at %s %s has no active version", w.clock.Now(), k.Label())
		return
	}
	if k.Imported && active.Number == 1 {
		if !active.AcceptedAt(w.keeper.Store.Now()) {
			w.t.Errorf("at %s the imported version of %s is refused", w.clock.Now(), k.Label())
		}
		return
	}
	text, err := w.keeper.Reveal(k, active)
	if err != nil || text == "" {
		w.t.Errorf("the active token of %s cannot be read: %v", k.Label(), err)
		return
	}
	if code := w.verify(text); code != record.CodeValid {
		w.t.Errorf("at %s the active token of %s is refused: %s", w.clock.Now(), k.Label(), code)
	}
}

func (w *world) states(id string) string {
	w.t.Helper()
	k := w.key(id)
	var all []string
	for _, v := range k.Versions {
		all = append(all, fmt.Sprintf("%d %s", v.Number, v.StateAt(k.Now(w.keeper.Store.Now()))))
	}
	return strings.Join(all, ", ")
}

func (w *world) expectStates(id, want string) {
	w.t.Helper()
	if got := w.states(id); got != want {
		w.t.Errorf("versions are %q, want %q", got, want)
	}
}

func (w *world) expectLatest(id string, want int) {
	w.t.Helper()
	if k := w.key(id); k.Latest() != want {
		w.t.Errorf("%s is at version %d, want %d", k.Label(), k.Latest(), want)
	}
}

func (w *world) expectEvents(id string, kind keyring.EventType, want int) {
	w.t.Helper()
	if n := events(w.key(id), kind); n != want {
		w.t.Errorf("%s was recorded %d times, want %d", kind, n, want)
	}
}

func events(k *keyring.Key, kind keyring.EventType) int {
	n := 0
	for _, e := range k.History {
		if e.Type == kind {
			n++
		}
	}
	return n
}

// TestBudget checks how many storage operations each operation takes, with thousands of
// keys.
func TestBudget(t *testing.T) {
	t.Parallel()
	population := 3000
	if !testing.Short() && !raceEnabled {
		population = 100_000
	}
	w := newWorld(t)
	for i := range population {
		w.create(lifecycle.Spec{Name: fmt.Sprintf("key-%06d", i)})
		if i%100 == 0 {
			w.clock.Advance(time.Minute)
		}
	}
	w.issued = w.issued[:100] // enough to look for
	w.create(lifecycle.Spec{Name: "first-import", ImportToken: "imported-0123456789"})
	w.crash()
	if got := w.counting.Total().All(); got > 6 {
		t.Errorf("a start took %d operations", got)
	}
	w.create(lifecycle.Spec{Name: "warm"})
	var result *lifecycle.Result
	for _, c := range []struct {
		what   string
		writes int
		do     func()
	}{
		{"create", 5, func() { result = w.create(lifecycle.Spec{Name: "new"}) }},
		{"import", 6, func() { w.create(lifecycle.Spec{Name: "imported", ImportToken: "another-imported-0123456789"}) }},
		{"rotate", 5, func() { w.rotate(result.Key.ID, lifecycle.RotateOverrides{}) }},
		{"rotate again", 5, func() { w.rotate(result.Key.ID, lifecycle.RotateOverrides{RequestID: "x"}) }},
		{"replay", 0, func() { w.rotate(result.Key.ID, lifecycle.RotateOverrides{RequestID: "x"}) }},
	} {
		w.counting.Reset()
		c.do()
		if got := w.counting.Total().Writes(); got > c.writes {
			t.Errorf("%s took %d writes, and %d are allowed: %v", c.what, got, c.writes, w.counting.Ops())
		}
	}
	w.counting.Reset()
	for range 3 {
		if code := w.verify(w.issued[len(w.issued)-1]); code != record.CodeValid {
			t.Fatal(code)
		}
	}
	if got := w.counting.Total().All(); got != 0 {
		t.Errorf("cached verifications took %v", w.counting.Ops())
	}
	w.mustTick()
	w.clock.Advance(time.Minute)
	w.mustTick()
	w.counting.Reset()
	w.mustTick()
	if got := w.counting.Total().All(); got != 0 {
		t.Errorf("an idle tick took %v", w.counting.Ops())
	}
}

func TestCreateRefusals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.keeper.Rand = newRepeatable(2)
	w.create(lifecycle.Spec{Name: "a"})
	w.keeper.Rand = newRepeatable(2) // its first id is taken, and that key stays
	w.create(lifecycle.Spec{Name: "i", ImportToken: "imported-0123456789"})
	own := w.issued[0]
	for what, c := range map[string]struct {
		spec lifecycle.Spec
		want error
	}{
		"no role":             {lifecycle.Spec{Name: "b", Role: "none"}, lifecycle.ErrNoRole},
		"taken name":          {lifecycle.Spec{Name: "a", Role: "r"}, lifecycle.ErrExists},
		"token of an import":  {lifecycle.Spec{Name: "b", Role: "r", ImportToken: "imported-0123456789"}, lifecycle.ErrImported},
		"token made here":     {lifecycle.Spec{Name: "b", Role: "r", ImportToken: own}, lifecycle.ErrImported},
		"digest of an import": {lifecycle.Spec{Name: "b", Role: "r", ImportDigest: new(token.Sum("imported-0123456789"))}, lifecycle.ErrImported},
		"the last secondary":  {lifecycle.Spec{Name: "b", Role: "r", ImportToken: "free", Secondary: []lifecycle.Import{{}, {Digest: token.Sum(importedToken)}}}, lifecycle.ErrSecondaryImported},
	} {
		before := w.memory.Len()
		if err := w.keeper.Importable(t.Context(), c.spec); c.spec.Role == "r" && !errors.Is(err, c.want) {
			t.Errorf("%s: Importable = %v", what, err)
		}
		if _, err := w.keeper.Create(t.Context(), c.spec, byTest()); !errors.Is(err, c.want) || strings.Contains(err.Error(), "imported-") {
			t.Errorf("%s: %v", what, err)
		}
		if w.memory.Len() != before {
			t.Errorf("%s: something was stored", what)
		}
	}
}

// TestALeakedImportCannotComeBack checks that a leaked token cannot be imported again,
// neither while its key exists nor after its deletion.
func TestALeakedImportCannotComeBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const leaked = "imported-0123456789"
	result := w.create(lifecycle.Spec{Name: "a", ImportToken: leaked})
	w.revoke(result.Key.ID, keyring.RevokeOptions{Version: 1, Compromised: true, Force: true}, false)
	must(t, w.keeper.Delete(t.Context(), result.Key.ID, byTest()))
	w.crash()
	if _, err := w.keeper.Create(t.Context(), lifecycle.Spec{Name: "b", Role: "r", ImportToken: leaked}, byTest()); !errors.Is(err, lifecycle.ErrImported) {
		t.Errorf("Create = %v", err)
	}
	w.create(lifecycle.Spec{Name: "a"}) // the name is free
	w.check()
}
