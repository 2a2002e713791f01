// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

const (
	// Life is how long a delivered code can be redeemed at most. It counts from the
	// delivery attempt that last renewed the code.
	Life = 24 * time.Hour

	lockCount      = 64
	maxUnconfirmed = 1024
)

// Codes issues claim codes and redeems each once. It is safe for concurrent use.
type Codes struct {
	// stored has a folder for each day, with the entries of the codes that name this day.
	// ends has a folder for each minute, with an empty entry for each code that Tick has
	// to look at then.
	stored, ends store.Folder
	clock        clock.Clock
	rand         io.Reader
	locks        [lockCount]sync.Mutex
	// unconfirmed has the redemptions whose write failed, by the digest of the code.
	// Storage may have them all the same, but nobody was given the key.
	unconfirmed *lru.Cache[string, redemption]

	// removed is when removeOld last completed, and search how far it has come since. tickMu
	// guards them.
	tickMu  sync.Mutex
	removed time.Duration
	search  search
	// endMinutes are the minutes for which ends has a folder. It is nil until they have
	// been listed. endsMu guards it.
	endsMu     sync.Mutex
	endMinutes map[int64]struct{}
}

// redemption describes one whose write failed: its id, entry.Redemption, and the
// encrypted key that the write removed from the entry.
type redemption struct {
	id     string
	sealed Sealed
}

// New returns Codes that keep their entries in stored, and in ends an index of the
// minutes in which Tick has to look at them.
func New(stored, ends store.Folder, c clock.Clock, rand io.Reader) *Codes {
	unconfirmed := lrucache.New[string, redemption](maxUnconfirmed)
	return &Codes{stored: stored, ends: ends, clock: c, rand: rand, unconfirmed: unconfirmed, removed: c.Elapsed()}
}

// lock locks the entry of a code and returns the function that unlocks it. Of the digest,
// the part that is the entry's id is enough. Several entries share a lock.
func (c *Codes) lock(loc location) func() {
	n, _ := strconv.ParseUint(loc.digest[:2], 16, 8) // 0 if it is not hex
	m := &c.locks[n%lockCount]
	m.Lock()
	return m.Unlock
}

// get returns the entry of a code, or nil if there is none. The error is ErrDamaged if the
// entry cannot be decoded, and jsonkeep.ErrNewer if a newer plugin wrote it.
func (c *Codes) get(ctx context.Context, loc location) (*entry, error) {
	raw, err := c.stored.In(loc.day).GetRaw(ctx, loc.id)
	if err != nil || raw == nil {
		return nil, err
	}
	e := &entry{}
	if err := json.Unmarshal(raw, e); err != nil {
		if errors.Is(err, jsonkeep.ErrNewer) {
			return nil, err
		}
		return nil, ErrDamaged
	}
	if subtle.ConstantTimeCompare([]byte(e.Digest), []byte(loc.digest)) != 1 {
		return nil, nil
	}
	return e, nil
}

func (c *Codes) put(ctx context.Context, loc location, e *entry) error {
	raw, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return c.stored.In(loc.day).PutRaw(ctx, loc.id, raw)
}

// now returns the time as it is stored.
func (c *Codes) now() time.Time { return c.clock.Now().UTC().Truncate(time.Millisecond) }

// Issue returns the code for a delivery and what is known of it. It is called for each
// attempt, returns the same code each time, and stores its entry before it returns. If at
// most half of the code's life is left, because earlier attempts failed, it gets a whole life
// again. A code that has been redeemed is not renewed. Grant.Redeemed is set then, and the
// caller need not keep the encrypted key any longer.
//
// The error is ErrDamaged if the entry cannot be decoded, and jsonkeep.ErrNewer if a newer
// plugin wrote it.
func (c *Codes) Issue(ctx context.Context, d Delivery) (string, Grant, error) {
	code, loc := d.code()
	defer c.lock(loc)()
	e, err := c.get(ctx, loc)
	if err != nil {
		return "", Grant{}, fmt.Errorf("read a claim: %w", err)
	}
	life := Life
	if d.Offer.Overlap > 0 {
		life = min(life, d.Offer.Overlap)
	}
	now := c.now()
	if e != nil && (!e.Redeemed.IsZero() || e.Expires.Sub(now) > life/2) {
		return code, e.grant(), nil
	}
	if e == nil {
		e = &entry{Schema: schema, Digest: loc.digest, KeyID: d.KeyID, Version: d.Offer.Version, Hook: d.Hook, EventID: d.EventID}
	}
	e.Expires = now.Add(life)
	if e.Sealed = d.Offer.Sealed; len(e.Sealed) > 0 {
		if err := c.fileEnd(ctx, loc, e.Expires); err != nil {
			return "", Grant{}, fmt.Errorf("note the end of a claim: %w", err)
		}
	}
	if err := c.put(ctx, loc, e); err != nil {
		return "", Grant{}, fmt.Errorf("write a claim: %w", err)
	}
	return code, e.grant(), nil
}

// HandOver makes a code that a person passes on, and returns it with the time at which it
// expires. The code is for the version of the key that is active when it is redeemed. id
// names the hand-over in the history of the key, and does not reveal the code.
func (c *Codes) HandOver(ctx context.Context, keyID, id string, life time.Duration) (code string, expires time.Time, err error) {
	bits := make([]byte, sha256.Size)
	if _, err := io.ReadFull(c.rand, bits); err != nil {
		return "", time.Time{}, fmt.Errorf("make a hand-over code: %w", err)
	}
	expires = c.now().Add(life)
	code, loc := newCode(expires, bits)
	e := &entry{Schema: schema, Digest: loc.digest, KeyID: keyID, EventID: id, Expires: expires}
	defer c.lock(loc)()
	if err := c.put(ctx, loc, e); err != nil {
		return "", time.Time{}, fmt.Errorf("write a hand-over code: %w", err)
	}
	return code, expires, nil
}
