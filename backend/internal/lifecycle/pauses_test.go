// SPDX-License-Identifier: MPL-2.0

package lifecycle_test

import (
	"errors"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
)

// TestEventsWaitAsLongAsTheyAreOldAndAtMostAnHour ticks each minute of an outage of the outbox. That is how
// late the events are if the outage ends.
func TestEventsWaitAsLongAsTheyAreOldAndAtMostAnHour(t *testing.T) {
	t.Parallel()
	w, o := newWorld(t), &outbox{fails: errors.New("outbox is down")}
	w.tellTo(o)
	w.create(lifecycle.Spec{Name: "client"})
	for age, next := time.Minute, time.Minute; age < 6*time.Hour; age += time.Minute {
		before := o.tried
		w.clock.Advance(time.Minute)
		if w.mustTick(); (o.tried > before) != (age == next) {
			t.Fatalf("at the age of %s they are tried %d times, and the next attempt is due at %s", age, o.tried-before, next)
		}
		if age == next {
			next += min(age, time.Hour)
		}
	}
}
