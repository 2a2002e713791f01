// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"strconv"
	"testing"
	"time"
)

// answers is an engine whose feed gives these answers one after the other.
type answers struct {
	Engine
	syncs []SyncAnswer
}

func (a *answers) Sync(context.Context, SyncRequest) (SyncAnswer, error) {
	next := a.syncs[0]
	next.Now = time.Now() // an earlier time would mean that Vault's clock was set back
	a.syncs = a.syncs[1:]
	return next, nil
}

func (a *answers) Lookup(context.Context, LookupRequest) (LookupAnswer, error) {
	return LookupAnswer{}, errBadAnswer
}

// TestTheFeedWaitsForNobodyWhoCounts checks that a poll does not wait while uses are
// collected or a report is made. A revocation must be refused within the poll and a round
// trip.
func TestTheFeedWaitsForNobodyWhoCounts(t *testing.T) {
	t.Parallel()
	id, _ := parseID("0123456789ab")
	e := &answers{}
	v := newVerifier(t, Config{Engine: e, Name: "edge-1"})
	for i, a := range []SyncAnswer{{Epoch: "e", Reset: true}, {Epoch: "e", Seq: 1, Changed: []string{id.String()}}, {Epoch: "f", Reset: true}} {
		e.syncs = append(e.syncs, a)
		v.usage.mu.Lock()
		v.usage.collecting.Lock()
		polled := make(chan struct{})
		go func() {
			v.poll(t.Context())
			close(polled)
		}()
		select {
		case <-polled:
		case <-time.After(time.Minute):
			t.Fatalf("answer %d is not taken in while uses are counted", i)
		}
		if f := v.feed.Load(); f.epoch != a.Epoch || f.seq != a.Seq {
			t.Errorf("the feed is at %d of %s, want %d of %s", f.seq, f.epoch, a.Seq, a.Epoch)
		}
		v.usage.collecting.Unlock()
		v.usage.mu.Unlock()
	}
	v.background.Wait()
}

// TestReportsAreMadeBesideWhatIsCounted checks that uses can be counted while a large
// report is made. The uses that are moved into it must not be missing in between.
func TestReportsAreMadeBesideWhatIsCounted(t *testing.T) {
	t.Parallel()
	const kinds = 50_000
	v := newVerifier(t, Config{Engine: &answers{}, Name: "edge-1"})
	u := v.usage
	for try := range 20 {
		for i := range kinds {
			u.add(useKey{key: strconv.Itoa(i), version: 1}, v.now(), 1, 0, 0)
		}
		started := make(chan struct{})
		go func() {
			u.prepare()
			close(started)
		}()
		between := 0
		for over := false; !over; {
			select {
			case <-started:
				over = true
			default:
			}
			if u.mu.TryLock() {
				if len(u.pending) == 0 && len(u.unsent) == 0 {
					between++
				}
				u.mu.Unlock()
			}
		}
		if u.total().unreported != kinds {
			t.Fatalf("%d uses are unreported, want %d", u.total().unreported, kinds)
		}
		if between >= 100 {
			return
		}
		t.Logf("try %d: somebody could count %d times while reports were made", try, between)
		for len(u.unsent) > 0 {
			u.taken(&u.unsent[0], nil)
		}
	}
	t.Error("hardly anybody can count while reports are made")
}

// TestTheClockMayGoBackWhileReportsAreMade checks that a report has no times that are still
// to come if the clock was set back meanwhile. If it was not, a restart of the engine does
// not shorten the report.
func TestTheClockMayGoBackWhileReportsAreMade(t *testing.T) {
	t.Parallel()
	for _, by := range []time.Duration{-time.Hour, 0, time.Hour} {
		v := newVerifier(t, Config{Engine: &answers{}, Name: "edge-1"})
		u, now := v.usage, time.Now()
		v.apply(v.feed.Load(), &SyncAnswer{Epoch: "e", Now: now, Reset: true}, 0, 0)
		u.add(useKey{key: "0123456789ab", version: 1}, v.now(), 1, 0, 0)
		f, pending := u.takePending()
		then := now.Add(by)
		v.apply(f, &SyncAnswer{Epoch: "f", Now: then, Reset: true}, 0, 0)
		u.ready(entriesOf(pending, f, v.now(), true), f, v.now())
		if len(u.unsent) != 1 || len(u.unsent[0].Entries) != 1 {
			t.Fatalf("reports %+v", u.unsent)
		}
		r := u.unsent[0]
		if last := r.Entries[0].LastUsed; last.After(then.Add(time.Minute)) || r.ReportedThrough.IsZero() != (by < 0) {
			t.Errorf("by %s: used at %s and reported through %s, at %s", by, last, r.ReportedThrough, then)
		}
		v.background.Wait()
	}
}

// TestReportsThatAreSentAreNotKept checks that each report is dropped once it was sent, and
// not only after the last one. After an outage there may be a thousand.
func TestReportsThatAreSentAreNotKept(t *testing.T) {
	t.Parallel()
	const reports = 3
	v := newVerifier(t, Config{Engine: &answers{}, Name: "edge-1"})
	u := v.usage
	const each = (maxStrings - reportStrings) / 4 // without a source or a time
	for i := range reports * each {
		u.add(useKey{key: strconv.Itoa(i), version: 1}, v.now(), 1, 0, 0)
	}
	u.prepare()
	if len(u.unsent) != reports {
		t.Fatalf("%d reports, want %d", len(u.unsent), reports)
	}
	started := u.unsent
	for i := range started {
		r := started[i]
		u.taken(&r, nil)
		if started[i].Entries != nil {
			t.Errorf("the entries of report %d are kept", i+1)
		}
	}
	if u.unsent != nil || u.unreported != 0 {
		t.Errorf("%d reports and %d uses are left", len(u.unsent), u.unreported)
	}
}

func newVerifier(t *testing.T, c Config) *Verifier {
	t.Helper()
	v, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return v
}
