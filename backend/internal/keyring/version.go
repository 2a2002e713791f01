// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Material is the secret of a version that is to be made.
type Material struct {
	// Digest is the SHA-256 of the whole token.
	Digest token.Digest
	// Sealed is the encrypted token, nil where no plaintext is kept. This
	// package never looks inside it.
	Sealed []byte
	// SealedForClaim is the encrypted token if Sealed is nil but a webhook can deliver a claim code
	// for it. It is deleted as soon as the outbox has it.
	SealedForClaim []byte
	// ExpireTime is the end of a token that is imported in addition to another one, zero for none.
	ExpireTime time.Time
}

// Version is one secret of a key, as it was last stored. StateAt and AcceptedAt tell what holds
// at a given time.
type Version struct {
	Number int          `json:"version"`
	State  State        `json:"state"`
	Digest token.Digest `json:"digest"`
	Sealed []byte       `json:"sealed,omitempty"`
	// SealedForClaim is the encrypted token of a version whose plaintext is not kept. It is there
	// while the version is pending, and until the outbox has its version.activated event, from
	// which the client gets a claim code. Apart from that only the repetition of a lost answer
	// reads it: for static-creds and rollbacks there is no plaintext.
	SealedForClaim []byte `json:"handover,omitempty"`
	// Imported is set if the token was made elsewhere. It has no key id in it, and is found by
	// its digest.
	Imported bool `json:"imported,omitempty"`
	// Secondary is set on a version that was imported in addition to the active one, until it
	// becomes active itself. Such versions do not count towards Policy.MaxAccepted.
	Secondary bool `json:"beside,omitempty"`

	CreatedTime   time.Time `json:"created_time"`
	ActivatedTime time.Time `json:"activated_time,omitzero"`
	// CreatedBy is the display name of the caller, and CreatedByID its entity, or the accessor
	// of its token if it has no entity. Older plugins stored neither.
	CreatedBy   string `json:"created_by,omitempty"`
	CreatedByID string `json:"created_by_id,omitempty"`

	// PromoteAt is when a pending version becomes active. The planned fields are options of the
	// rotation that made it, which take effect then.
	PromoteAt       time.Time     `json:"promote_at,omitzero"`
	PlannedOverlap  time.Duration `json:"planned_overlap,omitempty"`
	PlannedScopes   []string      `json:"planned_scopes,omitzero"`
	PlannedEndOlder bool          `json:"planned_end_older,omitempty"`

	// SupersededBy is the version that took the place of this one, at SupersededTime.
	SupersededBy   int       `json:"superseded_by,omitempty"`
	SupersededTime time.Time `json:"superseded_time,omitzero"`
	// OverlapEnds is the end of the overlap that clients are given, and AcceptedUntil the end
	// that verifiers enforce. AcceptedUntil is later only if the version is accepted until it
	// has drained.
	OverlapEnds   time.Time `json:"overlap_ends,omitzero"`
	AcceptedUntil time.Time `json:"accepted_until,omitzero"`
	// OverlapScopes limit the version once it is superseded. Nil is no limit. An empty list
	// leaves no scopes, and must be stored as such.
	OverlapScopes []string `json:"overlap_scopes,omitzero"`
	// RollbackWindow is the one that the role had when the version was superseded, and 0 for a
	// leased or leaked version, which never comes back.
	RollbackWindow time.Duration `json:"rollback_window,omitempty"`

	// ExpireTime is when the version reaches its maximum age (version_ttl) or the end of its
	// lease, zero for never.
	ExpireTime time.Time `json:"expire_time,omitzero"`
	EndedTime  time.Time `json:"ended_time,omitzero"`
	// RestorableUntil is the end of the time in which a retired version can
	// be rolled back to or extended, never past its ExpireTime. Zero means
	// that it cannot.
	RestorableUntil time.Time `json:"restorable_until,omitzero"`
	Reason          string    `json:"reason,omitempty"`

	// ForfeitedTime is when the version was ended for good although it could still be restored.
	ForfeitedTime time.Time `json:"forfeited_time,omitzero"`
	// Incident is the UID of the incident that ended the version, or that made it as the
	// successor of a leaked one.
	Incident string `json:"incident,omitempty"`
	// EndsCompromised is set on a leaked version that is still accepted for an overlap. However
	// that ends, the version becomes compromised, not retired.
	EndsCompromised bool `json:"ends_compromised,omitempty"`

	// FirstReadTime is when a client first got the version from static-creds or with a claim
	// code.
	FirstReadTime time.Time `json:"first_read_time,omitzero"`
	// FirstUsedTime is when version.first_used was recorded.
	FirstUsedTime time.Time `json:"first_used_time,omitzero"`
	// ExchangedFor are the versions in exchange for which holders got this one, and HandedTo the
	// networks of the holders. See InExchangeFor.
	ExchangedFor []int    `json:"exchanged_for,omitempty"`
	HandedTo     []string `json:"handed_to,omitempty"`
	// DoubtedTime is when a holder first got it from a network in which the key was never used.
	// Key.Doubtful reads it.
	DoubtedTime time.Time `json:"doubted_time,omitzero"`
	// Reminded is the last of the role's reminders that was handled, in percent of the overlap.
	Reminded int `json:"reminded,omitempty"`
	// JudgedAtPercent is the last point at which the rollover was judged, in percent of the overlap.
	JudgedAtPercent int `json:"looked,omitempty"`
	// Health is the last recorded health of the rollover away from this version.
	Health string `json:"health,omitempty"`
	// HealthTime is when Health was recorded.
	HealthTime time.Time `json:"health_time,omitzero"`
	// StaleBefore counts the uses that had been refused after the end of the version when it
	// was restored from that end. Only later ones show that the present rollover has left
	// clients behind.
	StaleBefore uint64 `json:"stale_before,omitempty"`
	// Watched is set on a retired version while it can be restored. Its rollover counts as
	// under way for that time, because clients that were left behind can still be helped.
	Watched bool `json:"watched,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// life returns the fields that decide, with the time, whether the version is accepted.
func (v *Version) life() record.Life {
	l := record.Life{
		State: v.State, SupersededTime: v.SupersededTime, OverlapEnds: v.OverlapEnds,
		AcceptedUntil: v.AcceptedUntil, ExpireTime: v.ExpireTime, EndedTime: v.EndedTime,
	}
	if v.EndsCompromised {
		l.CompromisedAt, _ = l.TimedEnd()
	}
	return l
}

// StateAt returns the state at now. A version whose overlap, maximum age or lease is over is
// retired, or compromised if it has leaked, even if that has not been recorded yet.
func (v *Version) StateAt(now time.Time) State {
	l := v.life()
	return l.StateAt(now)
}

// timedEnd returns the time at which the version ends by itself. It returns false if there is
// no such time, or if the version has ended already.
func (v *Version) timedEnd() (time.Time, bool) {
	l := v.life()
	return l.TimedEnd()
}

// ExpiredAt reports whether the version is past its maximum age or its lease.
func (v *Version) ExpiredAt(now time.Time) bool {
	return !v.ExpireTime.IsZero() && !now.Before(v.ExpireTime)
}

// AcceptedAt reports whether the version is accepted at now by its own state and times. The key
// as a whole may still be refused, see Closed. A zero Version is never accepted.
func (v *Version) AcceptedAt(now time.Time) bool {
	state := v.StateAt(now)
	return state != StateUnknown && !state.Ended()
}

// RestorableAt reports whether the version is retired and can still be made
// active or retiring again.
func (v *Version) RestorableAt(now time.Time) bool {
	return v.StateAt(now) == StateRetired && now.Before(v.restorableUntil()) && !v.ExpiredAt(now)
}

// RestorableEnd returns until when a retired version can be restored, even if its retirement
// has not been recorded yet. That may be in the past. Zero means that it cannot be restored.
func (v *Version) RestorableEnd(now time.Time) time.Time {
	if v.RestorableAt(now) {
		return v.restorableUntil()
	}
	return v.RestorableUntil
}

// restorableUntil returns the end of the rollback window. It computes it if the retirement has
// not been recorded yet.
func (v *Version) restorableUntil() time.Time {
	if v.State == StateRetiring {
		return clock.NoLater(v.AcceptedUntil.Add(v.RollbackWindow), v.ExpireTime)
	}
	return v.RestorableUntil
}

// prunable reports whether the version may be removed from the key, once it can no longer be
// restored or the entry gets too large.
func (v *Version) prunable() bool { return v.State == StateRetired || v.State == StateRevoked }

// EndedAt returns when the version ended, or zero if it has not ended at now.
func (v *Version) EndedAt(now time.Time) time.Time {
	l := v.life()
	return l.EndedAt(now)
}

// retire records that v ended at the time at. Its plaintext is kept as long as v can be
// restored, and otherwise dropped. If v has leaked, it becomes compromised instead.
func (v *Version) retire(at time.Time, reason string) {
	if v.EndsCompromised {
		v.end(StateCompromised, at, reason)
		return
	}
	v.State = StateRetired
	v.EndedTime = at
	v.Reason = reason
	if v.AcceptedUntil.IsZero() || v.AcceptedUntil.After(at) {
		v.AcceptedUntil = at
	}
	v.RestorableUntil, v.SealedForClaim = time.Time{}, nil
	if v.RollbackWindow > 0 && !v.ExpiredAt(at) {
		v.RestorableUntil = clock.NoLater(at.Add(v.RollbackWindow), v.ExpireTime)
	} else {
		v.Sealed = nil
	}
	v.Watched = v.SupersededBy > 0 && !v.RestorableUntil.IsZero()
}

// endEvent returns the type of the event for an end that was just recorded.
func (v *Version) endEvent() EventType {
	switch v.State { //nolint:exhaustive // the others are no ends
	case StateCompromised:
		return EventVersionCompromised
	case StateRevoked:
		return EventVersionRevoked
	}
	return EventVersionRetired
}

// LeftBehind reports whether v is retired after a rollover and can still be restored for
// clients that have not moved. It reads no clock: it returns what is recorded.
func (v *Version) LeftBehind() bool {
	return v.State == StateRetired && v.SupersededBy > 0 && (v.Watched || len(v.Sealed) > 0)
}

// end records an end that cannot be undone: state is revoked or compromised. A version that has
// leaked becomes compromised in either case.
func (v *Version) end(state State, at time.Time, reason string) {
	if v.EndsCompromised {
		state = StateCompromised
	}
	if v.EndedTime.IsZero() || v.EndedTime.After(at) {
		v.EndedTime = at
	}
	if at.Before(v.RestorableUntil) {
		v.ForfeitedTime = at
	}
	v.State = state
	v.Reason = reason
	v.Sealed, v.SealedForClaim = nil, nil
	v.RestorableUntil = time.Time{}
	if v.AcceptedUntil.After(at) {
		v.AcceptedUntil = at
	}
}

// WithRead returns a copy of k with now as the FirstReadTime of the version. It returns k
// itself if the version has one already, or does not exist.
func (k *Key) WithRead(version int, now time.Time) *Key {
	i := k.index(version)
	if i < 0 || !k.Versions[i].FirstReadTime.IsZero() {
		return k
	}
	n := k.Clone()
	n.SetFirstRead(version, k.Now(now))
	return n
}

// SetFirstRead does what WithRead does, but changes k in place.
func (k *Key) SetFirstRead(version int, now time.Time) {
	if i := k.index(version); i >= 0 && k.Versions[i].FirstReadTime.IsZero() {
		k.Versions[i].FirstReadTime = now
	}
}

// Collected reports whether the client of a key has this version. Whoever imported a key has it.
func (v *Version) Collected() bool {
	return v.Imported || !v.FirstReadTime.IsZero() || !v.FirstUsedTime.IsZero()
}
