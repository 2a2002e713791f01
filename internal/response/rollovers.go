// SPDX-License-Identifier: MPL-2.0

package response

import (
	"slices"
	"time"
)

// Rollover is the response of rollovers/:name.
type Rollover struct {
	KeyID string  `json:"key_id,omitempty" sent:"always" help:"Id of the key."`
	From  int     `json:"from" sent:"always" help:"Number of the old version. If there are several, this and the other fields are about the one with the worst health."`
	To    int     `json:"to" sent:"always" help:"Number of the new version."`
	Moved float64 `json:"traffic_moved" sent:"always" help:"Share of the new version in the uses of the last half hour, from 0 to 1. Without any, its share of the sources."`

	Health      string    `json:"health" sent:"always" help:"on_track, stalled, at_risk or failed."`
	Evidence    []string  `json:"evidence" sent:"always" help:"The reasons for health, as sentences."`
	Deadline    time.Time `json:"deadline,omitzero" help:"End of the old version. Absent if none is set."`
	OverlapEnds time.Time `json:"overlap_ends,omitzero" help:"End of the overlap as announced to clients. Absent if there is none."`

	Sources   []RolloverSource `json:"sources,omitempty" sent:"always" help:"Where the key is used. Recent uses are those of the last half hour."`
	Instances []Instance       `json:"instances,omitempty" sent:"always" help:"Confirmations of the client's instances."`
	Laggards  []Laggard        `json:"laggards" sent:"always" help:"Sources and instances that still use the old version."`
	Left      []string         `json:"left_at_deadline,omitempty" sent:"always" help:"Sources because of which clients is not safe."`

	Versions []Leaving `json:"versions" sent:"always" help:"Old versions that are still accepted, or whose clients are missing or refused and that can be restored, newest first."`
	// Clients is empty if the engine is too old to say.
	Clients string `json:"clients,omitempty" sent:"always" help:"safe, late (late in the overlap, a source is still on an old version), missing (an old version has ended, and a source that used it last has not come since) or refused."`

	HelpVersion  int       `json:"help_version,omitempty" help:"Number of the old version that clients and help refer to. Absent if clients is safe."`
	HelpDeadline time.Time `json:"help_deadline,omitzero" help:"End of that version."`
	Remedy
}

// Leaves returns what is known of the clients of an old version, or nil if it is not being left.
func (r *Rollover) Leaves(version int) *Leaving {
	if r == nil {
		return nil
	}
	for i := range r.Versions {
		if r.Versions[i].From == version {
			return &r.Versions[i]
		}
	}
	return nil
}

// Behind returns the clients that still use any of the old versions.
func (r *Rollover) Behind() []Laggard {
	all := slices.Clone(r.Laggards)
	for _, l := range r.Versions {
		if l.From != r.From {
			all = append(all, l.Laggards...)
		}
	}
	return all
}

// NextEnd returns when the next old version ends, or the zero time if no end is to come.
func (r *Rollover) NextEnd(now time.Time) (next time.Time) {
	if r.Deadline.After(now) {
		next = r.Deadline
	}
	for i := range r.Versions {
		if end := r.Versions[i].Deadline; end.After(now) && (next.IsZero() || end.Before(next)) {
			next = end
		}
	}
	return next
}

// RolloverSource says how one source uses the old and the new version.
type RolloverSource struct {
	Source     string    `json:"source"`
	OldRecent  uint64    `json:"old_recent" sent:"always"`
	NewRecent  uint64    `json:"new_recent" sent:"always"`
	OldRefused uint64    `json:"old_refused" sent:"always"`
	OldUsed    time.Time `json:"old_last_used_time,omitzero"`
	NewUsed    time.Time `json:"new_last_used_time,omitzero"`
}

// Instance is the last confirmation of an instance of a client.
type Instance struct {
	Name    string    `json:"instance" sent:"always"`
	Version int       `json:"version"`
	Time    time.Time `json:"time"`
}

// Leaving is an old version that clients are moving away from.
type Leaving struct {
	From     int       `json:"from"`
	Health   string    `json:"health"`
	Deadline time.Time `json:"deadline,omitzero"`
	Laggards []Laggard `json:"laggards" sent:"always"`
	Period   int64     `json:"extend_period,omitempty" note:"if it can be extended"`
	Incident string    `json:"incident,omitempty" note:"if it has leaked"`
}

// Laggard is a source, or an instance of a client, that still uses an old version.
type Laggard struct {
	Source   string    `json:"source"`
	Instance string    `json:"instance"`
	Used     time.Time `json:"last_used_time,omitzero"`
	Recent   uint64    `json:"recent,omitempty" sent:"with source"`
	// Networks are the client networks of the source that still use the old version, the one that
	// used it last first. Older engines do not say.
	Networks []ClientNetwork `json:"networks,omitempty" sent:"with source"`
}

// Name returns the source, or the name that a client instance gave itself, for programs.
func (l *Laggard) Name() string {
	if l.Source == "" {
		return "instance " + l.Instance
	}
	return l.Source
}

// Shown returns the same for people.
func (l *Laggard) Shown() string { return ShownSource(l.Name()) }

// ClientNetwork is a network from which a version is used.
type ClientNetwork struct {
	Network string    `json:"network"`
	First   time.Time `json:"first_used_time,omitzero"`
	Used    time.Time `json:"last_used_time,omitzero"`
}

// RolloverInfo is what the list of rollovers says of one.
type RolloverInfo struct {
	From     int       `json:"from,omitempty" sent:"always"`
	Deadline time.Time `json:"deadline,omitzero"`
	Health   string    `json:"health"`
	Moved    *float64  `json:"traffic_moved,omitempty"`
}
