// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

const (
	key    = "a-key-of-a-customer-"
	digest = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
)

// rowsOf opens a file that can be read to its end, and returns its rows.
func rowsOf(t *testing.T, text string, o Options) (f *File, rows []Row) {
	t.Helper()
	f, err := Open(strings.NewReader(text), o)
	if err != nil {
		t.Fatalf("%.200s: %v", text, err)
	}
	for row, err := range f.Rows() {
		if err != nil {
			t.Fatalf("%.200s: %v", text, err)
		}
		rows = append(rows, row)
	}
	return f, rows
}

// read returns the rows of a file as "name=key", or "line: fault".
func read(t *testing.T, text string, o Options) []string {
	t.Helper()
	f, err := Open(strings.NewReader(text), o)
	if err != nil {
		return []string{"error: " + err.Error()}
	}
	var rows []string
	for row, err := range f.Rows() {
		switch {
		case err != nil:
			rows = append(rows, "error: "+err.Error())
		case row.Fault != "":
			rows = append(rows, fmt.Sprintf("%d: %s", row.Line, row.Fault))
		case row.Repeats > 0:
			rows = append(rows, fmt.Sprintf("%d repeats %d", row.Line, row.Repeats))
		default:
			given := row.Item["import_key"]
			if given == nil {
				given = row.Item["import_sha256"]
			}
			says := fmt.Sprintf("%s=%v", row.Name, given)
			if row.Item["enabled"] == false {
				says += " is blocked"
			}
			if more, ok := row.Item["import_previous"].([]string); ok {
				says += " and " + strings.Join(more, " ")
			}
			rows = append(rows, strings.ReplaceAll(says, key, ""))
		}
	}
	return rows
}

func wantTexts(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n%q, want\n%q", what, got, want)
	}
}

// TestFilesAsPeopleHaveThem reads small files in all forms, with and without faults.
func TestFilesAsPeopleHaveThem(t *testing.T) {
	t.Parallel()
	table := "Customer;API key\r\nMüller & Söhne;" + key + "1\r\n;\r\n\"b;c\";" + key + "2\r\n"
	encoded := func(e encoding.Encoding, text string) string {
		text, err := e.NewEncoder().String(text)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	utf16, latin := encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), table), encoded(charmap.Windows1252, table)
	polish := encoded(charmap.Windows1250, "name,key\nŁódź,"+key+"1\n")
	want := []string{"muller-sohne=1", "b-c=2"}
	for name, tt := range map[string]struct {
		text string
		o    Options
		want []string
	}{
		"semicolons":                   {table, Options{}, want},
		"with a byte-order mark":       {"\xEF\xBB\xBF" + table, Options{}, want},
		"UTF-16 with a mark":           {utf16, Options{}, want},
		"UTF-16 without one":           {utf16[2:], Options{}, want},
		"Windows-1252":                 {latin, Options{}, want},
		"Windows-1250, if one says so": {polish, Options{Encoding: charmap.Windows1250}, []string{"lodz=1"}},
		"carriage returns alone":       {strings.ReplaceAll(table, "\r\n", "\r"), Options{}, want},
		"JSON lines with commas":       {"{\"name\":\"acme\",\"key\":\"" + key + "1\"},\n{\"name\":\"b\",\"key\":\"" + key + "2\"},\n{\"name\"\n", Options{}, []string{"acme=1", "b=2", "3: the line is not valid JSON: correct it"}},
		"a title above the header":     {"Customers of 2026;\r\n\r\n" + table, Options{}, want},
		"tabs":                         {"name\tkey\nacme\t" + key + "1\n", Options{}, []string{"acme=1"}},
		"columns of other names":       {"cust_ref,apiSecretValue\nacme," + key + "1\n", Options{Columns: map[string]string{FieldName: "cust_ref", FieldKey: "apiSecretValue"}}, []string{"acme=1"}},
		"AWS API Gateway":              {"name,key,description,Enabled,usageplanIds\nacme," + key + "1,x,TRUE,\"a,b\"\n", Options{}, []string{"acme=1"}},
		"Kong":                         {"_format_version: \"3.0\"\nconsumers:\n- username: acme\n  keyauth_credentials:\n  - key: " + key + "1\n- username: b\n", Options{}, []string{"acme=1", "2: this consumer has no key"}},
		"JSON":                         {`[{"name":"acme","apiKey":"` + key + `1"},{"name":"b","apiKey":"` + key + `2"}]`, Options{}, []string{"acme=1", "b=2"}},
		"JSON with a list inside":      {`{"total":1,"items":[{"name":"acme","value":"` + key + `1"}]}`, Options{}, []string{"acme=1"}},
		"JSON lines":                   {"{\"name\":\"acme\",\"key\":\"" + key + "1\"}\n{\"name\":\"b\",\"key\":\"" + key + "2\"}\n", Options{}, []string{"acme=1", "b=2"}},
		"JSON that is cut off":         {`[{"name":"acme","key":"` + key + `1"},{"na`, Options{}, []string{"acme=1", "error: the JSON is cut off behind entry 1: export it again"}},
		"digests": {"name,sha256\nacme," + digest + "\nb,sha256:f" + digest[1:] + "\nc,$2b$12$abc\n", Options{}, []string{"acme=" + digest, "b=sha256:f" + digest[1:],
			"4: the digest is not a SHA-256 in hex or base64: of other digests no key can be imported, give the customer a new one"}},
		"a workbook":                   {"PK\x03\x04\x00", Options{}, []string{"error: the file is a workbook: save it as CSV in the spreadsheet, and import that"}},
		"a zip archive":                {"PK\x03\x04" + strings.Repeat("\x00", 26) + "customers.csv", Options{}, []string{"error: the file is a zip archive: unpack it, and import what is in it"}},
		"a workbook of Excel":          {"PK\x03\x04" + strings.Repeat("\x00", 26) + "[Content_Types].xml", Options{}, []string{"error: the file is a workbook: save it as CSV in the spreadsheet, and import that"}},
		"YAML":                         {"# customers\n- name: acme\n  key: 012345678901234567\n- name: b, c\n  key: " + key + "2\n", Options{}, []string{"acme=012345678901234567", "b-c=2"}},
		"YAML that is broken":          {"- name: acme\n\tkey: " + key + "1\n", Options{}, []string{"error: " + errYAML.Error()}},
		"JSON below a comment":         {"// export\n[{\"name\":\"acme\",\"key\":\"" + key + "1\"}]", Options{}, []string{"acme=1"}},
		"JSON in Markdown":             {"```json\r\n{\"items\":[{\"name\":\"acme\",\"key\":\"" + key + "1\"}]}\r\n```\r\n", Options{}, []string{"acme=1"}},
		"a column named #":             {"#,name,key\n1,acme," + key + "1\n", Options{}, []string{"acme=1"}},
		"accents alone differ":         {"name,key\nMüller," + key + "1\nMuller," + key + "2\n", Options{}, []string{"muller=1", "3: the name comes to Muller, which differs only in case from that in row 2, so that commands would confuse them: change it"}},
		"other scripts":                {"name,key,Customer ID,email\nООО Ромашка 97," + key + "1,4711,a@b.example\n株式会社 A," + key + "2,,c@d.example\n株式会社 B," + key + "3,,\n", Options{}, []string{"4711=1", "c@d.example=2", "customer-f1b8fe6d9d=3"}},
		"new customers":                {"Customers;\nname;email\nacme;a@b.example\n", Options{Create: true}, []string{"acme=<nil>"}},
		"new customers in JSON":        {`{"list":[{"name":"acme"},{"name":"b","keys":[{"key":"` + key + `2"}]}]}`, Options{Create: true}, []string{"acme=<nil>", "b=2"}},
		"nothing":                      {" \r\n\r\n", Options{}, []string{"error: the file is empty"}},
		"one column":                   {"name\nacme\n", Options{}, []string{"error: the file is not a table with at least two columns, one for the customer and one for the key, and neither JSON nor YAML"}},
		"a header alone":               {"name,key\n", Options{}, []string{"error: the file has no customers, only the names of columns"}},
		"no header that we know":       {"foo,bar\nacme," + key + "1\n", Options{}, []string{`error: no column is known to have the customer or the key: the columns in row 1 are "foo", "bar". Say which one has it, such as -map=name=COLUMN,key=COLUMN`}},
		"a column that is there twice": {"name,key,key\nacme," + key + "1,x\n", Options{}, []string{"acme=1"}},
		"bad rows among good ones": {"name,key\nacme," + key + "1\n," + key + "2\nb,\n???," + key + "3\nACME," + key + "4\nc," + key + "5\n", Options{}, []string{
			"acme=1", "3: the name is empty: type one", "4: the key is empty: fill it in, or give the customer a new one",
			"5: no part of the name can be the name of a key: write it in Latin letters or digits",
			"6: the name comes to ACME, which differs only in case from that in row 2, so that commands would confuse them: change it", "c=5"}},
		"errors of a spreadsheet": {"name,key\na,#NV\nb,#N/A\nc,#REF!\n", Options{}, []string{"2: the key is an error of a spreadsheet: take it from the first export",
			"3: the key is an error of a spreadsheet: take it from the first export", "4: the key is an error of a spreadsheet: take it from the first export"}},
		"a time that nobody can tell": {"name,key,expires\nacme," + key + "1,03/04/26\n", Options{}, []string{"2: the date in the column expires may begin with the day or with the month: say -dates=dmy or -dates=mdy, or write it as 2026-12-31"}},
	} {
		wantTexts(t, name, read(t, tt.text, tt.o), tt.want...)
	}
}

// TestAQuoteThatIsNeverClosedIsNamed checks that only the row with the quote is refused.
func TestAQuoteThatIsNeverClosedIsNamed(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	text.WriteString("name,key\nacme," + key + "1\nb,\"" + key + "2\n")
	for i := range 4000 {
		_, _ = fmt.Fprintf(&text, "c%d,%s3%d\n", i, key, i)
	}
	got := read(t, text.String(), Options{})
	if len(got) != 4002 || got[0] != "acme=1" || !strings.Contains(got[1], "a quote in this row is not closed") || got[2] != "c0=30" {
		t.Errorf("%d rows, %.300s", len(got), got)
	}
}

// TestStrayQuotesMakeNoNameOfAKey checks that a misplaced quote does not move a key into
// the column of names, where it would be stored and shown in clear.
func TestStrayQuotesMakeNoNameOfAKey(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		rows  string
		names []string
	}{
		"closed two rows later": {"\"Foo Ltd," + key + "1\nBar," + key + "2\nBaz\"," + key + "3\nlast," + key + "4\n", []string{"", "Bar", "Baz\"", "last"}},
		"closed too late":       {"\"Foo Ltd," + key + "1\"\"x\nlast," + key + "4\n", []string{"", "last"}},
		"closed in the key":     {"\"Foo, " + key + "\"1\nlast," + key + "4\n", []string{"", "last"}},
		"quotes that are text":  {"\"Big\" Co," + key + "1\n5\" pipes," + key + "2\n\"a \"\"b\"\"\"," + key + "3\n", []string{"", "5\" pipes", "a \"b\""}},
		"in notes of two rows":  {"acme," + key + "1,\"5 inch\nbar," + key + "2,\"6 inch\nlast," + key + "4,\n", []string{"", "", "last"}},
		"quotes further down":   {"\"open," + key + "1\n" + strings.Repeat("x,\"\"\n", 25) + "last," + key + "4\n", append(append([]string{""}, slices.Repeat([]string{"x"}, 25)...), "last")},
		"before a long line":    {"\"open," + key + "1\n" + strings.Repeat("x", 1<<20) + "\nlast," + key + "4\n", []string{"", "", "last"}},
		"a name of two lines":   {"\"Foo, Inc.\nBerlin\"," + key + "1,\nlast," + key + "4,\n", []string{"Foo, Inc. Berlin", "last"}},
		"a note that has a row": {"acme," + key + "1,\"one\nbar," + key + "2,two\"\nlast," + key + "4,\n", []string{"", "bar", "last"}},
		"a note of two lines":   {"acme," + key + "1,\"one\ntwo\"\nlast," + key + "4,\n", []string{"acme", "last"}},
	} {
		_, rows := rowsOf(t, "name,key,notes\n"+tt.rows, Options{})
		var names []string
		for _, row := range rows {
			names = append(names, row.Original)
			if strings.Contains(row.Original+row.Name+row.Fault, key) || row.Original == "" && row.Fault == "" {
				t.Errorf("%s: line %d shows a key, or has no fault: %+v", name, row.Line, row)
			}
		}
		wantTexts(t, name, names, tt.names...)
	}
}

// TestALegacyTextShowsANameOfIt checks that a text which is not UTF-8 comes with a name
// from it, so that people can see whether it was read correctly.
func TestALegacyTextShowsANameOfIt(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"name,key\na," + key + "1\n\xa3\xf3d\x9f," + key + "2\n": "£ódŸ", "name,key\nŁódź," + key + "1\n": ""} {
		if f, err := Open(strings.NewReader(text), Options{}); err != nil || f.Sample != want {
			t.Errorf("%v, %v, want %s", f, err, want)
		}
	}
}

// TestDigestsAreNotTakenForKeys checks that Hashed is set if all keys of a file look like
// digests.
func TestDigestsAreNotTakenForKeys(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{"name,key\na," + digest + "\nb,\n": true, "name,key\na," + digest + "\nb," + key + "\n": false, "name,sha256\na," + digest + "\n": false} {
		if f, err := Open(strings.NewReader(text), Options{}); err != nil || f.Hashed != want {
			t.Errorf("%s: %v, %v", text, f, err)
		}
	}
	wantTexts(t, "with -map", read(t, "name,key\na,"+digest+"\n", Options{Columns: map[string]string{FieldDigest: "key"}}), "a="+digest)
}

func TestWhatARowCanHave(t *testing.T) {
	t.Parallel()
	f, rows := rowsOf(t, "Name,Key,E-Mail,Created,Active,Plan,Scopes,Notes,Kunden Nr.\n\"Super Mega Co., Ltd.\","+key+"1,a@b.example,2021-05-31,no,gold,read write,x,47\n",
		Options{Role: "partner", Metadata: []string{"Plan", "Kunden Nr"}})
	wantTexts(t, "unused", f.Unused, "Notes")
	for _, row := range rows {
		got, err := json.Marshal(row.Item)
		want := `{"custom_metadata":{"Plan":"gold","contact":"a@b.example","kunden-nr":"47","original_name":"Super Mega Co., Ltd."},"enabled":false,"import_created_time":"2021-05-31T00:00:00Z",` +
			`"import_key":"` + key + `1","name":"super-mega-co-ltd","role":"partner","scopes":["read","write"]}`
		if string(got) != want || err != nil {
			t.Errorf("%s, %v, want\n%s", got, err, want)
		}
	}
}

// TestABlockedCustomerStaysBlocked checks that columns and words of many kinds disable the
// key of a blocked customer. A column that may say so but is not read is named in Status.
func TestABlockedCustomerStaysBlocked(t *testing.T) {
	t.Parallel()
	state := Options{Columns: map[string]string{FieldEnabled: "Status"}}
	for name, tt := range map[string]struct {
		header, cells string
		o             Options
		want          any // enabled, nil if the row does not say it, or the beginning of the fault
		status        string
	}{
		"a status that is not read":     {"Status", "blocked", Options{}, nil, "Status"},
		"a status kept as metadata":     {"Status", "blocked", Options{Metadata: []string{"Status"}}, nil, "Status"},
		"a status that has no meaning":  {"Status", "blocked", Options{Columns: map[string]string{FieldEnabled: ""}}, nil, ""},
		"a blocked one":                 {"Status", "Blocked", state, false, ""},
		"a German one":                  {"Status", "gesperrt", state, false, ""},
		"a French one":                  {"Status", "Désactivé", state, false, ""},
		"an active one":                 {"Status", "AKTIV", state, true, ""},
		"a status that nobody can tell": {"Status", "gold", state, "the column Status must have true or false, yes or no, active or blocked", ""},
		"an answer":                     {"Blocked", "yes", Options{}, false, ""},
		"another answer":                {"Blocked", "Não", Options{}, true, ""},
		"a state instead of an answer":  {"Disabled", "disabled", Options{}, false, ""},
		"two columns":                   {"Active,Revoked", "yes,yes", Options{}, false, ""},
		"two columns that agree":        {"Active,Revoked", "yes,no", Options{}, true, ""},
	} {
		f, rows := rowsOf(t, "name,key,"+tt.header+"\nacme,"+key+"1,"+tt.cells+"\n", tt.o)
		for _, row := range rows {
			fault, isFault := tt.want.(string)
			if isFault != (row.Fault != "") || !strings.HasPrefix(row.Fault, fault) || !isFault && row.Item["enabled"] != tt.want || strings.Join(f.Status, " ") != tt.status {
				t.Errorf("%s: enabled is %v, the fault %q, the status in %q", name, row.Item["enabled"], row.Fault, f.Status)
			}
		}
	}
}

func TestNamesOfKeys(t *testing.T) {
	t.Parallel()
	for original, want := range map[string]string{
		"acme": "acme", "Acme_1.x": "Acme_1.x", "ops@acme.example": "ops@acme.example", "Super Mega Co., Ltd.": "super-mega-co-ltd",
		"Žluťoučký kůň": "zlutoucky-kun", "Straße & Søn": "strasse-son", "Blå Ø A/S": "bla-o-a-s", "Müller & Söhne GmbH": "muller-sohne-gmbh",
		"L'Oréal": "l-oreal", "Æther": "aether", "Foo Æther": "foo-aether", "Łódź": "lodz", "Zakład Łódź": "zaklad-lodz", "Þór ehf.": "thor-ehf", "İstanbul": "istanbul", "a..b": "a-b", "--x--": "x", "株式会社": "", "": "", strings.Repeat("ab ", 100): strings.TrimRight(strings.Repeat("ab-", 100)[:128], "-"),
	} {
		if got := KeyName(original); got != want {
			t.Errorf("%q becomes %q, want %q", original, got, want)
		}
	}
}

// TestALargeFileIsStreamed reads a long file that is never in memory as a whole.
func TestALargeFileIsStreamed(t *testing.T) {
	t.Parallel()
	const rows = 50_000
	f, err := Open(&endless{rows: rows}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for row, err := range f.Rows() {
		if err != nil || row.Fault != "" {
			t.Fatal(row.Fault, err)
		}
		n++
	}
	if n != rows {
		t.Errorf("%d rows were read, want %d", n, rows)
	}
}

// endless is a table that is made while it is read.
type endless struct {
	rows, next int
	rest       string
}

func (e *endless) Read(p []byte) (int, error) {
	if e.rest == "" {
		if e.next > e.rows {
			return 0, io.EOF
		}
		e.rest = fmt.Sprintf("customer-%d,%s%d\n", e.next, key, e.next)
		if e.next == 0 {
			e.rest = "name,key\n"
		}
		e.next++
	}
	n := copy(p, e.rest)
	e.rest = e.rest[n:]
	return n, nil
}

func (e *endless) Seek(_ int64, whence int) (int64, error) {
	if whence == io.SeekEnd {
		return int64(e.rows) * 40, nil
	}
	e.next, e.rest = 0, ""
	return 0, nil
}

func FuzzRead(f *testing.F) {
	for _, seed := range []string{"name,key\na,b\n", "[{\"name\":1}]", "{\"a\":[{\"b\":1}]}", "consumers:\n- username: x\n", "\xff\xfea\x00", "a;\"b\n", "Kunde;API-Schlüssel;Gültig bis\r\"a\nb\";" + key + ";03/04/2026\r",
		"{\"name\":\"a\",\"key\":1},\n{\"name\"", "{\"a\":{\"b\":[{\"name\":\"x\",\"key\":{\"c\":\"d\"}}]}}"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Open(strings.NewReader(text), Options{})
		if err != nil {
			return
		}
		for row, err := range file.Rows() {
			if err != nil {
				return
			}
			if row.Fault == "" {
				if !keyName.MatchString(row.Name) {
					t.Errorf("%q is no name of a key", row.Name)
				}
				if _, err := json.Marshal(row.Item); err != nil {
					t.Error(err)
				}
			}
		}
	})
}
