// SPDX-License-Identifier: MPL-2.0

package consumer

import (
	"hash/maphash"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// futileFor is how long it is remembered that a request to a place has waited for
	// another key in vain. Until then, requests to the same place wait for one look
	// only.
	futileFor = 30 * time.Second
	// maxFutile is the number of such places that are remembered. A key that is refused
	// in so many counts as refused everywhere, except in places that have accepted it,
	// until it is accepted again.
	maxFutile = 16
	// maxGood is how many places that have accepted the key are remembered, mostly the
	// latest.
	maxGood = 256
)

// endpoint is the hash of a host and a path. Some paths are long, and some hold what
// should not be kept.
type endpoint uint64

var endpointSeed = maphash.MakeSeed()

func endpointOf(u *url.URL) endpoint {
	return endpoint(maphash.Comparable(endpointSeed, [2]string{u.Host, u.Path}))
}

// futileWaits remembers where requests with a key have waited for another one in vain. A
// server may answer 401 there for reasons of its own, which say nothing about the key.
type futileWaits struct {
	everywhere atomic.Bool // whether maxFutile places refuse the key
	// good has places that have accepted the key, each at an index that follows from
	// its hash.
	good [maxGood]atomic.Uint64

	mu    sync.Mutex
	until map[endpoint]time.Time
}

// at reports whether waiting at p is probably in vain: it was so lately, or the key is
// refused everywhere and p has not accepted it.
func (f *futileWaits) at(p endpoint, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forget(now)
	return now.Before(f.until[p]) || f.everywhere.Load() && f.slot(p).Load() != uint64(p)
}

func (f *futileWaits) slot(p endpoint) *atomic.Uint64 { return &f.good[p%maxGood] }

func (f *futileWaits) add(p endpoint, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.slot(p).CompareAndSwap(uint64(p), 0)
	f.forget(now)
	if f.until == nil {
		f.until = map[endpoint]time.Time{}
	}
	if len(f.until) < maxFutile {
		f.until[p] = now.Add(futileFor)
	}
	f.everywhere.Store(len(f.until) == maxFutile)
}

// forget removes places whose time is over. The caller holds f.mu.
func (f *futileWaits) forget(now time.Time) {
	for p, until := range f.until {
		if !now.Before(until) {
			delete(f.until, p)
		}
	}
	f.everywhere.Store(len(f.until) == maxFutile)
}

// accepted stores that the key is accepted at p. It writes nothing if that is known.
func (f *futileWaits) accepted(p endpoint) {
	if s := f.slot(p); s.Load() != uint64(p) {
		s.Store(uint64(p))
	}
	if !f.everywhere.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.until)
	f.everywhere.Store(false)
}
