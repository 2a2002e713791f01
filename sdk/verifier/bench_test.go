// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// population is a verifier with many cached keys.
type population struct {
	*verifier.Verifier
	engine *engine
	keys   []string
	// bytes is how much heap each cached key takes.
	bytes float64
}

// Each population is made once, because a million keys take a while.
var (
	onlyOne  = sync.OnceValue(func() *population { return populate(1) })
	thousand = sync.OnceValue(func() *population { return populate(1000) })
	million  = sync.OnceValue(func() *population { return populate(1_000_000) })
)

var populations = []struct {
	name string
	of   func() *population
}{{"keys=1", onlyOne}, {"keys=1000", thousand}, {"keys=1000000", million}}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// tokenBytes is the size of a token in the benchmarks: its text as the allocator rounds it
// up, and the string in the slice.
const tokenBytes = 64 + 16

// populate returns a verifier that has cached n keys by a first fill. All benchmarks use
// it, so nobody closes it.
func populate(n int) *population {
	p := &population{engine: newEngine()}
	before := heap()
	p.keys = make([]string, n)
	p.Verifier = must(verifier.New(verifier.Config{
		Engine: pages{p.engine, p}, Name: "bench", CacheSize: max(n, 1000), FirstFill: true,
	}))
	go func() { _ = p.Run(context.Background()) }()
	for start := time.Now(); p.Health().CachedKeys < n; time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > 5*time.Minute {
			panic(fmt.Sprintf("%d of %d keys are cached: %+v", p.Health().CachedKeys, n, p.Stats()))
		}
	}
	rand.Shuffle(n, func(i, j int) { p.keys[i], p.keys[j] = p.keys[j], p.keys[i] })
	p.hits(p.keys) // the first use of each key costs more than later ones
	p.bytes = (float64(heap()-before) - tokenBytes*float64(n)) / float64(n)
	return p
}

// pages is an engine that makes up its keys when it is asked for them. A second copy of a
// million records would disturb the measurement of the first.
type pages struct {
	*engine
	p *population
}

func (e pages) Lookup(ctx context.Context, r verifier.LookupRequest) (verifier.LookupAnswer, error) {
	e.mu.Lock()
	a := verifier.LookupAnswer{Epoch: e.epochName(), Seq: e.seq, Now: e.now()}
	e.mu.Unlock()
	if r.Limit > 0 {
		from, _ := strconv.Atoi(r.After)
		to := min(from+r.Limit, len(e.p.keys))
		for i := from; i < to; i++ {
			e.p.keys[i] = benchToken(benchID(i))
			a.Records = append(a.Records, benchRecord(i))
		}
		if to < len(e.p.keys) {
			a.Next = strconv.Itoa(to)
		}
		return a, nil
	}
	for _, id := range r.KeyIDs {
		if i, err := strconv.Atoi(id); err == nil && i < len(e.p.keys) {
			a.Records = append(a.Records, benchRecord(i))
		} else {
			a.Missing = append(a.Missing, id)
		}
	}
	for _, d := range r.Digests {
		a.Missing = append(a.Missing, d.Hex())
	}
	return a, ctx.Err()
}

// Report drops the report. Collecting a list of them as garbage would disturb the measured
// times.
func (pages) Report(context.Context, verifier.Report) (verifier.ReportAnswer, error) {
	return verifier.ReportAnswer{}, nil
}

func benchRecord(i int) *record.Record {
	id := benchID(i)
	return &record.Record{
		KeyID: id, Name: "client-" + strconv.Itoa(i), Role: "trading", Enabled: true,
		Scopes: []string{"orders:read", "orders:write"}, Recorded: time.Unix(1_800_000_000, 0),
		Versions: []record.Version{{Number: 1, Digest: token.Sum(benchToken(id)), Life: record.Life{State: record.StateActive}}},
	}
}

func benchID(i int) string { return fmt.Sprintf("%012d", i) }

// benchToken returns the token for an id, which is always the same.
func benchToken(id string) string {
	digest := sha256.Sum256([]byte(id))
	return must(token.New(rand.NewChaCha8(digest), token.Format{}, id))
}

// requests has tokens as a server has them when it verifies: in buffers that it uses again
// and again.
type requests struct {
	tokens []string
	text   []byte
}

// next takes the next n tokens, evenly or, if draw is not nil, as drawn.
func (r *requests) next(p *population, from, n int, draw *rand.Zipf) {
	r.tokens, r.text = r.tokens[:0], slices.Grow(r.text[:0], 64*n)
	for i := range n {
		start := len(r.text)
		at := (from + i) % len(p.keys)
		if draw != nil {
			at = int(draw.Uint64())
		}
		r.text = append(r.text, p.keys[at]...)
		r.tokens = append(r.tokens, unsafe.String(&r.text[start], len(r.text)-start)) //nolint:gosec // nobody keeps them until the next ones
	}
}

// hits verifies tokens, which must all be accepted.
func (p *population) hits(tokens []string) {
	ctx := context.Background()
	for _, apiKey := range tokens {
		r, err := p.Verify(ctx, apiKey, verifier.Check{})
		if err != nil || r.Verdict != verifier.Accepted {
			panic(fmt.Sprintf("%s %s %v", r.Verdict, r.Code, err))
		}
	}
}

var sink byte

// hash computes the SHA-256 of a token n times. It is the unit in which hits are measured.
func hash(text []byte, n int) {
	for range n {
		digest := sha256.Sum256(text)
		sink = digest[0]
	}
}

// perRound is how many operations are measured at once. It is small, so that most rounds
// are not interrupted.
const perRound = 128

// ratio returns what a hit costs in units of hash. Both are measured in turns, so that
// other programs affect them alike. typical is the median of the rounds, and best what the
// machine could do if nothing else ran.
func (p *population) ratio(rounds int, draw *rand.Zipf, hits func(tokens []string)) (typical, best float64) {
	text := []byte(p.keys[0])
	at := 0
	var r requests
	costs, floors := make([]time.Duration, rounds), make([]time.Duration, rounds)
	for i := range rounds {
		start := time.Now()
		hash(text, perRound)
		floors[i] = time.Since(start)
		r.next(p, at, perRound, draw)
		start = time.Now()
		hits(r.tokens)
		costs[i] = time.Since(start)
		at += perRound
	}
	slices.Sort(costs)
	slices.Sort(floors)
	of := func(i int) float64 { return float64(costs[i]) / float64(floors[i]) }
	return of(rounds / 2), of(0)
}

func BenchmarkVerifySHA256Floor(b *testing.B) {
	text := []byte(benchToken(benchID(0)))
	for b.Loop() {
		hash(text, 1)
	}
}

func BenchmarkVerifyHit(b *testing.B) {
	for _, c := range populations {
		b.Run(c.name, func(b *testing.B) {
			p := c.of()
			var r requests
			b.ReportAllocs()
			b.ResetTimer()
			for done := 0; done < b.N; done += perRound {
				b.StopTimer()
				r.next(p, done, min(perRound, b.N-done), nil)
				b.StartTimer()
				p.hits(r.tokens)
			}
			b.StopTimer()
			b.ReportMetric(p.bytes, "B/key")
		})
	}
}

// plainCache is what one would write without much thought: a map of records by the SHA-256
// of their tokens, and a lock. It does not follow changes, and never drops a key.
type plainCache struct {
	mu   sync.RWMutex
	keys map[token.Digest]*plainKey
}

type plainKey struct {
	*record.Record
	uses atomic.Uint64
}

func (c *plainCache) hits(tokens []string) {
	for _, apiKey := range tokens {
		now, digest := time.Now(), token.Sum(apiKey)
		c.mu.RLock()
		key := c.keys[digest]
		c.mu.RUnlock()
		if verdict := key.Judge(now, &key.Versions[0], record.Query{Digest: digest}); verdict.Code != record.CodeValid {
			panic(verdict.Code)
		}
		key.uses.Add(1)
	}
}

// BenchmarkVerifyBesideItsHash compares a hit with the SHA-256 of its token, and with a hit
// of a plain cache of the same keys. Keys are used evenly, or a few of them often, as in
// real traffic. The result is the median of five measurements.
func BenchmarkVerifyBesideItsHash(b *testing.B) {
	for _, of := range []func() *population{thousand, million} {
		p := of()
		plain := plainCache{keys: map[token.Digest]*plainKey{}}
		for _, apiKey := range p.keys {
			r, _ := p.Verify(b.Context(), apiKey, verifier.Check{})
			plain.keys[token.Sum(apiKey)] = &plainKey{Record: r.Key}
		}
		zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, uint64(len(p.keys)-1))
		for _, used := range []struct {
			name string
			draw *rand.Zipf
		}{{"evenly", nil}, {"zipf", zipf}} {
			b.Run(fmt.Sprintf("keys=%d/%s", len(p.keys), used.name), func(b *testing.B) {
				for b.Loop() {
				}
				var ours, others [5]float64
				for i := range ours {
					ours[i], _ = p.ratio(1000, used.draw, p.hits)
					others[i], _ = p.ratio(1000, used.draw, plain.hits)
				}
				slices.Sort(ours[:])
				slices.Sort(others[:])
				b.ReportMetric(ours[2], "hashes/hit")
				b.ReportMetric(others[2], "hashes/plain-hit")
			})
		}
	}
}

func BenchmarkVerifyHitParallel(b *testing.B) {
	for _, c := range populations {
		for _, goroutines := range []int{1, 2, 4, 8} {
			b.Run(fmt.Sprintf("%s/goroutines=%d", c.name, goroutines), func(b *testing.B) {
				p := c.of()
				b.ResetTimer()
				var all sync.WaitGroup
				for g := range goroutines {
					all.Go(func() {
						var r requests
						at := g * len(p.keys) / goroutines
						for left := b.N / goroutines; left > 0; left -= len(r.tokens) {
							r.next(p, at, min(perRound, left), nil)
							at += len(r.tokens)
							p.hits(r.tokens)
						}
					})
				}
				all.Wait()
			})
		}
	}
}

// BenchmarkVerifyHitBehindAStorm verifies keys while the feed names a thousand changed keys
// ten times a second.
func BenchmarkVerifyHitBehindAStorm(b *testing.B) {
	p := thousand()
	stop := make(chan struct{})
	var storm sync.WaitGroup
	storm.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
			}
			p.engine.set(func() {
				p.engine.log = p.engine.log[:0]
				p.engine.seq++
				for i := range 1000 {
					p.engine.log = append(p.engine.log, change{seq: p.engine.seq, id: benchID(i)})
				}
			})
		}
	})
	b.ResetTimer()
	ctx := b.Context()
	unavailable := 0
	for i := range b.N {
		r, _ := p.Verify(ctx, p.keys[i%len(p.keys)], verifier.Check{})
		if r.Verdict == verifier.Refused {
			b.Fatalf("refused %s", r.Code)
		}
		if r.Verdict == verifier.Unavailable {
			unavailable++
		}
	}
	b.StopTimer()
	close(stop)
	storm.Wait()
	b.ReportMetric(float64(unavailable)/float64(b.N), "unavailable/op")
}

func BenchmarkVerifyMalformed(b *testing.B) {
	p := thousand()
	b.ReportAllocs()
	for b.Loop() {
		if r, _ := p.Verify(b.Context(), "key 0123456789ab", verifier.Check{}); r.Verdict != verifier.Refused {
			b.Fatal(r.Verdict)
		}
	}
}

func BenchmarkVerifyNegative(b *testing.B) {
	p := thousand()
	unknown := benchToken("zzzzzzzzzzzz")
	b.ReportAllocs()
	for b.Loop() {
		if r, _ := p.Verify(b.Context(), unknown, verifier.Check{}); r.Verdict != verifier.Refused {
			b.Fatal(r.Verdict)
		}
	}
}

// BenchmarkVerifyMiss verifies keys that are not cached, 64 at a time, with an engine in
// the same process.
func BenchmarkVerifyMiss(b *testing.B) {
	p := &population{engine: newEngine(), keys: make([]string, 100_000)}
	for i := range p.keys {
		p.keys[i] = benchToken(benchID(i))
	}
	v := must(verifier.New(verifier.Config{Engine: pages{p.engine, p}, Name: "bench", CacheSize: 64}))
	var next atomic.Int64
	b.ReportAllocs()
	b.ResetTimer()
	var all sync.WaitGroup
	for range 64 {
		all.Go(func() {
			for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
				if r, err := v.Verify(b.Context(), p.keys[int(i)%len(p.keys)], verifier.Check{}); err != nil || r.Verdict != verifier.Accepted {
					b.Errorf("%s %s %v", r.Verdict, r.Code, err)
					return
				}
			}
		})
	}
	all.Wait()
	b.StopTimer()
	_ = v.Close(b.Context())
}

func TestAHitAllocatesNothing(t *testing.T) {
	p := thousand()
	check := verifier.Check{Scopes: []string{"orders:read"}, Source: "another"}
	ctx := t.Context()
	i := 0
	verify := func() {
		i++
		if r, err := p.Verify(ctx, p.keys[i%len(p.keys)], check); err != nil || r.Verdict != verifier.Accepted {
			t.Fatalf("%s %v", r.Verdict, err)
		}
	}
	for range p.keys {
		verify() // the first use from a source allocates its counter
	}
	// Other goroutines allocate now and then, so the smallest number counts.
	const hits = 10_000
	least := math.Inf(1)
	for range 10 {
		allocations := testing.AllocsPerRun(1, func() {
			for range hits {
				verify()
			}
		})
		if least = min(least, allocations); least < hits/1000 {
			return
		}
	}
	t.Errorf("%d hits allocate %v times", hits, least)
}

// TestAHitCostsLittleMoreThanItsHash repeats the measurement if other programs disturb it.
// Only three bad results in a row count.
func TestAHitCostsLittleMoreThanItsHash(t *testing.T) {
	if raceEnabled {
		t.Skip("SKIP: the race detector makes all but the hash slower; make unit runs this without it")
	}
	for _, c := range []struct {
		name    string
		of      func() *population
		atMost  float64
		isLarge bool
	}{{"1000 keys", thousand, 1.5, false}, {"1000000 keys", million, 6, true}} {
		t.Run(c.name, func(t *testing.T) {
			if c.isLarge && testing.Short() {
				t.Skip("SKIP: -short leaves out a million keys, which take a gigabyte and some seconds")
			}
			var measured []float64
			for range 3 {
				p := c.of()
				typical, best := p.ratio(1000, nil, p.hits)
				measured = append(measured, min(typical, best))
				if slices.Min(measured) <= c.atMost {
					t.Logf("a hit costs %.2f times SHA-256 of its token", measured)
					return
				}
			}
			t.Errorf("a hit costs %.2f times SHA-256 of its token, want at most %.1f", measured, c.atMost)
		})
	}
}
