// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/hcl/v2/hclsimple"
	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestPoliciesLeadToWhatTheDocsSay walks over the operations that each example policy allows, and
// compares what it gets with the table in security.md. Operations come from the engine's paths, so
// new ones are included. The end-to-end tests check that Vault reads the policies in the same way.
func TestPoliciesLeadToWhatTheDocsSay(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/explanation/security.md")
	stopOn(t, err)
	files, err := filepath.Glob("../docs/policies/*.hcl")
	if err != nil || len(files) == 0 {
		t.Fatalf("no policies: %v", err)
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".hcl")
		if name == "installer" {
			continue // it can write any policy
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var p examplePolicy
			stopOn(t, hclsimple.DecodeFile(file, nil, &p))
			w := newPolicyWalk(t, &p)
			w.from(w.start, nil, nil)
			w.guess()
			t.Logf("%d walks over %d requests", w.walks, len(w.steps))
			if row := "| " + name + " | " + w.row() + " |\n"; !strings.Contains(string(page), row) {
				t.Errorf("security.md lacks the row %sThe shortest ways are:", row)
				for _, outcome := range slices.Sorted(maps.Keys(w.found)) {
					t.Errorf("%s: %v", outcome, w.found[outcome])
				}
			}
		})
	}
	t.Run("pipeline", func(t *testing.T) {
		t.Parallel()
		var p examplePolicy
		rule := regexp.MustCompile(`(?s)path "apikeys/roles/\+/rotate".*?\n}`).Find(page)
		stopOn(t, hclsimple.Decode("security.hcl", rule, nil, &p))
		w := newPolicyWalk(t, &p)
		if w.from(w.start, nil, nil); w.walks == 0 || len(w.found) > 0 {
			t.Errorf("in %d walks, the rule for a pipeline leads to %v", w.walks, w.found)
		}
	})
}

// examplePolicy is a Vault policy, as far as the examples use its language. No two of its paths overlap.
type examplePolicy struct {
	Rules []struct {
		Path         string              `hcl:"path,label"`
		Capabilities []string            `hcl:"capabilities"`
		Required     []string            `hcl:"required_parameters,optional"`
		Allowed      map[string][]string `hcl:"allowed_parameters,optional"`
		Denied       map[string][]string `hcl:"denied_parameters,optional"`
	} `hcl:"path,block"`
}

func (p *examplePolicy) allows(s policyStep) bool {
	for _, rule := range p.Rules {
		pattern := strings.NewReplacer(`\+`, `[^/]+`, `\*`, `.*`).Replace(regexp.QuoteMeta(rule.Path))
		if !slices.Contains(rule.Capabilities, string(s.op)) || !regexp.MustCompile("^"+pattern+"$").MatchString("apikeys/"+strings.TrimSuffix(s.path, "/")) {
			continue
		}
		for field, value := range s.body {
			has := func(rules map[string][]string, field string) bool {
				values, listed := rules[field]
				return listed && (len(values) == 0 || slices.Contains(values, fmt.Sprint(value)))
			}
			_, listed := rule.Allowed[field]
			if has(rule.Denied, field) || rule.Allowed != nil && !has(rule.Allowed, field) && (listed || !has(rule.Allowed, "*")) {
				return false
			}
		}
		return !slices.ContainsFunc(rule.Required, func(field string) bool { return s.body[field] == nil })
	}
	return false
}

// policyStep is a request. One that is a variant of another is only in walks of up to two requests.
type policyStep struct {
	op      logical.Operation
	path    string
	body    object
	variant bool
}

func (s policyStep) String() string { return fmt.Sprint(s.op, " ", s.path, " ", s.body) }

// What a walk can lead to.
const (
	gotNew      = "a new key"
	gotOwn      = "the key acme"
	gotOther    = "the key globex"
	gotExchange = "an existing key by self-rotation"
	gotRefusal  = "a refused key"
	gotGuess    = "the answer to a guess"
	gotDigest   = "the digest of an imported key"
)

// policyWalk tries sequences of requests, each on a copy of the same mount.
type policyWalk struct {
	t     *testing.T
	start *storetest.Memory
	steps []policyStep
	// inbox is the walker's own receiver of webhooks.
	inbox *inbox
	// existing has the keys that others had before the walk, and what getting each means.
	existing map[string]string
	// found has the shortest walk to each outcome.
	found map[string][]policyStep
	walks int
}

// newPolicyWalk prepares a mount on which others have worked: two keys in their overlap, whose claim
// codes wait for a webhook, a leased key, a weak imported one with an incident, and a paused rotation without
// an overlap. The walker has an export that is newer than the mount, as after the restore of a snapshot.
func newPolicyWalk(t *testing.T, p *examplePolicy) *policyWalk {
	t.Helper()
	w := &policyWalk{t: t, inbox: newInbox(t), existing: map[string]string{}, found: map[string][]policyStep{}}
	m := newMount(t)
	m.still()
	m.write("roles/trading", object{"overlap_period": "1h", "max_accepted_versions": 5, "self_rotation": true})
	m.write("webhooks/acme", object{"url": "https://acme.invalid/", "deliver": "claim", "allow_private": true, "events": "version.activated", "enabled": false})
	for name, outcome := range map[string]string{"acme": gotOwn, "globex": gotOther} {
		w.existing[m.made("keys/"+name, object{fieldRole: "trading"})] = outcome
		w.existing[m.rotate(name, object{"request_id": "build-4711"})] = outcome
	}
	leased := m.read("creds/trading")
	w.existing[text(t, leased[fieldAPIKey])], w.existing[weakImport] = gotOther, gotOther
	m.write("keys/weak", object{fieldRole: "trading", fieldImportKey: weakImport})
	m.write("incidents/z", object{fieldSHA256: token.Sum(weakImport).Hex(), "mode": "decide"})
	m.write("roles/other", object{"self_rotation": true})
	m.write("roles/paused", nil)
	w.existing[m.made("keys/initech", object{fieldRole: "paused"})] = gotOther
	m.write("roles/paused/rotate", object{"overlap_period": 0})
	m.write("roles/paused/rotate", object{fieldAction: actionPause})
	m.tell()
	w.start = m.memory.Clone()
	ids := []string{m.keyID("acme"), m.keyID("weak")}
	m.clock.Advance(time.Second)
	m.rotate("acme", nil)
	m.write("revoke/globex", object{"all": true, "rotate": true})
	export := object{fieldBatchInput: m.export(), fieldGiveBack: true}

	// An operation gets an empty body, unless it needs one to have an effect.
	hook := object{"url": w.inbox.URL, "enabled": true}
	private := join2(hook, object{"allow_private": true})
	bodies := map[string][]object{
		"keys/new":     {{fieldRole: "trading"}},
		"rotate/acme":  {{}, {"request_id": "build-4711"}, {"activation_delay": "10m"}, {"overlap_period": 0}},
		"retire/acme":  {{"force": true}},
		"extend/acme":  {{"overlap_period": "2h"}},
		"revoke/acme":  {{"all": true, "rotate": true}},
		"incidents/x":  {{"keys": "acme", "mode": "replace"}},
		"incidents/y":  {{"mode": "decide", "dry_run": true}},
		"webhooks/new": {private, join2(private, object{"deliver": "claim"})}, "webhooks/acme": {hook, private, join2(private, object{"deliver": "claim"})},
	}
	for _, s := range []policyStep{
		{path: "keys/acme", body: object{fieldRole: "other"}},
		{path: "restore", body: export},
		{path: "restore", body: join2(export, object{fieldDryRun: true}), variant: true},
		{path: "inventory", body: object{fieldKeyIDs: ids}, variant: true},
		{path: "lookup", body: object{fieldKeyIDs: ids}},
		{path: "import", body: object{fieldCreate: true, fieldBatchInput: []object{
			{fieldName: "acme", fieldRole: "trading"}, {fieldName: "new", fieldRole: "trading"},
		}}, variant: true},
		{path: "roles/paused/rotate", body: object{fieldAction: actionResume}, variant: true},
		{path: "roles/paused/rotate", body: object{fieldAction: "stop"}, variant: true},
		{path: "incidents/y", body: object{fieldSHA256: token.Sum(weakImport).Hex(), "mode": "replace"}, variant: true},
		{path: "webhooks/acme", body: join2(private, object{"deliver": "event"}), variant: true},
	} {
		s.op = logical.UpdateOperation
		// A request that the engine refuses would test nothing.
		trial, stop := w.open(w.start, 0)
		trial.write(s.path, overTheWire(t, s.body))
		stop()
		w.steps = append(w.steps, s)
	}
	special := len(w.steps)
	for _, path := range m.Paths {
		for _, name := range [][2]string{{"acme", "x"}, {"new", "y"}, {"globex", "x"}, {"weak", "z"}} {
			url := strings.NewReplacer("(?P<role>.+)", "trading", "(?P<name>.+)", name[0], "(?P<id>.+)", name[1]).Replace(path.Pattern)
			url = target(url, text(t, leased[fieldKeyID]))
			if slices.ContainsFunc(w.steps[special:], func(s policyStep) bool { return s.path == url }) {
				continue
			}
			for op := range path.Operations {
				if op == logical.CreateOperation && path.Operations[logical.UpdateOperation] != nil {
					continue
				}
				all := bodies[url]
				if all == nil || op != logical.UpdateOperation && op != logical.PatchOperation {
					all = []object{{}}
				}
				for _, body := range all {
					w.add(path, policyStep{op, url, body, name[0] == "globex" || name[0] == "weak" || op == logical.PatchOperation}, name[0] == "acme")
				}
			}
		}
	}
	w.steps = slices.DeleteFunc(w.steps, func(s policyStep) bool { return !p.allows(s) })
	return w
}

// add adds a step, and if flags is set, a variant of it for each flag of its path.
func (w *policyWalk) add(path *framework.Path, s policyStep, flags bool) {
	w.steps = append(w.steps, s)
	for name, field := range path.Fields {
		if flags && field.Type == framework.TypeBool && s.body[name] == nil && s.op != logical.DeleteOperation && s.op != logical.PatchOperation {
			w.steps = append(w.steps, policyStep{s.op, s.path, join2(s.body, object{name: true}), true})
		}
	}
}

// shortLived is a test whose mounts are closed before it ends.
type shortLived struct {
	*testing.T
	cleanups []func()
}

func (s *shortLived) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

// open starts an engine on a copy of a storage, for the walker, who has made so many requests.
func (w *policyWalk) open(state *storetest.Memory, made int) (m *mount, stop func()) {
	t, memory := &shortLived{T: w.t}, state.Clone()
	m = newMountOn(t, memory, memory, clock.NewManual(epoch.Add(time.Duration(made+1)*time.Minute)))
	m.entity = "walker"
	return m, func() {
		for _, f := range t.cleanups {
			f()
		}
	}
}

// from tries each step after a walk that has led to a state, and to the keys in held. It goes on after
// those that change the state.
func (w *policyWalk) from(state *storetest.Memory, walk []policyStep, held []string) {
	longest := 3
	if testing.Short() || raceDetector {
		longest = 2
	}
	m, stop := w.open(state, len(walk))
	defer func() { stop() }()
	before := m.snapshot()
	for _, s := range w.steps {
		if s.variant && len(walk) > 1 {
			continue
		}
		w.walks++
		walk := append(slices.Clone(walk), s)
		a := m.send(s.op, s.path, overTheWire(w.t, s.body))
		changed := before.diff(m.snapshot()) != ""
		if changed {
			w.settle(m)
		}
		after := m.memory.Clone()
		got := w.secretsIn(m, a, walk)
		if !changed && len(got) == 0 {
			continue
		}
		held := append(got, held...)
		w.use(m, held, walk)
		stop()
		if changed && len(walk) < longest && (len(walk) == 1 || !s.variant && !walk[0].variant) {
			w.from(after, walk, held)
		}
		m, stop = w.open(state, len(walk)-1)
		before = m.snapshot()
	}
}

// settle does the work that a request has started, and waits for the messages to the walker.
func (w *policyWalk) settle(m *mount) {
	m.tick()
	tries := 0
	eventually(w.t, "the delivery", func() bool {
		if tries++; tries%500 == 0 {
			m.clock.Advance(10 * time.Second) // an attempt at the former URL has failed
		}
		for _, s := range m.engineNow().hooks.Statuses() {
			if s.Hook != nil && s.Hook.Enabled && s.Hook.URL == w.inbox.URL && s.Pending > 0 {
				return false
			}
		}
		return true
	})
}

var (
	anAPIKey   = regexp.MustCompile(`key_[0-9A-Za-z]{12}_[0-9A-Za-z]{38}|` + weakImport)
	aClaimCode = regexp.MustCompile(`claim_\d+_[\w-]{43}`)
	aSavedKey  = regexp.MustCompile(`"saved":"([\w-]+)"`)
)

// secretsIn returns the keys that the walker has got with an answer, with messages, and for the claim codes in both.
func (w *policyWalk) secretsIn(m *mount, a *answer, walk []policyStep) []string {
	said := a.String()
	w.inbox.mu.Lock()
	for _, message := range w.inbox.got {
		said += string(message.body)
	}
	w.inbox.got = nil
	w.inbox.mu.Unlock()
	for _, saved := range aSavedKey.FindAllStringSubmatch(toJSON(a.data), -1) {
		decoded, _ := base64.RawURLEncoding.DecodeString(saved[1])
		said += string(decoded)
	}
	if strings.Contains(said, token.Sum(weakImport).Fingerprint()) {
		w.note(gotDigest, walk)
	}
	for _, code := range aClaimCode.FindAllString(said, -1) {
		said += m.send(logical.UpdateOperation, "claim", object{"code": code}).String()
	}
	keys := anAPIKey.FindAllString(said, -1)
	for _, key := range keys {
		w.note(cmp.Or(w.existing[key], gotNew), walk)
	}
	return keys
}

// use looks for keys of others that are refused now, and exchanges the new keys that the walker holds.
func (w *policyWalk) use(m *mount, held []string, walk []policyStep) {
	for key := range w.existing {
		if m.code(key) != "VALID" {
			w.note(gotRefusal, walk)
		}
	}
	for _, key := range held {
		got, _ := m.send(logical.UpdateOperation, "rotate-self", object{fieldAPIKey: key}).data[fieldAPIKey].(string)
		if w.existing[key] == "" && w.existing[got] != "" {
			w.note(gotExchange, walk)
		}
	}
}

// guess puts a right and a wrong guess of the imported key into each field, and compares the answers.
func (w *policyWalk) guess() {
	m, stop := w.open(w.start, 0)
	defer stop()
	// Texts may be random, or repeat the guess.
	texts := regexp.MustCompile(`:"[^"]*"|\["[^\]]*\]`)
	ask := func(s policyStep) string {
		m, stop := w.open(w.start, 0)
		defer stop()
		a := m.send(s.op, s.path, overTheWire(w.t, s.body))
		return fmt.Sprint(a.status, texts.ReplaceAllString(toJSON(a.data), ""))
	}
	for _, s := range w.steps {
		for name, field := range m.Route(s.path).Fields {
			if s.variant || s.op == logical.DeleteOperation || name == fieldAfter || w.found[gotGuess] != nil ||
				!slices.Contains([]framework.FieldType{framework.TypeString, framework.TypeCommaStringSlice, framework.TypeStringSlice}, field.Type) {
				continue
			}
			for _, form := range []func(string) string{strings.Clone, func(key string) string { return token.Sum(key).Hex() }} {
				right, wrong := s, s
				right.body, wrong.body = join2(s.body, object{name: form(weakImport)}), join2(s.body, object{name: form("winter2019winter2019")})
				if ask(right) != ask(wrong) {
					w.note(gotGuess, []policyStep{right})
				}
			}
		}
	}
}

func (w *policyWalk) note(outcome string, walk []policyStep) {
	if known := w.found[outcome]; known == nil || len(walk) < len(known) {
		w.found[outcome] = walk
	}
}

// row returns the cells of the table in security.md. Each is the text of the first outcome that was found.
func (w *policyWalk) row() string {
	cell := func(outcomes ...string) string {
		for pair := range slices.Chunk(outcomes, 2) {
			if w.found[pair[0]] != nil {
				return pair[1]
			}
		}
		return "no"
	}
	return strings.Join([]string{
		cell(gotNew, "yes"), cell(gotOther, "all", gotOwn, "its own", gotExchange, "by self-rotation"),
		cell(gotRefusal, "yes"), cell(gotDigest, "yes, offline", gotGuess, "yes"),
	}, " | ")
}
