// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// rates sets how many refusals a second the verifier looks up, for unknown and for known
// keys.
func rates(unknown, known float64) func(*verifier.Config) {
	return func(c *verifier.Config) { c.UnknownRate, c.KnownRate = unknown, known }
}

func TestGuessesAtAKnownIDAreLimitedAndHoldNoHolderUp(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e, v, id, apiKey := withCachedKey(t, rates(1000, 10))
		for range 20 {
			v.refuses(record.CodeNotFound, newToken(t, id))
		}
		asked := e.asked()
		for range 100 {
			v.unavailable(newToken(t, id))
		}
		e.wantLookups(t, asked) // none beyond the limit
		// The limit does not apply to the real key: its record is still fetched.
		v.refuses(record.CodeInsufficientScope, apiKey, verifier.Check{Scopes: []string{"admin"}})
		e.change(id, func(r *record.Record) { r.Scopes = []string{"admin"} })
		v.accepts(apiKey, verifier.Check{Scopes: []string{"admin"}})
		time.Sleep(time.Second)
		for range 10 {
			v.refuses(record.CodeNotFound, newToken(t, id))
		}
		v.unavailable(newToken(t, id))
	})
}

// TestWhoHoldsAVersionMadeAMomentAgoIsNoGuesser checks that the limit for wrong secrets
// does not apply to a new version, although the cached record does not have it yet.
func TestWhoHoldsAVersionMadeAMomentAgoIsNoGuesser(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e, rates(1000, 10))
		admin := verifier.Check{Scopes: []string{"admin"}}
		var id, apiKey string
		for range 15 {
			id, apiKey = e.key(t)
			v.accepts(apiKey)
			v.refuses(record.CodeInsufficientScope, e.rotate(t, id, time.Hour), admin)
		}
		for range 20 {
			v.refuses(record.CodeNotFound, newToken(t, id))
		}
		v.unavailable(newToken(t, id))
		for range 5 {
			v.refuses(record.CodeInsufficientScope, apiKey, admin)
		}
		if r := v.verify(apiKey, admin); r.Verdict != verifier.Unavailable {
			t.Errorf("%s beyond the limit", r.Verdict)
		}
	})
}

func TestRefusalsOfHoldersAreLimited(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		_, apiKey := e.key(t)
		revoked, ended := e.key(t)
		e.revoke(revoked)
		v := polled(t, e, rates(10, 10))
		v.accepts(apiKey)
		admin := verifier.Check{Scopes: []string{"admin"}}
		for range 20 {
			v.refuses(record.CodeInsufficientScope, apiKey, admin)
			v.refuses(record.CodeRevoked, ended) // this key is not cached
		}
		v.unavailable(ended)
		if r := v.verify(apiKey, admin); r.Verdict != verifier.Unavailable {
			t.Errorf("%s beyond the limit", r.Verdict)
		}
		v.accepts(apiKey)
	})
}

func TestWhatIsAcceptedIsNotLimited(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e, rates(1, 1))
		var keys []string
		for range 50 {
			_, apiKey := e.key(t)
			keys = append(keys, apiKey)
			v.accepts(apiKey)
		}
		time.Sleep(time.Minute) // after this, the keys no longer count as in use
		e.restart()
		time.Sleep(poll)
		v.acceptsAll(keys) // each needs a lookup
	})
}

func TestAStrangerPaysOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e, rates(10, 10))
		told := map[string]bool{}
		e.set(func() {
			e.spoilLook = func(a *verifier.LookupAnswer) {
				if asked := a.Missing[0]; !told[asked] {
					told[asked], a.Missing = true, nil // the verifier has to ask again
				}
			}
		})
		for i := range 20 {
			v.refuses(record.CodeNotFound, newToken(t, benchID(i)))
		}
		v.unavailable(newToken(t, benchID(20)))
	})
}

// TestAMountWithoutImportsIsAskedOnce checks that each unknown key and each wrong secret
// takes one lookup, by its id. Only from the first import on are they also looked up by
// digest.
func TestAMountWithoutImportsIsAskedOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		e.set(func() { e.tellsImports = true })
		id, apiKey := e.key(t)
		v := polled(t, e)
		v.accepts(apiKey)
		asked := e.asked()
		v.refuses(record.CodeNotFound, newToken(t, benchID(1)))
		v.refuses(record.CodeNotFound, newToken(t, benchID(1)))
		v.refuses(record.CodeNotFound, newToken(t, id))
		e.wantLookups(t, asked+3) // one for each
		foreign := newToken(t, benchID(2))
		e.imported(t, foreign)
		v.accepts(foreign)
	})
}

// TestAKeyThatTheFeedHasNamedIsNoStranger checks that a flood of unknown keys does not
// delay a new key, because the feed has named it.
func TestAKeyThatTheFeedHasNamedIsNoStranger(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := newEngine()
		v := polled(t, e, rates(10, 10))
		_, apiKey := e.key(t)
		time.Sleep(poll)
		for i := range 20 {
			v.refuses(record.CodeNotFound, newToken(t, benchID(i)))
		}
		v.unavailable(newToken(t, benchID(20)))
		v.accepts(apiKey)
	})
}
