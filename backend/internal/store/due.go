// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// minuteLimit is how many keys one minute of the due index takes before the
// next ones spill into later minutes. It bounds the answer of one List.
const minuteLimit = 5000

// dueIndex finds the keys that are due without looking at any other.
//
// A key is indexed at due/<minute>/<id>. The marker dueh/<hour> has a bit for each minute of
// that hour that may hold something. No key is indexed under a minute that has begun, or one
// that has been closed. No entry is missed: one that was being written while its minute was
// closed marks the minute again, and the mark of a minute is removed from memory before the
// minute is listed. The marker in storage stays until its whole hour is worked off, so that
// a crash hides no minute.
type dueIndex struct {
	storage logical.Storage

	mu sync.Mutex
	// hours has every hour that has a marker, or that this process has used.
	hours map[int64]*dueHour
	// closed is the highest minute that takes no more entries, and latest the highest that the
	// clock has shown.
	closed, latest int64
	// counts has the number of entries of each minute for which it is known.
	counts map[int64]int
	// setBack is called when the clock was set back so far that keys may be indexed too late.
	setBack func()
}

// minuteOf returns the first minute that begins at t or later.
func minuteOf(t time.Time) int64 {
	return (t.UnixMilli() + 59_999) / 60_000
}

// openDueIndex returns the due index in storage. It lists the hours that have markers; each
// marker is read when its hour comes.
func openDueIndex(ctx context.Context, storage logical.Storage, setBack func()) (*dueIndex, error) {
	names, err := storage.List(ctx, dueHourPrefix)
	if err != nil {
		return nil, fmt.Errorf("list due hours: %w", err)
	}
	hours := map[int64]*dueHour{}
	for _, name := range names {
		hour, err := strconv.ParseInt(name, 10, 64)
		if err != nil || hour < 0 {
			continue
		}
		hours[hour] = &dueHour{}
	}
	return &dueIndex{storage: storage, hours: hours, counts: map[int64]int{}, setBack: setBack}, nil
}

// insert puts id under the minute of due, or under the first later one that takes entries,
// and returns that minute. It returns 0 if due is zero. indexed is the minute under which the
// key is indexed now, or 0. If it can stay there, nothing is written.
func (d *dueIndex) insert(ctx context.Context, id string, due time.Time, indexed int64, now time.Time) (int64, error) {
	if due.IsZero() {
		return 0, nil
	}
	ctx, cancel, err := detach(ctx)
	if err != nil {
		return 0, err
	}
	defer cancel()
	d.follow(now)
	first := max(minuteOf(due), now.Unix()/60+1)
	if d.mayStay(indexed, minuteOf(due), first) {
		return indexed, nil
	}
	minute, err := d.reserve(ctx, first)
	if err != nil {
		return 0, err
	}
	if err := d.setMinute(ctx, minute); err != nil {
		return 0, err
	}
	if err := d.storage.Put(ctx, &logical.StorageEntry{Key: dueMinutePrefix(minute) + id, Value: []byte{}}); err != nil {
		return 0, fmt.Errorf("file a key in the due index: %w", err)
	}
	if !d.isOpen(minute) {
		// The minute was closed, and perhaps worked off, while this was
		// written: mark it once more, so that the next tick looks again.
		if err := d.setMinute(ctx, minute); err != nil {
			return 0, err
		}
	}
	return minute, nil
}

// farAhead is how many minutes the clock may be set back without consequences. A small step
// back leaves closed ahead of the clock, which does no harm.
const farAhead = 120

// follow notes the present minute. If the clock was set back by more than farAhead, it was wrong
// before. Then follow sets closed back to the present minute, because otherwise nothing could be
// indexed until the clock gets there. What was indexed in between stays marked, and is found in its
// minute. For keys that may be due earlier, follow calls setBack.
func (d *dueIndex) follow(now time.Time) {
	present := now.Unix() / 60
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.latest > present+farAhead {
		d.closed, d.latest = min(d.closed, present), present
		d.setBack()
	}
	d.latest = max(d.latest, present)
}

// mayStay reports whether a key can stay under the minute indexed: it is still open, it is
// not before due, and no minute from first up to it has room. first is where the key would
// be indexed now. If keys could not stay in such a case, one that changes all the time would
// move to ever later minutes.
func (d *dueIndex) mayStay(indexed, due, first int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if indexed <= d.closed || indexed < due {
		return false
	}
	for minute := first; minute < indexed; minute++ {
		if minute > d.closed && d.counts[minute] < minuteLimit {
			return false
		}
	}
	return true
}

func (d *dueIndex) isOpen(minute int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return minute > d.closed
}

// reserve returns the first open minute from start on that has room, and counts one more
// entry for it.
func (d *dueIndex) reserve(ctx context.Context, start int64) (int64, error) {
	minute := start
	for {
		if err := d.count(ctx, minute); err != nil {
			return 0, err
		}
		d.mu.Lock()
		if minute > d.closed && d.counts[minute] < minuteLimit {
			d.counts[minute]++
			d.mu.Unlock()
			return minute, nil
		}
		minute = max(minute, d.closed) + 1
		d.mu.Unlock()
	}
}

// count makes counts[minute] known. It lists the minute once if an earlier process may have
// indexed something there.
func (d *dueIndex) count(ctx context.Context, minute int64) error {
	d.mu.Lock()
	_, known := d.counts[minute]
	d.mu.Unlock()
	if known {
		return nil
	}
	h, err := d.hour(ctx, minute/60)
	if err != nil {
		return err
	}
	h.mu.Lock()
	hasEntries := h.stored&bitOf(minute) != 0
	h.mu.Unlock()
	n := 0
	if hasEntries {
		ids, err := d.storage.List(ctx, dueMinutePrefix(minute))
		if err != nil {
			return fmt.Errorf("count a minute of the due index: %w", err)
		}
		n = len(ids)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.counts[minute]; !known {
		d.counts[minute] = n
	}
	return nil
}

// remove removes an entry that the commit made stale. If that fails, the entry is removed
// when its minute comes, or by the next tick if the minute is over or being worked off.
func (d *dueIndex) remove(ctx context.Context, minute int64, id string) {
	if err := d.storage.Delete(ctx, dueMinutePrefix(minute)+id); err != nil {
		_ = d.setMinute(ctx, minute) // an error does no harm: the minute is marked in memory, and mostly in storage
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.counts[minute] > 0 {
		d.counts[minute]--
	}
}

// DropDue removes the entry of id under minute. Its key is indexed under another minute, or
// does not exist.
func (s *Store) DropDue(ctx context.Context, minute int64, id string) error {
	return s.remove(ctx, dueMinutePrefix(minute)+id)
}

// Postpone moves the entry of id from minute to that of due, and returns the new minute. It
// is for keys that cannot be read or written: the key itself does not change.
func (s *Store) Postpone(ctx context.Context, id string, minute int64, due time.Time) (int64, error) {
	indexed, err := s.due.insert(ctx, id, due, 0, s.clock.Now())
	if err != nil {
		return 0, err
	}
	return indexed, s.DropDue(ctx, minute, id)
}

// LostFromDueIndex reports whether a key that is indexed under minute has lost its entry in the due
// index: the minute is long over and has been worked off.
func (s *Store) LostFromDueIndex(minute int64) bool {
	const grace = 5
	if minute == 0 || minute+grace >= s.clock.Now().Unix()/60 {
		return false
	}
	d := s.due
	d.mu.Lock()
	open := minute > d.closed
	h, known := d.hours[minute/60]
	d.mu.Unlock()
	if open {
		return false
	}
	if !known {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.loaded && (h.todo|h.listed)&bitOf(minute) == 0
}

// IndexedTooLate reports whether minute is so much later than due that the key must
// have been indexed when the clock was ahead.
func (s *Store) IndexedTooLate(minute int64, due time.Time) bool {
	return !due.IsZero() && minute > max(minuteOf(due), s.NextMinute())+farAhead
}

// mayBeIndexedTooLate reports whether minute is so far ahead that the key has to be checked with
// IndexedTooLate, for which its role is needed.
func (s *Store) mayBeIndexedTooLate(minute int64) bool {
	return minute > s.NextMinute()+24*60
}

// IndexedAt reports whether minute is right for a key that is due at due: the minute of that
// time, still open, or 0 if nothing is due.
func (s *Store) IndexedAt(minute int64, due time.Time) bool {
	if due.IsZero() || minute == 0 {
		return due.IsZero() && minute == 0
	}
	return minute == minuteOf(due) && s.due.isOpen(minute)
}
