// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

const (
	// MaxHooks is how many hooks a mount can have. It bounds the goroutines, and
	// the writes that an event costs.
	MaxHooks = 64
	// defaultParallel is the number of keys for which a hook sends at once.
	defaultParallel = 8
	// defaultKeptEnabled and defaultKeptDisabled are how many events the outbox of an
	// enabled and of a disabled hook holds. With 100,000 events, a hook takes about 20 MB
	// of memory.
	defaultKeptEnabled  = 100_000
	defaultKeptDisabled = 10_000
	// logSize is the number of attempts that a hook remembers.
	logSize = 100
	// rememberedFinished is how many finished events are remembered, so that a
	// repeated Enqueue does not deliver them again.
	rememberedFinished = 16384
	// stopWait bounds how long Stop waits.
	stopWait = time.Second
)

// ErrNoHook is returned where there is no hook of the given name.
var ErrNoHook = errors.New("there is no such webhook")

// Options configure a Deliverer. Hooks, Outboxes, Clock, Rand and Logger are
// required.
type Options struct {
	// Hooks has the stored hooks, by name, with their signing secrets. Outboxes
	// has a folder for each hook, with the events that wait for it.
	Hooks, Outboxes store.Folder
	// Claims issues the codes for hooks that deliver claims. If it is nil, Update
	// does not accept such hooks.
	Claims *claim.Codes
	Clock  clock.Clock
	Rand   io.Reader
	Logger hclog.Logger
	// MayAct returns an error while events have to wait. It may be nil.
	MayAct func(context.Context) error

	// Resolver and Dial replace those of the machine. Dial must connect to the
	// address that it is given.
	Resolver Resolver
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	// RootCAs replaces the certificate authorities that the machine trusts.
	RootCAs *x509.CertPool

	// Parallel, KeptEnabled and KeptDisabled replace the default limits where they
	// are positive.
	Parallel, KeptEnabled, KeptDisabled int
}

// Deliverer keeps the hooks of a mount and delivers events to them. All
// changes of hooks go through it. It is safe for concurrent use.
type Deliverer struct {
	*means

	// admin is held while hooks are loaded, made, changed or deleted. It is
	// taken before all other locks.
	admin sync.Mutex

	mu     sync.Mutex
	loaded bool
	queues map[string]*queue
	// ctx ends with Stop. Deliveries run from Start, which sets started, until then.
	ctx     context.Context
	cancel  context.CancelFunc
	started bool
}

// means has what the queues of all hooks share.
type means struct {
	hooks, outboxes store.Folder
	claims          *claim.Codes
	mayAct          func(context.Context) error
	clock           clock.Clock
	rand            io.Reader
	logger          hclog.Logger
	sender          *sender

	parallel, keptEnabled, keptDisabled int

	// finished has the events that were lately removed from an outbox, because they
	// needed no more attempts.
	finished *lru.Cache[string, struct{}]
	// running counts the goroutines of the queues, and the attempts under way.
	running sync.WaitGroup
}

// New returns a Deliverer. Before Start it stores events and delivers none.
func New(o Options) *Deliverer {
	finished := lrucache.New[string, struct{}](rememberedFinished)
	or := func(n, otherwise int) int {
		if n > 0 {
			return n
		}
		return otherwise
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Deliverer{queues: map[string]*queue{}, ctx: ctx, cancel: cancel, means: &means{
		hooks: o.Hooks, outboxes: o.Outboxes, claims: o.Claims, mayAct: o.MayAct, clock: o.Clock, rand: o.Rand, logger: o.Logger, sender: newSender(&o), finished: finished,
		parallel: or(o.Parallel, defaultParallel), keptEnabled: or(o.KeptEnabled, defaultKeptEnabled), keptDisabled: or(o.KeptDisabled, defaultKeptDisabled),
	}}
}

// Start begins the deliveries. It touches no storage. After Stop it does nothing.
func (d *Deliverer) Start() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.started || d.ctx.Err() != nil {
		return
	}
	d.started = true
	for _, q := range d.queues {
		d.startQueue(q)
	}
}

// startQueue starts the goroutine of a queue while deliveries run. The caller holds mu.
func (d *Deliverer) startQueue(q *queue) {
	if !d.started || d.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithCancel(d.ctx)
	q.cancel = cancel
	d.running.Go(func() { q.run(ctx) })
}

// Stop ends all deliveries. It waits at most a second for those under way to
// notice.
func (d *Deliverer) Stop() {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	done := make(chan struct{})
	go func() {
		d.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-d.clock.After(stopWait):
		d.logger.Warn("webhook deliveries are being stopped, but a storage call is still under way; they end with it")
	}
	d.sender.close()
}

// Forget removes all hooks from memory, because another node has written one.
// They are loaded again when they are next needed. After Start it does nothing,
// because then only this node writes hooks.
func (d *Deliverer) Forget() {
	d.admin.Lock()
	defer d.admin.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.started {
		d.loaded, d.queues = false, map[string]*queue{}
	}
}

// load reads the hooks and their outboxes unless that is done: one List, and
// for each hook a Get and a List.
func (d *Deliverer) load(ctx context.Context) error {
	d.mu.Lock()
	loaded := d.loaded
	d.mu.Unlock()
	if loaded {
		return nil
	}
	d.admin.Lock()
	defer d.admin.Unlock()
	return d.loadLocked(ctx)
}

// loadLocked is load for a caller that holds admin.
func (d *Deliverer) loadLocked(ctx context.Context) error {
	d.mu.Lock()
	loaded := d.loaded
	d.mu.Unlock()
	if loaded {
		return nil
	}
	names, err := d.hooks.List(ctx)
	if err != nil {
		return fmt.Errorf("list webhooks: %w", err)
	}
	queues := map[string]*queue{}
	for _, name := range names {
		q := newQueue(d.means, name)
		there, err := q.open(ctx)
		if err != nil {
			return fmt.Errorf("load webhook %q: %w", name, err)
		}
		if there {
			queues[name] = q
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queues, d.loaded = queues, true
	for _, q := range queues {
		d.startQueue(q)
	}
	return nil
}

// Recover does what a crash or a storage failure has left undone. It loads the
// hooks and their outboxes, reads hooks that could not be read, stores the state of
// hooks that could not be stored, and goes on removing deleted hooks. It is called
// about once a minute, and touches no storage if nothing of this is left to do.
func (d *Deliverer) Recover(ctx context.Context) error {
	if err := d.load(ctx); err != nil {
		return err
	}
	var errs []error
	for _, q := range d.all() {
		errs = append(errs, d.readAgain(ctx, q))
		if q.isDeleted() {
			errs = append(errs, d.purge(ctx, q, purgeLater))
			continue
		}
		errs = append(errs, q.trySave(ctx))
		q.wakeUp()
	}
	return errors.Join(errs...)
}

// readAgain reads a hook that could not be read, if its next attempt is due.
func (d *Deliverer) readAgain(ctx context.Context, q *queue) error {
	d.admin.Lock()
	defer d.admin.Unlock()
	if d.queue(q.name) != q {
		return nil
	}
	return d.reread(ctx, q, false)
}

// all returns the queues in order of their names.
func (d *Deliverer) all() []*queue {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Values(d.queues), func(a, b *queue) int { return strings.Compare(a.name, b.name) })
}

// queue returns the queue of a hook, or nil.
func (d *Deliverer) queue(name string) *queue {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.queues[name]
}

// Enqueue stores events in the outbox of each hook that wants them. The queue of the
// hook sends them from there. It costs one write for each event and hook. The events of a
// key must be given in order. After an error, the caller gives the same events again:
// those that are stored already, or were delivered lately, cost nothing then.
func (d *Deliverer) Enqueue(ctx context.Context, events ...Event) error {
	if err := d.load(ctx); err != nil {
		return err
	}
	var errs []error
	for _, q := range d.all() {
		for i := range events {
			if err := q.enqueue(ctx, &events[i]); err != nil {
				// Later events may be of the same key, and must not overtake this one.
				errs = append(errs, err)
				break
			}
		}
	}
	return errors.Join(errs...)
}
