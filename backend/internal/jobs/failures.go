// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"cmp"
	"context"
	"time"
)

// failure says how often a key failed in a row, and the minute to which it was put off, or 0.
type failure struct {
	times int
	until int64
}

// recordFailure counts the failure of a key, and returns for how long the key is to be put off.
// A pause of 0 means that it stays where it is indexed, and is tried again by the next tick. That
// is so for the first failure, unless maxRow keys have failed in a row: putting one off then
// shows whether storage still takes a write.
//
// A key that was tried early is never put off. There maxRow failures in a row end the run.
func (r *run) recordFailure(id string, err error, early bool) (pause time.Duration) {
	t := r.ticker
	r.mu.Lock()
	defer r.mu.Unlock()
	r.first = cmp.Or(r.first, err)
	r.done.Failed++
	r.failed = append(r.failed, id)
	if len(t.failures) >= maxRemembered {
		clear(t.failures)
	}
	n := t.failures[id].times + 1
	t.failures[id] = failure{times: n}
	r.row++
	t.logger.Warn("automatic changes of a key failed and are tried again", "key_id", id, "failures", n, "error", err)
	switch {
	case early && r.row >= maxRow && r.down == nil:
		r.down = err
	case !early && (n > 1 || r.row >= maxRow):
		r.row = 0
		pause = min(time.Minute<<min(n-1, 10), maxPause)
	}
	return pause
}

// postpone files a key again after a pause, and reports whether that has succeeded. If not,
// storage is down, and the run ends.
func (r *run) postpone(ctx context.Context, minute int64, id string, pause time.Duration) bool {
	t := r.ticker
	until, err := t.store.Postpone(ctx, id, minute, t.clock.Now().Add(pause))
	if err != nil {
		r.stop(err)
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.worked = true
	if f, ok := t.failures[id]; ok {
		t.failures[id] = failure{times: f.times, until: until}
	}
	return true
}

// wasPutOff reports whether a key that failed before was put off to a later minute than this
// one. It returns false if the key itself names this minute, because a later change of it has
// succeeded, or if the key cannot be read.
func (r *run) wasPutOff(ctx context.Context, id string, minute int64) bool {
	r.mu.Lock()
	until := r.ticker.failures[id].until
	r.mu.Unlock()
	if until <= minute {
		return false
	}
	k, err := r.ticker.store.Key(ctx, id)
	return err == nil && k != nil && k.DueMinute != minute
}
