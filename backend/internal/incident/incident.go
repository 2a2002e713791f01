// SPDX-License-Identifier: MPL-2.0

package incident

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// Mode is what is decided about the affected versions.
type Mode string

// The modes of an incident.
const (
	// Replace ends them, and makes a successor for each that was active.
	Replace Mode = "replace"
	// End ends them without a successor.
	End Mode = "end"
	// Rotate makes the successor and accepts them for an overlap.
	Rotate Mode = "rotate"
	// Decide does nothing yet.
	Decide Mode = "decide"
)

// EndsAtOnce reports whether the mode leaves the affected versions no time.
func (m Mode) EndsAtOnce() bool { return m == Replace || m == End }

// Modes are all of them.
var Modes = []Mode{Replace, End, Rotate, Decide}

// State is how far an incident is.
type State string

// The states of an incident.
const (
	Undecided State = "decide"
	Working   State = "working"
	Paused    State = "paused"
	// Waiting is set once the work is done and the checklist has items left.
	Waiting   State = "waiting"
	Completed State = "completed"
	Closed    State = "closed"
)

// States are all of them.
var States = []State{Undecided, Working, Paused, Waiting, Completed, Closed}

const (
	schema = 1
	// maxEntry bounds the entry of an incident, in bytes.
	maxEntry = 64 << 10
	// maxFailures is how many keys an incident describes that could not be changed, and
	// maxWaiting how many clients it names whose new key is not in use yet. It counts all of
	// them.
	maxFailures = 20
	maxWaiting  = 100
	// maxFault bounds the text of one failure, and maxOpener the name of the person who opened
	// the incident, in bytes.
	maxFault  = 200
	maxOpener = 256
	// DefaultQuiet is how long nobody may try the old keys before they count as
	// forgotten.
	DefaultQuiet = 24 * time.Hour
)

// Incident is an incident as it is stored. Treat it as a value: Records.Change changes it.
type Incident struct {
	Schema int    `json:"schema"`
	ID     string `json:"id"`
	// UID is the ID with a part that is new for each incident. Keys and versions are marked
	// with it, so that a later incident with the same ID is not taken for this one.
	UID string `json:"mark"`

	Mode      Mode   `json:"mode"`
	Reason    string `json:"reason,omitempty"`
	Reference string `json:"reference,omitempty"`
	// Role is the role whose keys are all affected. If it is empty, single keys are affected,
	// which were named or whose tokens were given. Keys is their number. They are stored apart,
	// see Register.Targets.
	Role string `json:"role,omitempty"`
	Keys int    `json:"keys,omitempty"`
	// UnknownTokens is how many of the given tokens belong to no key.
	UnknownTokens int `json:"unknown_tokens,omitempty"`

	Overlap       time.Duration `json:"overlap,omitempty"`
	OverlapScopes []string      `json:"overlap_scopes,omitzero"`
	QuietPeriod   time.Duration `json:"quiet_period"`

	// Source and URL are what the report of a leak says about where it was found. Reports
	// counts how often it was reported.
	Source  string `json:"source,omitempty"`
	URL     string `json:"url,omitempty"`
	Reports int    `json:"reports,omitempty"`

	Actor    string `json:"actor,omitempty"`
	EntityID string `json:"entity_id,omitempty"`
	Accessor string `json:"accessor,omitempty"`
	// Request is Vault's id of the last request that opened or changed it.
	Request string `json:"request,omitempty"`

	Opened time.Time `json:"opened_time"`
	// Started is when the work began. Versions that were made later are not affected.
	Started   time.Time `json:"started_time,omitzero"`
	Finished  time.Time `json:"finished_time,omitzero"`
	Completed time.Time `json:"completed_time,omitzero"`
	Closed    time.Time `json:"closed_time,omitzero"`
	Paused    bool      `json:"paused,omitempty"`

	Work Work `json:"work"`

	Counts Counts `json:"counts,omitzero"`
	// AsOf is the time at which the counts and the waiting clients were right. It is zero if they are out of
	// date, or from commit 433cc90.
	AsOf time.Time `json:"as_of,omitzero"`
	// ToldTime is when the last client got its key, and AdoptedTime when the last one first used it.
	ToldTime    time.Time `json:"told_time,omitzero"`
	AdoptedTime time.Time `json:"adopted_time,omitzero"`
	// SecondaryEnds is when the last overlap of Counts.Secondary ends.
	SecondaryEnds time.Time `json:"secondary_ends,omitzero"`
	// CountsMade and MissingSuccessorsKnown say that bitmaps have what commit 433cc90 has counted. They are
	// unset once the keys were counted. That commit would otherwise miss the bitmaps after a
	// downgrade, and take the incident for completed.
	CountsMade             bool `json:"counts_made,omitempty"`
	MissingSuccessorsKnown bool `json:"unmade_known,omitempty"`
	// Waiting has clients who do not use their new key yet, maxWaiting at most.
	Waiting []Client `json:"holders,omitempty"`
	Tried   Tried    `json:"tried,omitzero"`

	// Passed has the items of the checklist that have passed, and since when. Waived are those
	// that somebody did not wait for when closing the incident. CloseNote is the reason.
	Passed    map[Item]time.Time `json:"passed,omitempty"`
	Waived    []Item             `json:"waived,omitempty"`
	CloseNote string             `json:"close_note,omitempty"`

	Timeline Timeline `json:"timeline"`
	// Unqueued are the types of the events that are still to be sent. ToldCompleted is set once the
	// event of completion was among them, which is sent only once.
	Unqueued      []string `json:"owed,omitempty"`
	ToldCompleted bool     `json:"told_completed,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Work says how far the work of an incident is.
type Work struct {
	// cursor is the last key that is done.
	cursor
	// Done is how many keys have affected versions, and Versions how many there are. Unended is how
	// many keys could not be changed, so that these versions are still accepted.
	Done     int `json:"done,omitempty"`
	Versions int `json:"versions,omitempty"`
	Unended  int `json:"unended,omitempty"`
	// The next fields have Counts.Clients, Counts.MissingSuccessors and Failed for commit 433cc90, which has kept
	// Counts only here. Lost is how many keys it had counted as these, and that were deleted since.
	OldClients           int `json:"successors,omitempty"`
	OldMissingSuccessors int `json:"unmade,omitempty"`
	OldFailed            int `json:"failed,omitempty"`
	Lost                 int `json:"lost,omitempty"`
	// Complete is set if the work goes through the keys again after it has ended all leaked
	// versions. A key without the UID of the incident was then made since.
	Complete bool `json:"complete,omitempty"`
	// Failures describe the first of the failed keys.
	Failures []Failure `json:"failures,omitempty"`
	// Ends is when the last affected version ends, or has ended. Changed is when that was last
	// decided about any of them.
	Ends    time.Time `json:"ends_time,omitzero"`
	Changed time.Time `json:"changed_time,omitzero"`
}

// cursor is a place among the keys of an incident: the part of the role, or of the targets, and the
// last key before it.
type cursor struct {
	Part  int    `json:"part,omitempty"`
	After string `json:"after,omitempty"`
}

// Failed returns how many keys need somebody: they could not be changed, or have no new version.
func (i *Incident) Failed() int { return i.Work.Unended + i.Counts.MissingSuccessors }

// Failure says why a key could not be done. NoSuccessor is set if it has ended, and somebody has to
// make its new version.
type Failure struct {
	Key         string `json:"key"`
	Error       string `json:"error"`
	NoSuccessor bool   `json:"unmade,omitempty"`
}

// Client is a client whose new key is not in use yet. NoSuccessor is why somebody has to make it. ToldOnly is set
// if the client has not fetched it, but was told of it by ToldBy at ToldTime, as far as that is known.
type Client struct {
	KeyID       string `json:"key_id,omitempty"`
	Name        string `json:"name"`
	Told        bool   `json:"told,omitempty"`
	NoSuccessor string `json:"unmade,omitempty"`

	ToldOnly bool      `json:"noted,omitempty"`
	ToldBy   string    `json:"told_by,omitempty"`
	ToldTime time.Time `json:"told_time,omitzero"`
}

// Tried describes the last use of an affected version after its end, and counts all of them.
type Tried struct {
	Time   time.Time `json:"time,omitzero"`
	Key    string    `json:"key,omitempty"`
	Source string    `json:"source,omitempty"`
	Count  uint64    `json:"count,omitempty"`
	// Networks are the known client networks of the last use, or of the uses that were reported with it.
	Networks string `json:"networks,omitempty"`
}

// Target is a key that an incident is about. If Versions is nil, all are affected that were
// accepted or restorable between its opening and the beginning of its work.
//
// Digests are those of given tokens whose key could not be read, because its entry is damaged.
// Versions then is not nil. The work finds the versions once somebody has mended the entry.
type Target struct {
	KeyID    string         `json:"key_id"`
	Versions []int          `json:"versions,omitzero"` // empty is not absent
	Digests  []token.Digest `json:"digests,omitempty"`
}

// Names reports whether v is one of the versions that t names.
func (t Target) Names(v *keyring.Version) bool {
	return slices.Contains(t.Versions, v.Number) || slices.ContainsFunc(t.Digests, v.Digest.Equal)
}

type stored Incident

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (i Incident) MarshalJSON() ([]byte, error) { return jsonkeep.Marshal(stored(i)) }

// UnmarshalJSON reads a stored incident and refuses one of a newer schema.
func (i *Incident) UnmarshalJSON(data []byte) error {
	if err := jsonkeep.Unmarshal(data, schema, (*stored)(i)); err != nil {
		return err
	}
	if w := &i.Work; i.AsOf.IsZero() {
		i.Counts = Counts{Clients: w.OldClients, MissingSuccessors: w.OldMissingSuccessors, Successors: max(0, w.OldClients-w.OldMissingSuccessors-w.Lost)}
	}
	if i.ID == "" || IDOf(i.UID) != i.ID || !slices.Contains(Modes, i.Mode) {
		return errors.New("the incident does not say what it is about")
	}
	return nil
}

// encode returns the stored form of the incident. If that is too large, because much of what
// people have written has to be escaped, it drops lines of the timeline, and then descriptions
// of waiting clients and failures.
func (i *Incident) encode() (json.RawMessage, error) {
	i.Work.OldClients, i.Work.OldMissingSuccessors, i.Work.OldFailed = i.Counts.Clients, i.Counts.MissingSuccessors, i.Failed()
	for {
		data, err := json.Marshal(i)
		switch {
		case err != nil || len(data) < maxEntry:
			return data, err
		case len(i.Timeline.Lines) > fewLines:
			i.Timeline.drop(len(data) - maxEntry)
		case len(i.Waiting) > maxNamed:
			i.Waiting = i.Waiting[:len(i.Waiting)-1]
		case len(i.Work.Failures) > 0:
			i.Work.Failures = i.Work.Failures[:len(i.Work.Failures)-1]
		default:
			return data, nil
		}
	}
}

// IDOf returns the id of the incident with this UID, or "" if it is no UID of one.
func IDOf(uid string) string { return uid[:max(0, strings.LastIndexByte(uid, '.'))] }

// State returns how far the incident is.
func (i *Incident) State() State {
	switch {
	case !i.Closed.IsZero():
		return Closed
	case i.Mode == Decide:
		return Undecided
	case !i.Completed.IsZero():
		return Completed
	case !i.Finished.IsZero():
		return Waiting
	case i.Paused:
		return Paused
	}
	return Working
}

// Percent returns how much of the work is done.
func (i *Incident) Percent() int {
	switch {
	case !i.Finished.IsZero():
		return 100
	case i.Role != "":
		return i.Work.Part * 100 / store.Shards
	case i.Keys > 0:
		return min(99, i.Work.Done*100/i.Keys)
	}
	return 0
}

// clone returns a copy that shares nothing that a change touches.
func (i *Incident) clone() *Incident {
	c := *i
	c.Work.Failures = slices.Clone(i.Work.Failures)
	c.Waiting = slices.Clone(i.Waiting)
	c.Waived = slices.Clone(i.Waived)
	c.Unqueued = slices.Clone(i.Unqueued)
	c.Timeline = i.Timeline.clone()
	c.Passed = make(map[Item]time.Time, len(i.Passed))
	for item, at := range i.Passed {
		c.Passed[item] = at
	}
	return &c
}

// equal reports whether both are stored in the same way.
func (i *Incident) equal(other *Incident) bool {
	a, errA := json.Marshal(i)
	b, errB := json.Marshal(other)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

// Leak returns what the incident does to one of its keys. For an undecided one, that is what a
// decision at now would be about.
func (i *Incident) Leak(t Target, now time.Time) keyring.Leak {
	l := keyring.Leak{
		Incident: i.UID, Versions: t.Versions, Digests: t.Digests, Opened: i.Opened, Since: i.Started, Clock: now,
		Named: i.Role == "", Complete: i.Work.Complete,
	}
	if l.Since.IsZero() {
		l.Since = now
	}
	if i.Mode == Rotate {
		l.Overlap, l.Scopes = i.Overlap, i.OverlapScopes
	}
	return l
}

// Start begins the work. It affects no version that is made later.
func (i *Incident) Start(mode Mode, now time.Time, actor string) {
	i.Mode, i.Started = mode, now
	i.Timeline.Add(now, actor, startedText[mode])
}

var startedText = map[Mode]string{
	Replace: "began to end the affected versions and to make their successors",
	End:     "began to end the affected versions",
	Rotate:  "began to rotate the affected keys",
}

// Again makes the work go through all keys once more, because some have failed. Those that are
// done stay as they are.
func (i *Incident) Again() {
	i.Finished, i.Completed = time.Time{}, time.Time{}
	i.Paused = false           // a pause during the last keys came too late
	delete(i.Passed, ItemEdge) // verifiers may not know what ends now
	i.Work = Work{Ends: i.Work.Ends, Changed: i.Work.Changed, Complete: i.Work.Complete || i.Work.Unended == 0}
}
