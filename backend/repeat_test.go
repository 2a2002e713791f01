// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// repeated is a request that makes a version. Vault sends it again if the process that
// worked on it has died.
type repeated struct {
	prepare func(w *cutWorld)
	op      logical.Operation
	path    func(w *cutWorld) string
	data    object
	// versions are the states of the key's versions afterwards.
	versions string
	// retired are the versions that the answer names as ended.
	retired any
}

func repeats() map[string]repeated {
	to := func(path string) func(*cutWorld) string { return func(*cutWorld) string { return path } }
	leaked := object{fieldAll: true, fieldCompromised: true, fieldRotate: true}
	unkept := then(acme(), must(post("roles/r", object{"retrievable": false})))
	leased := func(w *cutWorld) string { return "rotate-leased/" + w.leasedID }
	var create, update, read logical.Operation = logical.CreateOperation, logical.UpdateOperation, logical.ReadOperation
	return map[string]repeated{
		"rotate":                         {acme(), update, to("rotate/acme"), nil, "retiring active", nil},
		"rotate without overlap":         {acme(nil), update, to("rotate/acme"), object{"overlap_period": 0}, "retired retired active", []any{1, 2}},
		"rotate with an id":              {acme(), update, to("rotate/acme"), object{fieldRequestID: "once"}, "retiring active", nil},
		"rotate what is kept nowhere":    {unkept, update, to("rotate/acme"), nil, "retiring active", nil},
		"rotate with a delay":            {acme(), update, to("rotate/acme"), object{"activation_delay": "30m"}, "active pending", nil},
		"revoke":                         {acme(), update, to("revoke/acme"), object{fieldVersion: 1, fieldRotate: true}, "revoked active", nil},
		"compromise all":                 {acme(), update, to("revoke/acme"), leaked, "compromised active", nil},
		"compromise all, kept nowhere":   {unkept, update, to("revoke/acme"), leaked, "compromised active", nil},
		"create":                         {acme(), create, to("keys/new"), object{fieldRole: "r"}, "active", nil},
		"create what is kept nowhere":    {unkept, create, to("keys/new"), object{fieldRole: "r"}, "active", nil},
		"read creds":                     {leasedKey, read, to("creds/r"), nil, "active", nil},
		"read creds kept nowhere":        {then(leasedKey, must(post("roles/r", object{"retrievable": false}))), read, to("creds/r"), nil, "active", nil},
		"rotate a lease":                 {leasedKey, update, leased, nil, "retiring active", nil},
		"rotate a lease kept nowhere":    {then(leasedKey, must(post("roles/r", object{"retrievable": false}))), update, leased, nil, "retiring active", nil},
		"redeem a claim":                 {claimable, update, to("claim"), object{"code": keptCode}, "active", nil},
		"redeem a claim, stored nowhere": {handedOver, update, to("claim"), object{"code": keptCode}, "active", nil},
	}
}

func claimable(w *cutWorld) {
	acme()(w)
	w.key("new", nil)
	offered(w, "new", "")
}

// lostWrites let the process die before or after a write.
var lostWrites = []storetest.Fault{{WritesOnly: true, Rest: true}, {WritesOnly: true, Rest: true, Applied: true}}

// TestARepeatedRequestIsAnsweredWhatTheFirstMade lets the process die before and after each
// write of a request. If the request is repeated, it must answer the version that the first
// one made.
func TestARepeatedRequestIsAnsweredWhatTheFirstMade(t *testing.T) {
	t.Parallel()
	for name, sc := range repeats() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base := newCutWorld(t)
			sc.prepare(base)
			base.tokens = slices.Sorted(maps.Keys(base.secrets))
			keys := len(base.memory.Paths("key/"))
			for fault := range storetest.AtEach(lostWrites...) {
				w := base.branch(t)
				w.requestID = "5f0c9a52-7d1e-4b1a-9f56-0a1b2c3d4e5f"
				w.faulty.Inject(fault)
				_ = sc.send(w) // nobody gets the answer
				w.faulty.Heal()
				w.restart()
				w.clock.Advance(3 * time.Second)
				w.requestID = "5f0c9a52-7d1e-4b1a-9f56-0a1b2c3d4e5f"
				sc.check(t, fault.String(), w, keys)
			}
		})
	}
}

// send makes the request as Vault repeats it: without another check of whether the key
// exists.
func (sc repeated) send(w *cutWorld) *answer {
	w.t.Helper()
	req := w.newRequest(sc.op, sc.path(w), overTheWire(w.t, sc.data))
	resp, err := w.HandleRequest(w.t.Context(), req)
	return w.answer(req, resp, err)
}

func (sc repeated) check(t *testing.T, when string, w *cutWorld, keys int) {
	t.Helper()
	a := sc.send(w)
	if a.status != 200 || a.data[fieldAPIKey] == nil {
		t.Fatalf("%s: the repetition is answered %s", when, a)
	}
	wantEqual(t, fmt.Sprintf("%s: the answered key", when), w.code(text(t, a.data[fieldAPIKey])), "VALID")
	if a.secret != nil && (a.secret.TTL < time.Hour-10*time.Second || a.secret.TTL > time.Hour) {
		t.Errorf("%s: the lease lives for %s", when, a.secret.TTL)
	}
	wantEqual(t, when+": ended versions", a.data[fieldRetired], sc.retired)
	k := w.stored(text(t, a.data[fieldKeyID]))
	var states []string
	for i := range k.Versions {
		states = append(states, k.Versions[i].State.String())
	}
	wantEqual(t, when+": versions", fmt.Sprint(states), "["+sc.versions+"]")
	if len(k.Versions) == 1 && sc.path(w) != "claim" {
		keys++
	}
	wantEqual(t, when+": keys", len(w.memory.Paths("key/")), keys)
	if slices.ContainsFunc(k.History, func(e keyring.Event) bool { return e.Type == keyring.EventClaimReused }) {
		t.Errorf("%s: the repetition counts as a second use of the code", when)
	}
}

// TestARepeatedRotationOfARoleIsAnsweredItsJob lets the process die at each write of the
// request. It is repeated while its job is under way or after that, and every key must be
// rotated once.
func TestARepeatedRotationOfARoleIsAnsweredItsJob(t *testing.T) {
	t.Parallel()
	base := newCutWorld(t)
	several(base)
	begun := 0
	for fault := range storetest.AtEach(lostWrites...) {
		for _, finished := range []bool{false, true} {
			when := fmt.Sprintf("%v, finished %t", fault, finished)
			w := base.branch(t)
			w.requestID = "5f0c9a52-7d1e-4b1a-9f56-0a1b2c3d4e5f"
			w.faulty.Inject(fault)
			w.request(logical.UpdateOperation, "roles/r/rotate", nil) // nobody gets the answer
			w.faulty.Heal()
			w.restart()
			if finished {
				w.oneTick()
			}
			first := w.request(logical.ReadOperation, "roles/r/rotate", nil).data["job_id"]
			w.requestID = "5f0c9a52-7d1e-4b1a-9f56-0a1b2c3d4e5f"
			again := w.write("roles/r/rotate", nil)
			if first != nil {
				begun++
				wantEqual(t, when+": the job of the repetition", again["job_id"], first)
			}
			if w.requestID = "another"; again[fieldState] == jobs.JobRunning {
				w.refused(badStatus, logical.UpdateOperation, "roles/r/rotate", nil, "under way")
			}
			w.oneTick()
			for _, name := range []string{"acme", "more-0", "more-1"} {
				w.wantStates(name, "retiring active")
			}
		}
	}
	if begun == 0 {
		t.Error("no first attempt has begun a job")
	}
}

// TestAnotherRequestIsNoRepetition checks that requests with different ids are never taken
// for a repetition, however similar they are, and that old ids are dropped.
func TestAnotherRequestIsNoRepetition(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, object{"overlap_period": "1h", "max_accepted_versions": 16, "max_versions": 20, "ttl": "1h"})
	for i := range 12 {
		m.requestID = fmt.Sprintf("request-%d", i)
		first, again := m.rotate("acme", nil), m.rotate("acme", nil)
		wantEqual(t, fmt.Sprint("the repetition of rotation ", i+1), first, again)
	}
	k := m.stored(m.keyID("acme"))
	if len(k.Versions) != 13 || len(k.Attempts) != keyring.AttemptLimit || len(k.Requests) != 0 {
		t.Errorf("%d versions, %d attempts and %d requests are stored", len(k.Versions), len(k.Attempts), len(k.Requests))
	}
	m.clock.Advance(keyring.AttemptLife)
	m.rotate("acme", nil)
	if k := m.stored(m.keyID("acme")); len(k.Versions) != 14 || len(k.Attempts) != 1 {
		t.Errorf("later there are %d versions and %d attempts", len(k.Versions), len(k.Attempts))
	}
	one, two := m.request(logical.ReadOperation, "creds/r", nil), m.request(logical.ReadOperation, "creds/r", nil)
	m.requestID = "another"
	three := m.request(logical.ReadOperation, "creds/r", nil)
	if one.data[fieldKeyID] != two.data[fieldKeyID] || one.data[fieldKeyID] == three.data[fieldKeyID] {
		t.Error("creds: a repetition makes another key, or another request the same")
	}
}
