// SPDX-License-Identifier: MPL-2.0

package jobs

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// TestAJobIsPausedWithinALargeShard has as many keys in one shard as a role of 64,000 has. The job is paused after
// a failure of storage in its second step, and resumed by another process.
func TestAJobIsPausedWithinALargeShard(t *testing.T) {
	t.Parallel()
	const size = 250
	f := newFixture(t)
	f.role(nil)
	for n, made := 0, 0; made < size; n++ {
		if id := fmt.Sprintf("%012d", n); store.ShardOf(id) == 7 {
			f.create(lifecycle.Spec{ID: id, Name: fmt.Sprint("k", made), Role: "r"})
			made++
		}
	}
	f.startRotation()
	var writes atomic.Int32
	f.faulty.Before(func(op storetest.Op) {
		if op.Kind == storetest.Put && strings.HasPrefix(op.Path, "key/") && writes.Add(1) == partKeys+20 {
			f.faulty.Inject(storetest.Fault{At: 1, Rest: true})
		}
	})
	if err := f.bulk.Run(t.Context()); err == nil {
		t.Fatal("the job has not failed")
	}
	f.faulty.Heal()
	if job, err := f.bulk.SetState(t.Context(), "r", JobPaused); err != nil || job.Done != partKeys {
		t.Fatalf("the paused job is %+v: %v", job, err)
	}
	f = f.restart()
	if f.run(); f.rotated(size) >= 2*partKeys {
		t.Error("the paused job went on")
	}
	if _, err := f.bulk.SetState(t.Context(), "r", JobRunning); err != nil {
		t.Fatal(err)
	}
	f.run()
	if job := f.rotation(); job.State != JobFinished || job.Done != size || job.Skipped != 0 || f.rotated(size) != size {
		t.Errorf("the job is %+v, and has rotated %d keys", job, f.rotated(size))
	}
}
