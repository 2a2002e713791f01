// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const (
	// firstPause and longestPause bound the pauses between looks that are made because
	// a server refuses a key, and that show the same key.
	firstPause   = 50 * time.Millisecond
	longestPause = time.Second
	// retryFirst and retryLongest bound the pauses between looks on schedule that fail.
	retryFirst   = time.Second
	retryLongest = time.Minute
)

// flights are the looks at an origin. There is one at a time, and they are numbered
// from 1. The usual single flight would not do: a request that joins a look from before
// its refusal may be shown the key from before the rotation.
type flights struct {
	mu      sync.Mutex
	started uint64
	ended   uint64
	running chan struct{} // closed when the look that is under way has ended; nil if there is none
	err     error         // of the last one that ended
	brought bool          // whether one has brought a key; only the running one uses this
	// refused is a key that was refused since the last look began, to a request that does not wait.
	refused atomic.Pointer[entry]

	pause     time.Duration // after the last look that showed the same key
	notBefore time.Time
	failures  int       // in a row
	due       time.Time // when to look on schedule; zero for never
	scheduled bool      // whether Run looks on schedule
	wake      chan struct{}
}

// after returns the number of the first look that begins after the call.
func (s *Source) after() uint64 {
	s.flights.mu.Lock()
	defer s.flights.mu.Unlock()
	return s.flights.started + 1
}

// board returns a channel that is closed when the look that is under way has ended, or
// starts one. It returns nil and 0 once the look with the number want has ended. If the look is hurried, because a key was
// refused, and it is too early for another one, it returns nil and the time to wait.
func (s *Source) board(want uint64, hurried bool) (landed <-chan struct{}, pause time.Duration) {
	f := &s.flights
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.running != nil:
		return f.running, 0
	case f.ended >= want:
		return nil, 0
	}
	if hurried {
		if early := time.Until(f.notBefore); early > 0 {
			return nil, early
		}
	}
	f.started++
	f.running = make(chan struct{})
	go s.fly(f.running, hurried)
	return f.running, 0
}

func (s *Source) fly(running chan struct{}, hurried bool) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	s.flights.refused.Store(nil)
	before := s.current.Load()
	got, err := s.origin.Fetch(ctx)
	if err == nil && !got.Key.IsZero() {
		s.take(got.Key)
	}
	same := s.current.Load() == before
	first := !s.flights.brought
	s.flights.brought = !first || err == nil && !got.Key.IsZero()

	if s.landed(running, got, err, hurried && same) {
		s.logFetch(got.Key, first, err)
	}
	if e := s.flights.refused.Load(); e != nil && e == s.current.Load() {
		s.board(s.after(), true)
	}
}

// landed stores the result of a look and plans the next one. vain means that the look
// was hurried and showed the same key. It reports whether the result differs from that
// of the look before: a new error, or none any more.
func (s *Source) landed(running chan struct{}, got Fetched, err error, vain bool) (news bool) {
	f := &s.flights
	f.mu.Lock()
	defer f.mu.Unlock()
	defer close(running)
	f.running = nil
	f.ended = f.started
	if vain {
		f.pause = min(max(2*f.pause, firstPause), longestPause)
		f.notBefore = time.Now().Add(jitter(f.pause))
	}
	news = (err == nil) != (f.err == nil) || err != nil && err.Error() != f.err.Error()
	f.err = err
	switch {
	case err != nil:
		f.failures++
		f.due = time.Now().Add(jitter(min(retryFirst<<min(f.failures-1, 6), retryLongest)))
	case got.Next > 0:
		f.failures = 0
		f.due = time.Now().Add(got.Next + spread(got.Spread))
	default:
		f.failures = 0
		f.due = time.Time{}
	}
	loop.Wake(f.wake)
	return news
}

// logFetch logs the result of a look that differs from the one before: a new error, or none any
// more. first is set if no look before has brought a key.
func (s *Source) logFetch(got Key, first bool, err error) {
	about := []any{"origin", fmt.Sprint(s.origin)}
	none := s.current.Load() == nil
	switch {
	case err != nil && none:
		about = append(about, "error", err)
		s.flights.mu.Lock()
		if s.flights.scheduled {
			about = append(about, "next_look", s.flights.due)
		}
		s.flights.mu.Unlock()
		s.log.Warn("there is no API key yet, and requests fail until there is one; the next request looks for it again", about...)
	case err != nil && isGone(err):
		s.log.Warn("cannot get the API key; the last one stays in use, but servers may refuse it", append(about, "error", err)...)
	case err != nil:
		s.log.Warn("cannot get the API key; the last one stays in use", append(about, "error", err)...)
	case got.IsZero() && none:
		s.log.Warn("the origin can be read, but has no API key yet; requests fail until it has one", about...)
	case got.IsZero():
		s.log.Info("the origin can be read again, and has no other API key", about...)
	case first:
		s.log.Info("got the API key for the first time", append(about, "key", got)...)
	default:
		s.log.Info("got the API key again", append(about, "key", got)...)
	}
}

// isGone reports whether Vault has answered that there is no such key, or that it has ended.
func isGone(err error) bool {
	var answer *vaultclient.StatusError
	return errors.As(err, &answer) && answer.Status == http.StatusNotFound
}

// calm resets the pauses between hurried looks, because there is another key.
func (f *flights) calm() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pause, f.notBefore = 0, time.Time{}
}

// jitter returns d, less up to a quarter of it at random.
func jitter(d time.Duration) time.Duration { return d - spread(d/4) }

// spread returns a random time below d.
func spread(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return rand.N(d) //nolint:gosec // spreads load, guards nothing
}
