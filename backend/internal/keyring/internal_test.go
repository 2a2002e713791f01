// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

var (
	now                     = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	active, revoked, leaked = Version{State: StateActive}, Version{State: StateRevoked}, Version{State: StateCompromised}
	short                   = Version{State: StateRetiring, SupersededTime: now, AcceptedUntil: now.Add(time.Hour)}
)

// key returns k with these versions, numbered from 1.
func key(k Key, versions ...Version) *Key {
	for i, v := range versions {
		v.Number, v.Digest[0] = i+1, byte(i+1)
		k.Versions = append(k.Versions, v)
	}
	return &k
}

func TestSizeIsALittleAboveThatOfTheEntry(t *testing.T) {
	text, extra, sealed := strings.Repeat("aé \"\\<>&\x00\u2028\u2029\xff", 1000), jsonkeep.Extra{}, make([]byte, 9000)
	for i := range 1000 {
		extra[fmt.Sprint("field", i)] = json.RawMessage("true")
	}
	texts := []string{text}
	k := Key{
		Blocked: strings.Repeat("x", 9000), BoundCIDRs: texts, CreatedBy: text, Extra: extra, Confirmations: []Confirmation{{Instance: text}},
		History: []Event{{Detail: text, Extra: extra}}, Requests: []Request{{ID: text, Extra: extra}},
		Jobs: []AppliedJob{{ToldBy: text, Versions: slices.Repeat([]int{1e6}, 1000), Extra: extra}},
		Versions: []Version{{
			State: StateActive, Sealed: sealed, SealedForClaim: sealed, PlannedScopes: texts, OverlapScopes: texts,
			Reason: text, HandedTo: texts, ExchangedFor: slices.Repeat([]int{100}, 1000), Extra: extra,
		}},
	}
	if data, err := json.Marshal(k); err != nil || k.size() < len(data) || k.size() > len(data)+3000 {
		t.Errorf("the size is %d for %d bytes: %v", k.size(), len(data), err)
	}
	cause, p := Cause{Now: now}, Policy{MaxOverlap: time.Hour, RollbackWindow: time.Hour, MaxAccepted: 2}
	rotated := Create(Key{}, cause, p, Material{})
	for range 50 {
		rotated, _ = rotated.Rotate(cause, p, Material{}, RotateOptions{Overlap: time.Hour, Force: true})
	}
	if data, err := json.Marshal(rotated); err != nil || rotated.size() < len(data) {
		t.Errorf("the size is %d for %d bytes that are no texts: %v", rotated.size(), len(data), err)
	}
}

func TestAFullEntryLosesScopesThenVersionsThenEvents(t *testing.T) {
	k, scopes := &Key{History: make([]Event, leastHistory+1)}, []string{"read"}
	for i, state := range []State{StateRetired, StateRevoked, StateCompromised, StateActive, StateRetired} {
		k.Versions = append(k.Versions, Version{Number: i + 1, State: state, PlannedScopes: scopes})
	}
	for step, want := range []int{textSize(scopes), textSize(scopes), k.Versions[0].size(), (&Version{}).size(), k.History[0].size(), 0} {
		for over, lost := range []int{0, want} { // at the limit, and one byte above it
			k.Blocked += strings.Repeat("x", EntryLimit+over-k.size())
			if k.Trim(true); k.size() != EntryLimit+over-lost {
				t.Fatalf("step %d, %d over the limit: %d bytes went, want %d", step, over, EntryLimit+over-k.size(), lost)
			}
		}
	}
}

func TestUnqueuedEventsAreBoundedButTheOnlyCopyOfAKeyStays(t *testing.T) {
	k := &Key{Versions: []Version{{Number: 1, SealedForClaim: []byte("sealed")}, {Number: 2}}}
	for n := 1; n < 2*UnqueuedLimit; n++ {
		k.AddEvent(Cause{}, EventVersionActivated, min(n, 2), "")
		dropped := max(0, n-UnqueuedLimit)
		if len(k.Unqueued) != n-dropped || k.UnqueuedDropped != uint64(dropped) || k.Unqueued[0].Seq != 1 || len(k.History) != min(n, HistoryLimit) ||
			k.Unqueued[min(n-1, 1)].Seq != uint64(min(n, 2+dropped)) || k.HasBacklog() != (n >= UnqueuedLimit/4) {
			t.Fatalf("after %d events, %d are dropped, a backlog is %t, and these wait: %v", n, k.UnqueuedDropped, k.HasBacklog(), k.Unqueued)
		}
	}
	for size, want := range map[int]int{UnqueuedBytes / 4: 2, UnqueuedBytes: 2, UnqueuedBytes + 1: 1, 2 * UnqueuedBytes: 1} {
		k = &Key{}
		k.AddEvent(Cause{}, EventKeyCreated, 0, "")
		if k.AddEvent(Cause{}, EventKeyUpdated, 0, strings.Repeat("x", size-2*k.History[0].size())); len(k.Unqueued) != want || !k.HasBacklog() {
			t.Errorf("of two events with %d bytes, %d wait, want %d and a backlog", size, len(k.Unqueued), want)
		}
	}
}

// TestWhatCatchUpTakesAndGives counts the events, too. What has the time now has happened since the restore.
func TestWhatCatchUpTakesAndGives(t *testing.T) {
	long := Version{State: StateRetiring, AcceptedUntil: now.Add(2 * time.Hour)}
	linked, leased := Key{HandoverID: "a", Scopes: &[]string{"read"}}, Key{Lease: &Lease{}}
	for name, c := range map[string]struct {
		restored, export *Key
		want             string
	}{
		"nothing new":        {key(linked, leaked, active), key(linked, leaked, active), "[] [] 0"},
		"more scopes":        {key(linked, active), key(Key{HandoverID: "a"}, active), "[its link is void] [scopes] 1"},
		"a link since":       {key(Key{HandoverID: "b", History: []Event{{Type: EventClaimCreated, Time: now}}}, active), key(Key{}, active), "[] [] 1"},
		"revoked had leaked": {key(Key{}, revoked, active), key(Key{}, leaked, active), "[version 1 is compromised] [] 2"},
		"a shorter overlap":  {key(Key{}, long, active), key(Key{}, short, active), "[version 1 ends at 2026-01-01T01:00:00Z] [] 1"},
		"a longer overlap":   {key(Key{}, short, active), key(Key{}, long, active), "[] [version 1 is retiring] 1"},
		"a rotated lease":    {key(leased, active), key(leased, short, active), "[version 1 ends at 2026-01-01T01:00:00Z] [] 1"},
		"rotated on purpose": {key(Key{}, revoked, Version{State: StateActive, CreatedTime: now}), key(Key{EndedByForce: true}, revoked), "[] [] 0"},
		"a pruned exchange":  {key(Key{}, revoked, active), key(Key{}, revoked, Version{State: StateRevoked, ExchangedFor: []int{1, 9}}), "[version 2 is revoked] [] 2"},
	} {
		next, done := c.restored.CatchUp(Cause{Now: now}, Policy{MaxVersions: 9}, c.export, true)
		if got := fmt.Sprint(done.Taken, done.Given, len(next.History)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestWhatAKeyAnswers(t *testing.T) {
	history := []Event{{Seq: 1, Type: EventKeyCreated, Actor: "alice"}, {Seq: 2, Type: EventVersionCreated, Version: 2}, {Seq: 3, Type: EventKeyUpdated, Detail: "disabled"}}
	summary := key(Key{Disabled: true, History: history}, revoked, active).Summary()
	ended, _ := key(Key{HandoverID: "a"}, active).EndLeaked(Cause{Now: now}, Policy{}, Leak{Versions: []int{1}})
	unsealed := key(Key{}, active, Version{State: StatePending, HandedTo: []string{"192.0.2.0/24"}, SealedForClaim: []byte("sealed")})
	unsealed.Trim(false)
	handed, _ := unsealed.ForHandover()
	for name, c := range map[string]struct{ got, want any }{
		"a summary":                      {[]any{summary.CreatedBy, len(summary.Versions), summary.History}, []any{"alice", 1, []Event{history[2], history[1]}}},
		"a leak ends version and link":   {[]any{ended.Versions[0].State, ended.HandoverID}, []any{StateCompromised, ""}},
		"a link needs a plaintext":       {handed.Number, 1},
		"a pending claim is kept":        {string(unsealed.Versions[1].SealedForClaim), "sealed"},
		"why a promotion waits":          {unsealed.PutOff(Cause{}, "full", now).Blocked, "full"},
		"half of the rest is overlap":    {promotion(now, 9*time.Hour, time.Hour, Version{ExpireTime: now.Add(time.Hour)}).Sub(now), 30 * time.Minute},
		"a rollback skips the revoked":   {key(Key{}, short, revoked, active).newestBefore(now, 3), 1},
		"no version, no lost token":      {key(Key{}).Remember(Cause{Request: "r"}, nil, Request{}).Attempts, []Request{{Attempt: "r"}}},
		"an incident of an older plugin": {(&AppliedJob{ID: "i.1", Version: 2}).Affects(&Version{Number: 1, Incident: "i.1"}), true},
	} {
		if fmt.Sprint(c.got) != fmt.Sprint(c.want) {
			t.Errorf("%s: %v, want %v", name, c.got, c.want)
		}
	}
}
