// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestNothingThatALeakHasEndedComesBack tells histories of three keys with leaks in them. After each deed,
// no version that a leak concerns is accepted again, no other one has ended because of it, and each item
// that has passed is true. The test works out by itself what a leak concerns.
func TestNothingThatALeakHasEndedComesBack(t *testing.T) {
	t.Parallel()
	for seed := range histories() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := &leakWorld{population: newPopulation(t), links: map[string]*sentLink{}}
				w.rng = rand.New(rand.NewPCG(uint64(seed), 1))
				w.begin()
				for n := range 70 {
					if n == 15 || n > 15 && w.rng.IntN(12) == 0 {
						w.leak(n)
					} else {
						pick(w.population, leakDeeds...)(w, pick(w.population, "acme", "acme", "acme", "acme", "globex", "initech"))
					}
					w.judge()
				}
				for name, fault := range w.faults {
					t.Errorf("%s: %s", name, fault)
				}
				if t.Failed() {
					t.Log(strings.Join(w.story, "\n"))
				}
			})
		})
	}
}

// leakWorld is one such history.
type leakWorld struct {
	*population
	// response is the leak_response of both roles.
	response string
	versions []*knownVersion
	leaks    []*knownLeak
	links    map[string]*sentLink
}

var leakRoles = map[string]string{"acme": "r", "globex": "r", "initech": "s"}

// knownVersion is a version, with what people know of it.
type knownVersion struct {
	name, keyID string
	number      int
	// token is empty until a customer or an operator has got it. gotFor has what was exchanged for it.
	token  string
	gotFor []*knownVersion
	// condition is how it stood at the last look, and judged whether it was accepted at the last judgement.
	condition
	judged bool
}

// condition is what the key says of a version. The state is empty if it is gone.
type condition struct {
	state      string
	until      time.Time
	restorable bool
}

func (c condition) accepted() bool {
	return c.state == "pending" || c.state == "active" || c.state == "retiring"
}
func (s *knownVersion) imported() bool { return strings.HasPrefix(s.token, "legacy-") }
func (s *knownVersion) String() string { return fmt.Sprintf("version %d of %s", s.number, s.name) }

// knownLeak is the truth about an incident. id is empty if a report has opened none.
type knownLeak struct {
	id, role string
	// about is the request that names the keys, names reports whether it names a version, and decided is
	// set once they are to end.
	about   object
	names   func(*knownVersion) bool
	decided bool
	// ends has the versions that it concerns, with the time from which each must be refused.
	ends map[*knownVersion]time.Time
	// waiting has the ids of the keys whose customers have lost their active version.
	waiting []string
}

// sentLink is a claim code in a mailbox. It is stolen if the active version has leaked since, and unsure
// if there was a leak while none was active.
type sentLink struct {
	code, keyID    string
	sent           time.Time
	stolen, unsure bool
}

func (w *leakWorld) begin() {
	w.response = pick(w.population, "alert", "revoke", "rotate")
	w.write("config", object{"report_leak": true})
	for _, role := range []string{"r", "s"} {
		w.do("roles/"+role, object{"overlap_period": "8h", "self_rotation": true, "leak_response": w.response, "max_accepted_versions": 4, "max_versions": 100})
	}
	for _, name := range slices.Sorted(maps.Keys(leakRoles)) {
		w.create(name, w.rng.IntN(2) == 0)
	}
}

// create makes a key, or imports it with a secondary one, always from the same file.
func (w *leakWorld) create(name string, imports bool) {
	if !imports {
		w.got(name, w.do("keys/"+name, object{"role": leakRoles[name]}))
		return
	}
	tokens := []string{"legacy-secondary-key-" + name, "legacy-primary-key-" + name}
	if made := w.do("keys/"+name, object{"role": leakRoles[name], "import_key": tokens[1], "import_previous": tokens[:1]}); made.Errors == nil {
		for i, token := range tokens {
			w.got(name, reply{Data: object{"version": float64(i + 1), "api_key": token}})
		}
	}
}

// look reads how all versions stand.
func (w *leakWorld) look() {
	for _, s := range w.versions {
		s.condition = condition{}
	}
	for _, name := range slices.Sorted(maps.Keys(leakRoles)) {
		key := w.read("keys/" + name)
		for _, v := range rows(key, "versions") {
			at := slices.IndexFunc(w.versions, func(s *knownVersion) bool { return s.keyID == key.text("key_id") && s.number == v.number("version") })
			if at < 0 {
				at, w.versions = len(w.versions), append(w.versions, &knownVersion{name: name, keyID: key.text("key_id"), number: v.number("version")})
			}
			until, _ := time.Parse(time.RFC3339, v.text("accepted_until"))
			restorable, _ := time.Parse(time.RFC3339, v.text("restorable_until"))
			w.versions[at].condition = condition{v.text("state"), until, v.text("state") == "retired" && restorable.After(time.Now())}
		}
	}
}

func rows(r reply, field string) (all []reply) {
	list, _ := r.Data[field].([]any)
	for _, item := range list {
		data, _ := item.(object)
		all = append(all, reply{Data: data})
	}
	return all
}

// where returns the versions of existing keys for which is returns true.
func (w *leakWorld) where(is func(*knownVersion) bool) []*knownVersion {
	return slices.DeleteFunc(slices.Clone(w.versions), func(s *knownVersion) bool { return s.state == "" || !is(s) })
}

// got notes that a customer has the API key in an answer, if there is one, and returns its version.
func (w *leakWorld) got(name string, answer reply) *knownVersion {
	w.look()
	for _, s := range w.where(func(s *knownVersion) bool { return s.name == name && s.number == answer.number("version") }) {
		if answer.text("api_key") != "" {
			s.token = answer.text("api_key")
			return s
		}
	}
	return nil
}

// held returns one of the last versions of a key that somebody has, or an empty one.
func (w *leakWorld) held(name string) *knownVersion {
	all := w.where(func(s *knownVersion) bool { return s.name == name && s.token != "" })
	if len(all) == 0 {
		return &knownVersion{}
	}
	return pick(w.population, all[max(0, len(all)-3):]...)
}

var leakDeeds = []func(w *leakWorld, name string){
	(*leakWorld).wait, (*leakWorld).wait, (*leakWorld).exchange, (*leakWorld).exchange, (*leakWorld).link, (*leakWorld).link,
	(*leakWorld).follow, (*leakWorld).follow, (*leakWorld).follow, (*leakWorld).restore, (*leakWorld).restore,
	func(w *leakWorld, name string) { w.got(name, w.do("rotate/"+name, nil)) },
	func(w *leakWorld, name string) {
		w.got(name, w.do("rotate/"+name, object{"activation_delay": pick(w.population, "0s", "5h")}))
	},
	func(w *leakWorld, name string) { w.got(name, w.read("static-creds/"+name)) },
	func(w *leakWorld, name string) {
		w.write("verify", object{"api_key": w.held(name).token, "source": "eu"})
		w.tick()
	},
	func(w *leakWorld, name string) {
		w.do(pick(w.population, "retire/", "retire/", "revoke/")+name, object{"version": w.held(name).number, "force": true})
	},
	func(w *leakWorld, name string) {
		if w.rng.IntN(2) == 0 {
			w.restart()
			return
		}
		w.say("%s is deleted: %v", name, w.send(http.MethodDelete, "keys/"+name, nil).Errors)
		w.judge()
		if w.create(name, true); w.read("keys/"+name).Data == nil {
			w.create(name, false)
		}
	},
}

// wait lets hours pass. No sum of these comes near the end of an overlap or a rollback window.
func (w *leakWorld) wait(string) {
	time.Sleep(time.Duration(1+w.rng.IntN(4)) * 187 * time.Minute)
	w.tick()
}

func (w *leakWorld) exchange(name string) {
	had := w.held(name)
	if s := w.got(name, w.write("rotate-self", object{"api_key": had.token})); s != nil {
		w.say("%s is exchanged for %s", had, s)
		s.gotFor = append(s.gotFor, had)
	}
}

// link sends a claim code, or opens the one that was sent.
func (w *leakWorld) link(name string) {
	l := w.links[name]
	if l == nil {
		w.sendLink(name)
		return
	}
	delete(w.links, name)
	works := len(w.where(func(s *knownVersion) bool { return s.keyID == l.keyID && s.state == "active" })) > 0 && time.Since(l.sent) < 6*day
	answer := w.write("claim", object{"code": l.code})
	switch w.say("the link of %s is opened: %v", name, answer.Errors); {
	case l.stolen && answer.Errors == nil:
		w.fail("nothing comes back", "a link from before the leak delivers version %d of %s", answer.number("version"), name)
	case !l.stolen && !l.unsure && works && answer.Errors != nil:
		w.fail("nothing else ends", "the link of %s is refused", name)
	default:
		w.got(name, answer)
	}
}

func (w *leakWorld) sendLink(name string) {
	if sent := w.do("handover/"+name, nil); sent.Errors == nil {
		w.links[name] = &sentLink{code: sent.text("code"), keyID: sent.text("key_id"), sent: time.Now()}
	}
}

// restore is an operator who brings a version back without any advice. That may prolong the overlap of a
// leaked one, with a warning.
func (w *leakWorld) restore(name string) {
	s := w.held(name)
	verb, body := pick(w.population, "extend/", "rollback/", "promote/"), object{"version": s.number}
	if verb == "extend/" {
		body["overlap_period"] = "5h"
	}
	before, answer := s.condition, w.do(verb+name, body)
	for _, l := range w.leaks {
		switch end, concerned := l.ends[s]; {
		case !concerned || answer.Errors != nil:
		case !l.decided || verb != "extend/" || !before.accepted() || len(answer.Warnings) == 0:
			w.fail("nothing comes back", "%s accepts %s, which has leaked", verb, s)
		case end.Before(time.Now().Add(5 * time.Hour)):
			l.ends[s] = time.Now().Add(5 * time.Hour)
		}
	}
}

// follow lets a client try an old key, and an operator run one of the commands that the product shows.
func (w *leakWorld) follow(name string) {
	w.write("verify", object{"api_key": w.held(name).token, "source": "us"})
	w.tick()
	w.judge()
	out, l := w.typed(whyCommand(), name)+w.typed(doctorCommand()), &knownLeak{}
	if len(w.leaks) > 0 && w.rng.IntN(2) == 0 {
		l = pick(w.population, w.leaks...)
		out = w.typed(incidentShowCommand(), l.id)
	}
	commands := shown(out)
	if len(commands) == 0 {
		return
	}
	command := pick(w.population, commands...)
	words := slices.DeleteFunc(strings.Fields(command), func(word string) bool { return word == "-force" })
	switch {
	case strings.HasPrefix(command, "apikeys handover") && leakRoles[words[2]] != "":
		w.sendLink(words[2])
	case strings.HasPrefix(command, "apikeys incident close") && l.id == words[3]:
		w.do("incidents/"+l.id, object{"action": "close", "reason": "as shown", "force": strings.Contains(command, "-force")})
		if strings.Contains(command, "a false alarm") {
			w.leaks = slices.DeleteFunc(w.leaks, func(other *knownLeak) bool { return other == l })
		} else if !l.decided { // "ended by another incident" has to be true
			l.id, l.decided = "", true
		}
	case strings.HasPrefix(command, "vault write"):
		path, body := requestOf(command)
		if at := slices.IndexFunc(w.leaks, func(l *knownLeak) bool { return path == "incidents/"+l.id }); at >= 0 && body["mode"] != nil {
			w.decide(w.leaks[at], path, body)
		} else {
			w.got(path[strings.LastIndex(path, "/")+1:], w.do(path, body))
		}
	}
}

// leak opens an incident by API key, by name or by role, or reports an API key.
func (w *leakWorld) leak(n int) {
	s := w.held("acme")
	if s.token == "" {
		return
	}
	there := func(o *knownVersion) bool { return o.accepted() || o.restorable }
	l := &knownLeak{id: fmt.Sprint("leak-", n), ends: map[*knownVersion]time.Time{}, about: object{"tokens": s.token}, names: func(o *knownVersion) bool { return o == s }}
	path, mode := "incidents/"+l.id, pick(w.population, "replace", "end", "rotate", "rotate", "decide", "decide")
	switch w.rng.IntN(6) {
	case 0:
		l.about, l.names = object{"keys": "acme"}, func(o *knownVersion) bool { return o.keyID == s.keyID && there(o) }
	case 1:
		l.about, l.role, l.names = object{"role": "r"}, "r", func(o *knownVersion) bool { return leakRoles[o.name] == "r" && there(o) }
	case 2, 3:
		if path, mode = "report-leak", map[string]string{"alert": "decide", "revoke": "end", "rotate": "replace"}[w.response]; s.imported() {
			mode = "decide"
		}
	}
	w.say("%s of %v: mode %s", s, slices.Collect(maps.Keys(l.about)), mode)
	body, before := maps.Clone(l.about), w.read("incidents?list=true")
	if body["mode"] = mode; mode == "rotate" {
		body["overlap_period"] = "13h"
	}
	w.leaks = append(w.leaks, l)
	if w.decide(l, path, body); path != "report-leak" {
		return
	}
	l.id = ""
	known, _ := before.Data["key_info"].(object)
	open, _ := w.read("incidents?list=true").Data["key_info"].(object)
	for id := range open {
		if known[id] == nil {
			l.id = id
		}
	}
	if l.id == "" && !l.decided { // an earlier incident has the key
		w.leaks = w.leaks[:len(w.leaks)-1]
	}
}

// widen adds what an incident concerns by now, unless it was decided before.
func (w *leakWorld) widen(l *knownLeak) {
	for grown := !l.decided; grown; {
		grown = false
		for _, s := range w.where(func(s *knownVersion) bool { _, known := l.ends[s]; return !known }) {
			if l.names(s) || slices.ContainsFunc(s.gotFor, func(had *knownVersion) bool { _, leaked := l.ends[had]; return leaked }) {
				l.ends[s], grown = time.Time{}, true
			}
		}
	}
}

// decide sends the request that opens an incident or decides it, and checks that it ends nothing but what
// has leaked, and what the preview has announced.
func (w *leakWorld) decide(l *knownLeak, path string, body object) {
	w.widen(l)
	before, ask := map[*knownVersion]condition{}, object{"dry_run": true}
	for _, s := range w.versions {
		before[s] = s.condition
	}
	maps.Copy(ask, l.about)
	maps.Copy(ask, body)
	announced := fmt.Sprint(w.write("incidents/preview", ask).Data["would"])
	mode, _ := body["mode"].(string)
	if path == "report-leak" {
		body = l.about
	}
	if answer := w.do(path, body); answer.Errors != nil {
		w.fail("the incident is opened", "%v", answer.Errors)
	}
	period, _ := body["overlap_period"].(string)
	overlap, _ := time.ParseDuration(period)
	w.look()
	l.decided = mode != "decide"
	for s, was := range before {
		_, concerned := l.ends[s]
		earlier := !s.until.IsZero() && (was.until.IsZero() || s.until.Before(was.until))
		secondary := s.imported() && s.accepted() && strings.Contains(announced, fmt.Sprintf("secondary:[%d]", s.number))
		if !concerned || !l.decided {
			if was.accepted() && (!s.accepted() || earlier && !secondary) || was.restorable && !s.restorable {
				w.fail("nothing else ends", "%s was %v, and is %v", s, was, s.condition)
			}
			continue
		}
		l.ends[s] = time.Now().Add(overlap)
		if link := w.links[s.name]; link != nil && link.keyID == s.keyID {
			link.stolen = link.stolen || was.state == "active"
			link.unsure = link.unsure || !slices.ContainsFunc(w.versions, func(o *knownVersion) bool { return o.keyID == s.keyID && before[o].state == "active" })
		}
		if was.state == "active" && mode != "end" {
			l.waiting = append(l.waiting, s.keyID)
		}
	}
}

// isAccepted reports whether a version is accepted, also as one of a key that was imported again.
func (w *leakWorld) isAccepted(s *knownVersion) bool {
	return s.accepted() || s.imported() && len(w.where(func(o *knownVersion) bool { return o.token == s.token && o.accepted() })) > 0
}

// judge checks each leak against the keys, and against what its incident says.
func (w *leakWorld) judge() {
	w.look()
	for _, l := range w.leaks {
		accepted := false
		for s, end := range l.ends {
			is := w.isAccepted(s)
			if accepted = accepted || is; is && (!s.judged || l.decided && (s.state == "active" || time.Now().After(end))) {
				w.fail("nothing comes back", "%s is accepted, which has leaked", s)
			}
		}
		if w.widen(l); l.id != "" {
			w.judgeIncident(l, accepted)
		}
	}
	for _, s := range w.versions {
		s.judged = w.isAccepted(s)
	}
}

// judgeIncident checks the checklist and the list of keys. accepted says whether a leaked version is.
func (w *leakWorld) judgeIncident(l *knownLeak, accepted bool) {
	i := w.read("incidents/" + l.id + "?affected=10")
	if i.text("state") == "closed" {
		return
	}
	untold := slices.ContainsFunc(l.waiting, func(id string) bool {
		return len(w.where(func(s *knownVersion) bool { return s.keyID == id && s.state == "active" })) > 0 &&
			len(w.where(func(s *knownVersion) bool { _, leaked := l.ends[s]; return s.keyID == id && !leaked && s.token != "" })) == 0
	})
	for _, check := range rows(i, "checklist") {
		if item := check.text("item"); check.text("state") == "passed" && (accepted && (item == "ended" || item == "edge") || untold && (item == "told" || item == "adopted")) {
			w.fail("passed is true", "%s of %s has passed: %s", item, l.id, check.text("evidence"))
		}
	}
	for _, key := range rows(i, "affected") {
		var want []int
		for _, s := range w.where(func(s *knownVersion) bool { _, leaked := l.ends[s]; return leaked && s.keyID == key.text("key_id") }) {
			want = append(want, s.number)
		}
		if slices.Sort(want); key.Data["deleted"] != true && fmt.Sprint(key.Data["versions"]) != fmt.Sprint(want) {
			w.fail("the list is true", "%s lists the versions %v of %s, and concerns %v", l.id, key.Data["versions"], key.text("name"), want)
		}
	}
}
