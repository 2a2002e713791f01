// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

// Options are what a Store works with. All of them are optional.
type Options struct {
	// Reports are those of verifiers elsewhere, which check keys without asking Vault. By
	// default there are none.
	Reports *verifiers.Reports
	// Search looks for unusual use in what is about to be stored.
	Search Search
	// FlushSoon asks for a flush, because many first uses wait for one. It must not block.
	FlushSoon func()
	// KeepUnrecorded keeps the first uses of a version in the journal until MarkRecorded was called
	// for it, even if its page has them. So Unrecorded knows of them after a crash.
	KeepUnrecorded bool
	// OverlapOf returns until when a previous version of a key is accepted beside the current
	// one, zero if none is. The client networks of the key are kept until then. known is false if
	// memory does not have the key: it must not touch storage.
	OverlapOf func(keyID string) (until time.Time, known bool)
	// Deleted reports whether a key was deleted. It is called for keys that only a journal entry knows,
	// because a crash may have left that journal entry.
	Deleted func(ctx context.Context, keyID string) bool
}

// Store keeps the use of keys in storage: what a Tracker counts in pages, and first uses in
// the journal until a page has them. It is safe for concurrent use.
type Store struct {
	Options
	*firstUses
	tracker *Tracker
	pages   store.Folder
	clock   clock.Clock

	// flushing is held during a flush; it guards last. paging is held while one page is worked
	// on; it guards retention, counting, checks and trimmed.
	flushing sync.Mutex
	paging   *semaphore.Weighted
	index    *index
	// retention is for how long the uses of each hour are kept.
	retention time.Duration
	mu        sync.Mutex
	// forgotten has the ids of deleted keys that the next flush removes from their pages. mu
	// guards it.
	forgotten map[string]struct{}
	// last is the page that was flushed last. The next flush begins with the one after it.
	last string

	// counting knows since when all uses are counted.
	counting counting
	// checks has a check for each page that was used in the last day, by its name.
	checks map[string]*hourlyCheck
	// trimmed has, by page, the first hour that was kept when all keys of the page were last
	// trimmed.
	trimmed map[string]int64
}

// NewStore returns the Store of t. It keeps pages in one folder, and the journal in the other under
// names of digits. Each of options may change its Options.
func NewStore(t *Tracker, pages, journal store.Folder, c clock.Clock, logger hclog.Logger, options ...func(*Options)) *Store {
	o := Options{Reports: verifiers.NewReports(nil, time.Time{}), FlushSoon: func() {}, OverlapOf: func(string) (time.Time, bool) { return time.Time{}, false }}
	for _, change := range options {
		change(&o)
	}
	known := newIndex(t.seed, pages)
	return &Store{
		Options: o, firstUses: newFirstUses(t, known, journal, c, logger, &o),
		tracker: t, pages: pages, clock: c, index: known, paging: known.paging,
		retention: retention, forgotten: map[string]struct{}{}, trimmed: map[string]int64{},
		counting: counting{since: t.start, wall: c.Now(), elapsed: c.Elapsed()}, checks: map[string]*hourlyCheck{},
	}
}

// Reopen forgets which pages there are and what they have, and has the journal entries read again,
// because another node has written to storage.
func (s *Store) Reopen() {
	_ = s.paging.Acquire(context.Background(), 1) // it cannot fail, because this context never ends
	defer s.paging.Release(1)
	s.index.setDirectory(nil)
	s.index.sources.purge()
	s.firstUses.rereadJournal()
}

// Forget drops what is known of a deleted key. The next flush removes it from its page.
func (s *Store) Forget(keyID string) {
	s.tracker.Forget(keyID)
	s.firstUses.forgetKey(keyID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.forgotten) < maxKeys {
		s.forgotten[keyID] = struct{}{}
	}
}
