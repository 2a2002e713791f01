// SPDX-License-Identifier: MPL-2.0

package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A suite is the tests of one package, compiled with all mutants.
type suite struct {
	folder, dir, binary string
	shared              bool
	start               time.Duration // the processor time of a run without tests
}

// build compiles the tests of the packages that have these mutants, and the shared tests if
// they import one of them.
func build(ctx context.Context, o options, scratch string, mutants []*mutant) ([]*suite, error) {
	imports, err := goCommand(ctx, o.root, "list", "-test", "-deps", "./"+o.shared)
	if err != nil {
		return nil, err
	}
	var folders []string
	for _, m := range mutants {
		if folders = append(folders, m.folder()); strings.Contains(string(imports), "/"+m.folder()+"\n") {
			folders = append(folders, o.shared)
		}
	}
	slices.Sort(folders)
	var suites []*suite
	for i, folder := range slices.Compact(folders) {
		log.Printf("compiling the tests of %s", folder)
		s := &suite{folder: folder, dir: filepath.Join(o.root, folder), binary: filepath.Join(scratch, strconv.Itoa(i)+".test"), shared: folder == o.shared}
		if _, err := goCommand(ctx, o.root, "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", filepath.Join(scratch, "overlay.json"), "-o", s.binary, "./"+folder); err != nil {
			return nil, err
		}
		suites = append(suites, s)
	}
	return suites, nil
}

// list returns the names of the top-level tests.
func (s *suite) list(ctx context.Context) ([]string, error) {
	command := exec.CommandContext(ctx, s.binary, "-test.list=^(Test|Fuzz|Example)")
	command.Dir = s.dir
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("listing the tests of %s: %w", s.folder, err)
	}
	s.start = command.ProcessState.UserTime() + command.ProcessState.SystemTime()
	return strings.Fields(string(out)), nil
}

// A cost is the processor time of something, and its time on the clock.
type cost struct{ cpu, wall time.Duration }

type outcome struct {
	cost
	failure string // empty if all tests have passed
	culprit string // the test that has failed, if one was named
}

// run runs tests until the first fails, or a limit is reached. The limit of memory is 4 GiB.
func (s *suite) run(ctx context.Context, names []string, limit cost, env string) (outcome, error) {
	// A process that is killed leaves its files.
	tmp, err := os.MkdirTemp(filepath.Dir(s.binary), "")
	if err != nil {
		return outcome{}, err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	limited, stop := context.WithTimeout(ctx, limit.wall)
	defer stop()
	script := fmt.Sprintf(`ulimit -c 0; ulimit -t %d; ulimit -d 4194304; exec "$@"`, limit.cpu/time.Second+1)
	command := exec.CommandContext(limited, "sh", "-c", script, "sh", s.binary,
		"-test.short", "-test.failfast", "-test.paniconexit0", "-test.run=^("+strings.Join(names, "|")+")$")
	command.Dir = s.dir
	command.Env = append(command.Environ(), env, "TMPDIR="+tmp, "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1ns")
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // tests start processes, too
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGKILL) }
	output, err := command.StdoutPipe()
	if err != nil {
		return outcome{}, err
	}
	start := time.Now()
	if err = command.Start(); err != nil {
		return outcome{}, err
	}
	var o outcome
	// With -test.failfast alone, all parallel tests would run to their end.
	for lines := bufio.NewReader(output); err == nil; {
		var line string
		line, err = lines.ReadString('\n')
		if rest, ok := strings.CutPrefix(line, "--- FAIL: "); ok && o.culprit == "" {
			if name, _, _ := strings.Cut(rest, " "); slices.Contains(names, name) {
				o.culprit = name
				stop()
			}
		}
	}
	err = command.Wait()
	o.cost = cost{command.ProcessState.UserTime() + command.ProcessState.SystemTime(), time.Since(start)}
	switch {
	case o.culprit != "":
		o.failure = o.culprit
	case err == nil:
	case limited.Err() != nil:
		o.failure = "no end"
	case command.ProcessState.Exited():
		o.failure = "a crash"
	default:
		o.failure = "too much processor time"
	}
	return o, ctx.Err()
}
