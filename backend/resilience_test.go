// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// faultyMount returns a mount whose storage fails, hangs or panics when the test wants it.
func faultyMount(t *testing.T) (*mount, *storetest.Faulty) {
	t.Helper()
	memory := storetest.NewMemory()
	faulty := storetest.NewFaulty(memory)
	return newMountOn(t, memory, faulty, clock.NewManual(epoch)), faulty
}

// soon runs do, which must not have to wait for anything. The limit is there so that a
// failure names what took too long.
func soon(t *testing.T, limit time.Duration, what string, do func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
	case <-clock.System().After(limit):
		t.Errorf("%s takes over %s", what, limit)
		<-done
	}
}

func TestDueWorkIsDoneOldestFirst(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(object{"rotation_period": "2h", "overlap_period": "30m"})
	var ids []string
	for i := range 5 {
		m.key(fmt.Sprintf("k%d", i), nil)
		ids = append(ids, text(t, m.read(fmt.Sprintf("keys/k%d", i))["key_id"]))
		m.clock.Advance(2 * time.Minute)
	}
	m.clock.Advance(2 * time.Hour)
	var mu sync.Mutex
	var order []string
	faulty.After(func(op storetest.Op) {
		mu.Lock()
		defer mu.Unlock()
		if id, ok := strings.CutPrefix(op.Path, "key/"); ok && op.Kind == storetest.Put {
			order = append(order, id)
		}
	})
	m.tick()
	faulty.After(nil)
	wantEqual(t, "keys were worked on in the order", order, ids)
}

// TestAStorageFailureLosesNothing lets each storage operation of a tick fail, as an error
// and as a crash. The next tick must finish the work.
func TestAStorageFailureLosesNothing(t *testing.T) {
	t.Parallel()
	base := mountWithRole(t, object{"rotation_period": "1h", "overlap_period": "10m"})
	tokens := base.numberedKeys(3)
	base.Cleanup(t.Context())
	at := epoch.Add(time.Hour + 2*time.Minute)
	most := 0
	for fault := range storetest.AtEach(slices.Concat(storetest.Failures, storetest.Crashes)...) {
		most = max(most, fault.At)
		memory := base.memory.Clone()
		faulty := storetest.NewFaulty(memory)
		m := newMountOn(t, memory, faulty, clock.NewManual(at))
		faulty.Inject(fault)
		_, err := m.engineNow().ticker.Tick(t.Context())
		failed := faulty.Failed() > 0
		// Deleting an outdated entry of the index may fail without an error.
		if err != nil && !failed {
			t.Fatalf("fault %+v: the tick says %v", fault, err)
		}
		faulty.Heal()
		if fault.Rest {
			m = m.reopen()
		}
		m.wantCodes("VALID VALID VALID", tokens...)
		m.pass(2 * time.Minute)
		for i := range tokens {
			wantEqual(t, fmt.Sprintf("fault %+v: key %d has version", fault, i), m.current(fmt.Sprintf("k%d", i)), 2)
		}
		m.pass(13 * time.Minute)
		m.wantCodes("RETIRED RETIRED RETIRED", tokens...)
		for i := range tokens {
			m.wantStates(fmt.Sprintf("k%d", i), "retired active")
		}
		m.Cleanup(t.Context())
	}
	if most < 10 {
		t.Errorf("a tick makes only %d operations", most)
	}
}

// TestAKeyWhoseCreationFailedIsNotThere checks that a key whose creation has failed cannot
// be read, and is not in the list of its role.
func TestAKeyWhoseCreationFailedIsNotThere(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(object{"rotation_period": "24h", "overlap_period": "1h"})
	for n := 1; n <= 5; n++ {
		faulty.Inject(storetest.Fault{At: n, WritesOnly: true})
		a := m.request(logical.UpdateOperation, "keys/acme", object{"role": "r"})
		if faulty.Failed() == 0 {
			break // it was made
		}
		wantAnswer(t, fmt.Sprintf("create with write %d failed", n), a, http.StatusInternalServerError, "injected")
		faulty.Heal()
		m.refused(http.StatusNotFound, logical.ReadOperation, "keys/acme", nil)
		wantEqual(t, fmt.Sprint("keys of the role after the failed write ", n), len(m.list("keys/", object{"role": "r"})), 0)
		// Its name may stay in LIST keys, which reads no keys, until the key is made again
		// or deleted.
		if n%2 == 0 {
			m.remove("keys/acme")
			wantEqual(t, fmt.Sprint("keys after a deletion and the failed write ", n), len(m.list("keys/", nil)), 0)
		}
	}
	faulty.Heal()
	m.rotate("acme", nil)
	m.remove("keys/acme")
	m.remove("roles/r")
}

// damage overwrites the entry of a key.
func (m *mount) damage(name, with string) {
	m.t.Helper()
	m.put("key/"+m.keyID(name), []byte(with))
}

func TestADamagedKeyDoesNotStopTheOthers(t *testing.T) {
	t.Parallel()
	for _, damage := range []string{"not json", "", "{}", `{"schema":99}`, `{"schema":1,"versions":[{"version":1,"state":"s3cr3tMARKER-state"}]}`, `{"schema":1,"created_time":"s3cr3tMARKER-time"}`, "null", "[]"} {
		m := newMount(t)
		m.secret("s3cr3tMARKER-state")
		m.secret("s3cr3tMARKER-time")
		m.role(object{"rotation_period": "1h", "overlap_period": "10m"})
		m.numberedKeys(10)
		m.damage("k3", damage)
		m = m.reopen()
		m.secret("s3cr3tMARKER-state")
		m.secret("s3cr3tMARKER-time")
		wantAnswer(t, "a key damaged by "+damage, m.request(logical.ReadOperation, "keys/k3", nil), http.StatusInternalServerError)
		m.pass(62 * time.Minute)
		for i := range 10 {
			if i != 3 && m.current(fmt.Sprintf("k%d", i)) != 2 {
				t.Errorf("damage by %q: key %d was not rotated", damage, i)
			}
		}
		m.write("roles/r/rotate", nil)
		m.tick()
		wantValues(t, "the job, with the damage "+damage, m.read("roles/r/rotate"), object{"state": "finished", "rotated": 9, "failed": 1})
		// The repeated attempts to read the damaged key must not delay the others.
		m.pass(3 * time.Hour)
		if got := m.current("k9"); got < 4 {
			t.Errorf("damage by %q: after hours another key has version %d", damage, got)
		}
		// The test itself has written what is there now, not the engine.
		for path, value := range m.snapshot() {
			if strings.HasPrefix(path, "key/") && value == damage {
				stopOn(t, m.memory.Delete(t.Context(), path))
			}
		}
	}
}

func TestAPanicInOneKeyDoesNotStopTheOthers(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(object{"rotation_period": "1h", "overlap_period": "10m"})
	m.numberedKeys(10)
	bad := "key/" + m.keyID("k3")
	m.secret("s3cr3tMARKER-in-a-panic")
	faulty.Before(func(op storetest.Op) {
		if op.Path == bad && op.Kind == storetest.Put {
			panic("s3cr3tMARKER-in-a-panic")
		}
	})
	m.pass(62 * time.Minute)
	for i := range 10 {
		if got := m.current(fmt.Sprintf("k%d", i)); (got == 2) != (i != 3) {
			t.Errorf("key %d has version %d", i, got)
		}
	}
	m.write("roles/r/rotate", nil)
	m.tick()
	job := m.read("roles/r/rotate")
	if failures := toJSON(job["failures"]); number(t, job["rotated"]) != 9 || number(t, job["failed"]) != 1 || strings.Contains(failures, "goroutine") {
		t.Errorf("the job is %v", job)
	}
	if a := m.request(logical.UpdateOperation, "rotate/k3", nil); a.status != http.StatusInternalServerError || a.errText != "internal error" {
		t.Errorf("a request that panics is answered %s", a)
	}
	faulty.Before(nil)
	m.pass(62 * time.Minute) // it is tried again within an hour
	if got := m.current("k3"); got < 2 {
		t.Errorf("once nothing panics, the key has version %d", got)
	}
}

func TestALeapOfTheClockSuspendsAutomation(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		m := mountWithRole(t, object{"rotation_period": "90m", "overlap_period": "30m"})
		m.clock.Advance(3 * time.Hour)
		m.tick()
		m.key("acme", nil)
		m.clock.Advance(time.Minute)
		m.tick()
		m.clock.Jump(jump)
		wantEqual(t, fmt.Sprintf("after a leap of %s sweep", jump), m.sweep()["suspended"], true)
		for i, want := range []string{"suspended", ""} {
			m.clock.Advance(time.Minute)
			_, err := m.engineNow().ticker.Tick(t.Context())
			if got := fmt.Sprint(err); (want == "") != (err == nil) || !strings.Contains(got, want) {
				t.Errorf("tick %d after a leap of %s says %v", i+1, jump, err)
			}
			if err != nil && m.current("acme") != 1 {
				t.Errorf("the key was rotated while automation was suspended")
			}
		}
		wantEqual(t, "after two minutes sweep", m.sweep()["suspended"], false)
		m.code(m.rotate("acme", nil)) // requests are not suspended
		wantEqual(t, "leaps in the log", strings.Count(m.logs.String(), "leapt"), 1)
	}
	m, _ := mountWithAcme(t, object{"rotation_period": "90m", "overlap_period": "30m"})
	for range 100 { // a clock that is adjusted in small steps
		m.clock.Advance(time.Minute)
		m.clock.Jump(30 * time.Second)
		m.tick()
	}
	wantEqual(t, "the version, with a clock that drifts slowly", m.current("acme"), 2)
}

// TestTimeNeverRunsBelowWhatWasRecorded checks that after the clock was set back, a new
// overlap counts from the last change of the key and not from the clock.
func TestTimeNeverRunsBelowWhatWasRecorded(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	m.clock.Advance(10 * time.Hour)
	v1 := m.key("acme", nil)
	m.clock.Jump(-5 * time.Hour)
	a := m.write("rotate/acme", nil)
	wantEqual(t, "an hour after the latest that was recorded", a["overlap_ends"], "2026-01-05T11:00:00Z")
	m.wantCodes("VALID VALID", v1, text(t, a["api_key"]))
}

// hangFromNowOn makes each operation of a storage wait until release is closed. hanging is closed when the first does.
func hangFromNowOn(faulty *storetest.Faulty) (hanging, release chan struct{}) {
	hanging, release = make(chan struct{}), make(chan struct{})
	var once sync.Once
	faulty.Before(func(storetest.Op) {
		once.Do(func() { close(hanging) })
		<-release
	})
	return hanging, release
}

func TestPeriodicAndCleanReturnWhileStorageHangs(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	m.role(object{"rotation_period": "1h", "overlap_period": "10m"})
	m.key("acme", nil)
	m.clock.Advance(2 * time.Hour)
	hanging, release := hangFromNowOn(faulty)
	defer close(release)
	stopOn(t, m.PeriodicFunc(t.Context(), &logical.Request{Storage: m.storage}))
	<-hanging // a worker has begun
	soon(t, 5*time.Second, "periodic", func() {
		for range 100 {
			if err := m.PeriodicFunc(t.Context(), &logical.Request{Storage: m.storage}); err != nil {
				t.Error(err)
			}
		}
	})
	soon(t, 3*time.Second, "clean", func() { m.Cleanup(t.Context()) })
}

// TestCleanReturnsWhileTheEngineIsBeingOpened checks that the plugin can stop even if
// storage hangs from the start.
func TestCleanReturnsWhileTheEngineIsBeingOpened(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	faulty := storetest.NewFaulty(memory)
	m := newIdleMount(t, memory, faulty, clock.NewManual(epoch))
	hanging, release := hangFromNowOn(faulty)
	opened := make(chan error)
	go func() {
		opened <- m.Initialize(context.WithoutCancel(t.Context()), &logical.InitializationRequest{Storage: faulty})
	}()
	<-hanging
	soon(t, 3*time.Second, "clean", func() { m.Cleanup(t.Context()) })
	close(release)
	if err := <-opened; err == nil {
		t.Error("an engine was opened after clean")
	}
	if m.opened() != nil {
		t.Error("an engine is open after clean")
	}
}

func TestAnEngineThatCouldNotOpenIsOpenedLater(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 4; n++ {
		memory := storetest.NewMemory()
		faulty := storetest.NewFaulty(memory)
		m := newIdleMount(t, memory, faulty, clock.NewManual(epoch))
		faulty.Inject(storetest.Fault{At: n})
		if err := m.Initialize(t.Context(), &logical.InitializationRequest{Storage: faulty}); !errors.Is(err, storetest.ErrInjected) {
			t.Errorf("with operation %d failed initialize says %v", n, err)
		}
		m.role(nil)
		m.wantCodes("VALID", m.key("acme", nil))
	}
}

// TestCleanEndsAllGoroutines is not parallel, because it counts the workers of the whole
// process.
func TestCleanEndsAllGoroutines(t *testing.T) {
	before := workers()
	for range 20 {
		m, _ := mountWithAcme(t, nil)
		stopOn(t, m.PeriodicFunc(t.Context(), &logical.Request{Storage: m.storage}))
		if workers() <= before {
			t.Fatal("the workers cannot be told from other goroutines: mend this test")
		}
		m.Cleanup(t.Context())
		m.Cleanup(t.Context()) // twice is fine
	}
	// A goroutine may have reported its end, but not returned yet.
	eventually(t, "that all workers have ended", func() bool { return workers() <= before })
}

// workers counts the goroutines that were started in backend/internal/worker.
func workers() int {
	stacks := make([]byte, 4<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	return bytes.Count(stacks, []byte("created by github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/worker."))
}

func TestMountsShareNothing(t *testing.T) {
	t.Parallel()
	a, inA := mountWithAcme(t, object{"prefix": "aaa"})
	b, inB := mountWithAcme(t, object{"prefix": "bbb"})
	a.wantCodes("VALID NOT_FOUND", inA, inB)
	b.wantCodes("NOT_FOUND VALID", inA, inB)
	a.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	b.wantCodes("MALFORMED", "legacy-token-0123456789")
	a.write("config", object{"leak_rate": 7})
	wantEqual(t, "leak_rate of the other mount", b.read("config")["leak_rate"], 60)
	a.Cleanup(t.Context())
	b.sweep()
	b.rotate("acme", nil)
}

// TestInvalidation checks that a standby forgets what the active node has written. The test
// takes the paths from what storage really wrote.
func TestInvalidation(t *testing.T) {
	t.Parallel()
	active, faulty := faultyMount(t)
	other := newMountOn(t, active.memory, active.memory, active.clock)
	faulty.After(func(op storetest.Op) {
		if op.Kind.Write() {
			other.InvalidateKey(context.WithoutCancel(t.Context()), op.Path)
		}
	})
	active.role(object{"overlap_period": "1h", "scopes": []any{"a"}})
	other.read("roles/r")
	v1 := active.key("acme", nil)
	other.wantCodes("VALID", v1)
	other.read("keys/acme")
	active.write("revoke/acme", object{"version": 1, "rotate": true})
	other.wantCodes("REVOKED", v1)
	active.role(object{"scopes": []any{"b"}})
	wantEqual(t, "the other node reads the scopes", toJSON(other.read("roles/r")["scopes"]), `["b"]`)
	other.wantCodes("MALFORMED", "legacy-token-0123456789")
	active.write("keys/brought", object{"role": "r", "import_key": "legacy-token-0123456789"})
	other.wantCodes("VALID", "legacy-token-0123456789")
	other.read("config")
	active.write("config", object{"leak_rate": 7})
	wantEqual(t, "the other node reads leak_rate", other.read("config")["leak_rate"], 7)
	active.remove("keys/acme")
	other.wantCodes("NOT_FOUND", v1)
	other.refused(http.StatusNotFound, logical.ReadOperation, "keys/acme", nil)
	faulty.After(nil)
}

// TestRandomOperationsAtOnce makes random requests on many goroutines. None may fail
// because of the engine. In the end, every key that is not disabled has exactly one version
// that static-creds returns, and it is accepted.
func TestRandomOperationsAtOnce(t *testing.T) {
	t.Parallel()
	m, storage := faultyMount(t)
	m.role(object{"rotation_period": "1h", "overlap_period": "20m", "scopes": []any{"a", "b"}})
	names := []string{"a", "b", "c", "d", "e", "f"}
	for _, name := range names {
		m.key(name, nil)
	}
	seed := rand.Uint64()
	t.Logf("the seed is %d", seed)
	storage.Before(pauses(seed))
	var all sync.WaitGroup
	for g := range 20 {
		random := rand.New(rand.NewPCG(seed, uint64(g)))
		all.Go(func() {
			for range 60 {
				m.randomOperation(random, names[random.IntN(len(names))])
			}
		})
	}
	all.Wait()
	storage.Before(nil)
	m.tick()
	for _, name := range names {
		a := m.request(logical.ReadOperation, "keys/"+name, nil)
		if a.status == http.StatusNotFound || a.data[fieldEnabled] == false {
			continue
		}
		active := strings.Count(m.states(name), "active")
		served := m.request(logical.ReadOperation, "static-creds/"+name, nil)
		if active != 1 || served.status != http.StatusOK {
			t.Errorf("%s has %d active versions, and static-creds answers %s", name, active, served)
			continue
		}
		m.wantCodes("VALID", text(t, served.data[fieldAPIKey]))
	}
	for _, name := range names {
		m.remove("keys/" + name)
		v1 := m.key(name, nil)
		v2 := m.rotate(name, nil)
		m.wantCodes("VALID VALID", v1, v2)
	}
}

func (m *mount) randomOperation(random *rand.Rand, name string) {
	flip := func() bool { return random.IntN(2) == 0 }
	version := 1 + random.IntN(4)
	var a *answer
	switch random.IntN(18) {
	case 0:
		a = m.request(logical.UpdateOperation, "keys/"+name, object{"role": "r", "custom_metadata": object{"n": "v"}})
	case 1, 2, 3:
		a = m.request(logical.UpdateOperation, "rotate/"+name, object{"force": flip(), "request_id": []string{"", "x", "y"}[random.IntN(3)]})
	case 4:
		a = m.request(logical.UpdateOperation, "revoke/"+name, object{"version": version, "rotate": true, "compromised": flip()})
	case 5:
		a = m.request(logical.UpdateOperation, "rollback/"+name, object{"force": flip()})
	case 6:
		a = m.request(logical.UpdateOperation, "extend/"+name, object{"version": version, "overlap_period": "25m"})
	case 7:
		a = m.request(logical.UpdateOperation, "retire/"+name, object{"force": true})
	case 8:
		a = m.request(logical.UpdateOperation, "roles/r", object{"rotation_period": []string{"1h", "2h"}[random.IntN(2)], "scopes": []any{"a"}})
	case 9:
		a = m.request(logical.DeleteOperation, "keys/"+name, nil)
	case 10:
		a = m.request(logical.PatchOperation, "keys/"+name, object{"enabled": flip()})
	case 11:
		a = m.request(logical.UpdateOperation, "sweep", nil)
	case 12:
		a = m.request(logical.UpdateOperation, "roles/r/rotate", object{"force": true})
	case 13:
		a = m.request(logical.ListOperation, "keys/", object{"role": "r"})
	case 14:
		if a = m.request(logical.ReadOperation, "creds/r", nil); a.secret != nil {
			m.request(logical.UpdateOperation, "rotate-leased/"+fmt.Sprint(a.data["key_id"]), nil)
			m.endLease(a.secret)
		}
	case 15:
		m.clock.Advance(time.Minute)
		if err := m.PeriodicFunc(m.t.Context(), &logical.Request{Storage: m.storage}); err != nil {
			m.t.Error(err)
		}
		return
	default:
		a = m.request(logical.ReadOperation, "static-creds/"+name, nil)
		if presented, ok := a.data["api_key"].(string); ok {
			// Somebody may have ended it in between, but it must be known.
			if v := m.request(logical.UpdateOperation, "verify", object{"api_key": presented}); v.data["code"] == "MALFORMED" {
				m.t.Errorf("a key that static-creds gave out is answered %s", v)
			}
		}
	}
	if a.status >= 500 {
		m.t.Errorf("a request is answered %s", a)
	}
}
