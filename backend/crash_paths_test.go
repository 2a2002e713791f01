// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// cut is an operation that the test interrupts at each of its accesses to storage.
type cut struct {
	// prepare sets up the world before the operation.
	prepare func(w *cutWorld)
	// do carries out the operation, and returns the status of its answer. It is also called
	// again after the interruption, and may then be refused.
	do func(w *cutWorld) int
	// ends is set if the operation may end "acme" or leave it without an active version,
	// and revives if it ends such a state. What is stored must then show that the key was
	// ended on purpose.
	ends, revives bool
	// leaked is set if the operation ends versions as compromised, and goes on by itself.
	leaked bool
	// mayWait is set if the operation may succeed and do less when a read fails.
	mayWait bool
	// unused is set if the versions drain. The verdicts then come from another process,
	// because asking for them counts as use.
	unused bool
	// later is how long after the operation there is still something to check.
	later time.Duration
	// holds checks what must be true once the operation has succeeded, and again in the
	// end. It may be nil.
	holds func(w *cutWorld)
}

// TestEveryCrashAtTheRoutes interrupts every operation that writes, and every kind of work
// that the engine does by itself, at each access to storage. The process crashes or goes
// on, and the failed access has taken effect or not. After that, the routes may only show a
// state from before or after a commit, and what was answered must be true. No client is
// refused, everything due is done later, every event is reported once, and the operation
// can be repeated.
func TestEveryCrashAtTheRoutes(t *testing.T) {
	t.Parallel()
	for name, sc := range cuts() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base := &cutWorld{}
			memory := storetest.NewMemory()
			base.faulty = storetest.NewFaulty(memory)
			base.mount = newMountOn(t, memory, base.faulty, clock.NewManual(epoch))
			base.still()
			// This webhook gets all events. It is disabled, so they stay in its outbox.
			base.write("webhooks/log", object{"url": "https://example.com/", "enabled": false})
			sc.prepare(base)
			base.oneTell()
			base.acmeID = base.keyID("acme")
			base.tokens = slices.Sorted(maps.Keys(base.secrets))
			allowed, last := commitsOf(t, base, sc)
			for fault := range storetest.AtEach(cutModes()...) {
				t.Run(fault.String(), func(t *testing.T) {
					w := base.branch(t)
					fault.Only = w.matters
					w.faulty.Inject(fault)
					status := sc.do(w)
					w.oneTell()
					w.faulty.Heal()
					if status >= 400 && status < 500 {
						t.Fatalf("a failure of storage is answered with status %d", status)
					}
					w.recovered(sc, fault.Rest, status < 300, allowed, last)
				})
			}
		})
	}
}

// cutModes returns the ways in which an operation is interrupted. Whether an access took
// effect before the crash can change what was answered.
func cutModes() []storetest.Fault {
	if raceDetector || testing.Short() {
		return []storetest.Fault{{Rest: true, WritesOnly: true}, {Applied: true, WritesOnly: true}}
	}
	return []storetest.Fault{{Rest: true}, {}, {Applied: true}, {Rest: true, Applied: true}}
}

// modelIsLarge reports whether the tests of the model and of crashes are to take their
// time, as "make model" wants it.
func modelIsLarge() bool { return os.Getenv("APIKEYS_MODEL") == "large" }

// commitsOf carries out an operation without an interruption. It returns what the routes
// showed after each write, and in the end.
func commitsOf(t *testing.T, base *cutWorld, sc cut) (allowed map[string][]string, last sight) {
	t.Helper()
	allowed = map[string][]string{}
	add := func(s sight) {
		for what, value := range s {
			if !slices.Contains(allowed[what], value) {
				allowed[what] = append(allowed[what], value)
			}
		}
	}
	w := base.branch(t)
	add(w.branch(t).look())
	var mu sync.Mutex // an import writes several entries at a time
	w.faulty.After(func(op storetest.Op) {
		if op.Kind.Write() {
			mu.Lock()
			defer mu.Unlock()
			add(w.branch(t).look())
		}
	})
	if status := sc.do(w); status >= 300 {
		t.Fatalf("undisturbed, the operation answers %d", status)
	}
	w.oneTell()
	w.faulty.After(nil)
	last = w.look()
	add(last)
	// What time alone changes shows without a write, too.
	idle := base.branch(t)
	idle.clock.Advance(w.clock.Now().Sub(idle.clock.Now()))
	add(idle.look())
	return allowed, last
}

// recovered checks that the operation was done completely or not at all, and that nothing
// is lost.
func (w *cutWorld) recovered(sc cut, lost, succeeded bool, allowed map[string][]string, last sight) {
	w.t.Helper()
	t := w.t
	if lost {
		w.restart()
	}
	seen := w.look()
	for what, value := range seen {
		if sc.mayWait {
			break
		}
		if !slices.Contains(allowed[what], value) {
			t.Errorf("%s is seen as\n%s\nwhich was never committed:\n%s", what, value, strings.Join(allowed[what], "\n"))
		}
		if succeeded && value != last[what] {
			t.Errorf("the operation succeeded, and %s is seen as\n%s\nwant\n%s", what, value, last[what])
		}
	}
	if !lost {
		for what, value := range w.another().look() {
			if seen[what] != value {
				t.Errorf("the process believes of %s\n%s\nand stored is\n%s", what, seen[what], value)
			}
		}
	}
	w.revived = succeeded
	if succeeded && sc.holds != nil {
		sc.holds(w)
	}
	w.rules(sc)
	// A minute later a tick has caught up, and the operation is repeated.
	w.clock.Advance(time.Minute)
	w.settled()
	w.rules(sc)
	if status := sc.do(w); status >= 500 {
		t.Errorf("repeated, the operation answers %d", status)
	}
	w.done()
	w.settled()
	if sc.holds != nil {
		sc.holds(w)
	}
	w.rules(sc)
	// Later, everything due has been done, although ticks are rare.
	step := max(sc.later, 7*time.Hour) / 4
	if modelIsLarge() {
		step = minutes(59)
	}
	for end := w.clock.Now().Add(4 * step); w.clock.Now().Before(end); {
		w.clock.Advance(step)
		w.settled()
		w.rules(sc)
	}
	w.atTheEnd()
}
