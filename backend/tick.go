// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// tick does the work of each minute: Ticker.Tick does what is due for keys, and the rest is
// upkeep. If the wall clock has jumped, it changes no claims, and only those keys that leaked, and
// it stores what was counted. What that shows about a key is noted in its history with the right
// time, see Keeper.Annotate.
func (e *engine) tick(ctx context.Context) error {
	if err := e.atHome(ctx); err != nil {
		return errors.Join(err, e.flush(ctx))
	}
	// Leaked keys come first. After a long outage the others can take minutes.
	resumed := e.incidents.Resume(ctx) // if it fails, so does incidents.Tick below
	_, err := e.ticker.Tick(ctx)
	opened := errors.Join(e.evidence.Open(ctx), e.store.CheckMarks(ctx))
	if opened == nil {
		e.fence.Tidy(ctx)
	}
	if errors.Is(err, jobs.ErrClockJumped) { // logged once, when it jumped
		return errors.Join(resumed, opened, e.flush(ctx))
	}
	return errors.Join(err, e.flush(ctx), e.endClaims(ctx), e.incidents.Tick(ctx), e.evidence.Tick(ctx))
}

// flush stores what was counted, and lets webhooks continue after a failure.
func (e *engine) flush(ctx context.Context) error {
	e.flushing.Lock()
	defer e.flushing.Unlock()
	err := e.flushUse(ctx)
	if !e.store.HasHooks() {
		return err
	}
	return errors.Join(err, e.hooks.Recover(ctx))
}

// flushLast stores what was counted when the process stops, unless another flush is under way.
func (e *engine) flushLast(ctx context.Context) error {
	if !e.flushing.TryLock() {
		return nil // a storage call of the worker that was stopped still hangs
	}
	defer e.flushing.Unlock()
	e.reports.Close()
	return e.flushUse(ctx)
}

// flushUse stores what was counted, and queues the anomalies in it for the histories of the
// keys. It first stores which reports of verifiers were counted, and then the counts. So a
// crash between the two loses counts, and never counts a report twice.
func (e *engine) flushUse(ctx context.Context) error {
	if err := e.reports.Save(ctx, e.store.PutReports); err != nil {
		return err
	}
	if e.uses.Idle() {
		return nil
	}
	conf, err := e.store.Config(ctx)
	if err != nil {
		return err
	}
	err = e.uses.Flush(ctx, e.keeper.Clock.Now(), conf.UsageRetention)
	for _, f := range e.search.Take() {
		e.useEvents.found(&f)
	}
	return err
}

// endClaims removes the keys in claims that are over. That cannot be undone, so it does nothing
// while the wall clock is not trusted.
func (e *engine) endClaims(ctx context.Context) error {
	if !e.store.HasClaims() || !e.store.Wall.Trusted() {
		return nil
	}
	return e.claims.Tick(ctx, func(ctx context.Context, grant claim.Grant) error {
		return e.addClaimEvent(ctx, grant, keyring.EventClaimRedeemed)
	})
}

// wakeJobs lets bulk jobs go on at once, and not only at the next tick.
func (e *engine) wakeJobs() {
	if e.writable {
		e.workers.bulk.Wake()
	}
}
