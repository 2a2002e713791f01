// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

type object = map[string]any

// leaked is an API key that the page must never get. The engine would not send it at these
// paths, but the page must not rely on that.
const leaked = "tm_live_Exam9leKey1d_leakedLEAKEDleakedLEAKED"

// world is a fake Vault with the keys of a small company. Its time is a fixed morning in
// March, so that pages look the same whenever they are drawn.
type world struct {
	*httptest.Server
	now time.Time

	mu sync.Mutex
	// answers are the data of paths below the mount, or the status of a refusal.
	answers map[string]any
	// asked are the paths that were read.
	asked []string
	// away makes every request fail as if Vault were starting, and ended makes it refuse the token.
	away, ended bool
	// slow is how long each answer takes, by the world's clock.
	slow time.Duration
}

func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// in returns the time that is d after now, or before it if d is negative.
func (w *world) in(d time.Duration) string { return w.now.Add(d).Format(time.RFC3339) }

const oneDay = 24 * time.Hour

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{now: time.Date(2026, 3, 10, 9, 20, 0, 0, time.UTC)}
	w.answers = w.company()
	w.Server = httptest.NewServer(http.HandlerFunc(w.answer))
	t.Cleanup(w.Close)
	return w
}

func (w *world) answer(out http.ResponseWriter, r *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	path := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/v1/"), "apikeys/")
	if r.URL.Query().Get("list") == "true" {
		path = "list " + path
		if sorted := path + " by " + r.URL.Query().Get("sort"); w.answers[sorted] != nil {
			path = sorted
		}
	}
	w.asked, w.now = append(w.asked, path), w.now.Add(w.slow)
	fail := func(status int, text string) {
		out.WriteHeader(status)
		_ = json.NewEncoder(out).Encode(object{"errors": []string{text}})
	}
	data, known := w.answers[path]
	status, refused := data.(int)
	switch {
	case w.away:
		fail(http.StatusServiceUnavailable, "the server is starting")
	case w.ended:
		fail(http.StatusForbidden, "2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n")
	case refused:
		fail(status, "1 error occurred:\n\t* permission denied\n\n")
	case path == "identify":
		var asked map[string]string
		_ = json.NewDecoder(r.Body).Decode(&asked)
		if asked["api_key"] == leaked {
			asked["name"] = "acme"
		}
		found := w.answers["identify "+asked["name"]]
		if found == nil {
			found = object{"code": "MALFORMED", "valid": false}
		}
		_ = json.NewEncoder(out).Encode(object{"data": found})
	case !known:
		out.WriteHeader(http.StatusNotFound)
		_, _ = fmt.Fprint(out, `{"errors":[]}`)
	default:
		_ = json.NewEncoder(out).Encode(object{"data": data})
	}
}

// company returns the answers about the keys, roles and incidents.
func (w *world) company() map[string]any {
	answers := map[string]any{
		"auth/token/lookup-self": object{"display_name": "oidc-maria", "expire_time": w.in(7 * time.Hour)},
		"list roles":             object{"keys": []string{"partner", "trading"}},
		"roles/partner":          object{"name": "partner", "enabled": true, "rotation_period": 90 * 86400},
		"roles/trading":          object{"name": "trading", "enabled": true, "rotation_period": 0},
		"info":                   object{"schema": 1},
		"list verifiers":         object{"keys": []string{"eu-1"}},
		"verifiers/eu-1":         object{"id": "eu-1", "verifier": "eu-1", "live": true, "last_seen_time": w.in(0)},
		"list webhooks":          object{"keys": []string{}},
		"list rollovers":         object{"keys": []string{"acme", "globex"}},
		"refusals":               object{"keys": []object{}, "more": 0, "known_since": w.in(-30 * oneDay)},
	}
	var inventory []object
	var names []string
	add := func(name, contact string, age, rotates time.Duration, collected bool, more object) {
		k := object{
			"name": name, "key_id": "Exam9leKey1d", "role": "partner", "state": "active", "enabled": true, "current_version": 2, "accepted_versions": []int{2},
			"created_time": w.in(-200 * oneDay), "last_vault_rotation": w.in(-age), "next_vault_rotation": w.in(rotates), "collected": collected,
			"custom_metadata": object{"contact": contact}, "api_key": leaked,
			"versions": []object{{"version": 2, "state": "active", "created_time": w.in(-age), "activated_time": w.in(-age)}},
		}
		for field, value := range more {
			k[field] = value
		}
		inventory, names = append(inventory, k), append(names, name)
		answers["keys/"+name] = k
		answers["history/"+name] = object{"transitions": []object{}}
		answers["usage/"+name] = object{"versions": object{}}
		answers["identify "+name] = object{"code": "VALID", "name": name, "key_id": "Exam9leKey1d", "role": "partner", "version": 2, "state": "active", "current_version": 2, "enabled": true,
			"help": "none", "known_since": w.in(-30 * oneDay)}
	}
	add("acme", "integrations@acme.example", 74*time.Hour, 87*oneDay, true, object{"created_time": w.in(-93 * oneDay), "versions": []object{
		{"version": 2, "state": "active", "created_time": w.in(-74 * time.Hour), "activated_time": w.in(-74 * time.Hour)},
		{"version": 1, "state": "retiring", "created_time": w.in(-93 * oneDay), "activated_time": w.in(-93 * oneDay), "superseded_by": 2, "accepted_until": w.in(94 * time.Hour), "overlap_ends": w.in(94 * time.Hour)},
	}})
	add("globex", "ops@globex.example", 6*oneDay, 84*oneDay, true, nil)
	add("hooli", "api-team@hooli.example", 88*oneDay, 50*time.Hour, true, nil)
	add("initech", "peter@initech.example", 9*oneDay, 81*oneDay, false, nil)
	add("umbrella", "desk@umbrella.example", 87*oneDay, 77*time.Hour, true, object{"expire_time": w.in(130 * time.Hour)})
	answers["inventory"] = object{"keys": inventory}
	answers["list keys"] = object{"keys": names}

	answers["rollovers/acme"] = object{"from": 1, "to": 2, "health": "on_track", "clients": "safe", "help": "none", "traffic_moved": 0.81, "deadline": w.in(94 * time.Hour),
		"evidence": []string{"81 % of the traffic of the last half hour was on version 2"},
		"laggards": []object{{"source": "settlement-batch", "recent": 12, "last_used_time": w.in(-4 * time.Minute)}}}
	answers["rollovers/globex"] = object{"from": 1, "to": 2, "health": "at_risk", "clients": "late", "attention": "now", "help": "extend", "extend_period": 57 * 3600,
		"help_version": 1, "help_deadline": w.in(33 * time.Hour), "traffic_moved": 0.4, "deadline": w.in(33 * time.Hour),
		"evidence": []string{"eu-west has not used version 2 yet"},
		"laggards": []object{{"source": "eu-west", "recent": 300, "last_used_time": w.in(-time.Minute)}}}
	answers["usage/acme"] = w.traffic()
	answers["history/acme"] = object{"transitions": []object{
		{"time": w.in(-71 * time.Hour), "type": "version.first_used", "version": 2, "actor": "verify"},
		{"time": w.in(-74 * time.Hour), "type": "version.retiring", "version": 1, "actor": "periodic"},
		{"time": w.in(-74 * time.Hour), "type": "version.activated", "version": 2, "actor": "periodic"},
		{"time": w.in(-93 * oneDay), "type": "key.created", "actor": "oidc-maria", "reason": "contract of December"},
	}}

	answers["list incidents"] = object{"keys": []string{"git-4711", "log-january"}, "key_info": object{
		"git-4711": object{"state": "waiting", "mode": "replace", "opened_time": w.in(-3 * time.Hour), "reason": "a key of hooli was in a public repository"}}}
	answers["incidents/git-4711"] = object{
		"id": "git-4711", "state": "waiting", "mode": "replace", "reason": "a key of hooli was in a public repository", "reference": "SEC-4711", "keys": 3, "affected": []object{{"name": "hooli", "versions": []int{1}}}, "done": 1, "versions": 1, "successors": 1,
		"opened_time": w.in(-3 * time.Hour), "checklist": []object{
			{"item": "ended", "state": "passed", "evidence": "1 version of 1 key ended"},
			{"item": "edge", "state": "passed", "evidence": "each of 1 verifier has asked since"},
			{"item": "told", "state": "passed", "evidence": "the holder of 1 of 1 successor has it"},
			{"item": "adopted", "state": "waiting", "evidence": "0 of 1 successor were used: hooli"},
			{"item": "quiet", "state": "waiting", "evidence": "an old key was tried 12 minutes ago"},
		},
		"timeline": []object{
			{"time": w.in(-3 * time.Hour), "actor": "oidc-maria", "text": "opened"},
			{"time": w.in(-170 * time.Minute), "actor": "oidc-maria", "text": "called their operations"},
		}}
	return answers
}

// traffic returns a month of uses that rise and fall with the hour of the day. Most
// sources have moved to version 2.
func (w *world) traffic() object {
	source := func(busy int, from, to time.Duration) object {
		hours, total := object{}, 0
		for at := w.now.Add(from).Truncate(time.Hour); !at.After(w.now.Add(to)); at = at.Add(time.Hour) {
			n := int(float64(busy) * (0.55 - 0.45*math.Cos(2*math.Pi*float64(at.Hour()-2)/24)))
			hours[at.Format(time.RFC3339)] = n
			total += n
		}
		return object{"count": total, "refused": 0, "last_used_time": w.in(min(to, -time.Minute)), "hours": hours, "minutes": object{}}
	}
	return object{"versions": object{
		"1": object{"use_count": 99000, "last_used_time": w.in(-4 * time.Minute), "sources": object{
			"eu-west": source(900, -30*oneDay, -68*time.Hour), "us-east": source(500, -30*oneDay, -30*time.Hour), "settlement-batch": source(260, -30*oneDay, 0)}},
		"2": object{"use_count": 40000, "last_used_time": w.in(-time.Minute), "sources": object{
			"eu-west": source(900, -68*time.Hour, 0), "us-east": source(500, -30*time.Hour, 0)}},
	}}
}
