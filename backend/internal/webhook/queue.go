// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"cmp"
	"container/heap"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

// queue has a hook and the events that wait for it.
type queue struct {
	*means
	name string
	wake chan struct{}
	// cancel stops its goroutine and attempts. The Deliverer's mu guards it.
	cancel context.CancelFunc

	// entry is held for reading while an event is written to the outbox, and for
	// writing while the hook's own entry is changed. So nothing is written to the
	// outbox of a deleted hook. It is taken before mu. It is held during storage
	// calls, and mu never is.
	entry sync.RWMutex

	mu sync.Mutex
	// changed is signalled when a stream is given back, and when take finds none.
	changed *sync.Cond
	// hook is replaced, never changed, and stored is the hook as storage has it. Both are
	// nil if that cannot be read, and unread has the reason.
	hook, stored *Hook
	unread       *unreadHook
	// unanswered is set if the write that made the hook failed and none has
	// succeeded since. Storage may have the hook, but nobody has seen its secret.
	// The Deliverer's admin guards it.
	unanswered bool

	// byID has all streams, and ready those that are not being sent. pending
	// counts events, and sending the streams that are being sent.
	byID    map[string]*stream
	ready   streams
	pending int
	sending int

	// failures counts the failed attempts in a row. Nothing is sent before holdTo.
	failures int
	holdTo   time.Duration
	// earlyFrom is when a hook that delivers claims may try an event before its time.
	earlyFrom time.Duration
	// storageFailures counts the storage errors in a row that held up the hook, and
	// storageSuccesses the events that were stored or removed.
	storageFailures  int
	storageSuccesses uint64
	// backSince is when the receiver last came back, or the hook was corrected. An
	// attempt that began earlier and failed does not delay the next one.
	backSince time.Time

	delivered uint64
	failed    uint64 // attempts
	log       []Attempt
	logNext   int
}

func newQueue(m *means, name string) *queue {
	q := &queue{means: m, name: name, wake: make(chan struct{}, 1), byID: map[string]*stream{}}
	q.changed = sync.NewCond(&q.mu)
	return q
}

// outbox returns the folder with the events that wait for this hook.
func (q *queue) outbox() store.Folder { return q.outboxes.In(q.name) }

func (q *queue) wakeUp() { loop.Wake(q.wake) }

// exists reports whether the hook could be read and is not deleted. The caller
// holds mu.
func (q *queue) exists() bool { return q.hook != nil && !q.hook.Deleted }

// add puts an event into the queue unless it is there. The caller holds mu.
func (q *queue) add(id string, seq uint64, now time.Duration) {
	s := q.byID[id]
	if s == nil {
		s = &stream{id: id, seqs: []uint64{seq}, next: now}
		q.byID[id] = s
		heap.Push(&q.ready, s)
		q.pending++
		return
	}
	i, waits := s.find(seq)
	if waits {
		return
	}
	q.pending++
	if head := s.seqs[0]; i == 1 && seq < head && s.index >= 0 { // it is not being sent
		to, _ := slices.BinarySearch(s.seqs[1:], head)
		s.seqs = slices.Insert(s.seqs, to+1, head)
		s.seqs[0] = seq
		s.reset(now)
		heap.Fix(&q.ready, s.index)
		return
	}
	s.seqs = slices.Insert(s.seqs, i, seq)
}

// has reports whether an event waits. The caller holds mu.
func (q *queue) has(id string, seq uint64) bool {
	s := q.byID[id]
	if s == nil || len(s.seqs) == 0 {
		return false
	}
	_, waits := s.find(seq)
	return waits
}

// take removes a stream whose first event can be sent now and returns it. The caller has to
// give it back. If there is none, take returns how long to wait for one. That is negative if
// something else must happen first.
func (q *queue) take() (*stream, time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.clock.Elapsed()
	s, wait := q.peek(now)
	if s == nil {
		q.changed.Broadcast()
		return nil, wait
	}
	heap.Pop(&q.ready)
	q.sending++
	s.early = max(s.next, q.holdTo) > now
	q.earlyFrom = max(q.earlyFrom, now+claimRetry)
	return s, 0
}

// peek returns what take would, and removes nothing. The caller holds mu.
func (q *queue) peek(now time.Duration) (*stream, time.Duration) {
	parallel := q.parallel
	if q.failures >= breakAfter {
		parallel = 1
	}
	if !q.exists() || !q.hook.Enabled || len(q.ready) == 0 || q.sending >= parallel {
		return nil, -1
	}
	s := q.ready[0]
	wait := max(s.next, q.holdTo) - now
	if q.hook.Deliver == DeliverClaim && q.sending == 0 && (s.attempts > 0 || s.next <= now) {
		wait = min(wait, q.earlyFrom-now)
	}
	if wait > 0 {
		return nil, wait
	}
	return s, 0
}

// run has attempt send each event that is due, until ctx ends.
func (q *queue) run(ctx context.Context) {
	for {
		s, wait := q.take()
		if s != nil {
			q.running.Go(func() {
				defer q.wakeUp()
				err := panics.Guard(func() error { return q.attempt(ctx, s) })
				switch {
				case errors.Is(err, panics.Err):
					q.logger.Error("a webhook delivery panicked and is tried again", "webhook", q.name, "error", err)
					q.putOff(s, maxPause)
				case err != nil:
					q.storageFailed(context.WithoutCancel(ctx), s, err)
				}
			})
			continue
		}
		var timer <-chan time.Time
		if wait >= 0 {
			timer = q.clock.After(wait)
		}
		select {
		case <-ctx.Done():
			return
		case <-q.wake:
		case <-timer:
		}
	}
}

// giveBack returns a stream that was taken to the queue. It calls change first, with mu held,
// to update the stream and the queue.
func (q *queue) giveBack(s *stream, change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s.index >= 0 || q.byID[s.id] != s {
		return // it was given back before a panic, or the hook was deleted
	}
	change()
	q.sending--
	if len(s.seqs) == 0 {
		delete(q.byID, s.id)
	} else {
		heap.Push(&q.ready, s)
	}
	q.changed.Broadcast()
}

// putOff gives a stream back, to be tried again after delay.
func (q *queue) putOff(s *stream, delay time.Duration) {
	q.giveBack(s, func() { s.next = q.clock.Elapsed() + delay })
}

// advance removes the first event of a stream from memory and gives the stream back. It calls
// also, if that is not nil, with mu held.
func (q *queue) advance(s *stream, also func()) {
	q.giveBack(s, func() {
		s.seqs = s.seqs[1:]
		q.pending--
		s.reset(q.clock.Elapsed())
		if also != nil {
			also()
		}
	})
}

// retryNow makes all streams that wait due at once. The caller holds mu.
func (q *queue) retryNow() {
	now := q.clock.Elapsed()
	q.backSince, q.holdTo, q.earlyFrom = q.clock.Now(), 0, 0
	for _, s := range q.ready {
		s.next = min(s.next, now)
	}
	heap.Init(&q.ready)
}

// enqueue stores an event in the outbox, if the hook wants it. If the event has an encrypted key,
// only a hook that delivers claims, or might, gets that.
func (q *queue) enqueue(ctx context.Context, e *Event) error {
	if q.isDeleted() {
		return nil // its outbox is being removed, which takes long and holds the lock
	}
	q.entry.RLock()
	defer q.entry.RUnlock()
	accepted, unfiltered, sealed := q.accepts(e)
	if !accepted {
		return nil
	}
	stored := newEntry(e)
	stored.Unfiltered = unfiltered
	if stored.Claim != nil && !sealed {
		stored.Claim = &claim.Offer{Version: stored.Claim.Version, Overlap: stored.Claim.Overlap}
	}
	raw, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	if err := q.outbox().PutRaw(ctx, position(e.Stream, e.Seq), raw); err != nil {
		return fmt.Errorf("store an event for webhook %q: %w", q.name, err)
	}
	q.mu.Lock()
	q.endFailures()
	q.add(e.Stream, e.Seq, q.clock.Elapsed())
	q.storageSuccesses++
	q.mu.Unlock()
	q.wakeUp()
	return nil
}

// accepts reports whether an event has to be stored for this hook. unfiltered reports whether
// the hook cannot be read now, so that its filters have to be applied before the event is sent.
// sealed reports whether the hook delivers claims, or might.
func (q *queue) accepts(e *Event) (accepted, unfiltered, sealed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	most := q.keptDisabled
	switch {
	case q.unread != nil && q.unread.keeps:
		unfiltered, sealed = true, true
	case !q.exists() || !q.hook.Wants(*e):
		return false, false, false
	default:
		sealed = q.hook.Deliver == DeliverClaim
		if q.hook.Enabled {
			most = q.keptEnabled
		}
	}
	if q.has(e.Stream, e.Seq) || q.finished.Contains(q.name+"\x00"+position(e.Stream, e.Seq)) {
		return false, false, false
	}
	// Two kinds of events are stored although the outbox is full. One may have the only copy
	// of a key. There are few of them, because such keys do not rotate while the outbox is full
	// (Claimable). The other are the two events of an incident, which whoever is on call must get.
	if q.pending < most || sealed && !unfiltered && e.Claim != nil && len(e.Claim.Sealed) > 0 || e.isOfIncident() {
		return true, unfiltered, sealed
	}
	if unfiltered {
		q.unread.dropped++
	}
	q.editLocked(func(h *Hook) { h.Dropped++ })
	return false, false, false
}

// recover lists the outbox and adds its events to the queue. Nothing is sent meanwhile,
// because the queue is not in use yet, or its hook could not be read.
func (q *queue) recover(ctx context.Context) error {
	names, err := q.outbox().List(ctx)
	if err != nil {
		return fmt.Errorf("list the outbox of webhook %q: %w", q.name, err)
	}
	now := q.clock.Elapsed()
	type place struct {
		stream string
		seq    uint64
	}
	places := make([]place, 0, len(names))
	for _, name := range names {
		if id, seq, ok := parsePosition(name); ok {
			places = append(places, place{id, seq})
		}
	}
	slices.SortFunc(places, func(a, b place) int {
		return cmp.Or(cmp.Compare(a.stream, b.stream), cmp.Compare(a.seq, b.seq))
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range places {
		q.add(p.stream, p.seq, now)
	}
	return nil
}
