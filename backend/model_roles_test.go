// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"net/http"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without zone files

	"github.com/hashicorp/vault/sdk/logical"
	"pgregory.net/rapid"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/jobs"
)

// modelRole is one way to write a role: the fields that differ from the defaults of
// writeRole, and the same role in the model.
type modelRole struct {
	fields object
	ref    refRole
}

// berlin is a zone whose clocks change, by the rules that every host knows.
var berlin, _ = time.LoadLocation("Europe/Berlin")

var modelRoles = []modelRole{
	{object{}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, accepted: 3, keep: 4}},
	{object{"overlap_period": "0s", "rollback_window": 0, "max_accepted_versions": 2}, refRole{maxOverlap: 12 * time.Hour, accepted: 2, keep: 4}},
	{object{"activation_delay": "30m"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, delay: 30 * time.Minute, accepted: 3, keep: 4}},
	{object{"version_ttl": "40h"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, ttl: 40 * time.Hour, accepted: 3, keep: 4}},
	{object{"rotation_period": "24h"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, accepted: 3, keep: 4}},
	{object{"rotation_period": "24h", "version_ttl": "48h"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, ttl: 48 * time.Hour, accepted: 3, keep: 4}},
	{object{"rotation_period": "24h", "extend_until_drained": true, "overlap_scopes": []any{"a"}}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, drain: true, accepted: 3, keep: 4, late: []string{"a"}}},
	{object{"scopes": []any{"a"}, "max_accepted_versions": 2}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, accepted: 2, keep: 4, scopes: []string{"a"}}},
	{object{"rotation_schedule": "0 6 * * *"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, daily: 6 * time.Hour, accepted: 3, keep: 4}},
	{object{"rotation_schedule": "CRON_TZ=Europe/Berlin 30 2 * * *"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, daily: 150 * time.Minute, zone: berlin, accepted: 3, keep: 4}},
	{object{"rotation_period": "48h", "rotation_schedule": "0 6 * * *"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 48 * time.Hour, daily: 6 * time.Hour, accepted: 3, keep: 4}},
	{object{"rotation_period": "24h", "rotation_jitter": 20}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, jitter: 20, accepted: 3, keep: 4}},
	{object{"rotation_period": "24h", "disable_automated_rotation": true}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, manual: true, accepted: 3, keep: 4}},
	{object{"overlap_scopes": []any{"a"}, "extend_until_drained": true}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, drain: true, accepted: 3, keep: 4, late: []string{"a"}}},
	{object{"enabled": false, "rotation_period": "24h"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, accepted: 3, keep: 4, disabled: true}},
	{object{"bound_cidrs": []any{"10.0.0.0/8"}}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, accepted: 3, keep: 4, ranges: []string{"10.0.0.0/8"}}},
}

// modelSecretRoles are the variants of role t, which does not store its keys. They rotate
// automatically only while somebody can claim them. Role t never gets another variant:
// whether a version is stored is decided when it is made, and what a change of the role
// does to a pending one is left to the tests of claims.
var modelSecretRoles = []modelRole{
	{object{"retrievable": false, "rotation_period": "24h"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, accepted: 3, keep: 4, secret: true}},
	{object{"retrievable": false}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, accepted: 3, keep: 4, secret: true}},
	{object{"retrievable": false, "overlap_period": "0s", "rollback_window": 0, "max_accepted_versions": 2}, refRole{maxOverlap: 12 * time.Hour, accepted: 2, keep: 4, secret: true}},
	{object{"retrievable": false, "activation_delay": "30m"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, delay: 30 * time.Minute, accepted: 3, keep: 4, secret: true}},
	{object{"retrievable": false, "rotation_period": "24h", "version_ttl": "48h"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, period: 24 * time.Hour, ttl: 48 * time.Hour, accepted: 3, keep: 4, secret: true}},
	{object{"retrievable": false, "rotation_period": "24h", "activation_delay": "30m"}, refRole{overlap: time.Hour, maxOverlap: 12 * time.Hour, rollback: 4 * time.Hour, delay: 30 * time.Minute, period: 24 * time.Hour, accepted: 3, keep: 4, secret: true}},
}

// modelResponses has the leak_response of each role.
var modelResponses = map[string]string{"r": "rotate", "s": "revoke", "t": "alert"}

// modelRoleNames are the names of the roles, and modelNames those of the keys.
var (
	modelRoleNames = []string{"r", "s", "t"}
	modelNames     = []string{"k0", "k1", "k2+eu@example.com"}
)

func modelRolesOf(name string) []modelRole {
	if name == "t" {
		return modelSecretRoles
	}
	return modelRoles
}

const (
	modelLeaseTTL = 2 * time.Hour
	modelLeaseMax = 9 * time.Hour
	modelQuiet    = 30 * time.Minute
)

// writeRole writes variant i of a role. A patch must find the role, and changes it.
func (x *modelMachine) writeRole(op logical.Operation, name string, i int) {
	fields := object{
		"scopes": []any{"a", "b"}, "overlap_period": "1h", "max_overlap_period": "12h", "rollback_window": "4h", "max_accepted_versions": 3, "max_versions": 4,
		"activation_delay": 0, "rotation_period": 0, "version_ttl": 0, "extend_until_drained": false, "drain_quiet_period": int(modelQuiet.Seconds()),
		"ttl": int(modelLeaseTTL.Seconds()), "max_ttl": int(modelLeaseMax.Seconds()),
		"rotation_schedule": "", "rotation_jitter": 0, "disable_automated_rotation": false, "overlap_scopes": []any{}, "bound_cidrs": []any{}, "retrievable": true, "enabled": true,
		"leak_response": modelResponses[name],
	}
	kind := modelRolesOf(name)[i]
	for field, value := range kind.fields {
		fields[field] = value
	}
	self := kind.ref.overlap > 0 && !kind.ref.secret
	fields["self_rotation"] = self
	now, shortened := x.now(), false
	a := x.ask(op, "roles/"+name, fields, func(ref *reference) int {
		old, there := ref.roles[name]
		if !there && op == logical.PatchOperation {
			return http.StatusNotFound
		}
		unclaimed := kind.ref.secret && kind.ref.automatic() && !ref.hook.claims(name)
		if unclaimed && !old.automatic() {
			return http.StatusBadRequest
		}
		for _, k := range ref.keys {
			k.waits = k.waits || there && k.role == name && k.overdue(now, old)
			shortened = shortened || there && k.role == name && kind.ref.overlap < old.overlap && (!k.leased || k.acceptedAt(k.now(now)) > 0)
		}
		r := kind.ref
		if r.scopes == nil {
			r.scopes = []string{"a", "b"}
		}
		r.response, r.self = modelResponses[name], self
		ref.roles[name] = r
		return http.StatusNoContent
	})
	warned := slices.ContainsFunc(a.warnings, func(w string) bool { return strings.Contains(w, "overlap_period is now") })
	if a.status == http.StatusNoContent && warned != shortened && !x.stray[name] {
		x.Fatalf("role %s is written with the warnings %q; the model says that its overlap became shorter for keys: %t", name, a.warnings, shortened)
	}
}

func (x *modelMachine) changeRole() {
	role := x.role()
	op := rapid.SampledFrom([]logical.Operation{logical.UpdateOperation, logical.PatchOperation}).Draw(x.T, "op")
	x.writeRole(op, role, rapid.IntRange(0, len(modelRolesOf(role))-1).Draw(x.T, "as"))
}

func (x *modelMachine) rotateRole() {
	role := x.role()
	running, refused, data := x.jobs[role], false, object{fieldForce: true}
	cutsOver := rapid.IntRange(0, 2).Draw(x.T, "cut over") == 0
	if cutsOver {
		data[fieldOverlapPeriod] = 0
	}
	a := x.ask(logical.UpdateOperation, "roles/"+role+"/rotate", data, func(ref *reference) int {
		_, there := ref.roles[role]
		switch {
		case !there:
			return http.StatusNotFound
		case ref.roles[role].disabled:
			refused = true
			return http.StatusBadRequest
		case running:
			return http.StatusBadRequest
		}
		return http.StatusOK
	})
	if a.status >= http.StatusInternalServerError {
		x.askJob(role)
	} else if a.status != http.StatusNotFound && !refused {
		x.jobs[role] = true // it was under way before, or is now
	}
	if x.jobs[role] && !running {
		x.rounds[role]++
		x.cutOver[role] = cutsOver
	}
	if x.jobs[role] && x.fault == nil && rapid.IntRange(0, 4).Draw(x.T, "halt") == 0 {
		x.haltRotation(role)
	}
}

// haltRotation pauses the rotation of a role, so that a tick leaves its keys alone, and then stops it.
func (x *modelMachine) haltRotation(role string) {
	act := func(action string, status int) {
		x.ask(logical.UpdateOperation, "roles/"+role+"/rotate", object{fieldAction: action}, func(*reference) int { return status })
	}
	act("pause", http.StatusOK)
	x.jobs[role] = false
	x.tick()
	act("stop", http.StatusOK)
	act("resume", http.StatusBadRequest)
}

// askJob asks the engine whether a rotation of the role is under way, after a failure of
// storage that may have lost its start or its end.
func (x *modelMachine) askJob(role string) {
	progress := x.m.request(logical.ReadOperation, "roles/"+role+"/rotate", nil)
	x.jobs[role] = progress.status == http.StatusOK && progress.data[fieldState] == jobs.JobRunning
}
