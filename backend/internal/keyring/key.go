// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Schema is the major version of the stored form of a Key. Additions do not
// change it; an entry with a higher one is refused.
const Schema = 1

// LeasedKeepTime is how long an ended leased key can still be read.
const LeasedKeepTime = 24 * time.Hour

// Key is one client's credential as it is stored: everything that a transition depends on, in
// one entry. Treat it as immutable; transitions return changed copies.
type Key struct {
	Schema int    `json:"schema"`
	ID     string `json:"key_id"`
	// Name is empty for a leased key.
	Name     string `json:"name,omitempty"`
	Role     string `json:"role"`
	Disabled bool   `json:"disabled,omitempty"`
	Imported bool   `json:"imported,omitempty"`
	// ImportDigest is the digest of the token with which an imported key began. It is kept for
	// as long as the key, so that repeating the import succeeds even when version 1 has been
	// removed. Older plugins stored none.
	ImportDigest *token.Digest `json:"import_digest,omitempty"`
	// SecondaryDigests are the digests of the tokens that were imported in addition to it. They
	// are kept for the same reason.
	SecondaryDigests []token.Digest `json:"beside_digests,omitempty"`
	// ImportCreatedTime is when the key was made elsewhere, as its import says.
	ImportCreatedTime time.Time `json:"import_created_time,omitzero"`
	// ImportEnded is set if the version of an imported token was revoked and has been removed
	// since.
	ImportEnded bool `json:"import_ended,omitempty"`
	// Scopes is nil if the key has the scopes of its role, also when those change.
	Scopes         *[]string         `json:"scopes,omitempty"`
	BoundCIDRs     []string          `json:"bound_cidrs,omitempty"`
	CustomMetadata map[string]string `json:"custom_metadata,omitempty"`
	CreatedTime    time.Time         `json:"created_time"`
	// CreatedBy and CreatedByID say who has made the key, as in Version. Older plugins stored
	// neither: see Creator.
	CreatedBy   string `json:"created_by,omitempty"`
	CreatedByID string `json:"created_by_id,omitempty"`
	// ExpireTime is when the key as a whole expires, zero for never. It ends no version: see
	// Closed. ExpiryWarned is the last time at which this end was told: ExpireTime itself if
	// key.expired was recorded, and earlier for key.expiring.
	ExpireTime   time.Time `json:"expire_time,omitzero"`
	ExpiryWarned time.Time `json:"expiry_told,omitzero"`
	Lease        *Lease    `json:"lease,omitempty"`

	// Versions are in ascending order of their numbers.
	Versions []Version `json:"versions,omitempty"`

	// LastRotation is what the next automatic rotation counts from.
	LastRotation time.Time `json:"last_rotation,omitzero"`
	// RotateAt, if set, replaces the next time of the schedule: for a rotation that was delayed
	// by an outage or is blocked, or if the key needs a new version before that time.
	RotateAt time.Time `json:"rotate_at,omitzero"`
	// EndedByForce is set if somebody left the key without an active version, until one is
	// active again.
	EndedByForce bool `json:"ended_by_force,omitempty"`
	// Unclaimed is set if nobody could claim the active version when it was promoted. Clients
	// then have only the previous one, until another becomes active.
	Unclaimed bool `json:"unclaimed,omitempty"`
	// Blocked is why a rotation or promotion that is due has to wait, empty if none has.
	Blocked string `json:"blocked,omitempty"`
	// DueMinute is the minute since 1970 under which the key is listed in the due index, 0 if
	// nothing is due.
	DueMinute int64 `json:"next_tick,omitempty"`
	// Recorded is the time of the latest transition. Now returns no earlier time, even if the
	// wall clock was set back.
	Recorded time.Time `json:"recorded,omitzero"`

	// Requests and Attempts are earlier requests that may be repeated.
	Requests []Request `json:"requests,omitempty"`
	Attempts []Request `json:"attempts,omitempty"`
	// Jobs are the jobs and incidents that have changed the key and are not over.
	Jobs []AppliedJob `json:"jobs,omitempty"`
	// StoredJob is the last bulk job in Jobs, for version 0.1.0. It is set only in the stored
	// form.
	StoredJob string  `json:"job,omitempty"`
	History   []Event `json:"history,omitempty"`
	// EventSeq is the number of the last event of the key.
	EventSeq uint64 `json:"event_seq,omitempty"`
	// Unqueued are the events that have not been copied to the outbox yet. They are committed with
	// the transition that made them.
	Unqueued []Event `json:"owed,omitempty"`
	// UnqueuedDropped counts the events that were removed from Unqueued because there were too many.
	UnqueuedDropped uint64 `json:"owed_dropped,omitempty"`
	// Announced is the time of the planned rotation for which rotation.upcoming was recorded
	// last.
	Announced time.Time `json:"announced,omitzero"`
	// Confirmations say which instance of the client uses which version.
	Confirmations []Confirmation `json:"confirmations,omitempty"`
	// HandoverID is the id of the last hand-over code for the key. Earlier codes are refused.
	HandoverID string `json:"handover_id,omitempty"`

	// Deleted is when the key was deleted, zero if it was not. A deleted key is stored as a
	// tombstone with its compromised versions.
	Deleted time.Time `json:"deleted_time,omitzero"`
	// Cleanup lists what is still to be removed of a deleted key, nil once that is done.
	Cleanup *Cleanup `json:"cleanup,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Confirmation is the statement of a client instance that it uses a version.
type Confirmation struct {
	Instance string    `json:"instance"`
	Version  int       `json:"version"`
	Time     time.Time `json:"time"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Cleanup lists the index entries of a deleted key.
type Cleanup struct {
	Name     string   `json:"name,omitempty"`
	Role     string   `json:"role,omitempty"`
	Imported []string `json:"imported,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

type keyFields Key

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (k Key) MarshalJSON() ([]byte, error) {
	k.StoredJob = k.lastBulkJob()
	return jsonkeep.Marshal(keyFields(k))
}

// UnmarshalJSON reads a stored key. It refuses one that this code must not change: it has a
// newer schema, or its versions are not valid.
func (k *Key) UnmarshalJSON(data []byte) error {
	if err := jsonkeep.Unmarshal(data, Schema, (*keyFields)(k)); err != nil {
		return err
	}
	if err := k.takeOverJob(); err != nil {
		return err
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.State == StateUnknown || v.Number < 1 || i > 0 && v.Number <= k.Versions[i-1].Number {
			return fmt.Errorf("version at position %d is not valid", i)
		}
	}
	return nil
}

// NameOrID returns the name of the key, or its id if it has none.
func (k *Key) NameOrID() string { return cmp.Or(k.Name, k.ID) }

// Label names the key in messages: by its name, or by its id if it has none.
func (k *Key) Label() string {
	if k.Name != "" {
		return fmt.Sprintf("key %q", k.Name)
	}
	return fmt.Sprintf("leased key %q", k.ID)
}

// RollingOver reports whether a rollover of a named key is under way: a version
// is pending, or superseded and still accepted, or retired so lately that it
// could be restored for clients left behind.
func (k *Key) RollingOver() bool {
	if k.Leased() || !k.Deleted.IsZero() {
		return false
	}
	return slices.ContainsFunc(k.Versions, func(v Version) bool {
		return v.State == StatePending && !v.AwaitsUse() || v.State == StateRetiring && !v.AwaitsRotation() || v.LeftBehind()
	})
}

// Leased reports whether the key lives by leases.
func (k *Key) Leased() bool { return k.Lease != nil }

// MadeFrom reports whether the key was created by importing the token with digest d.
func (k *Key) MadeFrom(d token.Digest) bool {
	if k.ImportDigest != nil {
		return k.ImportDigest.Equal(d)
	}
	return slices.ContainsFunc(k.Versions, func(v Version) bool { return v.Imported && v.Digest.Equal(d) })
}

// MadeTime returns when the key was made, here or elsewhere.
func (k *Key) MadeTime() time.Time {
	if !k.ImportCreatedTime.IsZero() {
		return k.ImportCreatedTime
	}
	return k.CreatedTime
}

// Creator returns who has made the key: the display name of the caller, and its entity, or the
// accessor of its token. Both are empty for a key of an older plugin whose history does not
// reach back to then.
func (k *Key) Creator() (name, id string) {
	if k.CreatedBy == "" && len(k.History) > 0 && k.History[0].Type == EventKeyCreated {
		created := &k.History[0]
		return created.Actor, cmp.Or(created.EntityID, created.Accessor)
	}
	return k.CreatedBy, k.CreatedByID
}

// Now returns t, or Recorded if the wall clock was set back behind that.
func (k *Key) Now(t time.Time) time.Time { return clock.Later(t, k.Recorded) }

// Version returns a copy of the version with this number.
func (k *Key) Version(number int) (Version, bool) {
	if i := k.index(number); i >= 0 {
		return k.Versions[i], true
	}
	return Version{}, false
}

// Active returns a copy of the active version. There is none if it was ended by force or by its
// age, and no other is active yet.
func (k *Key) Active() (Version, bool) { return k.inState(StateActive) }

// Pending returns a copy of the pending version.
func (k *Key) Pending() (Version, bool) { return k.inState(StatePending) }

// Latest returns the highest version number given out so far.
func (k *Key) Latest() int {
	if len(k.Versions) == 0 {
		return 0
	}
	return k.Versions[len(k.Versions)-1].Number
}

// Accepted returns the numbers of the versions that are accepted at now.
func (k *Key) Accepted(now time.Time) []int {
	now = k.Now(now)
	var numbers []int
	for i := range k.Versions {
		if k.Versions[i].AcceptedAt(now) {
			numbers = append(numbers, k.Versions[i].Number)
		}
	}
	return numbers
}

// AllEnded reports whether no version is accepted any more, and when the last
// one ended.
func (k *Key) AllEnded(now time.Time) (bool, time.Time) {
	now = k.Now(now)
	var last time.Time
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.AcceptedAt(now) {
			return false, time.Time{}
		}
		end := v.EndedTime
		if timed, ok := v.timedEnd(); ok {
			end = timed
		}
		if end.After(last) {
			last = end
		}
	}
	return true, last
}

func (k *Key) inState(s State) (Version, bool) {
	for i := range k.Versions {
		if k.Versions[i].State == s {
			return k.Versions[i], true
		}
	}
	return Version{}, false
}

func (k *Key) index(number int) int {
	i, found := slices.BinarySearchFunc(k.Versions, number, func(v Version, n int) int { return v.Number - n })
	if !found {
		return -1
	}
	return i
}

// at returns the version with this number, which must exist, so that it can be changed in
// place.
func (k *Key) at(number int) *Version { return &k.Versions[k.index(number)] }

// Clone returns a copy that shares nothing that a transition changes.
func (k *Key) Clone() *Key {
	c := *k
	c.Versions = slices.Clone(k.Versions)
	c.Requests = slices.Clone(k.Requests)
	c.Attempts = slices.Clone(k.Attempts)
	c.Jobs = slices.Clone(k.Jobs)
	c.History = slices.Clone(k.History)
	c.Unqueued = slices.Clone(k.Unqueued)
	c.Confirmations = slices.Clone(k.Confirmations)
	return &c
}
