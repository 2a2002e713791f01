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

// vault starts a Vault with these answers by path below the mount, and 404 for all other
// paths. An answer is data, several pages of data, or the status of a refusal. It returns
// the number of requests, without those for the version of the plugin.
func vault(t *testing.T, answers map[string]any) *atomic.Int64 {
	t.Helper()
	asked := &atomic.Int64{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
			w.WriteHeader(status)
			_, _ = fmt.Fprint(w, `{"errors":["1 error occurred:\n\t* permission denied\n\n"]}`)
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
	}))
	t.Cleanup(server.Close)
	t.Setenv("VAULT_ADDR", server.URL)
	t.Setenv("VAULT_TOKEN", "a-token")
	t.Setenv("VAULT_MAX_RETRIES", "0")
	return asked
}

// typed runs a command as it is typed.
func typed(line, stdin string) (code int, stdout, stderr string) {
	var out, err strings.Builder
	all := Commands(Streams{In: strings.NewReader(stdin), Out: &out, Err: &err})
	name, rest, _ := strings.Cut(line, " ")
	if all[name] == nil {
		verb, more, _ := strings.Cut(rest, " ")
		name, rest = name+" "+verb, more
	}
	code = all[name].Run(strings.Fields(rest))
	return code, out.String(), err.String()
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
		var names []string
		for i, row := range strings.Split(strings.TrimSpace(out), "\n") {
			if fields := strings.Fields(row); i > 0 && len(fields) > 0 {
				names = append(names, fields[0])
			}
		}
		if got := strings.Join(names, " "); code != 0 || got != want || !strings.HasPrefix(out, "Name") {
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
	if code, out, errs := typed("keys -imported", ""); code != exitOK || strings.Count(out, "\n") != 2 || !strings.Contains(out, "\nstill ") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	vault(t, map[string]any{"inventory": object{"keys": []any{made, still, old}}})
	if code, out, errs := typed("keys -imported", ""); code != exitFailed || out != "" || !strings.Contains(errs, "-imported needs a newer version of the plugin") {
		t.Errorf("an engine that does not say it: exit %d\n%s%s", code, out, errs)
	}
}

// TestImportedKeysAreNotUnusedAtOnce checks that a key which was never used counts as unused only
// since the engine knows it, however old it was at its import.
func TestImportedKeysAreNotUnusedAtOnce(t *testing.T) {
	key := func(name string, imported time.Duration) object {
		return object{"name": name, "imported": true, "current_version": 1, "created_time": ago(1000 * day), "last_vault_rotation": ago(imported)}
	}
	vault(t, map[string]any{"inventory": object{"keys": []any{key("new", time.Minute), key("old", 91*day)}}})
	if code, out, errs := typed("keys -unused=90d", ""); code != exitOK || strings.Count(out, "\n") != 2 || !strings.Contains(out, "\nold ") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
}

// TestAKeyWhoseUseCouldNotBeReadIsNotUnused checks that nobody is told to take such a key for unused.
func TestAKeyWhoseUseCouldNotBeReadIsNotUnused(t *testing.T) {
	key := func(name string, unread bool) object {
		return object{"name": name, "current_version": 1, "created_time": ago(100 * day), "use_unread": unread}
	}
	vault(t, map[string]any{"evidence": object{}, "inventory": object{"keys": []any{key("unused", false), key("unread", true)}}})
	code, out, errs := typed("keys -unused=90d", "")
	if code != exitOK || strings.Count(out, "\n") != 2 || !strings.Contains(out, "\nunused ") || !strings.Contains(errs, "could not read when 1 key was last used") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	for _, line := range []string{"keys -sort=used", "report"} {
		if _, out, errs := typed(line, ""); strings.Count(out, "unknown") != 1 {
			t.Errorf("%s:\n%s%s", line, out, errs)
		}
	}
}

// TestImportedKeysAreAsOldAsTheyWere checks that a key which was imported with a secondary one, and has version 2
// therefore, is as old as in the other system. A key without a current version is not older than anything.
func TestImportedKeysAreAsOldAsTheyWere(t *testing.T) {
	key := func(name string, more object) object {
		maps.Copy(more, object{"name": name, "imported": true, "created_time": ago(1000 * day), "accepted_versions": []int{1, 2}})
		return more
	}
	vault(t, map[string]any{"evidence": object{}, "inventory": object{"keys": []any{
		key("still", object{"current_version": 2, "current_imported": true, "last_vault_rotation": ago(day)}),
		key("rotated", object{"current_version": 3, "current_imported": false, "last_vault_rotation": ago(day)}), key("revoked", object{})}}})
	if code, out, errs := typed("keys -older=365d", ""); code != exitOK || strings.Count(out, "\n") != 2 || !strings.Contains(out, "\nstill ") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	if _, out, errs := typed("report -max-age=365d -format=csv", ""); !strings.Contains(out, ",1000,yes,") || strings.Count(out, ",yes,") != 1 {
		t.Errorf("%s%s", out, errs)
	}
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
	if _, out, _ := typed("doctor -format=markdown", ""); !strings.Contains(out, `a \*bold\* claim`) || !strings.HasPrefix(out, "- ") {
		t.Errorf("the message is\n%s", out)
	}
}

// TestATokenThatMayReadNothingIsNoGoodNews checks that doctor fails with such a token,
// instead of saying that all is well.
func TestATokenThatMayReadNothingIsNoGoodNews(t *testing.T) {
	vault(t, map[string]any{"list incidents": 403, "list rollovers": 403, "inventory": 403, "list roles": 403, "list verifiers": 403, "list webhooks": 403})
	if code, out, errs := typed("doctor", ""); code != 2 || out != "" || !strings.Contains(errs, "vault login") {
		t.Errorf("exit %d: %s\n%s", code, errs, out)
	}
}

// TestOpeningAnIncidentAsksFirst checks that nothing changes without a yes, and that the
// leaked key is never shown.
func TestOpeningAnIncidentAsksFirst(t *testing.T) {
	const leaked = "key_Exam9leKey1d_leakedLEAKEDleaked"
	vault(t, map[string]any{"incidents/i": object{"id": "i", "state": "waiting", "mode": "replace", "versions": 1, "done": 1, "successors": 1,
		"would": []any{object{"name": "acme", "versions": []int{1}, "successor": true, "in_use": "yes", "sources": []string{"eu", "default"}},
			object{"name": "globex", "versions": []int{1}, "in_use": "no", "no_successor": "rotate it"}},
		"checklist": []any{object{"item": "ended", "state": "passed", "evidence": "1 version of 1 key ended"}}}})
	code, out, errs := typed("incident open -id=i -yes -reason=x", leaked+"\n")
	if code != 0 || !strings.Contains(out, "refused: eu, unnamed source") || !strings.Contains(out, "1 version of 1 key ended") || strings.Contains(out+errs, leaked) ||
		!strings.Contains(errs, "globex would get no new version: rotate it") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	if code, out, errs := typed("incident open -id=i -yes -format=json", leaked+"\n"); code != 0 || !json.Valid([]byte(out)) || !strings.Contains(errs, "refused: eu") {
		t.Errorf("as JSON: exit %d\n%s%s", code, out, errs)
	}
	if code, _, errs := typed("incident open -id=i", leaked+"\n"); code != 0 || !strings.Contains(errs, "Nothing was changed") {
		t.Errorf("without an answer: exit %d, %s", code, errs)
	}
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
		code, out, errs := typed("report -max-age=90d -format="+format, "")
		for _, want := range words {
			if code != 0 || !strings.Contains(out, want) {
				t.Errorf("%s: exit %d, no %q: %s\n%s", format, code, want, errs, out)
			}
		}
	}
	// Whatever a user has chosen stays a text in a spreadsheet. An older plugin does not say who
	// has made a key, nor what it may access.
	pages := inventory()
	pages[1]["next"] = "page-2"
	old := object{"name": "old", "role": "partner", "state": "active", "current_version": 1, "custom_metadata": object{"original_name": "=Old & Co."}}
	trial := object{"name": "trial", "role": "partner", "state": "active", "current_version": 1, "scopes": []string{}, "created_by": "joe", "expire_time": "2026-03-01T00:00:00Z"}
	vault(t, map[string]any{"inventory": append(pages, object{"keys": []any{old, trial}}), "evidence": object{}})
	_, out, _ := typed("report -format=csv", "")
	for _, want := range []string{",'=jane,never,orders:read @all,2", ",ops@acme.example,", ",not recorded,never,not recorded,never,'=Old & Co.,,not recorded,", ",joe,2026-03-01 00:00,none,never,,,"} {
		if !strings.Contains(out, want) {
			t.Errorf("the spreadsheet has no %q:\n%s", want, out)
		}
	}
	// Without -max-age, the report does not say which keys are too old.
	if _, out, _ := typed("report", ""); strings.Contains(out, "Too old") {
		t.Errorf("the table is\n%s", out)
	}
	if _, out, _ := typed("report -format=csv", ""); !strings.Contains(out, "Days,Too old,Last version ended") || !strings.Contains(out, ",400,no limit given,") {
		t.Errorf("the spreadsheet is\n%s", out)
	}
	if code, _, errs := typed("report -from=2026-02-01 -to=2026-02-01", ""); code != 1 || !strings.Contains(errs, "-from must be a day before -to") {
		t.Errorf("exit %d: %s", code, errs)
	}
	if code, _, errs := typed("report -from=yesterday", ""); code != 1 || !strings.Contains(errs, "-from must be a day") {
		t.Errorf("exit %d: %s", code, errs)
	}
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
	code, out, errs := typed("handover acme nobody -page=https://keys.example.com/", "")
	if want := "name,contact,link,last_day,old_key_ends\nacme,'=HYPERLINK(1),https://keys.example.com/#a-code,2126-01-11,2026-02-03 08:38\n"; out != want || code != 2 || !strings.Contains(errs, "nobody") {
		t.Errorf("exit %d, %q, want %q: %s", code, out, want, errs)
	}
}
