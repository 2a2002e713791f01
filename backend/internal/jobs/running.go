// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"context"
	"sync"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// RunningJobs has the bulk jobs of one mount that are not finished. It is made before the keeper,
// which asks it whether a job is over.
type RunningJobs struct {
	store *store.Store

	mu sync.Mutex
	// jobs are by workID, and nil until they have been listed. A job that was listed but not
	// read yet is nil.
	jobs map[string]*Job
}

// NewRunningJobs returns the unfinished jobs in s. It touches no storage.
func NewRunningJobs(s *store.Store) *RunningJobs { return &RunningJobs{store: s} }

// Open finds the jobs that an earlier process has left under way.
func (u *RunningJobs) Open(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.open(ctx)
}

// open does what Open does. The caller holds mu.
func (u *RunningJobs) open(ctx context.Context) error {
	if u.jobs != nil {
		return nil
	}
	ids, err := u.store.Jobs().List(ctx)
	if err != nil {
		return err
	}
	jobs := map[string]*Job{}
	for _, id := range ids {
		jobs[id] = nil
	}
	u.jobs = jobs
	return nil
}

// Over reports whether the job with this Job.ID is known to be over. It touches no storage.
func (u *RunningJobs) Over(job string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, j := range u.jobs {
		if j == nil || j.ID == job {
			return false // under way, or not read yet
		}
	}
	return u.jobs != nil
}

// current returns a copy of the unfinished job with this workID, or nil.
func (u *RunningJobs) current(ctx context.Context, id string) (*Job, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	job, err := u.load(ctx, id)
	if err != nil || job == nil {
		return nil, err
	}
	return job.copy(), nil
}

// load returns the unfinished job with this workID, or nil. The caller holds mu.
func (u *RunningJobs) load(ctx context.Context, id string) (*Job, error) {
	if err := u.open(ctx); err != nil {
		return nil, err
	}
	job, ok := u.jobs[id]
	if !ok {
		return nil, nil
	}
	if job == nil {
		job = &Job{}
		found, err := u.store.Jobs().Get(ctx, id, job)
		if err != nil {
			return nil, err
		}
		if !found {
			delete(u.jobs, id)
			return nil, nil
		}
		u.jobs[id] = job
	}
	return job, nil
}
