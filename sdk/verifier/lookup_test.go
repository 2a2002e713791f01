// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// poll is how long a healthy verifier may take to learn of a change.
const poll = time.Second + 250*time.Millisecond

// inBubble runs a test with a clock that moves on when all goroutines wait. It fails the
// test if one of them is left at the end.
func inBubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, f)
}

func TestAcceptsFromCache(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withKey(t)
		if r := v.accepts(apiKey); r.Key.KeyID != id || r.Version.Number != 1 || r.State != record.StateActive {
			t.Errorf("accepted %+v", r)
		}
		for range 100 {
			v.accepts(apiKey)
		}
		e.wantLookups(t, 1)
		if s := v.Stats(); s.Hits != 100 || s.Codes[record.CodeValid] != 101 || s.Lookups != 1 {
			t.Errorf("stats %+v", s)
		}
	})
}

func TestAKnownKeyIsRefusedOnlyOnAFreshRecord(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		asked := e.asked()
		wrong := newToken(t, id)
		for range 3 {
			v.refuses(record.CodeNotFound, wrong)
		}
		e.wantLookups(t, asked+6) // two for each: by id and by digest
		v.refuses(record.CodeInsufficientScope, apiKey, verifier.Check{Scopes: []string{"admin"}})
		e.wantLookups(t, asked+7) // no scope is refused by an old record
		// A scope that the engine has granted since is not refused.
		e.change(id, func(r *record.Record) { r.Scopes = []string{"admin"} })
		v.accepts(apiKey, verifier.Check{Scopes: []string{"admin"}})
		e.set(func() { e.down = true })
		v.unavailable(wrong)
	})
}

// TestAQuestionThatIsUnderWayDoesNotAnswerWhoComesLater checks that a request is not
// answered by a lookup that began before it: a key that was changed in between would be
// refused.
func TestAQuestionThatIsUnderWayDoesNotAnswerWhoComesLater(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, _ := withKey(t)
		next := newToken(t, id)
		e.set(func() { e.delay = 300 * time.Millisecond })
		var first, second verifier.Result
		var both sync.WaitGroup
		both.Go(func() { first = v.verify(next) })
		time.Sleep(100 * time.Millisecond) // the engine has read the record, and its answer is on its way
		e.change(id, func(r *record.Record) {
			r.Versions[0].Digest = token.Sum(next)
		})
		both.Go(func() { second = v.verify(next) })
		both.Wait()
		if first.Verdict != verifier.Refused && first.Verdict != verifier.Accepted {
			t.Errorf("the first is %s", first.Verdict)
		}
		if second.Verdict != verifier.Accepted {
			t.Errorf("the second is %s %s: it was answered by a question older than the request", second.Verdict, second.Code)
		}
	})
}

func TestUnknownKeysAreRefusedFromMemoryForFiveSeconds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e)
		id := must(token.NewID(strings.NewReader(strings.Repeat("x", 64))))
		unknown := newToken(t, id)
		v.refuses(record.CodeNotFound, unknown)
		asked := e.asked()
		for range 10 {
			v.refuses(record.CodeNotFound, unknown)
		}
		e.wantLookups(t, asked) // none for a key that is known to be unknown
		time.Sleep(5*time.Second + time.Millisecond)
		v.refuses(record.CodeNotFound, unknown)
		if e.asked() == asked {
			t.Error("it was refused from memory for more than 5 seconds")
		}
		// Once the feed names the key, the verifier asks for it again.
		e.set(func() {
			e.keys[id] = &record.Record{KeyID: id, Role: "trading", Enabled: true, Versions: []record.Version{{Number: 1, Digest: token.Sum(unknown), Life: record.Life{State: record.StateActive}}}}
		})
		e.change(id, func(*record.Record) {})
		time.Sleep(poll)
		v.accepts(unknown)
	})
}

func TestAClosedVerifierAcceptsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		v.accepts(apiKey)
		v.stop()
		v.unavailable(apiKey)
		if h := v.Health(); h.Ready || h.UnreportedUses != 0 {
			t.Errorf("health %+v", h)
		}
		if n := e.reported(t)[id+" v1 eu"]; n != 2 {
			t.Errorf("%d uses were reported, want 2", n)
		}
	})
}

func TestVerifiesWithoutAFeedByAsking(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		_, apiKey := e.key(t)
		v := must(verifier.New(verifier.Config{Engine: e, Name: "x"}))
		for i := range 3 {
			if r, err := v.Verify(t.Context(), apiKey, verifier.Check{}); err != nil || r.Verdict != verifier.Accepted {
				t.Fatalf("%s, %v", r.Verdict, err)
			}
			e.wantLookups(t, i+1)
		}
		if v.Health().Ready {
			t.Error("ready without a feed")
		}
		if err := v.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if r, err := v.Verify(t.Context(), apiKey, verifier.Check{}); r.Verdict != verifier.Unavailable || err == nil {
			t.Errorf("a closed verifier says %s", r.Verdict)
		}
	})
}
