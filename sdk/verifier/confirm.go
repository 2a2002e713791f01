// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"cmp"
	"context"
	"math"
	"slices"
)

// confirm looks up all cached keys that are not accepted any more since a reset of the feed, or since Vault
// was away for long, until ctx ends. Otherwise they would not be accepted if Vault could not be reached soon
// after that. Those that were used last come first, batch by batch, so that a new leader is not flooded.
func (v *Verifier) confirm(ctx context.Context) {
	for {
		select {
		case <-v.resets:
		case <-ctx.Done():
			return
		}
		for left := math.MaxInt; ctx.Err() == nil && len(v.resets) == 0; {
			generation := v.feed.Load().generation
			ids := v.unusable()
			v.unconfirmed.Store(int64(len(ids)))
			if len(ids) == 0 || len(ids) >= left { // the engine cannot look up the rest
				v.confirmed.Store(generation)
				break
			}
			left = len(ids)
			for batch := range slices.Chunk(ids, batchItems) {
				for !v.confirmBatch(batch) && ctx.Err() == nil && len(v.resets) == 0 {
					v.pause(ctx, retryAfter)
				}
				if ctx.Err() != nil || len(v.resets) > 0 {
					break
				}
				v.unconfirmed.Add(-int64(len(batch)))
			}
		}
		// If two nodes answer in turn, each lookup can cause another reset.
		v.pause(ctx, retryAfter)
	}
}

// unusable returns the cached keys that are not accepted without a lookup, those that were used last first.
func (v *Verifier) unusable() []keyID {
	type used struct {
		id   keyID
		last tick
	}
	var all []used
	f := v.feed.Load()
	for e := range v.cache.entries() {
		if !e.usable(f) {
			all = append(all, used{e.id, v.shortcuts.lastUse(e)})
		}
	}
	slices.SortFunc(all, func(a, b used) int { return cmp.Compare(b.last, a.last) })
	ids := make([]keyID, len(all))
	for i := range all {
		ids[i] = all[i].id
	}
	return ids
}

// confirmBatch looks up those of some cached keys that were not looked up meanwhile. It reports whether the
// engine has answered.
func (v *Verifier) confirmBatch(ids []keyID) bool {
	f := v.feed.Load()
	var batch []*pendingLookup
	for _, id := range ids {
		if e := v.cache.peek(id); e != nil && !e.usable(f) {
			batch = append(batch, &pendingLookup{subject: subject{id: id}, done: make(chan struct{})})
		}
	}
	v.lookUp(batch)
	return !slices.ContainsFunc(batch, func(f *pendingLookup) bool { return f.err != nil })
}
