// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/evidence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/fence"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

// engine has the parts of an open mount. It is made after storage was read, and none of its
// parts is set or replaced later.
type engine struct {
	logger hclog.Logger
	store  *store.Store
	keeper *lifecycle.Keeper

	// tracker counts use in memory, and uses stores it.
	tracker *usage.Tracker
	uses    *usage.Store
	// watch judges by that use how clients move to new versions.
	watch    *rollover.Watch
	evidence *evidence.Log
	// refusals has the requests that were refused in the last day. The route refusals answers
	// from it which clients need help.
	refusals *refusals.Recent
	// verifiers knows which verifiers at the edge ask for changes, and reports up to when each
	// has reported the use that it saw.
	verifiers *verifiers.Polls
	reports   *verifiers.Reports

	hooks  *webhook.Deliverer
	claims *claim.Codes
	outbox *webhook.Outbox

	// useEvents has what requests have noticed about keys, until historyWriter has written it
	// into the histories of the keys.
	useEvents     *useEvents
	historyWriter *historyWriter
	search        *anomaly.Search

	ticker *jobs.Ticker
	bulk   *jobs.Bulk
	// incidents are those of leaked keys. leakReports is held while a report from outside opens
	// one.
	incidents   *incident.Register
	leakReports sync.Mutex

	// unknownIDs has ids that were asked for and that no key has, so that they are not read
	// again. reusedClaims has claims whose code was used a second time, so that the history of
	// their key gets that only once.
	unknownIDs   *lru.Cache[string, struct{}]
	reusedClaims *lru.Cache[string, struct{}]

	// atHome returns an error if the mount may not act by itself, because it may be a copy.
	atHome func(context.Context) error
	// writable is false on a node that may not write. There no workers run, and fence is nil.
	writable bool
	running  *background
	workers  *backgroundWorkers
	fence    *fence.Fence
	// flushing keeps a tick and a sweep from storing the state of reports out of order.
	flushing sync.Mutex
}

const (
	// maxReusedClaims bounds the claims in reusedClaims.
	maxReusedClaims = 4096
	// maxReindex bounds the keys that wait for a new entry in the due index. The others get one
	// when they are next loaded.
	maxReindex = 1024
)

// openEngine reads what an engine needs from storage, and makes its parts, each from those
// before it.
func (b *Backend) openEngine(ctx context.Context, storage logical.Storage) (*engine, error) {
	logger, writable := b.Logger(), b.WriteSafeReplicationState()
	workers := newWorkers(logger)
	access := fence.NewWriteAccess(logger)
	b.mu.Lock()
	former := b.former
	b.mu.Unlock()

	s, err := store.Open(ctx, store.Leading(storage, access), b.clock, b.rand, writable, func(o *store.Options) {
		o.Former = former
		if writable {
			o.Reindex = worker.NewQueue[string](workers.reindex, maxReindex)
		}
	})
	if err != nil {
		return nil, err
	}
	reports, err := readReports(ctx, s, b.clock.Now())
	if err != nil {
		return nil, err
	}
	// Verifications must not wait for it.
	if _, err := s.Config(ctx); err != nil {
		logger.Warn("the configuration could not be read; until it is, no client networks are kept", "error", err)
	}
	runningJobs := jobs.NewRunningJobs(s)
	if writable {
		if err := runningJobs.Open(ctx); err != nil {
			return nil, err
		}
	}

	home := atHome(s, b.site)
	claims := claim.New(s.Claims(), s.ClaimEnds(), b.clock, b.rand)
	hooks := webhook.New(webhook.Options{
		Hooks: s.Webhooks(), Outboxes: s.Outboxes(), Claims: claims, Clock: b.clock, Rand: b.rand, Logger: logger, Resolver: b.resolver, Dial: b.dial,
		MayAct: home,
	})
	box := webhook.NewOutbox(hooks, s.HasHooks, workers.bus, b.SendEvent)

	tracker, incidents := usage.New(b.clock.Now()), incident.NewRecords(s)
	detector := anomaly.New(b.clock.Now())
	search := anomaly.NewSearch(detector)
	seen := &useEvents{
		tracker: tracker, detector: detector, tried: incidents.Tried, writable: writable, queue: worker.NewQueue[useEvent](workers.history, maxUseEvents),
	}
	uses := usage.NewStore(tracker, s.UsagePages(), s.FirstUses(), b.clock, logger, func(o *usage.Options) {
		o.Reports, o.Deleted, o.KeepUnrecorded = reports, deletedIn(s), true
		o.Search, o.FlushSoon, o.OverlapOf = search, workers.tick.Wake, overlapIn(s)
	})
	watch := &rollover.Watch{Tracker: tracker, Uses: uses, Logger: logger}
	ended := evidence.New(s, uses, b.clock, logger)

	keeper := &lifecycle.Keeper{
		Store: s, Clock: b.clock, Rand: b.rand, Uses: uses, Logger: logger,
		Observers: []lifecycle.Observer{
			{Amend: watch.Amend, Due: rollover.Due}, {Before: ended.KeepEnded}, {After: incidents.Committed}, {After: b.metrics.Committed}, {After: box.Committed},
		},
		Unqueued: worker.NewQueue[string](workers.events, lifecycle.MaxUnqueuedKeys), Outbox: box,
		JobOver: func(job string) bool {
			if incident.IDOf(job) != "" {
				return incidents.Over(job)
			}
			return runningJobs.Over(job)
		},
	}
	polls := verifiers.NewPolls(b.clock)
	register := incident.NewRegister(incidents, incident.Options{
		Keeper: keeper, Logger: logger, Outbox: box, Verifiers: incident.AtTheEdge(s, polls, reports), Retention: evidenceRetention(s),
		MayAct:   home,
		Throttle: func() func(context.Context) { return b.newThrottle().wait },
	})
	running := &background{workers, hooks, register}
	var inCharge *fence.Fence
	if writable {
		inCharge = fence.New(s, b.clock, s.Feed().Position().Epoch, logger, access, func() { b.standDown(running, s) })
		inCharge.Superseded(ctx) // takes charge, now or when storage allows
	}
	return &engine{
		logger: logger, store: s, keeper: keeper, tracker: tracker, uses: uses, watch: watch, evidence: ended, refusals: refusals.New(b.clock.Now()),
		verifiers: polls, reports: reports,
		hooks: hooks, claims: claims, outbox: box, useEvents: seen, search: search,
		historyWriter: &historyWriter{store: s, keeper: keeper, uses: uses, watch: watch, events: seen},
		ticker:        jobs.NewTicker(keeper, logger, b.metrics.Ticked), bulk: jobs.NewBulk(runningJobs, keeper, logger), incidents: register,
		unknownIDs: lrucache.New[string, struct{}](maxUnknownIDs), reusedClaims: lrucache.New[string, struct{}](maxReusedClaims),
		atHome: home, writable: writable, running: running, workers: workers, fence: inCharge,
	}, nil
}

// readReports reads up to when verifiers at the edge have reported.
func readReports(ctx context.Context, s *store.Store, now time.Time) (*verifiers.Reports, error) {
	stored, err := s.Reports(ctx)
	if err == nil {
		err = verifiers.CheckReports(stored)
	}
	if err != nil {
		return nil, err
	}
	return verifiers.NewReports(stored, now), nil
}

// deletedIn returns a function that reports whether a key is known to be deleted.
func deletedIn(s *store.Store) func(ctx context.Context, id string) bool {
	return func(ctx context.Context, id string) bool {
		k, err := s.Key(ctx, id)
		return err == nil && (k == nil || !k.Deleted.IsZero())
	}
}

// overlapIn returns a function that returns until when a previous version of a key is accepted, if
// the key is in memory.
func overlapIn(s *store.Store) func(id string) (time.Time, bool) {
	return func(id string) (until time.Time, known bool) {
		k := s.CachedKey(id)
		if k == nil {
			return time.Time{}, false
		}
		for _, v := range k.Versions {
			if v.State == keyring.StateRetiring && !v.AwaitsRotation() {
				until = clock.Later(until, v.AcceptedUntil)
			}
		}
		return until, true
	}
}

// evidenceRetention returns a function that returns for how long evidence is kept.
func evidenceRetention(s *store.Store) func(ctx context.Context) (time.Duration, error) {
	return func(ctx context.Context) (time.Duration, error) {
		conf, err := s.Config(ctx)
		return conf.EvidenceRetention, err
	}
}

// backgroundWorkers do the work for which no request waits.
type backgroundWorkers struct{ tick, bulk, reindex, history, events, bus *worker.Worker }

func newWorkers(logger hclog.Logger) *backgroundWorkers {
	return &backgroundWorkers{
		tick: worker.New("tick", logger), bulk: worker.New("jobs", logger),
		reindex: worker.New("refile", logger), history: worker.New("sightings", logger), events: worker.New("events", logger),
		bus: worker.New("event bus", logger),
	}
}

func (w *backgroundWorkers) all() []*worker.Worker {
	return []*worker.Worker{w.tick, w.bulk, w.history, w.events, w.bus, w.reindex}
}

// start starts the workers. It wakes none: the first call of periodic does, within a minute. So
// a start does no work of its own, unless there are incidents: leaked keys cannot wait.
func (e *engine) start() {
	e.workers.tick.Start(e.tick)
	e.workers.bulk.Start(e.runJobs)
	e.workers.reindex.Start(e.keeper.ReindexQueued)
	e.workers.history.Start(e.historyWriter.run)
	e.workers.events.Start(e.keeper.CopyEvents)
	e.workers.bus.Start(e.outbox.Announce)
	e.hooks.Start()
	e.incidents.Begin()
}

// background has everything that runs without a request.
type background struct {
	workers   *backgroundWorkers
	hooks     *webhook.Deliverer
	incidents *incident.Register
}

// stop stops all of it, within a second.
func (r *background) stop() {
	var all sync.WaitGroup
	for _, w := range r.workers.all() {
		all.Go(func() { w.Stop(clock.System().After) })
	}
	all.Go(r.hooks.Stop)
	all.Go(r.incidents.Stop)
	all.Wait()
}

// standDown stops the work of this process, because another one has taken charge of the mount.
func (b *Backend) standDown(running *background, s *store.Store) {
	defer func() { b.recovered(recover(), "standing down", "") }()
	b.Logger().Warn("another process has taken charge of this mount, so this one answers every request with 503 from now on; " +
		"if this node says that it is active, two nodes do: restart the one that is not Raft's leader")
	running.stop()
	s.Forget()
}
