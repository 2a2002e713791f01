// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

const (
	// parallel is how many keys are worked on at a time.
	parallel = 8
	// damagedRetry is when a key that cannot be read is looked at again.
	damagedRetry = time.Hour
	// maxRow is how many keys may fail in a row before a write to storage has to succeed,
	// maxPause the longest time for which a key that fails is put off, and maxRemembered how
	// many such keys are remembered.
	maxRow        = 16
	maxPause      = time.Hour
	maxRemembered = 100_000
)

// ErrClockJumped says that the wall clock moved by over an hour against the
// time that passed, so that what is due by it cannot be trusted yet.
var ErrClockJumped = errors.New("automatic transitions are suspended: the wall clock leapt by over an hour; they go on once it has been steady for two minutes")

// Ticker does what is due. It is safe for concurrent use; ticks do not
// overlap.
type Ticker struct {
	keeper *lifecycle.Keeper
	store  *store.Store
	clock  clock.Clock
	logger hclog.Logger
	// ran is told of each run.
	ran func(Run)

	mu sync.Mutex
	// failures has the keys that failed when they were last tried. The mu of the present run
	// guards it.
	failures map[string]failure
}

// NewTicker returns a Ticker for the keys of keeper. ran is told of each of its runs.
func NewTicker(keeper *lifecycle.Keeper, logger hclog.Logger, ran func(Run)) *Ticker {
	return &Ticker{
		keeper: keeper, store: keeper.Store, clock: keeper.Clock, logger: logger, ran: ran, failures: map[string]failure{},
	}
}

// Tick goes through the minutes that have begun, the oldest first, and calls Keeper.Apply for
// each key that is indexed there. Apply does what is due for the key. All else here is about
// failures: a key that fails is tried again at the next tick, and then after pauses that
// double, while the others go on. If storage itself fails, Tick stops, and leaves the rest in
// the index for the next tick.
func (t *Ticker) Tick(ctx context.Context) (Run, error) { return t.pass(ctx, false) }

// Sweep does what Tick does, and also what is due already for the keys of the next minute.
func (t *Ticker) Sweep(ctx context.Context) (Run, error) { return t.pass(ctx, true) }

func (t *Ticker) pass(ctx context.Context, sweep bool) (done Run, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.observe(&done, &err)()
	trusted, jumped := t.store.Wall.Check()
	if jumped {
		t.logger.Warn("the wall clock leapt; rotations and other automatic changes wait until it has been steady for two minutes", "now", t.clock.Now())
	}
	if !trusted {
		return Run{}, ErrClockJumped
	}
	t.keeper.Uses.Recover(ctx)
	r := &run{ticker: t}
	err = r.doPastMinutes(ctx)
	if err == nil && sweep {
		_, err = r.doMinute(ctx, t.store.NextMinute(), true)
	}
	return r.result(err)
}

// run is one pass over the keys that are due, by Tick or Sweep.
type run struct {
	ticker *Ticker

	mu   sync.Mutex
	done Run
	// row counts the failures since something last succeeded. worked is set once anything has:
	// then storage is not down.
	row    int
	worked bool
	// failed are the keys that have failed in this run, and first is the error of the first
	// one.
	failed []string
	first  error
	// down is the error that ends the run.
	down error
}

// result returns what the run has done. The error is err, or if that is nil and nothing has
// succeeded, the first error of a key. If the run had to stop, storage was down, and the
// failures of single keys are forgotten.
func (r *run) result(err error) (Run, error) {
	if err == nil && !r.worked {
		err = r.first
	}
	if r.down != nil {
		for _, id := range r.failed {
			delete(r.ticker.failures, id)
		}
	}
	return r.done, err
}

// doPastMinutes does what is due for the keys of all minutes that have begun.
func (r *run) doPastMinutes(ctx context.Context) error {
	s := r.ticker.store
	minutes, err := s.DueMinutes(ctx)
	if len(minutes) > 0 {
		r.done.Lag = r.ticker.clock.Now().Sub(time.Unix(minutes[0]*60, 0))
	}
	for _, minute := range minutes {
		left, err := r.doMinute(ctx, minute, false)
		if err != nil {
			return err
		}
		if left {
			continue
		}
		if err := s.MinuteDone(ctx, minute); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	return s.RemoveMarkers(ctx)
}

// doMinute does what is due for the keys that are indexed under a minute. It reports whether any
// of them were left there for the next run. early says that the minute has not begun.
func (r *run) doMinute(ctx context.Context, minute int64, early bool) (left bool, err error) {
	ids, err := r.ticker.store.DueIn(ctx, minute)
	if err != nil {
		return true, err
	}
	var group errgroup.Group
	group.SetLimit(parallel)
	for _, id := range ids {
		if ctx.Err() != nil || r.stopped() != nil {
			break
		}
		group.Go(func() error {
			if r.doKey(ctx, minute, id, early) {
				r.mu.Lock()
				defer r.mu.Unlock()
				left = true
			}
			return nil
		})
	}
	_ = group.Wait() // none returns an error
	if err := r.stopped(); err != nil {
		return true, err
	}
	return left, ctx.Err()
}

// stop ends the run with err.
func (r *run) stop(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = cmp.Or(r.down, err)
}

// stopped returns the error that ends the run, or nil.
func (r *run) stopped() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.down
}

// doKey does what is due for one key. It reports whether the key has failed and stays indexed
// under this minute.
func (r *run) doKey(ctx context.Context, minute int64, id string, early bool) (left bool) {
	t := r.ticker
	if !t.store.Wall.Trusted() { // it has jumped since the run began
		r.stop(ErrClockJumped)
		return true
	}
	if r.wasPutOff(ctx, id, minute) {
		// This entry is left from a commit that failed. The key is handled in the
		// minute to which it was put off.
		if err := t.store.DropDue(ctx, minute, id); err != nil {
			r.stop(err)
		}
		return false
	}
	changed, err := t.keeper.Apply(ctx, id, minute, early)
	switch {
	case err == nil && !changed && early:
		return false // it is not due yet, and was not touched
	case err == nil:
		r.succeeded(id, changed)
		return false
	case ctx.Err() != nil:
		return true // the run is over, and the key is as it was
	case errors.Is(err, store.ErrDamaged) || errors.Is(err, panics.Err):
		t.logger.Error("automatic changes of a key failed and are tried again later: its stored entry is damaged, or the plugin has a bug",
			"key_id", id, "error", err)
		r.mu.Lock()
		r.done.Damaged++
		r.mu.Unlock()
		if !early {
			r.postpone(ctx, minute, id, damagedRetry)
		}
		return false
	}
	pause := r.recordFailure(id, err, early)
	return pause == 0 || !r.postpone(ctx, minute, id, pause)
}

// succeeded counts a key for which everything was done that was due.
func (r *run) succeeded(id string, changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.row, r.worked = 0, true
	delete(r.ticker.failures, id)
	if changed {
		r.done.Keys++
	}
}
