// SPDX-License-Identifier: MPL-2.0

package response

import "time"

// Handover is a claim code for a key.
type Handover struct {
	Code    string    `json:"code" sent:"always" help:"The claim code."`
	Expires time.Time `json:"expire_time" sent:"always" help:"When the code expires."`
	Name    string    `json:"name" sent:"always" help:"Name of the key."`
	KeyID   string    `json:"key_id" sent:"always" help:"Id of the key."`
	Version int       `json:"version" sent:"always" help:"Number of the version that the code returns at present."`
	// KeyState is empty if the engine is too old to say, and then OldEnds is unknown.
	KeyState string    `json:"key_state" sent:"always" help:"State of the key, as in the inventory, such as active, disabled or expired."`
	OldEnds  time.Time `json:"overlap_ends" help:"End of the old API key. Absent if no old one is in its overlap."`
}
