// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

// ErrReadOnly is returned by Open if the mount was never set up and this node cannot write.
var ErrReadOnly = errors.New("the mount has not been initialized yet and this node cannot write")

// ErrDamaged is returned for an entry that was read but cannot be understood: it is not
// JSON, or was written by a newer plugin. Trying again does not help.
var ErrDamaged = errors.New("the stored entry is not readable")

// Options are the optional settings of a Store.
type Options struct {
	// Reindex, unless it is nil, receives the ids of loaded keys whose place in the due
	// index has to be checked; see Store.Reindex.
	Reindex *worker.Queue[string]
	// Former, unless it is nil, is the store of this mount that the new one replaces. The
	// new store takes over its locks, its caches, which are emptied, and its feed, which
	// begins a new epoch.
	Former *Store
}

// Store reads and writes the entries of one mount. It is safe for concurrent
// use; transitions of one key must hold its lock.
type Store struct {
	// Reindex receives the ids of loaded keys whose entry in the due index is gone, or is
	// for a day so far ahead that it has to be compared with what is due. Nil drops them.
	Reindex *worker.Queue[string]

	// Wall says whether the wall clock can be trusted. Ticks check it.
	Wall *clock.Wall

	*shared
	entries
	clock clock.Clock
	// cutoff is the time that Cutoff returned last.
	cutoff atomic.Pointer[time.Time]

	mountMu sync.RWMutex
	mount   mountState
	// mountWrites is held while mount is changed, and taken before mountMu.
	mountWrites sync.Mutex
	// box, indexKey and marks are never replaced, so they are read without a lock.
	box      *box
	indexKey []byte
	marks    *marks

	configMu sync.Mutex
	config   *Config
	// configUncertainUntil is until when a failed write of the configuration may still take effect.
	configUncertainUntil time.Duration
	// keepsNetworks is that of the configuration, for callers that must not wait for it.
	keepsNetworks atomic.Bool

	due *dueIndex
}

// Open reads what a mount needs before its first request: the mount's own
// entry, which it makes if there is none, and the list of hours in which
// something is due. Its cost does not depend on the number of keys. If it fails,
// the former store is as it was.
func Open(ctx context.Context, storage logical.Storage, c clock.Clock, rand io.Reader, writable bool, options ...func(*Options)) (*Store, error) {
	var o Options
	for _, change := range options {
		change(&o)
	}
	common, err := sharedWith(o.Former, c, rand)
	if err != nil {
		return nil, err
	}
	all := entries{storage}
	mount, isNew, err := openMount(ctx, all, stampedTime(c.Now()), rand, writable)
	if err != nil {
		return nil, err
	}
	b, err := newBox(mount.DataKey, rand)
	if err != nil {
		return nil, err
	}
	due, err := openDueIndex(ctx, storage, common.keys.recheck)
	if err != nil {
		return nil, err
	}
	s := &Store{
		Reindex: o.Reindex, Wall: clock.NewWall(c), shared: common, entries: all, clock: c, due: due,
		mount: mount, box: b, indexKey: mount.IndexKey, marks: newMarks(&mount, isNew, c.Elapsed()),
	}
	if o.Former != nil {
		// Only now, because nothing can fail any more, and because invalidations that came
		// while the mount was opened have reached no store. The feed comes last: a verifier
		// with a position of the new epoch must not get answers from the old caches.
		s.Forget()
		s.feed.Restart()
	}
	return s, nil
}

// Invalidate must be called when another node has written the storage entry path. It drops
// what is cached of the entry, and publishes it in the feed if it is a key or a role.
func (s *Store) Invalidate(path string) {
	switch kind, rest := splitPath(path); kind {
	case keyPrefix:
		s.keys.remove(rest)
	case namePrefix:
		s.names.remove(rest)
	case rolePrefix:
		s.roles.remove(rest)
	case importedPrefix:
		s.imported.purge()
	case "mount/":
		s.mountMu.Lock()
		s.mount.stale = true
		s.mount.changes++
		s.mountMu.Unlock()
	default:
		if path == configPath {
			s.configMu.Lock()
			s.config = nil
			s.configMu.Unlock()
		}
	}
}

// stampedTime returns t as it is stored and shown: in UTC and whole milliseconds.
func stampedTime(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

// Now returns the time to record for a transition. It is later than the last Cutoff, unless
// the clock was set back.
func (s *Store) Now() time.Time {
	now := stampedTime(s.clock.Now())
	if cutoff := s.cutoff.Load(); cutoff != nil && !now.After(*cutoff) && cutoff.Sub(now) < time.Second {
		return cutoff.Add(time.Millisecond) // else the clock was set back
	}
	return now
}

// CorrectedNow returns the time to record for what nobody has asked for: what is due by itself, and
// notes such as the first use of a version. It is the result of Now, but if the wall clock has
// jumped ahead since the last tick, it is the time that the clock should show: when it is set back,
// a key is still judged by the latest time that was recorded.
func (s *Store) CorrectedNow() time.Time { return stampedTime(s.Wall.Bound(s.Now())) }

// Cutoff returns the present time. Now returns only later times after that, so that the result
// separates what was made before from what is made later.
func (s *Store) Cutoff() time.Time {
	now := s.Now()
	s.cutoff.Store(&now)
	return now
}
