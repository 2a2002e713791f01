// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"errors"
)

// FenceEntries lists the names of the processes that took charge of the mount; see package
// fence.
func (s *Store) FenceEntries(ctx context.Context) ([]string, error) { return s.list(ctx, fencePrefix) }

// fenceEntry is what a process stores when it takes charge of the mount. It says what
// this version of the plugin does, for later versions. An older version stored less.
type fenceEntry struct {
	// Evidence is set if the process keeps evidence of the versions that end.
	Evidence bool `json:"evidence"`
	// Marks is set if the ids that the process makes have marks; see mountState.MarkedIDs.
	Marks bool `json:"id_marks"`
}

// allInCharge reports whether holds returns true for the entry of every process that took
// charge and is still listed. A field that cannot be read counts as false.
func (s *Store) allInCharge(ctx context.Context, holds func(fenceEntry) bool) (bool, error) {
	names, err := s.FenceEntries(ctx)
	if err != nil {
		return false, err
	}
	for _, name := range names {
		c := fenceEntry{}
		found, err := s.get(ctx, fencePrefix+name, &c)
		if err != nil && !errors.Is(err, ErrDamaged) {
			return false, err
		}
		if (found || err != nil) && !holds(c) {
			return false, nil
		}
	}
	return true, nil
}

// PutFenceEntry stores that the process with this name has taken charge.
func (s *Store) PutFenceEntry(ctx context.Context, name string) error {
	return s.put(ctx, fencePrefix+name, fenceEntry{Evidence: true, Marks: true})
}

// DropFenceEntry removes the name of a process that was in charge.
func (s *Store) DropFenceEntry(ctx context.Context, name string) error {
	return s.remove(ctx, fencePrefix+name)
}
