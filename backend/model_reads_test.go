// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// settingsFit returns the first difference between the settings of the mount and ref, "" if
// there is none.
func (x *modelMachine) settingsFit(ref *reference) string {
	if got := number(x, x.m.read(configPattern)[fieldLeakRate]); got != ref.leakRate {
		return fmt.Sprintf("leak_rate is %d, want %d", got, ref.leakRate)
	}
	a := x.m.request(logical.ReadOperation, "webhooks/claims", nil)
	if (a.status == http.StatusOK) != (ref.hook != nil) {
		return fmt.Sprintf("the webhook is answered with %d", a.status)
	}
	if ref.hook == nil {
		return ""
	}
	if got, want := fmt.Sprint(a.data[fieldEnabled], a.data[fieldEvents], a.data[fieldRoles], a.data[fieldDeliver]), fmt.Sprint(ref.hook.enabled, []string{ref.hook.events}, ref.hook.roles, ref.hook.deliver); got != want {
		return fmt.Sprintf("the webhook is %s, want %s", got, want)
	}
	return ""
}

// modelSources is from how many sources a version is used at most.
const modelSources = 3

// checkUse checks that each use is counted once. Only a crash or a failure of storage may
// lose some, or let them count twice.
func (x *modelMachine) checkUse(name string, k *refKey) {
	all := aMap(x, x.m.read("usage/" + name)["versions"])
	for _, shown := range versions(x, x.m.read("keys/"+name)) {
		v, got := k.version(number(x, shown[fieldVersion])), number(x, shown["use_count"])
		hidden := 0
		if x.unflushed {
			hidden = modelSources
		}
		if !x.forgetful && (got > v.used || got < v.used-hidden) {
			x.Fatalf("at %s version %d of %s is said to have been used %d times, the model says %d", clock.Stamp(x.now()), v.number, name, got, v.used)
		}
		again := 0
		if one, there := all[strconv.Itoa(v.number)]; there {
			again = number(x, aMap(x, one)["use_count"])
		}
		if again != got {
			x.Fatalf("keys says that version %d of %s was used %d times, and usage %d", v.number, name, got, again)
		}
		v.used = got // what was lost, or counted twice, stays so
	}
}

// checkIdentity checks that identify gives the same verdict as verify, and that each
// refusal is counted once under its code. Only a crash or a failure of storage may lose
// some, or let them count twice.
func (x *modelMachine) checkIdentity(name string, k *refKey) {
	ip := []string{"10.1.2.3", "192.0.2.1"}[x.requests%2]
	got := x.m.write("identify", object{fieldName: name, fieldSourceIP: ip})
	v := k.shown()
	if one := k.version(number(x, got[fieldVersion])); one != nil && k.in("active") == nil && one.activated.Equal(v.activated) {
		v = one // both were activated at the same time, and either may count as the last one
	}
	if want, _, _ := x.ref.verdict(x.now(), refAsk{token: v.token, ip: ip}); v.token != "" && got["code"] != want || number(x, got[fieldVersion]) != v.number {
		x.Fatalf("at %s %s is identified as %v, the model says version %d, %s", clock.Stamp(x.now()), name, got, v.number, want)
	}
	told := aMap(x, got[fieldRefusals])
	delete(told, "NOT_FOUND") // those are counted in memory alone
	for code := range told {
		if k.refusals[code] == 0 {
			x.Fatalf("%s is said to have been refused with %s, and was not", name, code)
		}
	}
	for code, want := range k.refusals {
		n := 0
		if one, there := told[code]; there {
			n = number(x, aMap(x, one)["count"])
		}
		if n != want && !x.forgetful {
			x.Fatalf("at %s %s is said to have been refused %d times with %s, the model says %d", clock.Stamp(x.now()), name, n, code, want)
		}
		k.refusals[code] = n // what was lost stays so
	}
}

// checkPast checks that the history of a key is in order, names an actor for each entry,
// and has the creation of each version once.
func (x *modelMachine) checkPast(name string, k *refKey) {
	all := list(x, x.m.read("history/" + name)["transitions"])
	made, last := map[int]bool{}, time.Time{}
	for i, one := range slices.Backward(all) {
		transition := aMap(x, one)
		at := moment(x, transition["time"])
		if at.Before(last) {
			x.Fatalf("transition %d of %s is of %s, before one that is older", i+1, name, clock.Stamp(at))
		}
		last = at
		if transition["actor"] == "" {
			x.Fatalf("the history of %s does not say who did what it tells: %v", name, transition)
		}
		if transition["type"] != "version.created" {
			continue
		}
		n := number(x, transition[fieldVersion])
		if made[n] || n > k.latest() {
			x.Fatalf("the history of %s, whose last version is %d, says again or too early that version %d was made", name, k.latest(), n)
		}
		made[n] = true
	}
	if len(all) < 100 && !made[k.latest()] {
		x.Fatalf("the history of %s does not say that version %d was made", name, k.latest())
	}
	if len(all) < 100 {
		x.checkClaims(k, all)
	}
	rolls := k.rolls(k.now(x.now()))
	if a := x.m.request(logical.ReadOperation, "rollovers/"+name, nil); rolls && a.status != http.StatusOK || a.status >= 500 {
		x.Fatalf("at %s the rollover of %s is answered %s", clock.Stamp(x.now()), name, a)
	}
}

// rolls reports whether a rollover is under way: a version is pending, or a superseded one
// is still accepted.
func (k *refKey) rolls(now time.Time) bool {
	pending := k.in("pending")
	return pending != nil && !pending.unused || k.acceptedRetiring(now)
}

// acceptedRetiring reports whether a superseded version is still accepted.
func (k *refKey) acceptedRetiring(now time.Time) bool {
	return slices.ContainsFunc(k.versions, func(v *refVersion) bool { return v.at(now) == "retiring" && !v.awaits() })
}

// checkLists checks that each list has exactly what exists.
func (x *modelMachine) checkLists() {
	named, rolling, of := []string{}, []string{}, map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(x.ref.keys)) {
		k := x.ref.keys[name]
		if k.leased {
			continue
		}
		named, of[k.role] = append(named, name), append(of[k.role], name)
		if k.rolls(k.now(x.now())) {
			rolling = append(rolling, name)
		}
	}
	// If a failure has left a name without a key, the name is listed until it is used
	// again.
	if got := x.m.list("keys/", nil); !subset(named, got) || len(got) != len(named) && !x.failed {
		x.Fatalf("there are the keys %v, and listed are %v", named, got)
	}
	x.checkInventory(named)
	x.checkRefusals()
	for _, role := range modelRoleNames {
		if got := x.m.list("keys/", object{fieldRole: role}); !slices.Equal(got, append([]string{}, of[role]...)) {
			x.Fatalf("role %s has the keys %v, and listed are %v", role, of[role], got)
		}
	}
	if got, want := x.m.list("roles/", nil), append([]string{}, slices.Sorted(maps.Keys(x.ref.roles))...); !slices.Equal(got, want) {
		x.Fatalf("there are the roles %v, and listed are %v", want, got)
	}
	hooks := []string{}
	if x.ref.hook != nil {
		hooks = []string{"claims"}
	}
	if got := x.m.list("webhooks/", nil); !slices.Equal(got, hooks) {
		x.Fatalf("there are the webhooks %v, and listed are %v", hooks, got)
	}
	if got := x.m.list("rollovers/", nil); !subset(rolling, got) || !subset(got, named) {
		x.Fatalf("at %s rolling over are %v, and listed are %v", clock.Stamp(x.now()), rolling, got)
	}
	if got := x.m.read("info")["schema"]; got != 1.0 {
		x.Fatalf("the schema is %v", got)
	}
	x.m.read("metrics")
}

func subset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(one string) bool { return !slices.Contains(all, one) })
}

// modelPaths counts which operations were granted in all plays, and how often each of
// modelCodes happened. It is safe for concurrent use.
type modelPaths struct {
	mu      sync.Mutex
	granted map[string]int
}

func (p *modelPaths) note(path *framework.Path, op logical.Operation, status int) {
	if path != nil && status < 300 {
		p.come(fmt.Sprintf("%s %s", op, shown(path.Pattern)))
	}
}

func (p *modelPaths) come(what string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.granted == nil {
		p.granted = map[string]int{}
	}
	p.granted[what]++
}

// missing returns the operations that were never granted, and those of modelCodes that
// never happened.
func (p *modelPaths) missing(t *testing.T) []string {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	var missing []string
	for _, path := range newMount(t).Paths {
		for op := range path.Operations {
			if what := fmt.Sprintf("%s %s", op, shown(path.Pattern)); p.granted[what] == 0 {
				missing = append(missing, what)
			}
		}
	}
	for _, what := range modelCodes {
		if p.granted[what] == 0 {
			missing = append(missing, what)
		}
	}
	return missing
}
