// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// Records stores the incidents of one mount, and counts how their keys stand. It is made before the
// keeper, which tells it of each change of a key. A Register does the work on incidents. Records is
// safe for concurrent use.
type Records struct {
	store               *store.Store
	open, closed, parts store.Folder

	mu sync.Mutex
	// records are the incidents that are not closed, as far as they were needed. listed is set
	// once that is all of them.
	records map[string]*heldIncident
	listed  bool

	live liveIncidents
}

// heldIncident is an incident that is not closed. mu guards all but working.
type heldIncident struct {
	mu sync.Mutex
	// now is what is stored, never changed in place; nil until it was read.
	now *Incident
	// gone is set once the incident was removed from Records.records, and must not be used any
	// more.
	gone bool
	// targets are read when they are first needed.
	targets []Target

	// working is a lock for doNext, for which one can wait with a context.
	working *semaphore.Weighted
}

// NewRecords returns the incidents that s keeps. It touches no storage.
func NewRecords(s *store.Store) *Records {
	return &Records{store: s, open: s.Incidents(), closed: s.ClosedIncidents(), parts: s.IncidentParts(), records: map[string]*heldIncident{},
		live: liveIncidents{byUID: map[string]*liveIncident{}}}
}

// with calls do with an incident that is not closed, under its lock. The error is
// ErrNone, that of do, or a failure of storage.
func (r *Records) with(ctx context.Context, id string, do func(*heldIncident) error) error {
	rec := r.lock(id)
	defer rec.mu.Unlock()
	if rec.now == nil {
		i := &Incident{}
		found, err := r.open.Get(ctx, id, i)
		if err != nil {
			return fmt.Errorf("read incident %q: %w", id, err)
		}
		if !found {
			r.forget(id, rec)
			return ErrNone
		}
		rec.now = i
		r.live.begin(i, false)
	}
	return do(rec)
}

// lock returns the heldIncident for an id, locked. It is a new one if there was none, and may hold no
// incident.
func (r *Records) lock(id string) *heldIncident {
	for {
		r.mu.Lock()
		rec := r.records[id]
		if rec == nil {
			rec = &heldIncident{working: semaphore.NewWeighted(1)}
			r.records[id] = rec
		}
		r.mu.Unlock()
		rec.mu.Lock()
		if !rec.gone {
			return rec
		}
		rec.mu.Unlock()
	}
}

// forget removes an incident from memory. The caller holds its lock.
func (r *Records) forget(id string, rec *heldIncident) {
	rec.gone = true
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.records[id] == rec {
		delete(r.records, id)
	}
}

// put stores next as the new content of rec. After an error either the old or the new one may
// be stored, and the next use reads it again.
func (r *Records) put(ctx context.Context, rec *heldIncident, next *Incident) error {
	data, err := next.encode()
	if err == nil {
		err = r.open.Put(ctx, next.ID, data)
	}
	if err != nil {
		rec.now = nil
		return err
	}
	rec.now = next
	return nil
}

// Change changes an incident that is not closed and stores it. change gets a copy; its
// error is returned, and then nothing has changed.
func (r *Records) Change(ctx context.Context, id string, change func(*Incident) error) (*Incident, error) {
	var after *Incident
	err := r.with(ctx, id, func(rec *heldIncident) error {
		next := r.current(rec.now).clone()
		if err := change(next); err != nil {
			return err
		}
		after = next
		return r.put(ctx, rec, next)
	})
	if err != nil {
		return nil, err
	}
	return after, nil
}

// Get returns an incident, closed or not. It must not be changed. It costs one read
// of storage, or two for one that is closed.
func (r *Records) Get(ctx context.Context, id string) (*Incident, error) {
	var i *Incident
	err := r.with(ctx, id, func(rec *heldIncident) error { i = r.current(rec.now); return nil })
	if !errors.Is(err, ErrNone) {
		return i, err
	}
	i = &Incident{}
	found, err := r.closed.Get(ctx, id, i)
	if err != nil {
		return nil, fmt.Errorf("read incident %q: %w", id, err)
	}
	if !found {
		return nil, ErrNone
	}
	return i, nil
}

// Over reports whether the incident with this UID is known to be closed, or gone. It
// touches no storage.
func (r *Records) Over(uid string) bool {
	r.mu.Lock()
	rec, listed := r.records[IDOf(uid)], r.listed
	r.mu.Unlock()
	if rec == nil {
		return listed
	}
	if !rec.mu.TryLock() {
		return false // somebody works on it
	}
	defer rec.mu.Unlock()
	return rec.now != nil && rec.now.UID != uid
}

// all returns the ids of the incidents that are not closed. It reads storage once.
func (r *Records) all(ctx context.Context) ([]string, error) {
	r.mu.Lock()
	listed := r.listed
	r.mu.Unlock()
	if !listed && r.store.HasIncidents() {
		ids, err := r.open.List(ctx)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			// One that was closed in the meantime is no incident any more.
			if err := r.with(ctx, id, func(*heldIncident) error { return nil }); err != nil && !errors.Is(err, ErrNone) && !errors.Is(err, store.ErrDamaged) {
				return nil, err
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listed = true
	return slices.Sorted(maps.Keys(r.records)), nil
}

// Unclosed returns the incidents that are not closed, by id. They must not be changed.
// Those that cannot be read are left out.
func (r *Records) Unclosed(ctx context.Context) (map[string]*Incident, error) {
	open := map[string]*Incident{}
	ids, err := r.all(ctx)
	for _, id := range ids {
		if i, err := r.Get(ctx, id); err == nil && i.Closed.IsZero() {
			open[id] = i
		}
	}
	return open, err
}
