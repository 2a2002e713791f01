// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"
)

// Names returns the names of all hooks in order.
func (d *Deliverer) Names(ctx context.Context) ([]string, error) {
	if err := d.load(ctx); err != nil {
		return nil, err
	}
	var names []string
	for _, q := range d.all() {
		q.mu.Lock()
		if q.exists() || q.unread != nil {
			names = append(names, q.name)
		}
		q.mu.Unlock()
	}
	return names, nil
}

// Hook returns the hook of this name, or nil. Its secrets are those that sign.
func (d *Deliverer) Hook(ctx context.Context, name string) (*Hook, error) {
	if err := d.load(ctx); err != nil {
		return nil, err
	}
	if err := d.rereadNow(ctx, name); err != nil {
		return nil, err
	}
	q := d.queue(name)
	if q == nil {
		return nil, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.unreadError(); err != nil {
		return nil, err
	}
	if !q.exists() {
		return nil, nil
	}
	return q.hook.clone(), nil
}

// Status is what a hook is doing.
type Status struct {
	Name string
	// Hook is nil if the stored hook cannot be read. Unreadable has the reason.
	Hook       *Hook
	Unreadable error
	// Pending is the number of events that wait.
	Pending int
	// Failures counts the failed attempts in a row, whichever events they were for.
	Failures int
	// Delivered and FailedAttempts count since the plugin started.
	Delivered, FailedAttempts uint64
	// Log holds the last attempts, newest first.
	Log []Attempt
}

// Status returns the state of one hook, or ErrNoHook.
func (d *Deliverer) Status(ctx context.Context, name string) (Status, error) {
	if err := d.load(ctx); err != nil {
		return Status{}, err
	}
	if err := d.rereadNow(ctx, name); err != nil {
		return Status{}, err
	}
	if q := d.queue(name); q != nil {
		if s, ok := q.status(); ok {
			return s, nil
		}
	}
	return Status{}, ErrNoHook
}

// Statuses returns the state of all hooks that are loaded, in order of their
// names, without their logs. It touches no storage.
func (d *Deliverer) Statuses() []Status {
	var found []Status
	for _, q := range d.all() {
		if s, ok := q.status(); ok {
			s.Log = nil
			found = append(found, s)
		}
	}
	return found
}

func (q *queue) status() (Status, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := Status{Name: q.name, Pending: q.pending, Failures: q.failures, Delivered: q.delivered, FailedAttempts: q.failed, Log: q.attempts()}
	if q.hook != nil {
		s.Hook = q.hook.clone()
	}
	s.Unreadable = q.unreadError()
	return s, q.exists() || q.unread != nil
}

// logAttempt adds an attempt to the log.
func (q *queue) logAttempt(a Attempt) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.log) < logSize {
		q.log = append(q.log, a)
		return
	}
	q.log[q.logNext] = a
	q.logNext = (q.logNext + 1) % logSize
}

// attempts returns the log, newest first. The caller holds mu.
func (q *queue) attempts() []Attempt {
	log := slices.Concat(q.log[q.logNext:], q.log[:q.logNext])
	slices.Reverse(log)
	return log
}

// Test sends a message of the type webhook.test at once, even to a hook that
// is disabled, and returns the outcome. It is not tried again. If it is delivered,
// the events that wait are tried at once.
func (d *Deliverer) Test(ctx context.Context, name string) (Attempt, error) {
	h, err := d.Hook(ctx, name)
	if err != nil {
		return Attempt{}, err
	}
	if h == nil {
		return Attempt{}, ErrNoHook
	}
	id := make([]byte, 12)
	if _, err := io.ReadFull(d.rand, id); err != nil {
		return Attempt{}, fmt.Errorf("test webhook %q: %w", name, err)
	}
	now := d.clock.Now().UTC().Truncate(time.Second)
	data, err := json.Marshal(map[string]string{"webhook": name})
	if err != nil {
		return Attempt{}, err
	}
	body, err := json.Marshal(message{Type: typeTest, Timestamp: now, Data: data})
	if err != nil {
		return Attempt{}, err
	}
	a := d.sender.send(ctx, h, "test_"+hex.EncodeToString(id), typeTest, body)
	if q := d.queue(name); q != nil {
		q.logAttempt(a)
		if a.Delivered() {
			q.reached()
			q.save(ctx)
		}
	}
	return a, nil
}
