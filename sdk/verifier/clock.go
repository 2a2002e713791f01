// SPDX-License-Identifier: MPL-2.0

package verifier

import "time"

const (
	// answerGrain is the unit of the times in answers. They are cut off, not rounded,
	// so the clock may have been up to this much later.
	answerGrain = time.Millisecond
	// driftShift bounds how far two clocks that run freely drift apart: by one part in
	// 2048, ten times as much as bad clocks do.
	driftShift = 11
)

// mono is a time of the monotonic clock, in nanoseconds since the verifier was made, with the time for
// which the machine was suspended. The wall clock is read only to report its skew.
type mono int64

// tick is a coarse time of the same clock, in units of about a second.
type tick uint32

const tickShift = 30 // in nanoseconds: 1.07 s

func (m mono) tick() tick { return tick(m >> tickShift) } //nolint:gosec // it lasts for a century

func (t tick) start() mono { return mono(t) << tickShift }

func (v *Verifier) now() mono { return mono(time.Since(v.start)) + mono(v.suspended.Load()) }

// measureSuspension adds to the clock for how long the machine was suspended, if the system tells that: the clock of
// Go stops meanwhile.
func (v *Verifier) measureSuspension() {
	now := v.machine()
	if now.Boot == "" || now.Boot != v.started.Boot {
		return
	}
	total := int64(now.Uptime - v.started.Uptime - time.Since(v.start))
	for known := v.suspended.Load(); total > known && !v.suspended.CompareAndSwap(known, total); {
		known = v.suspended.Load()
	}
}

// vaultClock is one reading of Vault's clock. It was taken between the request and its
// answer, so Vault's time at any later moment lies between two bounds.
type vaultClock struct {
	read           int64 // Unix nanoseconds, as answered
	sent, received mono
}

// latest returns the upper bound of Vault's time at m, in Unix nanoseconds. A version
// that is accepted by it cannot be past its end.
func (c *vaultClock) latest(m mono) int64 {
	elapsed := int64(m - c.sent)
	return c.read + int64(answerGrain) + elapsed + elapsed>>driftShift
}

// earliest returns the lower bound. A version that is refused by it cannot be before
// its end.
func (c *vaultClock) earliest(m mono) int64 {
	elapsed := int64(m - c.received)
	return c.read + elapsed - elapsed>>driftShift
}

func vaultTime(ns int64) time.Time { return time.Unix(0, ns).UTC() }
