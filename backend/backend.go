// SPDX-License-Identifier: MPL-2.0

// Package backend is the secrets engine: it gives out API keys, rotates them with an overlap in
// which the old version is still accepted, and verifies them.
//
// A file path_<route>.go has a route and those below it, and path_<route>_<part>.go a further part
// of it. secret_<type>.go has a type of lease. What several routes share begins with its concern:
// request_, key_, use_ or incident_.
//
// A handler reads as four steps: parse the request, load, ask the keyring for the transition,
// save and answer. request.go checks what every request has in common, and errors.go turns errors
// into answers.
//
// engine.go makes the parts of a mount, each from those before it, and tick.go has what they
// do once a minute. Data take these ways:
//
//   - a change of a key: route, lifecycle.Keeper, store
//   - a use: route, useEvents, usage.Tracker; once a minute from there to the usage.Store
//   - an event: stored with its key; soon after that lifecycle.Keeper, outbox, webhook
//
// The rules are in the internal packages: keyring (the versions of one key), rollover (how
// clients move to a new one), role, schedule and incident.
package backend

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/metrics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/version"
)

// operationPrefix begins the names of the engine's operations in OpenAPI.
const operationPrefix = "api-keys"

const backendHelp = `
This engine manages the keys to your own API, and replaces them without downtime.

A role has the settings that its keys share, such as how often they are rotated.
Each client has a key with numbered versions. A rotation makes a new version, and
the old one is still accepted for a while, the overlap.

Clients read their current API key at "static-creds/<name>". API servers check keys
at "verify". "creds/<role>" makes keys that end with a lease.
`

// Backend is the engine of one mount.
type Backend struct {
	*framework.Backend
	clock clock.Clock
	rand  io.Reader
	// resolver and dial connect webhooks to their receivers. If they are nil, those of the
	// machine do.
	resolver webhook.Resolver
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	// site is that of this server, see siteVariable.
	site string
	// pause waits for real time to pass, whatever the clock shows.
	pause func(ctx context.Context, d time.Duration)

	// opening is held while an engine is opened, which reads storage. mu is never held during a
	// storage call, so that clean does not wait for storage.
	opening sync.Mutex
	mu      sync.Mutex
	open    *engine
	closed  bool
	// former is the store of the last engine. The next one takes over its locks.
	former *store.Store

	// arrived counts the requests. Requests that read or write very many entries pause while
	// others arrive; see throttle.
	arrived     atomic.Uint64
	unknownKeys *unknownKeyLimiter
	// guesses limits the guesses of imported keys at identify.
	guesses *unknownKeyLimiter
	// leakReportLimiter limits callers without a token who report leaks. It is nil until one does.
	leakReportLimiter atomic.Pointer[unknownKeyLimiter]
	metrics           *metrics.Metrics
	// count is told what requests have found, see metrics.Metrics.Count.
	count      func(counter, role, result string, n int)
	forwarding atomic.Pointer[forwarding]
	// named has the patterns of the routes that name parts of the URL.
	named map[*framework.Path]*regexp.Regexp
}

// Factory makes the engine of one mount. It touches no storage.
func Factory(ctx context.Context, conf *logical.BackendConfig) (logical.Backend, error) {
	return newBackend(ctx, conf, clock.System(), rand.Reader)
}

func newBackend(ctx context.Context, conf *logical.BackendConfig, c clock.Clock, random io.Reader) (*Backend, error) {
	if conf == nil {
		return nil, errors.New("the engine needs a configuration")
	}
	counts := metrics.New(c, version.Version, version.Commit)
	b := &Backend{clock: c, rand: random, site: os.Getenv(siteVariable), pause: sleep, unknownKeys: newUnknownKeyLimiter(c, missRate, missBurst),
		metrics: counts, count: counts.Count}
	b.guesses = newUnknownKeyLimiter(c, guessRate, guessBurst)
	b.Backend = &framework.Backend{
		Help:           strings.TrimSpace(backendHelp),
		BackendType:    logical.TypeLogical,
		RunningVersion: version.Version,
		PathsSpecial:   &logical.Paths{SealWrapStorage: store.SealWrapped(), Unauthenticated: []string{claimPattern, reportLeakPattern, rotateSelfPattern, lookupSelfPattern}},
		Paths: slices.Concat(
			b.pathConfig(), b.pathRoleRotate(), b.pathRoles(), b.pathKeys(), b.pathImport(), b.pathRestore(),
			b.pathStaticCreds(), b.pathCreds(), b.pathRotateLeased(),
			b.pathRotate(), b.pathPromote(), b.pathRollback(), b.pathExtend(), b.pathRetire(), b.pathRevoke(),
			b.pathHistory(), b.pathInventory(), b.pathEvidence(), b.pathVerify(), b.pathIdentify(), b.pathRefusals(), b.pathSweep(), b.pathInfo(),
			b.pathSync(), b.pathLookup(), b.pathVerifiers(), b.pathUsage(), b.pathConfirm(), b.pathRollovers(),
			b.pathWebhookTest(), b.pathWebhooks(), b.pathClaim(), b.pathHandover(), b.pathMetrics(), b.pathIncidents(), b.pathReportLeak(), b.pathRotateSelf(),
		),
		Secrets:        []*framework.Secret{b.leasedKey()},
		InitializeFunc: b.initialize,
		PeriodicFunc:   b.periodic,
		Clean:          b.clean,
		Invalidate:     b.invalidate,
	}
	b.named = namedParts(b.Paths)
	if err := b.Setup(ctx, conf); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *Backend) initialize(ctx context.Context, req *logical.InitializationRequest) (err error) {
	defer func() {
		if b.recovered(recover(), "the initialization", "") {
			err = errInternal
		}
	}()
	_, err = b.engine(ctx, req.Storage)
	if errors.Is(err, store.ErrReadOnly) {
		return nil // a standby of a mount that has not been used: the active node sets it up
	}
	return err
}

// engine returns the mount's engine. It opens the engine if that was not done, or has failed
// before.
func (b *Backend) engine(ctx context.Context, storage logical.Storage) (*engine, error) {
	if e := b.opened(); e != nil {
		return e, nil
	}
	b.opening.Lock()
	defer b.opening.Unlock()
	if e := b.opened(); e != nil {
		return e, nil
	}
	e, err := b.openEngine(ctx, storage)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		if e.writable {
			e.fence.Close()
		}
		return nil, errors.New("the engine is shutting down")
	}
	if e.writable {
		e.start()
	}
	b.open, b.former = e, nil
	return e, nil
}

// opened returns the mount's engine, nil if it is not open yet.
func (b *Backend) opened() *engine {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open
}

// periodic is called by Vault once a minute, under a lock that delays every request of the
// mount. So it only wakes the workers, and opens the engine if none is open. The worker for
// ticks runs engine.tick; engine.start lists the others.
func (b *Backend) periodic(ctx context.Context, req *logical.Request) (err error) {
	defer func() {
		if b.recovered(recover(), "the periodic function", "") {
			err = errInternal
		}
	}()
	if !b.WriteSafeReplicationState() {
		return nil
	}
	b.mu.Lock()
	if b.open != nil && !b.open.writable {
		// This node was a standby, and what it has in memory is out of date. But
		// requests that it has begun still hold locks, so the next store takes these over.
		b.former, b.open = b.open.store, nil
	}
	b.mu.Unlock()
	e, err := b.engine(ctx, req.Storage)
	if err != nil {
		return err
	}
	if e.writable && !e.fence.KnownSuperseded() {
		for _, w := range e.workers.all() {
			w.Wake()
		}
	}
	return nil
}

// cleanTime bounds clean, which Vault calls under a lock that all mounts share.
const cleanTime = time.Second

// clean stops the workers, and then stores what was counted since the last flush, for as long
// as is left of cleanTime. On a node that steps down the writes fail, and the counts are lost
// as in a crash.
func (b *Backend) clean(context.Context) {
	over := clock.System().After(cleanTime)
	b.mu.Lock()
	e := b.open
	b.closed = true
	b.mu.Unlock()
	if e == nil || !e.writable {
		return
	}
	e.fence.Close()
	e.running.stop()
	if e.fence.KnownSuperseded() {
		return // another process leads, so nothing may be stored any more
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		defer func() { b.recovered(recover(), "the last flush", "") }()
		if err := e.flushLast(ctx); err != nil {
			b.Logger().Debug("the latest counts of uses could not be stored before the plugin stopped", "error", err)
		}
	}()
	select {
	case <-flushed:
	case <-over:
	}
}

func (b *Backend) invalidate(_ context.Context, key string) {
	defer func() { b.recovered(recover(), "an invalidation", "") }()
	if e := b.opened(); e != nil {
		e.store.Invalidate(key)
		if store.IsUsagePage(key) {
			e.uses.Reopen()
		}
	}
}
