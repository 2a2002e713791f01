// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// toldOperation is an operation whose event the tests of crashes at the routes do not count.
type toldOperation struct {
	// prepare returns the operation, for the token of version 1 and its claim code.
	prepare func(m *mount, v1, code string) func()
	event   keyring.EventType
	// happened reports whether the operation took effect. It may repeat the operation. The
	// event must then be reported once, and otherwise not at all.
	happened func(m *mount, code string) bool
}

var toldOperations = map[string]toldOperation{
	"delete": {
		prepare: func(m *mount, _, _ string) func() {
			return func() { m.request(logical.DeleteOperation, "keys/acme", nil) }
		},
		event: keyring.EventKeyDeleted,
		happened: func(m *mount, _ string) bool {
			return m.request(logical.ReadOperation, "keys/acme", nil).status == notFoundStatus
		},
	},
	"use for the first time": {
		prepare: func(m *mount, v1, _ string) func() {
			return func() { m.request(logical.UpdateOperation, "verify", object{fieldAPIKey: v1, fieldSource: "eu"}) }
		},
		event: keyring.EventVersionFirstUsed,
		happened: func(m *mount, _ string) bool {
			return number(m.t, versions(m.t, m.read("keys/acme"))[0]["use_count"]) > 0
		},
	},
	"redeem a claim again": {
		prepare: func(m *mount, _, code string) func() {
			m.write("claim", object{"code": code})
			return func() { m.claimed(code) }
		},
		event:    keyring.EventClaimReused,
		happened: func(m *mount, code string) bool { return m.claimed(code).status == badStatus },
	},
}

// TestEveryEventIsOwedOnceThroughACrash interrupts each operation, and the copying of its
// events, at every access to storage. After a restart and some ticks, the outbox must have
// each event of the key once.
func TestEveryEventIsOwedOnceThroughACrash(t *testing.T) {
	t.Parallel()
	for name, tc := range toldOperations {
		for _, applied := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, applied %v", name, applied), func(t *testing.T) {
				t.Parallel()
				for fault := range storetest.AtEach(storetest.Fault{Applied: applied, Rest: true}) {
					if fault.At > 60 {
						t.Fatal("the operation never ends without a fault")
					}
					crashWhileTelling(t, fault, tc)
				}
			})
		}
	}
}

func crashWhileTelling(t *testing.T, fault storetest.Fault, tc toldOperation) {
	t.Helper()
	m, faulty := faultyMount(t)
	// Nobody listens at this address, so the events stay in the outbox.
	m.write("webhooks/ops", object{"url": "http://127.0.0.1:1/", "allow_private": true})
	b := newInbox(t)
	m.claimHook(b, nil)
	m.role(object{"overlap_period": "10m"})
	v1 := m.key("acme", nil)
	m.tell()
	m.delivered()
	id, code := m.keyID("acme"), b.code(t, 1)
	do := tc.prepare(m, v1, code)
	m.tell()
	faulty.Inject(fault)
	do()
	_ = m.engineNow().tellOnce(t.Context())
	_ = m.engineNow().flush(t.Context())
	_ = m.engineNow().endClaims(t.Context())
	faulty.Heal()

	m = m.crash()
	for range 4 {
		m.pass(time.Minute)
		m.flush()
		m.tell()
	}
	happened := tc.happened(m, code)
	m.tell()
	stored, positions, told := m.snapshot(), m.memory.Paths("outbox/ops/"), 0
	slices.Sort(positions)
	for i, path := range positions {
		if path != fmt.Sprintf("outbox/ops/%s.%020d", id, i+1) {
			t.Errorf("%v: event %d is %s", fault, i+1, path)
		}
		told += min(1, strings.Count(stored[path], toJSON(tc.event)))
	}
	if told > 1 || (told == 1) != happened {
		t.Errorf("%v: %s is told %d times, and has happened: %t", fault, tc.event, told, happened)
	}
	if k := m.stored(id); k != nil && (len(k.Unqueued) > 0 || k.EventSeq != uint64(len(positions))) {
		t.Errorf("%v: of %d events %d are in the outbox, and %d still owed", fault, k.EventSeq, len(positions), len(k.Unqueued))
	}
}
