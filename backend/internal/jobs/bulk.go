// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// Bulk runs the bulk jobs of one mount.
type Bulk struct {
	*RunningJobs
	keeper *lifecycle.Keeper
	logger hclog.Logger

	// running keeps two runs from working on the same jobs.
	running sync.Mutex
	// stepping is held while keys are under way, and while the state of a job is set. It is taken before mu.
	stepping *semaphore.Weighted
}

// NewBulk returns a Bulk for the unfinished jobs of keeper's mount.
func NewBulk(jobs *RunningJobs, keeper *lifecycle.Keeper, logger hclog.Logger) *Bulk {
	return &Bulk{RunningJobs: jobs, keeper: keeper, logger: logger, stepping: semaphore.NewWeighted(1)}
}

// workID returns the id under which the last job of this kind for a role is stored.
func workID(kind, role string) string { return kind + "-" + role }

// StartRotation begins a job that rotates the named keys of a role: all of them, or, if keys is
// not empty, those with these ids. The caller wakes the worker, which calls Run. The error is
// ErrJobRunning while an earlier rotation of the role is under way. If Vault repeats a request
// because the plugin's process died, the answer is the job that the first attempt has begun,
// finished or not.
func (b *Bulk) StartRotation(ctx context.Context, role string, keys []string, overrides lifecycle.RotateOverrides, cause keyring.Cause) (*Job, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	id := workID(kindRotate, role)
	switch running, err := b.load(ctx, id); {
	case errors.Is(err, store.ErrDamaged):
		b.logger.Error("the stored job of a role cannot be read; the new job replaces it", "job", id, "error", err)
	case err != nil:
		return nil, err
	case running != nil && b.begunBy(running, cause):
		return running.copy(), nil
	case running != nil:
		return nil, ErrJobRunning
	}
	if done, err := b.doneBefore(ctx, id, cause); done != nil || err != nil {
		return done, err
	}
	job, err := b.newJob(kindRotate, role)
	if err != nil {
		return nil, err
	}
	job.Overrides, job.Actor, job.EntityID, job.Accessor, job.Reason = &overrides, cause.Actor, cause.EntityID, cause.Accessor, cause.Reason
	job.Request, job.Keys = cause.Request, keys
	return job.copy(), b.put(ctx, id, job)
}

// StartReschedule begins a job that files the keys of a role anew, because the role changes. It
// is called under the lock of the role, before the changed role is written: a crash between the
// two leaves a job that changes nothing. A job that is under way starts again.
func (b *Bulk) StartReschedule(ctx context.Context, role string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.open(ctx); err != nil {
		return err
	}
	job, err := b.newJob(kindReschedule, role)
	if err != nil {
		return err
	}
	return b.put(ctx, workID(kindReschedule, role), job)
}

// newJob returns a job that is not stored yet.
func (b *Bulk) newJob(kind, role string) (*Job, error) {
	unique := make([]byte, 8)
	if _, err := io.ReadFull(b.keeper.Rand, unique); err != nil {
		return nil, fmt.Errorf("make a job id: %w", err)
	}
	return &Job{Schema: jobSchema, ID: hex.EncodeToString(unique), Kind: kind, Role: role, State: JobRunning, Started: b.store.Now()}, nil
}

// put stores a job that is new or has a new state, for the next Run. The caller holds mu.
func (b *Bulk) put(ctx context.Context, id string, job *Job) error {
	if err := b.store.Jobs().Put(ctx, id, job); err != nil {
		b.jobs = nil // storage knows whether it was written
		return err
	}
	b.jobs[id] = job
	return nil
}

// Rotation returns the rotation of a role that is under way, or else the last one, or nil if
// there was none.
func (b *Bulk) Rotation(ctx context.Context, role string) (*Job, error) {
	id := workID(kindRotate, role)
	job, err := b.current(ctx, id)
	if err != nil || job != nil {
		return job, err
	}
	return b.last(ctx, id)
}

// last returns the last finished job with this id, or nil.
func (b *Bulk) last(ctx context.Context, id string) (*Job, error) {
	var last Job
	found, err := b.store.EndedJobs().Get(ctx, id, &last)
	if err != nil || !found {
		return nil, err
	}
	return &last, nil
}

// Drop forgets the jobs of a role that is deleted. The caller holds its lock.
func (b *Bulk) Drop(ctx context.Context, role string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, kind := range []string{kindRotate, kindReschedule} {
		id := workID(kind, role)
		for _, folder := range []store.Folder{b.store.Jobs(), b.store.EndedJobs()} {
			if err := folder.Delete(ctx, id); err != nil {
				return err
			}
		}
		delete(b.jobs, id)
	}
	return nil
}

// Run works on all jobs until they are finished or paused, ctx ends, or storage fails. The
// next Run goes on where they were.
func (b *Bulk) Run(ctx context.Context) error {
	b.running.Lock()
	defer b.running.Unlock()
	b.mu.Lock()
	err := b.open(ctx)
	ids := slices.Collect(maps.Keys(b.jobs))
	b.mu.Unlock()
	if err != nil {
		return err
	}
	var errs []error
	for _, id := range ids {
		err := b.run(ctx, id)
		if errors.Is(err, store.ErrDamaged) {
			b.logger.Error("a stored job cannot be read and does not continue; start it again", "job", id, "error", err)
			continue
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("job %q: %w", id, err))
		}
	}
	return errors.Join(errs...)
}

// run works on the job with this id, until it is finished or paused.
func (b *Bulk) run(ctx context.Context, id string) error {
	job, err := b.current(ctx, id)
	if err != nil || job == nil || job.State == JobPaused {
		return err
	}
	// The job may have begun before its role was stored. Wait until that is done.
	b.store.RLockRole(job.Role)()
	for part, err := range b.parts(ctx, job) {
		if err != nil {
			return err
		}
		for job.NextShard <= part.Shard {
			if goesOn, err := b.step(ctx, id, job, part); err != nil || !goesOn {
				return err
			}
		}
	}
	job.NextShard = job.parts()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.stillRuns(id, job) {
		return nil
	}
	return b.end(ctx, id, job)
}

// stillRuns reports whether job, the copy of the worker, is to go on: it was not paused, stopped,
// started anew or dropped. It updates the copy. The caller holds mu.
func (b *Bulk) stillRuns(id string, job *Job) bool {
	now := b.jobs[id]
	if now == nil || now.ID != job.ID || now.State == JobPaused {
		return false
	}
	job.WasPaused = now.WasPaused
	return true
}

// step does the next keys of a part, and stores how far the job is. It reports whether the job goes on.
func (b *Bulk) step(ctx context.Context, id string, job *Job, part store.Part) (goesOn bool, err error) {
	if err := b.stepping.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer b.stepping.Release(1)
	b.mu.Lock()
	goesOn = b.stillRuns(id, job)
	b.mu.Unlock()
	if !goesOn {
		return false, nil
	}
	ids := part.IDs
	for job.AfterShard == part.Shard && len(ids) > 0 && ids[0] <= job.After {
		ids = ids[1:]
	}
	if len(ids) > partKeys {
		ids = ids[:partKeys]
		job.NextShard, job.AfterShard, job.After = part.Shard, part.Shard, ids[partKeys-1]
	} else {
		job.NextShard, job.AfterShard, job.After = part.Shard+1, 0, ""
	}
	if err := b.doKeys(ctx, job, ids); err != nil {
		return false, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.stillRuns(id, job) {
		return false, nil
	}
	if job.Done+job.Failed > b.jobs[id].Done+b.jobs[id].Failed { // else the progress need not last
		if err := b.store.Jobs().Put(ctx, id, job); err != nil {
			return false, err
		}
	}
	b.jobs[id] = job.copy()
	return true, nil
}

// end stores the result of a job and ends it. The caller holds mu.
func (b *Bulk) end(ctx context.Context, id string, job *Job) error {
	job.State = JobFinished
	job.Finished = b.store.Now()
	if err := b.store.EndJob(ctx, id, job); err != nil {
		b.jobs = nil // storage knows how far that went
		return err
	}
	delete(b.jobs, id)
	if job.Failed > 0 {
		b.logger.Warn("a job has finished with failures", "kind", job.Kind, "role", job.Role, "done", job.Done, "failed", job.Failed)
	}
	return nil
}

// parts goes through the keys of a job that are not done, part by part.
func (b *Bulk) parts(ctx context.Context, job *Job) iter.Seq2[store.Part, error] {
	if len(job.Keys) == 0 {
		return b.store.Members(ctx, job.Role, job.NextShard)
	}
	return func(yield func(store.Part, error) bool) {
		for n := job.NextShard; n < job.parts(); n++ {
			if !yield(store.Part{Shard: n, IDs: job.Keys[n*partKeys : min(len(job.Keys), (n+1)*partKeys)]}, nil) {
				return
			}
		}
	}
}

// doKeys works on some keys. A key that cannot be changed is counted
// as failed, and the others go on. The error is a failure of storage, which ends the run.
func (b *Bulk) doKeys(ctx context.Context, job *Job, ids []string) error {
	var mu sync.Mutex
	return Each(ctx, ids, func(ctx context.Context, id string) error {
		changed, retired, label, err := b.doKey(ctx, job, id)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil && changed:
			job.Done++
			job.Retired += retired
		case err == nil:
			job.Skipped++
		case IsOwnFault(err):
			job.Failed++
			if errors.Is(err, panics.Err) {
				b.logger.Error("a job could not change a key because of a bug; it continues with the others", "job", job.ID, "key_id", id, "error", err)
			}
			if len(job.Failures) < maxFailures {
				job.Failures = append(job.Failures, Failure{Key: label, Error: FaultText(err)})
			}
		default:
			return err
		}
		return nil
	})
}

// doKey does the work of a job on one key. It reports whether the job has changed the key, now
// or before a crash, and how many versions that has ended. label names the key in messages.
//
// If the wall clock has jumped, the error is ErrClockJumped, and the next Run goes on. Only a job
// that ends all old versions does not wait.
func (b *Bulk) doKey(ctx context.Context, job *Job, id string) (changed bool, retired int, label string, err error) {
	label = id
	defer panics.Recover(&err)
	if urgent := job.Overrides != nil && job.Overrides.CutsOver(); !urgent && !b.store.Wall.Trusted() {
		return false, 0, label, ErrClockJumped
	}
	if job.Kind == kindReschedule {
		return true, 0, label, b.keeper.Reschedule(ctx, id)
	}
	k, err := b.store.Key(ctx, id)
	if err != nil {
		return false, 0, label, err
	}
	if k == nil || !k.Deleted.IsZero() || k.Leased() || k.Disabled || k.Role != job.Role {
		return false, 0, label, nil
	}
	if _, applied := k.FindJob(job.ID); !applied && job.WasPaused && !job.Overrides.CutsOver() && replacedSince(k, job.Started) {
		return false, 0, label, nil
	}
	label = k.Name
	if k.EndedByForce {
		return false, 0, label, checkSkip(k, job.Overrides, b.store.Now())
	}
	reason := strings.TrimSpace("bulk rotation " + job.ID + " " + job.Reason)
	cause := keyring.Cause{Actor: job.Actor, EntityID: job.EntityID, Accessor: job.Accessor, Reason: reason}
	changed, retired, err = b.keeper.RotateForJob(ctx, id, job.ID, cause, *job.Overrides)
	if errors.Is(err, lifecycle.ErrNoKey) {
		return false, 0, label, nil
	}
	return changed, retired, label, err
}

// replacedSince reports whether the active version of k, or one that is about to become active, was made after t.
func replacedSince(k *keyring.Key, t time.Time) bool {
	active, _ := k.Active()
	pending, _ := k.Pending()
	return active.CreatedTime.After(t) || pending.CreatedTime.After(t) && !pending.AwaitsUse()
}

// checkSkip returns an error if k, which has no active version, must not be skipped: the caller
// of the rotation wanted no old version of the role to be accepted any more, and k still has
// one.
func checkSkip(k *keyring.Key, overrides *lifecycle.RotateOverrides, now time.Time) error {
	if accepted := k.Accepted(now); overrides.CutsOver() && len(accepted) > 0 {
		return &keyring.RuleError{Rule: keyring.ErrWrongState, Text: fmt.Sprintf(
			"%s has no active version and is not rotated with its role, but version %d is still accepted: revoke it, or rotate the key", k.Label(), accepted[0])}
	}
	return nil
}
