// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"
)

const (
	// repeatWithin is how long the request that redeemed a code may redeem it again. Vault
	// repeats a request whose plugin process died.
	repeatWithin = 2 * time.Minute
	// RetryWithin is the same for a request that its client has given an id.
	RetryWithin = 10 * time.Minute

	clientPrefix = "client:"
)

// ClientRequest returns the request for Peek and Redeem that stands for the id of a client. With
// the code, that id gives the key, so only its hash is stored.
func ClientRequest(id string) string {
	sum := sha256.Sum256([]byte(id))
	return clientPrefix + hex.EncodeToString(sum[:])
}

// repeatEnd returns until when a request that has redeemed a code may do so again.
func repeatEnd(request string, redeemed time.Time) time.Time {
	if strings.HasPrefix(request, clientPrefix) {
		return redeemed.Add(RetryWithin)
	}
	return redeemed.Add(repeatWithin)
}

// Peek returns what Redeem would return, and does not use the code up. With it, the caller
// makes sure that it can hand out the key before it calls Redeem.
func (c *Codes) Peek(ctx context.Context, code, request string) (Grant, error) {
	loc, ok := parse(code)
	if !ok {
		return Grant{}, ErrUnknown
	}
	defer c.lock(loc)()
	e, _, err := c.find(ctx, loc, request)
	if e == nil {
		return Grant{}, err
	}
	return e.grant(), err
}

// Redeem uses a code up and returns what it is for. If the code has been redeemed before,
// it returns the Grant with ErrReused: the caller raises an alarm, and does not hand out the
// key. For any other code it returns ErrUnknown.
//
// request is Vault's id of the request or a ClientRequest, and may be empty. version is the
// version that the caller hands out. It is stored if the code is for none in particular.
//
// The redemption is stored before Redeem returns. After a crash in between, only the same
// request, which Vault repeats, can redeem the code. If storing it fails, the redemption
// does not count and the code can be redeemed again. The caller records the redemption in
// the history of the key, and then calls Recorded. If it does not, Tick soon has it recorded.
func (c *Codes) Redeem(ctx context.Context, code, request string, version int) (Grant, error) {
	loc, ok := parse(code)
	if !ok {
		return Grant{}, ErrUnknown
	}
	defer c.lock(loc)()
	e, written, err := c.find(ctx, loc, request)
	switch {
	case e == nil:
		return Grant{}, err
	case err != nil:
		return e.grant(), err
	case written:
		c.unconfirmed.Remove(loc.digest)
		return e.grant(), nil
	}
	id := make([]byte, 16)
	if _, err := io.ReadFull(c.rand, id); err != nil {
		return Grant{}, fmt.Errorf("redeem a claim: %w", err)
	}
	sealed, now := e.Sealed, c.now()
	if err := c.fileEnd(ctx, loc, now); err != nil {
		return Grant{}, fmt.Errorf("redeem a claim: %w", err)
	}
	if len(sealed) > 0 && request != "" {
		// The key stays in the entry for a repeated request.
		if err := c.fileEnd(ctx, loc, repeatEnd(request, now)); err != nil {
			return Grant{}, fmt.Errorf("redeem a claim: %w", err)
		}
	} else {
		e.Sealed = nil
	}
	e.Redeemed, e.Redemption, e.Request, e.Unrecorded = now, hex.EncodeToString(id), request, true
	e.Version = cmp.Or(e.Version, version)
	if err := c.put(ctx, loc, e); err != nil {
		c.unconfirmed.Add(loc.digest, redemption{e.Redemption, sealed})
		return Grant{}, fmt.Errorf("redeem a claim: %w", err)
	}
	c.unconfirmed.Remove(loc.digest)
	e.Sealed = sealed
	return e.grant(), nil
}

// Recorded notes that the history of the key has the redemption of a code, so that Tick
// does not have it recorded again.
func (c *Codes) Recorded(ctx context.Context, code string) error {
	loc, ok := parse(code)
	if !ok {
		return nil
	}
	defer c.lock(loc)()
	e, err := c.get(ctx, loc)
	if err == nil && e != nil && e.Unrecorded {
		e.Unrecorded = false
		err = c.put(ctx, loc, e)
	}
	if err != nil {
		return fmt.Errorf("note that a redemption was told: %w", err)
	}
	return nil
}

// find returns the entry of a code that can be redeemed. written reports whether storage
// has a redemption already whose caller was not given the key, and which counts for this
// one. If the code was redeemed before, find returns the entry with ErrReused. The caller
// holds the lock of the code.
func (c *Codes) find(ctx context.Context, loc location, request string) (e *entry, written bool, err error) {
	e, err = c.get(ctx, loc)
	switch {
	case err != nil:
		return nil, false, fmt.Errorf("read a claim: %w", err)
	case e == nil:
		return nil, false, ErrUnknown
	case !e.Redeemed.IsZero() && request != "" && e.Request == request && c.clock.Now().Before(repeatEnd(request, e.Redeemed)):
		return e, true, nil // a request is repeated only if it was not answered
	case !e.Redeemed.IsZero():
		failed, ok := c.unconfirmed.Get(loc.digest)
		if !ok || failed.id != e.Redemption {
			e.Sealed = nil
			return e, false, ErrReused
		}
		e.Sealed, written = failed.sealed, true
	}
	if !c.clock.Now().Before(e.Expires) {
		return nil, false, ErrUnknown
	}
	return e, written, nil
}
