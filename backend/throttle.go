// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

const (
	// pauseAfter is how many entries a request reads between two pauses, and pauseTime how long
	// one is. With 100,000 keys the pauses add up to 50 seconds.
	pauseAfter = 16
	pauseTime  = 8 * time.Millisecond
)

// throttle slows down a request that reads or writes very many entries. The request pauses only while
// there are other requests, to leave them most of the machine.
type throttle struct {
	// arrived counts the requests of the mount, and seen is its value at the last call of busy.
	arrived *atomic.Uint64
	seen    uint64
	sleep   func(ctx context.Context, d time.Duration)
}

func (b *Backend) newThrottle() *throttle {
	return &throttle{arrived: &b.arrived, seen: b.arrived.Load(), sleep: b.pause}
}

// busy reports whether another request has arrived since the last call.
func (t *throttle) busy() bool {
	before := t.seen
	t.seen = t.arrived.Load()
	return t.seen != before
}

// wait pauses if another request has arrived since the last call.
func (t *throttle) wait(ctx context.Context) {
	if t.busy() {
		t.sleep(ctx, pauseTime)
	}
}

// sleep waits for d, or until ctx ends. It uses the system's clock, because it is about the
// load of the machine and not about keys.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-clock.System().After(d):
	case <-ctx.Done():
	}
}
