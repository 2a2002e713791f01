// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// leavingAnswer returns the answer about a rollover away from version 1, which ends after left.
func leavingAnswer(health, clients string, left time.Duration, more object) object {
	r := object{"from": 1, "to": 2, "health": health, "deadline": ago(-left), "clients": clients, "help": "none"}
	if clients != "safe" {
		r["help"], r["extend_period"], r["help_version"], r["help_deadline"] = "extend", 86400, 1, ago(-left)
		r["attention"] = map[bool]string{true: "now", false: "soon"}[left <= day]
	}
	return with(r, more)
}

// refusedWorld returns the answers of a Vault whose clients are refused for different reasons.
func refusedWorld() map[string]any {
	world := map[string]any{
		"list incidents": object{"keys": []string{}}, "inventory": object{"keys": []any{}}, "list verifiers": object{"keys": []string{}}, "list webhooks": object{"keys": []string{}},
		"list rollovers": object{"keys": []string{"retired"}}, "rollovers/retired": leavingAnswer("failed", "refused", -time.Hour, object{"evidence": []string{"refused once"}}),
		"list roles":    object{"keys": []string{"partner", "closed"}},
		"roles/partner": object{"enabled": true, "rotation_period": 90, "scopes": []string{"a:read"}, "bound_cidrs": []string{"10.0.0.0/8"}},
		"roles/closed":  object{"enabled": false, "rotation_period": 90},
	}
	var refused []any
	helps := map[string]string{"DISABLED": "enable", "RETIRED": "extend", "FORBIDDEN_SOURCE": "allow", "INSUFFICIENT_SCOPE": "allow"}
	add := func(name, code string, by []string, more, key object) {
		r := object{"attention": "now", "help": helps[code], "extend_period": 86400, "name": name, "role": "partner", "code": code, "refused_by": by, "count": 2, "last_refused_time": ago(time.Minute), "source": "eu", "custom_metadata": object{"contact": "ops@" + name}}
		refused = append(refused, with(r, more))
		k := object{"name": name, "role": "partner", "enabled": true, "current_version": 2, "scopes": []string{"a:read"}, "versions": []any{
			object{"version": 2, "state": "active"}, object{"version": 1, "state": "retired", "ended_time": ago(time.Hour), "restorable_until": ago(-time.Hour)}}}
		world["keys/"+name] = with(k, key)
	}
	add("disabled", "DISABLED", []string{"key"}, nil, object{"enabled": false})
	add("retired", "RETIRED", []string{"version"}, object{"version": 1}, nil)
	add("elsewhere", "FORBIDDEN_SOURCE", []string{"key", "role"}, object{"source_ip": "192.0.2.7"}, object{"bound_cidrs": []string{"10.1.0.0/16"}})
	add("scopes", "INSUFFICIENT_SCOPE", []string{"role"}, object{"scopes": []string{"a:write"}}, nil)
	add("one", "DISABLED", []string{"role"}, object{"role": "closed"}, nil)
	add("two", "DISABLED", []string{"role"}, object{"role": "closed"}, nil)
	world["refusals"] = object{"keys": refused, "more": 3, "known_since": ago(48 * time.Hour)}
	return world
}

// doctorWith runs doctor in refusedWorld, with other answers for some paths.
func doctorWith(t *testing.T, answers object) outcome {
	t.Helper()
	vault(t, with(refusedWorld(), answers))
	return try(t, "doctor")
}

// TestDoctorBringsRefusedClientsBack checks that each refused client is named once, with
// the command that helps, or that shows what refuses it.
func TestDoctorBringsRefusedClientsBack(t *testing.T) {
	vault(t, refusedWorld())
	try(t, "doctor").exits(exitNeeds).printsTimes(1, "client of retired", "roles/closed",
		"disabled is refused because it has enabled=false. It was refused 2 times, last from eu at ", "Contact: ops@disabled.\n    vault read apikeys/history/disabled\n",
		"    vault write apikeys/extend/retired version=1 overlap_period=24h\n",
		"from 192.0.2.7, which is outside the bound_cidrs of the key and its role partner.", "    vault read apikeys/keys/elsewhere\n",
		"need a:write, which is not among the scopes of its role partner.", "    vault read apikeys/roles/partner\n",
		"All keys of the role closed are refused because it has enabled=false. Among their clients are one, two.\n    vault read apikeys/roles/closed\n",
		"3 keys more were refused in the last day. This shows those that still are.\n    apikeys keys -refused\n",
	).omits("known since") // the plugin has run for two days
	try(t, "keys -refused -role=closed").printsTimes(3, "\n").prints("one   closed  disabled  ")
}

// TestDoctorSaysSinceWhenRefusalsAreKnown checks that doctor says so even if it lists
// refused clients, because others may have been refused before the plugin started.
func TestDoctorSaysSinceWhenRefusalsAreKnown(t *testing.T) {
	refused := object{"name": "disabled", "role": "partner", "code": "DISABLED", "refused_by": []string{"key"}, "count": 1, "last_refused_time": ago(time.Minute)}
	doctorWith(t, object{"refusals": object{"known_since": ago(time.Hour), "keys": []any{refused}}}).printsTimes(1, "\nRefused clients are known since ")
}

// TestDoctorSaysWhenNothingCanBeStored checks that this is the first finding, and that nothing is said of
// it to be well.
func TestDoctorSaysWhenNothingCanBeStored(t *testing.T) {
	doctorWith(t, object{"info": object{"schema": 1, "read_only": true}}).exits(exitNeeds).
		printsFirst("The plugin cannot store anything").printsTimes(1, "    vault operator step-down\n")
	doctorWith(t, object{"info": object{"schema": 1}}).omits("store", "storage")
}

// TestDoctorSaysWhyAWebhookFails checks that the reason is that of the last delivery that
// has failed.
func TestDoctorSaysWhyAWebhookFails(t *testing.T) {
	for result, want := range map[string]string{
		"connect": "its receiver cannot be reached. 1 event waits.", "status 500": "its receiver responds with status 500. 1 event waits.",
		"bad_answer": "the result is bad_answer. 1 event waits.",
	} {
		pager := object{"name": "pager", "enabled": true, "pending": 1, "failing_since": ago(time.Hour),
			"deliveries": []any{object{"result": "delivered"}, object{"result": result}, object{"result": "timeout"}}}
		doctorWith(t, object{"list webhooks": object{"keys": []string{"pager"}}, "webhooks/pager": pager}).
			prints(want, "    vault write -force apikeys/webhooks/pager/test\n")
	}
}

// TestDoctorTrustsNoWebhookAfterARestart checks that a webhook is reported if events wait
// and it has delivered none since the plugin started.
func TestDoctorTrustsNoWebhookAfterARestart(t *testing.T) {
	for name, tt := range map[string]struct {
		pending    int
		deliveries []any
		silent     bool
	}{
		"events wait":           {2, []any{}, true},
		"a test has failed":     {2, []any{object{"result": "connect"}}, true},
		"nothing waits":         {0, []any{}, false},
		"it has delivered some": {2, []any{object{"result": "delivered"}}, false},
	} {
		pager := object{"name": "pager", "enabled": true, "pending": tt.pending, "deliveries": tt.deliveries}
		out := doctorWith(t, object{"list webhooks": object{"keys": []string{"pager"}}, "webhooks/pager": pager}).out
		says := strings.Contains(out, "The webhook pager has delivered nothing since the plugin started, and 2 events wait: ") &&
			strings.Contains(out, "    vault write -force apikeys/webhooks/pager/test\n")
		if says != tt.silent || strings.Contains(out, "all webhooks work") == tt.silent {
			t.Errorf("%s: %s", name, out)
		}
	}
}

// TestDoctorReadsNotEachOfManyRollovers checks that doctor takes the health of more than
// 200 rollovers from their list, and reads the inventory once.
func TestDoctorReadsNotEachOfManyRollovers(t *testing.T) {
	world := refusedWorld()
	world["refusals"] = object{"keys": []any{}, "known_since": ago(48 * time.Hour)}
	var names []string
	var keys []any
	for i := range 3000 {
		name := fmt.Sprintf("key-%04d", i)
		k := object{"name": name, "role": "partner", "state": "active", "current_version": 2, "created_time": ago(100 * day), "last_vault_rotation": ago(3 * day), "collected": true}
		switch i {
		case 0:
			world["rollovers/"+name] = leavingAnswer("at_risk", "late", time.Hour, object{"evidence": []string{"eu is left"}})
		case 8:
			k["collected"] = false
		}
		names, keys = append(names, name), append(keys, k)
	}
	world["list rollovers"], world["inventory"] = object{"keys": names, "health": object{"at_risk": 1, "on_track": 2999}}, object{"keys": keys}
	asked := vault(t, world)
	try(t, "doctor").exits(exitNeeds).prints("A client of key-0000 used version 1 last and will be refused", "Version 2 of key-0008")
	if n := asked.Load(); n > 13 {
		t.Errorf("it has asked %d times", n)
	}
}

// TestDoctorWithVersion010 uses the answers of an engine that cannot disable roles and has no
// inventory. doctor must not take its roles for disabled, and names the command that reads many
// rollovers one by one.
func TestDoctorWithVersion010(t *testing.T) {
	names := make([]string, 201)
	for i := range names {
		names[i] = fmt.Sprintf("key-%03d", i)
	}
	vault(t, map[string]any{"list rollovers": object{"keys": names}, "list rollovers by health": http.StatusBadRequest, "list roles": object{"keys": []string{"partner"}}, "roles/partner": object{"rotation_period": 90}})
	try(t, "doctor").exits(exitOK).printsTimes(1, "one by one").prints("all roles rotate their keys",
		"Not checked: rollovers: the plugin on the server is older than this command, and does not support this check. "+
			"This reads them one by one: apikeys keys -left-behind\n")
}

// TestAnOlderPluginDeniesNoIncident checks that with an engine that has no incidents, nothing is said to
// be well about them.
func TestAnOlderPluginDeniesNoIncident(t *testing.T) {
	world := refusedWorld()
	delete(world, "refusals")
	delete(world, "list incidents")
	vault(t, world)
	try(t, "doctor").omits("no incident").prints("Not checked: incidents: the plugin on the server is older than this command")
	for _, line := range []string{"incident show", "incident show leak"} {
		try(t, line).exits(exitFailed).warns("the plugin on the server is older than this command")
	}
	world["refusals"] = object{"keys": []any{}, "known_since": ago(time.Hour)}
	try(t, "doctor").prints("no incident waits for a decision")
}

// TestDoctorSaysWhatAVerifierDoes checks the findings about verifiers that were not heard, share a source, or
// ask the wrong mount.
func TestDoctorSaysWhatAVerifierDoes(t *testing.T) {
	healthy := object{"id": "gw-1", "verifier": "gw-1", "live": true, "last_seen_time": ago(0), "accepted": 7, "unknown_keys": 900, "sources": []string{"eu"}}
	for name, tt := range map[string]struct {
		other object
		says  string
	}{
		"well":            {object{"accepted": 900, "unknown_keys": 900, "sources": []string{"us"}}, ""},
		"an older plugin": {nil, ""},
		"away, and still accepts": {object{"live": false, "last_seen_time": ago(time.Minute), "accepts_until": ago(-9 * time.Minute)},
			"The verifier gw-2 was last heard from 1m ago: it may still accept what was revoked since until "},
		"away for long": {object{"live": false, "last_seen_time": ago(time.Hour), "accepts_until": ago(50 * time.Minute)},
			"The verifier gw-2 was last heard from 1h ago. If it still runs, it has refused every request since "},
		"the wrong mount":                    {object{"accepted": 0, "unknown_keys": 900}, "The verifier gw-2 has accepted no request, and refused 900 with keys that apikeys/ does not have."},
		"the wrong mount, and a wrong clock": {object{"skew": 9, "accepted": 0, "unknown_keys": 900}, "The clock of the verifier gw-2 is off by 9 s. The verifier gw-2 has accepted no request"},
		"the same source":                    {object{"sources": []string{"eu"}}, "The verifiers gw-1, gw-2 report their uses under the same source, eu."},
		"the same source of another caller":  {object{"caller": "entity:9", "sources": []string{"eu"}}, ""},
		"the same name":                      {object{"verifier": "gw-1", "sources": []string{"eu"}}, "The verifiers gw-1, gw-1 report their uses under the same source, eu."},
	} {
		v := with(object{"id": "gw-2", "verifier": "gw-2", "live": true, "last_seen_time": ago(0)}, tt.other)
		out := doctorWith(t, object{"list verifiers": object{"keys": []string{"gw-1", "gw-2"}}, "verifiers/gw-1": healthy, "verifiers/gw-2": v}).out
		if well := strings.Contains(out, "verifiers are up to date"); well != (tt.says == "") || !strings.Contains(out, tt.says) || !well && !strings.Contains(out, "    vault read apikeys/verifiers/gw-") {
			t.Errorf("%s: %s", name, out)
		}
	}
}

// TestDoctorSaysHowManyKeysWouldRotateAtOnce checks the advice for a role without a schedule.
func TestDoctorSaysHowManyKeysWouldRotateAtOnce(t *testing.T) {
	key := func(name string, made time.Duration) object {
		return object{"name": name, "role": "partner", "state": "active", "current_version": 1, "created_time": ago(made), "collected": true}
	}
	keys := []any{key("old", 91*day), key("older", 400*day), key("new", day)}
	doctorWith(t, object{"roles/partner": object{"enabled": true, "overlap_period": 3600}, "inventory": object{"keys": keys}}).
		prints("this lets them rotate. 2 keys are older than that, and would get a new version within an hour.")
}

// TestDoctorIsNotGreenIfItMayNotLook checks the exit status if nothing was found, and the token may not read
// everything. The policy for viewers says how to leave out webhooks, which are never urgent.
func TestDoctorIsNotGreenIfItMayNotLook(t *testing.T) {
	for path, want := range map[string]int{"refusals": exitFailed, "list incidents": exitFailed, "list webhooks": exitOK} {
		none := object{"keys": []any{}}
		got := doctorWith(t, with(object{"refusals": none, "list rollovers": none, "list roles": none}, object{path: http.StatusForbidden}))
		if got.exits(want).prints("Not checked: "); strings.Contains(got.errs, "urgent items may be missing") != (want == exitFailed) {
			t.Errorf("%s: %s", path, got.errs)
		}
	}
}

// TestDoctorNamesDamagedKeys checks that doctor has the keys that the inventory lists as damaged. They have no name
// if their own entry cannot be read.
func TestDoctorNamesDamagedKeys(t *testing.T) {
	keys := []object{{"key_id": "Exam9leKey1d", "role": "partner", "state": "damaged"}, {"name": "acme", "key_id": "Exam9leKey2d", "role": "closed", "state": "damaged"}}
	doctorWith(t, object{"inventory": object{"keys": keys}}).exits(exitNeeds).
		prints("2 keys are damaged in storage, and can neither be verified nor rotated: Exam9leKey1d, acme.")
}
