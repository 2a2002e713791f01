// SPDX-License-Identifier: MPL-2.0

// Command mutants makes small mistakes in packages, one at a time, and prints those that no
// short test of the package or of ./backend notices. `make mutants` runs it.
//
// Gremlins chooses the mistakes. It would build the tests for each of them, which takes half
// a day. So all are compiled in at once, each behind a switch. A first pass finds out in
// which tests a mistake would give a different value, and only those run with it.
package main

import (
	"context"
	"flag"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

type options struct {
	root       string   // of the module
	packages   []string // folders in root
	shared     string   // the package whose tests run for the mutants of all
	results    string   // the file that keeps the verdicts
	equivalent string   // the file that lists mutants which change nothing observable
	choose     func(scratch string, files map[string][]byte) ([]place, error)
	limit      time.Duration
	jobs       int
	again, dry bool
}

func main() {
	o := options{root: ".", results: "dist/mutants/results.jsonl", equivalent: "scripts/mutants/equivalent.txt"}
	tool := flag.String("gremlins", "gremlins", "the `path` of gremlins")
	flag.DurationVar(&o.limit, "limit", 0, "the processor time of the tests for one mutant; one that outlives it is not noticed (default: no limit)")
	flag.StringVar(&o.shared, "shared", "backend", "the `folder` whose tests run besides those of a mutant's package; name that package to leave out the slow build of backend")
	flag.IntVar(&o.jobs, "jobs", 3*runtime.NumCPU(), "how many tests run at once; many of them only wait")
	flag.BoolVar(&o.again, "again", false, "try again what was not noticed, unless it is listed as equivalent")
	flag.BoolVar(&o.dry, "dry", false, "compile the tests with the mutants and report, but run nothing")
	flag.Parse()
	if flag.NArg() == 0 || o.jobs < 1 {
		log.Fatal("usage: mutants [flags] FOLDER...")
	}
	for _, folder := range flag.Args() {
		o.packages = append(o.packages, filepath.Clean(folder))
	}
	o.choose = gremlins(*tool).choose
	log.SetFlags(log.Ltime)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o options, out io.Writer) error {
	scratch, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	listed, err := readEquivalent(o.equivalent)
	if err != nil {
		return err
	}
	mutants, err := plant(ctx, o, scratch)
	if err != nil {
		return err
	}
	results, err := openResults(o.results, mutants)
	if err != nil {
		return err
	}
	defer func() { _ = results.Close() }()
	open := slices.DeleteFunc(slices.Clone(mutants), func(m *mutant) bool {
		retry := o.again && m.Verdict != noticed && m.Verdict != constant && !listed[m.Name]
		return m.Verdict != untried && !retry
	})
	log.Printf("%d mutants, %d to try. Verdicts in %s are kept: delete it after removing tests.", len(mutants), len(open), o.results)
	if len(open) > 0 {
		if err := try(ctx, o, scratch, open, results); err != nil {
			return err
		}
	}
	return report(out, o.packages, mutants, listed)
}

// try gives each mutant its verdict, and writes it to results at once.
func try(ctx context.Context, o options, scratch string, mutants []*mutant, results io.Writer) error {
	suites, err := build(ctx, o, scratch, mutants)
	if err != nil || o.dry {
		return err
	}
	tests, err := firstPass(ctx, o, suites)
	if err != nil {
		return err
	}
	log.Printf("trying %d mutants", len(mutants))
	var mu sync.Mutex
	return each(ctx, o.jobs, mutants, func(m *mutant) error {
		start := time.Now()
		if err := judge(ctx, m, tests, o.limit); err != nil {
			return err
		}
		m.Seconds = float64(time.Since(start).Milliseconds()) / 1000
		mu.Lock()
		defer mu.Unlock()
		return writeResult(results, m)
	})
}

// each calls do for the items, so many at once, until one call fails.
func each[T any](ctx context.Context, jobs int, items []T, do func(T) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var wg sync.WaitGroup
	slots := make(chan struct{}, jobs)
	for i, item := range items {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		if i > 0 && i%100 == 0 {
			log.Printf("%d of %d", i, len(items))
		}
		wg.Go(func() {
			if err := do(item); err != nil {
				fail(err)
			}
			<-slots
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
