// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// engine is a simple stand-in for the secrets engine, with records in a map and a list of
// all changes. Its clock is that of the test plus ahead.
type engine struct {
	mu      sync.Mutex
	ahead   time.Duration
	epoch   int
	seq     uint64
	log     []change
	keys    map[string]*record.Record
	imports map[token.Digest]string
	reports []verifier.Report
	lookups []verifier.LookupRequest
	syncs   []verifier.SyncRequest

	// These fields delay, change or refuse answers.
	delay     time.Duration        // of each answer
	pageDelay func() time.Duration // in addition, for the pages of a first fill
	// page is the largest number of keys on a page, 0 for no limit. endless makes the first
	// page follow the last one.
	page      int
	endless   bool
	down      bool
	hang      bool
	spoilSync func(*verifier.SyncAnswer)
	spoilLook func(*verifier.LookupAnswer)
	// spoilReport is called with each report that arrives.
	spoilReport func(verifier.Report, *verifier.ReportAnswer)
	refuse      func(verifier.LookupRequest) bool
	refuseWith  func(verifier.LookupRequest) error // takes precedence if it returns an error
	noReports   bool
	// tellsImports is set if lookups say whether anything was imported.
	tellsImports bool
	// hasMemory is set if lookups support InMemory. All keys are in memory, except for
	// those in cold.
	hasMemory bool
	cold      map[string]bool
	// marks are in all ids. Verifiers get them while there are no imports.
	marks token.Marks
	// forgetful is set if requests are not stored. askedFor counts the keys in them.
	forgetful bool
	askedFor  int
}

type change struct {
	seq      uint64
	id, role string
}

func newEngine() *engine {
	return &engine{epoch: 1, keys: map[string]*record.Record{}, imports: map[token.Digest]string{}}
}

var errDown = errors.New("connection refused")

func (e *engine) now() time.Time { return time.Now().Add(e.ahead).UTC() }

func (e *engine) epochName() string { return fmt.Sprintf("epoch-%d", e.epoch) }

// way returns the error that a request gets on its way to the engine.
func (e *engine) way(ctx context.Context) error {
	e.mu.Lock()
	down, hang := e.down, e.hang
	e.mu.Unlock()
	if hang {
		<-ctx.Done()
		return ctx.Err()
	}
	if down {
		return errDown
	}
	return nil
}

func (e *engine) back(ctx context.Context) error {
	e.mu.Lock()
	delay := e.delay
	e.mu.Unlock()
	if delay == 0 {
		return nil
	}
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (e *engine) Sync(ctx context.Context, r verifier.SyncRequest) (verifier.SyncAnswer, error) {
	if err := e.way(ctx); err != nil {
		return verifier.SyncAnswer{}, err
	}
	e.mu.Lock()
	e.syncs = append(e.syncs, r)
	a := verifier.SyncAnswer{Epoch: e.epochName(), Seq: e.seq, Now: e.now().Truncate(time.Millisecond)}
	if r.Epoch != a.Epoch || r.Seq > e.seq {
		a.Reset = true
	} else {
		for _, c := range e.log {
			if c.seq > r.Seq && c.id != "" && !slices.Contains(a.Changed, c.id) {
				a.Changed = append(a.Changed, c.id)
			}
			if c.seq > r.Seq && c.role != "" && !slices.Contains(a.Roles, c.role) {
				a.Roles = append(a.Roles, c.role)
			}
		}
	}
	if len(e.imports) == 0 {
		a.IDMarks = e.marks
	}
	spoil := e.spoilSync
	e.mu.Unlock()
	if spoil != nil {
		spoil(&a)
	}
	return a, e.back(ctx)
}

func (e *engine) Lookup(ctx context.Context, r verifier.LookupRequest) (verifier.LookupAnswer, error) {
	if err := e.way(ctx); err != nil {
		return verifier.LookupAnswer{}, err
	}
	e.mu.Lock()
	e.askedFor += len(r.KeyIDs) + len(r.Digests)
	if !e.forgetful {
		e.lookups = append(e.lookups, r)
	}
	a := verifier.LookupAnswer{Epoch: e.epochName(), Seq: e.seq, Now: e.now().Truncate(time.Millisecond)}
	if e.refuse != nil && e.refuse(r) {
		e.mu.Unlock()
		return a, errDown
	}
	if e.refuseWith != nil {
		if err := e.refuseWith(r); err != nil {
			e.mu.Unlock()
			return a, err
		}
	}
	a.NoImports = e.tellsImports && len(e.imports) == 0
	a.FromMemory = e.hasMemory
	told := map[string]int{}
	tell := func(id string, presented token.Digest) {
		at, twice := told[id]
		if !twice {
			at = len(a.Records)
			told[id] = at
			a.Records = append(a.Records, hideImported(e.keys[id]))
		}
		for i := range e.keys[id].Versions {
			if e.keys[id].Versions[i].Digest == presented {
				a.Records[at].Versions[i].Digest = presented
			}
		}
	}
	for _, id := range r.KeyIDs {
		if e.keys[id] == nil {
			a.Missing = append(a.Missing, id)
		} else {
			tell(id, token.Digest{})
		}
	}
	for _, d := range r.Digests {
		if id, ok := e.imports[d]; !ok || e.keys[id] == nil {
			a.Missing = append(a.Missing, d.Hex())
		} else {
			tell(id, d)
		}
	}
	for _, asked := range r.InMemory {
		if e.hasMemory && e.keys[asked] != nil && !e.cold[asked] {
			tell(asked, token.Digest{})
		}
		for d, id := range e.imports {
			if e.hasMemory && d.Hex() == asked {
				tell(id, d)
			}
		}
	}
	if r.Limit > 0 {
		ids := slices.DeleteFunc(slices.Collect(maps.Keys(e.keys)), func(id string) bool { return id <= r.After || e.keys[id].Imported })
		slices.Sort(ids)
		limit := r.Limit
		if e.page > 0 {
			limit = min(limit, e.page)
		}
		if e.endless {
			a.Next = fmt.Sprintf("!%d", e.askedFor+len(e.lookups)) // before all ids, and never the one before
		}
		for i, id := range ids {
			if i == limit {
				a.Next = ids[i-1]
				break
			}
			tell(id, token.Digest{})
		}
	}
	spoil, pageDelay := e.spoilLook, e.pageDelay
	e.mu.Unlock()
	if spoil != nil {
		spoil(&a)
	}
	if r.Limit > 0 && pageDelay != nil {
		time.Sleep(pageDelay())
	}
	return a, e.back(ctx)
}

// hideImported returns a copy of a record without the digests that only those who present
// them may get.
func hideImported(r *record.Record) *record.Record {
	shown := *r
	shown.Versions = slices.Clone(r.Versions)
	for i := range shown.Versions {
		if shown.Versions[i].Imported {
			shown.Versions[i].Digest = token.Digest{}
		}
	}
	return &shown
}

func (e *engine) Report(ctx context.Context, r verifier.Report) (a verifier.ReportAnswer, err error) {
	if err := e.way(ctx); err != nil {
		return a, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.noReports {
		return a, errDown
	}
	e.reports = append(e.reports, r)
	if e.spoilReport != nil {
		e.spoilReport(r, &a)
	}
	return a, nil
}

// set changes how the engine behaves.
func (e *engine) set(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

// restart makes the engine start again, as on another node.
func (e *engine) restart() {
	e.set(func() { e.epoch++; e.seq = 0; e.log = nil })
}

// change applies f to a copy of a key's record and publishes that.
func (e *engine) change(id string, f func(r *record.Record)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := *e.keys[id]
	r.Versions = slices.Clone(r.Versions)
	f(&r)
	e.keys[id] = &r
	e.seq++
	e.log = append(e.log, change{seq: e.seq, id: id})
}

// changeRole applies f to the records of all keys, which have the same role, and publishes that.
func (e *engine) changeRole(f func(r *record.Record)) {
	const role = "trading"
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, k := range e.keys {
		if k.Role == role {
			r := *k
			r.Versions = slices.Clone(r.Versions)
			f(&r)
			e.keys[id] = &r
		}
	}
	e.seq++
	e.log = append(e.log, change{seq: e.seq, role: role})
}

// key makes a key with one active version.
func (e *engine) key(t testing.TB) (id, apiKey string) {
	t.Helper()
	id = must(token.NewID(rand.Reader))
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.marks) > 0 {
		id = e.marks.Put(id)
	}
	apiKey = newToken(t, id)
	e.keys[id] = &record.Record{
		KeyID: id, Name: "name-" + id, Role: "trading", Enabled: true, Scopes: []string{"orders:read", "orders:write"}, Recorded: e.now(),
		Versions: []record.Version{{Number: 1, Digest: token.Sum(apiKey), Life: record.Life{State: record.StateActive}}},
	}
	e.seq++
	e.log = append(e.log, change{seq: e.seq, id: id})
	return id, apiKey
}

func (e *engine) manyKeys(t *testing.T, n int) (ids, apiKeys []string) {
	ids, apiKeys = make([]string, n), make([]string, n)
	for i := range n {
		ids[i], apiKeys[i] = e.key(t)
	}
	return ids, apiKeys
}

// imported makes a key of a token that another system made.
func (e *engine) imported(t testing.TB, apiKey string) (id string) {
	t.Helper()
	id, _ = e.key(t)
	e.change(id, func(r *record.Record) {
		r.Imported = true
		r.Versions[0].Imported = true
		r.Versions[0].Digest = token.Sum(apiKey)
	})
	e.set(func() { e.imports[token.Sum(apiKey)] = id })
	return id
}

func newToken(t testing.TB, id string) string {
	t.Helper()
	return must(token.New(rand.Reader, token.Format{}, id))
}

// rotate adds an active version. The former one is accepted for the overlap.
func (e *engine) rotate(t testing.TB, id string, overlap time.Duration) (apiKey string) {
	t.Helper()
	apiKey = newToken(t, id)
	e.change(id, func(r *record.Record) {
		now := e.now()
		last := &r.Versions[len(r.Versions)-1]
		last.State, last.SupersededTime, last.SupersededBy = record.StateRetiring, now, last.Number+1
		last.OverlapEnds, last.AcceptedUntil = now.Add(overlap), now.Add(overlap)
		r.Recorded = now
		r.Versions = append(r.Versions, record.Version{Number: last.Number + 1, Digest: token.Sum(apiKey), Life: record.Life{State: record.StateActive}})
	})
	return apiKey
}

func (e *engine) revoke(id string) {
	e.change(id, func(r *record.Record) {
		r.Recorded = e.now()
		v := r.Version(1)
		v.State, v.EndedTime = record.StateRevoked, e.now()
	})
}

func (e *engine) remove(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.keys, id)
	e.seq++
	e.log = append(e.log, change{seq: e.seq, id: id})
}

func (e *engine) asked() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.lookups)
}

func (e *engine) wantLookups(t *testing.T, want int) {
	t.Helper()
	if got := e.asked(); got != want {
		t.Errorf("%d lookups, want %d", got, want)
	}
}

// edge is a running verifier.
type edge struct {
	*verifier.Verifier
	t      testing.TB
	engine *engine
	stop   func()
}

// start runs a verifier until the test is over.
func start(t testing.TB, e *engine, change ...func(*verifier.Config)) *edge {
	t.Helper()
	c := verifier.Config{Engine: e, Name: "edge-1", Source: "eu", Logger: slog.New(slog.DiscardHandler)}
	for _, f := range change {
		f(&c)
	}
	v := must(verifier.New(c))
	v.SetMachine("", func() time.Duration { return 0 }, time.Now) // the uptime would not fit the clock of a bubble
	ctx, cancel := context.WithCancel(t.Context())
	ran := make(chan error, 1)
	go func() { ran <- v.Run(ctx) }()
	once := sync.OnceFunc(func() {
		cancel()
		if err := <-ran; !errors.Is(err, context.Canceled) {
			t.Errorf("Run ended with %v", err)
		}
		_ = v.Close(context.WithoutCancel(ctx))
	})
	t.Cleanup(once)
	return &edge{Verifier: v, t: t, engine: e, stop: once}
}

// polled starts a verifier in a bubble, and waits for its first poll.
func polled(t *testing.T, e *engine, change ...func(*verifier.Config)) *edge {
	t.Helper()
	v := start(t, e, change...)
	synctest.Wait()
	return v
}

// withKey returns an engine with one key, and a verifier that has polled it.
func withKey(t *testing.T, change ...func(*verifier.Config)) (e *engine, v *edge, id, apiKey string) {
	t.Helper()
	e = newEngine()
	id, apiKey = e.key(t)
	return e, polled(t, e, change...), id, apiKey
}

// withCachedKey is withKey after the verifier has accepted the key once.
func withCachedKey(t *testing.T, change ...func(*verifier.Config)) (e *engine, v *edge, id, apiKey string) {
	t.Helper()
	e, v, id, apiKey = withKey(t, change...)
	v.accepts(apiKey)
	return e, v, id, apiKey
}

func (v *edge) verify(apiKey string, check ...verifier.Check) verifier.Result {
	v.t.Helper()
	c := verifier.Check{}
	if len(check) > 0 {
		c = check[0]
	}
	r, err := v.Verify(v.t.Context(), apiKey, c)
	if (err != nil) != (r.Verdict == verifier.Unavailable) || err != nil && !errors.Is(err, verifier.ErrUnavailable) {
		v.t.Errorf("%s with the error %v", r.Verdict, err)
	}
	if r.Verdict == verifier.Unavailable && r.RetryAfter <= 0 {
		v.t.Error("unavailable without when to ask again")
	}
	return r
}

func (v *edge) accepts(apiKey string, check ...verifier.Check) verifier.Result {
	v.t.Helper()
	r := v.verify(apiKey, check...)
	if r.Verdict != verifier.Accepted || r.Code != record.CodeValid {
		v.t.Fatalf("%s %s, want accepted", r.Verdict, r.Code)
	}
	if r.Key == nil || r.Version == nil {
		v.t.Fatal("accepted without the key")
	}
	return r
}

func (v *edge) acceptsAll(apiKeys []string) {
	v.t.Helper()
	for _, apiKey := range apiKeys {
		v.accepts(apiKey)
	}
}

func (v *edge) refuses(code record.Code, apiKey string, check ...verifier.Check) {
	v.t.Helper()
	r := v.verify(apiKey, check...)
	if r.Verdict != verifier.Refused || r.Code != code {
		v.t.Fatalf("%s %s, want refused %s", r.Verdict, r.Code, code)
	}
}

func (v *edge) unavailable(apiKey string) {
	v.t.Helper()
	r := v.verify(apiKey)
	if r.Verdict != verifier.Unavailable || r.Code != "" {
		v.t.Fatalf("%s %s, want unavailable", r.Verdict, r.Code)
	}
}
