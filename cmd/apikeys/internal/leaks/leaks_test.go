// SPDX-License-Identifier: MPL-2.0

package leaks

import (
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const pattern = `key_[0-9A-Za-z]{12}_[0-9A-Za-z]{10}\b`

// keysIn returns what is found in a text: the keys of the role, and the other strings that the engine
// would know as imported keys.
func keysIn(text string) ([]string, error) {
	found, err := Find(strings.NewReader(text), []string{pattern})
	if err != nil {
		return nil, err
	}
	return append(found.Keys, slices.DeleteFunc(found.Others, func(other string) bool {
		return !slices.Contains([]string{"imported-number-one", "imported-number-two", "legacy/old+0123456789=="}, other)
	})...), nil
}

func TestFindInWhatPeopleHave(t *testing.T) {
	t.Parallel()
	const one, two = "key_Exam9leKey1d_0123456789", "key_Exam9leKey2d_0123456789"
	for name, tt := range map[string]struct {
		text string
		want []string
	}{
		"a log":                  {"GET /?k=" + one + " 200\nAuthorization: Bearer " + two + "\r\n" + one, []string{one, two}},
		"gitleaks":               {`[{"Description":"x","Secret":"imported-number-one","File":"a"},{"Secret":"` + one + `"}]`, []string{one, "imported-number-one"}},
		"TruffleHog, by lines":   {"{\"Raw\":\"imported-number-two\",\"Verified\":false}\n{\"Raw\":\"" + one + "\"}\n", []string{one, "imported-number-two"}},
		"with a byte-order mark": {"\xef\xbb\xbf[{\"Secret\":\"" + one + "\"}]", []string{one}},
		"a log of JSON lines":    {`{"msg":"key=` + one + `"}`, []string{one}},
		"nothing":                {"", nil},
		"times in brackets":      {"[2026-12-20 10:00] GET /?k=" + one, []string{one}},
		"UTF-16":                 {utf16(t, unicode.LittleEndian, "k="+one+"是\r\n"+two+"一"), []string{one, two}},
		"UTF-16, the other way":  {utf16(t, unicode.BigEndian, "k="+one+"是\r\n"+two+"一"), []string{one, two}},
		"UTF-16 from a tail":     {utf16(t, unicode.LittleEndian, one+"\r\n")[2:], []string{one}},
		"UTF-16 behind a log":    {"GET /?k=" + one + "\n" + utf16(t, unicode.LittleEndian, "k="+two), []string{one, two}},
		"a log behind UTF-16":    {utf16(t, unicode.LittleEndian, "k="+two) + "GET /?k=" + one + "\n", []string{one, two}},
		"TruffleHog, in UTF-16":  {utf16(t, unicode.LittleEndian, "{\"Raw\":\"imported-number-two\",\"Who\":\"一\"}\r\n"), []string{"imported-number-two"}},
		"a rotated log":          {compressed(t, "GET /?k="+one) + compressed(t, "\nGET /?k="+two), []string{one, two}},
		"a compressed report":    {compressed(t, `[{"Secret":"imported-number-one"}]`), []string{"imported-number-one"}},
	} {
		got, err := keysIn(tt.text)
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, %v, want %q", name, got, err, tt.want)
		}
	}
}

// TestImportedKeysAreFoundInReports checks that reports of scanners, and files of any other structure, are
// read whole: an imported key, which has no form of its own, is found beside one of the engine.
func TestImportedKeysAreFoundInReports(t *testing.T) {
	t.Parallel()
	const made, imported = "key_Exam9leKey1d_0123456789", "legacy/old+0123456789=="
	b64 := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	snippet := func(text string) string {
		return `{"ruleId":"partner","locations":[{"physicalLocation":{"artifactLocation":{"uri":"a.yml"},"region":{"snippet":{"text":"` + text + `"}}}}]}`
	}
	const alert = `{"number":1,"state":"open","secret_type":"partner_key","secret":"%s","html_url":"https://github.example/x/security/secret-scanning/1"}`
	one, two := strings.Replace(alert, "%s", made, 1), strings.Replace(alert, "%s", imported, 1)
	for name, text := range map[string]string{
		"alerts of GitHub":         "[" + one + "," + two + "]",
		"pages, one after another": "[" + one + "][" + two + "]",
		"pages in a list":          "[[" + one + "],\n [" + two + "]]",
		"one alert":                one + "\n" + two,
		"SARIF of gitleaks":        `{"version":"2.1.0","runs":[{"results":[` + snippet(made) + "," + snippet(imported) + `]}]}`,
		"SARIF with whole lines":   `{"version":"2.1.0","runs":[{"results":[` + snippet(made) + "," + snippet(`  API_KEY: \"`+imported+`\"`) + `]}]}`,
		"gitleaks, in CSV":         "RuleID,Commit,File,SymlinkFile,Secret,Match,StartLine\nx,abc,a.yml,," + made + ",m,1\nx,abc,a.yml,," + imported + ",\"m, \"\"n\"\"\",2\n",
		"the same, from Excel":     "\uFEFFRuleID;Secret;Match\r\nx;" + made + ";m\r\nx;" + imported + ";m\r\n",
		"with a line of spaces":    "RuleID,Secret\nx," + made + "\n  \r\nx," + imported + "\n ",
		"the same, from a Mac":     "RuleID,Secret\rx," + made + "\rx," + imported + "\r",
		"gitleaks, in XML":         "<?xml version=\"1.0\"?>\n<failure>&#34;Secret&#34;: &#34;" + made + "&#34;,&#xA;&#34;Secret&#34;: &#34;" + imported + "&#34;</failure>",
		"TruffleHog":               `{"DetectorName":"CustomRegex","Raw":"` + made + `","RawV2":"","Redacted":""}` + "\n" + `{"DetectorName":"CustomRegex","Raw":"` + imported + `"}`,
		"TruffleHog, for people":   "Found unverified result\nDetector Type: CustomRegex\nRaw result: " + made + "\nFile: a.yml\n\nRaw result: " + imported + "\nFile: b.yml\n",
		"gitleaks, for people":     "Finding:     key = \"" + made + "\"\nSecret:      " + made + "\nRuleID:      x\n\nFinding:     x\nSecret:      " + imported + "\n",
		"GitLab":                   `{"vulnerabilities":[{"id":"4f0e8a55","raw_source_code_extract":"` + made + `"},{"raw_source_code_extract":"` + imported + `"}]}`,
		"Nosey Parker":             `{"matches":[{"snippet":{"before":"x","matching":"` + made + `"}},{"snippet":{"before":"x","matching":"` + imported + `"}}]}`,
		"Semgrep":                  `{"results":[{"check_id":"x","extra":{"lines":"  token: '` + made + `'"}},{"extra":{"lines":"API_KEY = \"` + imported + `\""}}]}`,
		"ggshield": `{"type":"path_scan","entities_with_incidents":[{"filename":"a.yml","incidents":[{"policy":"Secrets detection","occurrences":[` +
			`{"match":"` + made + `","type":"apikey","line_start":1},{"match":"` + imported + `","type":"apikey","line_start":2}]}]}]}`,
		"a list of matches":      `[{"match":"` + made + `"},{"match":"` + imported + `"}]`,
		"matches of whole lines": `[{"RuleID":"x","Match":"acme = ` + made + `"},{"RuleID":"x","Match":"globex = \"` + imported + `\""}]`,
		"gitleaks with matches":  `[{"RuleID":"x","Secret":"` + made + `","Match":"k='` + made + `'"},{"RuleID":"x","Secret":"` + imported + `","Match":"k='` + imported + `'"}]`,
		"a report with escapes":  `[{"RuleID":"x","Secret":"` + made + `"},{"RuleID":"x","Secret":"` + strings.ReplaceAll(imported, "+", `\u002b`) + `"}]`,
		"a list of keys":         made + "\r\n" + imported + "\r\n",
		"a configuration":        "a.yml:3: API_KEY=" + made + "\na.yml:9:  apiKey: '" + imported + "' # old\n",
		"HTML":                   "<html><table>\n<tr><td>a.yml</td><td>" + made + "</td></tr>\n<tr><td>b.yml</td><td>" + imported + "</td></tr>\n",
		"a table in Markdown":    "| File | Found |\n|---|---|\n| a.yml | " + made + " |\n| b.yml | " + imported + " |\n",
		"SARIF behind a log":     "10:00AM INF 2 commits scanned.\n" + `{"runs":[{"results":[` + snippet(made) + "," + snippet(imported) + `]}]}`,
		"an .env file":           "export ACME='" + made + "'\nGLOBEX=" + imported + "\n",
		"YAML":                   "customers:\n  acme: " + made + "\n  globex: \"" + imported + "\"\n",
		"a log":                  "GET /?api_key=" + made + "&x=1 200\nAuthorization: Bearer " + imported + "\n",
		"a HAR file": `{"log":{"entries":[{"request":{"headers":[{"name":"X-Acme","value":"` + made + `"}],` +
			`"postData":{"text":"{\"auth\":\"` + strings.ReplaceAll(imported, "/", `\\/`) + `\"}"}}}]}}`,
		"a Postman collection": `{"variable":[{"key":"a","value":"` + made + `"},{"key":"b","value":"` + imported + `","type":"string"}]}`,
		"a command":            "curl -u " + made + ": -H 'X-Acme:" + imported + "' https://api.example",
		"a URL":                "GET /v1/" + made + "/orders?a=1&k=" + url.QueryEscape(imported) + "&b=2 HTTP/1.1",
		"a sentence":           "I have tried (" + made + "), and then " + imported + ".",
		"a Secret":             "data:\n  a: " + b64(made) + "\n  b: " + b64(imported+"\n") + "\n",
		"Basic":                "Authorization: Basic " + b64("acme:"+made) + "\nAuthorization: Basic " + b64(imported+":"),
		"a log in colour":      "\x1b[36mk=\x1b[0m" + made + "\n" + `{"log":"x \u001b[01;31m\u001b[K` + imported + `\u001b[m"}`,
		"lines of grep":        "a/b.txt:3:" + made + "\na/b.txt:9:" + imported,
		"a user in a URL":      "https://a:" + made + "@api.example\nhttps://a:" + url.QueryEscape(imported) + "@api.example:443/",
		"options":              "docker run --env=A=" + made + " --env=B=" + imported + " image",
		"defaults of a shell":  "run ${A:-" + made + "} ${B:-" + imported + "}",
		"bold in Markdown":     "Use **" + made + "** or **" + imported + "**!",
		"UTF-16 in base64":     "powershell -enc " + b64(utf16(t, unicode.LittleEndian, "run '"+made+"' '"+imported+"'")),
		"base64 twice":         "10:00Z " + b64(b64(`"A":{"value":"`+made+`"},"B":{"value":"`+imported+`"}`)),
		"base64 in a URL":      "/cb?state=x" + base64.RawURLEncoding.EncodeToString([]byte("???>>> "+made+" "+imported)),
		"wrapped in a log":     regexp.MustCompile(`.{1,76}`).ReplaceAllString(b64(strings.Repeat("-", 40)+" "+made+"\n"+strings.Repeat("-", 30)+" "+imported), "10:00Z $0\r\n"),
	} {
		if got, err := keysIn(text); err != nil || !slices.Equal(got, []string{made, imported}) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// TestAReportWithoutItsSecretsIsRefused checks that a report is not taken for a whole one if it hides
// some of its secrets.
func TestAReportWithoutItsSecretsIsRefused(t *testing.T) {
	t.Parallel()
	const made = "key_Exam9leKey1d_0123456789"
	for _, text := range []string{
		`[{"RuleID":"x","Secret":"` + made + `"},{"RuleID":"x","Secret":"REDACTED"}]`,
		`[{"secret_type":"x","secret":"` + made + `"},{"secret_type":"x"}]`,
		"RuleID,Secret\nx," + made + "\nx,lega...\n",
		`{"Results":[{"Secrets":[{"RuleID":"x","Match":"` + made + `"},{"RuleID":"x","Match":"key = \"****\""}]}]}`,
		`{"Results":[{"Secrets":[{"RuleID":"x","Match":"` + made + `"},{"RuleID":"x","Match":"MAIL=$email\n  VANTA_KEY=*****h5m0czpmace0\" bash -"}]}]}`,
		`{"Results":[{"Secrets":[{"RuleID":"x","Match":"` + made + `"},{"RuleID":"x","Match":"postgres://acme:********@db.example"}]}]}`,
		`{"incidents":[{"occurrences":[{"match":"` + made + `"},{"match":"le****************89"}]}]}`,
		`{"runs":[{"results":[{"region":{"snippet":{"text":"` + made + `"}}},{"region":{"snippet":{"text":"REDACTED"}}}]}]}`,
		`{"runs":[{"tool":{"driver":{"name":"Trivy"}},"results":[{"ruleId":"partner","message":{"text":"Artifact: a.yml\nType: \nSecret Partner\nSeverity: HIGH\nMatch: key = ***********"},` +
			`"locations":[{"physicalLocation":{"artifactLocation":{"uri":"a.yml"},"region":{"startLine":3}},"message":{"text":"a.yml"}}]}]}]}`,
	} {
		if got, err := keysIn(text); err == nil || !strings.Contains(err.Error(), "it hides 1 of its secrets") {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"RuleID,Secret,Match\nx," + made + ",m\nx,imported-0123456789\n",
		`{"runs":[{"results":[{"snippet":{"text":"` + made + `"}},{"snippet":{"text":"imported-0123456789"}},{"sni`,
		`[{"number":1,"secret_type":"p","secret":"` + made + `"},{"number":2,"secret_ty`,
		`[{"Secret":"` + made,
		`{"incidents":[{"occurrences":[{"match":"` + made + `"},{"mat`,
		`{"DetectorName":"x","Raw":"` + made + `"}` + "\n" + `{"DetectorNa`,
	} {
		if got, err := keysIn(text); err == nil || !strings.Contains(err.Error(), "cut off or damaged") {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{
		`{"msg":"` + made + `","secret":"***"}`,
		`{"msg":"` + made + `","match":"/v1/***"}`,
		`{"runs":[{"results":[{"snippet":{"text":"/*** keys ***/ api_key='` + made + `'"}}]}]}`,
	} {
		if got, err := keysIn(text); err != nil || len(got) != 1 {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
}

// TestOfTooManyStringsTheNamedOnesAreLeft checks that the keys of the engine are all found then, and that
// the caller learns what is missing.
func TestOfTooManyStringsTheNamedOnesAreLeft(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	for i := range 20 {
		_, _ = fmt.Fprintf(&log, "GET /orders a-long-request-id-%d\n", i)
	}
	log.WriteString("k key_Exam9leKey1d_0123456789\nx X-Api-Key: imported-number-one\nGLOBEX=imported-number-two\n")
	got, err := find(strings.NewReader(log.String()), []string{pattern}, maxReport, 10)
	if err != nil || !got.Partial || len(got.Keys) != 1 || !slices.Equal(got.Others, []string{"imported-number-one", "imported-number-two"}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func utf16(t *testing.T, order unicode.Endianness, text string) string {
	t.Helper()
	encoded, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

func compressed(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	w := gzip.NewWriter(&b)
	if _, err := w.Write([]byte(text)); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return b.String()
}

// TestAFileThatCannotBeReadIsNotClean checks that such a file is refused, with the command that
// makes a text of it.
func TestAFileThatCannotBeReadIsNotClean(t *testing.T) {
	t.Parallel()
	whole := compressed(t, strings.Repeat("GET / 200\n", 100))
	for text, want := range map[string]string{
		"\xFD7zXZ\x00...": "`xz -dc", "\x28\xB5\x2F\xFD...": "`zstd -dc", "BZh91AY": "`bzip2 -dc", "PK\x03\x04...": "`unzip -p", "%PDF-1.7": "`pdftotext",
		compressed(t, whole): "compressed twice", compressed(t, "BZh91AY"): "`bzip2 -dc",
		whole[:len(whole)-10]: "cut off or damaged", whole[:5]: "cut off or damaged",
		whole[:len(whole)-6] + "123456": "cut off or damaged", whole[:12] + "\xFF\xFF\xFF\xFF" + whole[16:]: "cut off or damaged",
	} {
		if got, err := keysIn(text); err == nil || !strings.Contains(err.Error(), want) || len(got) > 0 {
			t.Errorf("%q: %q, %v, want %s", text[:4], got, err, want)
		}
	}
}

// TestALongFileOfObjectsIsSearched has files that are too long to be checked as a report.
func TestALongFileOfObjectsIsSearched(t *testing.T) {
	t.Parallel()
	const token = "key_Exam9leKey1d_0123456789"
	for _, text := range []string{
		strings.Repeat("{\"msg\":\"x\"}\n", 100) + `{"key":"` + token + `","Raw":"imported-0123456789"}`,
		`[{"Raw":"imported-0123456789"},` + strings.Repeat(`{"Secret":"x"},`, 100) + `{"k":"` + token + `"}]`,
	} {
		got, err := find(strings.NewReader(text), []string{pattern}, 500, MaxOthers)
		if err != nil || !slices.Equal(got.Keys, []string{token}) || !slices.Contains(got.Others, "imported-0123456789") {
			t.Errorf("%.20s: %v, %v", text, got, err)
		}
	}
}

// TestKeysFromAFileOfWindows checks that the keys on the standard input can be UTF-16.
func TestKeysFromAFileOfWindows(t *testing.T) {
	t.Parallel()
	in := strings.NewReader(utf16(t, unicode.LittleEndian, "one\r\ntwo\r\n"))
	if got, err := ReadOne(t.Context(), in, io.Discard); err != nil || !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("%q, %v", got, err)
	}
}

// TestNoKeyIsCutInALongLog puts keys where one of the parts ends in which a long log is
// searched.
func TestNoKeyIsCutInALongLog(t *testing.T) {
	t.Parallel()
	const token = "key_Exam9leKey1d_0123456789"
	for _, at := range []int{1<<20 - 10, 1 << 20, 2<<20 - maxToken - 5, 3 << 20} {
		log := io.MultiReader(strings.NewReader(strings.Repeat(".", at)+" "+token+" "), strings.NewReader(strings.Repeat(".", 1<<20)))
		if got, err := Find(log, []string{pattern}); err != nil || !slices.Equal(got.Keys, []string{token}) {
			t.Errorf("at %d: %v, %v", at, got, err)
		}
	}
}

func FuzzFind(f *testing.F) {
	f.Add(`[{"Secret":"x"}]`)
	f.Add("\xef\xbb\xbf{")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := keysIn(text)
		if err == nil && len(got) > MaxTokens {
			t.Errorf("%d keys were found", len(got))
		}
	})
}
