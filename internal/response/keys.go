// SPDX-License-Identifier: MPL-2.0

package response

import (
	"strings"
	"time"
)

// Key is a row of inventory, and a part of keys/:name. Only the former has the fields without help.
type Key struct {
	Name      string    `json:"name" sent:"always" help:"Name of the key."`
	KeyID     string    `json:"key_id" sent:"always" help:"Id of the key. It is not secret, and never changes."`
	Role      string    `json:"role" sent:"always" help:"Role of the key."`
	State     string    `json:"state" help:"disabled (also by its role) or expired, or else the state of the version that is active, or was last."`
	Enabled   bool      `json:"enabled" sent:"always" help:"Whether the key itself is enabled. If its role is disabled, the response has a warning."`
	Imported  bool      `json:"imported" sent:"always" help:"Whether the first version was imported from another system."`
	Created   time.Time `json:"created_time,omitzero" sent:"always" help:"When the key was created, here or in the other system."`
	CreatedBy string    `json:"created_by,omitempty" help:"Display name of the token that created or imported the key. Absent if unknown."`
	Expires   time.Time `json:"expire_time,omitzero" help:"End of the whole key. Absent if none is set."`
	Current   int       `json:"current_version,omitempty" help:"Number of the active version. Absent if there is none."`
	Accepted  []int     `json:"accepted_versions"`
	Rotated   time.Time `json:"last_vault_rotation,omitzero" help:"When the active version became active."`
	Rotates   time.Time `json:"next_vault_rotation,omitzero" help:"Next automatic rotation. Absent if none is planned."`
	// Scopes is nil if the engine is too old to say.
	Scopes   []string          `json:"scopes" sent:"always" help:"Scopes of the key, or of its role."`
	Metadata map[string]string `json:"custom_metadata" sent:"always" help:"Your own names and values."`

	Collected bool `json:"collected" sent:"with accepted_versions" note:"whether the current version was imported, given to its client, or used"`
	// CurrentImported is nil for keys without a current version, too.
	CurrentImported *bool     `json:"current_imported,omitempty" note:"of imported keys: whether the current version is still the imported one"`
	Used            time.Time `json:"last_used_time,omitzero" note:"with use"`
	Health          string    `json:"health,omitempty" note:"with use"`
	Unread          bool      `json:"use_unread,omitempty" note:"if the stored use cannot be read, so that the key may have been used later"`

	CurrentCreated time.Time `json:"current_created_time,omitzero" note:"if the current version was created before it became active"`
	// Planned is nil if the engine is too old to say, and so is BoundCIDRs.
	Planned []Change `json:"planned,omitzero" sent:"with accepted_versions" note:"time, version and new state of each version that will become active or end"`

	BoundCIDRs     []string  `json:"bound_cidrs,omitzero" note:"with use"`
	RoleBoundCIDRs []string  `json:"role_bound_cidrs,omitempty" note:"with use"`
	RotatedBy      string    `json:"rotated_by,omitempty" note:"with use: who created the current version by a rotation"`
	RotationReason string    `json:"rotation_reason,omitempty" note:"with use"`
	DisabledBy     string    `json:"disabled_by,omitempty" note:"with use: who disabled the key, or else its role"`
	DisabledTime   time.Time `json:"disabled_time,omitzero" note:"with use"`
	DisabledReason string    `json:"disabled_reason,omitempty" note:"with use"`
}

// Change is a state that a version will get by itself: active or retired.
type Change struct {
	Time    time.Time `json:"time"`
	Version int       `json:"version"`
	State   string    `json:"state"`
}

// Contact returns who is responsible for the key, according to its metadata.
func (k *Key) Contact() string { return k.Metadata["contact"] }

// Customer returns the customer's own name, if the name of the key is only a short form of it.
func (k *Key) Customer() string { return k.Metadata["original_name"] }

// Belongs reports whether text is a part of the customer's own name or contact, or a whole value of the other
// metadata, such as a customer number. text is in lower case.
func (k *Key) Belongs(text string) bool {
	for _, value := range k.Metadata {
		if strings.EqualFold(strings.TrimSpace(value), text) {
			return true
		}
	}
	return strings.Contains(strings.ToLower(k.Customer()), text) || strings.Contains(strings.ToLower(k.Contact()), text)
}

// Issued returns when the secret of the current version was created, from which its age counts. Unlike Since, a
// rollback does not change it.
func (k *Key) Issued() time.Time {
	if since := k.Since(); k.CurrentCreated.IsZero() || since.Before(k.CurrentCreated) {
		return since
	}
	return k.CurrentCreated
}

// Since returns the time since which the client has its present key. For a key without one,
// it is the time at which the key was made.
func (k *Key) Since() time.Time {
	if k.Rotated.IsZero() || k.Imported && k.Current == 1 || k.CurrentImported != nil && *k.CurrentImported {
		return k.Created
	}
	return k.Rotated
}

// Inventory is a page of inventory.
type Inventory struct {
	Keys []Key  `json:"keys" sent:"always" help:"The keys of this page, sorted by name."`
	Next string `json:"next" help:"Pass this as after to get the next page. Absent on the last page. Other pages can be short or empty."`
}

// KeyDetail is the response of keys/:name.
type KeyDetail struct {
	Key
	BoundCIDRs []string  `json:"bound_cidrs" sent:"always" help:"IP addresses and ranges from which the key is accepted. The limits of its role also apply."`
	Blocked    string    `json:"rotation_blocked" help:"Why an automatic rotation was postponed. Absent if none was."`
	Versions   []Version `json:"versions" sent:"always" help:"The versions, newest first."`

	Ended   bool `json:"ended,omitempty" sent:"always" help:"Whether all versions were revoked or have reached their version_ttl, so that the key is refused until it is rotated."`
	Pending int  `json:"pending_version,omitempty" help:"Number of the pending version. Absent if there is none."`

	CreatedByID   string    `json:"created_by_id,omitempty" sent:"with created_by" help:"Entity of the token of created_by, or its accessor if it has none."`
	ImportCreated time.Time `json:"import_created_time,omitzero" help:"When the key was created in the other system. Absent if unknown."`
}

// OldEnds returns until when the client may use its old version. If it has several, it is
// the end of the first one, and if it has none, the zero time. A version that is accepted after its
// overlap, because clients still use it, ends at the time that Vault enforces.
func (k *KeyDetail) OldEnds(now time.Time) (first time.Time) {
	for i := range k.Versions {
		v := &k.Versions[i]
		ends := v.OverlapEnds
		if v.State != "retiring" || ends.IsZero() {
			continue
		}
		if ends.Before(now) && v.Until.After(now) {
			ends = v.Until
		}
		if first.IsZero() || ends.Before(first) {
			first = ends
		}
	}
	return first
}

// Version is one secret of a key.
type Version struct {
	Number       int       `json:"version"`
	State        string    `json:"state"`
	Created      time.Time `json:"created_time,omitzero"`
	Activated    time.Time `json:"activated_time,omitzero"`
	Promotes     time.Time `json:"promote_time,omitzero"`
	SupersededBy int       `json:"superseded_by,omitempty"`
	OverlapEnds  time.Time `json:"overlap_ends,omitzero"`
	Until        time.Time `json:"accepted_until,omitzero"`
	Expires      time.Time `json:"expire_time,omitzero"`
	Ended        time.Time `json:"ended_time,omitzero"`
	Restorable   time.Time `json:"restorable_until,omitzero"`
	Used         time.Time `json:"last_used_time,omitzero"`
	Uses         int64     `json:"use_count" sent:"always"`
	Reason       string    `json:"reason,omitempty"`
	Fingerprint  string    `json:"fingerprint,omitempty"`
}
