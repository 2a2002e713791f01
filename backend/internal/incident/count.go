// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// Count counts the keys whose last write is uncertain. With all set, it also counts those of
// which this process knows nothing since it has started, and names further clients who wait once most of
// those that the incident has named do not wait any more. It is no error if the incident is closed
// or cannot be read.
func (r *Register) Count(ctx context.Context, id string, all bool) error {
	i, err := r.Get(ctx, id)
	if errors.Is(err, ErrNone) || errors.Is(err, store.ErrDamaged) || err == nil && !i.Closed.IsZero() {
		return nil
	}
	if err != nil {
		return err
	}
	all = all || i.AsOf.IsZero() && i.Role == "" // a person waits, and there are few keys
	r.live.mu.Lock()
	t := r.live.of(i.UID)
	uncertain, complete, at := slices.Collect(maps.Keys(t.uncertain)), t.complete, t.cursor
	r.live.mu.Unlock()
	for _, keyID := range uncertain {
		if err := r.countKey(ctx, i.UID, keyID); err != nil {
			return err
		}
	}
	wait := r.Throttle()
	for all && (!complete || r.live.listsFew(i.UID)) {
		some, err := r.next(ctx, i, at)
		if err != nil {
			return err
		}
		for n, keyID := range some.ids {
			if n%pauseAfter == 0 {
				wait(ctx)
			}
			if err = r.takeOver(ctx, i, keyID); err == nil {
				err = r.countKey(ctx, i.UID, keyID)
			}
			if err != nil {
				return err
			}
		}
		if at = some.cursor; some.last {
			at = cursor{}
			break
		}
	}
	if all {
		r.live.mu.Lock()
		defer r.live.mu.Unlock()
		t.complete, t.cursor = true, at
	}
	return nil
}

// pauseAfter is how many keys Count reads before it may make way for requests.
const pauseAfter = 16

// countKey counts one key, unless it is counted and its last write is certain.
func (r *Register) countKey(ctx context.Context, uid, keyID string) error {
	defer r.store.LockKey(keyID)() // so that no commit comes in between
	k, err := r.store.KeyInPassing(ctx, keyID)
	damaged := errors.Is(err, store.ErrDamaged)
	if err != nil && !damaged {
		return err
	}
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	t := r.live.of(uid)
	before, wasUncertain := t.uncertain[keyID]
	after := progressOf(k, uid)
	if !wasUncertain && t.has(keyID) {
		if damaged {
			return nil
		}
		before = after // waiting may have had no room for it
	}
	if damaged { // for all that is known, its client waits
		after.Clients = 1
	}
	t.count(keyID, k, uid, before, after)
	if !after.end().Equal(before.end()) { // in a commit that Committed could not count
		t.position = r.store.Feed().Position()
	}
	if damaged {
		t.uncertain[keyID] = after
	}
	if !t.has(keyID) {
		t.cursor = cursor{t.place(keyID), keyID}
	}
	return nil
}

// takeOver stores in a key that its client was told of the successor, if only a bitmap of the incident
// says so: at commit 433cc90, that was the only place for what a person had noted.
func (r *Register) takeOver(ctx context.Context, i *Incident, keyID string) error {
	if !i.CountsMade {
		return nil
	}
	k, err := r.store.KeyInPassing(ctx, keyID)
	if k == nil || err != nil {
		return nil //nolint:nilerr // countKey returns the error
	}
	m, _ := k.FindJob(i.UID)
	if s := progressOf(k, i.UID); s.Clients == 0 || s.Told > 0 {
		return nil
	}
	const places = 1 << 15 // in a page
	var page struct {
		Told []byte `json:"told"`
	}
	if _, err := r.parts.In(i.UID).Get(ctx, fmt.Sprintf("page-%d", m.Place/places), &page); err != nil {
		return err
	}
	if at := m.Place % places / 8; at < len(page.Told) && page.Told[at]&(1<<(m.Place%8)) != 0 {
		active, _ := k.Active()
		return r.Keeper.SetTold(ctx, keyID, i.UID, active.Number, "", time.Time{})
	}
	return nil
}
