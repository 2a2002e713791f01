// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

func (f *fixture) startRotation() *Job {
	f.t.Helper()
	job, err := f.bulk.StartRotation(f.t.Context(), "r", nil, lifecycle.RotateOverrides{}, keyring.Cause{Actor: "test", Reason: "why"})
	must(f.t, err)
	return job
}

func (f *fixture) run() {
	f.t.Helper()
	must(f.t, f.bulk.Run(f.t.Context()))
}

func (f *fixture) rotation() *Job {
	f.t.Helper()
	job, err := f.bulk.Rotation(f.t.Context(), "r")
	must(f.t, err)
	return job
}

// TestAJobWaitsForTheClock checks that a job changes no keys while the wall clock is not trusted,
// unless it ends all old versions.
func TestAJobWaitsForTheClock(t *testing.T) {
	t.Parallel()
	for _, overrides := range []lifecycle.RotateOverrides{{}, {Overlap: new(time.Duration)}} {
		f := withKeys(t, 5)
		if _, err := f.bulk.StartRotation(t.Context(), "r", nil, overrides, keyring.Cause{}); err != nil {
			t.Fatal(err)
		}
		f.clock.Jump(48 * time.Hour)
		err, want := f.bulk.Run(t.Context()), 0
		if overrides.CutsOver() {
			want = 5
		}
		if n := f.rotated(5); n != want || errors.Is(err, ErrClockJumped) != (want == 0) {
			t.Errorf("with the overlap %v %d keys were rotated, want %d: %v", overrides.Overlap, n, want, err)
		}
		f.clock.Jump(-48 * time.Hour)
		f.run()
		f.allRotated(5)
	}
}

func TestAJobThatWasRestartedGoesOn(t *testing.T) {
	t.Parallel()
	f := withKeys(t, 50)
	job := f.startRotation()
	f.faulty.Inject(storetest.Fault{At: 60, Rest: true})
	if err := f.bulk.Run(t.Context()); !errors.Is(err, storetest.ErrInjected) {
		t.Fatalf("the run says %v", err)
	}
	next := f.restart()
	half := next.rotated(50)
	if half == 0 || half == 50 {
		t.Fatalf("the crash came after %d of 50 keys", half)
	}
	if got := next.rotation(); got.ID != job.ID || len(got.ID) != 16 || got.State != JobRunning || got.NextShard == 0 || got.NextShard == store.Shards {
		t.Errorf("after the restart the job is %+v", got)
	}
	next.run()
	got := next.rotation()
	if got.ID != job.ID || got.State != JobFinished || got.Finished.IsZero() || next.rotated(50) != 50 || got.Done+got.Skipped != 50 {
		t.Errorf("the job is %+v, and %d keys are rotated", got, next.rotated(50))
	}
	if got := next.restart().rotation(); got == nil || got.State != JobFinished {
		t.Errorf("after another restart the job is %+v", got)
	}
	if left := next.memory.Paths("work/"); len(left) != 0 {
		t.Errorf("there is %v left", left)
	}
}

func TestAllFailuresAreCountedAndAHundredDescribed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.role(func(r *role.Role) {
		r.RotationPeriod, r.MaxAcceptedVersions, r.OverlapPeriod, r.ActivationDelay = 0, 2, time.Hour, time.Hour
	})
	f.keys(120)
	f.startRotation()
	f.run()
	f.startRotation() // the versions of the first job are still pending
	f.run()
	job := f.rotation()
	if job.Failed != 120 || len(job.Failures) != 100 || job.Done != 0 {
		t.Errorf("%d failed, %d described, %d done", job.Failed, len(job.Failures), job.Done)
	}
	if !strings.HasPrefix(job.Failures[0].Key, "k") || !strings.Contains(job.Failures[0].Error, "pending") {
		t.Errorf("a failure is %+v", job.Failures[0])
	}
	if !strings.Contains(f.log.String(), "failed=120") {
		t.Error("the log does not tell of the failures")
	}
}

func TestARescheduleThatIsStartedAgainBeginsAnew(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.role(func(r *role.Role) { r.RotationPeriod, r.OverlapPeriod = 100*time.Hour, time.Hour })
	f.keys(40)
	period := 50 * time.Hour
	change := func() {
		t.Helper()
		defer f.store.LockRole("r")()
		must(t, f.bulk.StartReschedule(t.Context(), "r"))
		f.role(func(r *role.Role) { r.RotationPeriod, r.OverlapPeriod = period, time.Hour })
	}
	change()
	var once sync.Once
	lists := 0
	f.faulty.Before(func(op storetest.Op) {
		if op.Kind == storetest.List && strings.HasPrefix(op.Path, "member/") {
			if lists++; lists == 20 {
				once.Do(func() { period = 2 * time.Hour; change() })
			}
		}
	})
	f.run() // notices that it was started again
	f.run()
	f.faulty.Before(nil)
	for i := range 40 {
		want := epoch.Add(2*time.Hour).Unix() / 60
		if got := f.key(i).DueMinute; got != want {
			t.Errorf("key %d is filed at minute %d, want %d", i, got, want)
		}
	}
	if left := f.memory.Paths("work/"); len(left) != 0 {
		t.Errorf("there is %v left", left)
	}
}

func TestADroppedJobIsNotFinished(t *testing.T) {
	t.Parallel()
	f := withKeys(t, 10)
	f.startRotation()
	var once sync.Once
	f.faulty.Before(func(op storetest.Op) {
		if op.Kind == storetest.List && strings.HasPrefix(op.Path, "member/") {
			once.Do(func() {
				if err := f.bulk.Drop(t.Context(), "r"); err != nil {
					t.Error(err)
				}
			})
		}
	})
	f.run()
	if left := append(f.memory.Paths("work/"), f.memory.Paths("done/")...); len(left) != 0 || f.rotation() != nil {
		t.Errorf("there is %v left", left)
	}
}

// TestRunsDoNotShareAJob checks that each key is rotated once if a request runs the jobs
// while the worker does.
func TestRunsDoNotShareAJob(t *testing.T) {
	t.Parallel()
	f := withKeys(t, 30)
	f.startRotation()
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if err := f.bulk.Run(t.Context()); err != nil {
				t.Error(err)
			}
		})
		all.Go(func() {
			if job, err := f.bulk.Rotation(t.Context(), "r"); err != nil || job == nil {
				t.Errorf("progress is %v, %v", job, err)
			}
		})
	}
	all.Wait()
	if job := f.rotation(); job.Done != 30 || f.rotated(30) != 30 {
		t.Errorf("the job is %+v", job)
	}
}

// TestADamagedJobDoesNotStopTheOthers also checks that a role can be rotated again if the entry of
// its last job cannot be read.
func TestADamagedJobDoesNotStopTheOthers(t *testing.T) {
	t.Parallel()
	f := withKeys(t, 5)
	f.put("work/rotate-r", "{")
	f.put("work/reschedule-other", "{")
	f = f.restart()
	f.startRotation()
	if err := f.bulk.Run(t.Context()); err != nil || !strings.Contains(f.log.String(), "reschedule-other") {
		t.Errorf("the run says %v, and the log %s", err, f.log)
	}
	f.allRotated(5)
}

// TestAnOlderReleaseLeavesSomeKeysAlone checks that an unfinished rotation of some keys is stored
// as a kind that version 0.1.0 does not know. It would rotate the whole role otherwise. It can
// read the finished result.
func TestAnOlderReleaseLeavesSomeKeysAlone(t *testing.T) {
	t.Parallel()
	f := withKeys(t, 3)
	begun, err := f.bulk.StartRotation(t.Context(), "r", []string{f.key(1).ID}, lifecycle.RotateOverrides{}, keyring.Cause{})
	must(t, err)
	kind := func(path string) string {
		t.Helper()
		entry, err := f.memory.Get(t.Context(), path)
		if err != nil || entry == nil {
			t.Fatalf("%s: %v, %v", path, entry, err)
		}
		var stored struct{ Kind string }
		must(t, entry.DecodeJSON(&stored))
		return stored.Kind
	}
	if got := kind("work/rotate-r"); got != "rotate-keys" {
		t.Errorf("the unfinished job is stored as %q", got)
	}
	f = f.restart()
	f.run()
	if job := f.rotation(); job.ID != begun.ID || job.Done != 1 || f.rotated(3) != 1 || f.key(1).Latest() != 2 {
		t.Errorf("%d of 3 keys are rotated by the job %+v", f.rotated(3), job)
	}
	if got := kind("done/rotate-r"); got != "rotate" {
		t.Errorf("the finished job is stored as %q", got)
	}
	// A release between the two has stored such a job as "rotate".
	var job Job
	if err := json.Unmarshal([]byte(`{"schema":1,"kind":"rotate","keys":["a"],"wish":{}}`), &job); err != nil || job.parts() != 1 {
		t.Errorf("the former form is read as %+v: %v", job, err)
	}
}

// TestAJobOfANewerPlugin checks that fields which a newer release has added to a job are
// kept, and that a newer schema is refused.
func TestAJobOfANewerPlugin(t *testing.T) {
	t.Parallel()
	var job Job
	must(t, json.Unmarshal([]byte(`{"schema":1,"id":"a","kind":"reschedule","added":{"x":1}}`), &job))
	if data, err := json.Marshal(job.copy()); err != nil || !strings.Contains(string(data), `"added":{"x":1}`) {
		t.Errorf("the job is written as %s: %v", data, err)
	}
	if err := json.Unmarshal([]byte(`{"schema":2,"id":["?"]}`), &job); err == nil || !strings.Contains(err.Error(), "newer plugin") {
		t.Errorf("a newer schema: %v", err)
	}
	// A job that this release cannot do is not begun.
	for _, stored := range []string{
		`{"schema":1,"kind":"retire"}`, `{"schema":1,"kind":"rotate"}`, `{"schema":1,"kind":"rotate-keys","wish":{}}`,
		`{"schema":1,"kind":"reschedule","next_shard":257}`,
	} {
		if err := json.Unmarshal([]byte(stored), &Job{}); err == nil {
			t.Errorf("%s is taken for a job", stored)
		}
	}
}

// TestAJobThatWasCutOffCountsWhatItDid checks that a job that is interrupted again and
// again counts each key once.
func TestAJobThatWasCutOffCountsWhatItDid(t *testing.T) {
	t.Parallel()
	f := withKeys(t, 40)
	f.startRotation()
	for range 60 {
		f.faulty.Inject(storetest.Fault{At: 9, WritesOnly: true})
		if f.bulk.Run(t.Context()) == nil {
			break
		}
	}
	f.faulty.Heal()
	f.run()
	if job := f.rotation(); job.Done != 40 || job.Skipped != 0 || f.rotated(40) != 40 {
		t.Errorf("the job is %+v", job)
	}
}
