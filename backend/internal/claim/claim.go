// SPDX-License-Identifier: MPL-2.0

// Package claim issues claim codes and redeems each of them once. A client without a
// Vault token exchanges a code for its key.
//
// A code comes from a webhook that delivers claims (Codes.Issue), or from a person who
// passes it on (Codes.HandOver). Codes.Peek returns what a code is for, so that the
// caller can prepare the answer, and Codes.Redeem uses the code up.
//
// Codes are never stored, only their hashes. An entry is kept for a week after its code
// has expired, so that a second use is recognised. It may hold the only copy of a key,
// encrypted, which Codes.Tick removes soon after the code was redeemed or has expired.
package claim

import (
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

// ErrUnknown is returned for a code that does not exist or has expired, and for text
// that does not have the form of a code.
var ErrUnknown = errors.New("there is no such claim, or it has expired")

// ErrReused is returned for a code that has been redeemed before. Whoever sent the code must get
// the same answer as for ErrUnknown.
var ErrReused = errors.New("this claim has been redeemed before")

// ErrDamaged is returned where the stored entry of a code cannot be decoded.
var ErrDamaged = errors.New("the stored claim is not readable")

// Offer is a version of a key that can be claimed.
type Offer struct {
	Version int `json:"version"`
	// Overlap limits how long the code can be redeemed, if it is positive and shorter
	// than Life.
	Overlap time.Duration `json:"overlap,omitempty"`
	// Sealed is the encrypted key, if it is stored nowhere else. It is stored with the
	// event until that is delivered, and with the code until that is redeemed or has expired.
	Sealed Sealed `json:"sealed,omitempty"`
}

// Sealed is an encrypted key. This package never decrypts it.
type Sealed []byte

// String keeps the encrypted key out of logs and errors.
func (Sealed) String() string { return "[sealed]" }

// GoString keeps the encrypted key out of logs and errors.
func (Sealed) GoString() string { return "[sealed]" }

// Grant describes a code: which key it is for, where it came from, and whether it has
// been redeemed.
type Grant struct {
	KeyID string
	// Version is the version that the code hands out. A code of HandOver has none, 0,
	// until it is redeemed: it hands out the version that is active then.
	Version int
	// Hook is the webhook that delivered the code, and EventID the event that carried
	// it. For a code of HandOver, Hook is empty and EventID is the id of the hand-over.
	Hook, EventID string
	Expires       time.Time
	// Redeemed is when the code was redeemed, or zero.
	Redeemed time.Time
	// Sealed is the encrypted key, if it is stored nowhere else. With ErrReused it is empty.
	Sealed Sealed
}

const schema = 1

// entry is what is stored of a code.
type entry struct {
	Schema int `json:"schema"`
	// Digest is the SHA-256 of the code, in hex.
	Digest  string    `json:"digest"`
	KeyID   string    `json:"key_id"`
	Version int       `json:"version"`
	Hook    string    `json:"hook"`
	EventID string    `json:"event_id"`
	Expires time.Time `json:"expires"`

	Redeemed time.Time `json:"redeemed,omitzero"`
	// Redemption is random. After a failed write it shows whether storage has this
	// redemption or another one.
	Redemption string `json:"redemption,omitempty"`
	// Request is Vault's id of the request that redeemed the code.
	Request string `json:"request,omitempty"`
	// Unrecorded is set while the history of the key may lack the redemption. Such an
	// entry is also filed under a minute, where Tick finds it.
	Unrecorded bool `json:"untold,omitempty"`
	// Sealed is removed soon after the code was redeemed or has expired.
	Sealed Sealed `json:"sealed,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

type entryFields entry

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (e entry) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(entryFields(e)) }

// UnmarshalJSON reads a stored entry. The error is jsonkeep.ErrNewer if a newer plugin
// wrote it.
func (e *entry) UnmarshalJSON(data []byte) error {
	return jsonkeep.Unmarshal(data, schema, (*entryFields)(e))
}

func (e *entry) grant() Grant {
	return Grant{KeyID: e.KeyID, Version: e.Version, Hook: e.Hook, EventID: e.EventID, Expires: e.Expires, Redeemed: e.Redeemed, Sealed: e.Sealed}
}
