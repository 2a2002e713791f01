// SPDX-License-Identifier: MPL-2.0

// Package role holds the templates from which keys are made: what their
// tokens look like, what they may do, when they rotate and how long the old
// version stays accepted. It is pure: defaults, the rules between fields, and
// what follows from them for a key. rotation.go says when a key rotates.
package role

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/schedule"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Schema is the major version of the stored form.
const Schema = 1

// The answers to a reported leak.
const (
	LeakAlert  = "alert"
	LeakRevoke = "revoke"
	LeakRotate = "rotate"
)

// Role is a template for keys and a policy, as stored. Durations are whole seconds. A nil
// pointer is a field that was never set; its value then follows from other fields.
type Role struct {
	Schema int    `json:"schema"`
	Name   string `json:"name"`
	// Disabled refuses every key of the role.
	Disabled bool `json:"disabled,omitempty"`

	Prefix       string   `json:"prefix"`
	SecretLength int      `json:"secret_length"`
	Scopes       []string `json:"scopes,omitempty"`
	// OverlapScopes limit a version between its overlap_ends and its accepted_until. Empty is
	// no limit.
	OverlapScopes []string `json:"overlap_scopes,omitempty"`

	RotationPeriod           time.Duration `json:"rotation_period,omitempty"`
	RotationSchedule         string        `json:"rotation_schedule,omitempty"`
	RotationWindow           time.Duration `json:"rotation_window,omitempty"`
	DisableAutomatedRotation bool          `json:"disable_automated_rotation,omitempty"`
	// PeriodSchedule and PeriodWindow are stored in place of RotationSchedule and RotationWindow if there is a
	// period, too. Older plugins then rotate by the period alone. They are set only in the stored form.
	PeriodSchedule string        `json:"period_schedule,omitempty"`
	PeriodWindow   time.Duration `json:"period_window,omitempty"`
	// RotationJitter is a whole percent of the period.
	RotationJitter int `json:"rotation_jitter,omitempty"`

	OverlapPeriod      time.Duration `json:"overlap_period"`
	MaxOverlapPeriod   time.Duration `json:"max_overlap_period"`
	ExtendUntilDrained bool          `json:"extend_until_drained,omitempty"`
	DrainQuietPeriod   time.Duration `json:"drain_quiet_period"`
	ActivationDelay    time.Duration `json:"activation_delay,omitempty"`

	MaxAcceptedVersions int           `json:"max_accepted_versions"`
	MaxVersions         int           `json:"max_versions"`
	RollbackWindow      time.Duration `json:"rollback_window"`
	VersionTTL          time.Duration `json:"version_ttl,omitempty"`

	TTL    time.Duration `json:"ttl,omitempty"`
	MaxTTL time.Duration `json:"max_ttl,omitempty"`

	RefreshInterval *time.Duration    `json:"refresh_interval,omitempty"`
	Retrievable     bool              `json:"retrievable"`
	SelfRotation    bool              `json:"self_rotation,omitempty"`
	BoundCIDRs      []string          `json:"bound_cidrs,omitempty"`
	NotifyBefore    *time.Duration    `json:"notify_before,omitempty"`
	Reminders       []int             `json:"reminders,omitempty"`
	LeakResponse    string            `json:"leak_response"`
	CustomMetadata  map[string]string `json:"custom_metadata,omitempty"`

	// PreviousRefresh is the interval at which clients were told to look for new keys before the
	// role was changed. Some of them may sleep by it until PreviousRefreshUntil.
	PreviousRefresh      time.Duration `json:"refresh_former,omitempty"`
	PreviousRefreshUntil time.Time     `json:"refresh_former_until,omitzero"`

	// Changes says who has last changed what can refuse a client: enabled, scopes and bound_cidrs.
	// Older plugins recorded none.
	Changes map[string]Change `json:"changes,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Change says who has changed something, when and why.
type Change struct {
	Time time.Time `json:"time"`
	// Actor is the display name of the caller.
	Actor  string `json:"actor"`
	Reason string `json:"reason,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// New returns a role with every field at its default.
func New(name string) *Role {
	return &Role{
		Schema: Schema, Name: name,
		Prefix: token.DefaultPrefix, SecretLength: token.DefaultSecretLength,
		OverlapPeriod: 24 * time.Hour, MaxOverlapPeriod: 720 * time.Hour, DrainQuietPeriod: time.Hour,
		MaxAcceptedVersions: 3, MaxVersions: 10, RollbackWindow: 24 * time.Hour,
		Retrievable: true, Reminders: []int{50, 80, 95}, LeakResponse: LeakAlert,
	}
}

// Clone returns a copy that shares nothing with r that could be changed.
func (r *Role) Clone() *Role {
	c := *r
	c.Scopes, c.OverlapScopes = slices.Clone(r.Scopes), slices.Clone(r.OverlapScopes)
	c.BoundCIDRs, c.Reminders = slices.Clone(r.BoundCIDRs), slices.Clone(r.Reminders)
	c.RefreshInterval, c.NotifyBefore = clonePointer(r.RefreshInterval), clonePointer(r.NotifyBefore)
	c.CustomMetadata, c.Changes = maps.Clone(r.CustomMetadata), maps.Clone(r.Changes)
	return &c
}

func clonePointer(d *time.Duration) *time.Duration {
	if d == nil {
		return nil
	}
	return new(*d)
}

type roleFields Role

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (r Role) MarshalJSON() ([]byte, error) {
	if r.RotationPeriod > 0 {
		r.PeriodSchedule, r.PeriodWindow, r.RotationSchedule, r.RotationWindow = r.RotationSchedule, r.RotationWindow, "", 0
	}
	return jsonkeep.Marshal(roleFields(r))
}

// UnmarshalJSON reads a stored role and refuses a newer schema.
func (r *Role) UnmarshalJSON(data []byte) error {
	err := jsonkeep.Unmarshal(data, Schema, (*roleFields)(r))
	if r.RotationPeriod > 0 && r.PeriodSchedule != "" { // an older plugin that removes the period removes both
		r.RotationSchedule, r.RotationWindow = r.PeriodSchedule, r.PeriodWindow
	}
	r.PeriodSchedule, r.PeriodWindow = "", 0
	return err
}

// Format returns the form of the tokens of the role.
func (r *Role) Format() token.Format {
	return token.Format{Prefix: r.Prefix, SecretLength: r.SecretLength}
}

// Schedule returns when keys of the role rotate by themselves.
func (r *Role) Schedule() schedule.Spec {
	return schedule.Spec{
		Period: r.RotationPeriod, Cron: r.RotationSchedule, Window: r.RotationWindow,
		JitterPercent: r.RotationJitter, Disabled: r.DisableAutomatedRotation,
	}
}

// Policy returns the settings that the transitions of a key follow.
func (r *Role) Policy() keyring.Policy {
	return keyring.Policy{
		Disabled: r.Disabled, Overlap: r.OverlapPeriod, MaxOverlap: r.MaxOverlapPeriod, ExtendUntilDrained: r.ExtendUntilDrained, RollbackWindow: r.RollbackWindow,
		VersionTTL: r.VersionTTL, MaxAccepted: r.MaxAcceptedVersions, MaxVersions: r.MaxVersions,
	}
}

// Limits are what the role allows a key to do.
func (r *Role) Limits() keyring.Limits {
	l := keyring.Limits{Disabled: r.Disabled, Scopes: r.Scopes, BoundCIDRs: r.BoundCIDRs}
	if len(r.OverlapScopes) > 0 {
		l.OverlapScopes = r.OverlapScopes
	}
	return l
}

// Refresh returns refresh_interval, or its default: an hour or a quarter of the overlap,
// whichever is less, a minute without an overlap, never under a second.
func (r *Role) Refresh() time.Duration {
	switch {
	case r.RefreshInterval != nil:
		return *r.RefreshInterval
	case r.OverlapPeriod == 0:
		return time.Minute
	}
	return max(time.Second, min(time.Hour, (r.OverlapPeriod/4).Truncate(time.Second)))
}

// LongestRefresh returns the longest time for which a client may sleep at now before it looks for
// a new key: Refresh, or the longer interval that clients were told before the role was
// changed.
func (r *Role) LongestRefresh(now time.Time) time.Duration {
	if now.Before(r.PreviousRefreshUntil) {
		return max(r.PreviousRefresh, r.Refresh())
	}
	return r.Refresh()
}

// InheritRefresh prepares r to take the place of former at now. Clients that asked just before may
// still sleep by the interval that former told them. r remembers that interval if it tells
// clients to look more often, or if its keys can rotate earlier than clients expect, with an
// overlap that is over before they wake.
func (r *Role) InheritRefresh(former *Role, now time.Time) {
	refresh := former.LongestRefresh(now)
	sooner := former.Schedule() != r.Schedule() || r.ActivationDelay < former.ActivationDelay
	if refresh <= r.Refresh() && (refresh <= r.OverlapPeriod || !sooner) {
		return
	}
	r.PreviousRefresh, r.PreviousRefreshUntil = refresh, clock.Later(now.Add(former.Refresh()), former.PreviousRefreshUntil)
}

// RecordChanges records in r, which takes the place of former, which of the fields in Changes differ.
// former is nil for a new role. It reports whether any of them differs.
func (r *Role) RecordChanges(former *Role, c Change) bool {
	former = cmp.Or(former, New(r.Name))
	recorded := false
	for field, same := range map[string]bool{
		"enabled": r.Disabled == former.Disabled, "scopes": slices.Equal(r.Scopes, former.Scopes), "bound_cidrs": slices.Equal(r.BoundCIDRs, former.BoundCIDRs),
	} {
		if same {
			continue
		}
		if r.Changes == nil {
			r.Changes = map[string]Change{}
		}
		r.Changes[field], recorded = c, true
	}
	return recorded
}

// wakeSlack is how much longer than its ttl a client sleeps: Vault Agent adds
// a second, and a ttl is rounded up to whole seconds.
const wakeSlack = 2 * time.Second

// OverlapFor returns the overlap of a rotation that nobody watches, and that makes its version
// active at the given time. It is overlap_period, or longer if clients may still sleep by an
// interval that they were told before the role was changed. If max_overlap_period or
// max_accepted_versions does not allow that, wait is the time at which those clients have
// woken. Otherwise wait is zero.
func (r *Role) OverlapFor(active time.Time) (overlap time.Duration, wait time.Time) {
	awake := r.PreviousRefreshUntil.Add(wakeSlack)
	if r.OverlapPeriod >= r.PreviousRefresh+wakeSlack || !active.Before(awake) {
		return r.OverlapPeriod, time.Time{}
	}
	asleep := (awake.Sub(active) + time.Second - 1).Truncate(time.Second)
	if asleep > r.MaxOverlapPeriod || r.MaxAcceptedVersions == 1 {
		return r.OverlapPeriod, awake
	}
	return max(r.OverlapPeriod, asleep), time.Time{}
}

// Notify returns notify_before, or its default: a tenth of the interval between rotations.
func (r *Role) Notify() time.Duration {
	if r.NotifyBefore != nil {
		return *r.NotifyBefore
	}
	return (r.Schedule().MinInterval() / 10).Truncate(time.Second)
}

// SameSchedule reports whether the keys of r can stay indexed as they are when o takes its place.
// That is so if something is due for them at the same times. If a role is disabled, its keys
// need not be indexed anew; when it is enabled they need to, because those that came due
// meanwhile were not indexed again.
func (r *Role) SameSchedule(o *Role) bool {
	if r.Disabled && !o.Disabled {
		return false
	}
	sameLead := r.OverlapPeriod == o.OverlapPeriod && r.ActivationDelay == o.ActivationDelay
	return r.Schedule() == o.Schedule() && r.VersionTTL == o.VersionTTL && (sameLead || r.VersionTTL == 0) && r.MaxVersions == o.MaxVersions &&
		r.ExtendUntilDrained == o.ExtendUntilDrained && r.DrainQuietPeriod == o.DrainQuietPeriod &&
		r.Notify() == o.Notify() && slices.Equal(r.Reminders, o.Reminders)
}
