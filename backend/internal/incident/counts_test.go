// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/feed"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestOnlyASafeVersionCountsForItsClient gives one version each state, and each sign that the client has it.
// Version 1 is older than the leak, 2 has leaked, 3 is its successor, and 4 was made later.
func TestOnlyASafeVersionCountsForItsClient(t *testing.T) {
	t.Parallel()
	for _, sign := range []struct {
		want string
		give func(*keyring.Key, *keyring.Version)
	}{
		{"waiting", func(*keyring.Key, *keyring.Version) {}},
		{"told", func(k *keyring.Key, v *keyring.Version) { k.Jobs[0].ToldVersion = v.Number }},
		{"fetched", func(_ *keyring.Key, v *keyring.Version) { v.FirstReadTime = t0 }},
		{"fetched", func(_ *keyring.Key, v *keyring.Version) { v.Imported = true }},
		{"adopted", func(_ *keyring.Key, v *keyring.Version) { v.FirstUsedTime = t0 }},
		{"adopted", func(k *keyring.Key, v *keyring.Version) {
			k.Confirmations = []keyring.Confirmation{{Version: v.Number, Time: t0}}
		}},
	} {
		for _, state := range []keyring.State{
			keyring.StatePending, keyring.StateActive, keyring.StateRetiring, keyring.StateRetired, keyring.StateRevoked, keyring.StateCompromised,
		} {
			for _, leaked := range []bool{false, true} {
				for number := 1; number <= 4; number++ {
					k := &keyring.Key{Recorded: t0, Jobs: []keyring.AppliedJob{{ID: "i.1", Versions: []int{2}, Needs: 3}}, Versions: []keyring.Version{
						{Number: number, State: state, EndsCompromised: leaked, AcceptedUntil: t0.Add(time.Hour)}, {Number: 5, State: keyring.StateActive},
					}}
					sign.give(k, &k.Versions[0])
					got := ClientState(k, "i.1")
					if safe := number >= 3 && !state.Ended() && !leaked; safe && got != sign.want || !safe && got != "waiting" {
						t.Errorf("version %d is %s (leaked: %t) and was %s: the client counts as %s", number, state, leaked, sign.want, got)
					}
				}
			}
		}
	}
}

func TestACopyOfAnIncidentSharesOnlyWhatIsReplacedWhole(t *testing.T) {
	t.Parallel()
	is(t, "what it shares", strings.Join(storetest.Shared((*Incident).clone), " "), "OverlapScopes")
}

func TestWhichKeysAreLeftToCount(t *testing.T) {
	t.Parallel()
	live := &liveIncident{cursor: cursor{After: "b"}, waiting: []Client{{NoSuccessor: "x"}, {NoSuccessor: "x"}, {Told: true}}}
	live.Counts = Counts{Clients: 4, Adopted: 1, Told: 2, MissingSuccessors: 2}
	is(t, "counted before, at and after the cursor", [3]bool{live.has("a"), live.has("b"), live.has("c")}, [3]bool{true, true, false})
	is(t, "the list lacks a client", (&liveIncidents{byUID: map[string]*liveIncident{"i.1": live}}).listsFew("i.1"), false)
}

func TestAnIncidentOutlivesARestartAndIsKeptForItsRetention(t *testing.T) {
	t.Parallel()
	ctx, c, pauses, targets := t.Context(), clock.NewManual(t0), 0, make([]Target, chunk+1)
	for n := range targets {
		targets[n].KeyID = strings.Repeat("k", n+1)
	}
	s, err := store.Open(ctx, storetest.NewMemory(), c, rand.Reader, true)
	is(t, "store", err, nil)
	r := NewRegister(NewRecords(s), Options{
		Keeper: &lifecycle.Keeper{Clock: c, Rand: rand.Reader}, Logger: hclog.NewNullLogger(), Verifiers: func(feed.Position) []Verifier { return nil },
		Throttle:  func() func(context.Context) { return func(context.Context) { pauses++ } },
		Retention: func(context.Context) (time.Duration, error) { return 2 * removeOldEvery, nil },
		MayAct:    func(context.Context) error { return context.Canceled },
	})
	i, err := r.Open(ctx, Incident{ID: "i", Mode: End}, targets)
	is(t, "open", err, nil)
	i.Unqueued = nil // there is no outbox
	is(t, "store it so", r.open.Put(ctx, "i", i), nil)
	r = NewRegister(NewRecords(s), r.Options)
	_, err = r.Open(ctx, Incident{ID: "i"}, nil)
	is(t, "open again after a restart", err, ErrExists)
	is(t, "it is over, and a former one with its id", [2]bool{r.Over(i.UID), r.Over("i.0")}, [2]bool{false, true})
	is(t, "count", r.Count(ctx, "i", false), nil)
	is(t, "pauses, one before each 16 keys of a chunk", pauses, 7+1)
	rest, err := r.next(ctx, i, cursor{After: "k"})
	is(t, "a full chunk is the last", err == nil && rest.last, true)
	k, v := &keyring.Key{ID: "k", Deleted: t0}, &keyring.Version{State: keyring.StateCompromised, EndedTime: t0, Incident: i.UID}
	r.Tried(k, v, t0, "gw-1", nil, 3)
	r.Tried(k, v, t0, "gw-2", nil, 0)
	is(t, "uses of a key deleted at commit 433cc90", r.current(i).Tried, Tried{t0, "k", "gw-1", 3, ""})
	is(t, "work that has to wait", r.goOn(ctx, "i"), context.Canceled)
	is(t, "leave a part of the former one", r.parts.In("i.0").Put(ctx, targetsPart, targetList{}), nil)
	c.Advance(time.Hour)
	is(t, "tick", r.Tick(ctx), nil)
	parts, err := r.parts.List(ctx)
	is(t, "parts and workers", [3]any{strings.Join(parts, " "), err, len(r.workers)}, [3]any{i.UID + "/", nil, 1})
	_, err = r.Close(ctx, "i", func(*Incident, []Check) error { return nil })
	is(t, "close", err, nil)
	for _, want := range []error{nil, nil, ErrNone} {
		c.Advance(removeOldEvery)
		is(t, "tick", r.Tick(ctx), nil)
		_, err = r.Get(ctx, "i")
		is(t, "read it, and the last search for old ones", [2]any{err, r.removedOld}, [2]any{want, c.Elapsed()})
	}
}
