// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// TestAKeyRotatesInTimeAfterAWrongClock checks that a key which was stored while the clock was
// over a year ahead rotates when it is due, and not a year later. It is found when a client next
// reads it, even if an inventory had loaded it before.
func TestAKeyRotatesInTimeAfterAWrongClock(t *testing.T) {
	t.Parallel()
	const ahead = 400 * 24 * time.Hour
	for name, after := range map[string]func(m *mount) *mount{
		"no restart":                  func(m *mount) *mount { return m },
		"a restart":                   func(m *mount) *mount { return m.reopen() },
		"a restart, and an inventory": func(m *mount) *mount { m = m.reopen(); m.inventoryOf(nil); return m },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.write("webhooks/ops", object{"url": "https://ops.example/"})
			m.role(object{"rotation_period": "24h", "overlap_period": "1h"})
			m.key("acme", nil)
			m.clock.Jump(ahead)
			m.tell() // stores the key once more, because its events are on their way
			m.clock.Jump(-ahead)
			m = after(m)
			m.engineNow().workers.reindex.Stop(clock.System().After)
			for range 3 { // the first ones find that the clock has jumped
				m.clock.Advance(time.Minute)
				_, _ = m.engineNow().ticker.Tick(t.Context())
			}
			m.read("static-creds/acme")
			stopOn(t, m.engineNow().keeper.ReindexQueued(t.Context()))
			m.clock.Advance(24 * time.Hour)
			m.tick()
			wantEqual(t, "a day later the key has version", m.current("acme"), 2)
		})
	}
}
