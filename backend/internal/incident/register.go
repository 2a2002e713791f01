// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

// The reasons for which an incident cannot be found or opened.
var (
	ErrNone   = errors.New("there is no such incident")
	ErrExists = errors.New("the id is taken")
)

// Options are what a Register works with.
type Options struct {
	Keeper *lifecycle.Keeper
	Logger hclog.Logger
	// Verifiers returns the programs that check keys without asking Vault, and whether each has
	// all changes up to since. A zero since is the start of this process.
	Verifiers func(since feed.Position) []Verifier
	Outbox    *webhook.Outbox
	// Throttle returns a function that makes way for requests, for work that reads very many keys.
	Throttle func() func(ctx context.Context)
	// Retention is how long a closed incident is kept.
	Retention func(ctx context.Context) (time.Duration, error)
	// MayAct returns an error while the work in the background has to wait. It may be nil.
	MayAct func(ctx context.Context) error
}

// Register works on the incidents of one mount. It is safe for concurrent use.
type Register struct {
	*Records
	Options

	mu sync.Mutex
	// workers has a worker for each incident whose work was started, by its id.
	workers map[string]*worker.Worker
	stopped bool
	// removedOld is when closed incidents were last looked through, by the clock's Elapsed.
	removedOld time.Duration
}

// NewRegister returns a Register for the incidents in records, which are those of the mount of
// o.Keeper. It touches no storage.
func NewRegister(records *Records, o Options) *Register {
	return &Register{Records: records, Options: o, workers: map[string]*worker.Worker{}, removedOld: o.Keeper.Clock.Elapsed() - removeOldEvery}
}

// Open stores a new incident with its targets, of which there are none for a whole role. The
// work begins with Start or Work. If the id is taken, also by a closed incident, it returns
// that incident and ErrExists.
func (r *Register) Open(ctx context.Context, i Incident, targets []Target) (*Incident, error) {
	closed := &Incident{}
	if found, err := r.closed.Get(ctx, i.ID, closed); err != nil {
		return nil, fmt.Errorf("read incident %q: %w", i.ID, err)
	} else if found {
		return closed, ErrExists
	}
	i.Actor = shorten(i.Actor, maxOpener)
	unique := make([]byte, 8)
	if _, err := io.ReadFull(r.Keeper.Rand, unique); err != nil {
		return nil, fmt.Errorf("make the mark of an incident: %w", err)
	}
	i.Schema, i.UID, i.Keys = schema, i.ID+"."+hex.EncodeToString(unique), len(targets)
	i.Unqueued = []string{EventOpened}
	rec := r.lock(i.ID)
	defer rec.mu.Unlock()
	if rec.now == nil {
		former := &Incident{}
		found, err := r.open.Get(ctx, i.ID, former)
		if err != nil {
			r.forget(i.ID, rec)
			return nil, err
		}
		if found {
			rec.now = former
			r.live.begin(former, false)
		}
	}
	if rec.now != nil {
		return rec.now, ErrExists
	}
	err := r.store.FlagIncidents(ctx)
	if err == nil && len(targets) > 0 {
		// Written first: without the incident nobody asks for them, see dropOrphans.
		err = r.parts.In(i.UID).Put(ctx, targetsPart, targetList{Schema: schema, Targets: targets})
	}
	if err != nil {
		r.forget(i.ID, rec)
		return nil, err
	}
	r.live.begin(&i, true)
	// After an error the incident may be stored all the same. The record stays, so that the
	// next tick finds out.
	if err := r.put(ctx, rec, &i); err != nil {
		return nil, err
	}
	return &i, nil
}

// List returns the ids of all incidents, in order.
func (r *Register) List(ctx context.Context) ([]string, error) {
	if !r.store.HasIncidents() {
		return nil, nil
	}
	ids, err := r.open.List(ctx)
	if err != nil {
		return nil, err
	}
	closed, err := r.closed.List(ctx)
	if err != nil {
		return nil, err
	}
	ids = append(ids, closed...)
	slices.Sort(ids)
	return slices.Compact(ids), nil // a crash may have left one in both
}

// Check returns the checklist of an incident, which Get or Change has just returned.
func (r *Register) Check(i *Incident) []Check {
	return i.Checklist(r.store.Now(), r.Verifiers(r.position(i.UID)))
}

// Close closes an incident and keeps it as evidence. change gets a copy of it, in which it
// states the reason, and the checklist. If change returns an error, the incident stays open.
func (r *Register) Close(ctx context.Context, id string, change func(*Incident, []Check) error) (*Incident, error) {
	if err := r.Count(ctx, id, true); err != nil {
		return nil, err
	}
	var after *Incident
	err := r.with(ctx, id, func(rec *heldIncident) error {
		now := r.store.Now()
		next := r.current(rec.now).clone()
		checks := r.Check(next)
		next.stampPassed(now, checks) // no tick may have come since
		if err := change(next, checks); err != nil {
			return err
		}
		next.Closed, next.Waiting, after = now, nil, next
		// The unqueued events are sent first: no tick looks at a closed incident.
		if err := r.sendUnqueued(ctx, next); err != nil {
			return err
		}
		data, err := next.encode()
		if err == nil {
			err = r.closed.Put(ctx, id, data)
		}
		if err != nil {
			return err
		}
		if err := r.open.Delete(ctx, id); err != nil {
			return err
		}
		r.forget(id, rec)
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.stopWorker(id)
	r.live.drop(after.UID)
	r.dropParts(ctx, after.UID)
	return after, nil
}

// Delete removes a closed incident. It is no error if it does not exist.
func (r *Register) Delete(ctx context.Context, i *Incident) error {
	r.dropParts(ctx, i.UID)
	return r.closed.Delete(ctx, i.ID)
}

// dropParts removes the targets and pages of an incident. After a failure some of them remain,
// but nobody reads them.
func (r *Register) dropParts(ctx context.Context, uid string) {
	folder := r.parts.In(uid)
	names, err := folder.List(ctx)
	for _, name := range names {
		err = errors.Join(err, folder.Delete(ctx, name))
	}
	if err != nil {
		r.Logger.Warn("details of an incident could not be removed from storage; they do no harm", "incident", IDOf(uid), "error", err)
	}
}

// causeOf returns the Cause with which the work of an incident changes keys.
func causeOf(i *Incident) keyring.Cause {
	reason := "incident " + i.ID
	if i.Reason != "" {
		reason += ": " + i.Reason
	}
	const most = 256 // as for a reason that a request gives
	return keyring.Cause{Actor: i.Actor, EntityID: i.EntityID, Accessor: i.Accessor, Reason: shorten(reason, most)}
}
