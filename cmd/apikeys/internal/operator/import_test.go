// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// importing is a Vault that accepts imports. keys has the import_key of each name.
type importing struct {
	keys map[string]string
	// disabled has the names of keys that are disabled.
	disabled map[string]bool
	// replaced has the names of keys that were rotated after their import, used those that were used,
	// and deleted those that were deleted.
	replaced, used map[string]bool
	deleted        []string
	// left is how many requests to import it still answers before it goes away. A negative
	// number means all.
	left int
}

func (v *importing) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if isEngine(w, r) {
		return
	}
	answer := func(data any) { _ = json.NewEncoder(w).Encode(object{"data": data}) }
	switch path := strings.TrimPrefix(r.URL.Path, "/v1/apikeys/"); path {
	case "roles/partner":
		answer(object{"enabled": true})
	case "roles":
		answer(object{"keys": []string{"partner", "trial"}})
	case "identify":
		answer(object{"name": "the-owner"})
	case "evidence":
		versions := []object{}
		for _, name := range v.deleted {
			versions = append(versions, object{"name": name, "state": "deleted"})
		}
		answer(object{"versions": versions})
	case "import":
		if v.left == 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		v.left--
		var body struct {
			Items []map[string]any `json:"batch_input"`
			Try   bool             `json:"dry_run"`
		}
		_ = json.NewDecoder(r.Body).Decode(&body)
		results := []any{}
		for _, item := range body.Items {
			name, key := fmt.Sprint(item["name"]), fmt.Sprint(item["import_key"])
			enabled, given := item["enabled"].(bool)
			switch {
			case v.keys[name] == key && given && enabled == v.disabled[name]:
				results = append(results, object{"name": name, "result": "failed", "error": "enabled: key exists with another value"})
			case v.keys[name] == key:
				results = append(results, object{"name": name, "result": "unchanged"})
			case v.keys[name] != "" && v.keys[name] != key:
				results = append(results, object{"name": name, "result": "failed",
					"error": fmt.Sprintf("import_key, import_sha256: key %q exists and was not made with this token; import it under another name", name)})
			case strings.HasPrefix(key, "leaked"):
				results = append(results, object{"name": name, "result": "failed", "error": "import_key, import_sha256: the token of key \"a\" is compromised for good: rotate the key, or delete it"})
			case strings.HasPrefix(key, "taken"), strings.HasPrefix(key, "race") && !body.Try:
				results = append(results, object{"name": name, "result": "failed", "error": "import_key, import_sha256: this token belongs to a key of this mount, or did and is compromised"})
			default:
				results = append(results, object{"name": name, "result": "created"})
				if !body.Try {
					v.keys[name] = key
				}
			}
		}
		answer(object{"batch_results": results})
	default:
		var body struct{ Enabled *bool }
		name, isKey := strings.CutPrefix(path, "keys/")
		if isKey && r.Method == http.MethodGet {
			if name == "keyless" {
				answer(object{"name": name, "current_version": 1})
				return
			}
			versions := []object{{"version": 2, "state": "active", "created_time": ago(time.Hour)}, {"version": 1, "state": "retiring", "created_time": ago(time.Hour)}}
			if v.replaced[name] {
				versions = slices.Insert(versions, 0, object{"version": 3, "state": "active", "created_time": ago(time.Minute)})
				versions[1]["state"] = "retiring"
			}
			if v.used[name] {
				versions[0]["use_count"] = 1
			}
			answer(object{"name": name, "imported": name != "own", "versions": versions})
			return
		}
		if isKey && r.Method == http.MethodPut && json.NewDecoder(r.Body).Decode(&body) == nil && body.Enabled != nil {
			v.disabled[name] = !*body.Enabled
			answer(object{})
			return
		}
		w.WriteHeader(http.StatusNotFound)
		_, _ = fmt.Fprint(w, `{"errors":[]}`)
	}
}

// importer starts a Vault that accepts imports, and changes to an empty folder.
func importer(t *testing.T) *importing {
	t.Helper()
	v := &importing{keys: map[string]string{}, disabled: map[string]bool{}, left: -1}
	serve(t, v.ServeHTTP)
	t.Setenv("VAULT_MAX_RETRIES", "0")
	t.Chdir(t.TempDir())
	return v
}

// write writes the file k.csv.
func write(t *testing.T, text string) {
	t.Helper()
	writeFile(t, "k.csv", text)
}

// writeFile returns the name of the file.
func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// results returns the rows of a report as line=result.
func results(t *testing.T, name string, comma rune) (all []string) {
	t.Helper()
	data, err := os.ReadFile(name)
	must(t, err)
	r := csv.NewReader(strings.NewReader(strings.TrimPrefix(string(data), "\uFEFF")))
	r.Comma = comma
	rows, err := r.ReadAll()
	if err != nil || !slices.Equal(rows[0], []string{"line", "customer", "name", "result", "error", "note"}) {
		t.Fatal(rows, err)
	}
	for _, row := range rows[1:] {
		all = append(all, row[0]+"="+row[3])
	}
	return all
}

const secret = "legacy-0123456789-"

// TestEachRowThatIsRefusedIsNamed checks that refused rows are named on the terminal and
// in the report, and that the same command imports them once they are corrected.
func TestEachRowThatIsRefusedIsNamed(t *testing.T) {
	v := importer(t)
	table := "\uFEFFFirma;Schlüssel;Notiz\nacme;" + secret + "1;\n=cmd();" + secret + "2;\n\nb;" + secret + "2;\nc;short;\nd;taken-" + secret + ";\ne;" + secret + "5;\n"
	write(t, table)
	try(t, "import -role=partner -report=out.csv -yes k.csv").exits(exitFailed).omits(secret).says(
		"Row 3, =cmd(): the key is also in row 5", "Row 5, b: the key is also in row 3", "Row 6, c: the key has 5 characters", "Row 7, d: the key is that of the-owner", "Imported 2 keys; 0 were there before, and 4 rows were refused.",
		`name from "Firma", key from "Schlüssel"`, "Unused columns: Notiz", "out.csv has the result of each row", "Correct them in k.csv, and run the same command again",
	)
	if report, _ := os.ReadFile("out.csv"); strings.Contains(string(report), secret) || !strings.Contains(string(report), ";'=cmd();") {
		t.Errorf("the report has a key, or a formula\n%s", report)
	}
	if got, want := results(t, "out.csv", ';'), []string{"2=created", "3=failed", "5=failed", "6=failed", "7=failed", "8=created"}; !slices.Equal(got, want) {
		t.Errorf("%s, want %s", got, want)
	}

	write(t, strings.NewReplacer("b;"+secret+"2", "b;"+secret+"3", "short", secret+"4", "taken-", "").Replace(table))
	if code, out, errs := typed("import -role=partner -yes k.csv", ""); code != 0 || !strings.Contains(out, "Imported 4 keys; 2 were there before, and 0 rows were refused.") || len(v.keys) != 6 {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
}

// TestARowThatIsRefusedInTheEndIsNamed checks a row that the engine accepts in the check
// before the import, but refuses in the import.
func TestARowThatIsRefusedInTheEndIsNamed(t *testing.T) {
	importer(t)
	write(t, "name,key\na,"+secret+"1\nb,short\nc,race-"+secret+"\n")
	try(t, "import -role=partner -yes k.csv").exits(exitFailed).printsTimes(1, "Row 3, b: ").printsTimes(1, "Row 4, c: ").warns("2 keys to import, 0 unchanged, 1 refused")
}

// TestKeysThatWereMixedUpCanBeMended checks that the refusals after an import with the keys
// of other customers say what to do, on the same server. A key is not to be deleted if one of
// the two customers has used it or has a new one since, or if it was never imported.
func TestKeysThatWereMixedUpCanBeMended(t *testing.T) {
	v := importer(t)
	address := os.Getenv("VAULT_ADDR")
	remove := func(name string) string {
		return "If a wrong file gave " + name + " the key of another customer, and no customer in it has used a key or got a new one since, delete " + name + " with all its keys, " +
			"and import this file again at once, because they are refused in between: vault delete -address=" + address + " apikeys/keys/" + name
	}
	keep := func(name string) string {
		return "If a wrong file gave " + name + " the key of another customer, delete no key, because customers use them: give both a new one"
	}
	const another, taken = "the engine has another key for %s. If the customer has two, import this one under another name",
		"the key is that of the-owner in the engine: if that is the same customer, name it so here, too"
	write(t, "name,key\na,"+secret+"1\nb,taken-"+secret+"2\nown,"+secret+"3\n")
	for replaced, want := range map[string][2]string{
		"nobody":    {remove("a"), remove("the-owner")},
		"a":         {keep("a"), remove("the-owner")},
		"the-owner": {keep("the-owner"), keep("the-owner")},
	} {
		v.keys = map[string]string{"a": secret + "2", "own": secret + "4"}
		for _, v.replaced = range []map[string]bool{{replaced: true}, nil} {
			v.used = map[string]bool{replaced: v.replaced == nil}
			try(t, "import -address="+address+" -role=partner -yes k.csv").prints(
				"Row 2, a: "+fmt.Sprintf(another, "a")+". "+want[0]+"\n",
				"Row 3, b: "+taken+". "+want[1]+"\n",
				"Row 4, own: "+fmt.Sprintf(another, "own")+"\n",
			)
		}
	}
}

// TestAnImportThatIsCutOffSaysWhatIsDone checks that the error and the report say which
// keys are imported, and that the same command then imports the others.
func TestAnImportThatIsCutOffSaysWhatIsDone(t *testing.T) {
	v := importer(t)
	var table strings.Builder
	table.WriteString("name,key\n")
	for i := range 1200 {
		_, _ = fmt.Fprintf(&table, "customer-%d,%s%d\n", i, secret, i)
	}
	write(t, table.String())
	v.left = 2
	if code, _, errs := typed("import -role=partner -yes k.csv", ""); code != 2 || !strings.Contains(errs, "Nothing was imported") || len(v.keys) > 0 {
		t.Errorf("before the import: exit %d, %s", code, errs)
	}
	v.left = 4
	try(t, "import -role=partner -yes -report=out.csv k.csv").exits(exitFailed).warns("at least 500 keys are in the engine. Run the same command again to continue")
	rows := results(t, "out.csv", ',')
	if len(rows) != 1200 || rows[499] != "501=created" || rows[500] != "502=unknown" || rows[1199] != "1201=waiting" {
		t.Errorf("%d rows: %s", len(rows), rows[max(0, len(rows)-1):])
	}
	v.left = -1
	try(t, "import -role=partner -yes k.csv").exits(exitOK).prints("Imported 700 keys; 500 were there before")
}

// TestNoKeyIsDisabledWithoutAYes checks what is asked, and that only a yes disables keys.
func TestNoKeyIsDisabledWithoutAYes(t *testing.T) {
	v := importer(t)
	v.keys = map[string]string{"a": secret + "1", "b": secret + "2"}
	for _, tt := range []struct {
		more, flags, stdin, says string
		disabled                 int
	}{
		{"", "", "yes\n", "For 1, the customer is blocked in k.csv, but the key is enabled: run the same command with -disable", 0},
		{"", " -disable -dry-run", "yes\n", "1 key to disable, because the customer is blocked in k.csv: a.", 0},
		{"", " -disable", "no\n", "Disable 1 key?", 0},
		{"c," + secret + "3,yes\n", " -disable", "no\n", "Import 1 key, and disable 1 key?", 0},
		{"", " -disable", "no\n", "Nothing was imported or disabled.", 0},
		{"", " -disable", "yes\n", "Disabled 1 key.", 1},
	} {
		write(t, "name,key,enabled\na,"+secret+"1,no\nb,"+secret+"2,yes\n"+tt.more)
		_, out, errs := typed("import -role=partner"+tt.flags+" k.csv", tt.stdin)
		if !strings.Contains(out+errs, tt.says) || len(v.disabled) != tt.disabled || v.disabled["b"] {
			t.Errorf("import%s, answered %q: disabled %v, want %d and %q\n%s%s", tt.flags, tt.stdin, v.disabled, tt.disabled, tt.says, out, errs)
		}
	}
}

// TestNewKeysOfBlockedCustomersAreNamed checks that the command says which new keys will not work,
// or not for ever, before it imports them.
func TestNewKeysOfBlockedCustomersAreNamed(t *testing.T) {
	v := importer(t)
	table := "name,key,Status,blocked_at\n"
	for i := range 12 {
		table += fmt.Sprintf("c%d,%s%d,0,\n", i, secret, i)
	}
	write(t, table+"d,"+secret+"x,1,2999-01-01\ne,"+secret+"y,1,\n")
	for _, flags := range []string{" -dry-run", ""} {
		try(t, "import -role=partner -map=enabled=Status"+flags+" k.csv", "no\n").warns(
			"12 of them are disabled, because the file says that their customers are blocked: c0, c1, c2, c3, c4, c5, c6, c7, c8, c9 and 2 more.\n",
			"1 of them gets an end, because the file says from when on the customer is blocked: d.\n",
		)
	}
	if len(v.keys) > 0 {
		t.Error("keys were imported")
	}
	write(t, "name,key,active\na,kQ3vN8tYw2LxR5mZp0HsBd7J,yes\n")
	try(t, "import -role=partner -dry-run k.csv").omits("of them")
}

// TestNewKeysThatNeedALookAreNamed checks that the command says before it asks, and the report says of
// each row, which customers were deleted before and which keys can be guessed or have ended. Two
// identical rows are one customer.
func TestNewKeysThatNeedALookAreNamed(t *testing.T) {
	v := importer(t)
	v.deleted = []string{"gone", "other"}
	const hard = "kQ3vN8tYw2LxR5mZp0HsBd7JfUc4EaG"
	write(t, "name,key,expires\ngone,"+hard+"1,\nweak,0000000000000000,\nended,"+hard+"2,2020-01-01\ntwice,"+hard+"3,\ntwice,"+hard+"3,\n")
	try(t, "import -role=partner -yes -report=out.csv k.csv").exits(exitOK).warns(
		"4 keys to import, 1 unchanged, 0 refused.", "1 of them was deleted here before, and would work again: gone.", "1 of them has a key that looks easy to guess. Replace it first: weak.",
		"1 of them has a date in the file that is over. The engine refuses it, as long as you write no later expire_time: ended.",
	)
	report, err := os.ReadFile("out.csv")
	for _, want := range []string{"gone,created,,a key of this name was deleted before\n", "weak,created,,the key looks easy to guess\n", "twice,unchanged,,the same as row 5\n"} {
		if err != nil || !strings.Contains(string(report), want) {
			t.Errorf("the report does not say %q: %s %v", want, report, err)
		}
	}
}

// TestACustomerWithoutAKeyGetsANewOne checks that a row without a usable key comes with the command
// that makes one, and counts as done when there is one.
func TestACustomerWithoutAKeyGetsANewOne(t *testing.T) {
	importer(t)
	write(t, "name,key\nkeyless,\n")
	try(t, "import -role=partner -yes k.csv").exits(exitOK).warns("0 keys to import, 1 unchanged, 0 refused.")
	write(t, "name,key\nnone/yet,\n")
	try(t, "import -role=partner -yes k.csv").exits(exitFailed).prints("apikeys/keys/none-yet role=partner\n", "apikeys handover none-yet\n")
	write(t, "name,key,role\nnone/yet,,trial\n")
	try(t, "import -role=partner -yes k.csv").prints("apikeys/keys/none-yet role=trial\n")
}

// TestAKeyThatHasLeakedIsLeftOut checks that the command does not advise to delete the key of a
// customer whose old one has leaked.
func TestAKeyThatHasLeakedIsLeftOut(t *testing.T) {
	importer(t)
	write(t, "name,key\na,leaked-"+secret+"\n")
	try(t, "import -role=partner -yes k.csv").prints("Row 2, a: this key was revoked here, or has leaked, and never works again: delete the row.").omits("vault delete")
}

// TestKeysThatAreNamesInJSONAreNotShown reads entries that have more keys as the names of fields.
func TestKeysThatAreNamesInJSONAreNotShown(t *testing.T) {
	importer(t)
	var entries strings.Builder
	for i := range 30 {
		_, _ = fmt.Fprintf(&entries, `{"name":"c%[1]d","key":"%[2]s%[1]d","plan%[1]d":1,"tokens":{"%[2]sx%[1]d":{"on":true}},`+
			`"%[2]sy%[1]d":1,"alte Schlüssel":{"%[2]sz%[1]d":1},"blocked":{"%[2]sb%[1]d":1}}`+"\n", i, secret)
	}
	list := "[" + strings.ReplaceAll(strings.TrimSpace(entries.String()), "\n", ",") + "]"
	for _, text := range []string{entries.String(), list, strings.ReplaceAll(list, `"key"`, `"none"`)} {
		write(t, text)
		got := try(t, "import -role=partner -dry-run k.csv").omits(secret).warns("plan1")
		if strings.Contains(text, `"key"`) {
			got.warns("plan19 and 10 more. To store")
		}
	}
}

func TestWhatAnImportNeedsIsAskedFor(t *testing.T) {
	importer(t)
	write(t, "name,key\na,"+secret+"1\n")
	writeFile(t, "status.csv", "name,key,Status\na,"+secret+"1,blocked\n")
	writeFile(t, "quoted.csv", "name,key\na,'-"+secret+"1\n")
	writeFile(t, "states.csv", "name,key,active,Status,locked_at\na,"+secret+"1,yes,blocked,\n")
	writeFile(t, "ends.csv", "name,key,Vertragsende\na,"+secret+"1,2025-12-31\n")
	for line, tt := range map[string]struct {
		code int
		err  string
	}{
		"import -role=partner ends.csv":                                                        {0, `If the column Vertragsende says who is blocked, or when a key ends, add -map="expires=Vertragsende".`},
		"import -role=partner -map=expires=Vertragsende ends.csv":                              {0, "1 of them has a date in the file that is over"},
		"import -role=partner states.csv":                                                      {0, `If the columns Status, locked_at say who is blocked, add -map="enabled=active,enabled=Status,disabled=locked_at".`},
		"import -role=partner -disable -dry-run -map=enabled=active,enabled=Status states.csv": {0, `enabled from "Status"`},
		"import -role=partner quoted.csv":                                                      {0, "The ' before 1 key, which programs write for spreadsheets, is ignored."},
		"import k.csv":                                                                         {1, "-role is missing: it says how the keys rotate. Roles: partner, trial"},
		"import -role=nobody k.csv":                                                            {2, "there is no such role. Roles: partner, trial"},
		"import -role=partner -dates=us k.csv":                                                 {1, "-dates must be dmy, for the day first, or mdy"},
		"import -role=partner -report=k.csv -yes k.csv":                                        {1, "-report must be another file"},
		"import -role=partner .":                                                               {1, "is a directory"},
		"import -role=partner none.csv":                                                        {2, "no such file"},
		"import -role=partner -metadata=Plan k.csv":                                            {0, "There is no column Plan"},
		"import -role=partner status.csv":                                                      {0, `If the column Status says who is blocked, add -map="enabled=Status". Otherwise the keys of blocked customers work again.`},
		"import -role=partner -report=no/way -yes k.csv":                                       {2, "-report: open"},
		"import -role=partner -disable status.csv":                                             {1, "-disable needs a column that marks blocked customers: name it, as in -map=enabled=Status"},
	} {
		try(t, line, "no\n").exits(tt.code).warns(tt.err)
	}
	if code, out, errs := typed("import -role=partner -yes -format=json -", "name,key\na,"+secret+"1\nb,\n"); code != 2 || !strings.Contains(out, `"created": 1`) || !strings.Contains(out, `"row": 3`) || !json.Valid([]byte(out)) {
		t.Errorf("the standard input: exit %d\n%s%s", code, out, errs)
	}
}

// full is an output that accepts left writes, and then fails.
type full struct {
	strings.Builder
	left int
}

func (f *full) Write(p []byte) (int, error) {
	if f.left--; f.left < 0 {
		return 0, errors.New("no space left")
	}
	return f.Builder.Write(p)
}

// TestNoCodeIsLostWithoutAWord checks that handover names the keys without a code and goes
// on with the others. If a code cannot be written, it says which one is lost.
func TestNoCodeIsLostWithoutAWord(t *testing.T) {
	answers := map[string]any{"handover/secret": http.StatusForbidden}
	for _, name := range []string{"a", "b", "c"} {
		answers["handover/"+name] = object{"code": "code-" + name, "name": name, "expire_time": "2026-01-12T00:00:00Z"}
	}
	asked := vault(t, answers)
	try(t, "handover a nobody secret b").exits(exitFailed).prints("a,,code-a,", "b,,code-b,").warns(
		"No code for nobody: there is no such key", "No code for secret: your token may not", "\n2 codes were made and written; 2 keys have no code\n",
		`path "apikeys/handover/+"`, "policies handover.hcl")
	// xargs passes on the line ends of a list from Windows.
	tryArgs(t, "handover", "a\r", "\r", "b\r").exits(exitOK).printsTimes(2, "code-")
	for writes, want := range map[int]string{0: "No code was made", 2: "1 code was made and written before; the code for b is lost. Run the command again: new codes replace"} {
		before := asked.Load()
		var errs strings.Builder
		out := &full{left: writes}
		code := Commands(Streams{In: strings.NewReader(""), Out: out, Err: &errs})["handover"].Run([]string{"a", "b", "c"})
		if code != 2 || !strings.Contains(errs.String(), want) || writes == 0 && asked.Load() != before {
			t.Errorf("after %d writes: exit %d, %s", writes, code, errs.String())
		}
	}
}

// TestFormulasStayText checks that no cell becomes a formula, whichever character the
// spreadsheet takes as the end of a cell.
func TestFormulasStayText(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"=1": "'=1", " +1": " '+1", "a;=1": "a;'=1", "a@b.example": "a@b.example", "a|-1": "a|'-1", "A-B": "A-B", "a;b@c.example": "a;b@c.example", "\t=1": "\uFFFD=1"} {
		if got := cell(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}
