// SPDX-License-Identifier: MPL-2.0

package bench_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	// leaked is how many keys an incident replaces in one of the rounds.
	leaked = 1000

	// The budgets of an incident, against a plain loop with as many writes in the same
	// plugin: its storage writes in a second, and how long the slowest of 100
	// verifications takes meanwhile. What the writes themselves cost is due to the server
	// and its disk.
	leastOfPlainWrites = 0.5
	mostOfPlainWrites  = 1.5

	// verifyRate is how many verifications there are in a second.
	verifyRate = 100
)

// startRaft is start on Raft storage, as in production.
func startRaft(b *testing.B) *target {
	b.Helper()
	harness.Binary(b) // skip before the build
	t := serve(b, harness.StartRaft(b, harness.Options{LogLevel: "error"}))
	t.mount(b, "apikeys", harness.PluginName)
	return t
}

// leakyRole imports keys of a role of their own, which each round replaces.
func (t *target) leakyRole(b *testing.B) {
	b.Helper()
	t.put(b, "apikeys/roles/leaky", map[string]any{"overlap_period": "1h"})
	var items []any
	for i := range leaked {
		secret := make([]byte, 20)
		_, _ = rand.Read(secret)
		items = append(items, map[string]any{"name": fmt.Sprintf("leaky-%d", i), "role": "leaky", "import_key": "legacy-" + hex.EncodeToString(secret)})
	}
	t.put(b, "apikeys/import", map[string]any{"batch_input": items})
}

// replace has an incident replace the keys of leakyRole, and returns how long that took.
func (t *target) replace(b *testing.B, round int) time.Duration {
	b.Helper()
	path, begun := fmt.Sprint("apikeys/incidents/leak-", round), time.Now()
	made, err := t.srv.Client.Logical().Write(path, map[string]any{"role": "leaky", "mode": "replace"})
	for ; err == nil && made.Data["finished_time"] == nil; made, err = t.srv.Client.Logical().Read(path) {
		time.Sleep(50 * time.Millisecond)
	}
	must(b, err)
	if done := fmt.Sprint(made.Data["done"]); done != fmt.Sprint(leaked) {
		b.Fatalf("the incident has done %s keys of %d", done, leaked)
	}
	return time.Since(begun)
}

// written returns how many storage writes the engine has made so far.
func (t *target) written(b *testing.B) float64 {
	b.Helper()
	got, err := t.srv.Client.Logical().Read("apikeys/writes")
	must(b, err)
	return numberOf(b, got.Data["writes"])
}

func numberOf(b *testing.B, v any) float64 {
	b.Helper()
	var n float64
	if _, err := fmt.Sscan(fmt.Sprint(v), &n); err != nil {
		b.Fatalf("%v is no number", v)
	}
	return n
}

// BenchmarkIncidentAgainstPlainWrites compares the storage writes per second of an
// incident with those of a loop in the same plugin that only writes, with as many
// writes at a time.
func BenchmarkIncidentAgainstPlainWrites(b *testing.B) {
	t := startRaft(b)
	t.leakyRole(b)
	var ratios []float64
	for round := range rounds {
		before := t.written(b)
		took := t.replace(b, round)
		writes := t.written(b) - before
		plain, err := t.srv.Client.Logical().Write("apikeys/writes", map[string]any{"count": int(writes)})
		must(b, err)
		ratios = append(ratios, numberOf(b, plain.Data["seconds"])/took.Seconds())
		b.Logf("round %d: %.0f writes for %d keys in %s, and as many in a loop in %v s", round+1, writes, leaked, took, plain.Data["seconds"])
	}
	slices.Sort(ratios)
	median := ratios[rounds/2]
	tell(b, "storage writes of an incident in a second against those of a plain loop", median, ratios, fmt.Sprintf("at least %.1f", leastOfPlainWrites), median >= leastOfPlainWrites)
}

// BenchmarkVerifyDuringAnIncident compares the slowest of 100 verifications of other
// clients, at a fixed rate, while an incident replaces keys and during as many plain
// writes. It also reports how slow they are at other times.
func BenchmarkVerifyDuringAnIncident(b *testing.B) {
	t := startRaft(b)
	t.leakyRole(b)
	t.keys = t.makeKeys(b, "apikeys", 0, clients)
	load := t.single(b, "apikeys/verify", `"valid":true`, 0)
	t.rate(b, load, func() { time.Sleep(time.Second) }) // warm
	var calm, meanwhile, writing []time.Duration
	for round := range rounds {
		var took time.Duration
		before := t.written(b)
		meanwhile = append(meanwhile, t.rate(b, load, func() { took = t.replace(b, round) })...)
		writes := t.written(b) - before
		calm = append(calm, t.rate(b, load, func() { time.Sleep(took) })...)
		writing = append(writing, t.rate(b, load, func() {
			if _, err := t.srv.Client.Logical().Write("apikeys/writes", map[string]any{"count": int(writes)}); err != nil {
				b.Error(err)
			}
		})...)
	}
	slow, usual, plain := slowest(meanwhile), slowest(calm), slowest(writing)
	ratio := slow.Seconds() / plain.Seconds()
	_, _ = fmt.Fprintf(os.Stdout, "\nthe slowest of 100 verifications, relative to other times: %.1f during incidents, %.1f during plain writes\n",
		slow.Seconds()/usual.Seconds(), plain.Seconds()/usual.Seconds())
	tell(b, "the slowest of 100 verifications during an incident against those during plain writes", ratio, []float64{ratio},
		fmt.Sprintf("at most %.1f", mostOfPlainWrites), ratio <= mostOfPlainWrites)
}

// rate sends a load at a fixed rate while do runs. It returns how long after its due
// time each request was answered.
func (t *target) rate(b *testing.B, l load, do func()) []time.Duration {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	var mu sync.Mutex
	var all []time.Duration
	var sending sync.WaitGroup
	sending.Go(func() {
		ticks := time.NewTicker(time.Second / verifyRate)
		defer ticks.Stop()
		for i := 0; ; i++ {
			select {
			case <-ctx.Done():
				return
			case due := <-ticks.C:
				sending.Go(func() {
					err := t.send(context.WithoutCancel(ctx), l, i, new(bytes.Buffer))
					mu.Lock()
					defer mu.Unlock()
					if all = append(all, time.Since(due)); err != nil {
						b.Errorf("%s: %v", l.path, err)
					}
				})
			}
		}
	})
	do()
	cancel()
	sending.Wait()
	return all
}

// slowest returns the time within which 99 of 100 requests were answered.
func slowest(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)*99/100]
}

// tell publishes a ratio beside its budget.
func tell(b *testing.B, what string, ratio float64, all []float64, budget string, ok bool) {
	b.Helper()
	verdict := "ok"
	if !ok {
		verdict = "MISSED"
		b.Errorf("%s: %.2f, budget %s", what, ratio, budget)
	}
	_, _ = fmt.Fprintf(os.Stdout, "\n%s: %.2f (median of %d runs in turn, %.2f to %.2f) | budget %s | %s\n", what, ratio, len(all), all[0], all[len(all)-1], budget, verdict)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ratio, "ratio")
}
