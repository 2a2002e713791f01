// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"errors"
	"strconv"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
)

// maxChanges bounds the changes that wait to be announced. Those that do not fit are left out.
const maxChanges = 4096

// change is a key as it was stored, with the events that are new in it.
type change struct {
	key    *keyring.Key
	events []keyring.Event
}

// Committed has the new events of a key announced, once they are stored. See lifecycle.Observer.
func (o *Outbox) Committed(prev, next *keyring.Key, err error) {
	if events := next.EventsSince(prev); err == nil && len(events) > 0 {
		o.changes.Add(change{next, events})
	}
}

// Announce sends the events of committed changes to Vault's event bus.
func (o *Outbox) Announce(ctx context.Context) error {
	for ctx.Err() == nil {
		select {
		case c := <-o.changes.Items():
			for _, e := range c.events {
				o.offer(ctx, string(e.Type), announcement(c.key, e))
			}
		default:
			return nil
		}
	}
	return ctx.Err()
}

// offer sends an event to Vault's event bus. Vault Community does not take events, and OpenBao
// has no bus: neither is a failure. Other errors are only logged.
func (o *Outbox) offer(ctx context.Context, kind string, fields map[string]string) {
	event, err := logical.NewEvent()
	if err == nil {
		event.Metadata = &structpb.Struct{Fields: map[string]*structpb.Value{}}
		for name, value := range fields {
			event.Metadata.Fields[name] = structpb.NewStringValue(value)
		}
		err = o.sendEvent(ctx, logical.EventType("apikeys/"+kind), event)
	}
	if err == nil || errors.Is(err, framework.ErrNoEvents) || grpcstatus.Code(err) == codes.Unimplemented {
		return
	}
	o.Hooks.logger.Debug("Vault's event bus did not accept an event", "type", kind, "error", err)
}

// modifying has the events after which whoever reads the key gets another answer. All other
// events are for information alone.
var modifying = map[keyring.EventType]bool{
	keyring.EventKeyCreated: true, keyring.EventKeyUpdated: true, keyring.EventKeyDeleted: true, keyring.EventKeyRolledBack: true,
	keyring.EventVersionCreated: true, keyring.EventVersionActivated: true, keyring.EventVersionRetiring: true,
	keyring.EventVersionRetired: true, keyring.EventVersionRevoked: true, keyring.EventVersionCompromised: true,
	keyring.EventOverlapExtended: true,
}

// announcement returns the fields of an event of a key on Vault's bus. Subscribers need a
// capability for path. If modified is true, they can read what has changed at data_path: for a
// new current version that is where its client reads it. There is no data_path for what is
// deleted, because it cannot be read, nor for leased keys, because a read of creds/ would make
// another key.
func announcement(k *keyring.Key, e keyring.Event) map[string]string {
	fields := map[string]string{
		logical.EventMetadataPath: "keys/" + k.Name, logical.EventMetadataOperation: string(e.Type),
		logical.EventMetadataModified: strconv.FormatBool(modifying[e.Type]),
		"key_id":                      k.ID, "role": k.Role, "event_id": EventID(k.ID, e.Seq, e.Time),
	}
	for name, text := range map[string]string{"reason": e.Reason, "detail": e.Detail} {
		if text != "" {
			fields[name] = text
		}
	}
	switch {
	case k.Leased():
		fields[logical.EventMetadataPath] = "creds/" + k.Role
	case e.Type == keyring.EventKeyDeleted:
	case e.Type == keyring.EventVersionActivated:
		fields[logical.EventMetadataDataPath] = "static-creds/" + k.Name
	default:
		fields[logical.EventMetadataDataPath] = "keys/" + k.Name
	}
	return fields
}
