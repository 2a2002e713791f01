// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
)

const (
	// entryUses is from how many first uses on a journal entry takes no more. A single write can bring it
	// to maxEntryUses at most, which is about 240 KB.
	entryUses    = 64
	maxEntryUses = 1024
	// maxJournaled bounds the first uses that are in the journal, about 200 bytes of memory each. Each
	// time that wakeJournaled more have come, a flush is asked for.
	maxJournaled  = 100_000
	wakeJournaled = 25_000
	// maxDeletedKeys is how many deleted keys are remembered, so that a use which was under way
	// does not bring them back.
	maxDeletedKeys = 16_384
	// journalSchema is the major version of the stored form of journal entries.
	journalSchema = 1
	// maxDeletedEntries is how many journal entries one flush deletes at most.
	maxDeletedEntries = 2048
)

// errFull is returned while too many first uses wait for a flush.
var errFull = fmt.Errorf("%d first uses wait to be stored with the counts", maxJournaled)

// journalEntry is an entry in storage with first uses.
type journalEntry struct {
	name string
	// stored has the uses in it, as long as more can be added. A closed entry takes no more.
	stored []FirstUse
	closed bool
	// pending is how many of its uses still need the journal entry. Once it is 0, a closed entry can be
	// deleted.
	pending int
}

// journaledUse is a first use of a key, with the journal entry that has it.
type journaledUse struct {
	version int
	source  string
	at      time.Time
	entry   *journalEntry
}

// VersionRef identifies a version of a key.
type VersionRef struct {
	KeyID   string
	Version int
}

// journaled reports whether a first use needs no further journal entry: it is in one, or its key was
// deleted. The caller holds mu.
func (u *firstUses) journaled(f *FirstUse) bool {
	return u.deletedKeys.Contains(f.KeyID) ||
		slices.ContainsFunc(u.uses[f.KeyID], func(one journaledUse) bool { return one.version == f.Version && one.source == f.Source })
}

func hasVersion(uses []journaledUse, number int) bool {
	return slices.ContainsFunc(uses, func(one journaledUse) bool { return one.version == number })
}

// put adds uses to the open journal entry with one write, and opens one if there is none. The caller
// holds writing.
func (u *firstUses) put(ctx context.Context, uses []*FirstUse) error {
	u.mu.Lock()
	if u.openEntry == nil {
		u.last++
		u.openEntry = &journalEntry{name: fmt.Sprintf("%020d", u.last)}
		u.entriesByName[u.openEntry.name] = u.openEntry
	}
	u.mu.Unlock()
	to := u.openEntry
	stored := slices.Clip(to.stored)
	for _, f := range uses {
		stored = append(stored, *f)
	}
	data, err := encodeJournalEntry(stored)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, saveTime)
		defer cancel()
		err = u.journal.PutRaw(ctx, to.name, data)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if err != nil {
		u.closeEntry() // the write may still arrive, and would undo later ones to this journal entry
		if to.pending == 0 && len(u.entriesByName) > maxDeletedEntries {
			delete(u.entriesByName, to.name) // if it arrives all the same, the next start reads it
		}
		return err
	}
	before := u.count
	u.addJournaled(to, stored[len(to.stored):])
	if to.stored = stored; len(stored) >= entryUses {
		u.closeEntry()
	}
	if u.count/wakeJournaled > before/wakeJournaled {
		u.flushSoon()
	}
	return nil
}

// storedJournalEntry is the stored form of a journal entry.
type storedJournalEntry struct {
	Schema int         `json:"schema"`
	Uses   []storedUse `json:"uses"`
}

type storedUse struct {
	KeyID   string `json:"k"`
	Version int    `json:"v"`
	Source  string `json:"s"`
	At      int64  `json:"l"`
}

func encodeJournalEntry(uses []FirstUse) ([]byte, error) {
	stored := storedJournalEntry{Schema: journalSchema, Uses: make([]storedUse, 0, len(uses))}
	for _, f := range uses {
		stored.Uses = append(stored.Uses, storedUse{f.KeyID, f.Version, f.Source, f.At.UnixMilli()})
	}
	data, err := json.Marshal(stored)
	if err != nil {
		return nil, fmt.Errorf("encode a note of first uses: %w", err)
	}
	return data, nil
}

func decodeJournalEntry(data []byte) ([]FirstUse, error) {
	var stored storedJournalEntry
	if err := jsonkeep.CheckSchema(data, journalSchema); err != nil {
		return nil, fmt.Errorf("%w: %w", page.ErrDamaged, err)
	}
	if err := json.Unmarshal(data, &stored); err != nil {
		return nil, page.ErrDamaged
	}
	uses := make([]FirstUse, 0, len(stored.Uses))
	for _, u := range stored.Uses {
		uses = append(uses, FirstUse{u.KeyID, u.Version, u.Source, time.UnixMilli(u.At).UTC()})
	}
	return uses, nil
}

// closeEntry closes the open journal entry, if there is one. The next use begins a new one. The caller
// holds writing and mu.
func (u *firstUses) closeEntry() {
	if u.openEntry != nil {
		u.openEntry.closed, u.openEntry.stored = true, nil
		u.openEntry = nil
	}
}

// addJournaled keeps in memory that a journal entry has these uses. It leaves out those that need none.
// The caller holds mu.
func (u *firstUses) addJournaled(in *journalEntry, uses []FirstUse) {
	for _, f := range uses {
		if u.journaled(&f) {
			continue
		}
		if !hasVersion(u.uses[f.KeyID], f.Version) {
			u.unrecorded[VersionRef{f.KeyID, f.Version}] = struct{}{}
		}
		u.uses[f.KeyID] = append(u.uses[f.KeyID], journaledUse{version: f.Version, source: f.Source, at: f.At, entry: in})
		u.count++
		in.pending++
	}
}

// closeAndListKeys closes the open journal entry and returns the keys with uses in the journal. The flush that
// calls it brings these uses to their pages.
func (u *firstUses) closeAndListKeys(ctx context.Context) ([]string, error) {
	if err := u.writing.Acquire(ctx, 1); err != nil { // a write under way adds to the open journal entry
		return nil, err
	}
	defer u.writing.Release(1)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closeEntry()
	return slices.Collect(maps.Keys(u.uses)), nil
}

// journaledUses returns the first uses of a key that are in the journal. With closedOnly it leaves out
// those in the open journal entry, which came after the flush began.
func (u *firstUses) journaledUses(keyID string, closedOnly bool) []FirstUse {
	u.mu.Lock()
	defer u.mu.Unlock()
	var uses []FirstUse
	for _, one := range u.uses[keyID] {
		if one.entry.closed || !closedOnly {
			uses = append(uses, FirstUse{keyID, one.version, one.source, one.at})
		}
	}
	return uses
}

// dropStored drops the journaled uses of a key that its page has. With keepUnrecorded it keeps
// those of versions in unrecorded, unless over half of maxJournaled are in use.
func (u *firstUses) dropStored(keyID string, stored *page.Key) {
	u.mu.Lock()
	defer u.mu.Unlock()
	keep := u.keepUnrecorded && u.count <= maxJournaled/2
	u.drop(keyID, func(one journaledUse) bool {
		_, unrecorded := u.unrecorded[VersionRef{keyID, one.version}]
		return !(unrecorded && keep) && stored.Covers(one.version, one.source)
	})
}

// forgetKey drops the journaled uses of a deleted key. Later ones are not journaled any more.
func (u *firstUses) forgetKey(keyID string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.deletedKeys.Add(keyID, struct{}{})
	u.drop(keyID, func(journaledUse) bool { return true })
}

// drop drops those journaled uses of a key for which over returns true. Their journal entries stay until
// deleteDoneEntries. The caller holds mu.
func (u *firstUses) drop(keyID string, over func(journaledUse) bool) {
	var dropped []int
	left := slices.DeleteFunc(u.uses[keyID], func(one journaledUse) bool {
		if !over(one) {
			return false
		}
		dropped = append(dropped, one.version)
		one.entry.pending--
		u.count--
		return true
	})
	u.uses[keyID] = left
	if len(left) == 0 {
		delete(u.uses, keyID)
	}
	for _, number := range dropped {
		if !hasVersion(left, number) {
			delete(u.unrecorded, VersionRef{keyID, number})
		}
	}
}

// deleteDoneEntries deletes closed journal entries whose uses are all dropped, at most maxDeletedEntries. It
// need not hold writing, because nobody writes to a closed entry.
func (u *firstUses) deleteDoneEntries(ctx context.Context) error {
	u.mu.Lock()
	var over []string
	for name, one := range u.entriesByName {
		if one.closed && one.pending == 0 {
			over = append(over, name)
		}
	}
	u.mu.Unlock()
	for _, name := range over[:min(len(over), maxDeletedEntries)] {
		if err := u.journal.Delete(ctx, name); err != nil {
			return err
		}
		u.mu.Lock()
		delete(u.entriesByName, name)
		u.mu.Unlock()
	}
	return nil
}

// journalIsEmpty reports whether storage has no journal entries that this process knows.
func (u *firstUses) journalIsEmpty() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.entriesByName) == 0
}

// Unrecorded returns the versions that were used according to the journal, and for which MarkRecorded
// was not called yet: the history of their key may miss the first use, because of a crash.
func (u *firstUses) Unrecorded() []VersionRef {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Keys(u.unrecorded))
}

// MarkRecorded takes a version out of Unrecorded: the history of its key has the first use, or
// never will.
func (u *firstUses) MarkRecorded(keyID string, version int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.unrecorded, VersionRef{keyID, version})
}
