// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"maps"
	"slices"
)

// DueMinutes returns the minutes up to now that may hold something, oldest
// first, and closes them. With nothing due it touches no storage; in a new
// hour it reads that hour's marker.
func (s *Store) DueMinutes(ctx context.Context) ([]int64, error) {
	d := s.due
	now := s.clock.Now()
	present := now.Unix() / 60
	d.follow(now)
	d.mu.Lock()
	d.closed = max(d.closed, present)
	hours := slices.Sorted(maps.Keys(d.hours))
	d.mu.Unlock()
	var minutes []int64
	for _, hour := range hours {
		if hour > present/60 {
			break
		}
		h, err := d.hour(ctx, hour)
		if err != nil {
			return minutes, err
		}
		h.mu.Lock()
		todo := h.todo | h.listed
		h.mu.Unlock()
		for minute := hour * 60; minute < hour*60+60 && minute <= present; minute++ {
			if todo&bitOf(minute) != 0 {
				minutes = append(minutes, minute)
			}
		}
	}
	return minutes, nil
}

// NextMinute returns the minute that begins next. It is the earliest one under which a
// key can be indexed.
func (s *Store) NextMinute() int64 { return s.clock.Now().Unix()/60 + 1 }

// DueIn returns the ids that are indexed in a minute.
func (s *Store) DueIn(ctx context.Context, minute int64) ([]string, error) {
	d := s.due
	d.mu.Lock()
	h, known := d.hours[minute/60]
	d.mu.Unlock()
	if !known {
		return nil, nil
	}
	h.mu.Lock()
	due := !h.loaded || (h.todo|h.listed)&bitOf(minute) != 0
	if due && h.loaded {
		// An entry that is indexed from now on may be missing in the list. Its mark is set in
		// todo, so that MinuteDone does not remove it.
		h.listed |= bitOf(minute)
		h.todo &^= bitOf(minute)
	}
	h.mu.Unlock()
	if !due {
		return nil, nil
	}
	return s.list(ctx, dueMinutePrefix(minute))
}

// MinuteDone records that everything that DueIn returned for a closed minute has been
// worked off.
func (s *Store) MinuteDone(ctx context.Context, minute int64) error {
	d := s.due
	h, err := d.hour(ctx, minute/60)
	if err != nil {
		return err
	}
	h.mu.Lock()
	h.listed &^= bitOf(minute)
	h.mu.Unlock()
	d.mu.Lock()
	delete(d.counts, minute)
	d.mu.Unlock()
	return nil
}
