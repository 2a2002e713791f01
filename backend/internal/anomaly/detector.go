// SPDX-License-Identifier: MPL-2.0

package anomaly

import (
	"hash/maphash"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

const (
	// shardCount is how many events can be judged at once.
	shardCount = 32
	// maxKeys bounds the keys remembered for each kind of finding. The one that was touched
	// longest ago makes room. Kinds do not push each other out.
	maxKeys = 100_000
)

// Detector judges single events. It is safe for concurrent use. Each event takes constant time
// and, unless it is a finding or the first of its key or source, allocates nothing. A full
// Detector takes about 130 MB.
type Detector struct {
	seed   maphash.Seed
	start  time.Time
	shards [shardCount]shard
}

// shard holds the keys whose ids hash to it. Ids are cloned before they are
// kept, for they may be cut from tokens, which must not stay in memory.
type shard struct {
	mu    sync.Mutex
	wrong *simplelru.LRU[string, *wrong]
	ended *simplelru.LRU[string, *ended]
	// coolDowns has the cool-downs of findings about the networks and the rate of a key.
	coolDowns *simplelru.LRU[string, *[causes]time.Duration]
	// slots is the number of slots in ended.
	slots int
}

// New returns a Detector that knows nothing before now.
func New(now time.Time) *Detector { return newDetector(now, maxKeys/shardCount) }

// newDetector returns a Detector with at most this many keys in each shard.
func newDetector(now time.Time, keys int) *Detector {
	d := &Detector{seed: maphash.MakeSeed(), start: now}
	for i := range d.shards {
		s := &d.shards[i]
		s.wrong = lrucache.Unlocked[string, *wrong](keys, nil)
		s.ended = lrucache.Unlocked(keys, func(_ string, e *ended) { s.slots -= len(e.slots) })
		s.coolDowns = lrucache.Unlocked[string, *[causes]time.Duration](keys, nil)
	}
	return d
}

// lock locks the shard of a key and returns it. The caller unlocks it.
func (d *Detector) lock(keyID string) *shard {
	s := &d.shards[maphash.String(d.seed, keyID)%shardCount]
	s.mu.Lock()
	return s
}

// Retract is called if a finding could not be passed on. The next one about its cause then comes without a
// cool-down.
func (d *Detector) Retract(f *Finding) {
	s := d.lock(f.KeyID)
	defer s.mu.Unlock()
	if e, ok := s.ended.Peek(f.KeyID); ok && f.Kind == EndedVersionUse {
		d.retractUse(e, f.Version, f.Source)
	}
	if w, ok := s.wrong.Peek(f.KeyID); ok && f.Kind == WrongSecretBurst {
		w.pace = pace{}
	}
	if f.Kind == UnseenSource || f.Kind == OldVersionElsewhere || f.Kind == UnusualRate {
		s.coolDowns.Remove(f.KeyID)
	}
}

// cause is what a finding about the networks or the rate of a key is about.
type cause int

const (
	elsewhere cause = iota
	leftBehind
	exchanged
	tooBusy
	tooQuiet
	causes

	// coolDown is the time between two findings about a cause.
	coolDown = 4 * 24 * time.Hour
)

// report reports whether a finding about a cause is due, and then begins its cool-down.
func (d *Detector) report(f *Finding, about cause) bool {
	t := d.since(f.Time)
	s := d.lock(f.KeyID)
	defer s.mu.Unlock()
	next, known := s.coolDowns.Get(f.KeyID)
	if !known {
		next = &[causes]time.Duration{t, t, t, t, t}
		s.coolDowns.Add(strings.Clone(f.KeyID), next)
	}
	if wait := next[about] - t; wait > 0 && wait <= coolDown { // after a longer one, the wall clock was set back
		return false
	}
	next[about] = t + coolDown
	return true
}

// since returns a time as a duration since the Detector's start, which takes 8 bytes and not
// 24.
func (d *Detector) since(t time.Time) time.Duration { return t.Sub(d.start) }
