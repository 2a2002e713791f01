// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"slices"
	"time"
)

// refHook is a webhook.
type refHook struct {
	enabled         bool
	events, deliver string
	roles           []string // the roles whose keys it reports, none for all
}

// wants reports whether the webhook gets the event that a version of the role's keys has
// become active.
func (h *refHook) wants(role string) bool {
	return h != nil && h.events != "key.*" && (len(h.roles) == 0 || slices.Contains(h.roles, role))
}

// claims reports whether the webhook also hands over the keys of the role.
func (h *refHook) claims(role string) bool {
	return h.wants(role) && h.enabled && h.deliver == "claim"
}

// misses reports whether role t rotates automatically, and nobody hands over its keys any
// more once next replaces the webhook.
func (m *reference) misses(next *refHook) bool {
	return m.hook.claims("t") && !next.claims("t") && m.roles["t"].automatic()
}

// refClaim is the event that a version has become active, with the claim code in it.
type refClaim struct {
	id      string // of the key
	version int
	life    time.Duration
	// handed is set if the code hands over a key that is not stored otherwise. passed is
	// set if the version was superseded before the event was written. Whether there is a
	// code then depends on timing, and the model does not follow it.
	handed, passed bool
	// message is the id of the message, and code the claim code in it. Both are "" until
	// the message has arrived. code stays "" if the message has none.
	message, code string
	expires       time.Time
	// used is set once the code was redeemed, and reused once somebody has tried it again.
	used, reused bool
	// unsure is the number of the process in which a redemption failed, 0 for none. In that
	// process the code still counts as not redeemed. After it, nobody knows.
	unsure int
}

// tell reports to the webhook which versions of k have become active. This decides which of
// them can be claimed, and for how long. After it, a version that was stored only to be
// claimed is no longer in the key. Leased keys are not reported: only their holder gets
// them.
func (m *reference) tell(k *refKey) {
	for _, number := range k.unqueued {
		v, one := k.version(number), refClaim{id: k.id, version: number, life: wholeDay}
		one.passed = v == nil || v.state != "active"
		if !m.hook.wants(k.role) || k.leased || !one.passed && !v.readable && !v.handover {
			continue
		}
		one.handed = !one.passed && v.handover && m.hook.deliver == "claim"
		var begun time.Time
		for _, previous := range k.versions {
			if previous.by == number && previous.state == "retiring" && !previous.superseded.Before(begun) {
				begun, one.life = previous.superseded, min(wholeDay, previous.until.Sub(previous.superseded))
			}
		}
		m.claims = append(m.claims, one)
	}
	k.unqueued = nil
	for _, v := range k.versions {
		v.handover = v.handover && v.state == "pending"
	}
}

// claim returns the claim with this code, nil if there is none.
func (m *reference) claim(code string) *refClaim {
	for i := range m.claims {
		if code != "" && m.claims[i].code == code {
			return &m.claims[i]
		}
	}
	return nil
}

// redeem returns the status of a request to claim a code, and the version that it hands out
// or the reason for the refusal. StatusAccepted stands for the refusal of a code that was
// used before: unlike other refusals, it is recorded.
func (m *reference) redeem(t time.Time, process int, code string) (status int, why string, k *refKey, v *refVersion) {
	c := m.claim(code)
	if c == nil {
		return http.StatusBadRequest, "unknown", nil, nil
	}
	if k = m.byID(c.id); k != nil {
		v = k.version(c.version)
	}
	switch {
	case c.used:
		why = "used before"
	case k == nil:
		why = "of a deleted key"
	case !t.Before(c.expires):
		why = "past its life"
	case v == nil || !v.accepted(k.now(t)):
		why = "of a version that has ended"
	case !v.readable && !c.handed:
		why = "of a version that is not stored"
	}
	switch lost := c.unsure != 0 && c.unsure != process; { // its redemption failed in a former process
	case c.used, lost && why != "":
		status = http.StatusAccepted
	case lost:
		status = undecided
	case why != "":
		return http.StatusBadRequest, why, k, v
	default:
		status = http.StatusOK
	}
	c.used, c.reused = true, c.used
	return status, why, k, v
}
