// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

type object = map[string]any

// isEngine answers a request for the version of the plugin, and reports whether it was one.
func isEngine(w http.ResponseWriter, r *http.Request) bool {
	if !strings.HasSuffix(r.URL.Path, "/info") {
		return false
	}
	_, _ = fmt.Fprint(w, `{"data":{"schema":1}}`)
	return true
}

// serve starts a server that commands take for Vault, and returns its address.
func serve(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("VAULT_ADDR", server.URL)
	t.Setenv("VAULT_TOKEN", "a-token")
	return server.URL
}

// refuse answers with an error of Vault. text is the content of a string in JSON.
func refuse(w http.ResponseWriter, status int, text string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprint(w, `{"errors":["`+text+`"]}`)
}

// vault starts a Vault with these answers by path below the mount, and 404 for all other
// paths. An answer is data, several pages of data, or the status of a refusal. It returns
// the number of requests, without those for the version of the plugin.
func vault(t *testing.T, answers map[string]any) *atomic.Int64 {
	t.Helper()
	asked := &atomic.Int64{}
	serve(t, func(w http.ResponseWriter, r *http.Request) {
		if answers["info"] == nil && isEngine(w, r) {
			return
		}
		asked.Add(1)
		path := strings.TrimPrefix(r.URL.Path, "/v1/apikeys/")
		if r.URL.Query().Get("list") == "true" {
			path = "list " + path
			if sorted := path + " by " + r.URL.Query().Get("sort"); answers[sorted] != nil {
				path = sorted
			}
		}
		data, known := answers[path]
		if status, refused := data.(int); refused {
			refuse(w, status, `1 error occurred:\n\t* permission denied\n\n`)
			return
		}
		if !known {
			w.WriteHeader(http.StatusNotFound)
			_, _ = fmt.Fprint(w, `{"errors":[]}`)
			return
		}
		if pages, several := data.([]object); several {
			at := r.URL.Query().Get("after")
			for i, page := range pages {
				if fmt.Sprint("page-", i) == at || at == "" && i == 0 {
					data = page
				}
			}
		}
		_ = json.NewEncoder(w).Encode(object{"data": data})
	})
	t.Setenv("VAULT_MAX_RETRIES", "0")
	return asked
}

// commandOf returns the command that a line names, and its arguments.
func commandOf(streams Streams, line string) (*Command, []string) {
	all, words := Commands(streams), strings.Fields(line)
	if c := all[words[0]]; c != nil {
		return c, words[1:]
	}
	return all[words[0]+" "+words[1]], words[2:]
}

// typed runs a command as it is typed.
func typed(line, stdin string) (code int, stdout, stderr string) {
	var out, err strings.Builder
	c, args := commandOf(Streams{In: strings.NewReader(stdin), Out: &out, Err: &err}, line)
	code = c.Run(args)
	return code, out.String(), err.String()
}

// outcome is what a command has done. Its methods check that, and return it for the next check.
type outcome struct {
	t         *testing.T
	line      string
	code      int
	out, errs string
}

// try runs a command as it is typed, with an input if there is one.
func try(t *testing.T, line string, stdin ...string) outcome {
	code, out, errs := typed(line, strings.Join(stdin, ""))
	return outcome{t, line, code, out, errs}
}

// tryArgs is try for arguments with white space.
func tryArgs(t *testing.T, command string, args ...string) outcome {
	var out, errs strings.Builder
	code := Commands(Streams{In: strings.NewReader(""), Out: &out, Err: &errs})[command].Run(args)
	return outcome{t, fmt.Sprintf("%s %q", command, args), code, out.String(), errs.String()}
}

// each fails the test for each of the texts of which holds is not true.
func (o outcome) each(texts []string, fault string, holds func(string) bool) outcome {
	o.t.Helper()
	for _, text := range texts {
		if !holds(text) {
			o.t.Errorf("%s: %s %q; exit %d\n%s\nstandard error:\n%s", o.line, fault, text, o.code, o.out, o.errs)
		}
	}
	return o
}

func (o outcome) exits(code int) outcome {
	o.t.Helper()
	return o.each([]string{fmt.Sprint(code)}, "want the exit code", func(string) bool { return o.code == code })
}

// prints checks the standard output, warns the standard error, and says and omits both.
func (o outcome) prints(texts ...string) outcome {
	o.t.Helper()
	return o.each(texts, "the output lacks", func(text string) bool { return strings.Contains(o.out, text) })
}

func (o outcome) warns(texts ...string) outcome {
	o.t.Helper()
	return o.each(texts, "the standard error lacks", func(text string) bool { return strings.Contains(o.errs, text) })
}

func (o outcome) says(texts ...string) outcome {
	o.t.Helper()
	return o.each(texts, "it does not say", func(text string) bool { return strings.Contains(o.out+o.errs, text) })
}

func (o outcome) omits(texts ...string) outcome {
	o.t.Helper()
	return o.each(texts, "it says", func(text string) bool { return !strings.Contains(o.out+o.errs, text) })
}

func (o outcome) printsTimes(n int, texts ...string) outcome {
	o.t.Helper()
	return o.each(texts, fmt.Sprint("want ", n, " times"), func(text string) bool { return strings.Count(o.out, text) == n })
}

func (o outcome) printsFirst(text string) outcome {
	o.t.Helper()
	return o.each([]string{text}, "the output does not begin with", func(string) bool { return strings.HasPrefix(o.out, text) })
}

func (o outcome) printsOnly(text string) outcome {
	o.t.Helper()
	return o.each([]string{text}, "the output is not", func(string) bool { return o.out == text })
}

// with adds fields to an object, and returns it.
func with(base, more object) object {
	maps.Copy(base, more)
	return base
}

func ago(d time.Duration) string { return time.Now().Add(-d).UTC().Format(time.RFC3339) }

const day = 24 * time.Hour

// inventory returns three keys on two pages.
func inventory() []object {
	key := func(name string, age, used time.Duration, collected bool) object {
		k := object{"name": name, "key_id": "Exam9leKey1d", "role": "partner", "state": "active", "enabled": true, "current_version": 2,
			"accepted_versions": []int{2}, "created_time": ago(age + day), "created_by": "=jane", "scopes": []string{"orders:read", "@all"}, "last_vault_rotation": ago(age), "collected": collected, "custom_metadata": object{"contact": "ops@" + name + ".example"}}
		if used > 0 {
			k["last_used_time"] = ago(used)
		}
		return k
	}
	return []object{
		{"keys": []any{key("acme", 400*day, time.Hour, true), key("beta", 10*day, 100*day, true)}, "next": "page-1"},
		{"keys": []any{key("gamma", 3*day, 0, false)}},
	}
}

// namesOf returns the first column of a table, without its header.
func namesOf(table string) (names []string) {
	for _, row := range strings.Split(strings.TrimSpace(table), "\n")[1:] {
		names = append(names, strings.Fields(row)[0])
	}
	return names
}

func TestKeysShowsThoseThatAreAskedFor(t *testing.T) {
	vault(t, map[string]any{"inventory": inventory()})
	for line, want := range map[string]string{
		"keys":                         "acme beta gamma",
		"keys -sort=age":               "acme beta gamma",
		"keys -sort=used":              "gamma beta acme",
		"keys -older=365d":             "acme",
		"keys -unused=90d":             "beta",
		"keys -unused=3d":              "beta gamma",
		"keys -uncollected":            "gamma",
		"keys -uncollected -older=30d": "",
	} {
		code, out, errs := typed(line, "")
		if got := strings.Join(namesOf(out), " "); code != 0 || got != want || !strings.HasPrefix(out, "Name") {
			t.Errorf("%s: exit %d, %s, want %s\n%s%s", line, code, got, want, out, errs)
		}
		var rows []engine.Key
		if code, out, _ := typed(line+" -format=json", ""); code != 0 || json.Unmarshal([]byte(out), &rows) != nil || rows == nil || len(rows) != len(strings.Fields(want)) {
			t.Errorf("%s as JSON: exit %d, %s", line, code, out)
		}
	}
}

// TestKeysThatWereNotRotatedSinceTheirImport checks that -imported lists them alone, and that it
// lists none if the engine does not say which they are.
func TestKeysThatWereNotRotatedSinceTheirImport(t *testing.T) {
	made, old := object{"name": "made", "current_version": 1}, object{"name": "old", "imported": true, "current_version": 1}
	still := object{"name": "still", "imported": true, "current_version": 2, "current_imported": true}
	rotated := object{"name": "rotated", "imported": true, "current_version": 2, "current_imported": false}
	ended := object{"name": "ended", "imported": true}
	vault(t, map[string]any{"inventory": object{"keys": []any{made, still, rotated, ended}}})
	try(t, "keys -imported").exits(exitOK).printsTimes(2, "\n").prints("\nstill ")
	vault(t, map[string]any{"inventory": object{"keys": []any{made, still, old}}})
	try(t, "keys -imported").exits(exitFailed).printsOnly("").warns("-imported needs a newer version of the plugin")
}

// TestImportedKeysAreNotUnusedAtOnce checks that a key which was never used counts as unused only
// since the engine knows it, however old it was at its import.
func TestImportedKeysAreNotUnusedAtOnce(t *testing.T) {
	key := func(name string, imported time.Duration) object {
		return object{"name": name, "imported": true, "current_version": 1, "created_time": ago(1000 * day), "last_vault_rotation": ago(imported)}
	}
	vault(t, map[string]any{"inventory": object{"keys": []any{key("new", time.Minute), key("old", 91*day)}}})
	try(t, "keys -unused=90d").exits(exitOK).printsTimes(2, "\n").prints("\nold ")
}

// TestAKeyWhoseUseCouldNotBeReadIsNotUnused checks that nobody is told to take such a key for unused.
func TestAKeyWhoseUseCouldNotBeReadIsNotUnused(t *testing.T) {
	key := func(name string, unread bool) object {
		return object{"name": name, "current_version": 1, "created_time": ago(100 * day), "use_unread": unread}
	}
	vault(t, map[string]any{"evidence": object{}, "inventory": object{"keys": []any{key("unused", false), key("unread", true)}}})
	try(t, "keys -unused=90d").exits(exitOK).printsTimes(2, "\n").prints("\nunused ").warns("could not read when 1 key was last used")
	for _, line := range []string{"keys -sort=used", "report"} {
		try(t, line).printsTimes(1, "unknown")
	}
}

// TestImportedKeysAreAsOldAsTheyWere checks that a key which was imported with a secondary one, and has version 2
// therefore, is as old as in the other system. A key without a current version is not older than anything.
func TestImportedKeysAreAsOldAsTheyWere(t *testing.T) {
	key := func(name string, more object) object {
		return with(object{"name": name, "imported": true, "created_time": ago(1000 * day), "accepted_versions": []int{1, 2}}, more)
	}
	vault(t, map[string]any{"evidence": object{}, "inventory": object{"keys": []any{
		key("still", object{"current_version": 2, "current_imported": true, "last_vault_rotation": ago(day)}),
		key("rotated", object{"current_version": 3, "current_imported": false, "last_vault_rotation": ago(day)}), key("revoked", object{})}}})
	try(t, "keys -older=365d").exits(exitOK).printsTimes(2, "\n").prints("\nstill ")
	try(t, "report -max-age=365d -format=csv").prints(",1000,yes,").printsTimes(1, ",yes,")
}

func TestWhatIsTypedWronglyIsNamed(t *testing.T) {
	vault(t, map[string]any{"inventory": http.StatusForbidden})
	for line, tt := range map[string]struct {
		code int
		err  string
	}{
		"keys -sort=size":       {1, "-sort must be name, role, age or used"},
		"keys -older=yesterday": {1, `must be a duration such as "90d"`},
		"keys -older=90":        {1, "must have a unit, such as 90d"},
		"report -max-age=90":    {1, "must have a unit, such as 90d"},
		"keys acme":             {1, "too many arguments"},
		"keys -format=xml":      {1, "-format must be one of table, json, yaml, got"},
		"keys":                  {2, "your token may not read apikeys/inventory"},
		"why":                   {1, "the name of a key"},
		"why nobody":            {2, "404"},
		"handover":              {1, "expected names of keys, or -role"},
		"handover a -page=x":    {1, "-page must be a URL"},
		"incident close":        {1, "the id of an incident"},
		"incident open -mode=x": {1, "-mode must be replace, end, rotate or decide"},

		"keys -all":                              {1, "-all requires -left-behind"},
		"report -from=2026-02-01 -to=2026-02-01": {1, "-from must be a day before -to"},
		"report -from=yesterday":                 {1, "-from must be a day"},
		"ui -port=70000":                         {1, "-port must be from 1 to 65535, or 0 for a free one, got 70000"},
		"ui -port=http":                          {1, "-port"},
		"ui acme":                                {1, "too many arguments"},
	} {
		if code, out, errs := typed(line, ""); code != tt.code || !strings.Contains(errs, tt.err) || out != "" && line != "keys" {
			t.Errorf("%s: exit %d, want %d and %q\n%s%s", line, code, tt.code, tt.err, out, errs)
		}
	}
}

// TestDoctorPutsTheWorstFirst checks the order of the findings, and that doctor says what
// it could not look at.
func TestDoctorPutsTheWorstFirst(t *testing.T) {
	vault(t, map[string]any{
		"list incidents": object{"keys": []string{"leak"}, "key_info": object{"leak": object{"state": "decide", "opened_time": ago(time.Hour), "reason": "a *bold* claim"}}},
		"refusals":       object{"keys": []any{}, "known_since": ago(time.Hour)},
		"list rollovers": object{"keys": []string{"acme"}},
		"rollovers/acme": leavingAnswer("stalled", "late", day, object{"evidence": []string{"nobody has moved"}}),
		"inventory":      inventory(),
		"list roles":     object{"keys": []string{"partner"}}, "roles/partner": object{"enabled": true, "rotation_period": 0},
		"list verifiers": http.StatusForbidden,
		"list webhooks":  object{"keys": []string{}},
	})
	code, out, errs := typed("doctor", "")
	at := -1
	for _, want := range []string{"waiting for a decision", "used version 1 last and will be refused when that ends (nobody has moved)", "Version 2 of gamma", "never rotate automatically", "Well: no client of an existing key was refused in the last 24 hours for a reason that still holds (known since ", "Not checked: verifiers"} {
		next := strings.Index(out, want)
		if next <= at {
			t.Errorf("%q is not said, or not in its place", want)
		}
		at = next
	}
	if code != 3 {
		t.Errorf("exit %d, want 3: %s\n%s", code, errs, out)
	}
	try(t, "doctor -format=markdown").prints(`a \*bold\* claim`).printsFirst("- ")
}

// TestATokenThatMayReadNothingIsNoGoodNews checks that doctor fails with such a token,
// instead of saying that all is well.
func TestATokenThatMayReadNothingIsNoGoodNews(t *testing.T) {
	vault(t, map[string]any{"list incidents": 403, "list rollovers": 403, "inventory": 403, "list roles": 403, "list verifiers": 403, "list webhooks": 403})
	try(t, "doctor").exits(exitFailed).printsOnly("").warns("vault login")
}

// TestOpeningAnIncidentAsksFirst checks that nothing changes without a yes, and that the
// leaked key is never shown.
func TestOpeningAnIncidentAsksFirst(t *testing.T) {
	const leaked = "key_Exam9leKey1d_leakedLEAKEDleaked"
	vault(t, map[string]any{"incidents/i": object{"id": "i", "state": "waiting", "mode": "replace", "versions": 1, "done": 1, "successors": 1,
		"would": []any{object{"name": "acme", "versions": []int{1}, "successor": true, "in_use": "yes", "sources": []string{"eu", "default"}},
			object{"name": "globex", "versions": []int{1}, "in_use": "no", "no_successor": "rotate it"}},
		"checklist": []any{object{"item": "ended", "state": "passed", "evidence": "1 version of 1 key ended"}}}})
	try(t, "incident open -id=i -yes -reason=x", leaked+"\n").exits(exitOK).omits(leaked).
		prints("refused: eu, unnamed source", "1 version of 1 key ended").warns("globex would get no new version: rotate it")
	if code, out, errs := typed("incident open -id=i -yes -format=json", leaked+"\n"); code != 0 || !json.Valid([]byte(out)) || !strings.Contains(errs, "refused: eu") {
		t.Errorf("as JSON: exit %d\n%s%s", code, out, errs)
	}
	try(t, "incident open -id=i", leaked+"\n").exits(exitOK).warns("Nothing was changed")
}

// TestAReportHasTheAgeOfEachKeyAndWhatEnded checks each format of the report, with a
// deleted key.
func TestAReportHasTheAgeOfEachKeyAndWhatEnded(t *testing.T) {
	vault(t, map[string]any{"inventory": inventory(), "evidence": object{"complete_since": "2026-01-05T00:00:00Z", "versions": []any{
		object{"key_id": "Exam9leKey1d", "name": "acme", "role": "partner", "version": 1, "ended_time": "2026-02-01T10:00:00Z", "ended_by": "periodic", "reason": "overlap over", "state": "retired"},
		object{"key_id": "Exam9leKey9d", "name": "gone", "role": "partner", "version": 4, "ended_time": "2026-02-02T10:00:00Z", "ended_by": "alice", "reason": "=1+1 <b>left</b>", "state": "compromised"},
	}}})
	for format, words := range map[string][]string{
		"csv ":  {"acme,partner,active,2,", ",400,yes,2026-02-01 10:00,periodic,overlap over", ",10,no,,,", "gone,partner,deleted,none,,,no,"},
		"table": {"Complete since 2026-01-05 00:00 UTC", "A key is too old after 90d.", "400   yes", "overlap over", "deleted"},
		"csv":   {",90d,2026-01-05 00:00,", "\uFEFFKey,Role,State", "gone,partner,deleted", "compromised: =1+1"},
		"html":  {"<th scope=\"col\">Key</th>", "&lt;b&gt;left&lt;/b&gt;"},
		"json":  {`"complete_since": "2026-01-05T00:00:00Z"`, `"exception": true`, `"created_by": "=jane"`, `"contact": "ops@acme.example"`},
	} {
		try(t, "report -max-age=90d -format="+format).exits(exitOK).prints(words...)
	}
	// Whatever a user has chosen stays a text in a spreadsheet. An older plugin does not say who
	// has made a key, nor what it may access.
	pages := inventory()
	pages[1]["next"] = "page-2"
	old := object{"name": "old", "role": "partner", "state": "active", "current_version": 1, "custom_metadata": object{"original_name": "=Old & Co."}}
	trial := object{"name": "trial", "role": "partner", "state": "active", "current_version": 1, "scopes": []string{}, "created_by": "joe", "expire_time": "2026-03-01T00:00:00Z"}
	vault(t, map[string]any{"inventory": append(pages, object{"keys": []any{old, trial}}), "evidence": object{}})
	try(t, "report -format=csv").prints(",'=jane,never,orders:read @all,2", ",ops@acme.example,",
		",not recorded,never,not recorded,never,'=Old & Co.,,not recorded,", ",joe,2026-03-01 00:00,none,never,,,")
	// Without -max-age, the report does not say which keys are too old.
	try(t, "report").omits("Too old")
	try(t, "report -format=csv").prints("Days,Too old,Last version ended", ",400,no limit given,")
}

// TestAMailingIsSafeInASpreadsheet writes a contact that begins like a formula.
func TestAMailingIsSafeInASpreadsheet(t *testing.T) {
	vault(t, map[string]any{
		"keys/acme": object{"name": "acme", "custom_metadata": object{"contact": "=HYPERLINK(1)"}, "versions": []object{
			{"version": 3, "state": "active"}, {"version": 2, "state": "retiring", "overlap_ends": "2026-02-09T09:00:00Z"},
			{"version": 1, "state": "retiring", "overlap_ends": "2026-02-03T08:38:43.5Z"}, {"version": 0, "state": "retired", "overlap_ends": "2026-01-01T00:00:00Z"},
		}},
		"handover/acme": object{"code": "a-code", "name": "acme", "expire_time": "2126-01-12T08:00:00Z"},
	})
	try(t, "handover acme nobody -page=https://keys.example.com/").exits(exitFailed).warns("nobody").
		printsOnly("name,contact,link,last_day,old_key_ends\nacme,'=HYPERLINK(1),https://keys.example.com/#a-code,2126-01-11,2026-02-03 08:38\n")
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
