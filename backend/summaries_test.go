// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// lists returns the answers that are made from summaries.
func (m *mount) lists() string {
	m.t.Helper()
	return toJSON([]any{
		m.inventoryOf(object{fieldUse: true}), m.list("keys", object{fieldRole: "r"}),
		m.request(logical.ListOperation, "rollovers/", object{fieldSort: sortByHealth}).data,
		m.request(logical.ListOperation, "rollovers/", object{fieldSort: sortByEnd, fieldUse: true}).data,
	})
}

// TestListsSayWhatTheStoredKeysSay compares the lists with those made from whole keys, after random changes, failed
// and late writes, and restarts.
func TestListsSayWhatTheStoredKeysSay(t *testing.T) {
	t.Parallel()
	changes := []struct {
		path string
		data object
	}{
		{"keys/", object{fieldRole: "r"}}, {"keys/", object{fieldEnabled: false, fieldReason: "unpaid"}}, {"keys/", object{fieldEnabled: true}},
		{"rotate/", object{fieldForce: true, fieldReason: "yearly"}}, {"rotate/", object{"overlap_period": 0}}, {"rotate/", object{"activation_delay": "30m"}},
		{"rollback/", nil}, {"retire/", object{fieldForce: true}}, {"revoke/", object{fieldAll: true, fieldForce: true}}, {"extend/", object{"overlap_period": "3h"}},
	}
	rapid.Check(t, func(t *rapid.T) {
		memory := storetest.NewMemory()
		faulty := storetest.NewFaulty(memory)
		m := newMountOn(t, memory, faulty, clock.NewManual(epoch))
		m.role(object{"overlap_period": "1h", "rollback_window": "2h", "version_ttl": "9h"})
		tokens := []string{m.key("a", nil), m.key("b", nil), m.rotate("a", nil)}
		for range 20 {
			name := rapid.SampledFrom([]string{"a", "a", "b"}).Draw(t, "key")
			switch step := rapid.IntRange(0, len(changes)+4).Draw(t, "step") - len(changes); step {
			case 0:
				m.request(logical.DeleteOperation, "keys/"+name, nil)
			case 1:
				m = m.reopen()
			case 2:
				m.code(rapid.SampledFrom(tokens).Draw(t, "token"))
			case 3, 4:
				m.clock.Advance(rapid.SampledFrom([]time.Duration{55 * time.Minute, 4 * time.Hour}).Draw(t, "time"))
				m.tick()
			default:
				fault := rapid.SampledFrom([]storetest.Fault{{}, {}, {}, {At: 1}, {At: 1, Applied: true}, {At: 1, Late: true}}).Draw(t, "fault")
				fault.WritesOnly, fault.Only = true, func(op storetest.Op) bool { return strings.HasPrefix(op.Path, "key/") }
				faulty.Inject(fault)
				change := changes[step+len(changes)]
				if made, ok := m.request(logical.UpdateOperation, change.path+name, change.data).data[fieldAPIKey].(string); ok {
					tokens = append(tokens, made)
				}
				faulty.Heal()
				m.lists() // before a late write arrives
				stopOn(t, faulty.Release())
			}
		}
		got, s := m.lists(), m.engineNow().store
		s.Forget()
		for _, path := range memory.Paths("key/") {
			if _, err := s.Key(t.Context(), strings.TrimPrefix(path, "key/")); err != nil {
				t.Fatal(err)
			}
		}
		if want := m.lists(); got != want {
			t.Fatalf("from summaries:\n%s\nfrom whole keys:\n%s", got, want)
		}
	})
}

// TestListsDoNotGrowWithTheAgeOfKeys checks that a commit keeps a small summary, and that after a restart only the
// first list reads the key.
func TestListsDoNotGrowWithTheAgeOfKeys(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, object{"overlap_period": "1h"})
	m.key("acme", nil)
	for range 7 {
		for range 2 { // the overlap ends, and then the time for a rollback
			m.clock.Advance(20 * 24 * time.Hour)
			m.tick()
		}
		m.rotate("acme", nil)
	}
	id := m.keyID("acme")
	if k, err := m.engineNow().store.Summary(t.Context(), id); err != nil || len(k.Versions) != 2 || len(k.History) != 1 {
		t.Fatalf("the summary is %+v: %v", k, err)
	}
	m = m.reopen()
	for _, want := range []int{1, 0} {
		counting.Reset()
		m.lists()
		if got := counting.Under("key/").Get; got != want || m.engineNow().store.CachedKey(id) != nil {
			t.Errorf("the lists read the key %d times, want %d, and none to be kept whole", got, want)
		}
	}
}

// TestTheNextEndLeavesOutSecondaryKeys checks the gauge for a key whose secondary version awaits the first rotation,
// while a pending version makes it a rollover.
func TestTheNextEndLeavesOutSecondaryKeys(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h"})
	m.key("acme", object{fieldImportKey: "legacy-token-0123456789", fieldImportPrevious: "legacy-token-9876543210"})
	m.rotate("acme", object{"activation_delay": "1h"})
	if r, err := (openRollovers{m.engineNow()}).Judge(t.Context(), m.keyID("acme")); err != nil || r.Over || !r.Ends.IsZero() {
		t.Errorf("the rollover is %+v: %v", r, err)
	}
}
