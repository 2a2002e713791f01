// SPDX-License-Identifier: MPL-2.0

package store

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/hashicorp/vault/sdk/logical"
)

// allMinutes has the bit of every minute of an hour.
const allMinutes = 1<<60 - 1

// dueHour is what this process knows of one hour, with a bit for each minute. stored has
// the bits of the marker in storage, todo the minutes that may hold something, and listed
// the minutes whose entries are being worked off.
type dueHour struct {
	mu     sync.Mutex
	loaded bool
	stored uint64
	todo   uint64
	listed uint64
	// gone is set once the marker has been removed. The hour must then be looked up again.
	gone bool
}

func bitOf(minute int64) uint64 { return 1 << (minute % 60) }

// hour returns what is known of an hour. The first call reads the marker, if there is one.
func (d *dueIndex) hour(ctx context.Context, hour int64) (*dueHour, error) {
	d.mu.Lock()
	h, ok := d.hours[hour]
	if !ok {
		h = &dueHour{loaded: true}
		d.hours[hour] = h
	}
	d.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.loaded {
		return h, nil
	}
	entry, err := d.storage.Get(ctx, dueHourPath(hour))
	if err != nil {
		return nil, fmt.Errorf("read a marker of the due index: %w", err)
	}
	if entry != nil {
		var bits uint64
		if err := json.Unmarshal(entry.Value, &bits); err != nil || bits == 0 || bits > allMinutes {
			// A damaged marker means that any minute may hold something.
			bits = allMinutes
		}
		h.stored |= bits
		h.todo |= bits
	}
	h.loaded = true
	return h, nil
}

// setMinute marks a minute, in memory and in the marker of its hour.
func (d *dueIndex) setMinute(ctx context.Context, minute int64) error {
	h, err := d.hour(ctx, minute/60)
	if err != nil {
		return err
	}
	h.mu.Lock()
	if h.gone {
		h.mu.Unlock()
		return d.setMinute(ctx, minute)
	}
	defer h.mu.Unlock()
	bit := bitOf(minute)
	h.todo |= bit
	if h.stored&bit != 0 {
		return nil
	}
	value, err := json.Marshal(h.stored | bit)
	if err != nil {
		return fmt.Errorf("encode a marker of the due index: %w", err)
	}
	if err := d.storage.Put(ctx, &logical.StorageEntry{Key: dueHourPath(minute / 60), Value: value}); err != nil {
		return fmt.Errorf("write a marker of the due index: %w", err)
	}
	h.stored |= bit
	return nil
}

// RemoveMarkers removes the markers of past hours in which nothing is left.
func (s *Store) RemoveMarkers(ctx context.Context) error {
	d := s.due
	present := s.clock.Now().Unix() / 3600
	d.mu.Lock()
	var over []int64
	for hour := range d.hours {
		// The last minute of an hour is closed only when the next one began.
		if hour < present && hour*60+59 <= d.closed {
			over = append(over, hour)
		}
	}
	d.mu.Unlock()
	for _, hour := range over {
		if err := d.removeMarker(ctx, hour); err != nil {
			return err
		}
	}
	return nil
}

func (d *dueIndex) removeMarker(ctx context.Context, hour int64) error {
	h, err := d.hour(ctx, hour)
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.gone || h.todo|h.listed != 0 {
		return nil
	}
	if h.stored != 0 {
		if err := d.storage.Delete(ctx, dueHourPath(hour)); err != nil {
			return fmt.Errorf("delete a marker of the due index: %w", err)
		}
	}
	h.gone = true
	d.mu.Lock()
	delete(d.hours, hour)
	d.mu.Unlock()
	return nil
}
