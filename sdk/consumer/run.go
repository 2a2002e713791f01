// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// Run keeps the key up to date, and confirms versions, until ctx ends, whose error it
// returns. Call it once. Without Run, a Source looks at its origin only if it has no
// key, or if a key is refused.
func (s *Source) Run(ctx context.Context) error {
	confirmed := make(chan struct{})
	go func() {
		defer close(confirmed)
		s.confirmAll(ctx)
	}()
	defer func() { <-confirmed }()

	s.flights.mu.Lock()
	s.flights.scheduled = true
	s.flights.mu.Unlock()
	_ = s.Refresh(ctx) // it is logged already
	for ctx.Err() == nil {
		s.flights.mu.Lock()
		due := s.flights.due
		s.flights.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-s.flights.wake: // due has changed
		case <-after(time.Until(due), !due.IsZero()):
			_ = s.Refresh(ctx)
		}
	}
	return ctx.Err()
}

// confirmAll confirms the versions that queue gives it, until ctx ends. If there are
// several, it confirms only the latest.
func (s *Source) confirmAll(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.confirms:
			s.confirm(ctx, s.toConfirm.Load())
		}
	}
}

// confirm tells the Confirmer that a version is in use. It tries again until that
// succeeds or fails for good, or until the key is replaced.
func (s *Source) confirm(ctx context.Context, e *entry) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-e.replaced:
			cancel()
		case <-ctx.Done():
		}
	}()
	pauses := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(retryFirst), backoff.WithMultiplier(2),
		backoff.WithMaxInterval(retryLongest), backoff.WithMaxElapsedTime(0))
	for ctx.Err() == nil {
		attempt, done := context.WithTimeout(ctx, fetchTimeout)
		err := s.confirmer.Confirm(attempt, e.key().version, s.instance)
		done()
		switch {
		case err == nil, ctx.Err() != nil:
			return
		case !vaultclient.IsUnavailable(err):
			s.log.Warn("cannot confirm the version in use; its rollover may not show that this instance has changed", "key", e.key(), "error", err)
			return
		}
		loop.Sleep(ctx, pauses.NextBackOff())
	}
}

// queue hands a key to confirmAll once a server has accepted it and its version is
// known. It is called after each of the two.
func (s *Source) queue(e *entry) {
	if s.confirmer == nil || !e.worked.Load() || e.key().version == 0 || e.queued.Swap(true) {
		return
	}
	s.toConfirm.Store(e)
	loop.Wake(s.confirms)
}
