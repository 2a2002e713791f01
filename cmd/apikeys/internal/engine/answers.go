// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// The responses that the engine builds from the same types.
//
//nolint:revive // package response describes each
type (
	Key           = response.Key
	KeyDetail     = response.KeyDetail
	Version       = response.Version
	Transition    = response.Transition
	Ended         = response.Ended
	Identity      = response.Identity
	Remedy        = response.Remedy
	Decision      = response.Decision
	Refusal       = response.Refusal
	RefusedKey    = response.RefusedKey
	Refused       = response.Refused
	RolloverInfo  = response.RolloverInfo
	Rollover      = response.Rollover
	Leaving       = response.Leaving
	Laggard       = response.Laggard
	ClientNetwork = response.ClientNetwork
	Verifier      = response.Verifier
	Incident      = response.Incident
	Affected      = response.Affected
	Handover      = response.Handover
)

// The ways in which clients can be while their key is being replaced, from good to bad.
const (
	ClientsSafe    = "safe"
	ClientsLate    = "late"
	ClientsMissing = "missing"
	ClientsRefused = "refused"
)

// Role has the settings of a role that the commands need.
type Role struct {
	Name     string `json:"name"`
	Enabled  bool   `json:"enabled"`
	Period   int64  `json:"rotation_period"`
	Schedule string `json:"rotation_schedule"`
	Stopped  bool   `json:"disable_automated_rotation"`
	Overlap  int64  `json:"overlap_period"`
	Pattern  string `json:"scan_pattern"`
	// DisabledBy, DisabledTime and DisabledReason say who has disabled the role, if that is known.
	DisabledBy     string    `json:"disabled_by,omitempty"`
	DisabledTime   time.Time `json:"disabled_time,omitzero"`
	DisabledReason string    `json:"disabled_reason,omitempty"`
}

// Webhook is a webhook without its secret.
type Webhook struct {
	Name           string    `json:"name"`
	Enabled        bool      `json:"enabled"`
	DisabledReason string    `json:"disabled_reason"`
	Pending        int       `json:"pending"`
	FailingSince   time.Time `json:"failing_since,omitzero"`
	// Deliveries are the last attempts, newest first.
	Deliveries []Delivery `json:"deliveries"`
}

// Delivery is an attempt to send an event to the receiver of a webhook.
type Delivery struct {
	Result string `json:"result"`
}

// ImportResult is the result of the import of one key.
type ImportResult struct {
	Result string `json:"result"`
	Error  string `json:"error"`
}
