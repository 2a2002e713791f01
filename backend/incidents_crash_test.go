// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
)

// reportID matches the id of an incident that the report of a leak has opened.
var reportID = regexp.MustCompile(`report-[0-9]{8}-[0-9a-f]{8}`)

// counted checks that the incident "new" has counted each key once, whatever was
// interrupted.
func counted(keys, versions, successors int) func(w *cutWorld) {
	return countedFailed(keys, versions, successors, 0)
}

func countedFailed(keys, versions, successors, failed int) func(w *cutWorld) {
	return func(w *cutWorld) { w.countedIn("new", keys, versions, successors, failed) }
}

func (w *cutWorld) countedIn(id string, keys, versions, successors, failed int) {
	w.t.Helper()
	next := w.another()
	next.settled() // counts the keys
	i := next.read("incidents/" + id)
	got := fmt.Sprint(i["done"], i["versions"], i["successors"], i["failed"])
	if want := fmt.Sprint(keys, versions, successors, failed); got != want {
		w.t.Errorf("the incident counts keys, versions, successors and failures as %s, want %s", got, want)
	}
}

// leaks returns the operations that deal with leaked keys, by an operator or by the report
// of somebody else.
func leaks() map[string]cut {
	var leaked, code string
	replaced := then(acme(), must(post("incidents/new", object{"keys": "acme", "mode": "replace"})))
	unread := then(acme(), must(post("roles/new", object{"retrievable": false})), must(post("keys/new", object{fieldRole: "new"})))
	replaceUnread := post("incidents/new", object{"keys": "new", "mode": "replace"})
	handedOver := func(w *cutWorld) { code = w.handOver("acme", nil) }
	return map[string]cut{
		"replace what leaked":      {prepare: acme(nil), do: post("incidents/new", object{"keys": "acme", "mode": "replace"}), holds: counted(1, 2, 1), leaked: true},
		"replace a role":           {prepare: several, do: posts(post("incidents/new", object{"role": "r", "mode": "replace"}), ticked(minutes(12))), holds: counted(3, 3, 3), leaked: true},
		"rotate what leaked":       {prepare: acme(nil), do: post("incidents/new", object{"keys": "acme", "mode": "rotate", "overlap_period": "30m"}), holds: counted(1, 2, 1), leaked: true},
		"end what leaked":          {prepare: acme(nil), do: post("incidents/new", object{"keys": "acme", "mode": "end"}), holds: counted(1, 2, 0), ends: true, leaked: true},
		"decide about a leak":      {prepare: then(acme(nil), must(post("incidents/new", object{"keys": "acme", "mode": "decide"}))), do: post("incidents/new", object{"mode": "replace"}), holds: counted(1, 2, 1), leaked: true},
		"replace what none reads":  {prepare: unread, do: replaceUnread, holds: countedFailed(1, 1, 0, 1), leaked: true},
		"try again what failed":    {prepare: then(unread, must(replaceUnread), must(post("rotate/new", nil))), do: post("incidents/new", object{"action": "resume"}), holds: counted(1, 1, 1), leaked: true},
		"make what has failed":     {prepare: then(unread, must(replaceUnread)), do: post("rotate/new", nil), holds: counted(1, 1, 1)},
		"use what replaces a leak": {prepare: replaced, do: posts(adopt, ticked(minutes(12))), holds: adopted},
		"hand over what does":      {prepare: then(replaced, handedOver), do: func(w *cutWorld) int { return post("claim", object{"code": code})(w) }, holds: knownTo},
		"say that a holder knows":  {prepare: replaced, do: post("incidents/new", object{"action": "note", "keys": "acme", "reason": "by phone"}), holds: knownTo},
		"delete what was replaced": {prepare: replaced, do: posts(erase("keys/acme"), ticked(minutes(12))), holds: adopted, ends: true},
		"close an incident":        {prepare: replaced, do: post("incidents/new", object{"action": "close", "force": true, "reason": "a drill"}), holds: closedOnce},
		"delete an incident":       {prepare: then(replaced, must(post("incidents/new", object{"action": "close", "force": true, "reason": "a drill"}))), do: erase("incidents/new"), holds: noIncident},
		"report a leak": {prepare: then(acme(), must(post("config", object{"report_leak": true})), must(post("roles/r", object{"leak_response": "rotate"})), func(w *cutWorld) {
			leaked = text(w.t, w.read("static-creds/acme")[fieldAPIKey])
		}), do: func(w *cutWorld) int { return w.reportNow(leaked).status }, holds: reportedOnce, leaked: true},
	}
}

// knownTo checks that the incident no longer waits for a client to get its new key.
func knownTo(w *cutWorld) {
	next := w.another()
	next.settled() // reports a claim that was redeemed before a crash
	next.wantItems("in another process", "new", map[string]string{"told": "passed"})
}

// reportedOnce checks that a leak has one incident, however often it was reported.
func reportedOnce(w *cutWorld) {
	ids := w.another().list("incidents/", nil)
	if len(ids) != 1 {
		w.t.Fatalf("the incidents are %v", ids)
	}
	w.countedIn(ids[0], 1, 1, 1, 0)
}

// noIncident checks that a deleted incident is gone.
func noIncident(w *cutWorld) {
	if ids := w.another().list("incidents/", nil); len(ids) > 0 {
		w.t.Errorf("the incidents are %v", ids)
	}
}

// incidentsAtTheEnd checks that only open incidents have parts in storage.
func (w *cutWorld) incidentsAtTheEnd() {
	w.t.Helper()
	for _, path := range w.memory.Paths("incidentpart/") {
		mark := strings.Split(path, "/")[1]
		i := &incident.Incident{}
		if id := incident.IDOf(mark); slices.Contains(w.memory.Paths("incident/"), "incident/"+id) {
			w.entry("incident/"+id, i)
		}
		if i.UID != mark {
			w.t.Errorf("no incident needs %s", path)
		}
	}
}

// adopt does what the client of a replaced key does: it reads the new key, and uses it.
func adopt(w *cutWorld) int {
	a := w.request(logical.ReadOperation, "static-creds/acme", nil)
	if a.status != http.StatusOK {
		return a.status
	}
	return post("verify", object{fieldAPIKey: a.data[fieldAPIKey]})(w)
}

// adopted checks that the incident waits for no client any more, because each uses its new
// key or had its key deleted.
func adopted(w *cutWorld) {
	next := w.another()
	next.settled() // reports a use from before a crash
	next.wantItems("in another process", "new", map[string]string{"told": "passed", "adopted": "passed"})
}

// closedOnce checks that the incident is closed, and that it is kept.
func closedOnce(w *cutWorld) {
	next := w.another()
	wantValues(w.t, "the incident", next.read("incidents/new"), object{"state": "closed", "close_reason": "a drill"})
	if ids := next.list("incidents/", nil); len(ids) != 1 {
		w.t.Errorf("the incidents are %v", ids)
	}
}
