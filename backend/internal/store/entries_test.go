// SPDX-License-Identifier: MPL-2.0

package store_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestUnknownFieldsSurviveARewrite checks that an older release that rewrites an entry of a
// newer one loses nothing.
func TestUnknownFieldsSurviveARewrite(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(5))
	w.putRole()
	must(t, w.store.UpdateConfig(t.Context(), func(*store.Config) error { return nil }))
	paths := []string{"mount/state", "config", "role/r", "key/a"}
	for _, path := range paths {
		w.raw(path, strings.Replace(w.stored(path), "{", `{"from_the_future":{"x":[1,"two"]},`, 1))
	}
	w.raw("key/a", strings.Replace(w.stored("key/a"), `"versions":[{`, `"versions":[{"also_new":7,`, 1))
	w.restart()

	// A rewrite of each.
	w.commit(w.key("a"), minutes(90))
	r := w.role().Clone()
	r.MaxVersions++
	must(t, w.store.PutRole(t.Context(), r))
	must(t, w.store.UpdateConfig(t.Context(), func(c *store.Config) error { c.LeakRate = 1; return nil }))
	w.imported("imported", "imported")
	for _, path := range paths {
		if got := w.stored(path); !strings.Contains(got, `"from_the_future":{"x":[1,"two"]}`) {
			t.Errorf("%s lost a field: %s", path, got)
		}
	}
	if got := w.stored("key/a"); !strings.Contains(got, `"also_new":7`) {
		t.Errorf("a version lost a field: %s", got)
	}
	if !strings.Contains(w.stored("mount/state"), `"has_imports":true`) {
		t.Error("the mount was not rewritten")
	}
}

func TestANewerSchemaIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(5))
	w.putRole()
	for _, path := range []string{"key/a", "role/r", "mount/state"} {
		// The rest of a newer entry may have any form.
		w.raw(path, `{"schema":2,"versions":"none","data_key":{},"name":[]}`)
	}
	w.memory = w.memory.Clone()
	w.store.Invalidate("key/a")
	w.store.Invalidate("role/r")
	_, keyErr := w.store.Key(t.Context(), "a")
	_, roleErr := w.store.Role(t.Context(), "r")
	_, openErr := store.Open(t.Context(), w.memory, w.clock, rand.Reader, true)
	for what, err := range map[string]error{"key": keyErr, "role": roleErr, "mount": openErr} {
		if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), "schema 2") || !strings.Contains(err.Error(), "newer plugin") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if keyErr != nil && !strings.Contains(keyErr.Error(), `key "a"`) || roleErr != nil && !strings.Contains(roleErr.Error(), `role "r"`) {
		t.Errorf("the errors do not say which: %v; %v", keyErr, roleErr)
	}
	if before := w.stored("mount/state"); !strings.Contains(before, `"schema":2`) {
		t.Error("the newer mount was overwritten")
	}
}

// TestDamageIsReportedWithoutItsBytes damages every entry in every place. No error may show
// what is stored.
func TestDamageIsReportedWithoutItsBytes(t *testing.T) {
	t.Parallel()
	const marker = "SeCrEtByTeS"
	w := newWorld(t)
	k := importedKey("a", "a")
	k.Lease = &keyring.Lease{EntityID: "e"}
	k.Versions[0].Sealed = []byte("sealed")
	k.Versions[0].ExpireTime = minutes(500)
	k.CustomMetadata = map[string]string{"m": "v"}
	k.Requests = []keyring.Request{{ID: "i", Parameters: "p", Version: 1, Time: start}}
	k.History = []keyring.Event{{Time: start, Type: keyring.EventKeyCreated}}
	must(t, w.store.CommitKey(t.Context(), nil, k, minutes(5)))
	w.putRole()
	must(t, w.store.UpdateConfig(t.Context(), func(*store.Config) error { return nil }))
	reads := map[string]func(s *store.Store) error{
		"key/a":       func(s *store.Store) error { _, err := s.Key(t.Context(), "a"); return err },
		"name/name-a": func(s *store.Store) error { _, err := s.KeyByName(t.Context(), "name-a"); return err },
		"role/r":      func(s *store.Store) error { _, err := s.Role(t.Context(), "r"); return err },
		"config":      func(s *store.Store) error { _, err := s.Config(t.Context()); return err },
		"mount/state": func(s *store.Store) error { _, err := s.HasImports(t.Context()); return err },
	}
	for _, path := range w.memory.Paths("imported/") {
		reads[path] = func(s *store.Store) error {
			_, err := s.KeyByImport(t.Context(), token.Sum("a"), func() error { return nil })
			return err
		}
	}
	failed := 0
	for path, read := range reads {
		intact := w.stored(path)
		for _, damaged := range damages(t, intact, marker) {
			w.raw(path, damaged)
			w.store.Invalidate(path)
			err := read(w.store)
			if err == nil {
				continue
			}
			failed++
			if !errors.Is(err, store.ErrDamaged) {
				t.Errorf("%s: %v is not ErrDamaged", path, err)
			}
			if strings.Contains(err.Error(), marker) || strings.Contains(err.Error(), marker[:1]+"'") {
				t.Errorf("%s: the error shows what is stored: %v", path, err)
			}
		}
		w.raw(path, intact)
		w.store.Invalidate(path)
		if err := read(w.store); err != nil {
			t.Errorf("%s, intact: %v", path, err)
		}
	}
	if failed < 100 {
		t.Errorf("only %d damages were seen", failed)
	}
}

// damages returns damaged forms of a JSON object: shortened, with the marker in any place,
// and with a value of another type.
func damages(t *testing.T, intact, marker string) []string {
	t.Helper()
	all := []string{"", "null", "[]", `"` + marker + `"`, marker, "{" + marker, "\x00" + marker}
	for i := 1; i < len(intact); i += 3 {
		all = append(all, intact[:i], intact[:i]+marker, intact[:i]+marker+intact[i:])
	}
	var root any
	must(t, json.Unmarshal([]byte(intact), &root))
	replaced := func() {
		text, err := json.Marshal(root)
		must(t, err)
		all = append(all, string(text))
	}
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for name, old := range v {
				for _, odd := range []any{marker, 1234567890123, true, []any{marker}, map[string]any{marker: marker}, nil} {
					v[name] = odd
					replaced()
				}
				v[name] = old
				walk(old)
			}
		case []any:
			for i, old := range v {
				v[i] = marker
				replaced()
				v[i] = old
				walk(old)
			}
		}
	}
	walk(root)
	return all
}

func TestADamagedMountIsNotOpened(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, damage := range []string{"", "{}", "null", `{"schema":1}`, `{"schema":1,"data_key":"AAAA","index_key":"AAAA"}`,
		strings.Replace(w.stored("mount/state"), `"index_key":"`, `"index_key":"AAAA`, 1), strings.Replace(w.stored("mount/state"), "index_key", "x", 1)} {
		w.raw("mount/state", damage)
		if _, err := store.Open(t.Context(), w.memory, w.clock, rand.Reader, true); err == nil {
			t.Errorf("a mount with %q was opened", damage)
		}
	}
}

// TestStorageErrorsAreNotDamage checks that a failure of storage is not reported as damage,
// because it is worth another attempt.
func TestStorageErrorsAreNotDamage(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(5))
	w.restart()
	w.faulty.Inject(storetest.Fault{At: 1, Rest: true})
	for what, read := range map[string]func(context.Context) error{
		"key":    func(ctx context.Context) error { _, err := w.store.Key(ctx, "a"); return err },
		"name":   func(ctx context.Context) error { _, err := w.store.KeyByName(ctx, "name-a"); return err },
		"role":   func(ctx context.Context) error { _, err := w.store.Role(ctx, "r"); return err },
		"config": func(ctx context.Context) error { _, err := w.store.Config(ctx); return err },
		"import": func(ctx context.Context) error {
			_, err := w.store.KeyByImport(ctx, token.Sum("x"), func() error { return nil })
			return err
		},
		"names":   func(ctx context.Context) error { _, err := w.store.Names(ctx); return err },
		"members": func(ctx context.Context) error { _, _, err := w.store.SomeMembers(ctx, "r", 1); return err },
	} {
		if err := read(t.Context()); !errors.Is(err, storetest.ErrInjected) || errors.Is(err, store.ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
	// A failed read is not cached as a missing entry.
	w.faulty.Heal()
	if w.key("a") == nil {
		t.Error("the key is gone")
	}
}

func TestSealedTokensOpenOnlyWhereTheyBelong(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const secret = "tm_live_the-whole-secret-of-a-key"
	sealed, err := w.store.Seal("a", 1, secret)
	must(t, err)
	if got, err := w.store.Unseal("a", 1, sealed); err != nil || got != secret {
		t.Fatalf("Unseal = %q, %v", got, err)
	}
	again, err := w.store.Seal("a", 1, secret)
	if err != nil || string(again) == string(sealed) {
		t.Errorf("sealing twice gives the same bytes (%v)", err)
	}
	flipped := append([]byte(nil), sealed...)
	flipped[len(flipped)-1] ^= 1
	for what, c := range map[string]struct {
		id      string
		version int
		sealed  []byte
	}{
		"another key": {"b", 1, sealed}, "another version": {"a", 2, sealed}, "a shifted border": {"a/1", 1, sealed}, "eleven": {"a", 11, sealed},
		"flipped": {"a", 1, flipped}, "short": {"a", 1, sealed[:5]}, "empty": {"a", 1, nil}, "truncated": {"a", 1, sealed[:len(sealed)-1]},
	} {
		if got, err := w.store.Unseal(c.id, c.version, c.sealed); err == nil || got != "" {
			t.Errorf("%s: Unseal = %q, %v", what, got, err)
		} else if strings.Contains(err.Error(), secret) {
			t.Errorf("%s: the error holds the secret", what)
		}
	}
	// A new process has the same encryption key, but another mount does not.
	w.restart()
	if got, err := w.store.Unseal("a", 1, sealed); err != nil || got != secret {
		t.Errorf("after a restart Unseal = %q, %v", got, err)
	}
	if got, err := newWorld(t).store.Unseal("a", 1, sealed); err == nil {
		t.Errorf("another mount opened it: %q", got)
	}
}

func TestNoSecretIsStoredInTheClear(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	secrets := []string{"tm_live_the-whole-secret-of-a-key", "elsewhere-made-secret-0123456789"}
	digests := []string{}
	for i, secret := range secrets {
		k := testKey(fmt.Sprintf("k%d", i))
		sealed, err := w.store.Seal(k.ID, 1, secret)
		must(t, err)
		k.Versions[0].Digest, k.Versions[0].Sealed = token.Sum(secret), sealed
		k.Imported, k.Versions[0].Imported = i == 1, i == 1
		must(t, w.store.CommitKey(t.Context(), nil, k, minutes(5)))
		digests = append(digests, token.Sum(secret).Hex())
	}
	if err := storetest.Scan(w.memory, secrets...); err != nil {
		t.Error(err)
	}
	// Paths in storage are not encrypted, and an imported token may be easy to guess. So
	// its path is an HMAC with a key of the mount, and not its digest.
	paths := w.memory.Paths("imported/")
	if len(paths) != 1 || len(paths[0]) != len("imported/")+64 {
		t.Fatalf("imported paths are %q", paths)
	}
	for _, path := range w.memory.Paths("") {
		for i, d := range digests {
			if strings.Contains(path, d) {
				t.Errorf("the digest of secret %d stands in the path %q", i+1, path)
			}
		}
	}
	other := newWorld(t)
	other.imported("k1", secrets[1])
	if got := other.memory.Paths("imported/")[0]; got == paths[0] {
		t.Error("two mounts have the same path for the same token")
	}
	if got := store.SealWrapped(); !slices.Equal(got, []string{"mount/", "webhook/"}) {
		t.Errorf("the mount's keys are not seal-wrapped: %q", got)
	}
}

func TestLookupOfAnImportAsksOnlyOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	d := token.Sum("never-imported")
	refused := errors.New("too many misses")
	if _, err := w.store.KeyByImport(t.Context(), d, func() error { return refused }); !errors.Is(err, refused) {
		t.Errorf("KeyByImport = %v", err)
	}
	asked := 0
	w.counting.Reset()
	for range 3 {
		if k, err := w.store.KeyByImport(t.Context(), d, func() error { asked++; return nil }); k != nil || err != nil {
			t.Errorf("KeyByImport = %v, %v", k, err)
		}
	}
	if asked != 1 || w.counting.Total().Get != 1 {
		t.Errorf("asked %d times for %v", asked, w.counting.Total())
	}
}

// compromise marks version 1 of a key as leaked.
func (w *world) compromise(k *keyring.Key) *keyring.Key {
	w.t.Helper()
	next, err := k.Revoke(keyring.Cause{Now: w.clock.Now()}, role.New("r").Policy(), keyring.RevokeOptions{Version: 1, Compromised: true, Force: true})
	must(w.t, err)
	must(w.t, w.store.CommitKey(w.t.Context(), k, next, time.Time{}))
	return next
}

func (w *world) remove(k *keyring.Key) {
	w.t.Helper()
	tomb := k.Tombstone(keyring.Cause{Now: w.clock.Now()}, w.store.Cleanup(k))
	must(w.t, w.store.CommitKey(w.t.Context(), k, tomb, w.clock.Now()))
	must(w.t, w.store.FinishDelete(w.t.Context(), tomb))
}

func importedKey(id, secret string) *keyring.Key {
	k := testKey(id)
	k.Imported, k.Versions[0].Imported, k.Versions[0].Digest = true, true, token.Sum(secret)
	return k
}

func (w *world) imported(id, secret string) *keyring.Key {
	w.t.Helper()
	k := importedKey(id, secret)
	must(w.t, w.store.CommitKey(w.t.Context(), nil, k, minutes(5)))
	return k
}

func (w *world) byImport(secret string) *keyring.Key {
	w.t.Helper()
	k, err := w.store.KeyByImport(w.t.Context(), token.Sum(secret), func() error { return nil })
	must(w.t, err)
	return k
}

func TestADeletedKeyLeavesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	before := w.memory.Paths("")
	w.remove(w.imported("a", "imported-0123456789"))
	if w.owner("name-a") != "" || w.key("a") != nil || w.byImport("imported-0123456789") != nil {
		t.Error("something is left")
	}
	w.clock.Advance(2 * time.Hour)
	w.tick()
	if after := w.memory.Paths(""); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("stored are %q, want %q", after, before)
	}
}

func TestATombstoneRemembersWhatLeaked(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const leaked = "imported-and-leaked"
	w.remove(w.compromise(w.imported("a", leaked)))
	w.restart()
	tomb := w.byImport(leaked)
	if tomb == nil || tomb.Deleted.IsZero() || len(tomb.Versions) != 1 || tomb.Versions[0].State != keyring.StateCompromised {
		t.Fatalf("the tombstone is %+v", tomb)
	}
	if tomb.Cleanup != nil || tomb.DueMinute != 0 {
		t.Errorf("the tombstone is not finished: %+v, filed at %d", tomb.Cleanup, tomb.DueMinute)
	}
	if left := append(w.memory.Paths("name/"), w.memory.Paths("member/")...); len(left) != 0 {
		t.Errorf("it still has a name or a role: %q", left)
	}
}

// TestAnUnfinishedDeletionTakesNothingFromASuccessor checks that finishing a deletion does
// not remove the name or the token of a new key that has taken them over.
func TestAnUnfinishedDeletionTakesNothingFromASuccessor(t *testing.T) {
	t.Parallel()
	const secret = "imported-0123456789"
	w := newWorld(t)
	old := w.imported("old", secret)
	old = w.commit(old, minutes(5))
	tomb := old.Tombstone(keyring.Cause{Now: start}, w.store.Cleanup(old))
	must(t, w.store.CommitKey(t.Context(), old, tomb, start))
	heir := importedKey("heir", secret)
	heir.Name = old.Name
	inherited := func(w *world) {
		t.Helper()
		w.restart()
		if k := w.byImport(secret); w.owner(old.Name) != "heir" || k == nil || k.ID != "heir" {
			t.Errorf("the name is that of %q, and the token that of %v", w.owner(old.Name), k)
		}
	}
	// The new key is made during the deletion, right after that has read whose entry it is.
	for _, path := range []string{"name/" + old.Name, w.memory.Paths("imported/")[0]} {
		w := &world{t: t, clock: clock.NewManual(start), memory: w.memory.Clone()}
		w.open()
		reader := newGate()
		w.faulty.After(reader.hold(storetest.Op{Kind: storetest.Get, Path: path}))
		finish := w.upTo(reader, func() error { return w.store.FinishDelete(t.Context(), tomb) })
		created := make(chan error)
		go func() { created <- w.store.CommitKey(t.Context(), nil, heir.Clone(), minutes(5)) }()
		for range 10_000 {
			runtime.Gosched() // lets the other get as far as it can
		}
		finish()
		must(t, <-created)
		inherited(w)
	}
	// Here the new key was made first.
	must(t, w.store.CommitKey(t.Context(), nil, heir.Clone(), minutes(5)))
	must(t, w.store.FinishDelete(t.Context(), tomb))
	inherited(w)
}

// TestAPrunedImportIsForgotten checks that a key that drops an imported version removes its
// token, but not from another key that has taken it over.
func TestAPrunedImportIsForgotten(t *testing.T) {
	t.Parallel()
	const secret = "imported-0123456789"
	prune := func(w *world) (finish func()) {
		old := w.imported("old", secret)
		next := old.Clone()
		next.Versions = []keyring.Version{{Number: 2, State: keyring.StateActive, Digest: token.Sum("2"), CreatedTime: start, ActivatedTime: start}}
		stored := newGate()
		w.faulty.After(stored.hold(storetest.Op{Kind: storetest.Put, Path: "key/old"}))
		return w.upTo(stored, func() error { return w.store.CommitKey(t.Context(), old, next, minutes(5)) })
	}
	w := newWorld(t)
	prune(w)()
	if got := w.memory.Paths("imported/"); len(got) != 0 || w.byImport(secret) != nil {
		t.Errorf("left are %q", got)
	}

	w = newWorld(t)
	finish := prune(w)
	w.imported("heir", secret)
	finish()
	w.restart()
	if got := w.byImport(secret); got == nil || got.ID != "heir" {
		t.Errorf("the heir lost its token: %v", got)
	}
}

// TestStaleIndexEntriesCountForNothing checks that a name, a member or a token does not
// count if its key does not exist, or does not agree.
func TestStaleIndexEntriesCountForNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("a", minutes(5))
	w.raw("name/other", `{"key_id":"a"}`)
	w.raw("name/gone", `{"key_id":"nobody"}`)
	for _, name := range []string{"other", "gone", "never"} {
		if got, err := w.store.KeyByName(t.Context(), name); got != nil || err != nil {
			t.Errorf("KeyByName(%q) = %v, %v", name, got, err)
		}
	}
	w.imported("i", "imported-0123456789")
	w.raw(w.memory.Paths("imported/")[0], `{"key_id":"a"}`)
	w.restart()
	if got := w.byImport("imported-0123456789"); got != nil {
		t.Errorf("KeyByImport = %v", got)
	}
	w.raw("rollover/gone", "{}")
	if err := w.store.DropRollover(t.Context(), "gone"); err != nil || w.stored("rollover/gone") != "" {
		t.Errorf("the rollover of no key stays: %v", err)
	}
}

func TestMembersAreFoundByShard(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	want := map[string]bool{}
	for i := range 400 {
		id := fmt.Sprintf("k%d", i)
		w.create(id, time.Time{})
		want[id] = true
	}
	for part, err := range w.store.Members(t.Context(), "r", 0) {
		must(t, err)
		for _, id := range part.IDs {
			if !want[id] {
				t.Errorf("%q is there twice, or not a member", id)
			}
			delete(want, id)
		}
	}
	if len(want) != 0 {
		t.Errorf("%d members are in no shard", len(want))
	}
	if ids, more, err := w.store.SomeMembers(t.Context(), "none", 1); err != nil || len(ids) != 0 || more {
		t.Errorf("an empty role has %q, %v, %v", ids, more, err)
	}
	must(t, w.store.DropMember(t.Context(), "r", "k0"))
	if got := len(w.memory.Paths("member/r/")); got != 399 {
		t.Errorf("%d members are left", got)
	}
	names, err := w.store.Names(t.Context())
	if err != nil || len(names) != 400 {
		t.Errorf("Names gave %d, %v", len(names), err)
	}
	// Storage is asked which shards have keys only if they have fewer than two on average.
	for i, lists := range []int{2, 3, 3, 2} {
		w.raw(fmt.Sprintf("member/few/%02x/%d", store.Shards-2+i/2, i), "{}")
		w.counting.Reset()
		for _, err := range w.store.Members(t.Context(), "few", store.Shards-2) {
			must(t, err)
		}
		w.expectCost(fmt.Sprint(i+1, " keys in the last two shards"), storetest.Counts{List: lists})
	}
}
