// SPDX-License-Identifier: MPL-2.0

package ui

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

const here = "127.0.0.1:7000"

// config says how to connect to the world's Vault.
func (w *world) config() vaultclient.Config {
	return vaultclient.Config{Address: w.URL, Auth: vaultclient.Token("a-token"), ShowReasons: true}
}

// options returns the options of a page for the world's Vault and time.
func (w *world) options() Options {
	return Options{
		Vault: w.config(), Commands: advice.Commands{Mount: "apikeys"}, Say: func(string, ...any) {}, In: strings.NewReader(""),
		Now: func() time.Time {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.now
		},
	}
}

// newPage returns a world, and the server of its page without a listener.
func newPage(t *testing.T) (*world, *server) {
	t.Helper()
	w := newWorld(t)
	t.Setenv("VAULT_MAX_RETRIES", "0")
	client, err := vaultclient.New(w.config())
	must(t, err)
	return w, newServer(w.options(), &connection{client, engine.New(client)}, here)
}

// send sends a request as the page's script does. change may alter it first.
func send(s *server, path, session string, body any, change func(*http.Request)) *httptest.ResponseRecorder {
	text, _ := json.Marshal(body)
	r := httptest.NewRequest(http.MethodPost, "http://"+here+"/"+path, strings.NewReader(string(text)))
	r.Header.Set("Origin", "http://"+here)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set(sessionHeader, session)
	if change != nil {
		change(r)
	}
	answer := httptest.NewRecorder()
	s.ServeHTTP(answer, r)
	return answer
}

// letIn opens a new link, and returns the session.
func letIn(t *testing.T, s *server) string {
	t.Helper()
	session, ok := s.auth.redeemLink(s.auth.newLink(s.now()), s.now())
	if !ok {
		t.Fatal("a new link does not work")
	}
	return session
}

// see asks for a page. It returns the last line of the answer, and the lines with progress
// before it.
func see(t *testing.T, s *server, session string, q map[string]string) (last line, before []line) {
	t.Helper()
	answer := send(s, "view", session, q, nil)
	for lines := json.NewDecoder(answer.Body); lines.More(); {
		if last.Progress != "" {
			before = append(before, last)
		}
		last = line{}
		if err := lines.Decode(&last); err != nil {
			t.Fatalf("%v: %d: %v", q, answer.Code, err)
		}
	}
	return last, before
}

func wantTexts(t *testing.T, what string, page line, texts ...string) {
	t.Helper()
	for _, want := range texts {
		if !strings.Contains(page.HTML, want) {
			t.Errorf("%s does not say %q:\n%s", what, want, page.HTML)
		}
	}
}

func TestALinkWorksOnceAndForAMinute(t *testing.T) {
	w, s := newPage(t)
	first, second := s.auth.newLink(s.now()), s.auth.newLink(s.now())
	for _, step := range []struct {
		what, link string
		later      time.Duration
		status     int
	}{
		{"a link that was made up", "AAAA", 0, http.StatusGone},
		{"no link", "", 0, http.StatusGone},
		{"the first link", first, linkLife - time.Second, http.StatusOK},
		{"the first link again", first, 0, http.StatusGone},
		{"the second link, too late", second, time.Second, http.StatusGone},
	} {
		w.set(func() { w.now = w.now.Add(step.later) })
		if answer := send(s, "session", "", map[string]string{"link": step.link}, nil); answer.Code != step.status {
			t.Errorf("%s: %d, want %d", step.what, answer.Code, step.status)
		}
	}
}

// TestOnlyThePageItselfMayAsk sends requests as other pages and programs could, and checks
// that they are refused.
func TestOnlyThePageItselfMayAsk(t *testing.T) {
	_, s := newPage(t)
	session := letIn(t, s)
	header := func(name, value string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set(name, value) }
	}
	get := func(path string) func(*http.Request) {
		return func(r *http.Request) { r.Method, r.URL.Path = http.MethodGet, path }
	}
	for what, tt := range map[string]struct {
		change func(*http.Request)
		status int
	}{
		"the page":                   {nil, http.StatusOK},
		"the page by its other name": {func(r *http.Request) { r.Host = "localhost:7000"; r.Header.Set("Origin", "http://localhost:7000") }, http.StatusOK},
		"a name that leads here": {func(r *http.Request) {
			r.Host = "evil.example:7000"
			r.Header.Set("Origin", "http://evil.example:7000")
		}, http.StatusMisdirectedRequest},
		"another port":                 {func(r *http.Request) { r.Host = "127.0.0.1:7001" }, http.StatusMisdirectedRequest},
		"a page of another site":       {header("Origin", "https://evil.example"), http.StatusForbidden},
		"a page without an origin":     {header("Origin", "null"), http.StatusForbidden},
		"a program without an origin":  {func(r *http.Request) { r.Header.Del("Origin") }, http.StatusForbidden},
		"a page without a session":     {func(r *http.Request) { r.Header.Del(sessionHeader) }, http.StatusUnauthorized},
		"a session that was made up":   {header(sessionHeader, "AAAAAAAAAAAAAAAAAAAAAAAAAA"), http.StatusUnauthorized},
		"a form":                       {header("Content-Type", "text/plain"), http.StatusBadRequest},
		"a look by GET":                {get("/view"), http.StatusMethodNotAllowed},
		"the frame of the page":        {get("/"), http.StatusOK},
		"the script":                   {get("/page.js"), http.StatusOK},
		"the script from another site": {func(r *http.Request) { get("/page.js")(r); r.Header.Set("Origin", "https://evil.example") }, http.StatusForbidden},
		"a template":                   {get("/views/key.html"), http.StatusNotFound},
	} {
		answer := send(s, "view", session, map[string]string{"page": "incidents"}, tt.change)
		if answer.Code != tt.status {
			t.Errorf("%s: %d, want %d: %.200s", what, answer.Code, tt.status, answer.Body)
		}
		for name, want := range map[string]string{
			"Content-Security-Policy": "default-src 'none'", "Cache-Control": "no-store", "Referrer-Policy": "no-referrer", "X-Content-Type-Options": "nosniff",
		} {
			if got := answer.Header().Get(name); !strings.HasPrefix(got, want) || strings.Contains(got, "unsafe") {
				t.Errorf("%s: %s is %q, want %q", what, name, got, want)
			}
		}
	}
}

// TestEachPageAsksForWhatItShows checks which paths of Vault each page reads. No answer
// has an API key, even if Vault sent one, or somebody searched for one.
func TestEachPageAsksForWhatItShows(t *testing.T) {
	w, s := newPage(t)
	session := letIn(t, s)
	globex, _ := w.answers["keys/globex"].(object)
	globex["custom_metadata"] = object{"contact": "ops@globex.example", "original_name": "Globex Köhler e.K."}
	for _, tt := range []struct {
		page, name, text string
		says             string
		asks             []string
	}{
		{"overview", "", "", "3 items need attention", []string{
			"identify", "info", "inventory", "keys/globex", "list incidents", "list roles", "list rollovers", "list verifiers", "list webhooks", "refusals",
			"roles/partner", "roles/trading", "rollovers/acme", "rollovers/globex", "sys/internal/ui/mounts/apikeys", "verifiers/eu-1"}},
		{"key", "acme", "", "still accepted, until 14 Mar, 07:20", []string{"history/acme", "identify", "keys/acme", "rollovers/acme", "usage/acme"}},
		{"rollovers", "", "", "Clients will be left behind", []string{"list rollovers", "rollovers/acme", "rollovers/globex"}},
		{"incidents", "", "", "a key of hooli was in a public repository", []string{"list incidents"}},
		{"incident", "git-4711", "", "3 of 5 steps completed", []string{"incidents/git-4711"}},
		{"incident", "git-4711", "", `About <a href="#/keys/hooli">hooli</a> and 2 more.`, []string{"incidents/git-4711"}},
		{"search", "", "ACM", `data-only href="#/keys/acme"`, []string{"list keys"}},
		{"search", "", "l", "api-team@hooli.example", []string{"keys/globex", "keys/hooli", "keys/umbrella", "list keys"}},
		{"search", "", " " + leaked + "\n", "Its version 1 is accepted until 2026-03-14 07:20", []string{"identify", "keys/acme", "list keys", "rollovers/acme"}},
		{"search", "", "no-such-customer-anywhere", "data-forget>No key found", []string{"identify", "inventory", "list keys"}},
		{"search", "", "Globex Köhler", `data-only href="#/keys/globex"`, []string{"identify", "inventory", "list keys"}},
		{"search", "", "ops@Globex", `data-only href="#/keys/globex"`, []string{"identify", "inventory", "list keys"}},
		{"keys", "", "", `Globex Köhler e.K.</span>`, []string{"keys/acme", "keys/globex", "keys/hooli", "keys/initech", "keys/umbrella", "list keys", "list roles"}},
		{"search", "", "", "peter@initech.example", []string{"keys/acme", "keys/globex", "keys/hooli", "keys/initech", "keys/umbrella", "list keys"}},
	} {
		w.set(func() { w.asked = nil })
		last, _ := see(t, s, session, map[string]string{"page": tt.page, "name": tt.name, "text": tt.text})
		if last.Failed || !strings.Contains(last.HTML, tt.says) {
			t.Errorf("%s %s%s does not say %q:\n%s", tt.page, tt.name, tt.text, tt.says, last.HTML)
		}
		if strings.Contains(last.HTML, leaked) {
			t.Errorf("%s %s has an API key", tt.page, tt.name)
		}
		w.mu.Lock()
		asked := slices.DeleteFunc(w.asked, func(path string) bool { return path == "auth/token/lookup-self" })
		slices.Sort(asked)
		if !slices.Equal(asked, tt.asks) {
			t.Errorf("%s %s asks for %v, want %v", tt.page, tt.name, asked, tt.asks)
		}
		w.mu.Unlock()
	}
}

// TestAProblemSaysHowToGoOn checks what a page shows in the place of data that it did not get.
func TestAProblemSaysHowToGoOn(t *testing.T) {
	for what, tt := range map[string]struct {
		page, name string
		change     func(w *world)
		failed     bool
		says       []string
	}{
		"the token has ended": {"overview", "", func(w *world) { w.ended = true }, true, []string{"Your token has ended", "vault login"}},
		"ended on OpenBao":    {"rollovers", "", func(w *world) { w.answers["auth/token/lookup-self"], w.answers["list rollovers"] = 403, 403 }, true, []string{"Your token has ended"}},
		"Vault is away":       {"key", "acme", func(w *world) { w.away = true }, true, []string{"Vault does not answer", "vault status", "Try again"}},
		"no such key":         {"key", "nobody", nil, true, []string{"There is no key nobody"}},
		"no such page":        {"settings", "", nil, true, []string{"There is no such page"}},
		"nothing may be read": {"rollovers", "", func(w *world) { w.answers["list rollovers"] = 403 }, true, []string{"Your token may not read this", "policy viewer"}},
		"half may be read":    {"overview", "", func(w *world) { w.answers["list webhooks"] = 403 }, false, []string{"Not checked", "webhooks: your token may not read them", "globex"}},
		"no keys may be read": {"overview", "", func(w *world) { w.answers["inventory"] = 403 }, false, []string{"Data that your token cannot read is missing here."}},
		"all is well": {"overview", "", func(w *world) {
			w.answers["inventory"], w.answers["list roles"], w.answers["list rollovers"] = object{"keys": []object{}}, object{"keys": []string{}}, object{"keys": []string{}}
		}, false, []string{"Nothing needs attention", "Passed checks</h2>", "No automatic changes"}},
		"a key without traces": {"key", "acme", func(w *world) { w.answers["usage/acme"], w.answers["history/acme"] = 403, 403 }, false, []string{"Your token may not read who uses the key.", "Your token may not read what happened to the key.", "Version 2"}},
		"names are not listed": {"search", "", func(w *world) { w.answers["list keys"] = 403 }, false, []string{"only a whole name finds one"}},
		"who asks is unknown":  {"incidents", "", func(w *world) { w.answers["auth/token/lookup-self"] = 403 }, false, []string{"git-4711"}},
	} {
		t.Run(what, func(t *testing.T) {
			w, s := newPage(t)
			if tt.change != nil {
				w.set(func() { tt.change(w) })
			}
			last, _ := see(t, s, letIn(t, s), map[string]string{"page": tt.page, "name": tt.name, "text": "acm"})
			if wantTexts(t, what, last, tt.says...); last.Failed != tt.failed {
				t.Errorf("failed is %t:\n%s", last.Failed, last.HTML)
			}
		})
	}
}

// TestAPageSaysThatASourceHasNoName checks this for each page that names sources.
func TestAPageSaysThatASourceHasNoName(t *testing.T) {
	w, s := newPage(t)
	const left = "at the present rate left behind at 2026-03-14T07:20:00Z: "
	w.answers["rollovers/acme"] = object{"from": 1, "to": 2, "health": "at_risk", "deadline": w.in(oneDay), "laggards": []object{{"source": "default"}}, "evidence": []string{left + "default"}}
	w.answers["usage/acme"] = object{"versions": object{"2": object{"use_count": 1, "sources": object{"default": object{"count": 1}}}}}
	w.answers["history/acme"] = object{"transitions": []object{{"time": w.in(0), "type": "anomaly.detected", "version": 2, "detail": "volume: many uses (source default)"}}}
	session := letIn(t, s)
	for page, says := range map[string][]string{
		"key":       {`<th scope="row">unnamed source</th>`, "<strong>Not yet</strong>", left + "unnamed source", "many uses (unnamed source)"},
		"rollovers": {"Not moved: unnamed source<"},
		"overview":  {left + "unnamed source)."},
	} {
		last, _ := see(t, s, session, map[string]string{"page": page, "name": "acme"})
		wantTexts(t, page, last, says...)
	}
}

// TestASourceHasMovedOnceItHasLeftAllOldVersions checks the table of sources while two old versions are left.
func TestASourceHasMovedOnceItHasLeftAllOldVersions(t *testing.T) {
	w, s := newPage(t)
	behind := func(source, network string) []object {
		return []object{{"source": source, "networks": []object{{"network": network, "last_used_time": w.in(0)}}}}
	}
	w.answers["rollovers/acme"] = object{"from": 1, "to": 3, "health": "failed", "laggards": behind("us", "192.0.2.0/24"), "versions": []object{
		{"from": 2, "health": "on_track", "laggards": behind("eu", "203.0.113.0/24")}, {"from": 1, "health": "failed", "laggards": behind("us", "192.0.2.0/24")},
	}}
	w.answers["usage/acme"] = object{"versions": object{"2": object{"sources": object{"eu": object{"count": 1}, "us": object{"count": 1}}}}}
	page, _ := see(t, s, letIn(t, s), map[string]string{"page": "key", "name": "acme"})
	wantTexts(t, "the page", page, `Not yet</strong><br><span class="soft">203.0.113.0/24</span></td>`, `Not yet</strong><br><span class="soft">192.0.2.0/24</span></td>`)
}

// TestAnIncidentIsShownAsItStands checks the heading of an incident, and what it says about the keys.
func TestAnIncidentIsShownAsItStands(t *testing.T) {
	w, s := newPage(t)
	session := letIn(t, s)
	one, _ := w.answers["incidents/git-4711"].(object)
	list, _ := w.answers["list incidents"].(object)
	hooli := func(more object) []object {
		k := object{"name": "hooli", "versions": []int{1}}
		maps.Copy(k, more)
		return []object{k}
	}
	for _, tt := range []struct {
		state, mode, ended string
		affected           []object
		heading, says      string
	}{
		{"decide", "decide", "waiting", hooli(object{"accepted": true}), "Waits for a decision", "The keys were not changed yet: they are accepted."},
		{"decide", "decide", "waiting", hooli(object{"ended_by": "log"}), "Waits for a decision", "The keys were ended by incident log. Close this one."},
		{"working", "replace", "waiting", hooli(nil), "Keys are being ended", "1 version of 1 key ended"},
		{"working", "rotate", "waiting", hooli(object{"accepted": true}), "Keys are being rotated", "The old ones are still accepted, until their overlap is over."},
		{"waiting", "rotate", "passed", hooli(nil), "Waits for the rest of its checklist", "1 version of 1 key ended"},
		{"completed", "replace", "passed", hooli(nil), "All has passed; it can be closed", "1 version of 1 key ended"},
	} {
		w.set(func() {
			one["state"], one["mode"], one["keys"], one["affected"] = tt.state, tt.mode, 1, tt.affected
			one["checklist"] = []object{{"item": "ended", "state": tt.ended, "evidence": "because"}}
			list["key_info"] = object{"git-4711": object{"state": tt.state, "mode": tt.mode, "opened_time": w.in(0)}}
		})
		for page, want := range map[string]string{"incidents": tt.heading, "incident": tt.heading + `</span>`} {
			last, _ := see(t, s, session, map[string]string{"page": page, "name": "git-4711"})
			if !strings.Contains(last.HTML, want) || page == "incident" && !strings.Contains(last.HTML, tt.says) {
				t.Errorf("%s, %s: %s does not say %q and %q:\n%s", tt.state, tt.mode, page, want, tt.says, last.HTML)
			}
		}
	}
}

// TestALongLookSaysHowFarItIs uses a Vault that takes a second for each answer.
func TestALongLookSaysHowFarItIs(t *testing.T) {
	w, s := newPage(t)
	w.set(func() { w.slow = progressAfter })
	_, before := see(t, s, letIn(t, s), map[string]string{"page": "overview"})
	keys := slices.IndexFunc(before, func(l line) bool { return l.Progress == "5 keys read ..." })
	if len(before) < 5 || keys < 0 {
		t.Fatalf("it says %v", before)
	}
	// While the keys are read, the page already shows what is urgent, and nothing else.
	if first := before[keys].HTML; !strings.Contains(first, "attention now</h1>") || !strings.Contains(first, "globex used version 1 last and will be refused") || strings.Contains(first, "seven days") {
		t.Errorf("with the keys it shows\n%s", first)
	}
}

func TestAPortThatIsInUseIsNamed(t *testing.T) {
	w := newWorld(t)
	taken, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t, err)
	defer func() { _ = taken.Close() }()
	o := w.options()
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	o.Port, _ = strconv.Atoi(port)
	if err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "port "+port+" is in use") {
		t.Errorf("it ends with %v", err)
	}
}

// crowd adds more rollovers than a page has. The last by name is the first to end.
func (w *world) crowd() {
	var names, sorted []string
	for i := range mostRollovers + 50 {
		name, ends := fmt.Sprintf("key-%03d", i), time.Duration(1000-i)*time.Minute
		names, sorted = append(names, name), append([]string{name}, sorted...)
		w.answers["rollovers/"+name] = object{"from": 1, "to": 2, "health": "on_track", "deadline": w.in(ends)}
	}
	w.answers["list rollovers"], w.answers["list rollovers by deadline"] = object{"keys": names}, object{"keys": sorted}
}

// TestOfManyRolloversThePageHasThoseThatEndFirst checks which rollovers the page leaves out, and
// that it says how to see them. An older engine cannot sort them.
func TestOfManyRolloversThePageHasThoseThatEndFirst(t *testing.T) {
	for engine, tt := range map[string]struct {
		change            func(w *world)
		says, first, last string
	}{
		"of today":         {func(*world) {}, "the 200 that end first. ", "key-249", "key-050"},
		"of version 0.1.0": {func(w *world) { w.answers["list rollovers by deadline"] = http.StatusBadRequest }, "the 200 that come first by name, because the plugin on the server is older", "key-199", "key-000"},
	} {
		w, s := newPage(t)
		w.crowd()
		tt.change(w)
		last, _ := see(t, s, letIn(t, s), map[string]string{"page": "rollovers"})
		rows := regexp.MustCompile(`<th scope="row"><a href="#/keys/([^"]*)`).FindAllStringSubmatch(last.HTML, -1)
		if len(rows) != mostRollovers || rows[0][1] != tt.first || rows[len(rows)-1][1] != tt.last {
			t.Errorf("an engine %s: the rows are %v", engine, rows)
		}
		wantTexts(t, "the page of an engine "+engine, last, "50 of 250 rollovers are not on this page", tt.says, "<code>apikeys keys -left-behind</code>", "<code>vault list apikeys/rollovers</code>")
	}
}

// TestRolloversWithoutADeadlineToComeAreLast checks this for a few rollovers, which are all on the
// page.
func TestRolloversWithoutADeadlineToComeAreLast(t *testing.T) {
	w, s := newPage(t)
	w.answers["list rollovers"] = object{"keys": []string{"a", "b", "c", "d"}}
	w.answers["rollovers/a"] = object{"health": "failed", "deadline": w.in(-oneDay)}
	w.answers["rollovers/b"] = object{"health": "on_track"}
	w.answers["rollovers/c"] = object{"health": "stalled", "deadline": w.in(9 * oneDay), "versions": []object{{"from": 2, "health": "stalled", "deadline": w.in(oneDay)}}}
	w.answers["rollovers/d"] = object{"health": "on_track", "deadline": w.in(2 * oneDay)}
	last, _ := see(t, s, letIn(t, s), map[string]string{"page": "rollovers"})
	at := 0
	for _, want := range []string{"#/keys/c", "Wed 11 Mar, 09:20", "#/keys/d", "Thu 12 Mar, 09:20", "#/keys/a", "Mon 9 Mar, 09:20", "#/keys/b", "not yet known"} {
		next := strings.Index(last.HTML[at:], want)
		if next < 0 {
			t.Fatalf("%q is missing, or not in its place:\n%s", want, last.HTML)
		}
		at += next
	}
	if strings.Contains(last.HTML, "not on this page") {
		t.Errorf("it says that some are missing:\n%s", last.HTML)
	}
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
