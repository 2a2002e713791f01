// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// newCutWorld returns an empty mount in which nothing runs in the background.
func newCutWorld(t *testing.T) *cutWorld {
	t.Helper()
	m, faulty := faultyMount(t)
	m.still()
	return &cutWorld{mount: m, faulty: faulty}
}

// TestALeakedTokenIsNeverAcceptedAgain makes requests in random order, whether they are refused or not. A token
// that has leaked, or was got in exchange for such a token, is accepted at most for the overlap of its
// incident, and is COMPROMISED from then on.
func TestALeakedTokenIsNeverAcceptedAgain(t *testing.T) {
	t.Parallel()
	seeds := 400
	if testing.Short() || raceDetector {
		seeds = 40
	}
	for seed := range seeds {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { leaksAtRandom(t, rand.New(rand.NewPCG(uint64(seed), 0))) }) {
			return
		}
	}
}

func leaksAtRandom(t *testing.T, random *rand.Rand) {
	w := newCutWorld(t)
	w.selfRole(object{"rollback_window": "2h", "max_accepted_versions": 3, "max_versions": 3})
	tokens := []string{primary, secondary, tertiary}
	ends, got := map[string]time.Time{}, map[string][]string{}
	var steps []string
	note := func(step string, a *answer) bool {
		if steps = append(steps, fmt.Sprint(step, ": ", a.status)); a.status >= http.StatusInternalServerError {
			t.Fatalf("%s, after\n%s", a, strings.Join(steps, "\n"))
		}
		if made, ok := a.data[fieldAPIKey].(string); ok && !slices.Contains(tokens, made) {
			tokens = append(tokens, made)
		}
		return a.status < 300
	}
	write := func(path string, data object) bool {
		return note(fmt.Sprint(path, data), w.request(logical.UpdateOperation, path, data))
	}
	var leak func(leaked string, end time.Time)
	leak = func(leaked string, end time.Time) {
		if before, known := ends[leaked]; !known || end.Before(before) {
			ends[leaked] = end
			for _, next := range got[leaked] {
				leak(next, end)
			}
		}
	}
	for n := range 40 {
		name, some, now := fmt.Sprint("key", random.IntN(2)), tokens[random.IntN(len(tokens))], w.clock.Now()
		var v *keyring.Version
		for _, k := range w.keys() {
			if own := versionOf([]*keyring.Key{k}, some); own != nil && k.Deleted.IsZero() {
				name, v = k.Name, own
			}
		}
		version := object{fieldVersion: 1 + random.IntN(3), fieldForce: true}
		switch step := random.IntN(14); step {
		case 0, 1, 2:
			order := random.Perm(3)
			write("keys/"+name, object{fieldRole: "r", fieldImportKey: tokens[order[0]], fieldImportPrevious: []string{tokens[order[1]]}[:random.IntN(2)]})
		case 3:
			note("delete "+name, w.request(logical.DeleteOperation, "keys/"+name, nil))
		case 4, 5:
			mode := []object{{fieldMode: "replace"}, {fieldMode: "end"}, {fieldMode: "rotate", fieldOverlapPeriod: "1h"}}[min(2, random.IntN(4))]
			if mode[fieldMode] == "rotate" {
				now = now.Add(time.Hour + time.Second)
			}
			if write(fmt.Sprint("incidents/i", n), join2(mode, object{fieldTokens: []string{some}})) {
				leak(some, now)
			}
		case 6:
			version[fieldCompromised] = random.IntN(2) == 0
			if v != nil && write("revoke/"+name, join2(version, object{fieldVersion: v.Number})) && version[fieldCompromised] == true {
				leak(some, now)
			}
		case 7, 8:
			if a := w.held(rotateSelfPattern, some, "192.0.2.7", ""); note("exchange "+some, a) {
				next := text(t, a.data[fieldAPIKey])
				got[some] = append(got[some], next)
				if end, leaked := ends[some]; leaked {
					leak(next, end)
				}
			}
		case 9:
			write("rotate/"+name, nil)
		case 10:
			write("rollback/"+name, version)
		case 11:
			if v != nil && write("extend/"+name, object{fieldVersion: v.Number, fieldOverlapPeriod: "3h"}) && now.Before(ends[some]) {
				ends[some] = now.Add(3*time.Hour + time.Second) // an operator may extend the overlap of an incident
			}
		default:
			steps = append(steps, "wait, and tick or restart")
			if w.clock.Advance(time.Duration(random.IntN(100)) * time.Minute); step == 12 {
				w.restart()
			} else {
				w.settled()
			}
		}
		for _, presented := range tokens {
			code := w.code(presented)
			if end, leaked := ends[presented]; leaked && code != "COMPROMISED" && (code != "VALID" || !w.clock.Now().Before(end)) {
				t.Fatalf("%s has leaked, and is %s after\n%s", presented, code, strings.Join(steps, "\n"))
			}
			if code == "NOT_FOUND" { // the next import begins anew
				delete(got, presented)
				for had := range got {
					got[had] = slices.DeleteFunc(got[had], func(next string) bool { return next == presented })
				}
			}
		}
	}
}

// TestARepetitionChangesOnlyWhatItsRequestHasMade sends each request twice, to a key in each state. The second
// time changes nothing but the token of a new version, if that was only in the lost answer.
func TestARepetitionChangesOnlyWhatItsRequestHasMade(t *testing.T) {
	t.Parallel()
	later := object{"activation_delay": "30m"}
	for _, retrievable := range []bool{true, false} {
		for _, rotations := range [][]object{{}, {nil}, {later}, {nil, later}} {
			base := newCutWorld(t)
			base.role(object{"retrievable": retrievable})
			base.key("acme", nil)
			for _, fields := range rotations {
				base.rotate("acme", fields)
			}
			id, latest := base.keyID("acme"), len(rotations)+1
			for _, r := range []struct {
				verb string
				data object
			}{
				{"rotate", nil}, {"rotate", later}, {"rotate", object{fieldOverlapPeriod: 0}}, {"promote", nil}, {"rollback", object{fieldForce: true}},
				{"extend", nil}, {"retire", object{fieldForce: true}}, {"revoke", object{fieldAll: true, fieldRotate: true}},
				{"revoke", object{fieldVersion: 1, fieldRotate: true}}, {"revoke", object{fieldVersion: 2, fieldRotate: true, fieldCompromised: true}},
			} {
				w := base.branch(t)
				send := func() string {
					w.requestID = "repeated"
					a := w.request(logical.UpdateOperation, r.verb+"/acme", r.data)
					k := w.stored(id).Clone()
					if made, ok := a.data[fieldAPIKey].(string); ok && !k.Holds(token.Sum(made)) {
						t.Errorf("%v after %v answers a token that the key does not have", r, rotations)
					}
					if last := &k.Versions[len(k.Versions)-1]; last.Number > latest && !retrievable {
						last.Digest = token.Digest{}
					}
					return fmt.Sprint(a.status, a.data[fieldVersion], a.data[fieldAPIKey] != nil, toJSON(k))
				}
				first := send()
				if w.restart(); send() != first {
					t.Errorf("%v after %v, retrievable=%t: first\n%s\nand then\n%s", r, rotations, retrievable, first, send())
				}
			}
		}
	}
}

// TestWhatHandsOutAKeyAgreesWithVerify ends version 1 by time, and may then set the clock back. Each route
// follows verify, which goes by the latest time that the key has recorded.
func TestWhatHandsOutAKeyAgreesWithVerify(t *testing.T) {
	t.Parallel()
	for _, rotated := range []bool{false, true} {
		base := newCutWorld(t)
		base.selfRole(object{fieldOverlapPeriod: "30m", "version_ttl": "30m"})
		v1 := base.key("acme", nil)
		if rotated {
			base.role(object{"version_ttl": 0})
			base.rotate("acme", nil)
		}
		link := base.handOver("acme", nil)
		offered(base, "acme", "")
		for _, past := range []time.Duration{-time.Second, 0, time.Second} {
			for _, back := range []time.Duration{0, 10 * time.Minute} {
				for meanwhile, do := range map[string]func(*cutWorld) int{
					"nothing": posts(), "a tick": (*cutWorld).oneTick, "an update": post("keys/acme", object{"custom_metadata": object{"a": "b"}}),
				} {
					w := base.branch(t)
					w.clock.Advance(30*time.Minute + past)
					must(do)(w)
					w.clock.Jump(-back)
					valid := w.code(v1) == "VALID"
					for route, a := range map[string]*answer{
						"a code": w.claimed(keptCode), "rotate-self": w.another().held(rotateSelfPattern, v1, "192.0.2.7", ""),
						"a link": w.claimed(link), "static-creds": w.request(logical.ReadOperation, "static-creds/acme", nil),
					} {
						if want := valid || rotated && (route == "a link" || route == "static-creds"); (a.data[fieldAPIKey] != nil) != want {
							t.Errorf("rotated: %t, %s past the end, %s, %s back: verify accepts: %t, and %s is answered %s", rotated, past, meanwhile, back, valid, route, a)
						}
					}
				}
			}
		}
	}
}

// TestWhateverHappensDuringAnIncidentEachKeyIsDone interrupts the work in its first and in its last batch of
// keys. The first key fails once, and is tried again by a single resume.
func TestWhateverHappensDuringAnIncidentEachKeyIsDone(t *testing.T) {
	t.Parallel()
	const keys = 120
	base, names := newCutWorld(t), make([]string, keys)
	base.role(nil)
	for i := range names {
		names[i] = fmt.Sprint("key-", i)
		base.key(names[i], nil)
	}
	resume := post("incidents/i", object{fieldAction: actionResume})
	for what, happens := range map[string]func(*cutWorld) int{
		"a pause": post("incidents/i", object{fieldAction: actionPause}),
		"a failure of storage": func(w *cutWorld) int {
			w.faulty.Inject(storetest.Fault{At: 1, Applied: true, Only: puts("incident/")})
			return 0
		},
		"the work begins anew": func(w *cutWorld) int {
			if _, err := w.engineNow().incidents.Change(t.Context(), "i", func(i *incident.Incident) error {
				if i.Failed() > 0 {
					i.Again()
				}
				return nil
			}); err != nil {
				return http.StatusInternalServerError
			}
			return 0
		},
	} {
		for _, at := range []int32{50, 115} {
			for by, about := range map[string]any{fieldRole: "r", fieldKeys: names} {
				w := base.branch(t)
				var writes atomic.Int32
				w.faulty.Before(func(op storetest.Op) {
					if !puts("key/")(op) {
						return
					}
					if n := writes.Add(1); n == 1 {
						panic("a fault of this key")
					} else if n == at && happens(w) >= 300 {
						t.Errorf("%s is refused at key %d", what, at)
					}
				})
				w.request(logical.UpdateOperation, "incidents/i", object{by: about, fieldMode: "replace"})
				_ = w.engineNow().incidents.Sweep(t.Context()) // storage may fail
				if w.read("incidents/i")[fieldState] == "paused" {
					must(resume)(w)
				}
				w.settled()
				must(resume)(w)
				w.settled()
				left := slices.DeleteFunc(w.keys(), func(k *keyring.Key) bool { return k.Versions[0].HasLeaked() && k.Latest() == 2 })
				i := w.read("incidents/i")
				if got := fmt.Sprint(len(left), i["failed"], i["done"], i["successors"], i[fieldState]); got != fmt.Sprint(0, 0, keys, keys, "waiting") {
					t.Errorf("by %s, with %s at key %d: left, failed, done, successors and state are %s", by, what, at, got)
				}
			}
		}
	}
}
