// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Verifier verifies API keys. Its methods may be called from any goroutine.
type Verifier struct {
	config Config
	engine Engine
	log    *slog.Logger
	start  time.Time        // where mono begins
	wall   func() time.Time // only to measure the skew
	// suspended is for how many nanoseconds the machine was suspended since started, the moment of start.
	suspended atomic.Int64
	machine   func() moment
	started   moment

	feed atomic.Pointer[feedState]
	// file is nil if there is no cache file. saved is the state of the feed that it had at the start.
	file      *cacheFile
	saved     atomic.Pointer[feedState]
	shortcuts *shortcuts
	cache     *cache
	aliases   *digests[keyID] // the keys of imported tokens, which have no id in them
	negatives *digests[negative]
	known     *lookupQueue
	unknown   *lookupQueue
	budgets   budgets
	usage     *usage
	stats     stats

	// records guards everything that decides whether a record is as new as the feed:
	// changes, roles and wrongMarks below, and the changes to the cache that go with
	// them. A request that a shortcut accepts does not take it.
	records sync.Mutex
	changes changes
	roles   map[string]*sharedRole
	// wrongMarks are marks that turned out to be wrong: a key exists whose id does not
	// have them.
	wrongMarks token.Marks

	// distrust makes the next poll ask for a reset. followed means that Vault may take this run for one that
	// has followed its changes. abandoned has former runs that are not signed off yet. Only the goroutine that
	// polls uses them.
	distrust, followed bool
	abandoned          []string

	kick        chan struct{}
	synced      chan struct{} // closed by firstSync, at the first good answer
	firstSync   sync.Once
	skew        atomic.Int64
	lookupsFail atomic.Bool
	// lookupItems is the greatest number of ids and digests in one lookup.
	lookupItems atomic.Int32
	mount       atomic.Pointer[mountFacts]
	// noMemory is set once the engine has refused a lookup with InMemory. Later ones do
	// not have it.
	noMemory atomic.Bool
	// filled is when a flood of unknown keys last made the verifier fill the cache.
	filled atomic.Int64
	status struct {
		sync.Mutex
		feedError error
		stale     bool // it was logged that MaxStale is over
	}

	// resets wakes confirm, after a reset or a long outage. unconfirmed is about how many cached keys it has
	// still to look up. confirmed is the generation of which it has looked up all.
	resets      chan struct{}
	unconfirmed atomic.Int64
	confirmed   atomic.Uint32

	// life ends with Close. background counts the goroutines that Close waits for.
	life       context.Context //nolint:containedctx // it is that of the verifier, which outlives every call
	end        context.CancelFunc
	background sync.WaitGroup
	running    atomic.Bool
	ran        chan struct{}
	closing    sync.Once
	closed     error
}

// New returns a verifier that does no I/O yet: start it with Run. The error names the
// field of c that cannot be used.
func New(c Config) (*Verifier, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	v := &Verifier{
		config: c, engine: c.Engine, log: c.Logger, start: time.Now(), wall: c.WallClock, machine: machineTime,
		shortcuts: newShortcuts(c.CacheSize, c.MaxUnreported), aliases: newDigests[keyID](c.CacheSize), negatives: newDigests[negative](maxNegatives),
		changes: changes{maximum: maxChanged}, roles: map[string]*sharedRole{},
		followed: true, kick: make(chan struct{}, 1), resets: make(chan struct{}, 1), ran: make(chan struct{}), synced: make(chan struct{}),
	}
	v.started = v.machine()
	v.cache = newCache(c.CacheSize, v.shortcuts)
	v.changes.reset(0, 0)
	v.feed.Store(&feedState{good: -1})
	v.mount.Store(&mountFacts{})
	v.filled.Store(-int64(floodFillEvery))
	v.known = newLookupQueue(v, 4, knownQueue, 0)
	v.unknown = newLookupQueue(v, 2, unknownQueue, unknownKeyPause)
	v.budgets.knownKeys.open(c.KnownRate)
	v.budgets.wrongSecrets.open(c.KnownRate)
	v.budgets.unknownKeys.open(c.UnknownRate)
	v.usage = newUsage(v)
	v.file = newCacheFile(v, c.CacheFile)
	v.lookupItems.Store(batchItems)
	v.life, v.end = context.WithCancel(context.Background())
	return v, nil
}

const (
	// maxNegatives bounds the cached digests that belong to no key. Each takes about
	// 200 bytes.
	maxNegatives = 20_000
	// knownQueue and unknownQueue bound the questions that wait for a lookup, in each
	// queue.
	knownQueue   = 50_000
	unknownQueue = 5_000
	// maxWaiting bounds the requests that wait for answers in one queue. A waiting
	// request takes much more memory than a question, because of its header and the
	// like.
	maxWaiting = 5_000
)

// isLabel reports whether the engine accepts s as a name or a source.
func isLabel(s string) bool {
	const longest = 128
	return len(s) <= longest && !strings.ContainsFunc(s, func(r rune) bool {
		return (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && (r < '-' || r > ':') && r != '_' // from - to : there are . / 0 to 9
	})
}

// CheckSource returns an error unless uses can be counted under source. See
// Check.Source.
func CheckSource(source string) error {
	if !isLabel(source) {
		return errors.New("source must be at most 128 of A-Z a-z 0-9 _ . : / -")
	}
	return nil
}

func (c Config) withDefaults() (Config, error) {
	if c.Engine == nil {
		if c.Vault == nil {
			return c, errors.New("vault is required: a client of the vault that has the engine")
		}
		c.Engine = OnVault(c.Vault)
	}
	if c.Name == "" || !isLabel(c.Name) {
		return c, errors.New("name must be 1 to 128 of A-Z a-z 0-9 _ . : / -")
	}
	if err := CheckSource(c.Source); err != nil {
		return c, err
	}
	for _, d := range []struct {
		name             string
		value            *time.Duration
		byDefault, least time.Duration
	}{
		{"poll interval", &c.PollInterval, time.Second, 10 * time.Millisecond},
		{"max stale", &c.MaxStale, 10 * time.Minute, time.Second},
		{"report interval", &c.ReportInterval, 10 * time.Second, 10 * time.Millisecond},
		{"request timeout", &c.RequestTimeout, 2 * time.Second, time.Millisecond},
	} {
		if *d.value == 0 {
			*d.value = d.byDefault
		}
		if *d.value < d.least {
			return c, fmt.Errorf("%s must be at least %s, got %s", d.name, d.least, *d.value)
		}
	}
	if c.WallClock == nil {
		c.WallClock = time.Now
	}
	c.CacheSize = cmp.Or(c.CacheSize, 100_000)
	c.MaxUnreported = cmp.Or(c.MaxUnreported, max(100_000, c.CacheSize))
	c.UnknownRate = cmp.Or(c.UnknownRate, 500)
	c.KnownRate = cmp.Or(c.KnownRate, 5000)
	if c.VerifyTimeout < 0 {
		return c, fmt.Errorf("verify timeout must not be negative, got %s", c.VerifyTimeout)
	}
	if c.CacheSize < 0 || c.MaxUnreported < 0 || c.UnknownRate < 0 || c.KnownRate < 0 {
		return c, errors.New("cache size, max unreported and rates must not be negative")
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}

// Run follows the feed of changes and reports use until ctx ends, whose cause it
// returns. It then reports what is left, for at most RequestTimeout, and logs it if
// that fails. If Close ends Run, Close does this last report. Without Run, the verifier
// asks the engine about every key each time.
func (v *Verifier) Run(ctx context.Context) error {
	if v.running.Swap(true) {
		return errors.New("the verifier runs already")
	}
	defer close(v.ran)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(v.life, stop)()
	v.file.begin(ctx)
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { v.follow(running); return nil })
	group.Go(func() error { v.usage.gather(running); return nil })
	group.Go(func() error { v.usage.run(running); return nil })
	group.Go(func() error { v.revalidate(running); return nil })
	group.Go(func() error { v.confirm(running); return nil })
	if v.config.FirstFill {
		group.Go(func() error { v.fill(running); return nil })
	}
	_ = group.Wait() // they end with ctx, and have no errors
	if v.life.Err() == nil {
		v.reportLast(ctx)
	}
	return context.Cause(ctx)
}

func (v *Verifier) reportLast(ctx context.Context) {
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.config.RequestTimeout)
	defer cancel()
	if !v.usage.report(last) {
		kinds, uses := v.usage.outstanding()
		v.log.Warn("not all use could be reported at the end; it is lost, unless Close still reports it", "kinds", kinds, "uses", uses)
	}
}

// Close ends Run and every goroutine of the verifier, reports the uses that are left, and
// signs off, so that no incident waits for this verifier. With a CacheFile it does not sign off:
// the next process can accept what is in the file, and replaces this verifier.
// Close returns when ctx ends at the latest, even if the Engine ignores its context.
// The error says how many uses were not reported. Further calls wait for the first one
// and return its error. The verifier cannot be used afterwards.
func (v *Verifier) Close(ctx context.Context) error {
	v.closing.Do(func() { v.closed = v.close(ctx) })
	return v.closed
}

func (v *Verifier) close(ctx context.Context) error {
	v.end()
	v.known.stop()
	v.unknown.stop()
	runs := v.running.Swap(true)
	reported := make(chan bool, 1)
	go func() {
		if runs {
			<-v.ran
		}
		v.background.Wait()
		v.acceptNothing()
		all := ctx.Err() == nil && v.usage.report(ctx)
		if runs {
			v.file.finish(all)
		}
		if all && runs {
			v.signOffAbandoned(ctx)
			if !v.file.kept() {
				v.signOff(ctx, v.usage.thisRun.Load().id)
			}
		}
		reported <- all
	}()
	select {
	case all := <-reported:
		if all {
			return nil
		}
	case <-ctx.Done():
		v.acceptNothing()
		select {
		case all := <-reported: // at the last moment
			if all {
				return nil
			}
		default:
		}
	}
	switch _, uses := v.usage.outstanding(); {
	case uses == 0:
		return ctx.Err()
	case ctx.Err() != nil:
		return fmt.Errorf("%d uses could not be reported: %w", uses, ctx.Err())
	default:
		return fmt.Errorf("%d uses could not be reported", uses)
	}
}

// acceptNothing stops the verifier from accepting cached keys. An answer of the feed
// that comes after Close has begun does not undo that.
func (v *Verifier) acceptNothing() {
	v.records.Lock()
	defer v.records.Unlock()
	over := *v.feed.Load()
	over.good, over.beforeReset = -1, nil
	v.feed.Store(&over)
}

// pollNow makes follow poll the feed at once instead of at the next interval.
func (v *Verifier) pollNow() { loop.Wake(v.kick) }

// revalidateAfter returns the age at which the record of a key is fetched again. It
// depends on the id, so that records are spread over the third quarter of recordLife.
func (v *Verifier) revalidateAfter(id keyID) mono {
	h := fnv.New32a()
	_, _ = h.Write(id[:]) // it never fails
	const steps = 1024
	return mono(recordLife/2 + recordLife/4*time.Duration(h.Sum32()%steps)/steps)
}

// revalidate looks at one part of revalidateParts of the cache each revalidateEvery,
// and so at all of it about once a minute. A million entries at once would push
// everything else out of the processor's caches.
const (
	revalidateEvery = 5 * time.Second
	revalidateParts = 12
)

// revalidate fetches records again before they are too old to be used, until ctx ends.
func (v *Verifier) revalidate(ctx context.Context) {
	for ctx.Err() == nil {
		var due []keyID
		seen := 0
		for e := range v.cache.entries() {
			if v.isDue(e) {
				due = append(due, e.id)
			}
			if seen++; seen > v.cache.len()/revalidateParts {
				v.known.refetch(due)
				due, seen = nil, 0
				if v.pause(ctx, revalidateEvery); ctx.Err() != nil {
					return
				}
			}
		}
		v.known.refetch(due)
		v.pause(ctx, revalidateEvery)
	}
}

// isDue reports whether e is old enough to be fetched again, can still be used, and is
// still cached.
func (v *Verifier) isDue(e *entry) bool {
	return e.usable(v.feed.Load()) && e.age.fetched().start()+v.revalidateAfter(e.id) <= v.now() && v.cache.peek(e.id) == e
}
