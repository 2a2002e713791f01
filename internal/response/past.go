// SPDX-License-Identifier: MPL-2.0

package response

import "time"

// History is the response of history/:name.
type History struct {
	KeyID       string       `json:"key_id" sent:"always" help:"Id of the key."`
	Transitions []Transition `json:"transitions" sent:"always" help:"The last 100 changes, newest first."`
}

// Transition is something that happened to a key.
type Transition struct {
	Time     time.Time `json:"time"`
	Type     string    `json:"type"`
	Version  int       `json:"version"`
	Actor    string    `json:"actor" sent:"always" note:"a display name"`
	EntityID string    `json:"entity_id,omitempty"`
	Accessor string    `json:"accessor,omitempty" note:"if the token has no entity"`
	Reason   string    `json:"reason"`
	Detail   string    `json:"detail"`
}

// EndedPage is a page of evidence.
type EndedPage struct {
	Versions []Ended   `json:"versions" sent:"always" help:"The versions that have ended, the earliest end first."`
	Next     string    `json:"next" help:"Pass this as after to get the next page. Absent on the last page."`
	Complete time.Time `json:"complete_since,omitzero" sent:"always" help:"Start of complete evidence. Versions that ended earlier may be missing."`
}

// Ended is a version that has ended, perhaps of a deleted key.
type Ended struct {
	KeyID        string    `json:"key_id"`
	Name         string    `json:"name"`
	Role         string    `json:"role" sent:"always"`
	Version      int       `json:"version"`
	Imported     bool      `json:"imported,omitempty" sent:"always"`
	Created      time.Time `json:"created_time,omitzero"`
	CreatedBy    string    `json:"created_by,omitempty"`
	CreatedByID  string    `json:"created_by_id,omitempty"`
	SupersededBy int       `json:"superseded_by,omitempty"`
	State        string    `json:"state"`
	Ended        time.Time `json:"ended_time,omitzero"`
	By           string    `json:"ended_by"`
	ByID         string    `json:"ended_by_id,omitempty"`
	Reason       string    `json:"reason"`
	Detail       string    `json:"detail"`
	LastAccepted time.Time `json:"last_accepted_hour,omitzero"`
}
