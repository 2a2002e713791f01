// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// savedGeneration is the generation of records from a cache file. The feed reaches it only by going on
// from the position in the file, and never by counting resets.
const savedGeneration = 1 << 31

// load reads the file, and goes on with what it has.
func (c *cacheFile) load() {
	content, err := c.disk.read()
	var saved *cached
	if err == nil && len(content) > 0 {
		saved, err = parseCache(content, c.vault)
	}
	if err != nil {
		c.v.log.Warn("the cache file counts as none", slog.Any("error", err))
	}
	if saved == nil {
		return
	}
	f := c.v.savedState(&saved.last, c.v.machine())
	if f == nil {
		c.v.log.Info("the cache file is too old, or the clock went back: it counts as none")
		c.former, c.reported = saved.last.Boot, saved.reported
		return
	}
	c.v.restore(f, saved.records)
	resumed := c.disk.resume(saved.whole) == nil
	c.length = saved.whole // with no limit: it is written anew soon, or it could grow from start to start
	c.v.log.Info("the cache file is read", slog.Int("keys", len(saved.records)), slog.Duration("usable_for", time.Duration(f.good-c.v.now())))

	c.v.records.Lock()
	defer c.v.records.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runID, c.former, c.reported = cmp.Or(c.runID, saved.last.Boot), saved.last.Boot, saved.reported
	if resumed && c.v.feed.Load().generation == 0 { // else Vault has answered meanwhile
		c.open, c.written = true, &saved.last.feedPosition
		c.announceTakeover()
	}
}

// savedState returns the state of the feed that a cache file has, or nil if that is too old or from the
// future.
func (v *Verifier) savedState(last *feedLine, at moment) *feedState {
	elapsed := at.since(last.Written)
	asked := min(last.Sent, last.MaxStale-last.Left) // how long before that Vault was asked: both are at least as long
	left := min(last.Left, v.config.MaxStale-asked) - elapsed
	if elapsed < 0 || left <= 0 || last.Left > last.MaxStale || last.Sent < last.Received || last.Received < 0 || last.Vault.Before(firstNano) || last.Vault.After(lastNano) {
		return nil
	}
	now := v.now()
	return &feedState{
		vaultClock: vaultClock{read: last.Vault.UnixNano(), sent: now - mono(elapsed+last.Sent), received: now - mono(elapsed+last.Received)},
		generation: savedGeneration, epoch: last.Epoch, seq: last.Seq, good: now + mono(left),
	}
}

// restore caches records from a file, which are current at f. If Vault has not answered yet, they are not
// accepted before f is the state of the feed. Otherwise those that may have changed since are looked up again.
func (v *Verifier) restore(f *feedState, records []*record.Record) {
	v.records.Lock()
	if v.feed.Load().generation == 0 {
		v.changes.reset(f.seq, v.now())
		v.saved.Store(f)
	}
	v.records.Unlock()
	for some := range slices.Chunk(records, batchItems) { // requests wait for the lock
		v.records.Lock()
		now := v.current()
		generation, seq := now.generation, f.seq
		if now.epoch != f.epoch {
			generation, seq = f.generation, 0
		}
		for _, r := range some {
			v.keep(now, idOf(r), r, generation, seq, max(0, f.sent))
		}
		v.records.Unlock()
	}
	if v.feed.Load().generation > 0 {
		loop.Wake(v.resets)
	}
}

// current returns the state of the feed, or that in the cache file if there is none yet.
func (v *Verifier) current() *feedState {
	f := v.feed.Load()
	if saved := v.saved.Load(); f.generation == 0 && saved != nil {
		return saved
	}
	return f
}

// goOnWithout is called when Vault has not answered in the state f. If that is from the cache file, its
// keys are accepted from now on.
func (v *Verifier) goOnWithout(f *feedState) {
	v.records.Lock()
	defer v.records.Unlock()
	switch now := v.feed.Load(); {
	case v.life.Err() != nil:
	case now.generation == 0:
		v.feed.Store(f)
		v.log.Warn("vault cannot be reached: keys from the cache file are accepted", slog.Duration("for", time.Duration(f.good-v.now())))
	case !now.lost:
		alone := *now
		alone.lost = true
		v.feed.Store(&alone)
	}
	v.file.enqueue(change{feed: f}) // so that the file shows when the clock goes back
}
