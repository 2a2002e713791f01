// SPDX-License-Identifier: MPL-2.0

// Package fence finds out when another process has taken charge of a mount, so that
// this one stops answering.
//
// Vault keeps one node active. If that fails, two processes answer from their
// caches, and one of them does not learn what the other one changes. But only one
// of their nodes can write, and its writes reach the storage of every node. So each
// process stores once that it takes charge, in an entry whose name has a higher
// number than all others. While it gets requests, it lists these names, at most once
// a second. If another one has a higher number, a process that started later has
// taken charge, and this one is superseded for good.
//
// The number is in the name of the entry, because Vault caches the contents of
// entries, and on a node that wrongly takes itself for the active one nobody corrects
// that cache. Vault does not cache lists.
//
// Most questions are answered from memory. While storage fails or hangs, the last
// answer holds. But if storage refuses a write because another node leads, the
// process may not be in charge until it can write again.
package fence

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
)

const (
	// Every is the least time between two looks at storage.
	Every = time.Second
	// Fresh is the age up to which the last answer of storage is used without waiting. Once
	// it is older than Every, the next look begins in the background.
	Fresh = 2 * time.Second
	// Patience is how long a request waits for an answer of storage. If the last look
	// failed, no request waits.
	Patience = time.Second
	// lookTime is when a look at storage is given up, so that the next one can begin.
	lookTime = 30 * time.Second
)

// Storage keeps the names of the processes that took charge.
type Storage interface {
	FenceEntries(ctx context.Context) ([]string, error)
	PutFenceEntry(ctx context.Context, name string) error
	DropFenceEntry(ctx context.Context, name string) error
}

// WriteAccess records whether storage accepts the writes of this node. It is made before the
// storage that reports refused writes to it. WriteAccess is safe for concurrent use.
type WriteAccess struct {
	logger hclog.Logger
	// refused counts the writes that were refused because this node does not lead. cleared
	// is the value that it had before this process last stored that it is in charge. While
	// the two differ, the process may not be in charge.
	refused, cleared atomic.Uint64
	readOnly         atomic.Bool
}

// NewWriteAccess returns the WriteAccess of a node whose writes have not been refused.
func NewWriteAccess(logger hclog.Logger) *WriteAccess { return &WriteAccess{logger: logger} }

// RecordRefusal records that storage has refused a write because this node does not lead. Another
// node may lead, and this one may never learn of it. So the process answers nothing until
// it has written.
func (d *WriteAccess) RecordRefusal() {
	if d.refused.Add(1) == d.cleared.Load()+1 {
		d.logger.Warn("storage refused a write because this node does not lead; all requests are answered with 503 until a write succeeds")
	}
}

// WritesRefused reports whether a write was refused, and none has succeeded since with which this
// process takes charge. It touches no storage.
func (d *WriteAccess) WritesRefused() bool { return d.refused.Load() != d.cleared.Load() }

// SetReadOnly records whether Vault refuses each write of this process, because it was started
// after Vault was unsealed.
func (d *WriteAccess) SetReadOnly(is bool) { d.readOnly.Store(is) }

// ReadOnly reports what was last recorded with SetReadOnly. It touches no storage.
func (d *WriteAccess) ReadOnly() bool { return d.readOnly.Load() }

// Fence finds out whether this process is still in charge of one mount. It is safe for
// concurrent use.
type Fence struct {
	*WriteAccess
	storage      Storage
	clock        clock.Clock
	process      string
	logger       hclog.Logger
	onSuperseded func()

	last atomic.Pointer[look]

	ctx    context.Context
	cancel context.CancelFunc

	// mu is held while a look judges what it has read, and by Tidy.
	mu sync.Mutex
	// number is the one under which this process has taken charge, or 0 if it has not yet.
	number int64
	// older has the names of the processes that were in charge before.
	older []string
}

// look is one look at storage. Its fields never change.
type look struct {
	began time.Duration
	// answered is when the last look began that storage has answered.
	answered time.Duration
	// failing is set if storage did not answer the last look that has ended.
	failing    bool
	superseded bool
	// done is closed when the look ends. It is nil if the look has ended.
	done chan struct{}
}

// New returns the fence of a process. process is its name, which no other one
// has. onSuperseded is called once, when the process is superseded. Storage is neither read nor
// written before the first call of Superseded.
func New(s Storage, c clock.Clock, process string, logger hclog.Logger, access *WriteAccess, onSuperseded func()) *Fence {
	f := &Fence{WriteAccess: access, storage: s, clock: c, process: process, logger: logger, onSuperseded: onSuperseded}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	long := c.Elapsed() - 24*time.Hour
	f.last.Store(&look{began: long, answered: long})
	return f
}

// Close cancels the look that is under way. Later looks fail, so that the last answer
// holds.
func (f *Fence) Close() { f.cancel() }

// KnownSuperseded reports whether it is known that this process is superseded. It touches no storage.
func (f *Fence) KnownSuperseded() bool { return f.last.Load().superseded }

// Superseded reports whether another process has taken charge of the mount, or may have.
// The first call makes this process take charge. If the last answer of storage is older
// than Fresh, Superseded waits for the next one, but no longer than Patience.
func (f *Fence) Superseded(ctx context.Context) bool {
	now, l := f.clock.Elapsed(), f.last.Load()
	if l.superseded || l.done == nil && now-l.began < Every {
		return l.superseded || f.WritesRefused()
	}
	if l.done == nil {
		next := &look{began: now, answered: l.answered, failing: l.failing, done: make(chan struct{})}
		if f.last.CompareAndSwap(l, next) {
			go f.look(next)
			l = next
		} else {
			l = f.last.Load()
		}
	}
	if l.done == nil || l.failing || now-l.answered < Fresh || now-l.began >= Patience {
		return l.superseded || f.WritesRefused()
	}
	select {
	case <-l.done:
	case <-ctx.Done():
	case <-f.clock.After(Patience - (now - l.began)):
	}
	return f.KnownSuperseded() || f.WritesRefused()
}

// look reads storage, replaces l by its result, and closes l.done.
func (f *Fence) look(l *look) {
	ended := &look{began: l.began, answered: l.answered}
	ctx, cancel := context.WithTimeout(f.ctx, lookTime)
	defer cancel()
	superseded, err := f.judge(ctx)
	if err != nil {
		ended.failing = true
		f.logger.Debug("it could not be checked whether another process has taken charge of this mount", "error", err)
	} else {
		ended.answered, ended.superseded = l.began, superseded
	}
	f.last.Store(ended)
	close(l.done)
	if superseded {
		f.onSuperseded()
	}
}

// judge lists the processes that took charge, and reports whether a later one than this is
// among them. If this one is not in the list, it takes charge.
func (f *Fence) judge(ctx context.Context) (superseded bool, err error) {
	defer panics.Recover(&err)
	names, err := f.storage.FenceEntries(ctx)
	if err != nil {
		return false, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var top int64
	there := false
	for _, name := range names {
		switch number, process := parse(name); {
		case process != f.process:
			top = max(top, number)
		case number == f.number:
			there = true
		}
	}
	number := f.number
	switch {
	case number == 0:
		number = top + 1
	case top > number:
		return true, nil
	case top == number:
		// Both processes have listed the names before either wrote. This one does not give
		// way: the other one may have ended since. Both try a higher number, and only the
		// node that leads can write it.
		number++
	case there && !f.WritesRefused():
		return false, nil
	}
	// This also restores an entry that is gone, because a snapshot from before was
	// restored, and clears a refused write.
	mine, refused := nameOf(number, f.process), f.refused.Load()
	if err := f.storage.PutFenceEntry(ctx, mine); err != nil {
		return false, err
	}
	f.cleared.Store(refused)
	f.number, f.older = number, nil
	for _, name := range names {
		if name != mine {
			f.older = append(f.older, name)
		}
	}
	return false, nil
}

// Tidy removes the names of the processes that were in charge before. A name that cannot be
// removed stays until the next start.
func (f *Fence) Tidy(ctx context.Context) {
	f.mu.Lock()
	older := f.older
	f.older = nil
	f.mu.Unlock()
	for _, name := range older {
		if err := f.storage.DropFenceEntry(ctx, name); err != nil {
			f.logger.Debug("the entries of former processes could not be removed from storage; this is tried again at the next start", "error", err)
			return
		}
	}
}

func nameOf(number int64, process string) string { return fmt.Sprintf("%010d-%s", number, process) }

// parse returns the parts of a name that nameOf has made. For any other name the number is
// 0.
func parse(name string) (number int64, process string) {
	digits, process, _ := strings.Cut(name, "-")
	number, err := strconv.ParseInt(digits, 10, 32)
	if err != nil || process == "" {
		return 0, ""
	}
	return number, process
}
