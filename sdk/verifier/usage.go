// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

const (
	// maxSources bounds the sources under which the uses of one version are counted
	// between two reports. Further ones are counted under that of the Config.
	maxSources = 32
	// gatherEvery is how often uses are collected, even if they are reported less
	// often. This is also how the cache learns which keys are in use.
	gatherEvery = time.Minute
)

// useKey is what uses are counted by.
type useKey struct {
	key     string
	version int
	source  string
	code    record.Code // of refused uses
}

type use struct {
	count, refused uint64
	last           mono
	networks       networkList
}

// usage counts uses and reports them.
type usage struct {
	v *Verifier
	// collecting is held while uses are collected.
	collecting sync.Mutex

	// thisRun names the next reports. It is atomic because the feed sends it with each poll,
	// and must not wait for mu.
	thisRun atomic.Pointer[run]

	// failing to most belong to the goroutine that reports. failing means that the last
	// report failed.
	failing bool
	// refused is the sequence up to which reports have been refused once. If one of
	// these is refused again, it is divided or given up, and not sent again as it is.
	refused uint64
	// unsure means that the first report was sent without a clear answer: the engine
	// may have counted it.
	unsure bool
	// held is how many reports after the first one are parts of it, if the first one is
	// the empty report that divide puts before them.
	held int
	// doubted means that the first report may have been counted before it was divided.
	doubted bool
	// most is the greatest number of entries in a report.
	most int

	// networksSkipped means that networks were not recorded for some time since the last report, because
	// the engine did not want to know them.
	networksSkipped atomic.Bool

	mu      sync.Mutex
	pending map[useKey]use
	// sources counts the sources that are pending for a version and code, without that
	// of the Config.
	sources map[useKey]int
	// unsent has the reports that are ready or have failed, in order. They are sent
	// again unchanged, because the engine may have counted them. Only times are
	// changed, if Vault's clock went back before them.
	unsent     []Report
	sequence   uint64
	through    time.Time
	unreported uint64 // uses that are in pending, in unsent, or between them
	lost       uint64
	losing     bool
	counted    atomic.Uint64 // uses that were accepted, since the start
	fetched    uint64        // of these, accepted by a record that was fetched for the request
}

func newUsage(v *Verifier) *usage {
	u := &usage{v: v, most: reportEntries, pending: map[useKey]use{}, sources: map[useKey]int{}}
	u.nextRun()
	return u
}

// run tells the engine which reports belong together. It is new at each start, and after uses
// were lost: it then replaces the one before. ended is that of a process that has reported all, but could
// not sign off, because this one can use its cache file.
type run struct{ id, replaces, ended string }

func newRunID() string {
	var b [12]byte
	_, _ = rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

func (u *usage) nextRun() {
	next := run{id: newRunID()}
	if former := u.thisRun.Load(); former != nil {
		next.replaces = former.id
		if u.v.stats.syncs.Load() == 0 { // the engine does not know that one
			next.replaces, next.ended = former.replaces, former.ended
		}
	}
	u.thisRun.Store(&next)
}

// leaveRun begins a new run that does not replace the one before, and returns that.
func (u *usage) leaveRun() (former string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	was, next := u.thisRun.Load(), run{id: newRunID()}
	former = was.replaces // the engine has not heard of was.id, and was.ended stands for the file that is left
	if u.v.stats.syncs.Load() > 0 {
		former, next.ended = was.id, was.ended
	}
	u.thisRun.Store(&next)
	u.sequence, u.through, u.refused = 0, time.Time{}, 0
	return former
}

// replaceRun tells the engine that this verifier goes on for one that used another run. If that had
// reported all uses, it is signed off instead.
func (u *usage) replaceRun(former string, reported bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	next := run{id: u.thisRun.Load().id}
	if reported {
		next.ended = former
	} else {
		next.replaces = former
	}
	u.thisRun.Store(&next)
}

// takeEnded returns the run that has to be signed off, once.
func (u *usage) takeEnded() (ended string) {
	b := u.thisRun.Load()
	if b.ended == "" {
		return ""
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	next := *u.thisRun.Load()
	ended, next.ended = next.ended, ""
	u.thisRun.Store(&next)
	return ended
}

// startRun begins a new series of reports, under a new run. The caller holds u.mu.
func (u *usage) startRun() {
	u.nextRun()
	u.sequence, u.through, u.refused = 0, time.Time{}, 0
}

// hit counts a use that was accepted from the cache, but not by a shortcut.
func (u *usage) hit(key *record.Record, version *record.Version, source string, now mono, from record.Network) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.put(useKey{key: key.KeyID, version: version.Number, source: source}, use{count: 1, last: now}, from)
}

// add counts uses that were decided by a record that was fetched for them.
func (u *usage) add(k useKey, now mono, count, refused uint64, from record.Network) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.fetched += count
	u.put(k, use{count: count, refused: refused, last: now}, from)
}

// AddUses counts uses of a key's version that were accepted without a call of Verify,
// because the caller, or a cache in front of it, has kept an earlier result. An empty
// source means that of the Config. Reports name the networks of clients for which Verify
// was called, so a result should be kept for one client, and not for all with the key.
func (v *Verifier) AddUses(keyID string, version int, source string, n uint64) {
	u := v.usage
	u.mu.Lock()
	defer u.mu.Unlock()
	u.put(useKey{key: keyID, version: version, source: source}, use{count: n, last: v.now()})
}

// put adds uses to pending. A source that the engine would not accept is replaced by
// that of the Config, and so are those beyond maxSources. If pending is full, the uses
// are added to a less exact count that exists already: without the code, then without
// the source, then without both. If there is none, they are lost. from has the network of
// the uses, unless that is recorded apart from them. The caller holds u.mu.
func (u *usage) put(k useKey, more use, from ...record.Network) {
	u.counted.Add(more.count)
	k.source = cmp.Or(k.source, u.v.config.Source)
	p, known := u.pending[k]
	of := useKey{key: k.key, version: k.version, code: k.code}
	if !known && k.source != u.v.config.Source && (u.sources[of] >= maxSources || !isLabel(k.source)) {
		k.source = u.v.config.Source
		p, known = u.pending[k]
	}
	if !known && len(u.pending) >= u.v.config.MaxUnreported {
		own := u.v.config.Source
		for _, coarser := range [...]useKey{{k.key, k.version, k.source, ""}, {k.key, k.version, own, k.code}, {k.key, k.version, own, ""}} {
			if p, known = u.pending[coarser]; known {
				k = coarser
				break
			}
		}
		if !known {
			u.lost += more.count + more.refused
			u.losing = u.losing || more.count+more.refused > 0
			return
		}
	}
	if !known {
		k.key, k.source = strings.Clone(k.key), strings.Clone(k.source)
		if k.source != u.v.config.Source {
			of.key = k.key
			u.sources[of]++
		}
	}
	p.count += more.count
	p.refused += more.refused
	u.unreported += more.count + more.refused
	p.last = max(p.last, more.last)
	if more.refused == 0 || k.code != "" { // without a code, the networks are those of accepted uses
		for _, of := range from {
			p.networks.add(of)
		}
	}
	u.pending[k] = p
}

// collect adds the uses that shortcuts have counted to pending, and marks their keys as
// used in the cache.
func (u *usage) collect() {
	u.collecting.Lock()
	defer u.collecting.Unlock()
	for some := range u.v.shortcuts.collect() {
		u.takeIn(some)
		for i := range some {
			u.v.cache.find(idOf(some[i].record))
		}
	}
}

func (u *usage) takeIn(some []uses) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range some {
		if s := &some[i]; s.count > 0 {
			u.put(useKey{key: s.record.KeyID, version: s.version.Number}, use{count: s.count, last: (s.last + 1).start()})
		}
	}
}

// total has counts since the start. hits are the accepted uses that were decided by a
// cached record. unreported is how many uses wait to be reported now.
type total struct{ accepted, hits, unreported, lost uint64 }

func (u *usage) total() total {
	u.collect()
	u.mu.Lock()
	defer u.mu.Unlock()
	accepted := u.counted.Load()
	return total{accepted, accepted - u.fetched, u.unreported, u.lost}
}

// outstanding returns how many counts are not reported yet, and how many uses they have.
func (u *usage) outstanding() (kinds int, uses uint64) {
	u.collect()
	u.mu.Lock()
	defer u.mu.Unlock()
	kinds = len(u.pending)
	for i := range u.unsent {
		kinds += len(u.unsent[i].Entries)
	}
	return kinds, u.unreported
}

// gather calls collect every gatherEvery until ctx ends, and at once if many shortcuts
// were removed: their uses keep the records of keys in memory. A slow report does not
// delay it.
func (u *usage) gather(ctx context.Context) {
	loop.Every(ctx, gatherEvery, u.v.shortcuts.crowded, u.collect)
}
