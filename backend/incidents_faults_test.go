// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/helper/locksutil"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// leakyMount is faultyMount without the background work of incidents, which the test does
// itself.
func leakyMount(t *testing.T) (*mount, *storetest.Faulty) {
	t.Helper()
	m, faulty := faultyMount(t)
	m.engineNow().incidents.Stop()
	return m, faulty
}

// puts returns a filter for writes of entries with one of these prefixes.
func puts(prefixes ...string) func(storetest.Op) bool {
	return func(op storetest.Op) bool {
		for _, prefix := range prefixes {
			if op.Kind == storetest.Put && strings.HasPrefix(op.Path, prefix) {
				return true
			}
		}
		return false
	}
}

// failsAt makes a write that fails because storage does, which then works again.
func (m *mount) failsAt(storage *storetest.Faulty, fault storetest.Fault, path string, data object) {
	m.t.Helper()
	storage.Inject(fault)
	m.answers(http.StatusInternalServerError, logical.UpdateOperation, path, data)
	storage.Heal()
}

// evidenceOfItem returns the evidence for an item of an incident's checklist.
func evidenceOfItem(t *testing.T, incident object, item string) string {
	t.Helper()
	for _, one := range list(t, incident["checklist"]) {
		if check := aMap(t, one); check["item"] == item {
			return text(t, check["evidence"])
		}
	}
	t.Fatalf("there is no item %q in %v", item, incident["checklist"])
	return ""
}

// client does what the client of a key does: it reads its key, and uses it.
func (m *mount) client(name string) {
	m.t.Helper()
	m.code(text(m.t, m.read("static-creds/" + name)["api_key"]))
	m.tell()
}

// aMoment is how long a test waits for something that must not happen.
func aMoment() <-chan time.Time { return clock.System().After(50 * time.Millisecond) }

// TestARepeatedCreationAnswersWhenTheKeyIsRefused checks that a second request for the same
// incident is answered only once the key is refused, even if it comes while the first one
// is changing the key.
func TestARepeatedCreationAnswersWhenTheKeyIsRefused(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(nil)
	leaked := m.key("acme", nil)
	begun, goOn := make(chan struct{}), make(chan struct{})
	storage.Before(func(op storetest.Op) {
		if puts("key/")(op) {
			storage.Before(nil)
			close(begun)
			<-goOn
		}
	})
	open := func() <-chan string {
		code := make(chan string, 1)
		go func() {
			m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
			code <- m.code(leaked)
		}()
		return code
	}
	first := open()
	<-begun
	second := open()
	select {
	case code := <-second:
		t.Errorf("the second request is answered while the key is %s", code)
		close(goOn)
	case <-aMoment():
		close(goOn)
		wantEqual(t, "the key at the second answer", <-second, "COMPROMISED")
	}
	wantEqual(t, "the key at the first answer", <-first, "COMPROMISED")
}

// TestAnIncidentOfWhichNobodyWasToldIsWorkedOn checks that an incident does its work even
// if the write that opened it took effect but was reported as failed.
func TestAnIncidentOfWhichNobodyWasToldIsWorkedOn(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(nil)
	leaked := m.key("acme", nil)
	m.write("incidents/another", object{"keys": "acme", "mode": "decide"})
	m.list("incidents/", nil) // now the engine has cached which incidents there are
	m.failsAt(storage, storetest.Fault{At: 1, Applied: true, Only: puts("incident/")}, "incidents/i", object{"keys": "acme", "mode": "replace"})
	stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
	m.wantCodes("COMPROMISED", leaked)
}

// TestAFailedWriteIsCountedAsItIsStored checks that an incident counts what a client did, and nothing
// else, if storage has failed to store it, or has stored it and reported a failure.
func TestAFailedWriteIsCountedAsItIsStored(t *testing.T) {
	t.Parallel()
	for _, applied := range []bool{false, true} {
		m, storage := leakyMount(t)
		m.role(nil)
		m.key("acme", nil)
		m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
		m.read("static-creds/acme")
		storage.Inject(storetest.Fault{At: 1, Applied: applied, Only: puts("key/")})
		_ = m.engineNow().tellOnce(t.Context()) // it is repeated later
		if storage.Failed() != 1 {
			t.Fatal("nothing was stored")
		}
		storage.Heal()
		m.wantItems("after the failure", "i", map[string]string{"told": map[bool]string{false: "waiting", true: "passed"}[applied]})
		for range 2 { // nothing counts twice
			m.tell()
			m.wantItems("storage works again", "i", map[string]string{"told": "passed", "adopted": "waiting"})
			wantSaid(t, "adopted", evidenceOfItem(t, m.read("incidents/i"), "adopted"), "0 of 1")
		}
	}
}

// TestADeletedKeyStandsForNoOther checks that a deleted key does not count in place of
// another one. It is deleted after it was replaced, and before the incident has counted
// that.
func TestADeletedKeyStandsForNoOther(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(nil)
	m.key("acme", nil)
	m.key("beta", nil)
	m.write("incidents/i", object{"keys": "acme,beta", "mode": "decide"})
	// The decision is stored, but not what was done because of it.
	m.failsAt(storage, storetest.Fault{At: 2, Only: puts("incident/")}, "incidents/i", object{"mode": "replace"})
	m.remove("keys/acme")
	stopOn(t, m.engineNow().incidents.Sweep(t.Context()))
	m.wantItems("the client of the other key knows nothing", "i", map[string]string{"ended": "passed", "told": "waiting", "adopted": "waiting"})
	m.client("beta")
	m.wantItems("after the other client has its key", "i", map[string]string{"told": "passed", "adopted": "passed"})
}

// TestNobodyIsWaitedForWhoWasQuick checks that a client counts even if it uses its new key
// before the incident has counted that key, while another one is still being changed.
func TestNobodyIsWaitedForWhoWasQuick(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(nil)
	m.key("quick", nil)
	slow := "slow"
	for m.key(slow, nil); locksutil.LockIndexForKey(m.keyID(slow)) == locksutil.LockIndexForKey(m.keyID("quick")); m.key(slow, nil) {
		slow += "er" // keys that share a lock are changed one after the other
	}
	entry := "key/" + m.keyID(slow)
	storage.Before(func(op storetest.Op) {
		if !puts(entry)(op) {
			return
		}
		storage.Before(nil)
		eventually(t, "the other key replaced", func() bool { return number(t, m.read("static-creds/quick")["version"]) == 2 })
		m.client("quick")
	})
	i := m.write("incidents/i", object{"keys": []any{"quick", slow}, "mode": "replace"})
	if why := evidenceOfItem(t, i, "adopted"); !strings.Contains(why, "1 of 2") || !strings.HasSuffix(why, "waiting for "+slow) {
		t.Errorf("one client uses its new key, and the evidence is %q", why)
	}
}

// TestASuccessorIsNoOldKey checks that the evidence tells the leaked key from its
// successor. A client that tries the successor after its end has not tried the leaked key.
func TestASuccessorIsNoOldKey(t *testing.T) {
	t.Parallel()
	for verb, data := range map[string]object{
		"rotate": {"overlap_period": 0}, "revoke": {"version": 2, "compromised": true, "rotate": true},
	} {
		m, leaked := mountWithAcme(t, nil)
		m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
		m.clock.Advance(time.Second)
		successor := text(t, m.read("static-creds/acme")["api_key"])
		m.write(verb+"/acme", data)
		m.code(successor)
		m.engineTick()
		if why := evidenceOfItem(t, m.read("incidents/i"), "quiet"); !strings.HasPrefix(why, "no request has used") {
			t.Errorf("%s: the successor was tried, and the evidence is %q", verb, why)
		}
		m.code(leaked)
		m.engineTick()
		if why := evidenceOfItem(t, m.read("incidents/i"), "quiet"); !strings.HasPrefix(why, "the old key of acme was tried") {
			t.Errorf("%s: the leaked key was tried, and the evidence is %q", verb, why)
		}
	}
}

// TestManyClientsAtOnceCostAnIncidentFewWrites checks that an incident does not write once
// for each client, because each of its entries may be large.
func TestManyClientsAtOnceCostAnIncidentFewWrites(t *testing.T) {
	t.Parallel()
	m, storage := leakyMount(t)
	m.role(nil)
	const keys = 60
	m.numberedKeys(keys)
	m.write("incidents/i", object{"role": "r", "mode": "replace"})
	for i := range keys {
		m.read(fmt.Sprint("static-creds/k", i))
	}
	writes := 0
	storage.After(func(op storetest.Op) {
		if puts("incident")(op) {
			writes++
		}
	})
	m.tell()
	m.wantItems("all clients have read their keys", "i", map[string]string{"told": "passed"})
	if writes > 4 {
		t.Errorf("that %d clients have read their keys costs an incident %d writes", keys, writes)
	}
}

// TestADamagedIncidentHoldsNothingUp checks that the uses of a key are still recorded if an
// incident about it cannot be read.
func TestADamagedIncidentHoldsNothingUp(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.damaged = true
	m.role(nil)
	m.key("acme", nil)
	m.write("incidents/i", object{"keys": "acme", "mode": "replace"})
	m.put("incident/i", []byte("{"))
	next := m.reopen()
	next.client("acme")
	if v, _ := next.stored(next.keyID("acme")).Version(2); v.FirstReadTime.IsZero() || v.FirstUsedTime.IsZero() {
		t.Errorf("the client has read and used its key, and stored is %+v", v)
	}
	next.remove("keys/acme")
}

// TestWhoGotNoAnswerAsksAgain checks that a decision or a report can be repeated if the
// first attempt was stored, but could not change the key.
func TestWhoGotNoAnswerAsksAgain(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(m *mount, leaked string) int{
		"a decision": func(m *mount, _ string) int {
			return m.send(logical.UpdateOperation, "incidents/i", object{"mode": "replace"}).status
		},
		"a report": func(m *mount, leaked string) int { return m.reportNow(leaked).status },
	} {
		m, storage := leakyMount(t)
		m.write("config", object{"report_leak": true})
		m.role(object{"leak_response": "rotate"})
		leaked := m.key("acme", nil)
		m.write("incidents/i", object{"keys": "acme", "mode": "decide"})
		storage.Inject(storetest.Fault{At: 1, Only: puts("key/")})
		if status := ask(m, leaked); status != http.StatusInternalServerError {
			t.Errorf("%s is answered %d while storage fails", name, status)
		}
		storage.Heal()
		if status := ask(m, leaked); status != http.StatusOK {
			t.Errorf("%s that is repeated is answered %d", name, status)
		}
		if code := m.code(leaked); code != "COMPROMISED" {
			t.Errorf("%s was repeated, and the key is %s", name, code)
		}
	}
}
