// SPDX-License-Identifier: MPL-2.0

package bench_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// The budgets of the commands for people, with many keys.
const (
	mostForScreen = 2 * time.Second
	mostForAll    = time.Minute
	mostMemory    = 200 << 10 // in KiB
	// leastBeside is the part of their rate that other clients' verifications keep. One client that
	// verifies one key after the other keeps both cores busy, so it loses the processor time that a
	// command needs, of which only a third is the plugin's.
	leastBeside = 0.9
	// screenLines is what fits on a terminal.
	screenLines = 50
)

// importKeys imports n keys of customers, each with a contact.
func (t *target) importKeys(b *testing.B, n int) {
	b.Helper()
	const size = 1000
	var group errgroup.Group
	group.SetLimit(4)
	for from := 0; from < n; from += size {
		group.Go(func() error {
			var items []any
			for i := from; i < min(from+size, n); i++ {
				items = append(items, map[string]any{
					"name": fmt.Sprintf("customer-%07d", i), "role": "partner", "import_key": fmt.Sprintf("legacy-key-of-a-customer-%08d", i),
					"custom_metadata": map[string]string{"contact": fmt.Sprintf("ops@customer-%d.example", i)},
				})
			}
			made, err := t.srv.Client.Logical().WriteWithContext(b.Context(), "apikeys/import", map[string]any{"batch_input": items})
			if err == nil && fmt.Sprint(made.Data["failed"]) != "0" {
				err = fmt.Errorf("%v of %d keys were not imported", made.Data["failed"], len(items))
			}
			return err
		})
	}
	must(b, group.Wait())
}

// command records a run of apikeys.
type command struct {
	screen, all time.Duration // until a screen was full, and until the end
	memory      int64         // the most that it used, in KiB
	lines       int
}

func (t *target) command(ctx context.Context, b *testing.B, args ...string) (command, error) {
	b.Helper()
	cmd := exec.CommandContext(ctx, harness.Apikeys(b), args...)
	cmd.Env = append(os.Environ(), "VAULT_ADDR="+t.addr, "VAULT_TOKEN="+t.token, "VAULT_FORMAT=")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return command{}, err
	}
	var c command
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return c, err
	}
	reader := bufio.NewReader(out)
	for {
		_, err := reader.ReadString('\n')
		if err == io.EOF {
			break
		}
		if err != nil {
			return c, err
		}
		if c.lines++; c.lines == screenLines {
			c.screen = time.Since(began)
		}
	}
	err = cmd.Wait()
	c.all = time.Since(began)
	if usage, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		c.memory = usage.Maxrss
	}
	return c, err
}

// peopleCommands are those that go through all keys.
var peopleCommands = [][]string{{"keys"}, {"keys", "-sort=age"}, {"keys", "-sort=used"}, {"report", "-max-age=90d"}, {"report", "-format=html"}}

// beside returns the rate of verifications while the commands run one after the other,
// as a part of the rate while none runs. It is the median of several rounds.
func (t *target) beside(b *testing.B, l load) float64 {
	b.Helper()
	t.run(b, l)
	var ratios []float64
	next := 0
	for range rounds {
		alone := t.run(b, l)
		ctx, stop := context.WithCancel(b.Context())
		var commands sync.WaitGroup
		commands.Go(func() {
			for ctx.Err() == nil {
				args := peopleCommands[next%len(peopleCommands)]
				if _, err := t.command(ctx, b, args...); err != nil && ctx.Err() == nil {
					b.Errorf("apikeys %v: %v", args, err)
					return
				}
				next++
			}
		})
		ratios = append(ratios, alone.Seconds()/t.run(b, l).Seconds())
		stop()
		commands.Wait()
	}
	slices.Sort(ratios)
	return ratios[rounds/2]
}

// BenchmarkCommandsForPeople measures the time and memory of the commands that go
// through all keys, and how much they slow down verifications. BENCH_KEYS is how many
// keys there are, 100,000 if it is not set.
func BenchmarkCommandsForPeople(b *testing.B) {
	t := start(b)
	n := harness.EnvNumber(b, "BENCH_KEYS", 1, 100_000)
	began := time.Now()
	t.importKeys(b, n)
	_, _ = fmt.Fprintf(os.Stdout, "\n%d keys imported in %s\n", n, time.Since(began).Round(time.Second))
	for _, args := range peopleCommands {
		c, err := t.command(b.Context(), b, args...)
		if err != nil {
			b.Fatalf("apikeys %v: %v", args, err)
		}
		verdict := "ok"
		if len(args) == 1 && c.screen > mostForScreen || c.all > mostForAll || c.memory > mostMemory {
			verdict = "MISSED"
			b.Errorf("apikeys %v misses its budget", args)
		}
		_, _ = fmt.Fprintf(os.Stdout, "apikeys %s: first screen after %.1f s, all %d lines after %.1f s, %d MiB | %s\n",
			strings.Join(args, " "), c.screen.Seconds(), c.lines, c.all.Seconds(), c.memory>>10, verdict)
	}
	verify := t.single(b, "apikeys/verify", `"valid":true`, 2000)
	verify.connections = 1
	beside := t.beside(b, verify)
	_, _ = fmt.Fprintf(os.Stdout, "verifications of others meanwhile: %.2f times as many | budget at least %.2f\n", beside, leastBeside)
	if beside < leastBeside {
		b.Error("verifications of others slow down too much")
	}
	b.ReportMetric(0, "ns/op")
}
