// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"context"
	"errors"
	mathrand "math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// TestFewWaitForAnEngineThatHangs checks that an engine that hangs cannot fill the memory
// with requests that wait for it, and that cached keys are still accepted.
func TestFewWaitForAnEngineThatHangs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		e.set(func() { e.hang = true })
		wrong := newToken(t, id)
		var asking sync.WaitGroup
		for range 8_000 {
			asking.Go(func() {
				if r := v.verify(wrong); r.Verdict != verifier.Unavailable || r.RetryAfter == 0 {
					t.Errorf("%s, want unavailable", r.Verdict)
				}
			})
		}
		synctest.Wait()
		if n := v.Stats().Limited; n != 3_000 {
			t.Errorf("%d of 8000 are told to come again, want 3000", n)
		}
		v.accepts(apiKey)
		asking.Wait()
	})
}

func TestQuestionsOfOneMomentAreOne(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		_, keys := e.manyKeys(t, 300)
		v := polled(t, e)
		e.set(func() { e.delay = 50 * time.Millisecond })
		var all sync.WaitGroup
		for i := range 3000 {
			all.Go(func() { v.accepts(keys[i%len(keys)]) })
		}
		all.Wait()
		if n := e.asked(); n > 8 {
			t.Errorf("%d lookups for 300 keys at once", n)
		}
	})
}

func TestAFloodOfUnknownKeysStarvesNoKnownOne(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		e.set(func() { e.delay = 20 * time.Millisecond })
		flood := make([]string, 6000)
		for i := range flood {
			flood[i] = newToken(t, benchID(i))
		}
		var all sync.WaitGroup
		var mu sync.Mutex
		verdicts := map[verifier.Verdict]int{}
		for _, stranger := range flood {
			all.Go(func() {
				r := v.verify(stranger)
				mu.Lock()
				defer mu.Unlock()
				verdicts[r.Verdict]++
				if r.Verdict == verifier.Refused && r.Code != record.CodeNotFound {
					t.Errorf("refused for %s", r.Code)
				}
			})
		}
		e.revoke(id)
		before := time.Now()
		v.refuses(record.CodeRevoked, apiKey, verifier.Check{Scopes: []string{"admin"}})
		if took := time.Since(before); took > 50*time.Millisecond {
			t.Errorf("a known key waited %s behind strangers", took)
		}
		all.Wait()
		if verdicts[verifier.Refused] == 0 || verdicts[verifier.Unavailable] < 4000 || verdicts[verifier.Accepted] > 0 {
			t.Errorf("verdicts %v", verdicts)
		}
		if n := e.asked(); n > 50 {
			t.Errorf("a flood of %d keys made %d lookups", len(flood), n)
		}
		if v.Stats().Limited == 0 {
			t.Error("nothing was limited")
		}
	})
}

// TestAMillionStrangersTakeNoMemory presents keys with valid checksums that nobody has
// made. The verifier must not remember them all, nor ask the engine about all of them.
func TestAMillionStrangersTakeNoMemory(t *testing.T) {
	strangers := 1_000_000
	if raceEnabled || testing.Short() {
		strangers = 50_000
	}
	synctest.Test(t, func(t *testing.T) { // not parallel: it measures the memory of the process
		e := newEngine()
		e.set(func() { e.forgetful = true })
		_, apiKey := e.key(t)
		v := polled(t, e)
		v.accepts(apiKey)
		before, began := int64(heap()), time.Now()
		random := mathrand.NewChaCha8([32]byte{})
		const perSecond = 5_000
		for i := range strangers {
			id := must(token.NewID(random))
			if r := v.verify(must(token.New(random, token.Format{}, id))); r.Verdict == verifier.Accepted {
				t.Fatal("a stranger is accepted")
			}
			if i%perSecond == perSecond-1 {
				v.accepts(apiKey)
				time.Sleep(time.Second)
			}
		}
		if grown := int64(heap()) - before; grown > 16<<20 {
			t.Errorf("%d strangers left %d MiB behind", strangers, grown>>20)
		}
		const rate, burst = 500, 1000 // UnknownRate, and how many may come at once
		// Each is looked up by its id and, because it may be imported, by its digest.
		if asked, most := e.askedFor, 2*(burst+rate*int(time.Since(began)/time.Second+1)); asked == 0 || asked > most {
			t.Errorf("%d strangers were asked for, want at most %d", asked, most)
		}
		v.accepts(apiKey)
	})
}

func TestWaitingEndsWithTheRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, _, apiKey := withKey(t)
		e.set(func() { e.hang = true })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		before := time.Now()
		r, err := v.Verify(ctx, apiKey, verifier.Check{})
		if r.Verdict != verifier.Unavailable || !errors.Is(err, verifier.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s, %v", r.Verdict, err)
		}
		if took := time.Since(before); took != 100*time.Millisecond {
			t.Errorf("it took %s", took)
		}
		// Without a deadline of the request, the verifier sets one.
		v.unavailable(apiKey)
		if took := time.Since(before); took != 2100*time.Millisecond {
			t.Errorf("it took %s: want the 2 seconds of one lookup", took)
		}
		e.set(func() { e.hang = false })
	})
}

func TestALookupDoesNotWaitForTheOneBefore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		_, first := e.key(t)
		_, second := e.key(t)
		v := polled(t, e)
		const roundTrip = 300 * time.Millisecond
		e.set(func() { e.delay = roundTrip })
		var both sync.WaitGroup
		defer both.Wait()
		both.Go(func() { v.accepts(first) })
		time.Sleep(100 * time.Millisecond)
		before := time.Now()
		v.accepts(second)
		if took := time.Since(before); took != roundTrip {
			t.Errorf("it took %s, want one round trip", took)
		}
	})
}
