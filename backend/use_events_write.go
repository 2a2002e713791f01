// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

const (
	// maxFailing is how many use events may fail in a row before run ends.
	maxFailing = 8

	actorVerify  = "verify"
	actorAnomaly = "anomaly detection"
)

// historyWriter writes use events into the histories of their keys. Its worker runs it when
// there are some, and once a minute.
type historyWriter struct {
	store  *store.Store
	keeper *lifecycle.Keeper
	uses   *usage.Store
	watch  *rollover.Watch
	events *useEvents
}

// run writes the queued use events, and each once at most. One that fails does not stop the
// others, and is queued again for the next run, unless its key is damaged or writing it caused a
// panic. run returns the first error.
func (w *historyWriter) run(ctx context.Context) error {
	failures := worker.Failures{Most: maxFailing}
	var again []useEvent
	defer func() {
		for _, one := range again {
			if !w.events.queue.PutBack(one) {
				w.events.finish(one)
				if one.finding != nil {
					w.events.detector.Retract(one.finding)
				}
			}
		}
	}()
	// Nearly all first uses are written soon. Those that are still unrecorded were left
	// by a crash, or failed. Checking one reads storage only if the key is not cached.
	unwritten := w.uses.Unrecorded()
	for !failures.TooMany() && ctx.Err() == nil {
		select {
		case one := <-w.events.queue.Items():
			err := panics.Guard(func() error { return w.write(ctx, one) })
			if errors.Is(err, jobs.ErrClockJumped) {
				again = append(again, one)
				continue
			}
			if err != nil && !errors.Is(err, store.ErrDamaged) && !errors.Is(err, panics.Err) {
				again = append(again, one) // it may not be noticed again
			} else {
				w.events.finish(one)
			}
			failures.Count(err)
		default:
			if len(unwritten) == 0 {
				return failures.First
			}
			one := useEvent{keyID: unwritten[0].KeyID, version: unwritten[0].Version, kind: sawFirstUse}
			unwritten = unwritten[1:]
			if !w.events.waits(one) { // one that is queued has just failed
				failures.Count(panics.Guard(func() error { return w.writeFirstUse(ctx, one) }))
			}
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return failures.First
}

// write writes a use event into the history of its key.
func (w *historyWriter) write(ctx context.Context, one useEvent) error {
	var err error
	switch one.kind {
	case sawFirstRead:
		err = w.keeper.SetFirstRead(ctx, one.keyID, one.version)
	case sawStaleUse:
		err = w.keeper.Emit(ctx, one.keyID, keyring.ActorPeriodic, func(k *keyring.Key, r *role.Role, c keyring.Cause) bool {
			return r != nil && w.watch.RecordStaleUse(ctx, k, one.version, c)
		})
	case sawFirstUse:
		err = w.keeper.Emit(ctx, one.keyID, actorVerify, one.recordFirstUse)
	case sawAnomaly:
		err = w.writeFinding(ctx, one)
	case sawExchange:
		err = w.judgeExchange(ctx, one)
	}
	if one.kind == sawFirstUse && (err == nil || errors.Is(err, store.ErrDamaged)) {
		w.uses.MarkRecorded(one.keyID, one.version)
	}
	return err
}

// judgeExchange queues a finding if a key was replaced from a network in which it was never used.
func (w *historyWriter) judgeExchange(ctx context.Context, one useEvent) error {
	now := w.store.Now()
	seen, unknown, err := w.uses.SeenFrom(ctx, one.keyID, now)
	if err != nil {
		return err
	}
	if f, found := w.events.detector.Exchange(now, one.keyID, one.version, one.network, seen, unknown); found {
		w.events.found(&f)
	}
	return nil
}

// writeFinding writes a finding into the history of its key. If the finding says that a version was
// used after its end, but the version is accepted, it is dropped: the version was restored since, or
// had only seemed to end, because the wall clock was wrong. While nobody knows which time is right,
// the error is jobs.ErrClockJumped, and the finding has to wait.
func (w *historyWriter) writeFinding(ctx context.Context, one useEvent) error {
	accepted := false
	err := w.keeper.Emit(ctx, one.keyID, actorAnomaly, func(k *keyring.Key, r *role.Role, c keyring.Cause) bool {
		v, _ := k.Version(one.version)
		accepted = one.finding.Kind == anomaly.EndedVersionUse && v.AcceptedAt(c.Now)
		return !accepted && one.recordAnomaly(k, r, c)
	})
	if err != nil || !accepted {
		return err
	}
	// After a jump of minutes, the key was judged by the time before it.
	if now := w.store.Now(); !w.store.Wall.Trusted() || w.store.Wall.Bound(now).Before(now) {
		return jobs.ErrClockJumped
	}
	w.events.detector.Retract(one.finding)
	return nil
}

// writeFirstUse writes the first use of a version into the history of its key, unless it is
// there or does not belong there.
func (w *historyWriter) writeFirstUse(ctx context.Context, one useEvent) error {
	k, err := w.store.Key(ctx, one.keyID)
	if err == nil && k != nil && k.Deleted.IsZero() && !k.Leased() {
		if v, ok := k.Version(one.version); ok && v.FirstUsedTime.IsZero() {
			return w.write(ctx, one)
		}
	}
	if err == nil || errors.Is(err, store.ErrDamaged) {
		w.uses.MarkRecorded(one.keyID, one.version)
	}
	return err
}

// recordFirstUse records the first use of a version in k. It reports false if k has it already.
func (s *useEvent) recordFirstUse(k *keyring.Key, _ *role.Role, c keyring.Cause) bool {
	return k.SetFirstUse(c, s.version)
}

// recordAnomaly records a finding in k. Where customers replace their own keys, a thief can do so too, and
// the owner is the one with the old version: then that is no finding. Nor is it if the version is not an old
// one: it is still the current one, or was imported beside that.
func (s *useEvent) recordAnomaly(k *keyring.Key, r *role.Role, c keyring.Cause) bool {
	f := s.finding
	if v, _ := k.Version(f.Version); f.Kind == anomaly.OldVersionElsewhere && (r != nil && r.SelfRotation || v.State == keyring.StateActive || v.AwaitsRotation()) {
		return false
	}
	evidence := f.Evidence
	if f.Source != "" {
		evidence += " (source " + shownSource(f.Source) + ")"
	}
	k.AddEvent(c, keyring.EventAnomalyDetected, f.Version, string(f.Kind)+": "+evidence)
	if _, has := k.Version(s.version); has && f.Kind == anomaly.EndedVersionUse {
		k.AddEvent(c, keyring.EventVersionStaleUse, s.version, f.Evidence)
	}
	return true
}
