// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

const (
	// diskPatience is how long a change may wait to be written before the verifier goes on without its
	// file. resetPatience is the same after a reset, during which the feed is not asked.
	diskPatience  = 5 * time.Second
	resetPatience = time.Second
	// lockEvery is how often a process asks for the lock of a file that another one has, and diskEvery
	// how often it tries a file again that could not be written.
	lockEvery = time.Second
	diskEvery = 30 * time.Second
	// leastRewrite is how many bytes are appended to a file at least before it is written anew.
	leastRewrite = 4 << 20
	// maxQueued is how many changes may wait to be written, besides one for each key.
	maxQueued = 10_000
)

// cacheFile keeps in a file what the verifier knows, so that the next process can go on while Vault
// cannot be reached. A file is a snapshot, and the changes since, in the format of cacheLine.
//
// A change is in force before it is written, and the verifier tells Vault only of changes that are
// written: what it confirms, the next process knows. If the disk takes too long, the verifier gets a
// new run and goes on without a file. Vault then waits for the former run until the file is worth
// nothing, or until it is replaced.
//
// All methods may be called on nil, which stands for no file.
type cacheFile struct {
	v     *Verifier
	disk  disk
	vault string

	wake chan struct{}
	// looked is closed once the file was read, or cannot be read now. ended is closed at the end of run.
	looked, ended chan struct{}
	lookedOnce    sync.Once
	stop          context.CancelFunc

	// length, limit and retry belong to run. The file has this length, and is written anew at the limit
	// or, if it could not be written, at retry.
	length, limit int64
	retry         mono
	failing       bool

	mu sync.Mutex
	// open is set while changes are queued. turn counts how often that has ended.
	open  bool
	turn  int
	queue []change
	// since is when the oldest answer of the feed came that is not written yet, or 0.
	since mono
	// written is the position up to which the file has all changes. It is nil if Vault need not know what
	// the file has. progress gets a value each time it changes.
	written  *feedPosition
	progress chan struct{}
	// runID is that of the last answer. former is that in a file which is not replaced yet, and reported is
	// set if it had reported all uses.
	runID, former string
	reported      bool
}

// change is a change that belongs into the file: an answer of the feed, a record, the id of a key
// that is gone, or the end.
type change struct {
	feed           *feedState
	runID          string
	reset          bool
	changed, roles []string

	entry *entry
	// same is the entry before, if that was still right. The new one is written only if it differs.
	same *entry
	gone keyID
	// reported means that the process ends, and has reported all uses.
	reported bool
}

// located is an engine, or a client, that can say which mount it is.
type located interface{ Location() string }

func newCacheFile(v *Verifier, path string) *cacheFile {
	if path == "" {
		return nil
	}
	c := &cacheFile{
		v: v, disk: &osDisk{path: path}, wake: make(chan struct{}, 1), progress: make(chan struct{}, 1),
		looked: make(chan struct{}), ended: make(chan struct{}),
	}
	if engine, ok := v.engine.(located); ok {
		c.vault = engine.Location()
	}
	return c
}

// enqueue queues a change. The caller holds v.records if others could queue another order.
func (c *cacheFile) enqueue(n change) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.feed != nil {
		if n.runID != "" {
			c.runID = n.runID
		}
		loop.Wake(c.wake)
	}
	if !c.open {
		return
	}
	if n.feed != nil && c.since == 0 {
		c.since = c.v.now()
	}
	c.queue = append(c.queue, n)
	if tooMany := len(c.queue) > maxQueued+c.v.config.CacheSize; tooMany && c.written == nil {
		c.shut()
	} else if tooMany {
		c.leave()
	}
}

// shut ends the queue. The file must be written anew. The caller holds c.mu.
func (c *cacheFile) shut() {
	c.open, c.queue, c.since, c.written = false, nil, 0, nil
	c.turn++
}

// confirmed returns the position in the feed that Vault is told: that of f, or an earlier one if the file
// does not have all changes yet.
func (c *cacheFile) confirmed(f *feedState) feedPosition {
	position := feedPosition{f.epoch, f.seq}
	if c == nil {
		return position
	}
	timer := time.NewTimer(resetPatience)
	defer timer.Stop()
	for late := false; ; {
		c.mu.Lock()
		written := c.written
		if written != nil && *written != position && (late || c.since > 0 && c.v.now()-c.since > mono(diskPatience)) {
			c.leave()
			written = nil
		}
		c.mu.Unlock()
		if written == nil {
			return position
		}
		if written.Epoch == position.Epoch {
			return *written
		}
		select { // with the former epoch, each answer would be another reset
		case <-c.progress:
		case <-timer.C:
			late = true
		case <-c.v.life.Done():
			return *written
		}
	}
}

// hold keeps the file as it is until the verifier has looked up what the file knows, and reports whether there
// is one. former is the run of the verifier until now, which then counts as that of the file.
func (c *cacheFile) hold(former string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.open && c.written == nil {
		return false
	}
	c.shut()
	c.former, c.reported = former, true
	return true
}

// leave goes on without the file, under a new run. The caller holds c.mu.
func (c *cacheFile) leave() {
	c.shut()
	c.former, c.reported = c.v.usage.leaveRun(), false
	c.v.log.Warn("the cache file can be neither written nor deleted in time: the verifier goes on without it, and incidents may wait for max_stale")
}

// kept reports whether the next process can go on with the file.
func (c *cacheFile) kept() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.written != nil
}

// wait waits until the file was read, but not for long.
func (c *cacheFile) wait(ctx context.Context) {
	if c == nil {
		return
	}
	timer := time.NewTimer(c.v.config.RequestTimeout)
	defer timer.Stop()
	select {
	case <-c.looked:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// begin starts run.
func (c *cacheFile) begin(ctx context.Context) {
	if c == nil {
		return
	}
	ctx, c.stop = context.WithCancel(context.WithoutCancel(ctx))
	go c.run(ctx)
}

// finish writes the last changes and unlocks the file, but does not wait for long. reported means that Vault
// has all uses.
func (c *cacheFile) finish(reported bool) {
	if c == nil {
		return
	}
	if reported {
		c.enqueue(change{reported: true})
	}
	c.stop()
	select {
	case <-c.ended:
	case <-time.After(c.v.config.RequestTimeout):
	}
}

// run takes the lock of the file, reads the file, and then writes changes until ctx ends.
func (c *cacheFile) run(ctx context.Context) {
	defer close(c.ended)
	defer c.disk.close()
	look := func() { c.lookedOnce.Do(func() { close(c.looked) }) }
	defer look()
	for {
		free, err := c.disk.lock()
		if free {
			break
		}
		if err == nil {
			err = errors.New("another process uses it")
		}
		c.failed(err)
		look()
		if !loop.Sleep(ctx, lockEvery) {
			return
		}
	}
	c.load()
	look()
	for {
		select {
		case <-c.wake:
			c.write()
		case <-ctx.Done():
			c.write()
			return
		}
	}
}

func (c *cacheFile) failed(err error) {
	if !c.failing {
		c.failing = true
		c.v.log.Warn("the cache file cannot be used now: if this process is restarted while vault cannot be reached, it will know no key", slog.Any("error", err))
	}
}

func (c *cacheFile) works() {
	if c.failing {
		c.failing = false
		c.v.log.Info("the cache file is used again")
	}
}

// write writes what is queued, or the whole file if that is due.
func (c *cacheFile) write() {
	c.mu.Lock()
	open, turn, queue, runID := c.open, c.turn, c.queue, c.runID
	c.queue = nil
	c.mu.Unlock()
	if !open {
		if c.v.now() >= c.retry {
			c.rewrite()
		}
		return
	}
	lines, last, durable, err := c.encode(queue, runID)
	if err == nil {
		err = c.disk.appendLines(lines, durable)
	}
	if err != nil {
		c.failed(err)
		// What was there before is still true if the feed has named nothing since.
		if c.limit = 0; durable || c.disk.resume(c.length) != nil {
			c.discard()
		}
		return
	}
	c.works()
	c.length += int64(len(lines))
	if last != nil {
		c.confirm(turn, feedPosition{last.epoch, last.seq})
	}
	if c.length > c.limit {
		c.rewrite()
	}
}

// confirm records that the file has all changes up to p, unless it was left in the meantime.
func (c *cacheFile) confirm(turn int, p feedPosition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.turn != turn {
		return false
	}
	c.written, c.since = &p, 0
	if slices.ContainsFunc(c.queue, func(n change) bool { return n.feed != nil }) {
		c.since = c.v.now()
	}
	loop.Wake(c.progress)
	return true
}

// discard deletes a file that cannot be written. If that fails too, Vault has to wait until it is worth
// nothing.
func (c *cacheFile) discard() {
	c.retry = c.v.now() + mono(diskEvery)
	err := c.disk.remove()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.shut()
		c.announceTakeover()
	case c.written != nil:
		c.leave()
	default:
		c.shut()
	}
	loop.Wake(c.progress)
}

// announceTakeover tells Vault that this verifier replaces the one whose state the file had. The caller holds
// c.mu.
func (c *cacheFile) announceTakeover() {
	if c.former != "" {
		c.v.usage.replaceRun(c.former, c.reported)
		c.former, c.reported = "", false
	}
}

// rewrite writes the whole file. Changes that come meanwhile are queued, and repeat some of what it has.
func (c *cacheFile) rewrite() {
	c.v.records.Lock()
	f := c.v.feed.Load()
	c.mu.Lock()
	held := c.former != "" && len(f.beforeResetAt(c.v.now())) > 0
	if f.generation == 0 || f.good < 0 || held { // it knows nothing yet, or less than the file, or is closed
		c.mu.Unlock()
		c.v.records.Unlock()
		return
	}
	was, turn, runID := c.open, c.turn, c.runID
	c.open = true
	c.mu.Unlock()
	c.v.records.Unlock()
	length, err := c.disk.replace(func(w io.Writer) error { return c.snapshot(w, f, runID) })
	switch {
	case err == nil:
		c.length, c.limit = length, 2*length+leastRewrite
		c.works()
		if c.confirm(turn, feedPosition{f.epoch, f.seq}) {
			c.mu.Lock()
			c.announceTakeover()
			c.mu.Unlock()
		}
	case was && length == 0:
		c.limit = c.length + leastRewrite // the file is as good as before
	default:
		c.failed(err)
		c.discard()
	}
}

// snapshot writes all that the verifier knows at f, and perhaps some of what it learns meanwhile.
func (c *cacheFile) snapshot(w io.Writer, f *feedState, runID string) error {
	buffered := bufio.NewWriterSize(w, 1<<16)
	var text bytes.Buffer
	write := func(line *cacheLine) error {
		text.Reset()
		if err := appendLine(&text, line); err != nil {
			return err
		}
		_, err := buffered.Write(text.Bytes())
		return err
	}
	first := c.feedLine(f, runID)
	first.Reset = true
	err := errors.Join(write(&cacheLine{Head: &cacheHead{Version: cacheVersion, Vault: c.vault}}), write(&cacheLine{Feed: first}))
	for e := range c.v.cache.entries() {
		if err != nil {
			return err
		}
		if e.age.generation() == f.generation && f.acceptedOffline(e, f.sent) {
			err = write(&cacheLine{Record: e.record, Seq: e.seq})
		}
	}
	return errors.Join(err, buffered.Flush())
}

// encode returns changes as lines, and the state after the last answer of the feed among them. durable is
// set if they name a key or a role.
func (c *cacheFile) encode(queue []change, runID string) (lines []byte, last *feedState, durable bool, err error) {
	var text bytes.Buffer
	for i := range queue {
		n := &queue[i]
		var line cacheLine
		switch {
		case n.feed != nil:
			last = n.feed
			durable = durable || n.reset || len(n.changed)+len(n.roles) > 0
			line.Feed = c.feedLine(n.feed, runID)
			line.Feed.Reset, line.Feed.Changed, line.Feed.Roles = n.reset, n.changed, n.roles
		case n.reported:
			line.Reported = true
		case n.entry == nil:
			line.Gone = n.gone.String()
		case n.same != nil && reflect.DeepEqual(n.same.record, n.entry.record):
			continue
		default:
			line.Record, line.Seq = n.entry.record, n.entry.seq
		}
		if err := appendLine(&text, &line); err != nil {
			return nil, nil, true, err // there may be more in the queue
		}
	}
	return text.Bytes(), last, durable, nil
}

func (c *cacheFile) feedLine(f *feedState, runID string) *feedLine {
	c.v.measureSuspension()
	now := c.v.now()
	return &feedLine{
		Boot: runID, feedPosition: feedPosition{f.epoch, f.seq}, Vault: vaultTime(f.read), Sent: time.Duration(now - f.sent),
		Received: time.Duration(now - f.received), Left: time.Duration(f.good - now), MaxStale: c.v.config.MaxStale, Written: c.v.machine(),
	}
}
