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
	data := join2(object{"verifier": p.name, "boot": p.boot, "max_stale": "10m"}, more)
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
			m, leaked := mountWithAcme(t, nil)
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
			one.poll(m, nil)
			one.poll(m, nil)
			m.wantItems("with the other process "+name, "i", map[string]string{"edge": map[bool]string{false: "waiting", true: "passed"}[stops]})
			if got := m.list("verifiers/", nil); stops && !slices.Equal(got, []string{"vm"}) {
				t.Errorf("after one has signed off, the verifiers are %v", got)
			}
			m.clock.Advance(10 * time.Minute)
			one.poll(m, nil)
			m.wantItems("after the max_stale of the other process", "i", map[string]string{"edge": "passed"})
			wantEqual(t, "after that, the verifiers", m.list("verifiers/", nil), []string{"vm"})
		})
	}
}

// TestANewVerifierSurvivesACrash checks that a verifier is known to the next process of the engine
// from its first answer on, for one write. It is shown as not heard from.
func TestANewVerifierSurvivesACrash(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	leaked := m.key("acme", nil)
	gateway := &process{name: "gw", boot: "1"}
	counting.Reset()
	for range 10 {
		gateway.poll(m, nil)
		m.lookupIDs(m.keyID("acme"))
	}
	wantEqual(t, "writes for the start of a verifier", counting.Total().Put, 1)
	m = newMountOn(t, m.memory, counting, m.clock) // the first process did not stop in order
	m.secret(leaked)
	m.clock.Advance(time.Minute)
	read := m.read("verifiers/gw")
	wantValues(t, "after the crash", read, object{"heard_since_start": false, "live": false, "accepts_until": clock.Stamp(epoch.Add(10 * time.Minute))})
	m.write("incidents/i", object{"mode": "replace", "tokens": leaked, "reason": "found"})
	wantSaid(t, "the incident", evidenceOfItem(t, m.read("incidents/i"), "edge"), "gw until")
	gateway.poll(m, nil)
	wantValues(t, "after it has asked", m.read("verifiers/gw"), object{"heard_since_start": true, "live": true})
}

// TestAVerifierIsAnsweredIfItCannotBeStored checks that a gateway can start while storage accepts
// no writes.
func TestAVerifierIsAnsweredIfItCannotBeStored(t *testing.T) {
	t.Parallel()
	m, faulty := faultyMount(t)
	faulty.Inject(storetest.Fault{At: 1})
	a := m.request(logical.ReadOperation, "sync", object{"verifier": "gw", "boot": "1"})
	if failed := faulty.Failed(); a.status != http.StatusOK || failed == 0 {
		t.Errorf("with %d failed writes, the answer is %s", failed, a)
	}
	faulty.Heal()
	m.flush()
	if m = newMountOn(t, m.memory, faulty, m.clock); !slices.Equal(m.list("verifiers/", nil), []string{"gw"}) {
		t.Error("the next flush does not store it")
	}
}

// TestAVerifierShowsWhatItMeets checks that people can see that a verifier asks the wrong mount, and
// under which sources it reports.
func TestAVerifierShowsWhatItMeets(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	gateway := &process{name: "us-1", boot: "1"}
	gateway.poll(m, nil)
	gateway.poll(m, object{"unknown_keys": 900})
	m.clock.Advance(time.Hour)
	gateway.poll(m, object{"unknown_keys": 900})
	read := m.read("verifiers/us-1")
	wantValues(t, "a verifier that meets only unknown keys", read, object{"unknown_keys": 900, "accepted": 0, "last_unknown_time": clock.Stamp(epoch)})
	for i, source := range []string{"us", "eu", "us"} {
		m.write("usage", object{"verifier": "us-1", "boot": "1", "sequence": i + 1, "entries": []any{
			object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, fieldSource: source, "count": 1}}})
	}
	wantValues(t, "after its reports", m.read("verifiers/us-1"), object{"sources": []string{"eu", "us"}})
}
