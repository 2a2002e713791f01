// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

func TestRevocationIsRefusedWithinThePoll(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		e.revoke(id)
		time.Sleep(poll)
		v.refuses(record.CodeRevoked, apiKey)
		asked := e.asked()
		e.remove(id)
		time.Sleep(poll)
		v.refuses(record.CodeNotFound, apiKey)
		if e.asked() == asked {
			t.Error("refused without asking")
		}
	})
}

func TestChangedKeysAreFetchedAgainAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		id, apiKey := e.key(t)
		other, _ := e.key(t) // not cached, so that nobody asks for it
		v := polled(t, e)
		v.accepts(apiKey)
		second := e.rotate(t, id, time.Hour)
		e.rotate(t, other, time.Hour)
		time.Sleep(poll)
		const asked = 2 // the first one, and one for the change
		e.wantLookups(t, asked)
		v.accepts(second)
		v.accepts(apiKey)
		e.wantLookups(t, asked) // the record was there already
	})
}

// TestAChangedKeyIsNotAcceptedFromTheRecordBefore checks that an old record is not used
// once the feed has named its key, even if the new one cannot be fetched: the change may be
// a revocation.
func TestAChangedKeyIsNotAcceptedFromTheRecordBefore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		e.set(func() { e.refuse = func(verifier.LookupRequest) bool { return true } })
		e.change(id, func(*record.Record) {})
		time.Sleep(poll)
		v.unavailable(apiKey)
		e.set(func() { e.refuse = nil })
		v.accepts(apiKey)
	})
}

func TestARecordReadBeforeARevocationIsNotCachedAfterIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withKey(t)
		// The record is read now, and arrives after the feed has named the revocation. The
		// request began before that, so either answer is right.
		e.set(func() { e.delay = 1500 * time.Millisecond })
		done := make(chan verifier.Result)
		go func() { done <- v.verify(apiKey) }()
		synctest.Wait()
		e.set(func() { e.delay = 0 })
		e.revoke(id)
		<-done
		v.refuses(record.CodeRevoked, apiKey)
	})
}

// TestARecordOlderThanItsLastChangeDecidesNothing checks that the verifier asks again if it
// gets a record from before a change that the feed has named. Such a record may neither
// accept nor refuse a key.
func TestARecordOlderThanItsLastChangeDecidesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		id, v1 := e.key(t)
		v := start(t, e)
		v.accepts(v1)
		var former *record.Record // changes replace records, and do not write to them
		var seq uint64
		e.set(func() { former, seq = e.keys[id], e.seq })
		v2 := e.rotate(t, id, time.Hour)
		time.Sleep(2 * poll) // the feed has named the change
		old := 2
		e.set(func() {
			e.spoilLook = func(a *verifier.LookupAnswer) {
				if old--; old >= 0 {
					a.Seq, a.Records = seq, []*record.Record{former}
				}
			}
		})
		e.change(id, func(*record.Record) {})
		time.Sleep(2 * poll)
		v.accepts(v2)
		if old >= 0 {
			t.Error("no old answer was given")
		}
		e.set(func() { old = 1_000_000 })
		e.change(id, func(*record.Record) {})
		time.Sleep(2 * poll)
		v.unavailable(v2)
		v.unavailable(v1)
	})
}

// TestAPageReadBeforeARevocationIsNotAcceptedAfterIt checks that a record of the first fill
// is not used if the feed has named its key while the page was on its way.
func TestAPageReadBeforeARevocationIsNotAcceptedAfterIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		id, apiKey := e.key(t)
		_, otherKey := e.key(t)
		e.pageDelay = func() time.Duration { return 1500 * time.Millisecond }
		v := polled(t, e, func(c *verifier.Config) { c.FirstFill = true }) // the page is read, and on its way
		e.revoke(id)
		time.Sleep(2 * poll)
		if n := v.Health().CachedKeys; n != 2 {
			t.Fatalf("%d keys are cached: the page has not arrived", n)
		}
		v.accepts(otherKey)
		e.wantLookups(t, 1) // the key that has not changed is taken from the page
		v.refuses(record.CodeRevoked, apiKey)
	})
}

// TestARecordFetchedBeforeARevocationIsNotAcceptedAfterIt checks the same for a record that
// is fetched because the feed has named its key.
func TestARecordFetchedBeforeARevocationIsNotAcceptedAfterIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		e.change(id, func(*record.Record) {})
		e.set(func() {
			e.spoilLook = func(*verifier.LookupAnswer) {
				e.set(func() { e.spoilLook = nil }) // the second time it is quick
				time.Sleep(1500 * time.Millisecond)
			}
		})
		time.Sleep(poll) // the feed has told of the change, and the record is read
		e.revoke(id)
		time.Sleep(1300 * time.Millisecond)
		v.refuses(record.CodeRevoked, apiKey)
	})
}

func TestAChangeOfARoleHasItsRecordsRevalidated(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, _, apiKey := withKey(t)
		v.accepts(apiKey, verifier.Check{Scopes: []string{"orders:write"}})
		e.changeRole(func(r *record.Record) { r.Scopes = []string{"orders:read"} })
		time.Sleep(poll)
		v.refuses(record.CodeInsufficientScope, apiKey, verifier.Check{Scopes: []string{"orders:write"}})
		v.accepts(apiKey, verifier.Check{Scopes: []string{"orders:read"}})
	})
}

func TestANewEpochHasAllRevalidated(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t)
		time.Sleep(time.Minute)
		asked := e.asked()
		e.revoke(id)
		e.restart() // its feed does not name the revocation
		time.Sleep(poll)
		e.wantLookups(t, asked+1)
		v.refuses(record.CodeRevoked, apiKey)
	})
}
