// SPDX-License-Identifier: MPL-2.0

// Package loop wakes and paces goroutines that work in a loop. It uses the system's clock, so the
// engine calls only Wake.
package loop

import (
	"context"
	"time"
)

// Wake wakes the goroutine that reads c, which has room for one value. It never blocks.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Every calls do after each interval, and when it is woken by wake, which may be nil. It returns when ctx ends.
func Every(ctx context.Context, interval time.Duration, wake <-chan struct{}, do func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-wake:
		}
		do()
	}
}
