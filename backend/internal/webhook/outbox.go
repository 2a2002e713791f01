// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker"
)

// Outbox passes on the events of one mount: to hooks, which get each event at least once, and to
// Vault's event bus, which promises nothing. It is safe for concurrent use.
//
// An event of a key is committed together with the change that caused it, in the entry of the
// key. Soon after, or at the next tick, package lifecycle has Copy store it in the queue of each
// hook that wants it, and then removes it from the key. So a crash at any point loses none, and
// may deliver one twice, with the same id. Events of incidents go through Send.
type Outbox struct {
	Hooks *Deliverer
	// hasHooks reports whether the mount may have hooks. It touches no storage.
	hasHooks func() bool
	// sendEvent offers an event to Vault's bus.
	sendEvent func(ctx context.Context, kind logical.EventType, event *logical.EventData) error
	// changes are those of which Vault's bus has not been told.
	changes *worker.Queue[change]
}

// NewOutbox returns the outbox of a mount. The task of bus has to be Outbox.Announce.
func NewOutbox(
	hooks *Deliverer, hasHooks func() bool, bus *worker.Worker, sendEvent func(context.Context, logical.EventType, *logical.EventData) error,
) *Outbox {
	return &Outbox{hooks, hasHooks, sendEvent, worker.NewQueue[change](bus, maxChanges)}
}

// Copy has Deliverer.Enqueue store events of a key in the queues of the webhooks that want them.
// After an error the caller repeats it, which does no harm.
func (o *Outbox) Copy(ctx context.Context, k *keyring.Key, events []keyring.Event) error {
	list := make([]Event, 0, len(events))
	for _, e := range events {
		list = append(list, webhookEvent(k, e))
	}
	if k.UnqueuedDropped > 0 && len(list) > 0 {
		list[0].Data["events_missed"] = k.UnqueuedDropped
	}
	return o.Hooks.Enqueue(ctx, list...)
}

// Claimable reports whether a webhook would let the client of k claim a new version. why is
// empty, or says why that is not possible, or why it may take long.
func (o *Outbox) Claimable(ctx context.Context, k *keyring.Key) (can bool, why string, err error) {
	return o.Hooks.Claimable(ctx, webhookEvent(k, keyring.Event{Type: keyring.EventVersionActivated}))
}

// webhookEvent returns an event of a key in the form in which webhooks get it.
func webhookEvent(k *keyring.Key, e keyring.Event) Event {
	data := map[string]any{}
	if e.Version > 0 {
		data["version"] = e.Version
	}
	for field, text := range map[string]string{"actor": e.Actor, "reason": e.Reason, "detail": e.Detail} {
		if text != "" {
			data[field] = text
		}
	}
	event := Event{
		Stream: k.ID, Seq: e.Seq, Type: string(e.Type), Time: e.Time,
		KeyID: k.ID, KeyName: k.Name, Role: k.Role, Metadata: k.CustomMetadata, Data: data,
	}
	v, ok := k.Version(e.Version)
	if !ok {
		return event
	}
	for field, t := range map[string]time.Time{"overlap_ends": v.OverlapEnds, "accepted_until": v.AcceptedUntil} {
		if !t.IsZero() {
			data[field] = clock.Stamp(t)
		}
	}
	// A leased key is in the answer to the client that asked for it, and nobody else is to have it.
	if e.Type == keyring.EventVersionActivated && !k.Leased() && len(v.Sealed)+len(v.SealedForClaim) > 0 {
		event.Claim = &claim.Offer{Version: v.Number, Overlap: overlapLeft(k, v.Number), Sealed: v.SealedForClaim}
	}
	return event
}

// overlapLeft returns for how long the version that number superseded is accepted, from then
// on. After a rollback number may have superseded several: then it is that of the last one.
func overlapLeft(k *keyring.Key, number int) time.Duration {
	var last keyring.Version
	for _, v := range k.Versions {
		if v.SupersededBy == number && v.State == keyring.StateRetiring && !v.SupersededTime.Before(last.SupersededTime) {
			last = v
		}
	}
	return last.AcceptedUntil.Sub(last.SupersededTime)
}

// Send passes on an event that is in the history of no key. It stores e in the queues of the
// webhooks that want it, and sends an event with these fields to Vault's event bus. Webhooks
// for certain keys, roles or metadata do not want it. After an error the caller may repeat it.
func (o *Outbox) Send(ctx context.Context, e Event, fields map[string]string) error {
	if o.hasHooks() {
		if err := o.Hooks.Enqueue(ctx, e); err != nil {
			return err
		}
	}
	o.offer(ctx, e.Type, fields)
	return nil
}
