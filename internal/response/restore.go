// SPDX-License-Identifier: MPL-2.0

package response

import "time"

// Export is the response to a POST to inventory.
type Export struct {
	Keys []SavedKey `json:"keys" sent:"always" help:"The keys of this page, or those in key_ids, for restore."`
	Next string     `json:"next" help:"Pass this as after to get the next page. Absent on the last page."`

	Damaged []string `json:"damaged" help:"Ids of the keys that are missing, because their stored entries cannot be read."`

	Epoch   string   `json:"epoch" sent:"always" help:"A random string that changes when the engine restarts. seq then begins again."`
	Seq     uint64   `json:"seq" sent:"always" help:"Number of the last change before the keys were read."`
	Changed []string `json:"changed" help:"With epoch: ids of the keys that have changed since the seq of the request."`
	Roles   []string `json:"roles" help:"With epoch: names of the roles that have changed."`
	Reset   bool     `json:"reset" help:"With epoch: whether the changes are unknown, so that all keys must be read again."`
}

// SavedKey is a key as restore needs it.
type SavedKey struct {
	KeyID   string `json:"key_id"`
	Name    string `json:"name,omitempty"`
	Deleted bool   `json:"deleted,omitempty"`
	Saved   string `json:"saved" note:"its settings and its versions with digests, states and deadlines, encrypted with a key of the mount"`
}

// Restored is the response of restore.
type Restored struct {
	Keys []RestoredKey `json:"keys" sent:"always" help:"The keys that differed from the export."`
}

// RestoredKey says what restore has done to a key, or would do.
type RestoredKey struct {
	KeyID    string   `json:"key_id"`
	Name     string   `json:"name,omitempty"`
	Taken    []string `json:"taken,omitempty" note:"what has ended or is restricted again"`
	Given    []string `json:"given,omitempty" note:"what is accepted or allowed again"`
	Missing  []int    `json:"missing,omitempty" note:"exported versions that were accepted, and are refused"`
	Unstored bool     `json:"unstored,omitempty" note:"whether static-creds and handover cannot return the key until it is rotated"`
	LinkLost bool     `json:"link_lost,omitempty" note:"whether an unused code of handover does not work"`
	Problem  string   `json:"problem,omitempty" note:"why not all of the export was applied"`
}

// Info is the response of info.
type Info struct {
	Version  string `json:"version" sent:"always" help:"Version of the plugin."`
	Commit   string `json:"commit" sent:"always" help:"Commit of the build."`
	Schema   int    `json:"schema" sent:"always" help:"Version of the storage format."`
	ReadOnly bool   `json:"read_only" sent:"always" help:"Whether Vault refuses each write, because the plugin was started after Vault was unsealed. Then no key can be rotated or revoked: run vault operator step-down, or restart Vault."`

	CopyOf   string    `json:"copy_of" help:"The site in config, if APIKEYS_SITE of this server differs. Then scheduled rotations, jobs, incidents and webhooks wait."`
	Followed time.Time `json:"export_followed_time" help:"When apikeys export -follow was last seen, within 10 minutes. Absent if it never was."`
}
