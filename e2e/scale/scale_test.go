// SPDX-License-Identifier: MPL-2.0

package scale

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// isTrial reports whether the measurement itself is tested, as `make test-all` does:
// its numbers are not compared, so it repeats less and waits for shorter schedules.
func isTrial() bool { return os.Getenv("SCALE_KEYS") == "" }

func TestScale(t *testing.T) {
	harness.Binary(t)
	r := &Report{}
	if path := os.Getenv("SCALE_COUNTS"); path != "" {
		if err := json.Unmarshal([]byte(harness.ReadFile(t, path)), &r.Counts); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	most := harness.EnvNumber(t, "SCALE_KEYS", 1_000, 3_000) // by default as many as take little time
	write := func() {                                        // after each, because all of them take hours
		if dir := os.Getenv("SCALE_REPORT"); dir != "" {
			if err := r.write(dir); err != nil {
				t.Errorf("write the report: %v", err)
			}
		}
	}
	// Each number of keys has a server of its own, which also has the other engines.
	// While its keys become due, the server is sealed, and the next number is measured.
	var rest []func()
	for _, n := range []int{most, most / 10, most / 100} {
		if n < 1_000 && n != most {
			continue
		}
		rest = append(rest, measure(t, r, n))
		write()
	}
	for _, finish := range rest {
		finish()
		write()
	}
	t.Logf("\n%s", r.Markdown())
	if most >= 100_000 { // fewer keys are measured for too short a time
		for _, fault := range r.grown() {
			t.Error(fault)
		}
	}
	for _, g := range r.Counts {
		if grown := g.growth(Point.operations); grown > mostConstant && g.Points[len(g.Points)-1].operations()-g.Points[0].operations() > 0.05 {
			t.Errorf("%s takes %.2f times the operations at %d keys that it takes at %d", g.Operation, grown, g.Points[len(g.Points)-1].Keys, g.Points[0].Keys)
		}
	}
}

// patience is the time limit of steps that may have to move 1,000,000 keys.
const patience = time.Hour

// measure starts a server with n keys, and measures most operations on it. The function
// that it returns measures the rest.
func measure(t *testing.T, r *Report, n int) (finish func()) {
	t.Helper()
	opts := harness.Options{
		LogLevel: "info",
		// One request rotates 100,000 keys that are due, which takes long on a slow disk.
		Config: "default_max_request_duration = \"2h\"\n",
	}
	srv := harness.StartRaft(t, opts)
	plugin := harness.Plugin(t, harness.PluginOptions{Version: "v0.1.0", Commit: "scale"})
	srv.RegisterPlugin(t, harness.PluginName, plugin.Version, plugin.Path, plugin.SHA256)
	srv.EnableEngine(t, "apikeys", harness.PluginName, plugin.Version)
	l := newLoad(t, srv)
	l.must(http.MethodPost, "apikeys/roles/partner", fields{"rotation_period": "720h", "rotation_jitter": 20})
	m := &meter{load: l, nodes: []*harness.Server{srv}, r: r, keys: n}

	m.memory(m.measure(opImport, "key", 1, n, func(int) { l.importKeys("partner", "client", n) }))

	m.memory(m.measure(opStart, "start", starts(), 1, func(int) { m.restartPlugin() }))
	m.measure("seal, unseal, first verify", "time", starts(), 1, func(int) {
		srv.Seal(t)
		srv.Unseal(t)
		l.untilAnswered()
	})

	m.untilIdle()
	m.each("sweep, nothing due", "sweep", 50, func(int) { l.sweep() })
	minutes := 3
	if n < 10_000 { // a trial run waits for one only
		minutes = 1
	}
	m.due(min(1_000, n/3), minutes)

	const some = 1_000
	keys := make([]string, some)
	m.each(opCreate, "key", some, func(i int) {
		keys[i] = l.text(l.must(http.MethodPost, fmt.Sprintf("apikeys/keys/created-%d", i), fields{"role": "partner"}), "api_key")
	})
	m.each("rotate", "key", some, func(i int) {
		l.must(http.MethodPost, fmt.Sprintf("apikeys/rotate/client-%07d", i*(n/some)), fields{})
	})
	m.each("verify, not cached", "key", some, func(i int) { l.verify(imported("client", i*(n/some)+n/some/2)) })
	m.each("verify, for the first time", "key", some, func(i int) { l.verify(keys[i]) }) // the first use is stored before the answer
	m.each(opVerify, "key", some, func(i int) { l.verify(keys[i]) })
	const batches, batch = 10, 100
	items := make([]any, batch)
	for i := range items {
		items[i] = fields{"api_key": keys[i]}
	}
	m.measure(opVerifyBatch, "key", rounds, batches*batch, func(int) {
		for range batches {
			l.must(http.MethodPost, "apikeys/verify", fields{"batch_input": items})
		}
	})
	m.each(opCreds, "key", some, func(i int) { l.must(http.MethodGet, fmt.Sprintf("apikeys/static-creds/client-%07d", i*(n/some)), nil) })
	m.each("list a page of 100 in the middle", "page", rounds, func(int) {
		l.must(http.MethodGet, fmt.Sprintf("apikeys/keys?list=true&limit=100&after=client-%07d", n/2), nil)
	}).Linear = true // storage has no pages

	if n <= harness.EnvNumber(t, "SCALE_PEERS", 0, math.MaxInt) {
		// A failure of the other engines does not end the measurement.
		if !t.Run(fmt.Sprintf("peers at %d", n), func(t *testing.T) { peers(t, r, newLoad(t, srv), srv, n) }) {
			r.Missing = append(r.Missing, fmt.Sprintf("some of the other engines at %s keys: they failed", number(n)))
		}
	} else {
		r.Missing = append(r.Missing, fmt.Sprintf("other engines at %s keys, by SCALE_PEERS", number(n)))
	}
	end := func() { // the next number of keys has the machine for itself, but for sealed servers
		m.failOver(opts)
		srv.Kill(t)
	}
	if n < manyDue {
		end()
		return func() {}
	}
	ready := m.becomeDue(manyDue)
	srv.Seal(t)
	return func() {
		time.Sleep(time.Until(ready))
		srv.Unseal(t)
		l.untilAnswered()
		m.sweepDue("tick, 100,000 keys due", "at-once", manyDue, 1, func() {})
		end()
	}
}

// restartPlugin kills the plugin's process and waits until a key is verified
// again: the start of the plugin, apart from Vault's unseal.
func (m *meter) restartPlugin() {
	m.t.Helper()
	for _, pid := range m.pids() {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			m.t.Fatalf("kill the plugin: %v", err)
		}
	}
	m.untilAnswered()
}

// untilAnswered waits until a key of the mount is verified.
func (l *load) untilAnswered() {
	l.t.Helper()
	harness.Eventually(l.t, patience, 10*time.Millisecond, func() error {
		data, err := l.send(http.MethodPost, "apikeys/verify", fields{"api_key": imported("client", 0)})
		if err == nil && data["code"] != "VALID" {
			err = fmt.Errorf("verify answers %v", data["code"])
		}
		return err
	})
}

// failOver has two nodes join, and then kills one leader after the other. It measures
// how long it takes until another node has verified a key.
func (m *meter) failOver(opts harness.Options) {
	m.t.Helper()
	cluster := harness.JoinCluster(m.t, m.nodes[0], 3, patience, opts)
	m.nodes = cluster.Nodes
	defer func() { // the next numbers of keys have the machine for themselves
		for _, standby := range cluster.Nodes[1:] {
			standby.Kill(m.t)
		}
	}()
	var all []cost
	for range starts() {
		leader := cluster.Leader(m.t)
		other := slices.IndexFunc(cluster.Nodes, func(node *harness.Server) bool { return node != leader })
		m.addr = cluster.Nodes[other].Addr
		before, began := m.cpu(), time.Now()
		leader.Kill(m.t)
		m.untilAnswered()
		all = append(all, cost{units: 1, took: time.Since(began), busy: m.cpu().since(before)})
		leader.Start(m.t)
		leader.Unseal(m.t)
	}
	m.note("fail over: leader killed, first verify by another", "time", all)
}
