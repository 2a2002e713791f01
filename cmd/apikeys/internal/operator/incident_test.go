// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"path/filepath"
	"testing"
)

// TestALogWithoutKeysIsNotCalledClean checks that a log without a key of the mount is an error.
func TestALogWithoutKeysIsNotCalledClean(t *testing.T) {
	vault(t, map[string]any{"list roles": object{"keys": []string{"partner"}}, "roles/partner": object{"scan_pattern": `key_[0-9A-Za-z]{12}\b`},
		"incidents/log": object{"sha256_found": []int{}, "has_imports": true}})
	log := filepath.Join(t.TempDir(), "app.log")
	writeFile(t, log, "GET /legacy-0123456789 200\n")
	try(t, "incident open -id=log -from="+log).exits(exitFailed).warns("no API key of this mount was found")
}

// TestAnIncidentIsShownWhole checks that an incident is shown with its keys, what happened, who
// closed it and why. Of the next steps, only those are shown that the engine would accept.
func TestAnIncidentIsShownWhole(t *testing.T) {
	key := object{"name": "acme", "versions": []int{1}, "accepted": true, "accepted_until": "2026-02-01T10:00:00Z", "successor": 2}
	incident := func(more object) object {
		i := object{"id": "leak", "reason": "in a log", "reference": "SEC-4", "opened_time": "2026-01-31T10:00:00Z", "opened_by": "maria", "keys": 30, "affected": []any{key},
			"versions": 1, "done": 1, "successors": 1, "timeline": []any{object{"time": "2026-01-31T11:00:00Z", "actor": "tom", "text": "called them"}}}
		return with(i, more)
	}
	ended := func(state string) []any { return []any{object{"item": "ended", "state": state, "evidence": "because"}} }
	for name, tt := range map[string]struct {
		answer       object
		says, silent []string
	}{
		"undecided": {incident(object{"state": "decide", "mode": "decide", "affected": []any{object{"name": "acme", "versions": []int{1}, "accepted": true}}, "checklist": ended("waiting")}),
			[]string{"waits for a decision", "in a log", "Reference: SEC-4", "by maria", "they are accepted", "vault write apikeys/incidents/leak mode=replace", "apikeys incident close leak '-reason=a false alarm'"}, []string{"because"}},
		"ended by another one": {incident(object{"state": "decide", "mode": "decide", "keys": 1, "affected": []any{object{"name": "acme", "versions": []int{1}, "ended_by": "leak-2"}}, "checklist": ended("waiting")}),
			[]string{"The keys were ended by incident leak-2. Close this one.", "apikeys incident close leak '-reason=ended by incident leak-2'\n"}, []string{"accepted", "mode=replace"}},
		"replaced by another one": {incident(object{"state": "decide", "mode": "decide", "keys": 1, "checklist": ended("waiting")}),
			[]string{"Another incident has made new versions of 1 key. The old versions of 1 are still accepted.", "mode=replace"}, []string{"Nothing was done"}},
		"refused for another reason": {incident(object{"state": "decide", "mode": "decide", "keys": 1, "affected": []any{object{"name": "acme", "versions": []int{1}}}, "checklist": ended("waiting")}),
			[]string{"refused for another reason", "mode=replace"}, []string{"they are accepted", "Close this one"}},
		"disabled": {incident(object{"state": "decide", "mode": "decide", "keys": 1, "affected": []any{object{"name": "acme", "versions": []int{1}, "disabled": true}}, "checklist": ended("waiting")}),
			[]string{"refused for another reason", "acme  1         disabled"}, []string{"they are accepted"}},
		"at work": {incident(object{"state": "working", "mode": "rotate", "checklist": ended("waiting")}), []string{"Incident leak: keys are being rotated."}, []string{"being ended"}},
		"nothing new": {incident(object{"state": "waiting", "mode": "end", "successors": 0, "affected": []any{object{"name": "acme", "versions": []int{1}}}, "checklist": ended("passed")}),
			[]string{"ended  passed  Vault refuses the old keys  because", "apikeys incident note leak 'called their operations'\n"}, []string{"-keys"}},
		"an overlap": {incident(object{"state": "waiting", "mode": "rotate", "checklist": append(ended("waiting"), object{"item": "told", "state": "waiting"})}),
			[]string{"1 version of 1 key replaced, with 1 successor. The old ones are still accepted", "acme  1         accepted until 2026-02-01 10:00  2", "tom", "called them",
				"apikeys incident note leak -keys=acme 'called their operations'\n", "... and 29 more. This shows all:\n    apikeys incident show leak -all\n"}, []string{"1 key ended", "-force"}},
		"not told yet": {incident(object{"state": "waiting", "mode": "replace", "checklist": append(ended("passed"), object{"item": "told", "state": "waiting"})}),
			[]string{"Create a claim code for the new key:\n    apikeys handover acme\n"}, nil},
		"an old version": {incident(object{"state": "waiting", "mode": "replace", "successors": 0, "affected": []any{object{"name": "acme", "versions": []int{1}}, object{"name": "b", "versions": []int{3}}},
			"checklist": append(ended("passed"), object{"item": "told", "state": "waiting"})}), []string{"Create claim codes for the new keys:\n    apikeys handover acme b\n", "-keys=acme"}, nil},
		"no new version": {incident(object{"state": "waiting", "mode": "replace", "successors": 0, "failures": []any{object{"key": "acme", "error": "rotate it"}},
			"affected": []any{object{"name": "acme", "versions": []int{1}, "no_successor": "rotate it"}}, "checklist": ended("passed")}),
			[]string{"acme  1         refused   none yet\n", "Next steps:\nThere is no new version of acme, because no client could have fetched it. Create one, and give the printed key to the client:\n    vault write -force apikeys/rotate/acme\n"},
			[]string{"apikeys handover", "action=resume"}},
		"no new versions": {incident(object{"state": "paused", "mode": "replace", "checklist": ended("passed"),
			"affected": []any{object{"name": "acme", "no_successor": "rotate it"}, object{"name": "b", "no_successor": "rotate it"}, object{"name": "gone", "no_successor": "rotate it", "deleted": true}}}),
			[]string{"no new versions of acme, b, because", "    vault write -force apikeys/rotate/acme\n"}, nil},
		"told": {incident(object{"state": "waiting", "mode": "replace", "checklist": append(ended("passed"), object{"item": "told", "state": "passed"})}),
			[]string{"apikeys incident note leak"}, []string{"handover"}},
		"one has its new key": {incident(object{"state": "waiting", "mode": "replace", "affected": []any{object{"name": "na", "holder": "adopted"}, object{"name": "nb", "holder": "waiting"}},
			"checklist": append(ended("passed"), object{"item": "told", "state": "waiting"})}), []string{"    apikeys handover nb\n", "note leak -keys=nb "}, []string{"handover na", "-keys=na"}},
		"told by phone": {incident(object{"state": "waiting", "mode": "replace", "affected": []any{object{"name": "acme", "holder": "told"}, object{"name": "b", "holder": "none"}},
			"checklist": append(ended("passed"), object{"item": "told", "state": "passed"})}), []string{"    apikeys handover acme\n"}, []string{"-keys"}},
		"a role, not told yet": {incident(object{"state": "waiting", "mode": "replace", "role": "partner", "checklist": append(ended("passed"), object{"item": "told", "state": "waiting"})}),
			[]string{"    apikeys handover -role=partner\n"}, nil},
		"after it": {incident(object{"state": "waiting", "mode": "rotate", "checklist": ended("passed")}), []string{"1 version of 1 key ended, with 1 successor.", "-force"}, []string{"still accepted"}},
		"closed": {incident(object{"state": "closed", "mode": "replace", "checklist": ended("passed"), "closed_time": "2026-02-03T10:00:00Z", "close_reason": "all is done"}),
			[]string{"Closed: 2026-02-03 10:00 by tom", "Closed because: all is done"}, []string{"What you can do"}},
		"a role": {incident(object{"state": "completed", "mode": "end", "role": "partner", "keys": 0, "affected": nil, "checklist": ended("passed")}),
			[]string{"Affected are the keys of the role partner", "apikeys keys -role=partner", "apikeys incident close leak\n"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			vault(t, map[string]any{"incidents/leak": tt.answer})
			try(t, "incident show leak").exits(exitOK).prints(tt.says...).omits(tt.silent...)
		})
	}
}
