// SPDX-License-Identifier: MPL-2.0

package verifiers

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

const (
	// reportsSchema is the major version of the stored form.
	reportsSchema = 1
	// maxStored bounds what is stored, in bytes.
	maxStored = 382 << 10
)

// storedReports is the stored form of Reports.
type storedReports struct {
	Schema int `json:"schema"`
	// Verifiers has what is known of each verifier. What stands for the forgotten runs has
	// the empty ID, which no verifier has.
	Verifiers map[ID]*storedVerifier `json:"verifiers"`
	Unnamed   *unnamed               `json:"unnamed,omitempty"`
	Lost      time.Time              `json:"lost,omitzero"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// storedVerifier is the stored form of one verifier with its runs. Its own fields are for
// releases that do not tell runs apart, except if there is a single run: that one leaves out
// what is here.
type storedVerifier struct {
	// Runs are the runs, the last one last.
	Runs     []*run    `json:"boots,omitempty"`
	LastSeen time.Time `json:"last_seen"`
	Through  time.Time `json:"reported_through,omitzero"`
	Since    time.Time `json:"since,omitzero"`
	Silent   bool      `json:"silent,omitempty"`
	MaxStale int64     `json:"max_stale,omitempty"`
}

// CheckReports returns an error if a newer major version has stored data. Damaged data are
// no error here, because NewReports accepts them.
func CheckReports(data []byte) error {
	var head struct {
		Schema int `json:"schema"`
	}
	if json.Unmarshal(data, &head) != nil || head.Schema <= reportsSchema {
		return nil
	}
	return fmt.Errorf("the stored reports of verifiers: %w", jsonkeep.CheckSchema(data, reportsSchema))
}

// NewReports returns the Reports that Save has stored data of, or empty ones if data is nil.
// What is damaged counts as verifiers that were heard from until now, never reported, and did not
// say their max_stale. So for longestStale no version is known to be unused. Reports that were
// counted may count twice.
func NewReports(data []byte, now time.Time) *Reports {
	r := &Reports{saving: make(chan struct{}, 1), runs: map[Run]*run{}, latest: map[ID]string{}, callers: map[string]*caller{}}
	if data == nil {
		return r
	}
	var stored storedReports
	damaged := jsonkeep.Unmarshal(data, 0, &stored) != nil || stored.Verifiers == nil
	r.extra, r.lost = stored.Extra, stored.Lost
	for id, v := range stored.Verifiers {
		switch {
		case v == nil || slices.Contains(v.Runs, nil):
			damaged = true
		case id == ID{}:
			r.forgotten = &run{Heard: v.LastSeen, Through: v.Through, MaxStale: v.MaxStale}
			r.lost = clock.Later(r.lost, v.Since)
		default:
			r.lost = clock.Later(r.lost, v.Since)
			for _, b := range v.runs() {
				r.exact = r.exact || !b.HeardUntil.IsZero()
				b.restore(now)
				r.add(Run{id, b.ID}, b)
			}
		}
	}
	if r.unnamed = stored.Unnamed; r.unnamed != nil {
		r.unnamed.stored = r.unnamed.LastSeen
		r.unnamed.LastSeen = clock.NoLater(now, r.unnamed.LastSeen.Add(seenLag))
	}
	if damaged {
		r.forget(Verifier{HeardUntil: now, MaxStale: longestStale}, now)
		r.lose(now)
	}
	return r
}

// runs returns the runs of v, the last one last. They have what v says for all of them. The
// last one also has what v says of the time: earlier releases kept that only for the verifier.
func (v *storedVerifier) runs() []*run {
	if len(v.Runs) == 0 {
		v.Runs = []*run{{}}
	}
	for _, b := range v.Runs {
		b.MaxStale = cmp.Or(b.MaxStale, v.MaxStale)
		if b.Through.IsZero() && b.Low == b.Highest {
			b.Through = b.Latest
		}
	}
	last := v.Runs[len(v.Runs)-1]
	last.Heard = cmp.Or(last.Heard, v.LastSeen)
	if last.Through.IsZero() {
		last.Through = v.Through
	}
	return v.Runs
}

// restore sets what is not stored of a run. If no bit of Seen is there, every report up to
// Highest has come or was given up.
func (b *run) restore(now time.Time) {
	b.stored, b.perhaps = b.Heard, clock.NoLater(now, cmp.Or(b.HeardUntil, b.Heard.Add(seenLag)))
	b.HeardUntil = time.Time{}
	if b.Highest > 0 && b.Seen == [window / 64]uint64{} {
		for i := range b.Seen {
			b.Seen[i] = ^uint64(0)
		}
	}
}

// Save has put store what has changed since the last call, if anything has. If that fails, the
// next call stores it.
func (r *Reports) Save(ctx context.Context, put func(ctx context.Context, data []byte) error) error {
	select {
	case r.saving <- struct{}{}:
		defer func() { <-r.saving }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	data, err := r.Encode()
	if data == nil || err != nil {
		return err
	}
	err = put(ctx, data)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.dirty = true
		return err
	}
	r.exact = r.encoded
	return nil
}

// Close makes the next Save also store until when each run may have been heard from. Then the next
// process need not assume a later time. Call it before the last Save of a process.
func (r *Reports) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.runs) > 0 {
		r.dirty, r.exact, r.closing = true, true, true
	}
}

// Encode returns what has to be stored, or nil if nothing has changed since the last call.
// If that would exceed maxStored, it leaves out details, and then forgets runs.
func (r *Reports) Encode() ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.dirty {
		return nil, nil
	}
	for brief := false; ; brief = true {
		data, err := jsonkeep.Marshal(storedReports{Schema: reportsSchema, Verifiers: r.stored(brief), Unnamed: r.unnamed, Lost: r.lost, Extra: r.extra})
		if err != nil {
			return nil, fmt.Errorf("encode usage reports: %w", err)
		}
		if len(data) <= maxStored {
			r.dirty, r.encoded = false, r.closing && !brief
			for _, b := range r.runs {
				b.stored = b.Heard
			}
			if r.unnamed != nil {
				r.unnamed.stored = r.unnamed.LastSeen
			}
			return data, nil
		}
		for range 1 + len(r.runs)/20 {
			if brief && len(r.runs) > 0 {
				r.dropOldest(r.heard())
			}
		}
	}
}

// heard returns when any run was last heard from.
func (r *Reports) heard() (last time.Time) {
	for _, c := range r.callers {
		last = clock.Later(last, c.heard)
	}
	return last
}

// stored returns the stored form of all runs that have not signed off, by their verifiers, and
// of the forgotten ones.
func (r *Reports) stored(brief bool) map[ID]*storedVerifier {
	all := map[ID]*storedVerifier{}
	for runID, b := range r.runs {
		if b.stopped {
			continue
		}
		if all[runID.ID] == nil {
			all[runID.ID] = &storedVerifier{Since: r.lost, Silent: true}
		}
		kept := *b
		switch {
		case brief:
			kept.shorten()
		case r.closing:
			kept.HeardUntil = b.heardUntil()
		}
		all[runID.ID].Runs = append(all[runID.ID].Runs, &kept)
	}
	for _, v := range all {
		v.sum()
	}
	if f := r.forgotten; f != nil {
		all[ID{}] = &storedVerifier{LastSeen: f.Heard, Through: f.Through, Since: r.lost, MaxStale: f.MaxStale}
	}
	return all
}

// sum sorts the runs of v, and sets what v says for all of them.
func (v *storedVerifier) sum() {
	slices.SortFunc(v.Runs, func(a, b *run) int { return cmp.Or(a.Heard.Compare(b.Heard), strings.Compare(a.ID, b.ID)) })
	v.Through = v.Runs[0].Through
	for _, b := range v.Runs {
		v.LastSeen, v.MaxStale = b.Heard, max(v.MaxStale, b.MaxStale)
		if b.Through.Before(v.Through) {
			v.Through = b.Through
		}
	}
	if len(v.Runs) == 1 {
		v.Runs[0].Heard, v.Runs[0].Through = time.Time{}, time.Time{}
	}
	for _, b := range v.Runs {
		if b.MaxStale == v.MaxStale {
			b.MaxStale = 0
		}
	}
}

// shorten leaves out details of b, for when all runs together exceed maxStored: parts of a
// second, and the bits that restore can set.
func (b *run) shorten() {
	if whole := b.Heard.Truncate(time.Second); whole.Before(b.Heard) {
		b.Heard = whole.Add(time.Second)
	}
	b.Gap, b.Through, b.Latest = b.Gap.Truncate(time.Second), b.Through.Truncate(time.Second), b.Latest.Truncate(time.Second)
	if !b.Latest.After(b.Through) {
		b.Latest = time.Time{} // it would not move Through
	}
	if b.Low == b.Highest {
		b.Seen = [window / 64]uint64{}
	}
}
