// SPDX-License-Identifier: MPL-2.0

// Package worker runs background tasks, for which no request waits, on goroutines of their own.
//
// A Worker is made before its task. So what wakes it can be made before what the task needs.
// A task finds in storage, or in a Queue, what there is to do.
package worker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

// stopWait bounds how long Stop waits for storage calls that are under way.
// Vault cleans up under a lock that all mounts share.
const stopWait = time.Second

// Worker runs a task each time it is woken, on a goroutine of its own. Wakes
// that come while the task runs become one more run after it.
type Worker struct {
	name   string
	logger hclog.Logger

	wake    chan struct{}
	ctx     context.Context
	cancel  context.CancelFunc
	started atomic.Bool
	done    chan struct{}
}

// New returns a worker that does nothing before Start. A wake before that is not lost.
func New(name string, logger hclog.Logger) *Worker {
	ctx, cancel := context.WithCancel(context.Background())
	return &Worker{name: name, logger: logger, wake: make(chan struct{}, 1), ctx: ctx, cancel: cancel, done: make(chan struct{})}
}

// Start makes the worker run task each time it is woken, and at once if it was woken before. It
// is called at most once. The context of the task ends with Stop. If the task fails, the worker
// logs the error and waits for the next wake.
func (w *Worker) Start(task func(context.Context) error) {
	w.started.Store(true)
	go w.loop(task)
}

// Wake makes the task run soon. It returns at once.
func (w *Worker) Wake() { loop.Wake(w.wake) }

// Stop ends the worker. It waits at most a second for the task to return.
func (w *Worker) Stop(after func(time.Duration) <-chan time.Time) {
	w.cancel()
	if !w.started.Load() {
		return
	}
	select {
	case <-w.done:
	case <-after(stopWait):
		w.logger.Warn("background work is being stopped, but a storage call is still under way; it ends with that", "worker", w.name)
	}
}

func (w *Worker) loop(task func(context.Context) error) {
	defer close(w.done)
	for {
		select {
		case <-w.ctx.Done():
			return
		case <-w.wake:
		}
		if err := panics.Guard(func() error { return task(w.ctx) }); err != nil && w.ctx.Err() == nil {
			w.logger.Warn("work is paused until the next wake, within about a minute", "worker", w.name, "error", err)
		}
	}
}
