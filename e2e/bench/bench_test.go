// SPDX-License-Identifier: MPL-2.0

// Package bench compares the cost of requests to the engine on a real Vault with
// budgets. It publishes ratios of loads that ran in turn, never bare times, which would
// depend on the machine.
package bench_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	connections = 16
	rounds      = 7
	// turns is how often the two loads take turns in one of the rounds.
	turns = 6
	// clients is how many keys are verified in turn.
	clients = 100
	// batchSize is how many keys one batch checks.
	batchSize = 100
	// runLimit bounds one turn.
	runLimit = 20 * time.Second

	// The budgets, as the least ratio: of verify to a path of the same plugin that does
	// nothing, of keys per second in batches to one by one, and of verify that counts
	// use to verify that does not.
	leastOfNoOp      = 0.9
	leastByBatch     = 25
	leastOfUncounted = 0.9
)

// must ends the benchmark on an error.
func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// target is a dev server with the engine and its keys.
type target struct {
	srv         *harness.Server
	addr, token string
	client      *http.Client
	keys        []string
}

// start brings up a server with the engine of ./plugin.
func start(b *testing.B) *target {
	b.Helper()
	harness.Binary(b) // skip before the build
	t := serve(b, harness.StartDev(b, harness.Options{LogLevel: "error"}))
	t.mount(b, "apikeys", harness.PluginName)
	t.keys = t.makeKeys(b, "apikeys", 0, clients)
	return t
}

func serve(b *testing.B, srv *harness.Server) *target {
	t := &target{srv: srv, addr: srv.Addr, token: srv.RootToken, client: &http.Client{Transport: &http.Transport{
		MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections, DisableCompression: true,
	}}}
	b.Cleanup(t.client.CloseIdleConnections)
	return t
}

// mount builds ./plugin with tags, registers it under a name, and mounts it.
func (t *target) mount(b *testing.B, path, name string, tags ...string) {
	b.Helper()
	bin := goBuild(b, "./plugin", "-tags", strings.Join(tags, ","), "-ldflags", "-s -w")
	sum, err := harness.FileSHA256(bin)
	must(b, err)
	t.srv.RegisterPlugin(b, name, "", bin, sum)
	t.srv.EnableEngine(b, path, name)
}

// goBuild builds a program, and returns its path.
func goBuild(b *testing.B, dir string, flags ...string) string {
	b.Helper()
	bin := filepath.Join(b.TempDir(), filepath.Base(dir))
	build := exec.Command("go", slices.Concat([]string{"build", "-trimpath", "-o", bin}, flags, []string{dir})...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("build %s: %v\n%s", dir, err, out)
	}
	return bin
}

// put makes a write that has to succeed.
func (t *target) put(b *testing.B, path string, data map[string]any) {
	b.Helper()
	_, err := t.srv.Client.Logical().Write(path, data)
	must(b, err)
}

// makeKeys makes the keys client-from to client-(to-1) of a mount, and returns them.
func (t *target) makeKeys(b *testing.B, path string, from, to int) []string {
	b.Helper()
	t.put(b, path+"/roles/partner", map[string]any{"prefix": "tm_live", "scopes": "orders:read,orders:write"})
	var keys []string
	for i := from; i < to; i++ {
		made, err := t.srv.Client.Logical().Write(fmt.Sprintf("%s/keys/client-%d", path, i), map[string]any{"role": "partner"})
		must(b, err)
		key, ok := made.Data["api_key"].(string)
		if !ok {
			b.Fatal("a new key without api_key")
		}
		keys = append(keys, key)
	}
	return keys
}

// load is one kind of request: bodies that are sent in turn to a path.
type load struct {
	path   string
	bodies [][]byte
	// wants is what each answer must contain.
	wants []byte
	// keys is how many keys one request checks.
	keys int
	// requests are how many are sent in a turn, over so many connections.
	requests, connections int
}

func body(b *testing.B, v any) []byte {
	b.Helper()
	text, err := json.Marshal(v)
	must(b, err)
	return text
}

// single checks one key with each request.
func (t *target) single(b *testing.B, path, wants string, requests int) load {
	return singleOf(b, t.keys, path, wants, requests)
}

func singleOf(b *testing.B, keys []string, path, wants string, requests int) load {
	l := load{path: path, wants: []byte(wants), keys: 1, requests: requests, connections: connections}
	for _, key := range keys {
		l.bodies = append(l.bodies, body(b, map[string]string{"api_key": key, "source": "eu-1"}))
	}
	return l
}

func (t *target) batch(b *testing.B, requests int) load {
	items := make([]map[string]string, batchSize)
	for i := range items {
		items[i] = map[string]string{"api_key": t.keys[i%len(t.keys)], "source": "eu-1"}
	}
	return load{path: "apikeys/verify", bodies: [][]byte{body(b, map[string]any{"batch_input": items})}, wants: []byte(`"valid":true`), keys: batchSize, requests: requests, connections: connections}
}

// run sends the load over its connections and returns how long that took.
func (t *target) run(b *testing.B, l load) time.Duration {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), runLimit)
	defer cancel()
	var next atomic.Int64
	var workers errgroup.Group
	begin := time.Now()
	for range l.connections {
		workers.Go(func() (err error) {
			answer := bytes.NewBuffer(make([]byte, 0, 64<<10))
			for i := next.Add(1); i <= int64(l.requests) && err == nil; i = next.Add(1) {
				err = t.send(ctx, l, int(i), answer)
			}
			return err
		})
	}
	if err := workers.Wait(); err != nil {
		b.Fatalf("%s: %v", l.path, err)
	}
	return time.Since(begin)
}

func (t *target) send(ctx context.Context, l load, i int, answer *bytes.Buffer) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, t.addr+"/v1/"+l.path, bytes.NewReader(l.bodies[i%len(l.bodies)]))
	if err != nil {
		return err
	}
	req.Header.Set("X-Vault-Token", t.token)
	resp, err := t.client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	answer.Reset()
	if _, err := io.Copy(answer, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK || !bytes.Contains(answer.Bytes(), l.wants) {
		return fmt.Errorf("answered %s", resp.Status)
	}
	return nil
}

// report runs two loads in turn, publishes how many times as many keys per second the first
// one checks, and fails if the median of all rounds is below the budget. The loads also take
// turns within a round, so that other work of the machine slows down both.
func (t *target) report(b *testing.B, what string, first, second load, budget float64) {
	b.Helper()
	t.run(b, first) // warm up both
	t.run(b, second)
	var ratios []float64
	for range rounds {
		var x, y time.Duration
		for i := range turns {
			if i%2 == 0 {
				x += t.run(b, first)
				y += t.run(b, second)
			} else {
				y += t.run(b, second)
				x += t.run(b, first)
			}
		}
		perKey := float64(first.requests*first.keys) / float64(second.requests*second.keys)
		ratios = append(ratios, perKey*y.Seconds()/x.Seconds())
	}
	slices.Sort(ratios)
	tell(b, what, ratios[rounds/2], ratios, fmt.Sprintf("at least %.1f", budget), ratios[rounds/2] >= budget)
}

func BenchmarkVerifyAgainstNoOp(b *testing.B) {
	t := start(b)
	t.report(b, "verify against a no-op write of the same plugin, requests per second over 16 connections",
		t.single(b, "apikeys/verify", `"valid":true`, 400), t.single(b, "apikeys/noop", `"ok":true`, 400), leastOfNoOp)
}

// BenchmarkVerifyAgainstUncounted measures what it costs to count uses by key, version
// and source. It compares with the same engine, built without that.
func BenchmarkVerifyAgainstUncounted(b *testing.B) {
	t := start(b)
	t.mount(b, "uncounted", "apikeys-uncounted", "apikeys_uncounted")
	uncounted := t.makeKeys(b, "uncounted", 0, clients)
	t.report(b, "verify that counts use against one that does not, requests per second over 16 connections",
		t.single(b, "apikeys/verify", `"valid":true`, 400), singleOf(b, uncounted, "uncounted/verify", `"valid":true`, 400), leastOfUncounted)
	for path, counts := range map[string]bool{"apikeys": true, "uncounted": false} {
		use, err := t.srv.Client.Logical().Read(path + "/usage/client-0")
		must(b, err)
		if versions, _ := use.Data["versions"].(map[string]any); (len(versions) > 0) != counts {
			b.Errorf("%s counts the use of %d versions", path, len(versions))
		}
	}
}

// BenchmarkBatchAgainstSingle measures what a caller gains who sends keys in batches
// instead of one after the other.
func BenchmarkBatchAgainstSingle(b *testing.B) {
	t := start(b)
	batch, single := t.batch(b, 25), t.single(b, "apikeys/verify", `"valid":true`, 200)
	batch.connections, single.connections = 1, 1
	t.report(b, "verify in batches of 100 against one by one, keys per second of one caller", batch, single, leastByBatch)
}
