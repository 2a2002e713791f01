// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

// session has the state of the token that a client uses now.
type session struct {
	mu sync.Mutex
	// held is the number of the token in use, counted from 1. It is 0 before the first
	// one.
	held uint64
	// replaced is closed when there is a new token, and then made anew.
	replaced chan struct{}
	// renewed is set once Run has started. Without Run, no token is ever replaced.
	renewed bool
	// failure is the error of the last login; nil if it succeeded.
	failure error
	// lost gets a value when the token was found to have ended.
	lost chan struct{}

	// check is the lookup of the token after a 403, while it is under way.
	check *check
	// cleared is the time until which the token counts as alive without another lookup.
	cleared time.Time
	// dead is set when the token was found to have ended.
	dead bool
}

type check struct {
	done  chan struct{}
	alive bool // set before done is closed
}

func (s *session) init() {
	s.replaced = make(chan struct{})
	s.lost = make(chan struct{}, 1)
}

// mayBeReplaced reports whether another token may follow one that has ended.
func (c *Client) mayBeReplaced() bool {
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	return c.session.renewed && c.auth.again()
}

// now returns the number of the token in use, and a channel that is closed when there
// is another one.
func (s *session) now() (uint64, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held, s.replaced
}

// wait waits until there is a token, or until ctx ends, and returns the number of the
// token.
func (s *session) wait(ctx context.Context) (uint64, error) {
	for {
		held, replaced := s.now()
		if held > 0 {
			return held, nil
		}
		select {
		case <-replaced:
		case <-ctx.Done():
			return 0, s.noLogin(ctx.Err())
		}
	}
}

// noLogin returns the reason why there is no token: the error of the last login, or
// else err.
func (s *session) noLogin(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return s.failure
	}
	return fmt.Errorf("there has been no login yet: %w", err)
}

// install makes token the one that requests send, and wakes those that wait for it.
func (c *Client) install(token string) {
	s := &c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	c.vault.SetToken(token)
	s.held++
	s.failure = nil
	s.cleared, s.dead = time.Time{}, false
	close(s.replaced)
	s.replaced = make(chan struct{})
	select {
	case <-s.lost: // it was about the former token
	default:
	}
}

type tokenVerdict int

const (
	tokenAlive    tokenVerdict = iota // the token is good, but does not allow the request
	tokenReplaced                     // there is another token: try again
	tokenDead                         // the token has ended, and no other one came in time
)

const (
	// clearedFor is how long a token counts as alive after a lookup.
	clearedFor = time.Second
	// replaceWait is how long a request waits for another token.
	replaceWait = 5 * time.Second
)

// suspect finds out why a request was answered with 403. held is the number of the
// token that it was sent with. Requests that come here at the same time share one
// lookup.
func (c *Client) suspect(ctx context.Context, held uint64) tokenVerdict {
	s := &c.session
	s.mu.Lock()
	if s.held != held {
		defer s.mu.Unlock()
		return tokenReplaced
	}
	if time.Now().Before(s.cleared) {
		s.mu.Unlock()
		return tokenAlive
	}
	running := s.check
	switch {
	case running != nil:
	case s.dead:
		running = known
	default:
		running = &check{done: make(chan struct{})}
		s.check = running
		go c.lookUp(running, held) //nolint:gosec // it serves all requests that wait, so it has a context of its own
	}
	replaced := s.replaced
	s.mu.Unlock()

	select {
	case <-running.done:
	case <-replaced:
	case <-ctx.Done():
		return tokenDead
	}
	// If there is another token by now, the lookup may have been about that one.
	if now, _ := s.now(); now != held {
		return tokenReplaced
	}
	if running.alive {
		return tokenAlive
	}
	if !c.mayBeReplaced() { // asked only now, because Run may have begun during the lookup
		return tokenDead
	}
	timer := time.NewTimer(replaceWait)
	defer timer.Stop()
	select {
	case <-replaced:
		return tokenReplaced
	case <-timer.C:
	case <-ctx.Done():
	}
	return tokenDead
}

// known is the finished check of a token that has ended.
var known = func() *check {
	r := &check{done: make(chan struct{})}
	close(r.done)
	return r
}()

// lookUp asks Vault about the token. The token counts as ended only if Vault answers
// 403, not if it does not answer.
func (c *Client) lookUp(r *check, held uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	_, err := c.vault.Auth().Token().LookupSelfWithContext(ctx)

	s := &c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	defer close(r.done)
	s.check = nil
	r.alive = !isForbidden(err)
	switch {
	case s.held != held: // the token has been replaced meanwhile
	case r.alive:
		s.cleared = time.Now().Add(clearedFor)
	default:
		s.dead = true
		loop.Wake(s.lost)
	}
}
