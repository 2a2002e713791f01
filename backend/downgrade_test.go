// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// olderStep is a request to an engine of a released version, after some hours. Code is its answer: the code
// of verify, the version of static-creds, or "refused".
type olderStep struct {
	Hours int               `json:"hours"`
	Op    logical.Operation `json:"op"`
	Path  string            `json:"path"`
	Data  object            `json:"data"`
	Code  string            `json:"code"`
}

// newSince433cc90 has the beginnings of those items on the upgrade page that are true for commit 433cc90, too.
var newSince433cc90 = []string{"**If a key of a role with `self_rotation` leaks, the newer keys", "**Keys do not rotate if the `rotation_schedule` of their role has a time zone", "A new key that a customer got at `rotate-self`"}

// newSince414e115a has the same for commit 414e115a. They are true for all commits before it.
var newSince414e115a = []string{"A role with both `rotation_period` and `rotation_schedule`", "A paused rotation"}

// losses are the items under "Downgrade" on the upgrade page, and the answers that show them. lost is set if
// evidence is complete only since the upgrade.
func losses(answers map[string]string, lost bool) (items []string) {
	for _, loss := range []struct {
		item  string
		shown bool
	}{
		{"**Leaked keys stay accepted", answers["leaked"] == "VALID"},
		{newSince433cc90[0], answers["got for a leaked one"] == "VALID"},
		{"**Keys are accepted after their `expire_time`, and even if their role has `enabled=false`", answers["expired"] == "VALID" && answers["of a disabled role"] == "VALID"},
		{"**Secondary keys", answers["secondary"] == "VALID"},
		{"**Clients cannot read a key that has `@`", answers["address"] == "refused"},
		{newSince433cc90[1], answers["zoned"] == "1"},
		{newSince433cc90[2], answers["exchanged"] == "1"},
		{"Claim codes and links from `handover` get error 400", answers["claim"] == "refused"},
		{"A rotation of only some `keys` of a role stops", answers["job"] == "refused"},
		{newSince414e115a[0], answers["period with schedule"] == "2"},
		{newSince414e115a[1], answers["paused job"] == "refused" && answers["key of a paused job"] == "1"},
		{"No [evidence]", lost},
	} {
		if loss.shown {
			items = append(items, loss.item)
		}
	}
	return items
}

// TestAMountGoesBackAndReturns lets released versions work for a day on what this code has stored, and
// opens the result. Versions that had ended stay refused, no incident is completed by that, and evidence is
// complete since the time that it names. What the released version cannot do is what the upgrade page says.
func TestAMountGoesBackAndReturns(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: -short leaves out what compiles released versions")
	}
	page, err := os.ReadFile("../docs/how-to/install-production.md")
	stopOn(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Downgrade\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var said []string
	for line := range strings.Lines(section) {
		if item, is := strings.CutPrefix(line, "- "); is {
			said = append(said, item)
		}
	}
	for commit, documented := range map[string][]string{"6949356": said, "433cc90": slices.Concat(newSince433cc90, newSince414e115a), "414e115a": newSince414e115a} {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			older := compileOlder(t, commit)
			state := stateOfToday(t)
			w := state.open(t, nil)
			stopOn(t, w.initialize())
			steps, probes := w.prepareDowngrade()
			incidents := map[string]any{}
			for _, id := range w.list("incidents/", nil) {
				incidents[id] = w.read("incidents/" + id)[fieldState]
			}
			_, since := w.evidence(nil)
			ended := w.endedOf(state.Codes)
			names := slices.Sorted(maps.Keys(probes))
			steps = append(steps, olderStep{Hours: 24})
			first := len(steps)
			for _, name := range names {
				steps = append(steps, probes[name])
			}
			for _, token := range ended {
				steps = append(steps, olderStep{Op: logical.UpdateOperation, Path: "verify", Data: object{fieldAPIKey: token}})
			}
			w.Cleanup(t.Context())

			w, steps = w.workedOn(older, steps)
			answers := map[string]string{}
			for i, name := range names {
				answers[name] = steps[first+i].Code
			}
			for i, step := range steps[first+len(names):] {
				w.staysRefused(step.Code, "the released version")
				w.staysRefused(w.code(ended[i]), "this version")
			}
			for id, before := range incidents {
				if now := w.read("incidents/" + id)[fieldState]; now != before && (now == "completed" || now == "closed") {
					t.Errorf("the incident %s was %v, and is %v", id, before, now)
				}
			}
			if job, r := w.read("roles/held/rotate"), w.read("roles/yearly"); job[fieldState] != "paused" || r[fieldRotationSchedule] != "0 0 1 1 *" ||
				answers["moved"] != "VALID" || answers["action"] != "refused" {
				t.Errorf("the paused job is %v, and the role with a period and a schedule %v: %v", job, r, answers)
			}
			lines, complete := w.evidence(nil)
			w.hasEvidence(lines, complete)

			found := losses(answers, complete.After(since))
			if !slices.EqualFunc(found, documented, func(item, text string) bool { return strings.HasPrefix(text, item) }) {
				t.Errorf("this version cannot do\n%s\nand the upgrade page says\n%s\n%v", strings.Join(found, "\n"), strings.Join(documented, "\n"), answers)
			}
		})
	}
}

// prepareDowngrade makes what an older version may not understand. It returns the first requests to that
// version, and those that show a day later what it cannot do.
func (w *cutWorld) prepareDowngrade() (first []olderStep, probes map[string]olderStep) {
	w.t.Helper()
	w.write("webhooks/claims", object{"enabled": false}) // no version may call it
	verify := func(token string) olderStep {
		return olderStep{Op: logical.UpdateOperation, Path: "verify", Data: object{fieldAPIKey: token}}
	}
	w.write("roles/plain", object{"prefix": "tm_plain"})
	w.write("roles/shut", object{"prefix": "tm_shut"})
	plain := object{fieldRole: "plain"}
	probes = map[string]olderStep{
		"expired":            verify(w.key("expires", object{fieldRole: "plain", fieldExpireTime: clock.Stamp(w.clock.Now().Add(time.Hour))})),
		"of a disabled role": verify(w.key("shut", object{fieldRole: "shut"})),
		"secondary":          verify("secondary-elsewhere-0123456789"),
		"address":            {Op: logical.ReadOperation, Path: "static-creds/ops@acme.example"},
		"job":                {Op: logical.ReadOperation, Path: "roles/plain/rotate"},
	}
	w.write("roles/shut", object{fieldEnabled: false})
	w.write("keys/secondary", object{fieldRole: "plain", fieldImportKey: "primary-elsewhere-0123456789", fieldImportPrevious: "secondary-elsewhere-0123456789"})
	w.key("ops@acme.example", plain)
	w.key("handed-over", plain)
	probes["claim"] = olderStep{Op: logical.UpdateOperation, Path: claimPattern, Data: object{"code": w.handOver("handed-over", object{"ttl": "72h"})}}
	w.cutIncident("late", storetest.Fault{At: 1, Rest: true, Only: puts("key/")})
	probes["leaked"] = verify(text(w.t, w.read("static-creds/late-2")[fieldAPIKey]))
	w.write("roles/zoned", object{"prefix": "tm_zoned", "rotation_schedule": "CRON_TZ=Europe/Berlin 0 12 * * *", "rotation_jitter": 0})
	w.key("zoned", object{fieldRole: "zoned"})
	probes["zoned"] = olderStep{Op: logical.ReadOperation, Path: "static-creds/zoned"}
	w.write("roles/yearly", object{fieldRotationPeriod: "20h", fieldRotationSchedule: "0 0 1 1 *", "rotation_window": "1h"})
	probes["moved"] = verify(w.key("yearly", plain))
	w.write("keys/yearly", object{fieldRole: "yearly"})
	probes["period with schedule"] = olderStep{Op: logical.ReadOperation, Path: "static-creds/yearly"}
	probes["action"] = olderStep{Op: logical.UpdateOperation, Path: "roles/yearly/rotate", Data: object{fieldAction: "pause"}}
	w.write("roles/held", nil)
	w.key("held", object{fieldRole: "held"})
	w.write("roles/held/rotate", nil)
	w.write("roles/held/rotate", object{fieldAction: "pause"})
	probes["paused job"] = olderStep{Op: logical.ReadOperation, Path: "roles/held/rotate"}
	probes["key of a paused job"] = olderStep{Op: logical.ReadOperation, Path: "static-creds/held"}
	w.write("roles/self", object{"prefix": "tm_self", "self_rotation": true})
	exchanged := text(w.t, w.write("rotate-self", object{fieldAPIKey: w.key("exchanged", object{fieldRole: "self"})})[fieldAPIKey])
	probes["exchanged"] = olderStep{Op: logical.ReadOperation, Path: "static-creds/exchanged"}
	stolen := w.key("stolen", object{fieldRole: "self"})
	probes["got for a leaked one"] = verify(text(w.t, w.write("rotate-self", object{fieldAPIKey: stolen})[fieldAPIKey]))
	w.write("roles/plain/rotate", object{fieldKeys: "handed-over"})
	leak := olderStep{Op: logical.UpdateOperation, Path: "revoke/stolen", Data: object{fieldVersion: 1, fieldCompromised: true, fieldRotate: true}}
	return []olderStep{leak, {Op: logical.UpdateOperation, Path: "rotate/secondary", Data: object{fieldOverlapPeriod: "1h", fieldForce: true}}, verify(exchanged)}, probes
}

// endedOf returns those of tokens whose versions have ended.
func (w *cutWorld) endedOf(tokens map[string]string) (ended []string) {
	w.t.Helper()
	for _, token := range slices.Sorted(maps.Keys(tokens)) {
		if isEnded(w.code(token)) {
			ended = append(ended, token)
		}
	}
	if len(ended) < 5 {
		w.t.Fatalf("only %d tokens have ended", len(ended))
	}
	return ended
}

func isEnded(code string) bool {
	return slices.Contains([]record.Code{record.CodeRetired, record.CodeRevoked, record.CodeCompromised}, record.Code(code))
}

func (w *cutWorld) staysRefused(code, by string) {
	w.t.Helper()
	if !isEnded(code) && code != string(record.CodeNotFound) { // it may have forgotten the version
		w.t.Errorf("for %s, a token that had ended is %s", by, code)
	}
}

// hasEvidence checks that there is a line for each version of a named key that has ended after complete.
func (w *cutWorld) hasEvidence(lines []object, complete time.Time) {
	w.t.Helper()
	known := map[string]bool{}
	for _, line := range lines {
		known[fmt.Sprint(line[fieldKeyID], line[fieldVersion])] = true
	}
	for _, k := range w.keys() {
		for _, v := range k.Versions {
			if k.Name != "" && v.State.Ended() && !v.EndedTime.Before(complete) && !known[fmt.Sprint(k.ID, v.Number)] {
				w.t.Errorf("version %d of %s has ended at %s, and evidence that is complete since %s does not have it", v.Number, k.Name, v.EndedTime, complete)
			}
		}
	}
}

// workedOn returns the mount after the engine in the file older has taken these steps on its storage. It
// also returns the steps with their answers.
func (w *cutWorld) workedOn(older string, steps []olderStep) (*cutWorld, []olderStep) {
	w.t.Helper()
	type work struct {
		keptState
		Steps []olderStep `json:"steps"`
	}
	out := work{keptState{Time: w.clock.Now(), Entries: map[string]json.RawMessage{}}, steps}
	for path, value := range w.snapshot() {
		if out.Entries[path] = json.RawMessage(value); value == "" {
			out.Entries[path] = json.RawMessage("null")
		}
	}
	t, ok := w.t.(*testing.T)
	if !ok {
		w.t.Fatal("this is no plain test")
	}
	file := filepath.Join(t.TempDir(), "work.json")
	data, err := json.Marshal(out)
	stopOn(t, err)
	stopOn(t, os.WriteFile(file, data, 0o600))
	command := exec.CommandContext(t.Context(), older, "-test.run=^TestWork$")
	command.Env = append(os.Environ(), "OLDER_WORK="+file)
	if text, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	back := work{}
	data, err = os.ReadFile(filepath.Clean(file))
	stopOn(t, err)
	stopOn(t, json.Unmarshal(data, &back))
	next := back.open(t, nil)
	maps.Copy(next.secrets, w.secrets)
	stopOn(t, next.initialize())
	next.settled()
	return next, back.Steps
}

// compileOlder compiles the program in testdata/older with the engine of a released commit.
func compileOlder(t *testing.T, commit string) string {
	t.Helper()
	folder := t.TempDir()
	run := func(name string, args ...string) {
		t.Helper()
		command := exec.CommandContext(t.Context(), name, args...)
		command.Dir = folder
		if text, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, text)
		}
	}
	here, err := os.Getwd()
	stopOn(t, err)
	if exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+":backend").Run() != nil {
		t.Skipf("SKIP: this checkout does not have the commit %s: fetch the whole history", commit)
	}
	run("git", "-C", filepath.Dir(here), "archive", "--output="+filepath.Join(folder, "older.tar"), commit, "go.mod", "go.sum", "backend", "internal", "sdk")
	run("tar", "-xf", "older.tar")
	tests, err := filepath.Glob(filepath.Join(folder, "backend/*_test.go"))
	for _, test := range tests {
		err = errors.Join(err, os.Remove(test))
	}
	program, readErr := os.ReadFile("testdata/older/work_test.go")
	stopOn(t, errors.Join(err, readErr, os.WriteFile(filepath.Join(folder, "backend/work_test.go"), program, 0o600)))
	run("go", "test", "-c", "-trimpath", "-vet=off", "-ldflags=-w", "-o", "older.test", "./backend")
	return filepath.Join(folder, "older.test")
}
