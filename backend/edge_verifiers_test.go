// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// process is one process of a verifier, as the engine sees it.
type process struct {
	name, boot string
	at         synced
}

// poll asks sync as the process does, and follows what it is told.
func (p *process) poll(m *mount, more object) {
	m.t.Helper()
	data := object{"verifier": p.name, "boot": p.boot, "max_stale": "10m"}
	for name, value := range more {
		data[name] = value
	}
	p.at = m.sync(p.at.Epoch, p.at.Seq, data)
}

// TestAnIncidentWaitsForEachProcess checks that two processes with the same name and login are two
// verifiers. One of them loses its way to Vault: the incident waits for it until its max_stale is
// over, unless it has signed off before.
func TestAnIncidentWaitsForEachProcess(t *testing.T) {
	t.Parallel()
	for name, stops := range map[string]bool{"cut off": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.role(nil)
			leaked := m.key("acme", nil)
			one, other := &process{name: "vm", boot: "1"}, &process{name: "vm", boot: "2"}
			for range 2 {
				one.poll(m, nil)
				other.poll(m, nil)
			}
			if got := m.list("verifiers/", nil); len(got) != 2 || !strings.HasPrefix(got[0], "vm~") || got[0] == got[1] {
				t.Errorf("the verifiers are %v", got)
			}
			if stops {
				other.poll(m, object{"stopped": true})
			}
			m.write("incidents/i", object{"mode": "replace", "tokens": leaked, "reason": "found"})
			edge := func() string { return itemsOf(t, m.read("incidents/i"))["edge"] }
			one.poll(m, nil)
			one.poll(m, nil)
			if got := edge(); got != map[bool]string{false: "waiting", true: "passed"}[stops] {
				t.Errorf("with the other process %s, the item is %s: %s", name, got, evidenceOfItem(t, m.read("incidents/i"), "edge"))
			}
			if got := m.list("verifiers/", nil); stops && !slices.Equal(got, []string{"vm"}) {
				t.Errorf("after one has signed off, the verifiers are %v", got)
			}
			m.clock.Advance(10 * time.Minute)
			one.poll(m, nil)
			if got := edge(); got != "passed" {
				t.Errorf("after the max_stale of the other process is over, the item is %s", got)
			}
			if got := m.list("verifiers/", nil); !slices.Equal(got, []string{"vm"}) {
				t.Errorf("after that, the verifiers are %v", got)
			}
		})
	}
}

// TestANewVerifierSurvivesACrash checks that a verifier is known to the next process of the engine
// from its first answer on, for one write. It is shown as not heard from.
func TestANewVerifierSurvivesACrash(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	counting := storetest.NewCounting(memory)
	m := newMountOn(t, memory, counting, clock.NewManual(epoch))
	m.role(nil)
	leaked := m.key("acme", nil)
	gateway := &process{name: "gw", boot: "1"}
	counting.Reset()
	for range 10 {
		gateway.poll(m, nil)
		m.lookupIDs(m.keyID("acme"))
	}
	if puts := counting.Total().Put; puts != 1 {
		t.Errorf("the start of a verifier costs %d writes", puts)
	}
	m = newMountOn(t, memory, counting, m.clock) // the first process did not stop in order
	m.secret(leaked)
	m.clock.Advance(time.Minute)
	read := m.read("verifiers/gw")
	if read["heard_since_start"] != false || read["live"] != false || read["accepts_until"] != clock.Stamp(epoch.Add(10*time.Minute)) {
		t.Errorf("it is shown as %v", read)
	}
	m.write("incidents/i", object{"mode": "replace", "tokens": leaked, "reason": "found"})
	if got := evidenceOfItem(t, m.read("incidents/i"), "edge"); !strings.Contains(got, "gw until") {
		t.Errorf("the incident does not wait for it: %s", got)
	}
	gateway.poll(m, nil)
	if read := m.read("verifiers/gw"); read["heard_since_start"] != true || read["live"] != true {
		t.Errorf("after it has asked, it is shown as %v", read)
	}
}

// TestAVerifierIsAnsweredIfItCannotBeStored checks that a gateway can start while storage accepts
// no writes.
func TestAVerifierIsAnsweredIfItCannotBeStored(t *testing.T) {
	t.Parallel()
	memory := storetest.NewMemory()
	faulty := storetest.NewFaulty(memory)
	m := newMountOn(t, memory, faulty, clock.NewManual(epoch))
	faulty.Inject(storetest.Fault{At: 1})
	a := m.request(logical.ReadOperation, "sync", object{"verifier": "gw", "boot": "1"})
	if failed := faulty.Failed(); a.status != http.StatusOK || failed == 0 {
		t.Errorf("with %d failed writes, the answer is %s", failed, a)
	}
	faulty.Heal()
	m.flush()
	if m = newMountOn(t, memory, faulty, m.clock); !slices.Equal(m.list("verifiers/", nil), []string{"gw"}) {
		t.Error("the next flush does not store it")
	}
}

// TestAVerifierShowsWhatItMeets checks that people can see that a verifier asks the wrong mount, and
// under which sources it reports.
func TestAVerifierShowsWhatItMeets(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.role(nil)
	m.key("acme", nil)
	gateway := &process{name: "us-1", boot: "1"}
	gateway.poll(m, nil)
	gateway.poll(m, object{"unknown_keys": 900})
	m.clock.Advance(time.Hour)
	gateway.poll(m, object{"unknown_keys": 900})
	read := m.read("verifiers/us-1")
	if number(t, read["unknown_keys"]) != 900 || number(t, read["accepted"]) != 0 || read["last_unknown_time"] != clock.Stamp(epoch) {
		t.Errorf("a verifier that meets only unknown keys is shown as %v", read)
	}
	for i, source := range []string{"us", "eu", "us"} {
		m.write("usage", object{"verifier": "us-1", "boot": "1", "sequence": i + 1, "entries": []any{
			object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, fieldSource: source, "count": 1}}})
	}
	if got := toJSON(m.read("verifiers/us-1")["sources"]); got != `["eu","us"]` {
		t.Errorf("its sources are %s", got)
	}
}
