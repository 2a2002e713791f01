// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// fillPage is how many keys a first fill asks for at a time.
const fillPage = 1000

// fill loads keys page by page, until all are cached or the cache is full. A page that
// fails is tried again, after a pause that grows by a second each time.
func (v *Verifier) fill(ctx context.Context) {
	select {
	case <-v.synced:
	case <-ctx.Done():
		return
	}
	after, keys := "", 0
	for failures := 0; ctx.Err() == nil; {
		next, n, err := v.fillFrom(ctx, after)
		if err != nil {
			failures++
			v.log.Warn("the first fill of the cache is held up", slog.Any("error", redacted(err)))
			v.pause(ctx, min(time.Duration(failures)*retryAfter, time.Minute))
			continue
		}
		failures = 0
		keys += n
		if next == "" || keys >= v.config.CacheSize {
			return
		}
		after = next
	}
}

var errSamePage = errors.New("the engine answers the same page again")

func (v *Verifier) fillFrom(ctx context.Context, after string) (next string, keys int, err error) {
	ctx, cancel := context.WithTimeout(ctx, fillPatience)
	defer cancel()
	sent := v.now()
	answer, err := v.engine.Lookup(ctx, LookupRequest{After: after, Limit: fillPage})
	if err != nil {
		return "", 0, err
	}
	if answer.Next != "" && answer.Next == after {
		return "", 0, errSamePage
	}
	if _, err := v.takeIn(&answer, sent); err != nil {
		return "", 0, err
	}
	return answer.Next, len(answer.Records), nil
}

const (
	// floodFillEvery is the least time between two fills because of a flood.
	floodFillEvery = 10 * time.Minute
	// floodFillPause is the pause between two pages of such a fill, which leaves Vault
	// time for other requests.
	floodFillPause = 100 * time.Millisecond
)

// fillInFlood begins to load keys page by page in the background. It is called when
// more unknown keys come than UnknownRate allows: cached keys need no lookup that they
// could hold up. It stops at the first failure, such as a policy that does not allow
// the parameter limit.
func (v *Verifier) fillInFlood() {
	now, last := v.now(), v.filled.Load()
	if v.config.FirstFill || now-mono(last) < mono(floodFillEvery) || !v.filled.CompareAndSwap(last, int64(now)) {
		return
	}
	v.unknown.mu.Lock()
	defer v.unknown.mu.Unlock()
	if v.unknown.stopping {
		return // Close has begun to wait for the background, and nothing more may start there
	}
	v.background.Go(func() {
		after, keys := "", 0
		for v.life.Err() == nil {
			next, n, err := v.fillFrom(v.life, after)
			if err != nil {
				v.log.Debug("the cache could not be filled while many unknown keys are presented", slog.Any("error", redacted(err)))
				return
			}
			if keys += n; next == "" || keys >= v.config.CacheSize {
				return
			}
			after = next
			v.pause(v.life, floodFillPause)
		}
	})
}

// fillPatience is how long one page may take. No request waits for it.
const fillPatience = 30 * time.Second
