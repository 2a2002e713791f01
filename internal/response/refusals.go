// SPDX-License-Identifier: MPL-2.0

package response

import "time"

// Remedy says what helps the client of a key. Help is empty if the engine is too old to say.
type Remedy struct {
	Help string `json:"help,omitempty" help:"What helps the client: none, enable (the key or its role), prolong (a later expire_time), allow (more addresses or scopes), extend (the old version), handover (of the current version), rotate, or investigate (a third party may have a version, or an incident waits for a decision)."`

	Period   int64  `json:"extend_period,omitempty" unit:"seconds" help:"With help=extend: the overlap_period for extend."`
	Incident string `json:"incident,omitempty" help:"Id of the incident that names the version, or a newer one, as leaked. Absent if there is none."`

	Attention string `json:"attention,omitempty" help:"now (somebody is cut off, or will be within a day), soon, or known (good to know). Absent otherwise."`
	Cause     string `json:"cause,omitempty" help:"The rule that applies: lapsed, ended, leaked, closed, role_disabled, limits, wrong_secret or doubtful."`

	CodeSent time.Time `json:"unused_code_time,omitzero" help:"When an unused hand-over code was made, if within a day. Another one would invalidate it."`
}

// Decision says who has done what refuses a client, when and why. It is empty if nobody has, or if that is not known.
type Decision struct {
	By     string    `json:"decided_by,omitempty" help:"Display name of the user whose request caused the refusal. Absent if unknown."`
	Time   time.Time `json:"decided_time,omitzero" help:"When that was."`
	Reason string    `json:"reason,omitempty" help:"The reason in that request."`

	RoleBy     string    `json:"role_decided_by,omitempty" help:"The same for the role, if the key and its role both refuse the client."`
	RoleTime   time.Time `json:"role_decided_time,omitzero" help:"When that was."`
	RoleReason string    `json:"role_reason,omitempty" help:"The reason in that request."`
}

// OfRole returns the decision about the role.
func (d *Decision) OfRole() Decision {
	return Decision{By: d.RoleBy, Time: d.RoleTime, Reason: d.RoleReason}
}

// Refusal says how often a key was refused for one reason, and what is known about the last time.
type Refusal struct {
	Count uint64    `json:"count" sent:"always"`
	Last  time.Time `json:"last_refused_time,omitzero"`
	// Standing is nil if the refusal is older than a day, and then the fields below are empty.
	Standing *bool `json:"standing,omitempty" note:"at identify: whether the client still needs help"`
	Unsure   bool  `json:"unsure,omitempty" sent:"with refused_by" note:"other clients are accepted from the same source, so this one may have changed since"`
	// Version is the version that the client uses, or 0 if no version has its token.
	Version  int    `json:"version,omitempty"`
	Source   string `json:"source,omitempty"`
	SourceIP string `json:"source_ip,omitempty"`
	// Scopes are scopes that its request needs and does not have.
	Scopes []string `json:"scopes,omitempty"`
	// By says what has to change: key, role and version.
	By []string `json:"refused_by,omitempty"`
	Remedy
	Decision
}

// From returns where the requests came from: an address, the name that the API server has
// for the place, or both. It is empty if neither is known.
func (r *Refusal) From() string {
	place := r.Source
	if place == noName {
		place = ""
	}
	if r.SourceIP != "" && place != "" {
		return r.SourceIP + " by way of " + place
	}
	return r.SourceIP + place
}

// RefusedKey is a key whose client is being refused.
type RefusedKey struct {
	Name     string            `json:"name"`
	KeyID    string            `json:"key_id"`
	Role     string            `json:"role"`
	Code     string            `json:"code"`
	Metadata map[string]string `json:"custom_metadata" sent:"always"`
	Refusal
}

// Contact returns who is responsible for the key, according to its metadata.
func (k *RefusedKey) Contact() string { return k.Metadata["contact"] }

// Customer returns the customer's own name, if the name of the key is only a short form of it.
func (k *RefusedKey) Customer() string { return k.Metadata["original_name"] }

// Refused is the response of refusals.
type Refused struct {
	Keys  []RefusedKey `json:"keys" sent:"always" help:"The refused keys, the latest refusal first. identify explains their fields."`
	More  int          `json:"more" sent:"always" help:"Number of other keys that were refused in the last day."`
	Since time.Time    `json:"known_since" sent:"always" help:"Start of complete data. Earlier refusals may be missing."`
}

// Identity is the response of identify, which also has all fields of verify. That declares the ones without help.
type Identity struct {
	Code     string            `json:"code"`
	Name     string            `json:"name"`
	KeyID    string            `json:"key_id" help:"Id of the key. Absent if there is no such key."`
	Role     string            `json:"role" sent:"with key_id"`
	Version  int               `json:"version" help:"Number of the version to which code applies: that of the API key, or the active one."`
	State    string            `json:"state"`
	Current  int               `json:"current_version" help:"Number of the active version. Absent if there is none."`
	Enabled  bool              `json:"enabled" sent:"with key_id" help:"Whether the key itself is enabled. See also role_enabled."`
	Metadata map[string]string `json:"custom_metadata" sent:"with key_id"`

	RoleEnabled *bool     `json:"role_enabled,omitempty" help:"Whether the role is enabled. Otherwise, all its keys are refused."`
	Imported    bool      `json:"imported,omitempty" sent:"with key_id" help:"Whether the first version was imported from another system."`
	Created     time.Time `json:"created_time,omitzero" help:"When the key was created, here or in the other system."`
	BoundCIDRs  []string  `json:"bound_cidrs,omitempty" sent:"with key_id" help:"IP addresses and ranges from which the key is accepted. The limits of its role also apply."`

	Refusals map[string]Refusal `json:"refusals" sent:"with key_id" help:"Refusals by code. Of those older than a day, only count and time are known."`
	// Since is zero if the engine is too old to say.
	Since        time.Time `json:"known_since,omitzero" help:"Start of the plugin. Earlier refusals may be missing."`
	ClaimWebhook string    `json:"claim_webhook,omitempty" help:"Name of a failing or disabled webhook that has not delivered the claim code for the new version."`

	LeakedVersion int    `json:"leaked_version,omitempty" help:"Newest version that an open incident names and has not ended, for example because it is undecided."`
	LeakIncident  string `json:"leak_incident,omitempty" help:"Id of that incident."`
	// Remedy and Decision are about a request with this key, if Code refuses it.
	Remedy
	Decision
}

// Refusal returns why Code refuses the key, and how often that has happened.
func (id *Identity) Refusal() Refusal {
	r := id.Refusals[id.Code]
	r.Version, r.Unsure, r.Remedy, r.Decision = id.Version, false, id.Remedy, id.Decision
	return r
}
