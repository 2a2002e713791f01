// SPDX-License-Identifier: MPL-2.0

package keyring

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
)

// AppliedJob is what a key remembers of a job or an incident that has changed it. It is committed
// with the change, so that a job which begins again after a crash changes each key once.
type AppliedJob struct {
	// ID is the id of the job, or the UID of the incident.
	ID string `json:"id"`
	// Retired is the number of versions that the job has ended at once, or that the incident is
	// about.
	Retired int `json:"retired,omitempty"`
	// Versions are the versions that the incident is about. See Affects.
	Versions []int `json:"versions,omitempty"`
	// Needs is the first version with which the client is safe after the leak: the successor, or
	// the version that was active already. It is 0 if the client is to get none.
	Needs int `json:"needs,omitempty"`
	// Version is the successor that an incident has made, or promoted, in place of the versions
	// that it ended. If Unread is set, it is the number of the next version, which somebody
	// still has to make. It is 0 if there is to be no successor.
	Version int `json:"version,omitempty"`
	// NoSuccessor is why an incident that was to make a successor has made none: nobody could have
	// read it.
	NoSuccessor string `json:"unread,omitempty"`
	// ToldVersion is the version of which a person has told the client, as that person has noted. It
	// does not mean that the client has fetched it. ToldBy and ToldTime are who has noted it and when,
	// and empty if only a bitmap of commit 433cc90 has the note.
	ToldVersion int       `json:"told_version,omitempty"`
	ToldBy      string    `json:"told_by,omitempty"`
	ToldTime    time.Time `json:"told_time,omitzero"`
	// Place is the bit of the key in the bitmaps that commit 433cc90 has stored of an incident.
	Place int `json:"place,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// Affects reports whether the incident is about v. Commit 433cc90 has stored that only in v.
func (m *AppliedJob) Affects(v *Version) bool {
	if len(m.Versions) == 0 && m.Needs == 0 {
		return v.Incident == m.ID && v.Number != m.Version // the successor has the UID, too
	}
	return slices.Contains(m.Versions, v.Number)
}

// FindJob returns what the key remembers of a job or an incident. It returns false if that has
// not changed the key.
func (k *Key) FindJob(job string) (AppliedJob, bool) {
	for _, m := range k.Jobs {
		if m.ID == job {
			return m, true
		}
	}
	return AppliedJob{}, false
}

// WithJob returns a copy of k that remembers m, and forgets the jobs for which over returns true.
func (k *Key) WithJob(m AppliedJob, over func(job string) bool) *Key {
	n := k.Clone()
	n.Jobs = slices.DeleteFunc(n.Jobs, func(old AppliedJob) bool { return old.ID == m.ID || over(old.ID) })
	n.Jobs = append(n.Jobs, m)
	return n
}

// WithTold returns a copy of k that remembers in the AppliedJob of an incident who has told the client of a
// version, and when. It returns k itself if the incident has not changed the key.
func (k *Key) WithTold(incident string, version int, by string, at time.Time) *Key {
	i := slices.IndexFunc(k.Jobs, func(m AppliedJob) bool { return m.ID == incident })
	if i < 0 {
		return k
	}
	n := k.Clone()
	m := &n.Jobs[i]
	m.ToldVersion, m.ToldBy, m.ToldTime = version, by, at
	return n
}

// Version 0.1.0 knows no Jobs. It stores the last bulk job alone, and rotates a key again if that
// is not the job that it is doing. So each entry has both, and a job that was begun by one version
// is finished by the other.

// lastBulkJob returns the id of the last bulk job in Jobs, or "". The UID of an incident has a
// dot in it.
func (k *Key) lastBulkJob() string {
	for _, m := range slices.Backward(k.Jobs) {
		if !strings.Contains(m.ID, ".") {
			return m.ID
		}
	}
	return ""
}

// takeOverJob adds StoredJob to Jobs if it is not there. An older version has then rotated the
// key since Jobs was stored.
func (k *Key) takeOverJob() error {
	m := AppliedJob{ID: k.StoredJob}
	k.StoredJob = ""
	if raw, had := k.Extra["job_retired"]; had {
		if err := json.Unmarshal(raw, &m.Retired); err != nil {
			return fmt.Errorf("field \"job_retired\" has a wrong type")
		}
		delete(k.Extra, "job_retired")
	}
	if _, known := k.FindJob(m.ID); m.ID != "" && !known {
		k.Jobs = append(k.Jobs, m)
	}
	return nil
}
