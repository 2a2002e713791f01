// SPDX-License-Identifier: MPL-2.0

package clock

import (
	"sync"
	"time"
)

const (
	// maxJump is the difference between the wall clock and the time that has passed from which
	// on the wall clock is not trusted.
	maxJump = time.Hour
	// distrustTime is how long it then has to run evenly before it is trusted again: two ticks, which may
	// come a little early.
	distrustTime = 110 * time.Second
	// maxAhead is how far the wall clock may be ahead before Bound corrects it.
	maxAhead = time.Minute
	// steadyTime is how long the wall clock has to run evenly before Steady believes it. One that
	// is wrong when the machine starts is usually set right within minutes.
	steadyTime = time.Hour
)

// Wall judges whether the wall clock can be trusted. It compares it with the time that has
// passed: the two differ if somebody has set the clock, or if the machine was asleep. It is safe
// for concurrent use.
type Wall struct {
	clock Clock

	mu sync.Mutex
	// last is what the clocks showed at the last Check, and trusted what they showed at the last
	// one that trusted the wall clock.
	last, trusted reading
	// distrustedUntil is until when the wall clock is not trusted, by Elapsed.
	distrustedUntil time.Duration
	// even is when the wall clock last jumped, or was first looked at, by Elapsed.
	even time.Duration
}

// reading is what the wall clock and Elapsed showed at the same moment.
type reading struct {
	wall    time.Time
	elapsed time.Duration
}

// NewWall returns a Wall that trusts what c shows now.
func NewWall(c Clock) *Wall {
	now := reading{c.Now(), c.Elapsed()}
	return &Wall{clock: c, last: now, trusted: now, even: now.elapsed}
}

// Check is called at least once a minute. It reports whether the wall clock can be trusted, and
// whether it has jumped by more than an hour since the last call.
func (w *Wall) Check() (trusted, jumped bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := reading{w.clock.Now(), w.clock.Elapsed()}
	if jumped = jumpBetween(w.last, now); jumped {
		w.even, w.distrustedUntil = now.elapsed, now.elapsed+distrustTime
	}
	w.last = now
	if trusted = now.elapsed >= w.distrustedUntil; trusted {
		w.trusted = now
	}
	return trusted, jumped
}

// Trusted reports whether the last Check trusted the wall clock, and it has not jumped since.
func (w *Wall) Trusted() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.trusted == w.last && !jumpBetween(w.last, reading{w.clock.Now(), w.clock.Elapsed()})
}

// Steady reports whether the wall clock has run evenly for an hour. What is deleted for good
// because it is old waits for that: a clock that is wrong from the start never jumps, until it is
// set right.
func (w *Wall) Steady() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := reading{w.clock.Now(), w.clock.Elapsed()}
	return !jumpBetween(w.last, now) && now.elapsed-w.even >= steadyTime
}

// Bound returns t, which the wall clock has just shown. If the wall clock is more than a minute
// ahead of what it should show since it was last trusted, Bound returns the latter.
func (w *Wall) Bound(t time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	should := w.trusted.wall.Add(w.clock.Elapsed() - w.trusted.elapsed)
	if t.Sub(should) > maxAhead {
		return should
	}
	return t
}

// jumpBetween reports whether the wall clock has moved by more than maxJump, back or forward,
// against the time that has passed.
func jumpBetween(a, b reading) bool {
	return (b.wall.Sub(a.wall) - (b.elapsed - a.elapsed)).Abs() > maxJump
}
