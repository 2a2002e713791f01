// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// evidence reads all pages of evidence, and the time since which it is complete.
func (m *mount) evidence(data object) (lines []object, since time.Time) {
	m.t.Helper()
	data = join2(object{}, data)
	for range 10_000 {
		a := m.ok(logical.ReadOperation, "evidence", data)
		for _, v := range list(m.t, a["versions"]) {
			lines = append(lines, aMap(m.t, v))
		}
		if a["next"] == nil {
			return lines, moment(m.t, a["complete_since"])
		}
		data["after"] = a["next"]
	}
	m.t.Fatal("the evidence never ends")
	return nil, since
}

// ends returns the lines of evidence in short: key and version, state, time of the end, who
// ended it and why.
func (m *mount) ends(data object) string {
	m.t.Helper()
	var all []string
	lines, _ := m.evidence(data)
	for _, l := range lines {
		all = append(all, fmt.Sprintf("%v/%v %v %s by %v: %v; %v", l[fieldName], l[fieldVersion], l[fieldState], moment(m.t, l["ended_time"]).Format(time.TimeOnly), l["ended_by"], l[fieldReason], l["detail"]))
	}
	return strings.Join(all, "\n")
}

func TestEvidenceTellsHowVersionsEnded(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h", "rollback_window": "2h"})
	m.key("globex", nil)
	m.display = "token-ci"
	m.clock.Advance(10 * time.Minute)
	m.rotate("acme", object{fieldReason: "quarterly"})
	m.clock.Advance(10 * time.Minute)
	m.rotate("globex", object{"overlap_period": 0, fieldReason: "at once"})
	m.display = "token-officer"
	m.write("revoke/globex", object{fieldVersion: 2, fieldCompromised: true, fieldRotate: true, fieldReason: "seen in a log"})
	m.pass(time.Hour)
	m.remove("keys/globex")
	const want = `globex/1 retired 00:20:00 by token-ci: at once; superseded by version 2 with no overlap
globex/2 compromised 00:20:00 by token-officer: seen in a log; was active
acme/1 retired 01:10:00 by token-ci: quarterly; overlap over
globex/3 deleted 01:20:00 by token-officer: <nil>; the key was deleted`
	wantEqual(t, "the evidence", m.ends(nil), want)
	lines, since := m.evidence(nil)
	if !since.Equal(epoch) {
		t.Errorf("it is complete since %s", since)
	}
	acme := lines[2]
	delete(acme, fieldKeyID)
	if want := (object{
		fieldName: "acme", fieldRole: "r", fieldVersion: 1, "imported": false, "created_time": "2026-01-05T00:00:00Z", "created_by": "token-tester", "created_by_id": "entity-1",
		"superseded_by": 2, "ended_time": "2026-01-05T01:10:00Z", "ended_by": "token-ci", "ended_by_id": "entity-1", fieldState: "retired", fieldReason: "quarterly", "detail": "overlap over",
	}); !same(acme, want) {
		t.Errorf("a line is\n%s\nwant\n%s", toJSON(acme), toJSON(want))
	}
	// A day later, the same lines are on a page.
	m.clock.Advance(24 * time.Hour)
	m.sweep()
	if left := m.memory.Paths("ended/"); len(left) > 0 || len(m.memory.Paths("evidence/")) != 1 {
		t.Errorf("stored are %q and %q", left, m.memory.Paths("evidence/"))
	}
	wantEqual(t, "a day later", m.reopen().ends(nil), want)
}

// TestEvidenceFollowsVersionsThatAreBroughtBack checks that there is no line for a version
// that was restored, and one line for a version that has ended again.
func TestEvidenceFollowsVersionsThatAreBroughtBack(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		m := newMount(t)
		later := func() {
			if moved { // each line has reached its page before the next step
				m.clock.Advance(61 * time.Minute)
				m.sweep()
				m = m.reopen()
			}
		}
		m.role(object{"overlap_period": "1h", "rollback_window": "24h", "max_overlap_period": "48h"})
		m.key("acme", nil)
		m.rotate("acme", object{"overlap_period": 0})
		later()
		if lines, _ := m.evidence(nil); len(lines) != 1 {
			t.Errorf("moved %v: after a rotation %d versions have ended", moved, len(lines))
		}
		m.write("rollback/acme", object{fieldVersion: 1})
		later()
		if lines, _ := m.evidence(nil); len(lines) > 1 || len(lines) == 1 && number(t, lines[0][fieldVersion]) != 2 {
			t.Errorf("moved %v: after the rollback these have ended: %v", moved, lines)
		}
		m.write("revoke/acme", object{fieldVersion: 1, fieldRotate: true})
		later()
		m.write("revoke/acme", object{fieldVersion: 1, fieldCompromised: true, fieldReason: "leaked after all"})
		later()
		m.clock.Advance(3 * time.Hour)
		m.sweep()
		got := map[string]int{}
		lines, _ := m.evidence(nil)
		for _, l := range lines {
			got[fmt.Sprintf("%v %v", l[fieldVersion], l[fieldState])]++
		}
		if !maps.Equal(got, map[string]int{"1 compromised": 1, "2 retired": 1}) {
			t.Errorf("moved %v: in the end it has %v", moved, got)
		}
	}
}

func TestEvidenceHasTheLastAcceptedHour(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "3h"})
	used, unused := m.key("used", nil), m.key("unused", nil)
	m.clock.Advance(90 * time.Minute)
	m.code(used)
	m.flush()
	m.rotate("used", nil)
	m.rotate("unused", nil)
	m.clock.Advance(4 * time.Hour)
	m.wantCodes("RETIRED RETIRED", used, unused) // refusals do not count
	gone := m.key("gone", nil)
	m.code(gone)
	m.remove("keys/gone")
	m.sweep()
	check := func() {
		t.Helper()
		lines, _ := m.evidence(nil)
		got := map[string]any{}
		for _, l := range lines {
			got[text(t, l[fieldName])] = l["last_accepted_hour"]
		}
		if want := (object{"used": "2026-01-05T01:00:00Z", "unused": nil, "gone": "2026-01-05T05:00:00Z"}); !same(got, want) {
			t.Errorf("last accepted: %v, want %v", got, want)
		}
	}
	check()
	m.clock.Advance(2 * time.Hour)
	m.sweep()
	check()
}

func TestEvidenceIsCutByTimeAndPage(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	for range 60 {
		m.clock.Advance(time.Hour)
		m.rotate("acme", object{"overlap_period": 0})
	}
	at := func(hour int) string { return clock.Stamp(epoch.Add(time.Duration(hour) * time.Hour)) }
	for _, tc := range []struct {
		data        object
		first, last int // versions: number n ended n hours after the beginning
	}{
		{nil, 1, 60}, {object{"limit": 7}, 1, 60}, {object{"limit": 1}, 1, 60},
		{object{"from": at(10)}, 10, 60}, {object{"to": at(10)}, 1, 9}, {object{"from": at(10), "to": at(20), "limit": 3}, 10, 19},
		{object{"from": at(61)}, 1, 0}, {object{"to": at(1)}, 1, 0}, {object{"from": "2026-01-05T11:00:00+01:00"}, 10, 60},
	} {
		var got, want []int
		lines, _ := m.evidence(tc.data)
		for _, l := range lines {
			got = append(got, number(t, l[fieldVersion]))
		}
		for n := tc.first; n <= tc.last; n++ {
			want = append(want, n)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v answers the versions %v", tc.data, got)
		}
	}
}

func TestEvidenceIsKeptForItsRetention(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	has := func(want string, since time.Time) {
		t.Helper()
		lines, complete := m.evidence(nil)
		var got []string
		for _, l := range lines {
			got = append(got, fmt.Sprint(l[fieldVersion]))
		}
		if strings.Join(got, " ") != want || !complete.Equal(since) {
			t.Errorf("at %s it has %v since %s, want %s since %s", m.clock.Now(), got, complete, want, since)
		}
	}
	day := func(n int) time.Time { return epoch.AddDate(0, 0, n) }
	on := func(n int) { m.clock.Advance(day(n).Sub(m.clock.Now())); m.sweep(); m.sweep() }
	end := func() { m.rotate("acme", object{"overlap_period": 0}) }
	has("", epoch)
	on(1)
	end()
	on(12)
	end()
	has("1 2", epoch)
	m.write("config", object{"evidence_retention": "10d"})
	has("2", day(2))
	on(13)
	has("2", day(3))
	if stored := strings.Join(slices.Collect(maps.Values(m.snapshotOf("evidence/"))), ""); strings.Contains(stored, `"version":1,`) {
		t.Errorf("what is too old is still stored: %s", stored)
	}
	// A longer retention does not restore lines, and complete_since shows that.
	m.write("config", object{"evidence_retention": "100d"})
	has("2", day(3))
	m.write("config", object{"evidence_retention": 0})
	has("", day(13))
	end()
	on(14)
	has("", day(14))
	if left := append(m.memory.Paths("evidence/"), m.memory.Paths("ended/")...); len(left) > 0 {
		t.Errorf("with a retention of 0 there is still %v", left)
	}
	m.patch("config", object{"evidence_retention": nil})
	on(20)
	end()
	has("4", day(14))
	on(430)
	has("", day(30))
}

func (m *mount) snapshotOf(prefix string) map[string]string {
	all := m.snapshot()
	maps.DeleteFunc(all, func(path, _ string) bool { return !strings.HasPrefix(path, prefix) })
	return all
}

func TestEvidenceRefusesBadInput(t *testing.T) {
	t.Parallel()
	m, _ := furnished(t)
	const read = logical.ReadOperation
	for _, limit := range []any{0, -1, 1001, "0"} {
		m.refused(badStatus, read, "evidence", object{"limit": limit}, "limit", "1 to 1000")
	}
	m.refused(badStatus, read, "evidence", object{"limit": "many"}, "limit", "whole number")
	for _, after := range []string{"acme", "x", "0000", "../..", strings.Repeat("0", 15) + "-a/b-000001"} {
		m.refused(badStatus, read, "evidence", object{"after": after}, "after", "next")
	}
	for _, field := range []string{"from", "to"} {
		for _, at := range []string{"2026-01-05T00:00:00", "2026-01-05", "yesterday", "30d", "1767571200", "0001-01-01T00:00:00Z"} {
			m.refused(badStatus, read, "evidence", object{field: at}, field, "RFC 3339")
		}
	}
	for _, to := range []string{"2026-01-04T00:00:00Z", "2026-01-05T00:00:00Z"} {
		m.refused(badStatus, read, "evidence", object{"from": "2026-01-05T00:00:00Z", "to": to}, "from", "before to")
	}
	m.refused(badStatus, read, "evidence", object{"role": "r"}, "role", "accepted")
	for _, r := range []any{"1h", "23h", "3651d", "36500d"} {
		m.refused(badStatus, logical.UpdateOperation, "config", object{"evidence_retention": r}, "evidence_retention", "24h", "3650d")
	}
	for _, r := range []any{"-1h", -1, "101y", "forever", "36501d"} {
		m.refused(badStatus, logical.UpdateOperation, "config", object{"evidence_retention": r}, "evidence_retention", "100 years")
	}
}

// endsAreTold checks that evidence has exactly one line for each ended version of a named
// key. Lines from before complete_since may be missing. Versions that the key no longer has
// are known from the events in the outbox.
func (w *cutWorld) endsAreTold() {
	w.t.Helper()
	t := w.t
	lines, since := w.evidence(nil)
	told := map[string][]object{}
	for _, l := range lines {
		name := fmt.Sprintf("%v/%v", l[fieldKeyID], l[fieldVersion])
		told[name] = append(told[name], l)
	}
	made, ended := map[string]bool{}, map[string]time.Time{}
	for _, path := range w.memory.Paths("outbox/log/") {
		event := object{}
		w.entry(path, &event)
		data := aMap(t, event["data"])
		name := fmt.Sprintf("%v/%v", event[fieldKeyID], data[fieldVersion])
		at := moment(t, event["time"])
		switch keyring.EventType(text(t, event["type"])) {
		case keyring.EventVersionCreated:
			made[name] = data[fieldName] != "" && data[fieldName] != nil
		case keyring.EventVersionRetired, keyring.EventVersionRevoked, keyring.EventVersionCompromised:
			ended[name] = at
		case keyring.EventKeyDeleted:
			ended[fmt.Sprint(event[fieldKeyID])] = at
		default:
		}
	}
	for _, k := range w.keys() {
		for i := range k.Versions {
			v := &k.Versions[i]
			name := fmt.Sprintf("%s/%d", k.ID, v.Number)
			named := made[name]
			delete(made, name)
			of := told[name]
			switch {
			case !named:
			case !v.State.Ended() && len(of) > 0:
				t.Errorf("version %d of %s is %s, and the evidence says %v", v.Number, k.Label(), v.State, of)
			case v.State.Ended() && (len(of) > 1 || len(of) == 0 && !v.EndedTime.Before(since)):
				t.Errorf("version %d of %s is %s since %s, and the evidence has %d lines of it: %v", v.Number, k.Label(), v.State, v.EndedTime, len(of), of)
			case len(of) == 1 && (of[0][fieldState] != v.State.String() || !moment(t, of[0]["ended_time"]).Equal(v.EndedTime.Truncate(time.Second))):
				t.Errorf("version %d of %s is %s since %s, and the evidence says %v", v.Number, k.Label(), v.State, v.EndedTime, of[0])
			}
		}
	}
	for name, named := range made {
		id, _, _ := strings.Cut(name, "/")
		last := ended[name]
		if last.IsZero() {
			last = ended[id]
		}
		if n := len(told[name]); named && (n > 1 || n == 0 && !last.Before(since)) {
			t.Errorf("version %s is forgotten, and the evidence has %d lines of it: %v", name, n, told[name])
		}
	}
}

// TestEvidenceNamesWhoEndedALeakedVersion checks that a leaked version which has ended after an overlap was
// ended by whoever opened the incident, also if it has no successor, or if the key was deleted right after.
// In the overlap, it is ended by whoever deletes the key.
func TestEvidenceNamesWhoEndedALeakedVersion(t *testing.T) {
	t.Parallel()
	const byTime = "acme/1 compromised 00:10:00 by token-tester: incident i: found; overlap over"
	for name, tt := range map[string]struct {
		retrievable bool
		deleted     time.Duration
		want        string
	}{
		"with a successor":        {true, 0, byTime},
		"without one":             {false, 0, byTime},
		"deleted after its end":   {false, 10*time.Minute + time.Second, byTime},
		"deleted before that end": {false, 5 * time.Minute, "acme/1 compromised 00:05:00 by token-other: <nil>; incident i: found"},
	} {
		m, _ := mountWithAcme(t, object{"retrievable": tt.retrievable})
		m.write("incidents/i", object{"keys": "acme", "mode": "rotate", "overlap_period": "10m", fieldReason: "found"})
		if m.display = "token-other"; tt.deleted > 0 {
			m.clock.Advance(tt.deleted)
			m.remove("keys/acme")
		}
		m.pass(12 * time.Minute)
		if got := m.ends(nil); got != tt.want {
			t.Errorf("%s: the evidence is\n%s\nwant\n%s", name, got, tt.want)
		}
	}
}

// TestAClockThatIsAheadAtTheStartDeletesNoEvidenceInSecret starts the engine while the wall clock
// is 500 days ahead, so that no jump is noticed. If that is set right within an hour, nothing is
// lost. If it takes longer, complete_since says from when on the evidence is complete.
func TestAClockThatIsAheadAtTheStartDeletesNoEvidenceInSecret(t *testing.T) {
	t.Parallel()
	const ahead = 500 * 24 * time.Hour
	for name, tc := range map[string]struct {
		wrong time.Duration
		kept  bool
	}{"for some minutes": {50 * time.Minute, true}, "for hours": {5 * time.Hour, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, _ := mountWithAcme(t, nil)
			for range 2 {
				m.rotate("acme", object{"overlap_period": 0})
				m.clock.Advance(2 * time.Hour)
			}
			m.write("incidents/alarm", object{fieldKeys: "acme", fieldMode: "decide"})
			m.write("incidents/alarm", object{fieldAction: actionClose, fieldReason: "a test"})
			tick := func() {
				t.Helper()
				m.clock.Advance(10 * time.Minute)
				stopOn(t, m.engineNow().tick(t.Context()))
			}
			tick()
			m.clock.Jump(ahead)
			m = m.reopen()
			for range tc.wrong / (10 * time.Minute) {
				tick()
			}
			m.clock.Jump(-ahead)
			m = m.reopen()
			lines, since := m.evidence(nil)
			lastEnd := epoch.Add(2 * time.Hour)
			switch {
			case tc.kept && (len(lines) != 2 || !since.Equal(epoch)):
				t.Errorf("evidence has %d lines and is complete since %s", len(lines), since)
			case !tc.kept && (len(lines) != 0 || !since.After(lastEnd) || since.After(lastEnd.Add(time.Second))):
				t.Errorf("of the lines %d are left, and evidence is complete since %s", len(lines), since)
			}
			wantEqual(t, "the closed incident is there", slices.Contains(m.list("incidents/", nil), "alarm"), tc.kept)
		})
	}
}

func TestAVersionEndsWithItsEvidenceWhateverFails(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(storetest.Failures...) {
		m, faulty := faultyMount(t)
		m.role(nil)
		first := m.key("acme", nil)
		m.still()
		m.invalidate(t.Context(), "config") // so that it is read again
		faulty.Inject(fault)
		m.request(logical.UpdateOperation, "revoke/acme", object{fieldVersion: 1, fieldRotate: true})
		faulty.Heal()
		lines, _ := m.evidence(nil)
		if valid := m.write(verifyPattern, object{fieldAPIKey: first})["valid"] == true; valid == (len(lines) == 1) {
			t.Errorf("%s: the version is valid: %t, and the evidence is %v", fault, valid, lines)
		}
	}
}

// TestEvidenceCostsLittle checks what evidence costs: one write for each commit that ends
// versions, one deletion later, and one page for many lines. Other commits cost nothing.
func TestEvidenceCostsLittle(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, object{"overlap_period": "1h"})
	tend := func() { stopOn(t, m.engineNow().evidence.Tick(t.Context())) }
	costs := func(what, ended, pages string) {
		t.Helper()
		if e, p := counting.Under("ended/").String(), counting.Under("evidence/").String(); e != ended || p != pages {
			t.Errorf("%s takes %s for what waits and %s for pages, want %s and %s", what, e, p, ended, pages)
		}
		counting.Reset()
	}
	const none = "0 gets, 0 puts, 0 deletes, 0 lists"
	counting.Reset()
	tend()
	costs("the first tick", "0 gets, 0 puts, 0 deletes, 1 lists", none)
	const keys = 600
	for i := range keys {
		m.key(fmt.Sprint("k", i), nil)
		m.rotate(fmt.Sprint("k", i), nil)
	}
	costs("a rotation with an overlap", none, none)
	for i := range 10 {
		m.write(fmt.Sprint("revoke/k", i), object{fieldVersion: 1})
	}
	costs("10 revocations", "0 gets, 10 puts, 0 deletes, 0 lists", none)
	for range 50 {
		m.clock.Advance(time.Minute)
		tend()
	}
	costs("an hour of ticks", none, none)
	m.clock.Advance(10 * time.Minute)
	tend()
	costs("to file 10 versions", "0 gets, 0 puts, 10 deletes, 0 lists", "1 gets, 1 puts, 0 deletes, 1 lists")
	m.tick() // the other overlaps are over
	costs("a tick that ends 590 versions", "0 gets, 590 puts, 0 deletes, 0 lists", none)
	m.clock.Advance(2 * time.Minute)
	tend()
	costs("to file 590 versions", "0 gets, 0 puts, 590 deletes, 0 lists", "1 gets, 1 puts, 0 deletes, 0 lists")
	if lines, _ := m.evidence(nil); len(lines) != keys {
		t.Errorf("%d versions of %d are told", len(lines), keys)
	}
	counting.Reset()
	m.reopen()
	costs("a start", none, none)
}
