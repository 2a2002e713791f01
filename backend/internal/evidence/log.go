// SPDX-License-Identifier: MPL-2.0

package evidence

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
)

const (
	// manyLines is from how many waiting lines on they are moved to pages before longestWait is
	// over. maxWaiting is how many lines of one key may wait.
	manyLines   = 500
	maxWaiting  = 64
	longestWait = time.Hour
	// shortestWait is how long lines wait at least: reports of the last uses may still come,
	// and a write of the key that has failed may still take effect.
	shortestWait = 2 * time.Minute
	// batch is how many keys are moved at a time.
	batch = 2000
	// parallel is how many keys are read, or entries removed, at a time.
	parallel = 8
)

// Log is the evidence of one mount. It is safe for concurrent use.
type Log struct {
	store  *store.Store
	uses   *usage.Store
	clock  clock.Clock
	logger hclog.Logger
	pages  pages

	// opening is held while what an earlier process has left is read.
	opening sync.Mutex
	mu      sync.Mutex
	// waiting has the lines that are on no page yet, by key. Until opened is set, it may miss
	// those of an earlier process.
	waiting map[string]*waiting
	opened  bool
}

// New returns the Log that keeps evidence in s. It touches no storage.
func New(s *store.Store, b *usage.Store, c clock.Clock, logger hclog.Logger) *Log {
	return &Log{store: s, uses: b, clock: c, logger: logger, waiting: map[string]*waiting{}, pages: newPages(s, logger, pageBytes)}
}

// KeepEnded stores lines for the versions that end by the commit of next in place of prev. The
// caller calls it before that commit, under the lock of the key. If it returns an error, the
// caller must not commit. If nothing ends, it touches no storage.
func (l *Log) KeepEnded(ctx context.Context, prev, next *keyring.Key) error {
	if prev == nil || !prev.Deleted.IsZero() {
		return nil
	}
	fresh := ends(prev, next)
	if len(fresh) == 0 && !takesBack(prev, next) {
		return nil
	}
	// A configuration that cannot be read does not keep a version from being ended.
	if conf, err := l.store.Config(ctx); err == nil && conf.EvidenceRetention == 0 {
		return nil
	}
	before, err := l.waitingOf(ctx, prev.ID)
	if err != nil {
		return err
	}
	if before != nil && len(before.Lines) >= maxWaiting {
		if err := l.makeRoom(ctx, before, prev); err != nil {
			return err
		}
		before = nil
	}
	after := before.with(prev, next, fresh)
	if after == before {
		return nil
	}
	if !next.Deleted.IsZero() {
		l.addUse(ctx, after.Lines) // the use of a deleted key is deleted, too
	}
	after.since = l.clock.Elapsed()
	if err := l.store.EndedVersions().Put(ctx, prev.ID, after); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting[prev.ID] = after
	return nil
}

// takesBack reports whether a version that had ended in prev is accepted again in next, or is
// missing there.
func takesBack(prev, next *keyring.Key) bool {
	return slices.ContainsFunc(prev.Versions, func(before keyring.Version) bool {
		after, kept := next.Version(before.Number)
		return before.State.Ended() && (!kept || !after.State.Ended())
	})
}

// waitingOf returns the lines of a key that wait, nil if there are none.
func (l *Log) waitingOf(ctx context.Context, keyID string) (*waiting, error) {
	l.mu.Lock()
	w, opened := l.waiting[keyID], l.opened
	l.mu.Unlock()
	if w != nil || opened {
		return w, nil
	}
	return l.load(ctx, keyID)
}

// load reads the lines of a key that an earlier process has left waiting. If they are damaged
// they are lost, because they must not keep a version from being ended.
func (l *Log) load(ctx context.Context, keyID string) (*waiting, error) {
	w := &waiting{}
	found, err := l.store.EndedVersions().Get(ctx, keyID, w)
	if errors.Is(err, store.ErrDamaged) {
		l.logger.Error("the stored evidence of ended versions cannot be read and is lost", "key_id", keyID, "error", err)
		return nil, nil
	}
	if err != nil || !found {
		return nil, err
	}
	w.since = l.clock.Elapsed() - longestWait
	return w, nil
}

// makeRoom moves the waiting lines of a key to pages. The caller holds the lock of the key,
// which is stored as k.
func (l *Log) makeRoom(ctx context.Context, w *waiting, k *keyring.Key) error {
	put, drop := w.compare(k)
	l.addUse(ctx, put)
	c := newChange()
	c.add(put, drop)
	return l.pages.apply(ctx, c)
}

// Open reads the lines that an earlier process has left waiting, unless that was done. It also
// notes since when evidence is complete, which depends on the plugins that were in charge of
// the mount before. So the list of these may be cut (fence.Tidy) only after Open has succeeded.
func (l *Log) Open(ctx context.Context) error {
	l.opening.Lock()
	defer l.opening.Unlock()
	l.mu.Lock()
	opened := l.opened
	l.mu.Unlock()
	if opened {
		return nil
	}
	if err := l.storeGap(ctx); err != nil {
		return err
	}
	ids, err := l.store.EndedVersions().List(ctx)
	if err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(parallel)
	for _, id := range ids {
		group.Go(func() error {
			w, err := l.load(ctx, id)
			if err != nil || w == nil {
				return err
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.waiting[id] == nil {
				l.waiting[id] = w
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.opened = true
	return nil
}

// storeGap notes that evidence is complete only from now on, if an older plugin that kept none
// was in charge before.
func (l *Log) storeGap(ctx context.Context) error {
	kept, err := l.store.AllKeptEvidence(ctx)
	if err != nil || kept && !l.store.EvidenceSince().IsZero() {
		return err
	}
	return l.store.MissesEvidence(ctx, l.store.Now())
}

// Tick moves waiting lines to pages when they are due, and removes lines that are older than
// the retention. It does not remove any until the wall clock has run evenly for an hour.
//
// It is called about once a minute. If nothing is due, only the first call after a start touches
// storage: it makes two lists, and reads an entry for each process that took charge and for each
// key with waiting lines. Another list follows when lines are first moved or may be removed.
func (l *Log) Tick(ctx context.Context) error {
	if err := l.Open(ctx); err != nil {
		return err
	}
	due := l.dueLines()
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(due)), batch) {
		some := make(map[string]*waiting, len(ids))
		for _, id := range ids {
			some[id] = due[id]
		}
		if err := l.file(ctx, some); err != nil {
			return err
		}
	}
	conf, err := l.store.Config(ctx)
	if err != nil || conf.EvidenceRetention > 0 && !l.store.Wall.Steady() {
		return err
	}
	return l.pages.expire(ctx, l.store.Now().Add(-conf.EvidenceRetention), min(24*time.Hour, conf.EvidenceRetention))
}

// dueLines returns the waiting lines that are to be moved to pages now, by key.
func (l *Log) dueLines() map[string]*waiting {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, lines, longest := l.clock.Elapsed(), 0, time.Duration(0)
	due := map[string]*waiting{}
	for id, w := range l.waiting {
		if age := now - w.since; age >= shortestWait {
			due[id] = w
			lines += len(w.Lines)
			longest = max(longest, age)
		}
	}
	if lines < manyLines && longest < longestWait {
		return nil
	}
	return due
}

// file moves the waiting lines of some keys to pages, and removes their entries.
func (l *Log) file(ctx context.Context, all map[string]*waiting) error {
	c, err := l.compare(ctx, all)
	if err != nil {
		return err
	}
	lines := slices.Collect(maps.Values(c.put))
	l.addUse(ctx, lines)
	c.add(lines, nil)
	if err := l.pages.apply(ctx, c); err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(parallel)
	for id, w := range all {
		group.Go(func() error { return l.remove(ctx, id, w) })
	}
	return group.Wait() //nolint:wrapcheck // they are those of the store
}

// compare compares the waiting lines of some keys with these keys as they are stored, and
// returns what changes on the pages.
func (l *Log) compare(ctx context.Context, all map[string]*waiting) (change, error) {
	c := newChange()
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(parallel)
	for id, w := range all {
		group.Go(func() error {
			defer l.store.LockKey(id)() // so that no commit is under way
			k, err := l.store.Key(ctx, id)
			if err != nil && !errors.Is(err, store.ErrDamaged) {
				return err
			}
			put, drop := w.compare(k)
			mu.Lock()
			defer mu.Unlock()
			c.add(put, drop)
			return nil
		})
	}
	return c, group.Wait() //nolint:wrapcheck // they are those of the store
}

// remove removes the entry with the waiting lines of a key. If lines were added to it
// meanwhile, it stays, and all of them are moved once more.
func (l *Log) remove(ctx context.Context, keyID string, w *waiting) error {
	defer l.store.LockKey(keyID)()
	l.mu.Lock()
	same := l.waiting[keyID] == w
	l.mu.Unlock()
	if !same {
		return nil
	}
	if err := l.store.EndedVersions().Delete(ctx, keyID); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, keyID)
	return nil
}

// addUse sets LastAccepted of those lines that do not have it. If the use cannot be read, it
// stays unknown.
func (l *Log) addUse(ctx context.Context, lines []Line) {
	of := map[string][]*Line{}
	var ids []string
	for i := range lines {
		line := &lines[i]
		if !line.LastAccepted.IsZero() {
			continue
		}
		if of[line.KeyID] == nil {
			ids = append(ids, line.KeyID)
		}
		of[line.KeyID] = append(of[line.KeyID], line)
	}
	l.uses.ReadEach(ctx, ids, l.clock.Now(), func(keyID string, use map[int]usage.Version, err error) {
		if err != nil {
			l.logger.Warn("the last use of ended versions cannot be read and is left out of their evidence", "key_id", keyID, "error", err)
		}
		for _, line := range of[keyID] {
			v := use[line.Version]
			line.LastAccepted = v.LastAccepted()
		}
	})
}
