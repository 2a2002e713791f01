// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestTheWorkOfAnIncidentWaitsForNoTick checks that the work goes on by itself after storage has
// failed once in the request that opened the incident.
func TestTheWorkOfAnIncidentWaitsForNoTick(t *testing.T) {
	t.Parallel()
	m, storage := faultyMount(t)
	m.role(nil)
	leaked := m.key("acme", nil)
	storage.Inject(storetest.Fault{At: 1, Only: puts("key/")})
	m.answers(http.StatusInternalServerError, logical.UpdateOperation, "incidents/i", object{"keys": "acme", "mode": "replace"})
	eventually(t, "the leaked key refused", func() bool { return m.code(leaked) == "COMPROMISED" })
}

// TestAnInterruptedIncidentGoesOnFirst checks that after a restart, the first tick continues the
// work of an incident, also while another key that is due takes long, or if the clock has jumped.
func TestAnInterruptedIncidentGoesOnFirst(t *testing.T) {
	t.Parallel()
	for name, jump := range map[string]time.Duration{"another key takes long": 0, "the clock has leapt": 3 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			former, failing := leakyMount(t)
			former.role(object{"rotation_period": "24h"})
			leaked := former.key("acme", nil)
			former.clock.Advance(2 * time.Hour)
			former.key("due", nil)
			former.failsAt(failing, storetest.Fault{At: 1, Only: puts("key/")}, "incidents/i", object{"keys": "acme", "mode": "replace"})
			former.wantCodes("VALID", leaked)
			due := "key/" + former.keyID("due")

			storage := storetest.NewFaulty(former.memory)
			m := newMountOn(t, former.memory, storage, clock.NewManual(former.clock.Now().Add(30*time.Hour)))
			m.clock.Jump(jump)
			refused, ticked := make(chan struct{}), make(chan error, 1)
			storage.Before(func(op storetest.Op) {
				if op.Path == due {
					<-refused
				}
			})
			go func() { ticked <- m.engineNow().tick(t.Context()) }()
			eventually(t, "the leaked key refused", func() bool { return m.code(leaked) == "COMPROMISED" })
			close(refused)
			if err := <-ticked; err != nil {
				t.Error(err)
			}
		})
	}
}

// TestALeapOfTheClockMakesNoOverlapLonger checks that an interrupted incident gives its versions no end
// from a wall clock that is a month ahead. Incidents that end versions at once do not wait.
func TestALeapOfTheClockMakesNoOverlapLonger(t *testing.T) {
	t.Parallel()
	const jump = 30 * 24 * time.Hour
	former, failing := leakyMount(t)
	former.role(nil)
	leaked := map[string]string{}
	for mode, data := range map[string]object{"rotate": {"overlap_period": "1h"}, "replace": {}} {
		leaked[mode] = former.key(mode, nil)
		former.failsAt(failing, storetest.Fault{At: 1, Only: puts("key/")}, "incidents/"+mode, join2(data, object{"keys": mode, "mode": mode}))
	}

	m := newMountOn(t, former.memory, former.memory, clock.NewManual(former.clock.Now().Add(time.Minute)))
	m.clock.Jump(jump)
	stopOn(t, m.engineNow().tick(t.Context()))
	eventually(t, "the other leaked key refused", func() bool { return m.code(leaked["replace"]) == "COMPROMISED" })
	eventually(t, "the other incident done", func() bool { return m.read("incidents/replace")["state"] != "working" })
	wantValues(t, "while the clock is wrong", m.read("incidents/rotate"), object{"state": "working"})
	m.clock.Jump(-jump)
	for range 4 {
		m.clock.Advance(time.Minute)
		stopOn(t, m.engineNow().tick(t.Context()))
	}
	eventually(t, "the incident done", func() bool { return m.read("incidents/rotate")["state"] != "working" })
	m.wantCodes("VALID", leaked["rotate"])
	m.clock.Advance(time.Hour)
	m.wantCodes("COMPROMISED", leaked["rotate"])
}

// TestUnreadableWebhooksLeaveNoClientWithoutAKey checks that a leaked key gets a successor that has to
// be claimed, although the webhooks cannot be read when an incident needs them for the first time.
func TestUnreadableWebhooksLeaveNoClientWithoutAKey(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		tokens, stays bool // whether the incident names tokens, and whether the failure stays
		read          int  // the first read that fails: 1 lists the webhooks, 2 reads one
		status        int
	}{
		"the pending version takes the place":    {tokens: true, read: 1, status: http.StatusOK},
		"and if only one cannot be read":         {tokens: true, read: 2, status: http.StatusOK},
		"it does although the failure stays":     {tokens: true, stays: true, read: 1, status: http.StatusOK},
		"the pending version has leaked as well": {read: 1, status: http.StatusOK},
		"and one webhook cannot be read":         {read: 2, status: http.StatusOK},
		"then the work waits if it stays":        {stays: true, read: 1, status: http.StatusInternalServerError},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			former := newMount(t)
			former.claimHook(newInbox(t), nil)
			former.role(join2(unkept(), object{"activation_delay": "50m"}))
			leaked := former.key("acme", nil)
			former.rotate("acme", nil)
			former.tell()
			former.delivered()

			storage := storetest.NewFaulty(former.memory)
			m := newMountOn(t, former.memory, storage, clock.NewManual(former.clock.Now().Add(time.Minute)))
			storage.Inject(storetest.Fault{At: tt.read, Rest: tt.stays, Only: func(op storetest.Op) bool { return strings.HasPrefix(op.Path, "webhook") }})
			incident := object{"keys": "acme", "mode": "replace"}
			if tt.tokens {
				incident = object{"tokens": leaked, "mode": "replace"}
			}
			m.answers(tt.status, logical.UpdateOperation, "incidents/i", incident)
			if storage.Failed() == 0 {
				t.Error("no webhook was read")
			}
			storage.Heal()
			stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
			m.wantCodes("COMPROMISED", leaked)
			wantValues(t, "the incident", m.read("incidents/i"), object{"successors": 1, "failed": 0})
		})
	}
}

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
			m, leaked := mountWithAcme(t, object{"retrievable": false})
			wantValues(t, "the incident", m.write("incidents/i", object{"role": "r", "mode": "replace"}), object{"failed": 1})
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
		wantValues(t, "the incident", m.write("incidents/i", ask), object{"failed": 1})
	}
	m.wantCodes("COMPROMISED VALID", first, second)
	broken.Store(false)
	wantValues(t, "the resumed incident", m.write("incidents/i", object{"action": "resume"}), object{"failed": 0, "done": 2})
	m.wantCodes("COMPROMISED COMPROMISED", first, second)
}
