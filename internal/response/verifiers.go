// SPDX-License-Identifier: MPL-2.0

package response

import "time"

// Verifier is the response of verifiers/:id.
type Verifier struct {
	ID     string `json:"id" sent:"always" help:"Id of the verifier: its name, and a permanent suffix after ~."`
	Name   string `json:"verifier" sent:"always" help:"Name of the verifier."`
	Caller string `json:"caller" sent:"always" help:"Entity of the verifier's token, or a constant id of the token if it has none."`
	Boot   string `json:"boot,omitempty" sent:"always" help:"The boot of the verifier. Empty if it sends none."`

	Live  bool      `json:"live" sent:"always" help:"Whether the verifier has polled within the last minute."`
	Seen  time.Time `json:"last_seen_time" sent:"always" help:"Last request of the verifier. If heard_since_start is false, it can have been up to 17 minutes later."`
	Heard bool      `json:"heard_since_start,omitempty" sent:"always" help:"Whether the verifier has polled since the plugin started. Otherwise, epoch, seq, behind, skew, accepted, unknown_keys and sources are unknown."`

	Epoch  string  `json:"epoch,omitempty" sent:"always" help:"The epoch of the last change that the verifier has received. Empty after its start."`
	Seq    uint64  `json:"seq,omitempty" sent:"always" help:"Number of the last change that the verifier has received, within epoch."`
	Behind int64   `json:"behind" sent:"always" help:"Number of changes that the verifier has not received yet, or -1 if unknown."`
	Skew   float64 `json:"skew" sent:"always" help:"Seconds by which the verifier's clock is ahead of Vault's."`

	Until    time.Time `json:"accepts_until,omitzero" sent:"always" help:"Until when the verifier accepts cached keys if Vault does not respond."`
	Reported time.Time `json:"reported_through,omitzero" help:"Until when the verifier has reported all uses. Absent before its first report."`

	// Accepted and Unknown are nil if the engine is too old to say.
	Accepted *int64 `json:"accepted" sent:"always" help:"Number of accepted requests since its start. Reported only by verifiers that have refused unknown keys."`
	Unknown  *int64 `json:"unknown_keys" sent:"always" help:"Number of requests since its start that were refused because their API key is not from this mount. If it has accepted none, it may be configured for the wrong mount."`

	LastUnknown time.Time `json:"last_unknown_time,omitzero" help:"Last request with an unknown key, within about a second. Absent if there was none since the plugin started."`
	Sources     []string  `json:"sources" sent:"always" help:"Up to 32 sources of accepted uses that the verifier has reported since the plugin started."`
}
