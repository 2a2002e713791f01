// SPDX-License-Identifier: MPL-2.0

package verifier_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// marked returns an engine whose ids have marks.
func marked() *engine {
	e := newEngine()
	e.marks, e.tellsImports = token.Marks("0123456789abcdef"), true
	return e
}

// madeUp returns a key whose id has the right form, but not the mark.
func madeUp(t *testing.T, e *engine, i int) string {
	t.Helper()
	id := benchID(i)
	for last := 'a'; e.marks.On(id); last++ {
		id = id[:token.IDLength-1] + string(last)
	}
	return newToken(t, id)
}

func TestMadeUpKeysAreRefusedWithoutAQuestion(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := marked()
		v := polled(t, e)
		before := e.asked()
		for i := range 5000 {
			v.refuses(record.CodeNotFound, madeUp(t, e, i))
		}
		e.wantLookups(t, before)
		_, apiKey := e.key(t)
		v.accepts(apiKey) // made a moment ago
	})
}

// TestMarksHoldForThreeSeconds checks how long the verifier trusts the marks. The first
// import of a foreign key waits for that long.
func TestMarksHoldForThreeSeconds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := marked()
		v := polled(t, e)
		foreign := madeUp(t, e, 1)
		e.set(func() { e.hang = true }) // so the verifier does not hear that the marks have ended
		v.refuses(record.CodeNotFound, foreign)
		time.Sleep(3 * time.Second)
		if r := v.verify(foreign); r.Verdict != verifier.Unavailable {
			t.Errorf("3 seconds after the last answer a made-up key is %s", r.Verdict)
		}
		e.set(func() { e.hang = false })
		e.imported(t, foreign)
		v.accepts(foreign)
	})
}

func TestAMistypedKeyIsRefusedWithoutVaultUnlessThereAreImports(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := marked()
		v := start(t, e)
		_, apiKey := e.key(t)
		mistyped := apiKey + "x"
		synctest.Wait()
		e.set(func() { e.hang = true })
		for _, silent := range []time.Duration{0, 9 * time.Minute} {
			time.Sleep(silent)
			began := time.Now()
			v.refuses(record.CodeMalformed, mistyped)
			v.refuses(record.CodeMalformed, `"`+mistyped+`"`)
			if waited := time.Since(began); waited > 0 {
				t.Errorf("after %s of silence, it waited for %s", silent, waited)
			}
		}
		v.unavailable("sk_live_of-another-system")
		time.Sleep(time.Minute)
		v.unavailable(mistyped)

		e.set(func() { e.hang = false })
		e.imported(t, mistyped)
		time.Sleep(3 * time.Second) // as the first import does
		v.accepts(mistyped)
		e.set(func() { e.hang = true })
		v.unavailable(apiKey + "y")
	})
}

func TestNothingIsRefusedByMarksOnceThereAreImports(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		e := marked()
		v := polled(t, e)
		foreign := madeUp(t, e, 1)
		v.refuses(record.CodeNotFound, foreign)
		e.imported(t, madeUp(t, e, 2))
		time.Sleep(1100 * time.Millisecond)
		e.imported(t, foreign)
		v.accepts(foreign)
	})
}

// TestMarksThatAKeyDoesNotHaveRefuseNobody checks that the verifier stops using marks once
// it sees a key without them, because then they are wrong.
func TestMarksThatAKeyDoesNotHaveRefuseNobody(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for name, see := range map[string]func(e *engine, v *edge, id string){
			"the feed names a key": func(e *engine, _ *edge, id string) {
				e.change(id, func(*record.Record) {})
				time.Sleep(1100 * time.Millisecond)
			},
			"a key is looked up": func(_ *engine, v *edge, id string) { v.refuses(record.CodeNotFound, newToken(t, id)) },
		} {
			e := newEngine()
			id, apiKey := e.key(t)
			_, second := e.key(t)
			_, third := e.key(t)
			v := polled(t, e)
			v.accepts(apiKey)
			e.set(func() { e.marks = token.Marks("rubbish") })
			time.Sleep(1100 * time.Millisecond)
			v.refuses(record.CodeNotFound, second) // nothing has shown yet that the marks are wrong
			see(e, v, id)
			for _, other := range []string{second, third} {
				if r := v.verify(other); r.Verdict != verifier.Accepted {
					t.Errorf("%s: another is %s", name, r.Verdict)
				}
				time.Sleep(2 * time.Second)
			}
			v.stop()
		}
	})
}
