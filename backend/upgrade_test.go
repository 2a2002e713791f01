// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// writeState names a release whose state is to be kept: see
// testdata/state/README.md.
var writeState = flag.String("write-state", "", "write what this code stores to testdata/state/<name>, to be read by every later version")

// stateFolder has a folder for each release, with what it stored and what its
// routes answered then.
const stateFolder = "testdata/state"

// keptState is what a release has stored, with its answers.
type keptState struct {
	// Time is the time of its last answers.
	Time time.Time `json:"time"`
	// Entries has the entries in storage by their paths. All are JSON, except for those of
	// the due index, which are empty.
	Entries map[string]json.RawMessage `json:"entries"`
	// Answers has the answers to reads by path, and Codes the verdicts on tokens.
	Answers map[string]object `json:"answers"`
	Codes   map[string]string `json:"codes"`
	// Claims has the status with which each claim code is answered.
	Claims map[string]int `json:"claims,omitempty"`
}

// today is the name of the state that this code stores.
const today = "today"

// withoutNewKinds are the releases that stored no entries of newKinds.
var (
	withoutNewKinds = []string{"v0-unreleased", "v0.1.0"}
	newKinds        = []string{"ended", "evidence", "incident", "incidentclosed", "incidentpart"}
)

// withoutClientNetworks are the releases that did not know the networks of clients.
var withoutClientNetworks = []string{"v0-unreleased", "v0.1.0", "v0.2.0-433cc90"}

// lacks reports whether a release has stored no entry of this kind.
func lacks(release, kind string) bool {
	return slices.Contains(withoutNewKinds, release) && slices.Contains(newKinds, kind)
}

func keptStates(t *testing.T) map[string]*keptState {
	t.Helper()
	states := map[string]*keptState{today: stateOfToday(t)}
	files, err := filepath.Glob(stateFolder + "/*/state.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("there is no state of any release: %v", err)
	}
	for _, file := range files {
		data, err := os.ReadFile(filepath.Clean(file))
		stopOn(t, err)
		s := &keptState{}
		if err := json.Unmarshal(data, s); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		states[filepath.Base(filepath.Dir(file))] = s
	}
	return states
}

// open starts an engine on the stored entries. change may replace each of them, unless it
// is nil.
func (s *keptState) open(t *testing.T, change func(path string, value []byte) []byte) *cutWorld {
	t.Helper()
	memory := storetest.NewMemory()
	for path, value := range s.Entries {
		if string(value) == "null" {
			value = nil
		}
		if change != nil {
			value = change(path, value)
		}
		stopOn(t, memory.Put(t.Context(), &logical.StorageEntry{Key: path, Value: value}))
	}
	w := &cutWorld{faulty: storetest.NewFaulty(memory)}
	w.mount = newIdleMount(t, memory, w.faulty, clock.NewManual(s.Time))
	return w
}

func (w *cutWorld) initialize() error {
	err := w.Initialize(w.t.Context(), &logical.InitializationRequest{Storage: w.storage})
	w.still()
	return err
}

// history makes a mount with all kinds of entries, in all states.
func history(w *cutWorld) {
	// There is a webhook of each kind. Neither is ever called.
	w.write("webhooks/log", object{"url": "https://example.com/log", "enabled": false})
	w.write("webhooks/claims", object{"url": "https://example.com/claims", "enabled": false, "deliver": "claim", "events": []any{"version.*"}, "roles": []any{"r"}, "metadata": object{"team": "*"}})
	w.write("webhooks/claims", object{"secret": "whsec_" + strings.Repeat("QUJD", 8), "secret_overlap_period": "24h"})
	w.write("config", object{"leak_rate": 7, "usage_retention": "48h", "report_leak": true})
	w.role(object{
		"scopes": []any{"read", "write", "admin:*"}, "overlap_scopes": []any{"read"}, "overlap_period": "2h", "max_overlap_period": "48h", "rollback_window": "3h",
		"max_accepted_versions": 4, "custom_metadata": object{"owner": "platform"}, "reminders": []any{50, 90}, "notify_before": "1h", "refresh_interval": "10m", "bound_cidrs": []any{"192.0.2.0/24", "198.51.100.0/24"},
	})
	w.write("roles/auto", object{"prefix": "tm_live", "rotation_period": "24h", "rotation_jitter": 10, "overlap_period": "6h", "version_ttl": "72h"})
	w.write("roles/cron", object{"rotation_schedule": "0 6 * * 1", "rotation_window": "2h", "overlap_period": "24h", "extend_until_drained": true, "activation_delay": "1h"})
	w.write("roles/leased", object{"ttl": "12h", "max_ttl": "48h"})
	// This evidence is on a page already. Later evidence is not.
	w.key("early", nil)
	w.rotate("early", object{"overlap_period": 0})
	w.pastIncidents()
	w.clock.Advance(minutes(61))
	if status := w.oneTick(); status >= 300 {
		w.t.Fatal("a tick fails")
	}
	tokens := map[string]string{}
	for _, name := range []string{"plain", "states", "compromised", "off", "dormant", "gone", "gone-leaked"} {
		tokens[name] = w.key(name, object{fieldScopes: []any{"read", "write"}, fieldMetadata: object{"team": "pay"}, fieldBoundCIDRs: []any{"192.0.2.0/25"}})
	}
	w.write("keys/auto", object{fieldRole: "auto"})
	w.write("keys/cron", object{fieldRole: "cron"})
	w.write("keys/brought", object{fieldRole: "r", fieldImportKey: cutImport})
	w.write("keys/hashed", object{fieldRole: "r", fieldImportSHA256: strings.Repeat("a1", 32)})
	w.write("keys/gone-brought", object{fieldRole: "r", fieldImportKey: cutOther})
	for range 2 {
		w.request(logical.ReadOperation, "creds/leased", nil)
	}
	_, id, _ := w.leased(w.request(logical.ReadOperation, "creds/leased", nil))
	w.write("rotate-leased/"+id, object{"overlap_period": "1h"})
	w.leasedID = id
	used := func(tokens ...string) {
		for _, presented := range tokens {
			w.write("verify", object{fieldAPIKey: presented, fieldSource: "eu", fieldSourceIP: "192.0.2.1"})
		}
	}
	// A version in each state: revoked, compromised, retired, retiring, active, pending.
	used(w.rotate("states", nil))
	w.write("revoke/states", object{fieldVersion: 1})
	w.pass(minutes(10))
	w.write("revoke/states", object{fieldVersion: 2, fieldCompromised: true, fieldRotate: true, fieldReason: "seen in a log"})
	used(w.rotate("states", object{"overlap_period": "30m"}))
	w.pass(minutes(40))
	used(w.rotate("states", object{"overlap_scopes": []any{"read"}, "request_id": "deploy-7"}))
	w.write("confirm/states", object{fieldVersion: 5, fieldInstance: "eu-1"})
	used(w.rotate("states", object{"activation_delay": "5h"}))
	tokens["compromised"] = text(w.t, w.write("revoke/compromised", object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true})[fieldAPIKey])
	w.rotate("off", nil)
	w.write("keys/off", object{fieldEnabled: false})
	w.write("revoke/dormant", object{fieldAll: true, fieldForce: true})
	w.rotate("brought", nil)
	// Two clients have exchanged their keys, and one of them uses the new one.
	w.write("roles/exchanging", object{"prefix": "tm_self", "self_rotation": true, "rotation_period": "2160h", "overlap_period": "24h"})
	w.exchange(w.key("offered", object{fieldRole: "exchanging"}))
	used(text(w.t, w.exchange(w.key("installed", object{fieldRole: "exchanging"}))[fieldAPIKey]))
	w.remove("keys/gone")
	w.remove("keys/gone-brought")
	w.write("revoke/gone-leaked", object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true})
	w.remove("keys/gone-leaked")
	w.write("usage", object{"verifier": "edge-1", "boot": "b1", "sequence": 1, "reported_through": clock.Stamp(w.clock.Now()), "entries": []any{
		object{fieldKeyID: w.keyID("plain"), fieldVersion: 1, fieldSource: "us", "count": 12, "refused": 1}}})
	w.write("roles/auto/rotate", object{"reason": "drill"})
	w.pass(minutes(2))
	used(tokens["dormant"], tokens["off"]) // both are refused
	w.flush()
	w.write("roles/r/rotate", object{"overlap_period": "1h"}) // under way
	// This use is not on a page yet.
	w.write("verify", object{fieldAPIKey: tokens["plain"], fieldSource: "ap", fieldSourceIP: "192.0.2.1"})
	// This claim with a key is stored as a delivery does it.
	id = w.keyID("compromised")
	sealed, err := w.engineNow().store.Seal(id, 2, tokens["compromised"])
	stopOn(w.t, err)
	w.putClaim(object{"key_id": id, "version": 2, "hook": "claims", "event_id": id + ".1", "sealed": sealed})
	// One hand-over was used, and the other one was not.
	w.claimed(w.handOver("replaced", nil))
	w.handOver("plain", object{fieldReason: "sent to their operations"})
	w.presentIncidents()
	w.clock.Advance(time.Second)
}

// leaky is the role of the keys in incidents, so that no other job changes them.
var leaky = object{fieldRole: "leaky"}

// pastIncidents makes an incident that the next tick completes, and a closed one.
func (w *cutWorld) pastIncidents() {
	w.t.Helper()
	w.write("roles/leaky", object{"prefix": "tm_leaky", "overlap_period": "2h", "max_overlap_period": "48h"})
	leaked := w.key("replaced", leaky)
	w.write("incidents/completed", object{fieldTokens: leaked, fieldMode: "replace", fieldQuietPeriod: "1m", fieldReason: "in a public repository", fieldReference: "SEC-12"})
	w.write("verify", object{fieldAPIKey: w.read("static-creds/replaced")[fieldAPIKey]})
	w.tell()
	w.key("ended", leaky)
	w.write("incidents/closed", object{fieldKeys: "ended", fieldMode: "end", fieldReason: "seen in a log"})
	w.write("incidents/closed", object{fieldAction: "close", fieldForce: true, fieldReason: "the customer has left"})
}

// presentIncidents makes incidents in the other states.
func (w *cutWorld) presentIncidents() {
	w.t.Helper()
	// One client uses its new key, and somebody has tried the old one. Another client was told by phone.
	// The third key has no successor, because nobody could have read it.
	w.write("roles/unread", object{"retrievable": false})
	old := w.key("using", leaky)
	leaked := []any{old, w.key("phoned", leaky), w.key("unread", object{fieldRole: "unread"}), "tm_leaky_of_another_mount"}
	w.write("incidents/waiting", object{fieldTokens: leaked, fieldMode: "replace", fieldReason: "lost laptop"})
	w.write("incidents/waiting", object{fieldAction: "note", fieldKeys: "phoned", fieldReason: "by phone"})
	w.clock.Advance(time.Second) // an incident takes some milliseconds
	w.write("verify", object{fieldAPIKey: w.read("static-creds/using")[fieldAPIKey]})
	w.write("verify", object{fieldAPIKey: old, fieldSource: "batch"})
	// Two incidents are about the same version, which is still accepted.
	slow := w.key("slow", leaky)
	w.write("incidents/overlap", object{fieldTokens: slow, fieldMode: "rotate", fieldOverlapPeriod: "10h", fieldOverlapScopes: []any{"read"}})
	w.write("incidents/overlap-again", object{fieldTokens: slow, fieldMode: "rotate", fieldOverlapPeriod: "5m"})
	if a := w.reportNow(w.key("reported", leaky)); a.status >= 300 { // this one waits for a decision
		w.t.Fatalf("the report of a leak: %s", a)
	}
	w.tell()
	w.engineTick()
	// Storage fails before the first key has changed, and somebody pauses the work.
	w.cutIncident("paused", storetest.Fault{At: 1, Only: puts("key/")})
	w.write("incidents/paused", object{fieldAction: "pause", fieldReason: "wait for the customer"})
	// The process stops after the keys have changed, and before they are counted.
	w.cutIncident("working", storetest.Fault{At: 2, Only: puts("incident/")})
}

// cutIncident opens an incident about two keys whose work is interrupted by a fault.
func (w *cutWorld) cutIncident(id string, fault storetest.Fault) {
	w.t.Helper()
	w.key(id+"-1", leaky)
	w.key(id+"-2", leaky)
	w.faulty.Inject(fault)
	defer w.faulty.Heal()
	if a := w.request(logical.UpdateOperation, "incidents/"+id, object{fieldKeys: id + "-1," + id + "-2", fieldMode: "replace"}); a.status != http.StatusInternalServerError {
		w.t.Fatalf("an incident whose work is interrupted: %s", a)
	}
}

// keptCode is a claim code that is never redeemed.
var keptCode = "claim_20458_" + base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte("code"), 8))

// putClaim stores a claim that lives for an hour, as a delivery does.
func (w *cutWorld) putClaim(claim object) {
	w.t.Helper()
	digest := sha256.Sum256([]byte(keptCode))
	id, end := hex.EncodeToString(digest[:]), w.clock.Now().Add(time.Hour)
	entry := object{"schema": 1, "digest": id, "expires": clock.Stamp(end)}
	maps.Copy(entry, claim)
	if claim["sealed"] != nil {
		w.put(fmt.Sprintf("claimend/%d/20458.%s", (end.Unix()+59)/60, id[:32]), nil)
	}
	w.put("claim/20458/"+id[:32], []byte(toJSON(entry)))
	w.secret(keptCode)
}

// put stores an entry without the faults of the storage.
func (m *mount) put(path string, value []byte) {
	m.t.Helper()
	stopOn(m.t, m.memory.Put(m.t.Context(), &logical.StorageEntry{Key: path, Value: value}))
}

// answersOf returns the answers by which two states are compared.
func (w *cutWorld) answersOf(names map[string]bool) map[string]object {
	w.t.Helper()
	answers := map[string]object{}
	ask := func(path string, data object) {
		a := w.request(logical.ReadOperation, path, data)
		if a.status != http.StatusOK {
			w.t.Fatalf("read %s: %s", path, a)
		}
		withoutMinutes(a.data)
		delete(a.data, "known_since")
		delete(a.data, "deliveries")
		answers[path] = a.data
	}
	note := func(path string) { ask(path, nil) }
	note("config")
	note("evidence")
	for _, id := range w.list("incidents/", nil) {
		ask("incidents/"+id, object{fieldAffected: maxItems})
	}
	for _, name := range w.list("roles/", nil) {
		note("roles/" + name)
		if a := w.request(logical.ReadOperation, "roles/"+name+"/rotate", nil); a.status == http.StatusOK {
			note("roles/" + name + "/rotate")
		}
	}
	for _, name := range w.list("keys/", nil) {
		names[name] = true
		for _, path := range []string{"keys/", "history/", "usage/"} {
			note(path + name)
		}
	}
	for _, name := range w.list("webhooks/", nil) {
		note("webhooks/" + name)
	}
	for _, name := range w.list("rollovers/", nil) {
		answers["rollovers/"+name] = object{}
	}
	return answers
}

// stateOfToday returns what this code stores, with its answers.
func stateOfToday(t *testing.T) *keptState {
	t.Helper()
	w := newCutWorld(t)
	history(w)
	w.restart() // what is only in memory is lost
	kept := &keptState{Time: w.clock.Now(), Entries: map[string]json.RawMessage{}, Codes: map[string]string{}, Claims: map[string]int{}}
	for path, value := range w.snapshot() {
		if value == "" {
			value = "null"
		}
		kept.Entries[path] = json.RawMessage(value)
	}
	// A later release answers right after its start, so this one does, too.
	started := kept.open(t, nil)
	stopOn(t, started.initialize())
	kept.Answers = started.answersOf(map[string]bool{})
	for s := range maps.Clone(w.secrets) {
		started.secret(s)
		if strings.HasPrefix(s, "claim_") {
			kept.Claims[s] = started.claimed(s).status
			continue
		}
		kept.Codes[s] = text(t, started.write("verify", object{fieldAPIKey: s, fieldSourceIP: "192.0.2.1"})["code"])
	}
	return kept
}

// TestWriteState stores the state of this code as a file, if the flag -write-state is set.
func TestWriteState(t *testing.T) {
	if *writeState == "" {
		return // there is nothing to test
	}
	if !regexp.MustCompile(`^v[0-9][A-Za-z0-9.-]*$`).MatchString(*writeState) {
		t.Fatal("a state is named by its release, such as v1.2.0")
	}
	kept := stateOfToday(t)
	data, err := json.MarshalIndent(kept, "", "  ")
	stopOn(t, err)
	folder := filepath.Join(stateFolder, *writeState)
	stopOn(t, os.MkdirAll(folder, 0o750))
	stopOn(t, os.WriteFile(filepath.Join(folder, "state.json"), append(data, '\n'), 0o600))
}

// kindsOf returns the kinds of entries in a state, each with one path.
func (s *keptState) kindsOf() map[string]string {
	kinds := map[string]string{}
	for _, path := range slices.Sorted(maps.Keys(s.Entries)) {
		kind, _, _ := strings.Cut(path, "/")
		if _, known := kinds[kind]; !known {
			kinds[kind] = path
		}
	}
	return kinds
}

// fraction matches the fraction of a second in a time, which the answers of 433cc90 had.
var fraction = regexp.MustCompile(`(:[0-9]{2})\.[0-9]+Z"`)

func sameInSeconds(a, b any) bool {
	return fraction.ReplaceAllString(toJSON(a), `${1}Z"`) == fraction.ReplaceAllString(toJSON(b), `${1}Z"`)
}

// factsOf returns what a release has said of an incident and stays true. A later version may put it in other words,
// say more, or correct a conclusion: see testdata/state/README.md. counted is set if the release had counted a key as
// done. If not, another incident may have ended the versions before, and what it said of them is a conclusion.
func factsOf(t *testing.T, said object, counted bool) object {
	t.Helper()
	facts := maps.Clone(said)
	delete(facts, "percent")
	checklist := itemsOf(t, said)
	delete(checklist, "edge") // depends on what this process has heard from verifiers
	facts["checklist"] = checklist
	pick := func(field string, keep func(one object) any) {
		picked := []any{}
		for _, one := range list(t, said[field]) {
			if kept := keep(aMap(t, one)); kept != nil {
				picked = append(picked, kept)
			}
		}
		facts[field] = picked
	}
	pick("failures", func(failure object) any { return failure["key"] })
	pick("timeline", func(line object) any {
		if line["actor"] == nil {
			return nil
		}
		return line
	})
	pick(fieldAffected, func(key object) any {
		key = maps.Clone(key)
		delete(key, "successor") // the answer about the key has it
		delete(key, "holder")    // 433cc90 did not say it, nor the next two
		delete(key, "ended_by")
		delete(key, "unused_code_time")
		key["no_successor"] = key["no_successor"] != nil
		if !counted {
			for _, field := range []string{"versions", "accepted", fieldAcceptedUntil} {
				delete(key, field)
			}
		}
		return key
	})
	if !counted {
		for _, field := range []string{"done", "versions", "successors", "failed", "failures", "checklist"} {
			delete(facts, field)
		}
	}
	return facts
}

// withoutImportedFingerprints removes the fingerprints of imported versions from answers about one key. Up to
// 414e115a they were a part of the SHA-256, from which weak keys could be guessed.
func (w *cutWorld) withoutImportedFingerprints(answers ...object) {
	w.t.Helper()
	k, err := w.engineNow().store.KeyByName(w.t.Context(), text(w.t, answers[0][fieldName]))
	if err != nil || k == nil {
		w.t.Fatalf("read the key %v: %v", answers[0][fieldName], err)
	}
	for _, answer := range answers {
		for _, shown := range versions(w.t, answer) {
			if v, _ := k.Version(number(w.t, shown[fieldVersion])); v.Imported {
				delete(shown, "fingerprint")
			}
		}
	}
}

// withoutNetworks removes the client networks from an answer of usage/:name. 433cc90 did not know them.
func withoutNetworks(t *testing.T, use object) {
	t.Helper()
	for _, v := range aMap(t, use["versions"]) {
		for _, source := range aMap(t, aMap(t, v)["sources"]) {
			delete(aMap(t, source), fieldNetworks)
			delete(aMap(t, source), fieldNetworksComplete)
		}
	}
}

// incidentsGoOn checks that the work of interrupted incidents is done after a tick, and that of paused ones once it
// is resumed. Each key counts once.
func (s *keptState) incidentsGoOn(t *testing.T, w *cutWorld) {
	t.Helper()
	states := map[string]bool{}
	for path, was := range s.Answers {
		if !strings.HasPrefix(path, "incidents/") {
			continue
		}
		state := text(t, was[fieldState])
		states[state] = true
		if state == "paused" {
			w.write(path, object{fieldAction: "resume"})
		} else if state != "working" {
			continue
		}
		now := w.ok(logical.ReadOperation, path, object{fieldAffected: maxItems})
		if now[fieldState] != "waiting" || !same(now["done"], was[fieldKeys]) || !same(now["successors"], was[fieldKeys]) || strings.Contains(toJSON(now[fieldAffected]), `"accepted":true`) {
			t.Errorf("%s, which was %s, is later\n%s", path, state, toJSON(now))
		}
	}
	if len(states) > 0 && len(states) < len(incident.States) {
		t.Errorf("there are only incidents that are %v", slices.Sorted(maps.Keys(states)))
	}
}

// TestStateOfEveryRelease opens what each release has stored. The answers must be the same
// as then, and the mount must go on working.
func TestStateOfEveryRelease(t *testing.T) {
	t.Parallel()
	for name, state := range keptStates(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, kind := range []string{
				"mount", "config", "role", "key", "name", "imported", "member", "due", "dueh", "rollover", "usage", "firstuse", "webhook", "outbox", "claim", "claimend",
				"reports", "work", "done", "charge", "ended", "evidence", "incident", "incidentclosed", "incidentpart",
			} {
				if state.kindsOf()[kind] == "" && !lacks(name, kind) {
					t.Errorf("the state has no entry of the kind %q", kind)
				}
			}
			w := state.open(t, nil)
			stopOn(t, w.initialize())
			names := map[string]bool{}
			now := w.answersOf(names)
			for path, want := range state.Answers {
				if strings.HasPrefix(path, "incidents/") && now[path] != nil {
					counted := number(t, want["done"]) > 0
					want, now[path] = factsOf(t, want, counted), factsOf(t, now[path], counted)
				}
				if strings.HasPrefix(path, "usage/") && slices.Contains(withoutClientNetworks, name) {
					withoutNetworks(t, now[path])
				}
				if strings.HasPrefix(path, "keys/") && want["imported"] == true {
					w.withoutImportedFingerprints(want, now[path])
				}
				withoutRefusedAsUsed(want)
				for field, value := range want {
					if field == "scan_pattern" {
						continue // it is made from the role's prefix, and newer patterns find more
					}
					if got := now[path][field]; !sameInSeconds(got, value) {
						t.Errorf("%s of %s is\n%s\nand was\n%s", field, path, toJSON(got), toJSON(value))
					}
				}
			}
			codes := func(when string) {
				t.Helper()
				for presented, want := range state.Codes {
					w.secret(presented)
					if got := text(t, w.write("verify", object{fieldAPIKey: presented, fieldSourceIP: "192.0.2.1"})["code"]); got != want {
						t.Errorf("%s a token is %s and was %s", when, got, want)
					}
				}
			}
			codes("at first")
			// The mount goes on working.
			w.settled()
			w.restart()
			stopOn(t, w.engineNow().tick(t.Context()))
			codes("after a tick, and with nothing in memory,")
			for code, want := range state.Claims {
				w.secret(code)
				wantAnswer(t, "a claim code", w.claimed(code), want)
			}
			state.incidentsGoOn(t, w)
			for n := range names {
				_ = w.request(logical.UpdateOperation, "rotate/"+n, object{fieldForce: true})
			}
			for range 30 {
				w.clock.Advance(5 * time.Hour)
				w.settled()
			}
			for n := range names {
				k := w.read("keys/" + n)
				if k[fieldEnabled] != true || number(t, versions(t, k)[0][fieldVersion]) < 2 || w.read("roles/" + text(t, k[fieldRole]))["retrievable"] != true {
					continue
				}
				presented := text(t, w.read("static-creds/" + n)[fieldAPIKey])
				if got := text(t, w.write("verify", object{fieldAPIKey: presented, fieldSourceIP: "192.0.2.1"})["code"]); got != "VALID" {
					t.Errorf("later the current token of %s is %s", n, got)
				}
			}
			evidence, _ := w.evidence(nil)
			ended, _ := state.Answers["evidence"]["versions"].([]any) // 0.1.0 had no evidence
			for _, line := range ended {
				if !slices.ContainsFunc(evidence, func(now object) bool { return sameInSeconds(now, line) }) {
					t.Errorf("later there is no such evidence any more: %s", toJSON(line))
				}
			}
			w.atTheEnd()
		})
	}
}

// fromTheFuture is a field that no version of this code knows.
const fromTheFuture = "zz_from_the_future"

// mapsOf are the fields that are maps, so that the names in them are data.
var mapsOf = []string{"custom_metadata", "metadata", "keys", "v", "h", "o", "verifiers", "data", "passed"}

// withFuture adds the field fromTheFuture to every object in a stored value.
func withFuture(v any, isMap bool) any {
	switch v := v.(type) {
	case object:
		for name, value := range v {
			v[name] = withFuture(value, slices.Contains(mapsOf, name) && (name != "keys" || !isList(value)) || isNumber(name))
		}
		if !isMap {
			v[fromTheFuture] = object{"n": 1}
		}
	case []any:
		for i := range v {
			v[i] = withFuture(v[i], false)
		}
	}
	return v
}

// isNumber reports whether name is the number of a version, as on a page of uses.
func isNumber(name string) bool {
	_, err := strconv.Atoi(name)
	return err == nil
}

func isList(v any) bool {
	_, ok := v.([]any)
	return ok
}

// withoutMinutes removes the counts by minute, which are only in memory.
func withoutMinutes(v any) {
	if o, is := v.(object); is {
		delete(o, "minutes")
		for _, value := range o {
			withoutMinutes(value)
		}
	}
}

// futures collects the places in a value that have the field fromTheFuture. Numbers and
// names that are data are left out of them.
func futures(v any, place string, isMap bool, found map[string]bool) {
	switch v := v.(type) {
	case object:
		if _, has := v[fromTheFuture]; has {
			found[place] = true
		}
		for name, value := range v {
			if name == fromTheFuture {
				continue
			}
			if isMap {
				name = "*"
			}
			futures(value, place+"."+name, slices.Contains(mapsOf, name) || strings.HasSuffix(place, ".keys.*.v"), found)
		}
	case []any:
		for _, item := range v {
			futures(item, place+"[]", false, found)
		}
	}
}

// TestUnknownFieldsAreKept checks that fields which a newer minor version has added are
// kept when this one changes an entry.
func TestUnknownFieldsAreKept(t *testing.T) {
	t.Parallel()
	for name, state := range keptStates(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before := map[string]string{}
			w := state.open(t, func(path string, value []byte) []byte {
				if len(value) == 0 || strings.HasPrefix(path, "dueh/") {
					return value
				}
				var v any
				decoder := json.NewDecoder(bytes.NewReader(value))
				decoder.UseNumber()
				if err := decoder.Decode(&v); err != nil {
					t.Fatalf("%s: %v", path, err)
				}
				if path == "mount/state" {
					delete(aMap(t, v), "has_hooks")
				}
				before[path] = toJSON(withFuture(v, false))
				return []byte(before[path])
			})
			stopOn(t, w.initialize())
			w.rewriteAll(state)
			rewritten, after := map[string]bool{}, w.snapshot()
			for path, value := range before {
				entry, there := after[path]
				if id, isJob := strings.CutPrefix(path, "work/"); isJob && !there {
					entry, there = after["done/"+id] // the job has finished
				}
				if !there || entry == value {
					continue
				}
				kind, _, _ := strings.Cut(path, "/")
				rewritten[kind] = true
				was, is := map[string]bool{}, map[string]bool{}
				var old, now any
				if json.Unmarshal([]byte(value), &old) != nil || json.Unmarshal([]byte(entry), &now) != nil {
					t.Fatalf("%s is not JSON", path)
				}
				futures(old, "", false, was)
				futures(now, "", false, is)
				for place := range was {
					if !is[place] && !goes[kind+place] {
						t.Errorf("%s, rewritten, has lost what it does not know at %q:\n%s\nwas\n%s", path, place, entry, value)
					}
				}
			}
			for _, kind := range []string{"mount", "config", "role", "key", "usage", "webhook", "claim", "reports", "work", "ended", "evidence", "incident"} {
				if !rewritten[kind] && !lacks(name, kind) {
					t.Errorf("no entry of the kind %q was rewritten: the test is blind there", kind)
				}
			}
		})
	}
}

// goes are the places that the changes of this test remove in any case.
var goes = map[string]bool{
	"key.owed[]": true, "key.requests[]": true, "key.cleanup": true, // these are done
	"ended": true, "ended.lines[]": true, // the line moves to a page, and may be written again
	// These are single records in an entry with many. Verifiers report again what an older
	// version does not know about them.
	"reports.verifiers.*": true, "reports.verifiers.*.boots[]": true, "usage.keys.*.v.*.*": true,
	// 433cc90 keeps the new fields of an incident, but not those of its parts. So these never get any.
	"incident.work": true, "incident.work.failures[]": true, "incident.holders[]": true, "incident.tried": true,
	"incident.timeline": true, "incident.timeline.lines[]": true, "incidentpart": true,
	"incident.counts": true, // made anew, and the holders, too
}

// rewriteAll changes an entry of each kind.
func (w *cutWorld) rewriteAll(state *keptState) {
	w.t.Helper()
	w.write("revoke/states", object{fieldVersion: 4}) // changes the evidence that is not on a page yet
	for _, name := range w.list("webhooks/", nil) {
		w.write("webhooks/"+name, object{"events": []any{"key.*"}}) // the first one also changes the entry of the mount
	}
	w.write("config", object{"leak_rate": 8})
	for _, name := range w.list("roles/", nil) {
		w.write("roles/"+name, object{"custom_metadata": object{"changed": "yes"}})
	}
	for _, name := range w.list("keys/", nil) {
		w.write("keys/"+name, object{fieldMetadata: object{"changed": "yes"}})
	}
	for presented := range state.Codes {
		w.secret(presented)
		w.write("verify", object{fieldAPIKey: presented, fieldSourceIP: "192.0.2.1", fieldSource: "eu"})
	}
	w.write("usage", object{"verifier": "edge-1", "boot": "b1", "sequence": 2, "entries": []any{
		object{fieldKeyID: w.keyID("plain"), fieldVersion: 1, fieldSource: "us", "count": 1}}})
	w.write("claim", object{"code": keptCode})
	if state.kindsOf()["incident"] != "" {
		w.write("incidents/waiting", object{fieldAction: "note", fieldReason: "changed"})
		w.write("verify", object{fieldAPIKey: w.read("static-creds/phoned")[fieldAPIKey]})
	}
	w.flush()
	w.settled()
	w.clock.Advance(4 * time.Hour)
	w.settled()
}

// newer returns an entry with the schema of a newer major version.
func newer(value []byte) []byte {
	var v object
	if err := json.Unmarshal(value, &v); err != nil || v == nil {
		return value
	}
	v["schema"] = 99
	return []byte(toJSON(v))
}

// TestANewerSchemaIsRefused checks that an entry with a newer schema gives a clear error
// and is not changed. Everything that does not need it goes on.
func TestANewerSchemaIsRefused(t *testing.T) {
	t.Parallel()
	refusals := map[string]struct {
		prefix string
		// op, path and data are a request that needs the entry. op is "" if the mount
		// cannot open without it.
		op   logical.Operation
		path string
		data object
		// logged is what the log says if no request needs the entry.
		logged string
	}{
		"mount":   {prefix: "mount/"},
		"reports": {prefix: "reports"},
		"role":    {"role/", logical.UpdateOperation, "roles/auto", object{"overlap_period": "5h"}, ""},
		"key":     {"key/", logical.UpdateOperation, "rotate/plain", nil, ""},
		"hook":    {"webhook/", logical.UpdateOperation, "webhooks/log", object{"events": []any{"key.*"}}, ""},
		"usage":   {"usage/", logical.ReadOperation, "usage/plain", nil, ""},
		"claim":   {"claim/", logical.UpdateOperation, "claim", object{"code": keptCode}, ""},
		"job":     {"work/", logical.ReadOperation, "roles/r/rotate", nil, ""},
		"result":  {"done/", logical.ReadOperation, "roles/auto/rotate", nil, ""},
		// Nobody listens at this address.
		"event": {
			"outbox/", logical.UpdateOperation, "webhooks/log", object{"url": "http://127.0.0.1:1/", "allow_private": true, "enabled": true},
			"a stored event waits for a newer plugin",
		},
		"evidence": {"evidence/", logical.ReadOperation, "evidence", nil, "a page of evidence cannot be read"},
		"incident": {"incident/", logical.ReadOperation, "incidents/waiting", nil, ""},
		"closed":   {"incidentclosed/", logical.ReadOperation, "incidents/closed", nil, ""},
		"part":     {"incidentpart/", logical.ReadOperation, "incidents/waiting", object{fieldAffected: 1}, ""},
		"ended":    {"ended/", logical.ReadOperation, "evidence", nil, "evidence of ended versions cannot be read"},
		"use":      {"firstuse/", logical.UpdateOperation, "sweep", nil, "schema 99 is not one that this plugin reads (1 to 1): run the newer plugin that wrote it"},
	}
	for name, state := range keptStates(t) {
		for kind, c := range refusals {
			if state.kindsOf()[strings.TrimSuffix(c.prefix, "/")] == "" && name != today {
				continue // the release did not store any
			}
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				changed := map[string]string{}
				w := state.open(t, func(path string, value []byte) []byte {
					if !strings.HasPrefix(path, c.prefix) {
						return value
					}
					changed[path] = string(newer(value))
					return []byte(changed[path])
				})
				err := w.initialize()
				said := fmt.Sprint(err)
				if c.path != "" {
					stopOn(t, err)
					a := w.request(c.op, c.path, c.data)
					if (a.status != http.StatusInternalServerError) != (c.logged != "") {
						t.Errorf("a newer %s is answered %s", kind, a)
					}
					said = a.errText
				}
				if c.logged != "" {
					eventually(t, "that it waits for a newer plugin", func() bool { return strings.Contains(w.logs.String(), c.logged) })
				} else if !strings.Contains(said, "schema 99") || !strings.Contains(said, "newer plugin") {
					t.Errorf("of a newer %s is said: %s", kind, said)
				}
				if err == nil {
					w.clock.Advance(minutes(2))
					w.oneTick()
					w.write("config", object{"leak_rate": 9})
				}
				for path, value := range changed {
					entry, err := w.memory.Get(context.WithoutCancel(t.Context()), path)
					if err != nil || entry == nil || string(entry.Value) != value {
						t.Errorf("%s, which a newer plugin wrote, was changed: %v", path, err)
					}
				}
			})
		}
	}
}

// withoutRefusedAsUsed removes the last use of versions and sources that were never accepted. Up to
// 414e115a, a refused request counted for it.
func withoutRefusedAsUsed(v any) {
	switch v := v.(type) {
	case map[string]any:
		if v["use_count"] == float64(0) || v["count"] == float64(0) {
			delete(v, "last_used_time")
		}
		for _, inner := range v {
			withoutRefusedAsUsed(inner)
		}
	case []any:
		for _, inner := range v {
			withoutRefusedAsUsed(inner)
		}
	}
}
