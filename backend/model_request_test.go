// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// modelImports are tokens that were made elsewhere.
var modelImports = []string{"elsewhere-0123456789-a", "elsewhere-0123456789-b", "elsewhere-0123456789-c"}

// undecided is the prediction of a model that does not know whether a request
// is granted or refused.
const undecided = 0

// ask makes a request, and fails the test if the model predicts another status.
func (x *modelMachine) ask(op logical.Operation, path string, data object, predict func(ref *reference) int) *answer {
	return x.attempt(fmt.Sprintf("%s %s %v", op, path, data), func() *answer { return x.m.request(op, path, data) }, predict)
}

// attempt has send make a request. predict changes a copy of the model and returns the
// expected status. If storage fails during the request, the state before it or the one
// after it may be stored.
func (x *modelMachine) attempt(what string, send func() *answer, predict func(ref *reference) int) *answer {
	before, after := x.ref, x.ref.clone()
	want := predict(after)
	stored := x.m.snapshot()
	crashed := x.begin()
	a := send()
	if a.status == http.StatusOK && len(a.data) == 0 { // it has only warnings
		a.status = http.StatusNoContent
	}
	failed := x.end(crashed)
	if want == undecided && slices.Contains([]int{http.StatusOK, http.StatusAccepted, http.StatusBadRequest}, a.status) {
		want = a.status
	}
	switch {
	case a.status >= 500 && failed:
		x.Logf("%s fails", what)
		if want >= 300 || x.fits(before) == "" {
			after = before
		}
	case a.status != want:
		x.Fatalf("at %s %s: got %s, the model says %d", clock.Stamp(x.now()), what, a, want)
	case a.status >= 400:
		after = before
		if diff := x.untidied(stored.diff(x.m.snapshot())); diff != "" && !failed {
			x.Fatalf("%s was refused and changed %s", what, diff)
		}
	}
	x.ref = after
	x.tell(failed)
	return a
}

// untidied removes from a difference of storage what even a refused request may change. A
// crash can leave entries of deleted members, which the next request that finds them
// deletes. Incidents store the uses that they have not counted yet before a request about
// them is judged.
func (x *modelMachine) untidied(diff string) string {
	changes := slices.DeleteFunc(strings.Fields(diff), func(change string) bool {
		_, exists := x.ref.keys[change[strings.LastIndex(change, "/")+1:]]
		return strings.HasPrefix(change, "-member/") && !exists || strings.HasPrefix(change, "~incident/")
	})
	return strings.Join(changes, " ")
}

// begin injects the fault for the next request, if there is one, and reports whether it is
// a crash. end removes the fault, restarts the engine after a crash, and reports whether
// anything failed.
func (x *modelMachine) begin() (crash bool) {
	if x.fault == nil {
		return false
	}
	x.faulty.Inject(*x.fault)
	return x.fault.Rest
}

func (x *modelMachine) end(crash bool) (failed bool) {
	failed = x.faulty.Failed() > 0
	x.faulty.Heal()
	x.fault = nil
	if failed {
		x.calm, x.forgetful, x.failed = 0, true, true
	}
	if failed && crash {
		x.restart()
	}
	return failed
}

func (x *modelMachine) restart() {
	x.m = x.m.reopen()
	x.still()
	x.process++
	x.ref.learnt(true)
	x.ref.imports = x.ref.imports || x.hasImports() // a write that failed may have been applied
	x.loaded = x.now()
	x.forgetful, x.unflushed = true, true
	x.wall, x.elapsed, x.suspended = x.now(), x.m.clock.Elapsed(), 0
	for _, s := range x.tokens {
		x.m.secret(s)
	}
}

// name draws the name of a key for a request. Names of existing keys are more likely.
func (x *modelMachine) name() string {
	if x.focus != "" {
		return x.focus
	}
	names := slices.Clone(modelNames)
	for _, name := range modelNames {
		if x.ref.keys[name] != nil {
			names = append(names, name, name)
		}
	}
	return rapid.SampledFrom(names).Draw(x.T, "name")
}

// before draws the number of a version for a request. It is often 0: the request then names
// none, and the engine chooses.
func (x *modelMachine) before() int {
	return rapid.SampledFrom([]int{0, 0, 0, 1, 2, 3, 4}).Draw(x.T, "version")
}

func (x *modelMachine) role() string { return rapid.SampledFrom(modelRoleNames).Draw(x.T, "role") }

func (x *modelMachine) version() int { return rapid.IntRange(1, 5).Draw(x.T, "version") }

// verb makes a request about a key. do changes the key in the model and reports whether the
// request is allowed. If there is no such key, the answer must be 404.
func (x *modelMachine) verb(verb, name string, data object, do func(k *refKey, r refRole) bool) *answer {
	return x.ask(logical.UpdateOperation, verb+"/"+name, data, func(ref *reference) int {
		k := ref.keys[name]
		switch {
		case k == nil:
			return http.StatusNotFound
		case !do(k, ref.role(k.role)):
			return http.StatusBadRequest
		}
		return http.StatusOK
	})
}

// issued stores the token of an answer in the model. No version may have two.
func (x *modelMachine) issued(name string, number int, a *answer) {
	presented, _ := a.data[fieldAPIKey].(string)
	k := x.ref.keys[name]
	if presented == "" || k == nil || k.version(number) == nil {
		return
	}
	if got := k.version(number).token; got != "" && got != presented {
		x.Fatalf("version %d of %s has two tokens", number, name)
	}
	k.version(number).token = presented
	if !slices.Contains(x.tokens, presented) {
		x.tokens = append(x.tokens, presented)
	}
}

func (x *modelMachine) hasImports() bool {
	has, err := x.m.engineNow().store.HasImports(x.Context())
	if err != nil {
		x.Fatal(err)
	}
	return has
}

func (x *modelMachine) reload() { x.restart() }

// breakStorage makes storage fail at the next request.
func (x *modelMachine) breakStorage() {
	x.fault = &storetest.Fault{
		At: rapid.IntRange(1, 9).Draw(x.T, "at"), Applied: rapid.Bool().Draw(x.T, "applied"), Rest: rapid.Bool().Draw(x.T, "crash"),
	}
}
