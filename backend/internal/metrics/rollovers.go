// SPDX-License-Identifier: MPL-2.0

package metrics

import (
	"context"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/rollover"
)

const (
	// sampleLife is for how long a sample of the rollovers is shown before a new one is taken.
	sampleLife = 30 * time.Second
	// maxJudged and maxTime bound the work for one sample. The next sample begins with the
	// rollovers that were left out; until then they count as they were last judged, or as
	// unknown.
	maxJudged = 1000
	maxTime   = 2 * time.Second
)

// unknownHealth is the health of a rollover that was not judged.
const unknownHealth = "unknown"

var healths = []string{string(rollover.OnTrack), string(rollover.Stalled), string(rollover.AtRisk), string(rollover.Failed), unknownHealth}

// Rollovers finds the rollovers under way and judges them.
type Rollovers interface {
	// IDs returns the keys that may have a rollover under way.
	IDs(ctx context.Context) ([]string, error)
	// Judge judges one of them.
	Judge(ctx context.Context, id string) (Rollover, error)
}

// Rollover is what the metrics show of one rollover.
type Rollover struct {
	// Over is set if no rollover of the key is under way after all.
	Over bool
	// Health is the judgement, empty if it is not known.
	Health rollover.Status
	// Ends is when the next overlap ends, zero if none has begun.
	Ends time.Time
	// Blocked is set if the next rotation of the key waits.
	Blocked bool
}

// sample sums up the rollovers at one time.
type sample struct {
	taken    time.Duration // by the clock's Elapsed
	byHealth map[string]int
	ends     time.Time
	blocked  int
}

// judgeRollovers takes a new sample if the last one is too old. If the keys cannot be listed it
// returns the error, and there is no sample.
func (m *Metrics) judgeRollovers(ctx context.Context, r Rollovers) error {
	m.rolloverMu.Lock()
	defer m.rolloverMu.Unlock()
	start := m.clock.Elapsed()
	if m.rollover != nil && start-m.rollover.taken < sampleLife {
		return nil
	}
	m.rollover = nil
	ids, err := r.IDs(ctx)
	if err != nil {
		return err
	}
	s := &sample{taken: start, byHealth: map[string]int{}}
	judged := make(map[string]Rollover, len(ids))
	first, _ := slices.BinarySearch(ids, m.judgeNext) // in the order of storage
	for i := range ids {
		id := ids[(first+i)%len(ids)]
		former, known := m.judged[id]
		if i < maxJudged && ctx.Err() == nil && m.clock.Elapsed()-start <= maxTime {
			m.judgeNext = id + "\x00"
			if former, err = r.Judge(ctx, id); err != nil {
				former = Rollover{}
			}
			known = err == nil
		}
		if known {
			judged[id] = former
		}
		s.add(former, m.clock.Now())
	}
	m.rollover, m.judged = s, judged
	return nil
}

func (s *sample) add(r Rollover, now time.Time) {
	switch {
	case r.Over:
		return
	case r.Health == "":
		s.byHealth[unknownHealth]++
	default:
		s.byHealth[string(r.Health)]++
	}
	if r.Blocked {
		s.blocked++
	}
	if r.Ends.After(now) && (s.ends.IsZero() || r.Ends.Before(s.ends)) {
		s.ends = r.Ends
	}
}
