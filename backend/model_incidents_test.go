// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
)

// modelIncidents are the ids of incidents. They are few, so that several requests are about
// the same one.
var modelIncidents = []string{"i0", "i1"}

// incident opens an incident, or changes one that exists.
func (x *modelMachine) incident() {
	id := rapid.SampledFrom(modelIncidents).Draw(x.T, "incident")
	i := x.ref.incidents[id]
	switch {
	case i == nil:
		x.openIncident(id)
	case i.mode == "decide" && !i.closed && rapid.Bool().Draw(x.T, "decide"):
		x.decide(id, i)
	case x.fault != nil:
		x.Skip("what storage fails is for the tests of crashes")
	case i.closed:
		x.forgetIncident(id)
	case x.ref.failed(i) > 0 && rapid.Bool().Draw(x.T, "resume"):
		x.resumeIncident(id)
	default:
		x.closeIncident(id)
	}
}

// decide decides about an incident. The request may name a key. It is refused unless the
// incident is about exactly this key.
func (x *modelMachine) decide(id string, i *refIncident) {
	next := i.clone()
	data := x.drawMode(next, []string{"replace", "end", "rotate"})
	if rapid.Bool().Draw(x.T, "name a key") {
		name := x.name()
		data[fieldKeys] = name
		about := false
		if k := x.ref.keys[name]; k != nil && len(i.keys) == 1 {
			versions, affected := i.keys[k.id]
			about = affected && versions == nil
		}
		if !about {
			x.ask(logical.UpdateOperation, "incidents/"+id, data, func(*reference) int { return http.StatusBadRequest })
			return
		}
	}
	x.leak(id, next, data)
}

// drawMode draws the mode of an incident with its parameters, and returns the fields of the
// request.
func (x *modelMachine) drawMode(i *refIncident, modes []string) object {
	i.mode = rapid.SampledFrom(modes).Draw(x.T, "mode")
	data := object{fieldMode: i.mode}
	if i.mode == "rotate" {
		i.overlap = rapid.SampledFrom([]time.Duration{10 * time.Minute, 3 * time.Hour, 13 * time.Hour}).Draw(x.T, "overlap")
		data[fieldOverlapPeriod] = int(i.overlap.Seconds())
		if rapid.Bool().Draw(x.T, "narrow") {
			i.narrowed, data[fieldOverlapScopes] = []string{"a"}, []any{"a"}
		}
	}
	return data
}

func (x *modelMachine) openIncident(id string) {
	i := newRefIncident("")
	data := x.drawMode(i, []string{"replace", "replace", "rotate", "end", "decide", "decide"})
	switch rapid.SampledFrom([]string{"a token", "a token", "keys", "a role"}).Draw(x.T, "of") {
	case "a token":
		presented, k, v := x.living()
		i.keys[k.id], data[fieldTokens] = []int{v.number}, []any{presented}
	case "keys":
		name := x.name()
		k := x.ref.keys[name]
		if k == nil {
			x.ask(logical.UpdateOperation, "incidents/"+id, object{fieldMode: "end", fieldKeys: name}, func(*reference) int { return http.StatusBadRequest })
			return
		}
		i.keys[k.id], data[fieldKeys] = nil, []any{name}
	default:
		i.role = x.role()
		if data[fieldRole] = i.role; x.stray[i.role] || !slices.ContainsFunc(slices.Collect(maps.Values(x.ref.keys)), func(k *refKey) bool { return k.role == i.role }) {
			x.Skip("nobody knows its keys, or there are none")
		}
	}
	x.leak(id, i, data)
}

// living draws a token whose key and version exist.
func (x *modelMachine) living() (presented string, k *refKey, v *refVersion) {
	known := slices.DeleteFunc(slices.Clone(x.tokens), func(presented string) bool { _, v := x.ref.find(presented); return v == nil })
	if len(known) == 0 {
		x.Skip("no key is known")
	}
	presented = rapid.SampledFrom(known).Draw(x.T, "token")
	k, v = x.ref.find(presented)
	return presented, k, v
}

// leak requests the incident i, which is not in the model yet.
func (x *modelMachine) leak(id string, i *refIncident, data object) {
	x.dealWith(id, i, func() *answer { return x.m.request(logical.UpdateOperation, "incidents/"+id, data) })
}

// dealWith has send open the incident i, or decide about it. The work is done before the
// answer. If storage fails, the incident may be stored or not. If it is, its work goes on
// later with the same result.
func (x *modelMachine) dealWith(id string, i *refIncident, send func() *answer) {
	if x.fault != nil && slices.ContainsFunc(slices.Collect(maps.Values(x.ref.keys)), func(k *refKey) bool { return x.ref.roles[k.role].secret }) {
		x.Skip("whether somebody could claim a key is not known where storage fails")
	}
	for _, k := range x.ref.keys { // if the clock was set back to just before a change, time cannot tell which came first
		if ahead := k.recorded.Sub(x.now()); ahead > 0 && ahead <= 2*modelCut {
			x.m.clock.Advance(ahead)
			x.look()
		}
	}
	if i.opened.IsZero() {
		i.opened = x.now()
	}
	after := x.ref.clone()
	if i.mode != "decide" {
		after.work(x.now().Add(modelCut), i)
	}
	after.incidents[id] = i
	crashed := x.begin()
	a := send()
	failed := x.end(crashed)
	x.cut = x.now()
	x.m.clock.Advance(modelCut)
	x.look()
	x.calm += modelCut
	switch {
	case a.status >= 500 && failed:
		x.Logf("the incident %s fails", id)
		if err := x.m.engineNow().incidents.Sweep(x.Context()); err != nil {
			x.Fatalf("the work of incidents does not go on: %v", err)
		}
		if now := x.m.request(logical.ReadOperation, "incidents/"+id, nil); now.status == http.StatusNotFound || now.data[fieldMode] != i.mode {
			after = x.ref
		}
	case a.status != http.StatusOK:
		x.Fatalf("at %s the incident %s is answered %s", clock.Stamp(x.now()), id, a)
	}
	x.ref = after
	x.tell(failed)
}

// reportLeak reports a token as somebody who found it. The role's leak_response decides
// what happens. If the token was imported, an operator decides.
func (x *modelMachine) reportLeak() {
	presented, k, v := x.living()
	if x.fault != nil {
		x.Skip("what storage fails is for the tests of crashes")
	}
	ids := x.m.list("incidents/", nil)
	i := newRefIncident("decide")
	if i.reported, i.keys[k.id] = true, []int{v.number}; !v.brought {
		i.mode = map[string]string{"rotate": "replace", "revoke": "end", "alert": "decide"}[x.ref.roles[k.role].response]
	}
	needed := slices.ContainsFunc(i.concerns(k, x.now()), func(number int) bool {
		one := k.version(number)
		return one.state != "compromised" && !one.leaks || i.mode != "decide" && one.accepted(k.now(x.now()))
	})
	known := !needed || i.mode == "decide" && slices.ContainsFunc(slices.Collect(maps.Values(x.ref.incidents)), func(other *refIncident) bool {
		return other.reported && !other.closed && slices.Contains(other.keys[k.id], v.number)
	})
	if known {
		if a := x.m.reportNow(presented); a.status != http.StatusOK || len(x.m.list("incidents/", nil)) != len(ids) {
			x.Fatalf("a leak that is known is reported: %s", a)
		}
		return
	}
	var id string
	x.dealWith("reported", i, func() *answer {
		a := x.m.reportNow(presented)
		fresh := slices.DeleteFunc(x.m.list("incidents/", nil), func(one string) bool { return slices.Contains(ids, one) })
		if len(fresh) != 1 {
			x.Fatalf("a report has opened the incidents %v", fresh)
		}
		id = fresh[0]
		return a
	})
	delete(x.ref.incidents, "reported")
	x.ref.incidents[id] = i
	x.seen.come("a report of a leak")
	if last := x.reported; x.ref.incidents[last] != nil { // only one is kept, because each check reads all incidents
		x.closeIncident(last)
		x.forgetIncident(last)
	}
	x.reported = id
}

// resumeIncident makes the work go through all keys again, and count anew. Versions that
// were made since the first time do not end, even if the clock was set back.
func (x *modelMachine) resumeIncident(id string) {
	x.ask(logical.UpdateOperation, "incidents/"+id, object{fieldAction: "resume"}, func(ref *reference) int {
		i := ref.incidents[id]
		i.done, i.versions = 0, 0
		for _, k := range ref.keys {
			if n, affected := i.ended[k.id]; affected {
				i.done++
				i.versions += n
			}
		}
		return http.StatusOK
	})
}

// closeIncident closes an incident. That is refused until all leaked versions have ended.
func (x *modelMachine) closeIncident(id string) {
	i := x.ref.incidents[id]
	if i.closed {
		return
	}
	a := x.ask(logical.UpdateOperation, "incidents/"+id, object{fieldAction: "close", fieldForce: true, fieldReason: "a drill"}, func(*reference) int { return undecided })
	i = x.ref.incidents[id]
	i.left = x.ref.failed(i)
	i.closed = a.status == http.StatusOK
	if early := x.now().Before(i.ends) && x.ref.accepts(x.now(), i); early == i.closed && !x.ref.stretched { // else somebody has extended an overlap
		x.Fatalf("at %s the incident %s, whose last overlap ends at %s, is closed: %t; it is answered %v, and has the checklist %v", clock.Stamp(x.now()),
			id, clock.Stamp(i.ends), i.closed, a, x.m.read("incidents/" + id)["checklist"])
	}
}

func (x *modelMachine) forgetIncident(id string) {
	if !x.ref.incidents[id].closed {
		return
	}
	x.ask(logical.DeleteOperation, "incidents/"+id, nil, func(ref *reference) int {
		delete(ref.incidents, id)
		return http.StatusNoContent
	})
}

// passCut moves the clock past the start of the last incident if it was set back to less
// than a second before it. The engine does the same with the times that it records.
func (x *modelMachine) passCut() {
	if left := x.cut.Sub(x.now()); left >= 0 && left < time.Second {
		x.m.clock.Advance(left + modelCut)
	}
}

// checkIncidents compares the incidents and their counts with the model.
func (x *modelMachine) checkIncidents() {
	if got, want := x.m.list("incidents/", nil), slices.Sorted(maps.Keys(x.ref.incidents)); !slices.Equal(got, append([]string{}, want...)) {
		x.Fatalf("there are the incidents %v, and listed are %v", want, got)
	}
	for id, i := range x.ref.incidents {
		if err := x.m.engineNow().incidents.Count(x.Context(), id, true); err != nil { // after a start, this is done in the background
			x.Fatal(err)
		}
		shown := x.m.read("incidents/" + id)
		state := shown[fieldState]
		if state == "completed" { // no client is waited for any more
			state = "waiting"
		}
		got := fmt.Sprint(shown[fieldMode], state, shown["done"], shown["versions"], shown["failed"])
		if want := fmt.Sprint(i.mode, i.state(), i.done, i.versions, x.ref.failed(i)); got != want {
			x.Fatalf("at %s the incident %s is %s, the model says %s", clock.Stamp(x.now()), id, got, want)
		}
		x.checkHolders(id, i)
	}
}

// checkHolders checks how many clients need a key, have it and use it, as the incident counts them.
func (x *modelMachine) checkHolders(id string, i *refIncident) {
	stored, err := x.m.engineNow().incidents.Get(x.Context(), id)
	if err != nil {
		x.Fatal(err)
	}
	if i.closed {
		return
	}
	var least, most [4]int // clients, successors, clients who have their key, and who use it
	for _, k := range x.ref.keys {
		needs, surely, unmade := i.waits(k, x.now())
		made := i.holders[k.id].made && !unmade
		for n, counts := range []bool{true, made} {
			if counts && needs {
				most[n]++
			}
			if counts && surely {
				least[n]++
			}
		}
		if !needs || unmade {
			continue
		}
		var sure, maybe [2]bool
		for _, v := range k.versions {
			if v.number < i.holders[k.id].version || v.leaks || !slices.Contains([]string{"pending", "active", "retiring"}, v.state) {
				continue
			}
			for n, known := range []bool{v.told || v.adopted || v.brought, v.adopted} {
				sure[n] = sure[n] || known && surely && v.accepted(k.now(x.now()))
			}
			for n, known := range []bool{v.mayTold || v.brought || v.used > 0, v.mayAdopted || v.used > 0} {
				maybe[n] = maybe[n] || known
			}
		}
		for n := range sure {
			if sure[n] {
				least[2+n]++
			}
			if maybe[n] {
				most[2+n]++
			}
		}
	}
	for n, got := range []int{stored.Counts.Clients, stored.Counts.Successors, stored.Counts.Told, stored.Counts.Adopted} {
		if got < least[n] || got > most[n] {
			x.Fatalf("at %s the incident %s counts %+v, the model says at least %v and at most %v", clock.Stamp(x.now()), id, stored.Counts, least, most)
		}
	}
}
