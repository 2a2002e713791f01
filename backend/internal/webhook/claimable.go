// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// EventClaimed is the type of the events that carry claim codes.
const EventClaimed = "version.activated"

// failingLong is how long a hook may fail before the rotation of keys that only it can hand
// over has to wait.
const failingLong = 5 * time.Minute

// Claimable reports whether an enabled hook delivers claims and wants this event, so that
// the key in its offer can be claimed. why is empty if such a hook works. Otherwise it says
// why there is none, or what is wrong with those there are: each has been failing for some time
// with events left to send, or its outbox is full. A key that can only be handed over by a claim
// should then not rotate yet.
func (d *Deliverer) Claimable(ctx context.Context, e Event) (can bool, why string, err error) {
	if err := d.load(ctx); err != nil {
		return false, "", err
	}
	why = "no enabled webhook with deliver=claim wants " + EventClaimed + " of this key"
	fits := false
	for _, q := range d.all() {
		// One that could not be read is tried again now: a client may depend on the answer.
		if err := d.rereadNow(ctx, q.name); err != nil {
			return false, "", err
		}
		wants, trouble := q.claimable(&e)
		if trouble != "" && !fits {
			why = trouble
		}
		can = can || wants
		fits = fits || wants && trouble == ""
	}
	if fits {
		why = ""
	}
	return can, why, nil
}

// claimable reports whether this hook can deliver the claim of an event. trouble says why
// not, or why that may take long.
func (q *queue) claimable(e *Event) (can bool, trouble string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.unread != nil:
		return false, fmt.Sprintf("webhook %q cannot be read", q.name)
	case !q.exists() || q.hook.Deliver != DeliverClaim || !q.hook.Wants(*e):
		return false, ""
	case !q.hook.Enabled:
		return false, fmt.Sprintf("webhook %q is disabled", q.name)
	case q.pending >= q.keptEnabled:
		return true, fmt.Sprintf("too many events wait for webhook %q", q.name)
	case q.pending > 0 && !q.hook.FailingSince.IsZero() && q.clock.Now().Sub(q.hook.FailingSince) >= failingLong:
		return true, fmt.Sprintf("webhook %q has been failing since %s", q.name, clock.Stamp(q.hook.FailingSince))
	}
	return true, ""
}

// Claiming reports whether an enabled hook delivers claims for keys of a role. some reports
// whether all such hooks are limited to some keys of the role.
func (d *Deliverer) Claiming(ctx context.Context, role string) (found, some bool, err error) {
	if err := d.load(ctx); err != nil {
		return false, false, err
	}
	some = true
	for _, q := range d.all() {
		q.mu.Lock()
		h := q.hook
		if q.exists() && h.ClaimsFor(role) {
			found = true
			some = some && (len(h.Keys) > 0 || len(h.Metadata) > 0)
		}
		q.mu.Unlock()
	}
	return found, found && some, nil
}

// ClaimsFor reports whether the hook is enabled and delivers claims for keys of a role, for
// all or for some.
func (h *Hook) ClaimsFor(role string) bool {
	return h.Enabled && h.Deliver == DeliverClaim && matches(h.Events, EventClaimed) && (len(h.Roles) == 0 || matches(h.Roles, role))
}

// Undelivered returns the name of a hook that delivers claims, has events of a key left to send, and
// fails or is disabled. It returns "" if there is none. It touches no storage.
func (d *Deliverer) Undelivered(keyID string) string {
	for _, q := range d.all() {
		q.mu.Lock()
		stuck := q.exists() && q.hook.Deliver == DeliverClaim && (!q.hook.Enabled || !q.hook.FailingSince.IsZero()) && q.byID[keyID] != nil
		q.mu.Unlock()
		if stuck {
			return q.name
		}
	}
	return ""
}
