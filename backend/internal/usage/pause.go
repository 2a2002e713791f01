// SPDX-License-Identifier: MPL-2.0

package usage

import (
	"sync/atomic"
	"time"
)

// pause gives one call in each pauseTime a turn after a failure, and all calls after a success. Its
// times are those of Clock.Elapsed. It is safe for concurrent use.
type pause struct {
	until atomic.Int64 // 0 if the last call has succeeded
}

// begin reports whether a call may ask storage. If so, the call hands turn to end.
func (p *pause) begin(now time.Duration) (turn int64, ok bool) {
	until, next := p.until.Load(), int64(now+pauseTime)
	if until == 0 {
		return 0, true
	}
	return next, int64(now) >= until && p.until.CompareAndSwap(until, next)
}

// end records the result of a call. It reports whether the call has failed, and no other has ended
// the turn before it.
func (p *pause) end(turn int64, err error, now time.Duration) (firstFailure bool) {
	if err == nil {
		p.until.Store(0)
		return false
	}
	return p.until.Swap(int64(now+pauseTime)) == turn
}
