// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

// outbox accepts events, or fails if fails is set.
type outbox struct {
	fails   error
	tried   int
	told    []keyring.Event
	dropped uint64
	// nobody is the reason why new keys cannot be claimed, and unsure an error that keeps
	// this unknown.
	nobody string
	unsure error
	// offered has the keys that were to be handed over, by version.
	offered map[int][]byte
}

// tellTo makes o the outbox of w, as if there were a webhook.
func (w *world) tellTo(o *outbox) {
	w.t.Helper()
	must(w.t, w.keeper.Store.FlagHooks(w.t.Context()))
	w.keeper.Outbox = o
}

// telling returns a key in a world whose outbox is o.
func telling(t *testing.T, o *outbox) (w *world, id string) {
	t.Helper()
	w = newWorld(t)
	w.tellTo(o)
	return w, fresh(w)
}

// emit adds an event to a key.
func (w *world) emit(id string, version int, reason, detail string) {
	w.t.Helper()
	err := w.keeper.Emit(w.t.Context(), id, "test", func(k *keyring.Key, _ *role.Role, c keyring.Cause) bool {
		c.Reason = reason
		k.AddEvent(c, keyring.EventAnomalyDetected, version, detail)
		return true
	})
	must(w.t, err)
}

func (o *outbox) Claimable(context.Context, *keyring.Key) (bool, string, error) {
	return o.nobody == "", o.nobody, o.unsure
}

func (o *outbox) Copy(_ context.Context, k *keyring.Key, events []keyring.Event) error {
	o.tried++
	if o.fails != nil {
		return o.fails
	}
	o.dropped += k.UnqueuedDropped
	for _, e := range events {
		if v, ok := k.Version(e.Version); ok && e.Type == keyring.EventVersionActivated && len(v.SealedForClaim) > 0 {
			if o.offered == nil {
				o.offered = map[int][]byte{}
			}
			o.offered[e.Version] = v.SealedForClaim
		}
		if !slices.ContainsFunc(o.told, func(t keyring.Event) bool { return t.Seq == e.Seq }) {
			o.told = append(o.told, e)
		}
	}
	return nil
}

// TestWhatCannotBeToldHoldsNoTransitionUp checks that a key rotates and its versions end on
// time although its events cannot be copied for ten days. After that, all of them are
// reported in order.
func TestWhatCannotBeToldHoldsNoTransitionUp(t *testing.T) {
	t.Parallel()
	o := &outbox{fails: errors.New("outbox is down")}
	w, id := telling(t, o)
	const days = 10
	for day := 1; day <= days; day++ {
		w.run(24*time.Hour+10*time.Minute, nil)
		k := w.key(id)
		if active, ok := k.Active(); !ok || active.Number != day+1 {
			t.Fatalf("on day %d version %d is active", day, active.Number)
		}
		if late := k.LastRotation.Sub(w.clock.Now()); late < -24*time.Hour {
			t.Errorf("on day %d the last rotation was at %s", day, k.LastRotation)
		}
		for _, v := range k.Versions {
			if v.State == keyring.StateRetired && !v.EndedTime.Equal(v.AcceptedUntil) {
				t.Errorf("version %d ended at %s, not at %s", v.Number, v.EndedTime, v.AcceptedUntil)
			}
		}
		w.check()
	}
	last := w.key(id).EventSeq
	o.fails = nil
	w.run(2*time.Hour, nil)
	if k := w.key(id); len(k.Unqueued) != 0 || k.UnqueuedDropped != 0 {
		t.Errorf("%d events are still owed", len(k.Unqueued))
	}
	if uint64(len(o.told))+o.dropped < last {
		t.Errorf("%d events of %d were told and %d counted as dropped", len(o.told), last, o.dropped)
	}
	if !slices.IsSortedFunc(o.told, func(a, b keyring.Event) int { return int(a.Seq) - int(b.Seq) }) {
		t.Error("they were not told in order")
	}
}

// TestTheLastTransitionsAreToldWhereMoreIsOwedThanFits checks that a key keeps only its
// last events if none can be copied, and counts the others, so that its entry stays small.
func TestTheLastTransitionsAreToldWhereMoreIsOwedThanFits(t *testing.T) {
	t.Parallel()
	o := &outbox{fails: errors.New("outbox is down")}
	w, id := telling(t, o)
	for i := range 500 {
		w.emit(id, 1, strings.Repeat("x", 256), strings.Repeat("y", i*4))
	}
	k := w.rotate(id, lifecycle.RotateOverrides{}).Key
	if data := mustJSON(t, k.Unqueued); len(k.Unqueued) > keyring.UnqueuedLimit || len(data) > keyring.UnqueuedBytes {
		t.Errorf("%d events of %d bytes are owed", len(k.Unqueued), len(data))
	}
	if k.Unqueued[len(k.Unqueued)-1].Seq != k.EventSeq {
		t.Error("the last event is not owed")
	}
	if uint64(len(k.Unqueued))+k.UnqueuedDropped != k.EventSeq {
		t.Errorf("%d owed and %d dropped of %d", len(k.Unqueued), k.UnqueuedDropped, k.EventSeq)
	}
	o.fails = nil
	w.run(10*time.Minute, nil)
	if uint64(len(o.told))+o.dropped != k.EventSeq || w.key(id).UnqueuedDropped != 0 {
		t.Errorf("told %d, dropped %d of %d", len(o.told), o.dropped, k.EventSeq)
	}
}

// TestWhoChangesAKeyFasterThanItIsToldPays checks that no event is lost if a key changes
// faster than its events are copied. The requests that change it then copy them.
func TestWhoChangesAKeyFasterThanItIsToldPays(t *testing.T) {
	t.Parallel()
	o := &outbox{}
	w, id := telling(t, o)
	for range 3 * keyring.UnqueuedLimit {
		w.emit(id, 1, "", "")
	}
	k := w.key(id)
	if len(k.Unqueued) > keyring.UnqueuedLimit/2 {
		t.Errorf("%d events are owed", len(k.Unqueued))
	}
	if told := uint64(len(o.told)); o.dropped != 0 || k.UnqueuedDropped != 0 || told+uint64(len(k.Unqueued)) != k.EventSeq {
		t.Errorf("%d are told, %d owed, %d dropped of %d", told, len(k.Unqueued), o.dropped+k.UnqueuedDropped, k.EventSeq)
	}
	if most := int(k.EventSeq) / 10; o.tried > most {
		t.Errorf("they were copied %d times, want at most %d", o.tried, most)
	}
	w.check()
}

// TestWhatIsOnlyLateIsToldByTheNextTick checks that the next tick copies events that nobody
// has copied for an hour, although no copy has failed.
func TestWhatIsOnlyLateIsToldByTheNextTick(t *testing.T) {
	t.Parallel()
	o := &outbox{}
	w, id := telling(t, o)
	w.clock.Advance(time.Hour)
	w.emit(id, 1, "", "")
	w.run(2*time.Minute, nil)
	if k := w.key(id); len(k.Unqueued) != 0 {
		t.Errorf("%d events are owed two minutes later", len(k.Unqueued))
	}
}

// TestADeletionIsToldOnceItCanBe checks that the event of a deletion is kept until it can
// be copied. The name can be used again before that.
func TestADeletionIsToldOnceItCanBe(t *testing.T) {
	t.Parallel()
	o := &outbox{fails: errors.New("outbox is down")}
	w, id := telling(t, o)
	must(t, remove(w, id))
	next := w.create(lifecycle.Spec{Name: "client"}).Key.ID
	o.fails = nil
	w.run(10*time.Minute, nil)
	if w.has("key/"+id) || !w.has("key/"+next) {
		t.Error("the tombstone is still there, or the new key is not")
	}
	if !slices.ContainsFunc(o.told, func(e keyring.Event) bool { return e.Type == keyring.EventKeyDeleted }) {
		t.Error("nobody was told of the deletion")
	}
}
