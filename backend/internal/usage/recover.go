// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

// Recover reads the journal entries that a crash, or another node, has left behind. Until that is done,
// no version counts as drained. Once all are read, it touches no storage. It logs what fails,
// and the next call tries that again.
func (u *firstUses) Recover(ctx context.Context) {
	u.lastRecovery.Store(int64(u.clock.Elapsed()) + 1)
	if err := u.readJournal(ctx); err != nil {
		u.logger.Warn("the notes of first uses could not be read; this is tried again, and until it succeeds no version counts as drained", "error", err)
	}
}

// readJournal reads the journal entries that this process does not know. If that was done before, and none
// was damaged, it does nothing.
func (u *firstUses) readJournal(ctx context.Context) error {
	u.mu.Lock()
	done, former := u.journalRead && len(u.damaged) == 0, u.damaged
	u.mu.Unlock()
	if done {
		return nil
	}
	names, err := u.journal.List(ctx)
	if err != nil {
		return err
	}
	var damaged []string
	for _, name := range names {
		switch err := u.readEntry(ctx, name); {
		case errors.Is(err, page.ErrDamaged):
			damaged = append(damaged, name)
			if !slices.Contains(former, name) {
				u.logger.Error("a note of first uses cannot be read: until it is restored or deleted, no version counts as drained",
					"path", u.journal.Path(name), "error", err)
			}
		case err != nil:
			return err
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.journalRead, u.damaged = true, damaged
	return nil
}

// readEntry reads a journal entry, unless this process knows it.
func (u *firstUses) readEntry(ctx context.Context, name string) error {
	u.mu.Lock()
	_, own := u.entriesByName[name]
	u.mu.Unlock()
	if own {
		return nil
	}
	data, err := u.journal.GetRaw(ctx, name)
	if err != nil || data == nil {
		return err // nil if the journal entry was deleted since it was listed
	}
	uses, err := decodeJournalEntry(data)
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.entriesByName[name] = &journalEntry{name: name, closed: true}
	u.addJournaled(u.entriesByName[name], uses)
	return nil
}

// rereadJournal makes the next Recover read the journal entries that another node may have left.
func (u *firstUses) rereadJournal() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.journalRead = false
}

// whyUnread returns why the uses in some journal entries are not known, or "" if all are. If the journal entries
// were not read since the start, it has Recover read them now: that takes saveTime at most, and
// is tried at most once in pauseTime.
func (u *firstUses) whyUnread(ctx context.Context) (why string) {
	u.mu.Lock()
	known := u.journalRead
	u.mu.Unlock()
	if last := u.lastRecovery.Load(); !known && (last == 0 || u.clock.Elapsed()-time.Duration(last) >= pauseTime) {
		_ = doShared(ctx, &u.recovering, "", func(ctx context.Context) error {
			u.Recover(ctx)
			return nil
		})
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case !u.journalRead:
		return "which sources used it before the start is not known yet: their notes are still to be read"
	case len(u.damaged) > 0:
		return "a stored note of first uses could not be read"
	default:
		return ""
	}
}
