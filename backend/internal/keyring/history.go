// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

const (
	// HistoryLimit is how many events the history of a key has at most.
	HistoryLimit = 100
	// UnqueuedLimit is how many events a key keeps at most until they are copied to the outbox.
	// Beyond that the oldest are dropped, and no webhook gets them. An event that delivers the
	// only copy of a new key is always kept.
	UnqueuedLimit = 100
	// UnqueuedBytes is about how many bytes they take at most. Beyond that the same happens.
	UnqueuedBytes = 64 << 10
)

// Event is something that happened to a key, as its history shows it.
type Event struct {
	// Seq numbers the events of a key from 1, without gaps.
	Seq      uint64    `json:"seq,omitempty"`
	Time     time.Time `json:"time"`
	Type     EventType `json:"type"`
	Version  int       `json:"version,omitempty"`
	Actor    string    `json:"actor,omitempty"`
	EntityID string    `json:"entity_id,omitempty"`
	Accessor string    `json:"accessor,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	// Detail is a text about what the type leaves open. It holds no secret.
	Detail string `json:"detail,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// EventType names a kind of Event.
type EventType string

// The kinds of events that transitions make.
const (
	EventKeyCreated         EventType = "key.created"
	EventKeyUpdated         EventType = "key.updated"
	EventKeyDeleted         EventType = "key.deleted"
	EventKeyExpiring        EventType = "key.expiring"
	EventKeyExpired         EventType = "key.expired"
	EventKeyRolledBack      EventType = "key.rolled_back"
	EventVersionCreated     EventType = "version.created"
	EventVersionActivated   EventType = "version.activated"
	EventVersionRetiring    EventType = "version.retiring"
	EventVersionDrained     EventType = "version.drained"
	EventVersionRetired     EventType = "version.retired"
	EventVersionRevoked     EventType = "version.revoked"
	EventVersionCompromised EventType = "version.compromised"
	EventOverlapExtended    EventType = "overlap.extended"
	EventRotationBlocked    EventType = "rotation.blocked"
	EventRotationUpcoming   EventType = "rotation.upcoming"
	EventVersionFirstUsed   EventType = "version.first_used"
	EventVersionStaleUse    EventType = "version.stale_use"
	EventRolloverReminder   EventType = "rollover.reminder"
	EventRolloverStalled    EventType = "rollover.stalled"
	EventRolloverAtRisk     EventType = "rollover.at_risk"
	EventRolloverFailed     EventType = "rollover.failed"
	EventRolloverCompleted  EventType = "rollover.completed"
	EventAnomalyDetected    EventType = "anomaly.detected"
	EventClaimCreated       EventType = "claim.created"
	EventClaimRedeemed      EventType = "claim.redeemed"
	EventClaimReused        EventType = "claim.reused"
	EventKeyExchanged       EventType = "key.exchanged"
)

// AddEvent adds an event to the history of k, and to its unqueued events, which webhooks get soon
// after the commit. Beyond their limits both drop their oldest events. AddEvent changes k in
// place.
func (k *Key) AddEvent(c Cause, t EventType, version int, detail string) {
	if over := len(k.History) + 1 - HistoryLimit; over > 0 {
		k.History = slices.Delete(k.History, 0, over)
	}
	k.EventSeq++
	e := Event{
		Seq: k.EventSeq, Time: c.Now, Type: t, Version: version,
		Actor: c.Actor, EntityID: c.EntityID, Accessor: c.Accessor, Reason: c.Reason, Detail: detail,
	}
	k.History = append(k.History, e)
	k.Unqueued = append(k.Unqueued, e)
	k.boundUnqueued()
}

// EventsSince returns the events in the history of k that prev did not have. prev is the key as it
// was before, nil for a new one.
func (k *Key) EventsSince(prev *Key) []Event {
	i := len(k.History)
	for i > 0 && (prev == nil || k.History[i-1].Seq > prev.EventSeq) {
		i--
	}
	return k.History[i:]
}

// boundUnqueued drops the oldest unqueued events beyond UnqueuedLimit and UnqueuedBytes. They must never make
// an entry so large that the next transition cannot be stored.
func (k *Key) boundUnqueued() {
	size := 0
	for i := range k.Unqueued {
		size += k.Unqueued[i].size()
	}
	for i := 0; i < len(k.Unqueued)-1 && (len(k.Unqueued) > UnqueuedLimit || size > UnqueuedBytes); {
		if k.hasOnlyCopy(&k.Unqueued[i]) {
			i++
			continue
		}
		size -= k.Unqueued[i].size()
		k.Unqueued = slices.Delete(k.Unqueued, i, i+1)
		k.UnqueuedDropped++
	}
}

// HasBacklog reports whether k has at least a quarter of the unqueued events that it may have: they
// are made faster than they are copied to the outbox.
func (k *Key) HasBacklog() bool {
	size := 0
	for i := range k.Unqueued {
		size += k.Unqueued[i].size()
	}
	return len(k.Unqueued) >= UnqueuedLimit/4 || size >= UnqueuedBytes/4
}

// hasOnlyCopy reports whether e delivers the only copy of a new key. Such an event is never
// dropped.
func (k *Key) hasOnlyCopy(e *Event) bool {
	i := k.index(e.Version)
	return e.Type == EventVersionActivated && i >= 0 && len(k.Versions[i].SealedForClaim) > 0
}
