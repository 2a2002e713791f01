// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

// Event is something that happened, ready to be delivered. It holds no secret
// in plaintext.
type Event struct {
	// Stream and Seq identify the event: one that is given again has the same ones. The events of a
	// stream are delivered in order of Seq. The stream is the id of the key. Events of no key, such as
	// those of an incident, have their own.
	Stream string
	Seq    uint64

	Type string
	Time time.Time

	KeyID, KeyName, Role string
	// Metadata is the custom metadata of the key.
	Metadata map[string]string
	// Data has the fields that this type of event adds to the data of the message.
	Data map[string]any
	// Claim, if it is set, is a version of the key. Hooks that deliver claims add a
	// code for it to the message.
	Claim *claim.Offer
}

// ID returns the id of the event, as EventID makes it.
func (e *Event) ID() string { return EventID(e.Stream, e.Seq, e.Time) }

func (e *Event) isOfIncident() bool { return strings.HasPrefix(e.Type, "incident.") }

// Types are the events that a hook can ask for.
var Types = []string{
	"key.created", "key.updated", "key.expiring", "key.expired", "key.deleted", "key.rolled_back", "key.exchanged",
	"version.created", "version.activated", "version.first_used", "version.retiring", "version.drained",
	"version.retired", "version.revoked", "version.compromised", "version.stale_use",
	"overlap.extended", "rotation.upcoming", "rotation.blocked",
	"rollover.reminder", "rollover.stalled", "rollover.at_risk", "rollover.failed", "rollover.completed",
	"anomaly.detected", "claim.created", "claim.redeemed", "claim.reused", "incident.opened", "incident.completed",
}

// typeTest is the type of the message that Test sends.
const typeTest = "webhook.test"

// streamForm is the form of the stream of an event.
var streamForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// EventID returns the id of event number seq of a stream, which has happened at a time. After a snapshot was restored,
// seq is used again. So the number in the id is its sum with the time, in microseconds: the numbers of a stream
// ascend, and fit into those of JavaScript.
func EventID(stream string, seq uint64, at time.Time) string {
	return stream + "." + strconv.FormatUint(uint64(max(0, at.UnixMilli()))*1000+seq, 10)
}

// MessageID returns the webhook-id for an event. The specification allows no full stop
// in it, because full stops separate the parts of the signed text.
func MessageID(eventID string) string { return strings.ReplaceAll(eventID, ".", "_") }

// position returns the name of an event in an outbox. With 20 digits, names sort as
// their numbers do.
func position(stream string, seq uint64) string { return fmt.Sprintf("%s.%020d", stream, seq) }

// parsePosition returns what position was given, and false for any other text.
func parsePosition(p string) (stream string, seq uint64, ok bool) {
	stream, digits, _ := strings.Cut(p, ".")
	seq, err := strconv.ParseUint(digits, 10, 64)
	return stream, seq, err == nil && len(digits) == 20 && streamForm.MatchString(stream)
}

const (
	entrySchema = 1
	// maxData bounds the data of a message, in bytes. The specification
	// recommends to stay below 20 KB.
	maxData = 64 << 10
)

// entry is an event as it is stored in an outbox, with the state of its attempts.
type entry struct {
	Schema int             `json:"schema"`
	ID     string          `json:"id"`
	Type   string          `json:"type"`
	Time   time.Time       `json:"time"`
	KeyID  string          `json:"key_id,omitempty"`
	Data   json.RawMessage `json:"data"`
	Claim  *claim.Offer    `json:"claim,omitempty"`
	// Unfiltered is set if the hook could not be read when the event was stored. Its
	// filters are then applied before the event is sent.
	Unfiltered bool `json:"unfiltered,omitempty"`

	// Attempts counts the failed attempts. Began is when the first one was made, Tried
	// when the last one had failed, and Next when the next one is due.
	Attempts int       `json:"attempts,omitempty"`
	Began    time.Time `json:"began,omitzero"`
	Tried    time.Time `json:"tried,omitzero"`
	Next     time.Time `json:"next,omitzero"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

type entryFields entry

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (e entry) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(entryFields(e)) }

// UnmarshalJSON reads a stored entry. The error is jsonkeep.ErrNewer if a newer plugin
// wrote it.
func (e *entry) UnmarshalJSON(data []byte) error {
	return jsonkeep.Unmarshal(data, entrySchema, (*entryFields)(e))
}

// newEntry returns an event as it is first stored, with what every message says about its key. Data
// that cannot be encoded or is too long is left out, so that the event itself is not lost.
func newEntry(e *Event) entry {
	ofKey := map[string]any{}
	for name, value := range map[string]string{"key_id": e.KeyID, "name": e.KeyName, "role": e.Role} {
		if value != "" {
			ofKey[name] = value
		}
	}
	if len(e.Metadata) > 0 {
		ofKey["custom_metadata"] = e.Metadata
	}
	data := make(map[string]any, len(e.Data)+len(ofKey))
	maps.Copy(data, e.Data)
	maps.Copy(data, ofKey)
	raw, err := json.Marshal(data)
	if err != nil || len(raw) > maxData {
		ofKey["truncated"] = true
		if raw, err = json.Marshal(ofKey); err != nil || len(raw) > maxData {
			raw = []byte(`{"truncated":true}`)
		}
	}
	return entry{Schema: entrySchema, ID: e.ID(), Type: e.Type, Time: e.Time.UTC().Truncate(time.Millisecond), KeyID: e.KeyID, Data: raw, Claim: e.Claim}
}

// event returns the event with only the fields that Hook.Wants looks at.
func (e *entry) event() Event {
	var of struct {
		Name     string            `json:"name"`
		Role     string            `json:"role"`
		Metadata map[string]string `json:"custom_metadata"`
	}
	_ = json.Unmarshal(e.Data, &of) // what is not there matches no filter
	return Event{Type: e.Type, KeyID: e.KeyID, KeyName: of.Name, Role: of.Role, Metadata: of.Metadata}
}

// message is the body of a request.
type message struct {
	Type      string          `json:"type"`
	Timestamp time.Time       `json:"timestamp"`
	Data      json.RawMessage `json:"data"`
}

// body returns the body of the request for an entry, with a claim code unless code is
// empty. Its times have whole seconds, as those in answers.
func (e *entry) body(code string, expires time.Time) ([]byte, error) {
	data := e.Data
	if code != "" {
		fields := map[string]json.RawMessage{}
		if err := json.Unmarshal(data, &fields); err != nil {
			return nil, err
		}
		for name, value := range map[string]any{"claim_code": code, "claim_expires": expires.Truncate(time.Second)} {
			raw, err := json.Marshal(value)
			if err != nil {
				return nil, err
			}
			fields[name] = raw
		}
		raw, err := json.Marshal(fields)
		if err != nil {
			return nil, err
		}
		data = raw
	}
	return json.Marshal(message{Type: e.Type, Timestamp: e.Time.Truncate(time.Second), Data: data})
}
