// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestAResumedIncidentTouchesNothingMadeSince checks that a resumed incident does not end a
// key that was made after its work. After a change of the clock, the times of that key may
// suggest that it was there before.
func TestAResumedIncidentTouchesNothingMadeSince(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ before, after time.Duration }{
		"with a steady clock":                  {time.Hour, 0},
		"made after the clock was set back":    {-24 * time.Hour, 0},
		"made then, and the clock caught up":   {-24 * time.Hour, 48 * time.Hour},
		"made before the clock was set back":   {time.Hour, -30 * time.Minute},
		"set back to before the incident, too": {time.Hour, -24 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, leaked := acmeMount(t, object{"retrievable": false})
			if i := m.write("incidents/i", object{"role": "r", "mode": "replace"}); number(t, i["failed"]) != 1 {
				t.Fatalf("the incident is %v", i)
			}
			m.clock.Jump(tt.before)
			fresh := m.key("globex", nil)
			m.clock.Jump(tt.after)
			m.write("incidents/i", object{"action": "resume"})
			m.write("incidents/i", object{"action": "resume"})
			m.wantCodes("COMPROMISED VALID", leaked, fresh)
		})
	}
}

// TestAResumedIncidentEndsWhatFailed checks that a resumed incident tries keys again that
// could not be changed.
func TestAResumedIncidentEndsWhatFailed(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(nil)
	first, second := m.key("acme", nil), m.key("globex", nil)
	bad := "key/" + m.keyID("globex")
	var broken atomic.Bool
	broken.Store(true)
	faulty.Before(func(op storetest.Op) {
		if broken.Load() && op.Path == bad && op.Kind == storetest.Put {
			panic("a fault of this key")
		}
	})
	for _, ask := range []object{{"role": "r", "mode": "replace"}, {"action": "resume"}} {
		if i := m.write("incidents/i", ask); number(t, i["failed"]) != 1 {
			t.Fatalf("the incident is %v", i)
		}
	}
	m.wantCodes("COMPROMISED VALID", first, second)
	broken.Store(false)
	wantSome(t, "the resumed incident", m.write("incidents/i", object{"action": "resume"}), object{"failed": 0, "done": 2})
	m.wantCodes("COMPROMISED COMPROMISED", first, second)
}
