// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

const (
	// processorsEvery is how often the number of processors is adjusted. It grows at
	// once, and shrinks by one after calmLooks in a row in which fewer would have been
	// enough.
	processorsEvery = 100 * time.Millisecond
	calmLooks       = 10
	// busyFrom is the share of its processors that the program must use to get more.
	// calmBelow is the share of one fewer below which it gives one back. They are close
	// together, because a processor too many makes work of its own.
	busyFrom  = 0.9
	calmBelow = 0.8
)

// processors decides how many processors the program runs on. A decision takes
// microseconds. With an idle processor, Go spends more time on waking threads that look
// for work than on the answers. That time is missing for the proxy on the same machine.
// So the program uses one processor until that is busy.
type processors struct {
	now, most int
	calm      int // how many looks in a row fewer would have been enough
}

// look returns how many processors to run on. busy is how many were in use on average
// since the last look.
func (p *processors) look(busy float64) int {
	switch {
	case busy >= busyFrom*float64(p.now) && p.now < p.most:
		p.now, p.calm = min(2*p.now, p.most), 0
	case busy < calmBelow*float64(p.now-1):
		if p.calm++; p.calm >= calmLooks {
			p.now, p.calm = p.now-1, 0
		}
	default:
		p.calm = 0
	}
	return p.now
}

// FitProcessors adjusts GOMAXPROCS to the work until ctx ends, up to the number that Go
// would use. It does nothing if GOMAXPROCS is set in the environment.
func FitProcessors(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	p := processors{now: 1, most: runtime.GOMAXPROCS(0)}
	used, known := processorTime()
	if p.most == 1 || !known {
		return
	}
	defer runtime.GOMAXPROCS(p.most)
	runtime.GOMAXPROCS(p.now)
	at := time.Now()
	loop.Every(ctx, processorsEvery, nil, func() {
		now := time.Now()
		usedNow, _ := processorTime()
		if n := p.look(float64(usedNow-used) / float64(max(now.Sub(at), 1))); n != runtime.GOMAXPROCS(0) {
			runtime.GOMAXPROCS(n)
		}
		at, used = now, usedNow
	})
}
