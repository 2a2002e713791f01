// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"context"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
)

// The events of an incident.
const (
	EventOpened    = "incident.opened"
	EventCompleted = "incident.completed"
)

// sendUnqueued sends the events in i.Unqueued, and removes from there each that was sent. After a
// failure the next call sends the rest.
func (r *Register) sendUnqueued(ctx context.Context, i *Incident) error {
	for len(i.Unqueued) > 0 {
		seq, at := uint64(1), i.Opened
		if i.Unqueued[0] == EventCompleted {
			seq, at = 2, i.Completed
		}
		e := message(i, i.Unqueued[0], seq, at)
		if err := r.Outbox.Send(ctx, e, announcement(i, e)); err != nil {
			return err
		}
		i.Unqueued = i.Unqueued[1:]
	}
	return nil
}

// message returns an event of an incident for webhooks. Its id is the same each time that it is
// sent.
func message(i *Incident, kind string, seq uint64, at time.Time) webhook.Event {
	data := map[string]any{"incident": i.ID, "mode": string(i.Mode), "state": string(i.State())}
	for field, text := range map[string]string{"reason": i.Reason, "reference": i.Reference, "affected_role": i.Role, "source": i.Source} {
		if text != "" {
			data[field] = text
		}
	}
	return webhook.Event{Stream: "incident-" + strings.TrimPrefix(i.UID, i.ID+"."), Seq: seq, Type: kind, Time: at, Data: data}
}

// announcement returns the fields with which Vault's bus gets that event.
func announcement(i *Incident, e webhook.Event) map[string]string {
	path := "incidents/" + i.ID
	return map[string]string{
		logical.EventMetadataPath: path, logical.EventMetadataDataPath: path, logical.EventMetadataOperation: e.Type,
		logical.EventMetadataModified: "true", "event_id": e.ID(), "mode": string(i.Mode),
	}
}
