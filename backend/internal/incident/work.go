// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/phrase"
)

// chunk is how many keys are done between two writes of the incident.
const chunk = 100

// Work ends the leaked versions of the keys of an incident, until all keys are done, somebody
// pauses the incident, or storage fails. The next call goes on from there. If most is not 0,
// this call ends once it has done so many keys. Several calls take turns: when one finds
// nothing left to do, no other is still changing a key.
func (r *Register) Work(ctx context.Context, id string, most int) error {
	for done := 0; most == 0 || done < most; {
		n, more, err := r.doNext(ctx, id)
		if err != nil || !more {
			return err
		}
		done += n
	}
	return nil
}

// doNext does the next keys of an incident and returns how many there were. more is false if
// there was nothing to do.
func (r *Register) doNext(ctx context.Context, id string) (n int, more bool, err error) {
	rec := r.lock(id)
	rec.mu.Unlock()
	if err := rec.working.Acquire(ctx, 1); err != nil {
		return 0, false, err
	}
	defer rec.working.Release(1)
	i, err := r.Get(ctx, id)
	if errors.Is(err, ErrNone) || err == nil && i.State() != Working {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	some, err := r.next(ctx, i, i.Work.cursor)
	if err != nil {
		return 0, false, err
	}
	result, err := r.do(ctx, i, some.ids)
	if err != nil {
		return 0, false, err
	}
	result.cursor = some.cursor
	return len(some.ids), true, r.add(ctx, i, result, some.last)
}

// do ends the leaked versions of the keys with these ids, a few at a time, and returns what was
// done. A key that cannot be changed counts as failed, and one that was deleted does not count. The
// error is a failure of storage.
func (r *Register) do(ctx context.Context, i *Incident, ids []string) (*Work, error) {
	targets, err := r.targetsOf(ctx, i)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	result := &Work{}
	return result, jobs.Each(ctx, ids, func(ctx context.Context, id string) error {
		var k *keyring.Key
		target, _ := TargetOf(targets, id)
		err := panics.Guard(func() (err error) {
			if i.Role != "" { // no key moves during the incident, but a move that failed may have left a member entry
				if k, err = r.store.Key(ctx, id); err != nil {
					return err
				} else if k != nil && k.Role != i.Role {
					return lifecycle.ErrNoKey
				}
			}
			k, err = r.Keeper.EndLeaked(ctx, id, i.Leak(target, r.store.Now()), i.Mode != End, causeOf(i))
			return err
		})
		mu.Lock()
		defer mu.Unlock()
		switch {
		case errors.Is(err, lifecycle.ErrNoKey):
		case jobs.IsOwnFault(err):
			result.Unended++
			result.fail(Failure{Key: id, Error: jobs.FaultText(err)})
		case err != nil:
			return err
		default:
			if m, applied := k.FindJob(i.UID); applied {
				result.Done++
				result.Versions += m.Retired
			}
		}
		return nil
	})
}

func (w *Work) fail(f Failure) {
	if len(w.Failures) < maxFailures {
		f.Error = shorten(f.Error, maxFault)
		w.Failures = append(w.Failures, f)
	}
}

// add adds what was done to the counters of the incident, as they are now. If the work has begun
// anew since, it does not count: the work will come to these keys again.
func (r *Register) add(ctx context.Context, from *Incident, done *Work, last bool) error {
	_, err := r.Change(ctx, from.ID, func(i *Incident) error {
		w := &i.Work
		if i.UID != from.UID || w.cursor != from.Work.cursor {
			return errBegunAnew
		}
		w.cursor = done.cursor
		w.Done += done.Done
		w.Versions += done.Versions
		w.Unended += done.Unended
		for _, f := range done.Failures {
			w.fail(f)
		}
		if !r.live.complete(i.UID) {
			i.AsOf = time.Time{} // the work has changed what was counted before the last start
		}
		if last {
			i.finish(r.store.Now())
		}
		return nil
	})
	if errors.Is(err, errBegunAnew) {
		return nil
	}
	return err
}

var errBegunAnew = errors.New("the work has begun anew")

// finish records that the work has gone through all keys.
func (i *Incident) finish(now time.Time) {
	i.Finished = now
	w := &i.Work
	text := fmt.Sprintf("the work is done: %s of %s", phrase.Plural(w.Versions, "version"), phrase.Plural(w.Done, "key"))
	successors, failed := i.Counts.Successors, i.Failed()
	if i.AsOf.IsZero() { // a process that was started during the work has yet to count the keys
		successors, failed = 0, w.Unended
	}
	if successors > 0 {
		text += ", with " + phrase.Plural(successors, "successor")
	}
	if failed > 0 {
		text += fmt.Sprintf("; %s failed", phrase.Plural(failed, "key"))
	}
	i.Timeline.Add(now, "", text)
}

// goOn does all the work that there is for an incident, and counts its keys.
func (r *Register) goOn(ctx context.Context, id string) error {
	if r.MayAct != nil {
		if err := r.MayAct(ctx); err != nil {
			return err
		}
	}
	return errors.Join(r.Work(ctx, id, 0), r.Count(ctx, id, true))
}

// Begin continues in the background what an earlier process has left undone. It waits a second, so
// that the requests that have waited for the start come first.
func (r *Register) Begin() {
	if !r.store.HasIncidents() {
		return
	}
	begin := r.Keeper.Clock.After(time.Second)
	r.wake("", func(ctx context.Context) error {
		select {
		case <-begin:
			return r.Resume(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// Start continues the work of an incident in the background, at the same time as that of
// others.
func (r *Register) Start(id string) {
	r.wake(id, func(ctx context.Context) error { return r.goOn(ctx, id) })
}

// wake has the worker with this name do a task, which is the same each time.
func (r *Register) wake(name string, task func(context.Context) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return
	}
	w := r.workers[name]
	if w == nil {
		w = worker.New("incident", r.Logger)
		w.Start(task)
		r.workers[name] = w
	}
	w.Wake()
}

func (r *Register) stopWorker(id string) {
	r.mu.Lock()
	w := r.workers[id]
	delete(r.workers, id)
	r.mu.Unlock()
	if w != nil {
		w.Stop(clock.System().After)
	}
}

// Stop ends all work within a second. It goes on when the next process starts.
func (r *Register) Stop() {
	r.mu.Lock()
	r.stopped = true
	workers := r.workers
	r.workers = map[string]*worker.Worker{}
	r.mu.Unlock()
	var all sync.WaitGroup
	for _, w := range workers {
		all.Go(func() { w.Stop(clock.System().After) })
	}
	all.Wait()
}
