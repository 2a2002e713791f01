// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

const (
	// saveTime bounds how long a request waits for the storage of pages and the journal.
	saveTime = 2 * time.Second
	// pauseTime is for how long after a failure storage is not asked again, so that requests in
	// between do not wait.
	pauseTime = 5 * time.Second
)

// errPaused is returned within pauseTime of a failure, without asking storage.
var errPaused = errors.New("storage failed to take first uses a moment ago")

// FirstUse is the first accepted use of a version from a source, as far as the process knows.
type FirstUse struct {
	KeyID   string
	Version int
	// Source is the name under which the source is counted: its own or Other.
	Source string
	At     time.Time
}

// sourceRef identifies a source of a version of a key.
type sourceRef struct {
	keyID   string
	version int
	source  string
}

func (f *FirstUse) ref() sourceRef { return sourceRef{f.KeyID, f.Version, f.Source} }

// firstUses stores from which sources each version is used, before the use is answered. What a
// page has needs no write; index knows that. The rest goes to the journal, entries in storage with
// many first uses each, and stays there until a flush has brought it to its page. There is one
// write at a time. It stores all first uses that came during the one before it.
type firstUses struct {
	journal store.Folder
	index   *index
	tracker *Tracker
	clock   clock.Clock
	logger  hclog.Logger
	// flushSoon and keepUnrecorded are FlushSoon and KeepUnrecorded of Options.
	flushSoon      func()
	keepUnrecorded bool

	// pause spares storage after it has failed.
	pause pause
	// lastRecovery is when Recover last began, by the clock's Elapsed, plus 1; 0 if it never
	// did. recovering makes all requests that need the journal entries wait for one Recover.
	lastRecovery atomic.Int64
	recovering   singleflight.Group
	// writing is held while a journal entry is written. It guards openEntry, to which the next write
	// adds.
	writing   *semaphore.Weighted
	openEntry *journalEntry

	mu sync.Mutex
	// next has the uses that the next write stores, nil if there are none.
	next *batch
	// entriesByName has the journal entries in storage that this process knows. last is the number in the
	// name of the newest one that it made.
	entriesByName map[string]*journalEntry
	last          uint64
	// uses has the first uses that are in the journal, by key, and count is how many they are.
	uses  map[string][]journaledUse
	count int
	// unrecorded has the versions in uses whose first use may be missing in the history of
	// their key.
	unrecorded map[VersionRef]struct{}
	// deletedKeys has the keys that were deleted last. Their uses are not journaled any more.
	deletedKeys *lru.Cache[string, struct{}]
	// journalRead is set once the journal entries of earlier processes were read. damaged has the names of
	// those that could not be decoded: which uses are in them is unknown.
	journalRead bool
	damaged     []string
}

func newFirstUses(t *Tracker, x *index, journal store.Folder, c clock.Clock, logger hclog.Logger, o *Options) *firstUses {
	deleted := lrucache.New[string, struct{}](maxDeletedKeys)
	return &firstUses{
		journal: journal, index: x, tracker: t, clock: c, logger: logger, flushSoon: o.FlushSoon, keepUnrecorded: o.KeepUnrecorded, writing: semaphore.NewWeighted(1),
		entriesByName: map[string]*journalEntry{}, uses: map[string][]journaledUse{}, unrecorded: map[VersionRef]struct{}{}, deletedKeys: deleted,
		// Journal entries of earlier processes are not known yet. A random start keeps new names apart from theirs.
		last: t.hash("notes"),
	}
}

// SaveFirstUses returns once storage has these first uses. From then on a crash can lose how
// often the versions were used, but not that they were, and from where. Uses that storage does not
// have yet are written to a journal entry, from which Flush brings them to their page. Others cost no write.
//
// It waits for saveTime at most, and not at all within pauseTime of a failure. After an error the
// uses stay counted in memory, and the next use or flush stores them.
func (u *firstUses) SaveFirstUses(ctx context.Context, uses ...*FirstUse) error {
	fresh := u.unsaved(uses)
	if len(fresh) == 0 {
		return nil
	}
	turn, ok := u.pause.begin(u.clock.Elapsed())
	if !ok {
		return errPaused
	}
	err := u.save(ctx, fresh)
	if firstFailure := u.pause.end(turn, err, u.clock.Elapsed()); firstFailure {
		u.logger.Warn("the first use of a key from a source could not be stored; it is counted in memory, and storing it is tried again",
			"key_id", fresh[0].KeyID, "error", err, "tried_again_after", pauseTime)
	}
	return err
}

// RetryFirstUses is SaveFirstUses without the pause after a failure, for callers that
// report the error and will retry.
func (u *firstUses) RetryFirstUses(ctx context.Context, uses ...*FirstUse) error {
	return u.save(ctx, u.unsaved(uses))
}

// unsaved returns those uses that storage may not have, as far as memory knows. It marks the
// others as saved, so that Tracker.Add does not return them again.
func (u *firstUses) unsaved(uses []*FirstUse) []*FirstUse {
	var unsaved []*FirstUse
	for _, f := range uses {
		u.mu.Lock()
		journaled := u.journaled(f)
		u.mu.Unlock()
		if journaled || u.index.covers(f) {
			u.tracker.markSaved(f)
		} else {
			unsaved = append(unsaved, f)
		}
	}
	return unsaved
}

// save stores those uses that no page has, and returns once that is done or saveTime is over.
// It reads the pages whose sources are not in memory, and hands the rest to the next write.
func (u *firstUses) save(ctx context.Context, uses []*FirstUse) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTime)
	defer cancel()
	fresh := map[sourceRef]*FirstUse{}
	var failed error
	for _, f := range uses {
		switch covered, err := u.index.loadCovers(ctx, f); {
		case errors.Is(err, page.ErrDamaged), covered: // no version on a damaged page counts as drained
			u.tracker.markSaved(f)
		case ctx.Err() != nil:
			return errors.Join(failed, err, ctx.Err()) // err may be nil
		case err != nil && (u.index.directory() == nil || errors.Is(err, context.DeadlineExceeded)):
			failed = err
		default: // also if this page alone cannot be read
			fresh[f.ref()] = f
		}
	}
	if len(fresh) == 0 {
		return failed
	}
	u.mu.Lock()
	next := u.next
	if next == nil {
		next = &batch{uses: map[sourceRef]*FirstUse{}, done: make(chan struct{})}
		u.next = next
		go u.write(context.WithoutCancel(ctx), next)
	}
	maps.Copy(next.uses, fresh)
	u.mu.Unlock()
	select {
	case <-next.done:
		return errors.Join(failed, next.err)
	case <-ctx.Done():
		return errors.Join(failed, ctx.Err())
	}
}

// batch has the first uses that are stored together.
type batch struct {
	uses map[sourceRef]*FirstUse
	// err is the result. It may be read once done is closed.
	err  error
	done chan struct{}
}

// write stores a batch as soon as the write before it is over. It may wait saveTime for that,
// and as long for each of its own writes, whoever of its callers gives up. While too many uses
// wait for a flush, it asks for one and stores nothing.
func (u *firstUses) write(ctx context.Context, b *batch) {
	defer close(b.done)
	defer panics.Recover(&b.err)
	inTime, cancel := context.WithTimeout(ctx, saveTime)
	b.err = u.writing.Acquire(inTime, 1)
	cancel()
	u.mu.Lock()
	u.next = nil
	// What the write before this one has stored is left out.
	maps.DeleteFunc(b.uses, func(_ sourceRef, f *FirstUse) bool { return u.journaled(f) })
	full := u.count >= maxJournaled
	u.mu.Unlock()
	if b.err != nil {
		return
	}
	defer u.writing.Release(1)
	if full && len(b.uses) > 0 {
		u.flushSoon()
		b.err = errFull
		return
	}
	for part := range slices.Chunk(slices.Collect(maps.Values(b.uses)), maxEntryUses-entryUses) {
		if b.err = u.put(ctx, part); b.err != nil {
			return
		}
		for _, f := range part {
			u.tracker.markSaved(f)
		}
	}
}
