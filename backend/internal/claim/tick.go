// SPDX-License-Identifier: MPL-2.0

package claim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

const (
	// keepExpired is how long an entry is kept after its code has expired, so that a
	// second use is recognised.
	keepExpired = 7 * 24 * time.Hour
	// removeOldEvery is the time between two searches for old entries, and removeOldAgain the time
	// after one in which something failed.
	removeOldEvery = 24 * time.Hour
	removeOldAgain = time.Hour
	// maxRemoved is how many old entries one call of Tick deletes, and maxRead how many it reads.
	maxRemoved = 1000
	maxRead    = 5000
)

// RecordFunc records the redemption of a code in the history of its key.
type RecordFunc func(ctx context.Context, g Grant) error

// Tick removes encrypted keys whose codes were redeemed or have expired, and deletes entries
// a week after their codes have expired. It may be called at any time. What fails is tried
// again by a later call, and holds up nothing else.
//
// record is called for each redemption that may be missing from the history of its key. It
// may be called twice for one redemption, and must record it once. If it is nil, redemptions
// count as recorded.
//
// The first call lists the minutes for which entries are filed, and each such minute that is
// over costs another List. Once a day, Tick lists the old entries and reads each. If there are
// many, the next calls go on with it. Otherwise it touches no storage.
func (c *Codes) Tick(ctx context.Context, record RecordFunc) error {
	return errors.Join(c.endDue(ctx, record), c.removeOld(ctx))
}

// removeOld deletes the entries of codes that expired more than a week ago, once a day.
func (c *Codes) removeOld(ctx context.Context) error {
	c.tickMu.Lock()
	defer c.tickMu.Unlock()
	if c.clock.Elapsed()-c.removed < removeOldEvery {
		return nil
	}
	days, err := c.stored.List(ctx)
	if err != nil {
		return fmt.Errorf("list claims: %w", err)
	}
	slices.Sort(days)
	old := dayOf(c.clock.Now().Add(-keepExpired))
	call := tickCall{}
	for _, name := range days {
		day := strings.TrimSuffix(name, "/")
		if n, err := strconv.ParseInt(day, 10, 64); err != nil || n >= old || day < c.search.day {
			continue
		}
		c.removeDay(ctx, day, &call)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if call.full() {
			break // the next call goes on
		}
	}
	c.search.failed = c.search.failed || call.failed.count > 0
	if call.full() {
		return call.failed.err()
	}
	c.removed = c.clock.Elapsed()
	if c.search.failed {
		c.removed -= removeOldEvery - removeOldAgain
	}
	c.search = search{}
	return call.failed.err()
}

// search is how far a search for old entries has come, which may take several calls of Tick.
type search struct {
	// day and id are those of the last entry that was looked at, empty at the beginning.
	day, id string
	// failed is set if something has failed, so that the next search comes soon.
	failed bool
}

// tickCall is what one call of Tick has done with old entries.
type tickCall struct {
	read, removed int
	failed        failures
}

// full reports whether the call has done as much as it may.
func (s *tickCall) full() bool { return s.read >= maxRead || s.removed >= maxRemoved }

// removeDay deletes the old entries in the folder of a day, from where the search has come to, until
// the call is full. An entry that cannot be decoded is deleted too, unless a newer plugin wrote it.
func (c *Codes) removeDay(ctx context.Context, day string, call *tickCall) {
	ids, err := c.stored.In(day).List(ctx)
	if err != nil {
		call.failed.add(fmt.Errorf("list claims: %w", err))
		return
	}
	slices.Sort(ids)
	for _, id := range ids {
		if day == c.search.day && id <= c.search.id {
			continue
		}
		if call.full() || ctx.Err() != nil {
			return
		}
		c.search.day, c.search.id = day, id
		call.read++
		raw, err := c.stored.In(day).GetRaw(ctx, id)
		if err != nil {
			call.failed.add(fmt.Errorf("read a claim: %w", err))
			continue
		}
		var e entry
		err = json.Unmarshal(raw, &e)
		if errors.Is(err, jsonkeep.ErrNewer) || err == nil && c.clock.Now().Before(e.Expires.Add(keepExpired)) {
			continue
		}
		if err := c.stored.In(day).Delete(ctx, id); err != nil {
			call.failed.add(fmt.Errorf("delete a claim: %w", err))
			continue
		}
		call.removed++
	}
}

// Tick must not read all entries to find those that need it. So an entry is filed under a
// minute, in the folder ends, before it is written:
//
//   - One with an encrypted key, under the minute in which the code expires. If the code is
//     redeemed and the key stays for a repeated request, also under the minute in which that
//     is over.
//   - One whose code is redeemed, under the minute after the redemption, in case the history
//     of the key lacks it.
//
// It does no harm if an entry needs nothing when its minute is over.

// fileEnd files an entry for Tick to look at once the time end is over.
func (c *Codes) fileEnd(ctx context.Context, loc location, end time.Time) error {
	minute := (end.Unix() + 59) / 60 // the first one that begins at end or later, counted from 1970
	if err := c.ends.In(strconv.FormatInt(minute, 10)).PutRaw(ctx, loc.day+"."+loc.id, nil); err != nil {
		return err
	}
	c.endsMu.Lock()
	defer c.endsMu.Unlock()
	if c.endMinutes != nil {
		c.endMinutes[minute] = struct{}{}
	}
	return nil
}

// endDue looks at the entries that are filed under minutes that are over. A minute in which
// something failed, or under which an entry was filed meanwhile, is looked at again by the
// next call.
func (c *Codes) endDue(ctx context.Context, record RecordFunc) error {
	minutes, err := c.overdueEnds(ctx)
	if err != nil {
		return err
	}
	var failed failures
	for _, minute := range minutes {
		if ctx.Err() != nil {
			break
		}
		c.endsMu.Lock()
		delete(c.endMinutes, minute)
		c.endsMu.Unlock()
		if !c.endMinute(ctx, minute, record, &failed) {
			c.endsMu.Lock()
			c.endMinutes[minute] = struct{}{}
			c.endsMu.Unlock()
		}
	}
	return failed.err()
}

// overdueEnds returns the minutes that are over and have entries, the oldest first.
func (c *Codes) overdueEnds(ctx context.Context) ([]int64, error) {
	c.endsMu.Lock()
	defer c.endsMu.Unlock()
	if c.endMinutes == nil {
		folders, err := c.ends.List(ctx)
		if err != nil {
			return nil, fmt.Errorf("list the ends of claims: %w", err)
		}
		c.endMinutes = map[int64]struct{}{}
		for _, name := range folders {
			if minute, err := strconv.ParseInt(strings.TrimSuffix(name, "/"), 10, 64); err == nil {
				c.endMinutes[minute] = struct{}{}
			}
		}
	}
	var due []int64
	now := c.clock.Now().Unix()
	for minute := range maps.Keys(c.endMinutes) {
		if minute*60 <= now {
			due = append(due, minute)
		}
	}
	slices.Sort(due)
	return due, nil
}

// endMinute looks at the entries that are filed under a minute, and reports whether all
// went well.
func (c *Codes) endMinute(ctx context.Context, minute int64, record RecordFunc, failed *failures) bool {
	folder, before := strconv.FormatInt(minute, 10), failed.count
	names, err := c.ends.In(folder).List(ctx)
	if err != nil {
		failed.add(fmt.Errorf("list the ends of claims: %w", err))
	}
	for _, name := range names {
		if ctx.Err() != nil {
			failed.add(ctx.Err())
			break
		}
		if err := c.endFiled(ctx, folder, name, record); err != nil {
			failed.add(err)
		}
	}
	return failed.count == before
}

// endFiled does what an entry that is filed under a minute needs, and removes it from this
// minute. It holds the lock of the code for both, because Redeem files an entry before it
// writes it.
func (c *Codes) endFiled(ctx context.Context, minute, name string, record RecordFunc) error {
	if day, id, ok := strings.Cut(name, "."); ok && len(id) == idLength {
		defer c.lock(location{digest: id})()
		if err := c.endEntry(ctx, location{day: day, id: id}, record); err != nil {
			return err
		}
	}
	if err := c.ends.In(minute).Delete(ctx, name); err != nil {
		return fmt.Errorf("delete the end of a claim: %w", err)
	}
	return nil
}

// endEntry removes the encrypted key from an entry if it is no longer needed, and calls record
// if the history of the key may lack the redemption. An entry that cannot be decoded is deleted,
// and its code is then unknown. The caller holds the lock of the code.
func (c *Codes) endEntry(ctx context.Context, loc location, record RecordFunc) error {
	raw, err := c.stored.In(loc.day).GetRaw(ctx, loc.id)
	if err != nil {
		return fmt.Errorf("read a claim: %w", err)
	}
	if raw == nil {
		return nil
	}
	e := &entry{}
	switch err := json.Unmarshal(raw, e); {
	case errors.Is(err, jsonkeep.ErrNewer):
		return nil
	case err != nil:
		if err := c.stored.In(loc.day).Delete(ctx, loc.id); err != nil {
			return fmt.Errorf("delete a claim: %w", err)
		}
		return nil
	}
	last := e.Expires
	if !e.Redeemed.IsZero() {
		last = repeatEnd(e.Request, e.Redeemed)
	}
	over := len(e.Sealed) > 0 && !c.clock.Now().Before(last)
	if !over && !e.Unrecorded {
		return nil
	}
	if over {
		e.Sealed = nil
	}
	if e.Unrecorded && record != nil {
		if err := record(ctx, e.grant()); err != nil {
			return fmt.Errorf("record the redemption of a claim: %w", err)
		}
	}
	e.Unrecorded = false
	if err := c.put(ctx, loc, e); err != nil {
		return fmt.Errorf("write a claim: %w", err)
	}
	return nil
}

// failures counts errors and keeps the first.
type failures struct {
	first error
	count int
}

func (f *failures) add(err error) {
	f.first = cmp.Or(f.first, err)
	f.count++
}

// err returns the first error with the number of the others, or nil.
func (f *failures) err() error {
	if f.count < 2 {
		return f.first
	}
	return fmt.Errorf("%w (and %d more)", f.first, f.count-1)
}
