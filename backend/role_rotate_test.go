// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// halfRotated returns a mount with 40 keys whose rotation got the action while keys were under way, and the
// names of the keys that it has not rotated.
func halfRotated(t *testing.T, start object, action string) (m *mount, left []string) {
	t.Helper()
	m, faulty := faultyMount(t)
	m.still()
	m.write("roles/r", nil)
	m.numberedKeys(40)
	m.clock.Advance(time.Minute)
	m.write("roles/r/rotate", start)
	answered := make(chan *answer)
	var writes atomic.Int32
	faulty.Before(func(op storetest.Op) {
		if !puts("key/")(op) {
			return
		}
		if n := writes.Add(1); n == 10 {
			go func() { answered <- m.request(logical.UpdateOperation, "roles/r/rotate", object{fieldAction: action}) }()
		} else if n > 10 {
			time.Sleep(100 * time.Millisecond) // until the request waits for its turn
		}
	})
	stopOn(t, m.engineNow().bulk.Run(t.Context()))
	a := <-answered
	faulty.Before(nil)
	m = m.reopen()
	m.still()
	m.pass(2 * time.Minute)
	for _, name := range m.list("keys/", nil) {
		if m.current(name) == 1 {
			left = append(left, name)
		}
	}
	if len(left) < 2 || a.status != 200 || number(t, a.data["rotated"]) != 40-len(left) || !same(a.data, m.read("roles/r/rotate")) {
		t.Fatalf("%s has answered %s, and %d keys are left", action, a, len(left))
	}
	return m, left
}

func TestAPausedRotationGoesOnWhenItIsResumed(t *testing.T) {
	t.Parallel()
	for skipped, start := range []object{{fieldOverlapPeriod: 0}, nil} {
		m, left := halfRotated(t, start, "pause")
		if stored := m.snapshot()["work/rotate-r"]; !strings.Contains(stored, `"rotate-paused"`) || m.read("roles/r/rotate")[fieldState] != "paused" {
			t.Errorf("the job is stored as %s", stored)
		}
		m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", object{fieldAction: "pause"}, "it is paused")
		m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", nil, "action=stop")
		m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", object{fieldAction: "resume", fieldOverlapPeriod: "1h"}, "overlap_period")
		m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", object{fieldAction: ""}, "pause, resume or stop")
		m.rotate(left[0], nil)
		m.write("roles/r/rotate", object{fieldAction: "resume"})
		m.tick()
		job := m.read("roles/r/rotate")
		wantValues(t, "the job", job, object{fieldState: "finished", "stopped": nil, "rotated": 40 - skipped, "skipped": skipped})
		if m.current(left[0]) != 3-skipped || m.current(left[1]) != 2 {
			t.Errorf("with %v, the keys have the versions %d and %d", start, m.current(left[0]), m.current(left[1]))
		}
	}
}

func TestAStoppedRotationIsFinished(t *testing.T) {
	t.Parallel()
	m, left := halfRotated(t, nil, "stop")
	if job := m.read("roles/r/rotate"); job[fieldState] != "finished" || job["stopped"] != true || number(t, job["percent"]) == 100 {
		t.Errorf("the job is %v", job)
	}
	m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", object{fieldAction: "resume"}, "it is finished")
	// A role that was disabled in a hurry does not have to be enabled first.
	m.write("roles/r/rotate", object{fieldKeys: left})
	m.role(object{fieldEnabled: false})
	m.write("roles/r/rotate", object{fieldAction: "pause"})
	m.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", object{fieldAction: "resume"}, "enabled=true")
	m.write("roles/r/rotate", object{fieldAction: "stop"})
	m.role(object{fieldEnabled: true})
	if m.tick(); m.current(left[0]) != 1 {
		t.Error("a stopped rotation went on")
	}
}
