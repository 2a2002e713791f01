// SPDX-License-Identifier: MPL-2.0

package verifiers

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
)

const (
	// LiveTime is how long after its last question a verifier counts as alive.
	LiveTime = time.Minute
	// silentLife is how long a silent verifier is remembered.
	silentLife = 24 * time.Hour
)

// Poll is the last question of one run of a verifier.
type Poll struct {
	Run
	// Position is how far it has read the feed.
	Position feed.Position
	// Skew is by how much its wall clock is ahead of that of Vault, according to the
	// verifier.
	Skew time.Duration
	// Accepted and Unknown are how many requests it has accepted since its start, and how many
	// it has refused because no key of the mount was presented.
	Accepted, Unknown int64

	// LastUnknown is when Unknown has grown last.
	LastUnknown time.Time
	// LastSeen is when it asked. Live is set if that was in the last LiveTime.
	LastSeen time.Time
	Live     bool
}

// Polls remembers the last question of each run of a verifier, since the plugin started. It is
// safe for concurrent use.
type Polls struct {
	clock clock.Clock

	mu   sync.Mutex
	last map[Run]timedPoll
}

type timedPoll struct {
	Poll
	runID   time.Duration
	sources []string
}

// NewPolls returns Polls without any verifier.
func NewPolls(c clock.Clock) *Polls { return &Polls{clock: c, last: map[Run]timedPoll{}} }

// Put remembers a question that was asked just now.
func (ps *Polls) Put(p Poll) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	former, known := ps.last[p.Run]
	if !known {
		ps.makeRoom()
	}
	p.LastSeen, p.LastUnknown = ps.clock.Now(), former.LastUnknown
	if known && p.Unknown > former.Unknown { // else nobody knows when it grew
		p.LastUnknown = p.LastSeen
	}
	ps.last[p.Run] = timedPoll{p, ps.clock.Elapsed(), former.sources}
}

// maxSources bounds the sources that are remembered for a verifier.
const maxSources = 32

// Used remembers that a run has reported uses under a source. It does nothing if the run has
// not asked.
func (ps *Polls) Used(runID Run, source string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p, known := ps.last[runID]; known && len(p.sources) < maxSources && !slices.Contains(p.sources, source) {
		p.sources = append(slices.Clip(p.sources), source)
		ps.last[runID] = p
	}
}

// Sources returns the sources of a run, in order.
func (ps *Polls) Sources(runID Run) []string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return append([]string{}, slices.Sorted(slices.Values(ps.last[runID].sources))...)
}

// Forget forgets a run that has signed off.
func (ps *Polls) Forget(runID Run) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.last, runID)
}

// makeRoom forgets verifiers if there are too many for one more. The caller holds the lock.
func (ps *Polls) makeRoom() {
	if len(ps.last) < Max {
		return
	}
	now := ps.clock.Elapsed()
	maps.DeleteFunc(ps.last, func(_ Run, p timedPoll) bool { return now-p.runID >= silentLife })
	if len(ps.last) >= Max {
		delete(ps.last, leastHeard(ps.last, func(a, b timedPoll) int { return cmp.Compare(a.runID, b.runID) }))
	}
}

// All returns the runs that have asked in the last day.
func (ps *Polls) All() map[Run]Poll {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	now := ps.clock.Elapsed()
	all := make(map[Run]Poll, len(ps.last))
	for runID, p := range ps.last {
		if now-p.runID < silentLife {
			p.Live = now-p.runID < LiveTime
			all[runID] = p.Poll
		}
	}
	return all
}

// Live returns how many verifiers have asked in the last LiveTime.
func (ps *Polls) Live() int {
	_, live := ps.Behind(feed.Position{})
	return live
}

// Behind returns the live verifiers that do not have all changes up to p, in the order of their
// names, and the number of all live ones.
func (ps *Polls) Behind(p feed.Position) (behind []Run, live int) {
	for runID, v := range ps.All() {
		if !v.Live {
			continue
		}
		live++
		if v.Position.Epoch != p.Epoch || v.Position.Seq < p.Seq {
			behind = append(behind, runID)
		}
	}
	slices.SortFunc(behind, func(a, b Run) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.compare(b)) })
	return behind, live
}
