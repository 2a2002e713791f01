// SPDX-License-Identifier: MPL-2.0

package worker

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

var epoch = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)

// lines is a log that can be read while it is written.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// workerLog returns a logger, and the lines that it has written.
func workerLog() (hclog.Logger, *lines) {
	log := &lines{}
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: log}), log
}

// started returns a worker that runs task.
func started(logger hclog.Logger, task func(context.Context) error) *Worker {
	w := New("test", logger)
	w.Start(task)
	return w
}

func TestWakesDuringARunBecomeOneMoreRun(t *testing.T) {
	t.Parallel()
	logger, _ := workerLog()
	begun, goOn := make(chan int), make(chan struct{})
	runs := 0
	w := started(logger, func(context.Context) error {
		runs++
		begun <- runs
		<-goOn
		return nil
	})
	w.Wake()
	<-begun
	for range 100 {
		w.Wake() // returns at once, although the task is running
	}
	goOn <- struct{}{}
	if n := <-begun; n != 2 {
		t.Errorf("run %d began, want the second", n)
	}
	goOn <- struct{}{}
	w.Stop(clock.System().After)
	if runs != 2 {
		t.Errorf("there were %d runs, want 2", runs)
	}
	w.Wake() // after the end, this does nothing
	w.Stop(clock.System().After)
}

func TestAFailurePausesTheWorkerUntilTheNextWake(t *testing.T) {
	t.Parallel()
	logOf := func(fail func() error) string {
		logger, log := workerLog()
		runs := make(chan struct{})
		w := started(logger, func(context.Context) error {
			runs <- struct{}{}
			return fail()
		})
		for range 3 {
			w.Wake()
			<-runs
		}
		w.Stop(clock.System().After)
		return log.String()
	}
	if text := logOf(func() error { return errors.New("storage is gone") }); strings.Count(text, "storage is gone") < 2 {
		t.Errorf("the log tells of too few errors: %s", text)
	}
	if text := logOf(func() error { panic("s3cr3tMARKER") }); strings.Contains(text, "s3cr3tMARKER") || !strings.Contains(text, "worker_test.go") {
		t.Errorf("the log must tell the place of a panic, and not its value: %s", text)
	}
}

func TestStopEndsTheTasksContext(t *testing.T) {
	t.Parallel()
	logger, log := workerLog()
	begun := make(chan struct{})
	w := started(logger, func(ctx context.Context) error {
		close(begun)
		<-ctx.Done()
		return ctx.Err()
	})
	w.Wake()
	<-begun
	w.Stop(clock.NewManual(epoch).After) // which never delivers
	if log.String() != "" {
		t.Errorf("an orderly end is in the log: %s", log)
	}
}

func TestStopWaitsASecondForATaskThatHangs(t *testing.T) {
	t.Parallel()
	logger, log := workerLog()
	begun, release := make(chan struct{}), make(chan struct{})
	w := started(logger, func(context.Context) error {
		close(begun)
		<-release // like a storage that ignores its context
		return nil
	})
	w.Wake()
	<-begun
	c := clock.NewManual(epoch)
	asked, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		w.Stop(func(d time.Duration) <-chan time.Time {
			if d != time.Second {
				t.Errorf("stop waits %s, want a second", d)
			}
			defer close(asked)
			return c.After(d)
		})
	}()
	<-asked
	select {
	case <-stopped:
		t.Error("stop did not wait")
	default:
	}
	c.Advance(time.Second)
	<-stopped
	if !strings.Contains(log.String(), "still under way") {
		t.Errorf("the log does not tell of it: %s", log)
	}
	close(release)
	<-w.done // the goroutine ends once its call returns
}
