// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"errors"

	"golang.org/x/time/rate"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/callerlimit"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// missRate and missBurst bound how many reads of storage that find nothing one caller can
	// cause through verify: so many a second, and so many at once. They are far above what
	// typing errors cause, and below what slows storage down.
	missRate  = 1000
	missBurst = 10_000
	// guessRate and guessBurst bound how many wrong guesses of imported keys one caller can test
	// at identify, which is for people: so many a second, and so many at once.
	guessRate  = 1
	guessBurst = 100
	// maxUnknownIDs bounds the ids that are known to belong to no key. Each takes about 100
	// bytes.
	maxUnknownIDs = 65_536
)

// errTooManyMisses is returned without looking for the key that was presented.
var errTooManyMisses = errors.New("too many unknown keys were presented by this caller: try again later")

// unknownKeyLimiter bounds how often a caller can make storage be read for keys that do not exist.
// Above the limit the answer is "try again", never "refused".
type unknownKeyLimiter struct {
	clock clock.Clock
	*callerlimit.Limits
}

func newUnknownKeyLimiter(c clock.Clock, limit rate.Limit, burst int) *unknownKeyLimiter {
	return &unknownKeyLimiter{clock: c, Limits: callerlimit.New(limit, burst)}
}

// check returns errTooManyMisses if the caller has used up its limit.
func (m *unknownKeyLimiter) check(caller string) error {
	if !m.Left(caller, m.clock.Now()) {
		return errTooManyMisses
	}
	return nil
}

// spend counts a read that found nothing.
func (m *unknownKeyLimiter) spend(caller string) { m.Spend(caller, m.clock.Now()) }

// unknownKeysOf returns the limiter for the reads of a call that find nothing.
func (b *Backend) unknownKeysOf(c *call) *unknownKeyLimiter {
	if c.unknownKeys != nil {
		return c.unknownKeys
	}
	return b.unknownKeys
}

// anonymousCaller names a caller without a token, by the path and the address from which it asks.
func (c *call) anonymousCaller() string {
	if c.req.Connection == nil {
		return c.req.Path
	}
	from := c.req.Connection.RemoteAddr
	if addr, err := record.ParseAddress(from); err == nil {
		from = callerlimit.At(addr)
	}
	return c.req.Path + " from " + from
}

// limitAnonymous counts a request without a token as a read of storage that finds nothing. The limit
// holds for each address, so that a flood from one does not keep out all.
func (b *Backend) limitAnonymous(c *call) error {
	c.who = c.anonymousCaller()
	if err := b.unknownKeys.check(c.who); err != nil {
		return err
	}
	b.unknownKeys.spend(c.who)
	c.guess = func() error { return nil } // the request has been counted
	return nil
}

// guessable reports whether a pasted token lacks the form of generated keys. It can then only be
// an imported key, which may be weak.
func guessable(pasted string) bool {
	_, err := token.Parse(token.Unwrap(pasted))
	return err != nil
}
