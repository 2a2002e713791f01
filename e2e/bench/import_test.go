// SPDX-License-Identifier: MPL-2.0

package bench_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	// serialImport is the last commit that stored one imported key after the other.
	serialImport = "414e115a"
	// mostOfSerialImport is the budget of an import on three nodes, as a part of the time of that commit.
	mostOfSerialImport = 0.5
	// mostOfSerialDelay is the budget of the slowest of 100 verifications meanwhile, against that with the commit.
	mostOfSerialDelay = 1.25
	importBatch       = 200
)

// BenchmarkImport imports IMPORT_KEYS keys, 20,000 by default, into this engine and into that of serialImport
// on the same servers, batch by batch in turn. Meanwhile other keys of the same mount are verified at a fixed rate.
func BenchmarkImport(b *testing.B) {
	harness.Binary(b) // skip before the builds
	size := harness.EnvNumber(b, "IMPORT_KEYS", 1, 20000)
	plugins := []harness.BuiltPlugin{buildCommit(b, serialImport), harness.Plugin(b, harness.PluginOptions{})}
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			options := harness.Options{LogLevel: "error"}
			t := serve(b, harness.StartRaft(b, options))
			sides := make([]importSide, len(plugins))
			for i, plugin := range plugins {
				s := &sides[i]
				s.mount = fmt.Sprint("apikeys-", i)
				t.srv.RegisterPlugin(b, s.mount, "", plugin.Path, plugin.SHA256)
				t.srv.EnableEngine(b, s.mount, s.mount)
				s.load = singleOf(b, t.makeKeys(b, s.mount, 0, clients), s.mount+"/verify", `"valid":true`, clients)
				t.run(b, s.load) // only the first use of a key waits for a write
			}
			if nodes > 1 {
				harness.JoinCluster(b, t.srv, nodes, time.Minute, options)
			}
			for from := 0; from < size; from += importBatch {
				for i := range sides {
					sides[i].turn(b, t, from, min(importBatch, size-from))
				}
			}
			for i, name := range []string{serialImport, "this version"} {
				s := sides[i]
				slow := slowest(s.meanwhile).Seconds() / slowest(s.calm).Seconds() // this sorts them
				_, _ = fmt.Fprintf(os.Stdout, "\n%d node(s), %s: %d keys in %s; against no import, the median of %d verifications takes %.2f times as long, the slowest of 100 %.2f",
					nodes, name, size, s.took.Round(time.Second), len(s.meanwhile), s.meanwhile[len(s.meanwhile)/2].Seconds()/s.calm[len(s.calm)/2].Seconds(), slow)
			}
			delay := slowest(sides[1].meanwhile).Seconds() / slowest(sides[0].meanwhile).Seconds()
			tell(b, "the slowest of 100 verifications against "+serialImport, delay, []float64{delay}, fmt.Sprint("at most ", mostOfSerialDelay), delay <= mostOfSerialDelay)
			ratio, budget := sides[1].took.Seconds()/sides[0].took.Seconds(), 1.0
			if nodes > 1 {
				budget = mostOfSerialImport
			}
			tell(b, fmt.Sprintf("time of an import on %d node(s) against %s", nodes, serialImport), ratio, []float64{ratio}, fmt.Sprintf("at most %.1f", budget), ratio <= budget)
		})
	}
}

// importSide is one of the two engines, and what was measured of it.
type importSide struct {
	mount           string
	load            load
	took            time.Duration
	meanwhile, calm []time.Duration
}

// turn imports a batch, and then only verifies for a moment.
func (s *importSide) turn(b *testing.B, t *target, from, n int) {
	b.Helper()
	items := make([]any, n)
	for i := range items {
		items[i] = map[string]any{"name": fmt.Sprint("customer-", from+i), "role": "partner", "import_key": "legacy-" + rand.Text()}
	}
	s.meanwhile = append(s.meanwhile, t.rate(b, s.load, func() {
		begun := time.Now()
		done, err := t.srv.Client.Logical().Write(s.mount+"/import", map[string]any{"batch_input": items})
		if s.took += time.Since(begun); err != nil || numberOf(b, done.Data["imported"]) != float64(n) {
			b.Errorf("a batch was not imported whole: %v", err)
		}
	})...)
	s.calm = append(s.calm, t.rate(b, s.load, func() { time.Sleep(time.Second / 2) })...)
}

// buildCommit builds the plugin of an earlier commit.
func buildCommit(b *testing.B, commit string) harness.BuiltPlugin {
	b.Helper()
	root, folder := harness.Checkout(b), b.TempDir()
	if exec.Command("git", "-C", root, "cat-file", "-e", commit+":backend").Run() != nil {
		b.Skipf("SKIP: this checkout does not have the commit %s: fetch the whole history", commit)
	}
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "--output=" + filepath.Join(folder, "older.tar"), commit},
		{"tar", "-xf", "older.tar"},
		{"go", "build", "-trimpath", "-ldflags=-s -w", "-o", "plugin", "./cmd/" + harness.PluginName},
	} {
		command := exec.Command(args[0], args[1:]...)
		command.Dir, command.Env = folder, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := command.CombinedOutput(); err != nil {
			b.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
	path := filepath.Join(folder, "plugin")
	sum, err := harness.FileSHA256(path)
	if err != nil {
		b.Fatal(err)
	}
	return harness.BuiltPlugin{Path: path, SHA256: sum}
}
