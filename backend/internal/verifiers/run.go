// SPDX-License-Identifier: MPL-2.0

package verifiers

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

const (
	// window is how far the sequence of a late report may be behind the highest one of the
	// same run.
	window = 128
	// gapLife is how long a missing report is waited for.
	gapLife = 15 * time.Minute
	// longestStale is for how long a verifier may accept what it has in memory without a word
	// from Vault, if it has not said so itself.
	longestStale = 24 * time.Hour
)

// run is what is known of one run of a verifier.
type run struct {
	// ID is the text that the verifier gives for this run. It is empty if it gives none.
	ID string `json:"boot"`
	// Highest is the highest sequence. Bit i of Seen is set if the sequence that is i lower
	// was counted.
	Highest uint64              `json:"highest"`
	Seen    [window / 64]uint64 `json:"seen,omitzero"`
	// Low is the sequence up to which every report has come or was given up. Gap is since
	// when the next one is missing.
	Low uint64    `json:"low,omitempty"`
	Gap time.Time `json:"gap,omitzero"`
	// Latest is the latest time up to which any report said that it was complete. Through is
	// the time up to which no report is missing.
	Latest  time.Time `json:"through,omitzero"`
	Through time.Time `json:"reported_through,omitzero"`
	// Heard is when this run was last heard from. The stored value lags behind, by seenLag
	// at most.
	Heard time.Time `json:"heard,omitzero"`
	// HeardUntil is stored when the process stops: the latest time at which this run may have been
	// heard from. While a process runs it is not there, and seenLag counts.
	HeardUntil time.Time `json:"heard_until,omitzero"`
	// MaxStale is in seconds, and 0 if the verifier does not say it.
	MaxStale int64 `json:"max_stale,omitempty"`

	// stored is the value of Heard that was stored last. perhaps is the latest time at which
	// the run may have been heard from before a crash.
	stored, perhaps time.Time
	// stopped is set once the verifier has signed off. Then it accepts nothing, and has
	// reported all.
	stopped bool
	// caller is the one of the verifier.
	caller *caller
}

// heardUntil returns the latest time at which b may have been heard from.
func (b *run) heardUntil() time.Time { return clock.Later(b.Heard, b.perhaps) }

// maxStale returns how long b accepts what it knows without an answer of Vault. replaced is set
// if another run of the verifier was heard from since: one that does not say it then has the
// default of sdk/verifier.
func (b *run) maxStale(replaced bool) time.Duration {
	switch {
	case b.MaxStale > 0:
		return time.Duration(b.MaxStale) * time.Second
	case replaced:
		return cacheLife
	}
	return longestStale
}

// count records a sequence and reports whether it is new. One that is window or more behind
// the highest counts as known.
func (b *run) count(sequence uint64) bool {
	if sequence > b.Highest {
		b.shift(sequence - b.Highest)
		b.Highest = sequence
	}
	behind := b.Highest - sequence
	if behind >= window || b.Seen[behind/64]&(1<<(behind%64)) != 0 {
		return false
	}
	b.Seen[behind/64] |= 1 << (behind % 64)
	return true
}

// shift moves the bits of Seen after the highest sequence has grown by n.
func (b *run) shift(n uint64) {
	for ; n >= 64; n -= 64 {
		copy(b.Seen[1:], b.Seen[:])
		b.Seen[0] = 0
		if b.Seen == [window / 64]uint64{} {
			return
		}
	}
	if n == 0 {
		return
	}
	for i := len(b.Seen) - 1; i > 0; i-- {
		b.Seen[i] = b.Seen[i]<<n | b.Seen[i-1]>>(64-n)
	}
	b.Seen[0] <<= n
}

// advance moves b.Through to the time up to which no report is missing. A report that has not
// come after gapLife is given up: then advance returns true, because the use in it is lost.
func (b *run) advance(now time.Time) (lost bool) {
	for b.Low < b.Highest && b.Highest-b.Low <= window {
		behind := b.Highest - b.Low - 1
		if b.Seen[behind/64]&(1<<(behind%64)) == 0 {
			break
		}
		b.Low++
	}
	if b.Low < b.Highest {
		if b.Gap.IsZero() {
			b.Gap = now
		}
		if b.Highest-b.Low <= window && now.Sub(b.Gap) < gapLife {
			return false
		}
		b.Low, lost = b.Highest, true
	}
	b.Gap = time.Time{}
	b.Through = clock.Later(b.Through, b.Latest)
	return lost
}

// reported returns the time up to which b has reported. A time after now is ignored: the
// verifier said it before the clock was set back.
func (b *run) reported(now time.Time) time.Time {
	if b.Through.After(now) {
		return time.Time{}
	}
	return b.Through
}
