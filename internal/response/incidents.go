// SPDX-License-Identifier: MPL-2.0

package response

import "time"

// IncidentInfo is what the list of incidents says of an open one.
type IncidentInfo struct {
	State  string    `json:"state"`
	Mode   string    `json:"mode"`
	Reason string    `json:"reason" sent:"always"`
	Opened time.Time `json:"opened_time"`
}

// Incident is the response of incidents/:id. That of a dry run has only Mode, Would, Found and HasImports.
type Incident struct {
	ID        string `json:"id" help:"Id of the incident."`
	State     string `json:"state" help:"decide (waits for your decision), working, paused, waiting (for the rest of the checklist), completed or closed."`
	Mode      string `json:"mode" help:"replace, end, rotate, or decide if the decision is open."`
	Reason    string `json:"reason" help:"What has happened."`
	Reference string `json:"reference" help:"Your own reference."`
	Role      string `json:"role" help:"The role whose keys are affected."`
	Keys      int    `json:"keys,omitempty" help:"Number of affected keys, unless a role is affected."`
	Unknown   int    `json:"unknown_tokens" help:"Number of tokens that are not API keys of this mount."`

	Done       int `json:"done" sent:"with id" help:"Number of keys whose affected versions have ended, or will end after the overlap with mode=rotate."`
	Versions   int `json:"versions" sent:"with id" help:"Number of affected versions, including those that had ended before."`
	Successors int `json:"successors" sent:"with id" help:"Number of affected keys with a new version because of the incident."`
	Failed     int `json:"failed" sent:"with id" help:"Number of keys that could not be changed, or have no new version because their clients could not read it."`
	Percent    int `json:"percent" sent:"with id" help:"Progress in percent."`

	Overlap       *int64   `json:"overlap_period,omitempty" help:"With mode=rotate: overlap of the affected versions in seconds."`
	OverlapScopes []string `json:"overlap_scopes,omitempty" sent:"with overlap_period" help:"With mode=rotate: scopes that the affected versions keep."`
	QuietPeriod   int64    `json:"quiet_period,omitempty" sent:"with id" help:"The quiet_period in seconds."`

	Failures  []Failure `json:"failures" sent:"with id" help:"The first 20 failed keys."`
	Checklist []Check   `json:"checklist" sent:"with id" help:"Conditions for the completion of the incident."`
	Timeline  []Line    `json:"timeline" sent:"with id" help:"The first and last 50 events."`
	Dropped   int       `json:"timeline_dropped,omitempty" help:"Number of events between those in timeline."`

	AsOf        time.Time `json:"as_of,omitzero" help:"The time of the data in checklist, successors and failed. Absent until they are known."`
	Opened      time.Time `json:"opened_time" help:"When the incident was opened."`
	OpenedBy    string    `json:"opened_by,omitempty" help:"Display name of the token that opened the incident."`
	Started     time.Time `json:"started_time,omitzero" help:"When the work began. Later versions are not affected."`
	Finished    time.Time `json:"finished_time,omitzero" help:"When the work on all keys was done."`
	Completed   time.Time `json:"completed_time,omitzero" help:"When the whole checklist had passed."`
	Closed      time.Time `json:"closed_time,omitzero" help:"When the incident was closed."`
	CloseReason string    `json:"close_reason,omitempty" help:"The reason for closing the incident."`

	Source  string `json:"source,omitempty" help:"The source in the report at report-leak."`
	URL     string `json:"url,omitempty" help:"The URL in the report, which is not verified."`
	Reports int    `json:"reports,omitempty" help:"How often the leak was reported at report-leak."`

	Affected []AffectedKey `json:"affected,omitempty" help:"The affected keys, if requested."`
	Would    []Affected    `json:"would" help:"With dry_run: the planned changes."`

	Found      []int `json:"sha256_found,omitempty" help:"With dry_run and sha256: the indexes of the digests that belong to a key, from 0."`
	HasImports bool  `json:"has_imports,omitempty" sent:"with sha256_found" help:"With dry_run and sha256: whether the mount has ever imported a key."`
}

// AffectedKey is the present state of a key of an incident.
type AffectedKey struct {
	Name        string    `json:"name"`
	KeyID       string    `json:"key_id"`
	Role        string    `json:"role"`
	Versions    []int     `json:"versions" sent:"always" note:"the affected ones"`
	Successor   int       `json:"successor,omitempty" note:"the version that takes over"`
	NoSuccessor string    `json:"no_successor,omitempty" note:"why there is none yet, and what to do"`
	Accepted    bool      `json:"accepted" sent:"always" note:"whether an affected version still is"`
	Until       time.Time `json:"accepted_until,omitzero"`
	Disabled    bool      `json:"disabled,omitempty" note:"whether they are refused only because the key or its role is disabled"`
	Deleted     bool      `json:"deleted" sent:"always"`
	// Holder is empty until the work has come to the key, and with an older engine.
	Holder  string `json:"holder,omitempty" note:"the state of its client: none if it needs no new key, waiting, told according to a note, fetched or adopted"`
	EndedBy string `json:"ended_by,omitempty" note:"the id of another incident that has ended all these versions"`

	CodeSent time.Time `json:"unused_code_time,omitzero" note:"when a hand-over code was made that is not used yet, if that was within a day"`
	Reach
}

// Reach is what an incident does to a key beyond the API keys that were given.
type Reach struct {
	Exchanged     []int     `json:"exchanged,omitempty" note:"those of the versions that were issued at rotate-self for a leaked one"`
	Secondary     []int     `json:"secondary,omitempty" note:"imported versions that have not leaked, and whose overlap begins with the successor"`
	SecondaryEnds time.Time `json:"secondary_overlap_ends,omitzero"`
}

// Failure is a key for which the work of an incident failed.
type Failure struct {
	Key   string `json:"key" note:"name or id"`
	Error string `json:"error"`
}

// Check is an item of a checklist.
type Check struct {
	Item     string    `json:"item"`
	State    string    `json:"state" note:"passed, waiting or waived"`
	Time     time.Time `json:"time,omitzero"`
	Evidence string    `json:"evidence" sent:"always"`
}

// Line is an entry in the timeline of an incident.
type Line struct {
	Time  time.Time `json:"time"`
	Actor string    `json:"actor" note:"if a user caused it"`
	Text  string    `json:"text"`
}

// Affected says what would happen to a key.
type Affected struct {
	Name        string    `json:"name"`
	KeyID       string    `json:"key_id"`
	Versions    []int     `json:"versions" sent:"always" note:"those that would end"`
	Successor   bool      `json:"successor" sent:"always" note:"whether a new version would be created"`
	NoSuccessor string    `json:"no_successor,omitempty" note:"why not, if the key would need one, and what to do"`
	InUse       string    `json:"in_use" note:"yes, no or unknown"`
	Used        time.Time `json:"last_used_time,omitzero"`
	Sources     []string  `json:"sources"`
	Why         string    `json:"why" note:"if in_use is unknown"`
	Reach
}
