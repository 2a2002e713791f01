// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

var t0 = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)

func is[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// done returns an incident whose work was done at t0, for two keys with a successor each.
func done() *Incident {
	return &Incident{
		ID: "i", UID: "i.1", Mode: Replace, QuietPeriod: time.Hour, Opened: t0, Started: t0, Finished: t0, AsOf: t0,
		Work: Work{Done: 2, Versions: 3, Ends: t0}, Counts: Counts{Clients: 2, Told: 1}, Waiting: []Client{{Name: "acme"}, {Name: "b", Told: true}},
	}
}

func TestChecklist(t *testing.T) {
	t.Parallel()
	fresh := Verifier{Name: "eu/1", Followed: true, LastSeen: t0, MaxStale: time.Minute}
	behind := Verifier{Name: "us/1", LastSeen: t0, MaxStale: 10 * time.Minute}
	unnamed := Verifier{Name: "a program", Unnamed: true, LastSeen: t0.Add(59 * time.Minute), MaxStale: 10 * time.Minute}
	endsAfterAnHour := func(changed time.Duration) func(*Incident) {
		return func(i *Incident) {
			i.Counts.Accepted, i.Work.Ends, i.Work.Changed = 1, t0.Add(time.Hour), t0.Add(changed)
		}
	}
	for name, tt := range map[string]struct {
		change    func(*Incident)
		after     time.Duration
		verifiers []Verifier
		item      Item
		state     string
		evidence  string
	}{
		"ended":                      {nil, 0, nil, ItemEnded, Passed, "Vault refuses 3 versions of 2 keys."},
		"ended before":               {func(i *Incident) { i.Work = Work{} }, 0, nil, ItemEnded, Passed, "nothing left to end"},
		"with tokens of no key":      {func(i *Incident) { i.UnknownTokens = 4 }, 0, nil, ItemEnded, Passed, "3 versions of 2 keys; 4 tokens more had no key here"},
		"some could not be":          {func(i *Incident) { i.Work.Unended = 1 }, 0, nil, ItemEnded, Open, "1 key could not be changed"},
		"still in the overlap":       {endsAfterAnHour(0), time.Minute, nil, ItemEnded, Open, "until 2026-01-05T01:00:00Z"},
		"not all worked on":          {func(i *Incident) { i.Finished = time.Time{} }, 0, nil, ItemEnded, Open, "the work goes on: so far it has come to 3 versions of 2 keys"},
		"every verifier has asked":   {nil, 0, []Verifier{fresh}, ItemEdge, Passed, "the only verifier accepts no old key"},
		"one has not":                {nil, time.Minute, []Verifier{fresh, behind}, ItemEdge, Open, "1 of 2 verifiers may still accept an old key: us/1 until 2026-01-05T00:10:00Z"},
		"one is silent for too long": {nil, 10 * time.Minute, []Verifier{fresh, behind}, ItemEdge, Passed, "none of 2 verifiers accepts"},
		"it knew of the end":         {endsAfterAnHour(0), time.Hour, []Verifier{unnamed}, ItemEdge, Passed, "the only verifier accepts no old key"},
		"it did not":                 {endsAfterAnHour(time.Hour), 68 * time.Minute, []Verifier{unnamed}, ItemEdge, Open, "a program until 2026-01-05T01:09:00Z"},
		"but forgets":                {endsAfterAnHour(time.Hour), 69 * time.Minute, []Verifier{unnamed}, ItemEdge, Passed, "the only verifier accepts no old key"},
		"one has its new key":        {nil, 0, nil, ItemTold, Open, "1 of 2 holders has its new key; waiting for acme"},
		"none is named":              {func(i *Incident) { i.Waiting = nil }, 0, nil, ItemTold, Open, "1 of 2 holders has its new key."},
		"all have":                   {func(i *Incident) { i.Counts.Told = 2 }, 0, nil, ItemTold, Passed, "all 2 holders have their new key"},
		"the only one does not":      {func(i *Incident) { i.Counts.Clients, i.Counts.Told, i.Waiting = 1, 0, i.Waiting[:1] }, 0, nil, ItemTold, Open, "0 of 1 holder has its new key; waiting for acme"},
		"the only one has":           {func(i *Incident) { i.Counts.Clients = 1 }, 0, nil, ItemTold, Passed, "the holder has its new key"},
		"nobody knows who told one":  {func(i *Incident) { i.Counts.ToldOnly, i.Waiting[1].ToldOnly = 1, true }, 0, nil, ItemTold, Open, "1 of 2 holders was told of its new key (b at an unknown time); waiting for acme"},
		"none is in use":             {nil, 0, nil, ItemAdopted, Open, "0 of 2 holders use their new key; waiting for acme, b"},
		"no successors":              {func(i *Incident) { i.Counts.Clients = 0 }, 0, nil, ItemAdopted, Passed, "no client waits for a key"},
		"no successors wanted":       {func(i *Incident) { i.Mode, i.Counts.Clients = End, 0 }, 0, nil, ItemAdopted, Passed, "no successor was made"},
		"quiet for a while":          {nil, 59 * time.Minute, nil, ItemQuiet, Open, "passes at 2026-01-05T01:00:00Z if that stays so"},
		"quiet":                      {nil, time.Hour, nil, ItemQuiet, Passed, "no request has used"},
		"not ended yet":              {endsAfterAnHour(0), 0, nil, ItemQuiet, Open, "still accepted; passes at 2026-01-05T02:00:00Z"},
		"tried again":                {func(i *Incident) { i.Tried = Tried{t0.Add(time.Hour), "acme", "gw-1", 3, ""} }, 90 * time.Minute, nil, ItemQuiet, Open, "acme was tried last at 2026-01-05T01:00:00Z from gw-1; passes at 2026-01-05T02:00:00Z"},
		"undecided":                  {func(i *Incident) { i.Mode = Decide }, time.Hour, nil, ItemQuiet, Open, "nothing has been decided"},
	} {
		i := done()
		if tt.change != nil {
			tt.change(i)
		}
		for _, check := range i.Checklist(t0.Add(tt.after), tt.verifiers) {
			if check.Item == tt.item && (check.State != tt.state || !strings.Contains(check.Evidence+".", tt.evidence)) {
				t.Errorf("%s: %s is %s because %q, want %s and %q", name, check.Item, check.State, check.Evidence, tt.state, tt.evidence)
			}
		}
	}
}

// TestItemsTellWhenTheyPassed checks that each item has the time at which it came true,
// even if the checklist is read only long after that. Later reads do not change it.
func TestItemsTellWhenTheyPassed(t *testing.T) {
	t.Parallel()
	at := func(hours time.Duration) time.Time { return t0.Add(hours * time.Hour) }
	i := done()
	i.Counts.Told, i.Counts.Adopted, i.ToldTime, i.AdoptedTime = 2, 2, at(2), at(3)
	i.Work.Ends, i.Tried = at(1), Tried{at(4), "acme", "gw-1", 3, ""}
	now := at(48)
	want := map[Item]time.Time{ItemEnded: at(1), ItemEdge: now, ItemTold: at(2), ItemAdopted: at(3), ItemQuiet: at(5)}
	for round := range 2 {
		checks := i.Checklist(now.Add(time.Duration(round)*time.Hour), nil)
		for _, check := range checks {
			if check.State != Passed || !check.Time.Equal(want[check.Item]) {
				t.Errorf("round %d: %s is %s since %s, want %s", round, check.Item, check.State, check.Time, want[check.Item])
			}
		}
		i.stampPassed(now, checks)
	}
}

// TestEvidenceNamesAFew checks that the evidence names only a few keys, however many there
// are.
func TestEvidenceNamesAFew(t *testing.T) {
	t.Parallel()
	i := done()
	i.Counts.Clients, i.Waiting = 20_000, nil
	for n := range maxWaiting {
		i.Waiting = append(i.Waiting, Client{Name: fmt.Sprint("key-", n)})
	}
	_, evidence := i.judge(ItemAdopted, t0, nil)
	is(t, "the end of the evidence", evidence[strings.LastIndex(evidence, "key-"):], "key-19 and 19980 more")
}

// TestAnEntryStaysSmall checks the size of an incident in which each part has its greatest
// length, also if all of it must be escaped.
func TestAnEntryStaysSmall(t *testing.T) {
	t.Parallel()
	for _, typed := range []string{"\u00e9", "<"} {
		long := strings.Repeat("n", 128)
		i := done()
		i.ID, i.UID, i.Role, i.Actor = long, long+".0123456789abcdef", long, strings.Repeat(typed, maxOpener/2)
		i.Reason, i.Reference, i.CloseNote, i.Source, i.URL = strings.Repeat(typed, 128), strings.Repeat(typed, 128), strings.Repeat(typed, 128), strings.Repeat(typed, 128), strings.Repeat("&", 512)
		i.Waiting = nil
		for range maxWaiting {
			i.Waiting = append(i.Waiting, Client{KeyID: long, Name: long, Told: true, NoSuccessor: long})
		}
		for range 2 * maxFailures {
			i.Work.fail(Failure{Key: long, Error: strings.Repeat(typed, 4096), NoSuccessor: true})
		}
		for n := range 500 {
			i.Timeline.Add(t0.Add(time.Duration(n)*time.Minute), long, strings.Repeat(typed, 4096))
		}
		is(t, "lines, dropped lines, first time", [3]any{len(i.Timeline.Lines), i.Timeline.Dropped, i.Timeline.Lines[0].Time}, [3]any{2 * keptLines, 400, t0})
		for range 128 { // the most that a request may have
			i.OverlapScopes = append(i.OverlapScopes, long)
		}
		i.Schema = schema
		data, err := i.encode()
		if err != nil || len(data) >= maxEntry {
			t.Errorf("the entry has %d bytes: %v", len(data), err)
		}
		again := &Incident{}
		if err := json.Unmarshal(data, again); err != nil || len(again.Timeline.Lines)+again.Timeline.Dropped != 500 || len(again.Timeline.Lines) < 10 || !again.Timeline.Lines[0].Time.Equal(t0) {
			t.Errorf("read back it has %d lines and has dropped %d: %v", len(again.Timeline.Lines), again.Timeline.Dropped, err)
		}
	}
}

func TestWhatAnIncidentSaysOfItself(t *testing.T) {
	t.Parallel()
	is(t, "percent of a role", (&Incident{Role: "r", Work: Work{cursor: cursor{Part: 64}}}).Percent(), 25)
	is(t, "percent of 200 keys, and of none", [2]int{(&Incident{Keys: 200, Work: Work{Done: 50}}).Percent(), (&Incident{}).Percent()}, [2]int{25, 0})
	is(t, "a text at its limit, and above", [2]string{shorten("abcdef", 6), shorten("ab\u00e9cde", 6)}, [2]string{"abcdef", "ab..."})
	is(t, "bytes that are no text", shorten(strings.Repeat("\x80", 7), 6), "...")
	is(t, "equal to its like", done().equal(done()), true)
	is(t, "the reason in an event", message(&Incident{Reason: "leak"}, EventOpened, 1, t0).Data["reason"], "leak")
	i := &Incident{}
	is(t, "read", json.Unmarshal([]byte(`{"schema":1,"id":"i","mark":"i.1","mode":"replace","work":{"done":9,"versions":10,"successors":7,"unmade":2,"lost":1}}`), i), nil)
	is(t, "the counts of commit 433cc90", i.Counts, Counts{Clients: 7, MissingSuccessors: 2, Successors: 4})
	i.AsOf, i.Counts.MissingSuccessors = t0, 0
	i.finish(t0)
	is(t, "the timeline", i.Timeline.Lines[0].Text, "the work is done: 10 versions of 9 keys, with 4 successors")
}
