// SPDX-License-Identifier: MPL-2.0

package store_test

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// newIDs returns n ids that the store has made.
func (w *world) newIDs(n int) []string {
	w.t.Helper()
	ids := make([]string, n)
	for i := range ids {
		id, err := w.store.NewID(rand.Reader)
		if err != nil || !token.ValidID(id) {
			w.t.Fatalf("NewID = %q, %v", id, err)
		}
		ids[i] = id
	}
	return ids
}

// madeUp returns how many of the ids the store takes for made up.
func (w *world) madeUp(ids []string) (n int) {
	for _, id := range ids {
		if w.store.MadeUp(id) {
			n++
		}
	}
	return n
}

func (w *world) expectNoneMadeUp(ids []string, when string) {
	w.t.Helper()
	if n := w.madeUp(ids); n > 0 {
		w.t.Errorf("%s: %d ids count as made up", when, n)
	}
}

func (w *world) checkMarks() {
	w.t.Helper()
	must(w.t, w.store.CheckMarks(w.t.Context()))
}

func (w *world) inCharge(name, entry string) {
	w.t.Helper()
	w.raw("charge/"+name, entry)
}

// make makes keys as a release does that knows no marks.
func (w *world) make(ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.create(id, time.Time{})
	}
}

// unmark changes the entry of the mount to that of a release that knew no marks, with
// instead in place of the flag.
func (w *world) unmark(instead string) {
	w.t.Helper()
	const flag = `,"ids_have_marks":true`
	state := w.stored("mount/state")
	if !strings.Contains(state, flag) {
		w.t.Fatalf("the mount has no %s", flag)
	}
	w.raw("mount/state", strings.Replace(state, flag, instead, 1))
}

func strangers(t *testing.T, n int) []string {
	t.Helper()
	ids := make([]string, n)
	for i := range ids {
		id, err := token.NewID(rand.Reader)
		must(t, err)
		ids[i] = id
	}
	return ids
}

func TestMadeUpIDsAreKnownByTheirMarks(t *testing.T) {
	t.Parallel()
	w, all := newWorld(t), strangers(t, 6200)
	own := w.newIDs(1000)
	right := func(when string) {
		t.Helper()
		w.expectNoneMadeUp(own, when)
		if n := w.madeUp(all); n < 6150 {
			t.Errorf("%s: %d of %d ids count as made up, want all but one in 3844", when, n, len(all))
		}
	}
	right("in a new mount")
	must(t, w.store.PutFenceEntry(t.Context(), "0000000001-a"))
	w.restart()
	w.expectNoneMadeUp(all, "before it is known who was in charge")
	own = append(own, w.newIDs(1000)...)
	w.checkMarks()
	right("after a start")
	w.counting.Reset()
	w.checkMarks()
	w.expectCost("to check again", storetest.Counts{})
}

// TestNothingIsRefusedByMarksWhereAnotherVersionHasMadeKeys checks that ids without marks
// are accepted if a release that puts none on them has made keys.
func TestNothingIsRefusedByMarksWhereAnotherVersionHasMadeKeys(t *testing.T) {
	t.Parallel()
	// By chance, a few of these ids have the right mark, but never all.
	foreign := []string{"EXAMPLEkey00", "EXAMPLEkey01", "EXAMPLEkey02", "EXAMPLEkey03", "EXAMPLEkey04", "EXAMPLEkey05"}
	for name, before := range map[string]func(w *world){
		"it was in charge":                 func(w *world) { w.inCharge("0000000002-b", `{}`) },
		"it kept evidence":                 func(w *world) { w.inCharge("0000000002-b", `{"evidence":true}`) },
		"who was in charge cannot be read": func(w *world) { w.inCharge("0000000002-b", `{"ev`) },
		"only a key of it is left":         func(w *world) { w.make(foreign...) },
		"the mount was made by an old one": func(w *world) { w.unmark("") },
		"its marks had one character":      func(w *world) { w.inCharge("0000000002-b", `{"evidence":true,"marks":true}`) },
		"those of the mount have one": func(w *world) {
			w.unmark(`,"marked_ids":true`)
			w.inCharge("0000000002-b", `{"evidence":true,"marks":true}`)
		},
		"it was in charge, and another was": func(w *world) {
			w.inCharge("0000000002-b", `{}`)
			w.inCharge("0000000003-c", `{"evidence":true,"id_marks":true}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, all := newWorld(t), strangers(t, 1000)
			before(w)
			w.restart()
			w.checkMarks()
			for _, id := range foreign {
				w.key(id) // every key that exists is noticed when it is read
			}
			w.expectNoneMadeUp(all, "in the first process")
			w.checkMarks()
			w.restart()
			w.checkMarks()
			w.expectNoneMadeUp(all, "after another start")
		})
	}
}

// TestNobodyWaitsWhileTheMountsEntryIsWritten checks that verifications do not wait for a
// write of the mount's entry, although each of them needs to know whether there are
// imports. Storage may hang for long.
func TestNobodyWaitsWhileTheMountsEntryIsWritten(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.inCharge("0000000002-b", `{}`)
	w.restart()
	asked := false
	w.faulty.Before(func(op storetest.Op) {
		if op.Path != "mount/state" || op.Kind != storetest.Put {
			return
		}
		asked = true
		if has, err := w.store.HasImports(t.Context()); has || err != nil {
			t.Errorf("HasImports = %v, %v", has, err)
		}
		if w.store.LendMarks() != nil {
			t.Error("marks are lent while an id without one is known of")
		}
	})
	if w.checkMarks(); !asked {
		t.Error("the mount's entry was not written")
	}
}

// TestNobodyWaitsWhileTheMountsEntryIsRead checks that, and that a read which was overtaken by the write of
// another node is not kept.
func TestNobodyWaitsWhileTheMountsEntryIsRead(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	reads := 0
	w.faulty.After(func(op storetest.Op) {
		if op.Path != "mount/state" || op.Kind != storetest.Get {
			return
		}
		if w.store.LendMarks() != nil { // as each poll does
			t.Error("marks are lent while it is unknown whether there are imports")
		}
		if reads++; reads <= 2 {
			w.store.Invalidate("mount/state")
		}
		if reads == 2 {
			must(t, w.store.FlagHooks(t.Context())) // a write of this node, which makes the third read
		}
	})
	w.store.Invalidate("mount/state")
	for range 3 {
		_, err := w.store.HasImports(t.Context())
		must(t, err)
	}
	if reads != 3 || !w.store.HasHooks() {
		t.Errorf("the entry was read %d times after three writes, and HasHooks = %v", reads, w.store.HasHooks())
	}
}

// TestAChangeOfTheMountKeepsWhatAnotherNodeWrote checks that a node keeps the changes of
// another one when it changes the mount's entry, as after a standby has become active.
func TestAChangeOfTheMountKeepsWhatAnotherNodeWrote(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	other := &world{t: t, clock: w.clock, memory: w.memory}
	other.open()
	if _, err := w.store.ExpectImport(t.Context()); err != nil {
		t.Fatal(err)
	}
	other.store.Invalidate("mount/state")
	must(t, other.store.FlagHooks(t.Context()))
	if state := w.stored("mount/state"); !strings.Contains(state, `"has_imports":true`) || !strings.Contains(state, `"has_hooks":true`) {
		t.Error("the flag that another node has set is lost")
	}
}

// TestMarksAreUsedOnlyOnceItIsStoredWhoWasInCharge checks that no id counts as made up if
// storage fails, or the process ends, while the store records that another release was in
// charge.
func TestMarksAreUsedOnlyOnceItIsStoredWhoWasInCharge(t *testing.T) {
	t.Parallel()
	all := strangers(t, 100)
	for fault := range storetest.AtEach(storetest.Crashes...) {
		w := newWorld(t)
		w.inCharge("0000000002-b", `{"evidence":true}`)
		w.restart()
		w.faulty.Inject(fault)
		err := w.store.CheckMarks(t.Context())
		if (err == nil) != (w.faulty.Failed() == 0) {
			t.Errorf("%v, and the check says %v", fault, err)
		}
		if n := w.madeUp(all); n > 0 || w.store.LendMarks() != nil {
			t.Errorf("%v, and %d ids count as made up", fault, n)
		}
		w.faulty.Heal()
		if err == nil {
			must(t, w.store.DropFenceEntry(t.Context(), "0000000002-b"))
		}
		w.restart()
		w.checkMarks()
		if n := w.madeUp(all); n > 0 || w.store.LendMarks() != nil {
			t.Errorf("%v, and after a start %d ids count as made up", fault, n)
		}
	}
}
