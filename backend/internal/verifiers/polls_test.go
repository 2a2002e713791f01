// SPDX-License-Identifier: MPL-2.0

package verifiers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

var start = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func TestEachStartOfAVerifierHasItsOwnPolls(t *testing.T) {
	t.Parallel()
	c := clock.NewManual(start)
	ps := verifiers.NewPolls(c)
	first, second, other := from("b|eu", "1"), from("b|eu", "2"), from("a|eu", "1")
	ps.Put(verifiers.Poll{Run: first, Position: feed.Position{Epoch: "e", Seq: 7}})
	ps.Put(verifiers.Poll{Run: other})
	c.Advance(time.Second)
	ps.Put(verifiers.Poll{Run: second, Position: feed.Position{Epoch: "e", Seq: 9}, Skew: time.Second})
	all := ps.All()
	if len(all) != 3 || all[first].Position.Seq != 7 || !all[first].LastSeen.Equal(start) || !all[other].LastSeen.Equal(start) {
		t.Fatalf("%+v", all)
	}
	if v := all[second]; v.Position.Seq != 9 || v.Skew != time.Second || !v.LastSeen.Equal(start.Add(time.Second)) || !v.Live {
		t.Errorf("%+v", v)
	}
	ps.Forget(first)
	if behind, live := ps.Behind(feed.Position{Epoch: "e", Seq: 9}); live != 2 || len(behind) != 1 || behind[0] != other {
		t.Errorf("after one has signed off, %v of %d are behind", behind, live)
	}
}

// TestOldUnknownKeysAreNotNew checks that a verifier which goes on after the plugin has started again, or under
// another boot, is not shown as one that has just met an unknown key.
func TestOldUnknownKeysAreNotNew(t *testing.T) {
	t.Parallel()
	c := clock.NewManual(start)
	ps := verifiers.NewPolls(c)
	edge := from("a|eu", "1")
	for _, unknown := range []int64{900, 900, 901, 901} {
		ps.Put(verifiers.Poll{Run: edge, Unknown: unknown})
		if last := ps.All()[edge].LastUnknown; unknown == 900 && !last.IsZero() || unknown == 901 && !last.Equal(start.Add(2*time.Second)) {
			t.Errorf("after %d unknown keys, the last one came at %s", unknown, last)
		}
		c.Advance(time.Second)
	}
}

// TestAVerifierIsLiveForAMinute checks that a verifier counts as live for a minute after
// its last poll, and is dropped after a day.
func TestAVerifierIsLiveForAMinute(t *testing.T) {
	t.Parallel()
	c := clock.NewManual(start)
	ps := verifiers.NewPolls(c)
	edge := from("a|eu", "1")
	ps.Put(verifiers.Poll{Run: edge, Position: feed.Position{Epoch: "e", Seq: 5}})
	at := func(epoch string, seq uint64) feed.Position { return feed.Position{Epoch: epoch, Seq: seq} }
	for _, tc := range []struct {
		p      feed.Position
		behind int
	}{{at("e", 5), 0}, {at("e", 6), 1}, {at("f", 0), 1}} {
		if behind, live := ps.Behind(tc.p); len(behind) != tc.behind || live != 1 {
			t.Errorf("%+v: %d of %d are behind, want %d", tc.p, len(behind), live, tc.behind)
		}
	}
	c.Jump(-time.Hour) // the wall clock does not matter
	c.Advance(time.Minute - 1)
	if ps.Live() != 1 || !ps.All()[edge].Live {
		t.Error("it is not live within the minute")
	}
	c.Advance(1)
	if behind, live := ps.Behind(at("e", 6)); ps.Live() != 0 || len(behind) != 0 || live != 0 || ps.All()[edge].Live {
		t.Error("it is live after a minute")
	}
	c.Advance(24 * time.Hour)
	if all := ps.All(); len(all) != 0 {
		t.Errorf("after a day of silence: %+v", all)
	}
}

// TestOneCallerCannotPushOutTheOthers checks that a caller that uses many names does not
// make the engine drop the verifiers of others.
func TestOneCallerCannotPushOutTheOthers(t *testing.T) {
	t.Parallel()
	c := clock.NewManual(start)
	ps := verifiers.NewPolls(c)
	for i := range 20 {
		ps.Put(verifiers.Poll{Run: verifiers.Run{ID: verifiers.ID{Caller: fmt.Sprint("honest", i), Name: "eu"}}})
	}
	for i := range 5 * verifiers.Max {
		c.Advance(time.Millisecond)
		ps.Put(verifiers.Poll{Run: verifiers.Run{ID: verifiers.ID{Caller: "flood", Name: fmt.Sprint(i)}}})
	}
	honest := 0
	all := ps.All()
	for _, v := range all {
		if v.Caller != "flood" {
			honest++
		}
	}
	if honest != 20 || len(all) != verifiers.Max {
		t.Errorf("%d of 20 are left, %d in all", honest, len(all))
	}
}
