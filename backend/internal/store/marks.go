// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// The last characters of a key's id are its mark: a check that is computed with a secret of
// the mount. So the engine recognises made-up ids without reading storage, and verifiers
// without asking Vault. A flood of unknown keys costs little.
//
// An id without a mark may be refused only if all ids of the mount have one. So marks are not
// used on a mount that an earlier version of this plugin has made, or has worked on since.

const (
	// MarksLife is how long a verifier may refuse ids by the marks that LendMarks returned.
	MarksLife = 3 * time.Second
	// formerLender is how long after a start the former process may still lend marks to
	// verifiers, because it has not noticed yet that it is no longer in charge.
	formerLender = 2 * time.Second
)

// marks is what this process knows of the marks in a mount.
type marks struct {
	key token.Marks
	// all is set while every id of the mount is known to have a mark.
	all atomic.Bool
	// broken is set once a key without a mark was found, and stays set.
	broken atomic.Bool
	// lentUntil is when the last verifier stops refusing by marks, on the clock of the
	// process. It is zero if none ever got them.
	lentUntil atomic.Int64
}

// newMarks returns the marks of a mount that is opened at now, on the clock of the process.
func newMarks(mount *mountState, newMount bool, now time.Duration) *marks {
	mac := hmac.New(sha256.New, mount.IndexKey)
	_, _ = mac.Write([]byte("marks of key ids"))
	m := &marks{key: mac.Sum(nil)[:16]}
	if newMount {
		m.all.Store(true)
	} else if mount.MarkedIDs {
		m.lend(now + formerLender + MarksLife)
	}
	return m
}

// lend records that a verifier may refuse by marks until then. lentUntil never goes back.
func (m *marks) lend(until time.Duration) {
	for {
		last := m.lentUntil.Load()
		if last >= int64(until) || m.lentUntil.CompareAndSwap(last, int64(until)) {
			return
		}
	}
}

// NewID returns a new id for a key, taking its randomness from rand.
func (s *Store) NewID(rand io.Reader) (string, error) {
	id, err := token.NewID(rand)
	if err != nil {
		return "", fmt.Errorf("make a key id: %w", err)
	}
	if s.marksIDs() {
		id = s.marks.key.Put(id)
	}
	return id, nil
}

// MadeUp reports whether id was certainly made up, so that no key has it or ever had it.
// False says nothing: there may be no such key either. It touches no storage.
func (s *Store) MadeUp(id string) bool { return s.marks.all.Load() && !s.marks.key.On(id) }

// LendMarks returns the marks for a verifier, which may refuse ids by them for MarksLife.
// It returns nil if the mount may accept a token without a mark.
func (s *Store) LendMarks() token.Marks {
	s.mountMu.RLock()
	defer s.mountMu.RUnlock()
	if !s.marks.all.Load() || s.mount.HasImports || s.mount.stale {
		return nil
	}
	s.marks.lend(s.clock.Elapsed() + MarksLife)
	return s.marks.key
}

// ExpectImport must be called before a token is imported. It returns how long the import
// has to wait: some verifier may still refuse the token by its id for that time, and a key
// that exists must be accepted everywhere.
func (s *Store) ExpectImport(ctx context.Context) (time.Duration, error) {
	ctx, cancel, err := detach(ctx)
	if err != nil {
		return 0, err
	}
	defer cancel()
	if err := s.flagImports(ctx); err != nil { // from now on no verifier gets the marks
		return 0, err
	}
	return max(0, time.Duration(s.marks.lentUntil.Load())-s.clock.Elapsed()), nil
}

// CheckMarks finds out whether every process that was in charge of the mount has marked the
// ids that it made, and thus whether ids can be refused by their marks. It has to be called
// after a start, and to succeed before the names of former processes are removed.
func (s *Store) CheckMarks(ctx context.Context) error {
	if !s.marksIDs() || s.marks.all.Load() {
		return nil
	}
	marked := !s.marks.broken.Load()
	if marked {
		var err error
		if marked, err = s.allInCharge(ctx, func(c fenceEntry) bool { return c.Marks }); err != nil {
			return err
		}
	}
	if !marked {
		return s.changeMount(ctx, func(m *mountState) bool {
			m.MarkedIDs = false
			return true
		})
	}
	s.marks.all.Store(true)
	if s.marks.broken.Load() { // a key without a mark was read meanwhile
		s.marks.all.Store(false)
	}
	return nil
}

// checkMark is called with the id of each key that is read. If the id has no mark, ids are
// no longer refused by their marks. Only an earlier version can have made such a key, and
// CheckMarks should have found that it was at work.
func (s *Store) checkMark(id string) {
	if s.marksIDs() && !s.marks.key.On(id) {
		s.marks.broken.Store(true)
		s.marks.all.Store(false)
	}
}

// marksIDs reports whether new ids get a mark.
func (s *Store) marksIDs() bool {
	s.mountMu.RLock()
	defer s.mountMu.RUnlock()
	return s.mount.MarkedIDs
}
