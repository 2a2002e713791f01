// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// modelMachine plays random requests on a mount and on the reference model.
type modelMachine struct {
	*rapid.T
	m      *mount
	faulty *storetest.Faulty
	ref    *reference
	// tokens are all that the mount ever gave out or may import. leases are those of leased
	// keys, by "<key id> <version>".
	tokens []string
	leases map[string]*logical.Secret
	// latest is the latest time that the clock ever showed.
	latest time.Time
	// calm is how long ago storage has failed or the clock was set. After a change of the
	// clock it starts at -72 hours. loaded is when the process started.
	calm   time.Duration
	loaded time.Time
	// forgetful is set if a crash or a failure may have lost counts since the last check,
	// and failed once storage has ever failed.
	forgetful, failed bool
	// unflushed is set until the first flush of a process. Before it, a first use that a
	// former process has noted counts only until its source is seen again.
	unflushed bool
	// jobs are the roles of which all keys are being rotated. rounds has the number of the
	// last such rotation of each role.
	jobs   map[string]bool
	rounds map[string]int
	// cutOver is set for a role if its last such rotation was requested without an overlap.
	cutOver map[string]bool
	// stray are roles that may have leased keys which the model does not know, because
	// storage failed while they were made.
	stray map[string]bool
	// focus is the key that all requests are about, "" for any.
	focus string
	// silent is set while nobody uses superseded versions.
	silent bool
	// wall and elapsed are what the clock showed at the last tick. Until suspended, by elapsed, ticks
	// do no work because the two disagreed.
	wall      time.Time
	elapsed   time.Duration
	suspended time.Duration
	// fault is how storage fails during the next request, nil for not at all.
	fault *storetest.Fault
	// requests is a counter. It numbers reports and varies the checks.
	requests int
	// edge is a verifier outside of the mount.
	edge modelEdge
	// inbox receives the messages of the webhook. read is how many of them were processed.
	inbox *inbox
	read  int
	// cut is when the last incident began.
	cut time.Time
	// reported is the id of the last incident that the report of a leak has opened.
	reported string
	// process counts the starts of the engine.
	process int
	// seen counts what all plays together have reached.
	seen *modelPaths
}

func newModelMachine(t *rapid.T, seen *modelPaths) *modelMachine {
	memory := storetest.NewMemory()
	// Some plays begin on the day before the clocks of berlin change.
	start := rapid.SampledFrom([]time.Time{epoch, time.Date(2026, 3, 28, 0, 0, 0, 0, time.UTC), time.Date(2026, 10, 24, 0, 0, 0, 0, time.UTC)}).Draw(t, "start")
	x := &modelMachine{
		T: t, faulty: storetest.NewFaulty(memory), latest: start, loaded: start, wall: start,
		ref:    &reference{roles: map[string]refRole{}, keys: map[string]*refKey{}, buried: map[string]bool{}, incidents: map[string]*refIncident{}},
		leases: map[string]*logical.Secret{}, jobs: map[string]bool{}, rounds: map[string]int{}, cutOver: map[string]bool{}, stray: map[string]bool{}, calm: 24 * time.Hour,
		inbox: newInbox(t), process: 1, seen: seen,
	}
	x.m = newMountOn(t, memory, x.faulty, clock.NewManual(start))
	x.m.witness = seen.note
	x.still()
	x.m.write("config", object{"report_leak": true})
	x.ref.leakRate = number(x, x.m.read("config")[fieldLeakRate])
	for _, s := range modelImports {
		x.tokens = append(x.tokens, x.m.secret(s))
	}
	for x.ref.hook == nil {
		x.writeHook()
	}
	for _, role := range modelRoleNames {
		x.writeRole(logical.UpdateOperation, role, rapid.IntRange(0, len(modelRolesOf(role))-1).Draw(t, "role"))
	}
	x.create("k0", "r", "")
	x.create("k1", "t", "")
	return x
}

func (x *modelMachine) now() time.Time { return x.m.clock.Now() }

// look updates latest.
func (x *modelMachine) look() {
	if now := x.now(); now.After(x.latest) {
		x.latest = now
	}
}

// still stops all background work, also the delivery of webhooks: messages stay in the
// outbox until deliver is called.
func (x *modelMachine) still() {
	x.m.still()
	x.m.engineNow().hooks.Stop()
}

// modelPlays is how many tests play at the same time. Each plays -rapid.checks sequences,
// by default 100.
const modelPlays = 3

// TestTheMountBehavesAsItsModel makes random requests, lets time pass, moves the clock,
// restarts the engine and lets storage fail. After each step, the engine must answer as a
// simple model of its rules does (see reference). So the model is the place to read what
// the rules are.
func TestTheMountBehavesAsItsModel(t *testing.T) {
	t.Parallel()
	var played atomic.Int64
	seen := &modelPaths{}
	play := func(t *testing.T) {
		rapid.Check(t, func(t *rapid.T) {
			if raceDetector && played.Load() >= 10 {
				return // with the race detector this is slow and finds no more; other runs play many more
			}
			played.Add(1)
			playModel(newModelMachine(t, seen))
		})
	}
	t.Run("plays", func(t *testing.T) {
		for n := range modelPlays {
			t.Run(strconv.Itoa(n), func(t *testing.T) {
				t.Parallel()
				play(t)
			})
		}
	})
	if t.Failed() || played.Load() < 300 {
		return
	}
	// A rare operation may be missing by chance. If more plays do not reach it either,
	// nothing tests it here.
	missing := seen.missing(t)
	for range 10 {
		if len(missing) == 0 {
			return
		}
		play(t)
		missing = seen.missing(t)
	}
	t.Errorf("in %d plays the model has not seen granted: %q", played.Load(), missing)
}

// playModel plays one sequence. Actions that change the versions of keys are frequent. The
// others are in groups, of which one member is drawn.
func playModel(x *modelMachine) {
	one := func(of ...func()) func() {
		return func() { of[rapid.IntRange(0, len(of)-1).Draw(x.T, "which")]() }
	}
	verb := one(x.promote, x.rollback, x.extend, x.retire, x.revoke)
	pass := func() {
		x.silent = rapid.Bool().Draw(x.T, "silent")
		x.advance()
		x.tick()
	}
	actions := map[string]func(*rapid.T){"": func(*rapid.T) { x.check() }}
	for name, do := range map[string]func(){
		"rotate": x.rotate, "verb": verb, "rotate and more": func() {
			x.focus = x.name()
			defer func() { x.focus = "" }()
			x.rotate()
			if k := x.ref.keys[x.focus]; k != nil && k.in("pending") != nil && rapid.Bool().Draw(x.T, "promote") {
				x.promote()
			}
			one(verb, verb, pass)()
		},
		"create": one(x.createSome, x.createSome, x.importBatch), "change a key": one(x.toggle, x.rescope, x.update, x.changeEnd, x.remove),
		"change a role": one(x.changeRole, x.changeRole, x.writeRoleBadly, x.removeRole), "rotate a role": x.rotateRole,
		"use": one(x.confirm, x.report), "exchange": x.exchange, "leak": one(x.incident, x.incident, x.incident, x.reportLeak), "lease": one(x.lease, x.rotateLease, x.renewLease, x.endLease, x.treatLease),
		"settings": one(x.writeHook, x.configure, x.removeHook, x.testHook, x.writeHook),
		"claim": one(func() {
			one(x.rotate, pass)()
			x.deliver()
			x.redeem()
		}, func() {
			x.deliver()
			one(verb, x.reload, x.breakStorage, x.breakStorage, x.remove, x.advance)()
			x.redeem()
		}, x.redeem, x.redeem, x.handOver),
		"advance": x.advance, "pass": pass, "pass again": pass, "leap": x.jump, "restart": x.reload, "break storage": x.breakStorage, "tick": x.tick,
	} {
		actions[name] = func(*rapid.T) { do() }
	}
	x.open()
	x.Repeat(actions)
	x.Repeat(actions) // as long again
	x.rehearseRestore()
}

// rehearseRestore checks that the state at the end of a play can be exported, that restore
// can read the export, and that neither changes what the model sees.
func (x *modelMachine) rehearseRestore() {
	x.fault = nil
	if export := x.m.write("inventory", nil)["keys"]; export != nil && len(list(x, export)) > 0 {
		x.m.write(restorePattern, object{fieldBatchInput: export, fieldGiveBack: true, "dry_run": true})
	}
	x.check()
}

// open begins some plays with what chance alone reaches only once in hundreds: the rotation
// of a leased key, and the claim of a key that the engine has made by itself and not stored.
func (x *modelMachine) open() {
	switch rapid.IntRange(0, 19).Draw(x.T, "opening") {
	case 2:
		x.lease()
		x.rotateLease()
		x.renewLease()
	case 3:
		for !x.ref.hook.claims("t") {
			x.writeHook()
		}
		x.writeRole(logical.UpdateOperation, "t", 0)
		x.m.clock.Advance(25 * time.Hour)
		x.look()
		x.calm += 25 * time.Hour
		x.tick()
		x.deliver()
		x.redeem()
	}
}
