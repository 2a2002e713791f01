// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"errors"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jsonkeep"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// maxFailures is how many failures a job describes. It counts all of them.
const maxFailures = 100

// The kinds of jobs, see workID.
const (
	kindRotate     = "rotate"
	kindReschedule = "reschedule"

	// kindRotateKeys is stored in place of kindRotate for an unfinished job that has Keys.
	// Version 0.1.0 does not know Keys, and would rotate the whole role. It leaves a job of a
	// kind that it does not know as it is.
	kindRotateKeys = "rotate-keys"
	// kindRotatePaused is stored for a paused job. Older plugins ignore State, and would go on with it.
	kindRotatePaused = "rotate-paused"
)

// The states of a job.
const (
	JobRunning  = "running"
	JobPaused   = "paused"
	JobFinished = "finished"
)

// ErrJobRunning says that a rotation of the role is already under way.
var ErrJobRunning = errors.New("a rotation of this role is under way")

// Job is the progress of work over the members of a role, as stored.
type Job struct {
	Schema int `json:"schema"`
	// ID is new for each job. Keys that the job has changed are marked with it.
	ID    string `json:"id"`
	Kind  string `json:"kind"`
	Role  string `json:"role"`
	State string `json:"state"`
	// Keys are the ids of the keys to work on. If it is empty, the job is about all keys of the
	// role. See kindRotateKeys.
	Keys []string `json:"keys,omitempty"`
	// NextShard is the first shard of members, or part of Keys, that is not done.
	NextShard int       `json:"next_shard"`
	Started   time.Time `json:"started_time"`
	Finished  time.Time `json:"finished_time,omitzero"`
	// After is the id of the last key that is done in the shard AfterShard. Older plugins advance only
	// NextShard, so it counts only while the two are equal.
	After      string `json:"after,omitempty"`
	AfterShard int    `json:"after_shard,omitempty"`
	// WasPaused is set from the first pause on. Stopped is set if the job was finished before its last key.
	WasPaused bool `json:"was_paused,omitempty"`
	Stopped   bool `json:"stopped,omitempty"`

	Actor    string `json:"actor,omitempty"`
	EntityID string `json:"entity_id,omitempty"`
	Accessor string `json:"accessor,omitempty"`
	Reason   string `json:"reason,omitempty"`
	// Request is Vault's id of the request that began the job.
	Request   string                     `json:"request,omitempty"`
	Overrides *lifecycle.RotateOverrides `json:"wish,omitempty"`

	// Done keys were changed, which has ended Retired versions at once; Skipped
	// keys needed no change.
	Done     int       `json:"done"`
	Retired  int       `json:"retired,omitempty"`
	Skipped  int       `json:"skipped"`
	Failed   int       `json:"failed"`
	Failures []Failure `json:"failures,omitempty"`

	Extra jsonkeep.Extra `json:"+,omitempty"`
}

// jobSchema is the major version of the stored form of a Job.
const jobSchema = 1

type jobFields Job

// MarshalJSON keeps the fields that UnmarshalJSON did not know.
func (j Job) MarshalJSON() ([]byte, error) {
	switch {
	case j.State == JobPaused:
		j.Kind = kindRotatePaused
	case j.Kind == kindRotate && len(j.Keys) > 0 && j.State != JobFinished:
		j.Kind = kindRotateKeys
	}
	return jsonkeep.Marshal(jobFields(j))
}

// UnmarshalJSON reads a stored job. It refuses a newer schema, and a job that this code could
// not do.
func (j *Job) UnmarshalJSON(data []byte) error {
	if err := jsonkeep.Unmarshal(data, jobSchema, (*jobFields)(j)); err != nil {
		return err
	}
	if j.Kind == kindRotateKeys && len(j.Keys) > 0 || j.Kind == kindRotatePaused && j.State == JobPaused {
		j.Kind = kindRotate
	}
	switch {
	case j.Kind != kindRotate && j.Kind != kindReschedule:
		return errors.New("a job of a kind that this plugin does not know: run the newer plugin that wrote it")
	case j.Kind == kindRotate && j.Overrides == nil, j.NextShard < 0 || j.NextShard > store.Shards:
		return errors.New("the job does not say what is left to do")
	}
	return nil
}

// Failure says why a job could not change a key.
type Failure struct {
	Key   string `json:"key"`
	Error string `json:"error"`
}

func (j *Job) copy() *Job {
	c := *j
	c.Failures = append([]Failure(nil), j.Failures...)
	return &c
}

// partKeys is how many keys are done between two writes of a job, at most. A part of the work has so many
// if the job names its Keys.
const partKeys = 100

// parts returns the number of parts of the work. NextShard counts those that are done.
func (j *Job) parts() int {
	if len(j.Keys) > 0 {
		return (len(j.Keys) + partKeys - 1) / partKeys
	}
	return store.Shards
}

// Percent returns how much of the work is done.
func (j *Job) Percent() int { return j.NextShard * 100 / j.parts() }
