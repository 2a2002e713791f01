// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

// attempt sends the first event of a stream, records the outcome, and gives the stream back
// to the queue. The outcome is stored even if ctx ends. Errors come from storage. After one,
// the caller has to give the stream back.
func (q *queue) attempt(ctx context.Context, s *stream) error {
	recording := context.WithoutCancel(ctx)
	// The first event of s does not change until s is given back.
	q.mu.Lock()
	h, alive, seq, finished := q.hook, q.exists(), s.seqs[0], s.finished
	q.mu.Unlock()
	if !alive { // the hook was deleted after s was taken
		q.putOff(s, 0)
		return nil
	}
	if q.mayAct != nil && q.mayAct(ctx) != nil {
		q.putOff(s, time.Minute)
		return nil
	}
	if finished {
		q.finish(recording, s, seq)
		return nil
	}
	raw, err := q.outbox().GetRaw(ctx, position(s.id, seq))
	if err != nil {
		return err
	}
	if raw == nil {
		q.advance(s, nil)
		return nil
	}
	e := &entry{}
	if err := json.Unmarshal(raw, e); err != nil {
		q.unreadableEntry(recording, s, seq, err)
		return nil
	}
	if e.Unfiltered && !h.Wants(e.event()) {
		q.finish(recording, s, seq)
		return nil
	}
	if wait := q.recall(s, h, e); wait > 0 {
		q.putOff(s, wait)
		return nil
	}
	var code string
	var expires time.Time
	if e.Claim != nil && h.Deliver == DeliverClaim && q.claims != nil {
		var grant claim.Grant
		code, grant, err = q.claims.Issue(ctx, claim.Delivery{Hook: h.Name, HMACKey: h.ClaimKey, EventID: e.ID, Time: e.Time, KeyID: e.KeyID, Offer: *e.Claim})
		if expires = grant.Expires; !grant.Redeemed.IsZero() {
			e.Claim.Sealed = nil // somebody has the key, so a later write must not keep it
		}
	}
	if errors.Is(err, claim.ErrDamaged) {
		// The code may have been redeemed, so it does not get a new entry.
		q.logger.Error("a stored claim code cannot be read; its event is sent without a code, so the client cannot fetch its key with it",
			"webhook", q.name, "event", MessageID(e.ID))
		err = nil
	}
	if err != nil && !errors.Is(err, jsonkeep.ErrNewer) {
		return err
	}
	var body []byte
	if err == nil {
		body, err = e.body(code, expires)
	}
	if err != nil {
		q.unreadableEntry(recording, s, seq, err)
		return nil
	}
	a := q.sender.send(ctx, h, MessageID(e.ID), e.Type, body)
	if a.Number = s.attempts + 1; a.Failure == FailureStopped {
		q.putOff(s, 0)
		return nil
	}
	q.judge(recording, s, seq, e, a)
	return nil
}

// unreadableEntry gives up on an event whose entry is damaged. An entry that a newer
// plugin wrote waits for that plugin, and the later events of its key wait too.
func (q *queue) unreadableEntry(ctx context.Context, s *stream, seq uint64, err error) {
	id := position(s.id, seq)
	if errors.Is(err, jsonkeep.ErrNewer) {
		q.logger.Error("a stored event waits for a newer plugin: this version cannot read it", "webhook", q.name, "event", id)
		q.putOff(s, maxDelay)
		return
	}
	q.logger.Error("a stored event cannot be read and will not be delivered", "webhook", q.name, "event", id)
	q.edit(func(h *Hook) { h.Failed++ })
	q.finish(ctx, s, seq)
}

// recall returns how long to wait before the next attempt at the first event of s. If this
// process has not tried the event yet, recall takes the earlier attempts from its entry e.
func (q *queue) recall(s *stream, h *Hook, e *entry) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s.known {
		return 0
	}
	s.known = true
	if !h.EnabledTime.IsZero() && !e.Tried.After(h.EnabledTime) {
		return 0
	}
	s.attempts, s.began = e.Attempts, e.Began
	if e.Tried.Before(q.backSince) {
		return 0
	}
	return min(e.Next.Sub(q.clock.Now()), maxDelay)
}

// judge records the outcome of an attempt. An event that was delivered is removed; another one
// is tried again later, until its schedule is over.
func (q *queue) judge(ctx context.Context, s *stream, seq uint64, e *entry, a Attempt) {
	q.logAttempt(a)
	if a.Delivered() {
		if q.succeeded(s.early) {
			q.save(ctx)
		}
		q.finish(ctx, s, seq)
		return
	}
	if a.Status == 410 {
		q.disable(goneReason)
		q.save(ctx)
		q.putOff(s, 0)
		return
	}
	if q.failedAgain(a, s.early) {
		q.save(ctx)
	}
	if s.early { // it costs no write, and the schedule goes on as if it had not been made
		q.giveBack(s, func() {
			s.next = max(s.next, q.clock.Elapsed()+a.retryAfter)
			q.retrySoon(s, a)
		})
		return
	}
	began := s.began
	if began.IsZero() || began.After(a.Time) {
		began = a.Time
	}
	delay, more := retryDelay(q.name, e.ID, a.Number, a.Time.Sub(began))
	if !more {
		q.logger.Warn("an event could not be delivered and is not tried again", "webhook", q.name, "event", a.EventID, "failure", a.Summary())
		q.exhausted(a)
		q.save(ctx)
		q.finish(ctx, s, seq)
		return
	}
	delay = max(delay, a.retryAfter)
	if a.Number > 1 || delay > schedule[0]*2 {
		e.Began = began.UTC().Truncate(time.Millisecond)
		q.saveAttempt(ctx, s.id, seq, e, a, delay)
	}
	q.giveBack(s, func() {
		s.attempts, s.began = a.Number, began
		s.next = q.clock.Elapsed() + delay
		q.retrySoon(s, a)
	})
}

// retrySoon makes a stream due if the receiver came back, or the hook was corrected, after
// its failed attempt had begun. The caller holds mu.
func (q *queue) retrySoon(s *stream, a Attempt) {
	if a.Time.Before(q.backSince) {
		s.next = q.clock.Elapsed()
	}
}

// saveAttempt stores the number of attempts and the time of the next, in case the process
// ends. A failure is only logged: a new process then tries the event sooner and more often.
func (q *queue) saveAttempt(ctx context.Context, id string, seq uint64, e *entry, a Attempt, delay time.Duration) {
	q.entry.RLock()
	defer q.entry.RUnlock()
	q.mu.Lock()
	alive := q.exists()
	q.mu.Unlock()
	if !alive {
		return
	}
	now := q.clock.Now().UTC().Truncate(time.Millisecond)
	e.Attempts, e.Tried, e.Next = a.Number, now, now.Add(delay)
	raw, err := json.Marshal(e)
	if err == nil {
		err = q.outbox().PutRaw(ctx, position(id, seq), raw)
	}
	if err != nil {
		q.logger.Warn("the number of attempts to deliver an event could not be stored; after a restart it may be tried more often",
			"webhook", q.name, "event", a.EventID, "error", err)
	}
}

// finish removes an event that needs no more attempts, and gives the stream back.
func (q *queue) finish(ctx context.Context, s *stream, seq uint64) {
	if err := q.outbox().Delete(ctx, position(s.id, seq)); err != nil {
		q.mu.Lock()
		s.finished = true
		q.mu.Unlock()
		q.storageFailed(ctx, s, err)
		return
	}
	q.finished.Add(q.name+"\x00"+position(s.id, seq), struct{}{})
	q.advance(s, func() {
		q.storageFailures = 0
		q.storageSuccesses++
	})
}

// storageFailed gives a stream back after a storage error, and makes it wait. The whole
// hook waits with it, unless storage has worked for other streams since it last failed for
// this one: a single entry that cannot be read must not hold up the rest. If that lasts as
// long as the whole schedule of retries, the event is given up on.
func (q *queue) storageFailed(ctx context.Context, s *stream, err error) {
	if !errors.Is(err, context.Canceled) {
		q.logger.Warn("storage failed; webhook deliveries wait and are tried again", "webhook", q.name, "error", err)
	}
	q.mu.Lock()
	now, seq := q.clock.Elapsed(), s.seqs[0]
	own := s.unstored > 0 && q.storageSuccesses > s.seenSuccesses
	s.seenSuccesses = q.storageSuccesses
	if s.unstored == 0 {
		s.unstoredSince = now
	}
	s.unstored++
	giveUp := own && !s.finished && now-s.unstoredSince >= span
	if giveUp {
		s.finished = true
	}
	q.mu.Unlock()
	if giveUp {
		id := position(s.id, seq)
		q.logger.Error("an event could not be read from storage for days and will not be delivered", "webhook", q.name, "event", id)
		q.edit(func(h *Hook) { h.Failed++ })
		q.finish(ctx, s, seq)
		return
	}
	q.giveBack(s, func() {
		if own {
			s.next = now + min(maxReread, minPause<<min(s.unstored, 10))
			return
		}
		wait := min(maxPause, minPause<<min(q.storageFailures, 6))
		q.storageFailures++
		s.next = now + wait
		q.holdTo = max(q.holdTo, s.next)
	})
}
