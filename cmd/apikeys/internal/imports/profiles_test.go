// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// items returns the system of a file, and each row as its name and these fields of its item, or as its fault.
func items(t *testing.T, text string, o Options, fields ...string) (system string, rows []string) {
	t.Helper()
	o.Now = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	f, err := Open(strings.NewReader(text), o)
	if err != nil {
		return "", []string{err.Error()}
	}
	for row, err := range f.Rows() {
		if err != nil {
			t.Fatal(err)
		}
		says := row.Name + " " + row.Fault
		for _, field := range fields {
			if value, has := row.Item[field]; has {
				says += fmt.Sprint(value) + " "
			}
		}
		rows = append(rows, strings.TrimSpace(strings.ReplaceAll(says, key, "#")))
	}
	return f.System.Name, rows
}

// TestExportsAreReadByTheirProfiles has the forms that the tools of each system write, with invented content. OAUTH
// stands for credentials that are no API keys.
func TestExportsAreReadByTheirProfiles(t *testing.T) {
	t.Parallel()
	coded := func(n string) string { return base64.StdEncoding.EncodeToString([]byte(key + n)) }
	secret := func(name, labels, data string) string {
		return `{"apiVersion":"v1","kind":"Secret","type":"Opaque","metadata":{"name":"` + name + `","labels":{` + labels + `}},"data":{` + data + `}}`
	}
	const kong = `"konghq.com/credential":"key-auth"`
	for _, tt := range []struct {
		system, text string
		want         []string
	}{
		{"Axway", `{"name":"Parcels","enabled":true,"credentials":[{"credentialType":"oauth","enabled":true,"secret":"OAUTH","clientId":"OAUTH"},` +
			`{"credentialType":"apikeys","enabled":true,"secret":"OAUTH","apiKey":"#1"}]}`, []string{"Parcels #1 true"}},
		{"Axway", `[{"name":"a","enabled":false,"credentials":{"oauth":[{"secret":"OAUTH"}],"apikeys":[{"apiKey":"#1","secret":"OAUTH","enabled":true}]}},` +
			`{"name":"b","credentials":[{"credentialType":"oauth","secret":"OAUTH"}]}]`, []string{"a #1 false", "b the key is empty"}},
		{"Apigee", `{"app":[{"name":"a","status":"revoked","credentials":[{"consumerKey":"#1","consumerSecret":"OAUTH","expiresAt":"-1","status":"approved"}]}]}`,
			[]string{"a #1 false"}},
		{"Zuplo", `{"data":[{"name":"a","apiKeys":[{"key":"#1","createdOn":"2025-11-05T09:00:00.000Z","expiresOn":"2026-07-01T00:00:00.000Z"},` +
			`{"key":"#2","createdOn":"2026-05-05T09:00:00.000Z","expiresOn":null}]}]}`, []string{"a #2 [#1] [2026-07-01T00:00:00Z]"}},
		{"Zuplo", `{"data":[{"name":"a","apiKeys":[{"key":"#1","createdOn":"","expiresOn":"2026-09-01T00:00:00Z"},{"key":"#2","createdOn":"","expiresOn":"2026-07-01T00:00:00Z"}]}]}`,
			[]string{"a #1 2026-09-01T00:00:00Z [#2] [2026-07-01T00:00:00Z]"}},
		{"Azure API Management", `{"value":[{"name":"a","properties":{"state":"suspended","primaryKey":"#1","secondaryKey":"#2"}}]}`, []string{"a #1 [#2] false"}},
		{"AWS API Gateway", `{"items":[{"id":"x1","name":"a","value":"#1","enabled":true,"stageKeys":[]}]}`, []string{"a #1 true"}},
		{"LiteLLM", "token,key_name,key_alias,permissions,blocked\n" + digest + ",sk-...abcd,a,{},true\n", []string{"a " + digest + " false"}},
		{"WSO2", "type: application\nversion: v4.2.0\ndata:\n  applicationInfo:\n    name: a\n    keys:\n    - consumerKey: OAUTH\n      keyType: PRODUCTION\n",
			[]string{"this is an export of WSO2"}},
		{"", "NAME,CONSUMER_KEY,KEY_TYPE\na,OAUTH,PRODUCTION\n", []string{"this is an export of WSO2"}},
		{"Kong", `{"apiVersion":"v1","kind":"List","items":[` + secret("a", kong, `"key":"`+coded("1")+`"`) + "," + secret("db", "", `"password":"`+coded("2")+`"`) + `]}`,
			[]string{"a #1", "db this Secret is no key-auth credential"}},
		{"Kong", "apiVersion: v1\nkind: Secret\nmetadata:\n  name: a\nstringData:\n  kongCredType: key-auth\n  key: '#1'\n---\n", []string{"a #1"}},
		{"Envoy Gateway", secret("clients", "", `"a":"`+coded("1")+`","b":"`+coded("2")+`"`), []string{"a #1", "b #2"}},
		{"Kong", "_format_version: '3.0'\nconsumers:\n- username: a\n  keyauth_credentials:\n  - key: '#1'\n    ttl: 3600\n", []string{"a the column ttl has a number of seconds"}},
	} {
		text := strings.NewReplacer("#", key, "OAUTH", "Vb6nM1qWe9RtYu3IVb6nM1").Replace(tt.text)
		system, got := items(t, text, Options{}, "import_key", "import_sha256", "expire_time", "import_previous", "import_previous_expire_time", "enabled", "scopes")
		same := func(row, want string) bool {
			return row == want || !strings.Contains(want, "#") && strings.HasPrefix(row, want)
		}
		if system != tt.system || !slices.EqualFunc(got, tt.want, same) || strings.Contains(strings.Join(got, ""), "-map=expires=") {
			t.Errorf("%s is read as an export of %q:\n%q, want\n%q", tt.system, system, got, tt.want)
		}
	}
}

func TestListsOfScopesAreReadAsTheyAreWritten(t *testing.T) {
	t.Parallel()
	for cell, want := range map[string]string{
		"{}": "a", "[]": "a", "null": "a", "All": "a", `["x:read", "y"]`: "a [x:read y]", "['x', 'y']": "a [x y]", "{x,y}": "a [x y]", "x y": "a [x y]",
		`{"x:read","y"}`: "a [x:read y]", `{"admin": false}`: "a scopes: they must be a list, and not names with values",
	} {
		_, got := items(t, "name\tkey\tpermissions\na\t"+key+"1\t"+cell+"\n", Options{}, "scopes")
		wantTexts(t, cell, got, want)
	}
}

func TestDatesWithoutAZoneAreInThatOfTheOptions(t *testing.T) {
	t.Parallel()
	zone, err := time.LoadLocation("America/Los_Angeles")
	if err != nil {
		t.Fatal(err)
	}
	for cell, want := range map[string]string{
		"2027-01-31 18:00": "2027-02-01T02:00:00Z", "2026-11-01": "2026-11-02T07:59:59Z", // a day of 25 hours
		"2027-01-31T18:00:00Z": "2027-01-31T18:00:00Z", "1798761600": "2027-01-01T00:00:00Z",
	} {
		text := "name,key,expires\na," + key + "1," + cell + "\n"
		f, err := Open(strings.NewReader(text), Options{})
		if _, got := items(t, text, Options{Zone: zone}, "expire_time"); err != nil || got[0] != "a "+want || f.Local != (cell[4] == '-' && !strings.HasSuffix(cell, "Z")) {
			t.Errorf("%s: %q, want %s; local: %t, %v", cell, got, want, f.Local, err)
		}
	}
}
