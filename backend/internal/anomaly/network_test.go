// SPDX-License-Identifier: MPL-2.0

package anomaly

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// from returns the use of version 1 from a network, from and until so many hours before now.
func from(now time.Time, network byte, first, last int) Seen {
	return Seen{
		Version: 1, Source: "gateway", Network: record.NetworkOf(netip.AddrFrom4([4]byte{10, 0, network, 1})),
		First: now.Add(-time.Duration(first) * time.Hour), Last: now.Add(-time.Duration(last) * time.Hour),
	}
}

// withThief returns the networks of a key that is used from a new one since yesterday.
func withThief(now time.Time) []Seen {
	return []Seen{from(now, 9, 20, 0), from(now, 1, 1000, 0), from(now, 2, 400, 1)}
}

func TestANewNetworkIsAFindingWhileAllOthersGoOn(t *testing.T) {
	t.Parallel()
	long := start.Add(-30 * day)
	for _, c := range []struct {
		name    string
		seen    []Seen
		unknown time.Time
		found   bool
	}{
		{"a thief", withThief(start), long, true},
		{"a thief, and a network that was given up", append(withThief(start), from(start, 3, 1000, 300)), long, true},
		{"nothing new", withThief(start)[1:], long, false},
		{"no network", nil, long, false},
		{"a short visit", []Seen{from(start, 9, 20, 12), from(start, 1, 1000, 0)}, long, false},
		{"a new network that is one of its own", []Seen{from(start, 9, 100, 0), from(start, 1, 1000, 0)}, long, false},
		{"clients that have moved", []Seen{from(start, 9, 20, 0), from(start, 1, 1000, 19)}, long, false},
		{"one of two servers has moved", []Seen{from(start, 9, 20, 0), from(start, 1, 1000, 0), from(start, 2, 1000, 20)}, long, false},
		{"nobody else was seen since", []Seen{from(start, 9, 20, 0), from(start, 1, 1000, 100)}, long, false},
		{"networks that change", append(withThief(start), from(start, 4, 100, 0)), long, false},
		{"a young key", []Seen{from(start, 9, 20, 0), from(start, 1, 150, 0)}, long, false},
		{"a use without an address", withThief(start), start.Add(-50 * time.Hour), false},
	} {
		f, found := New(start).Networks(start, "k", c.seen, c.unknown)
		if found != c.found || found && (f.Kind != UnseenSource || f.Source != "gateway" || !strings.Contains(f.Evidence, "10.0.9.0/24")) {
			t.Errorf("%s: %t, %+v", c.name, found, f)
		}
	}
}

func TestANewNetworkIsReportedOnce(t *testing.T) {
	t.Parallel()
	d := New(start)
	for i := range 3 {
		if _, found := d.Networks(start, "k", withThief(start), time.Time{}); found != (i != 1) {
			t.Errorf("look %d: %t", i, found)
		}
		if i == 1 {
			d.Retract(&Finding{KeyID: "k", Kind: UnseenSource}) // there was no room for it
		}
	}
}

// TestANetworkKeepsItsAgeInANewVersion checks that a rotation makes no network new.
func TestANetworkKeepsItsAgeInANewVersion(t *testing.T) {
	t.Parallel()
	seen := []Seen{from(start, 1, 1000, 0), from(start, 2, 1000, 20)}
	moved := from(start, 2, 20, 0)
	moved.Version = 2
	if f, found := New(start).Networks(start, "k", append(seen, moved), time.Time{}); found {
		t.Errorf("%+v", f)
	}
}

// TestTheOldVersionFromANewNetworkIsAFinding checks that a rotation shows who did not get the new
// version.
func TestTheOldVersionFromANewNetworkIsAFinding(t *testing.T) {
	t.Parallel()
	on := func(version int, s Seen) Seen {
		s.Version = version
		return s
	}
	owner := []Seen{from(start, 1, 1000, 190), from(start, 2, 1000, 180), on(2, from(start, 1, 200, 0)), on(2, from(start, 2, 180, 1))}
	for _, c := range []struct {
		name  string
		seen  []Seen
		found bool
	}{
		{"a thief", append(owner, from(start, 9, 150, 0)), true},
		{"the owner alone", owner, false},
		{"a new server with the new version", append(owner, on(2, from(start, 9, 150, 0))), false},
		{"a server that is left behind", append(owner, from(start, 9, 900, 0)), false},
		{"a server that is left behind, and a new one", append(owner, from(start, 3, 900, 0), from(start, 9, 150, 0)), false},
		{"a short visit", append(owner, from(start, 9, 150, 145)), false},
		{"a thief who has stopped", append(owner, from(start, 9, 150, 100)), false},
		{"a server that moved with the old version", append(owner[:3:3], on(2, from(start, 2, 180, 150)), from(start, 9, 150, 0)), false},
		{"the old version was restored", append(owner, from(start, 1, 1000, 0), from(start, 9, 150, 0)), false},
	} {
		f, found := New(start).Networks(start, "k", c.seen, time.Time{})
		if found != c.found || found && (f.Kind != OldVersionElsewhere || f.Version != 1 || !strings.Contains(f.Evidence, "10.0.9.0/24")) {
			t.Errorf("%s: %t, %+v", c.name, found, f)
		}
	}
}

// TestTheOldVersionIsReportedWhateverWasReportedBefore checks that a new server of the owner hides no
// thief who comes after the next rotation.
func TestTheOldVersionIsReportedWhateverWasReportedBefore(t *testing.T) {
	t.Parallel()
	d, now := New(start), start.Add(3*day)
	if f, _ := d.Networks(start, "k", withThief(start), time.Time{}); f.Kind != UnseenSource {
		t.Errorf("the new server: %+v", f)
	}
	seen := []Seen{from(now, 1, 1000, 60), from(now, 9, 92, 60), from(now, 1, 60, 0), from(now, 9, 60, 0), from(now, 8, 40, 0)}
	seen[2].Version, seen[3].Version = 2, 2
	if f, found := d.Networks(now, "k", seen, time.Time{}); !found || f.Kind != OldVersionElsewhere {
		t.Errorf("the thief: %t, %+v", found, f)
	}
}

func TestAnExchangeFromANewNetworkIsAFinding(t *testing.T) {
	t.Parallel()
	seen := withThief(start)[1:]
	for _, c := range []struct {
		name    string
		from    byte
		seen    []Seen
		unknown time.Time
		found   bool
	}{
		{"a thief", 9, seen, time.Time{}, true},
		{"the owner", 1, seen, time.Time{}, false},
		{"a key that was never used", 9, nil, time.Time{}, false},
		{"a young key", 9, []Seen{from(start, 1, 100, 0)}, time.Time{}, false},
		{"a use without an address", 9, seen, start.Add(-time.Hour), false},
	} {
		f, found := New(start).Exchange(start, "k", 1, from(start, c.from, 0, 0).Network, c.seen, c.unknown)
		if found != c.found || found && !strings.Contains(f.Evidence, "10.0.9.0/24") {
			t.Errorf("%s: %t, %+v", c.name, found, f)
		}
	}
}

// TestAnExchangeIsReportedWhateverWasReportedBefore checks that a new network, which may be a server of the
// owner, hides no thief who gets the next version.
func TestAnExchangeIsReportedWhateverWasReportedBefore(t *testing.T) {
	t.Parallel()
	d, thief := New(start), from(start, 8, 0, 0).Network
	if _, found := d.Networks(start, "k", withThief(start), time.Time{}); !found {
		t.Error("the new network is not reported")
	}
	for _, want := range []bool{true, false} {
		if _, found := d.Exchange(start, "k", 1, thief, withThief(start), time.Time{}); found != want {
			t.Errorf("an exchange is reported: %t, want %t", found, want)
		}
	}
}
