// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"context"
	"errors"
)

// ErrJobState says that a rotation cannot be paused, resumed or stopped in its state, or that there is none.
var ErrJobState = errors.New("the rotation of this role is in another state")

// SetState pauses, resumes or stops the rotation of a role: state is JobPaused, JobRunning or
// JobFinished. It waits for the keys under way, so that a paused or stopped job changes no key once
// it has returned. After resuming, the caller wakes the worker.
func (b *Bulk) SetState(ctx context.Context, role, state string) (*Job, error) {
	if err := b.stepping.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer b.stepping.Release(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	id := workID(kindRotate, role)
	job, err := b.load(ctx, id)
	if err != nil {
		return nil, err
	}
	if job == nil || job.State == state {
		return nil, ErrJobState
	}
	job = job.copy()
	if state == JobFinished {
		job.Stopped = true
		return job, b.end(ctx, id, job)
	}
	job.State, job.WasPaused = state, true
	return job.copy(), b.put(ctx, id, job)
}
