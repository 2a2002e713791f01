// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestKeysWithinACustomer reads exports in which an application has a list of its keys. What else is
// in it, such as attributes, is never taken for a key.
func TestKeysWithinACustomer(t *testing.T) {
	t.Parallel()
	const attributes = `"attributes":[{"name":"contractRef","value":"MEGA-2026-enterprise-17"},{"name":"owner","value":"` + key + `x"}]`
	apigee := func(name, keys string) string {
		return fmt.Sprintf(`{"appId":"5b0c7a52-1f6e-4c36-9f43-0a7be1d6c2f1",%s,"credentials":[%s],"developerId":"0d7f3c18-64a2-4f0e-8a55-3e9b1c7d2a40","name":%q,"status":"approved"}`, attributes, keys, name)
	}
	credential := func(n, status string, end int) string {
		return fmt.Sprintf(`{"apiProducts":[{"apiproduct":"x","status":"approved"}],"attributes":[],"consumerKey":"%s%s","consumerSecret":"Vb6nM1qWe9RtYu3IVb6nM1","expiresAt":%d,"status":%q}`, key, n, end, status)
	}
	one := credential("1", "approved", -1)
	for name, tt := range map[string]struct {
		text string
		want []string
	}{
		"an app of Apigee":              {apigee("app", one), []string{"app=1"}},
		"several files in a row":        {apigee("a", one) + "\n" + apigee("b", credential("2", "approved", -1)), []string{"a=1", "b=2"}},
		"a list of apps":                {`{"app":[` + apigee("a", one) + "," + apigee("b", "") + `]}`, []string{"a=1", "2: the key is empty: fill it in, or give the customer a new one"}},
		"an app without keys":           {apigee("app", ""), []string{`error: no column is known to have the key: its entries have "appId"`}},
		"a key that was replaced":       {apigee("app", credential("0", "revoked", -1)+","+credential("9", "approved", 1700000000000)+","+one), []string{"app=1"}},
		"a key that is blocked":         {apigee("app", credential("1", "revoked", -1)), []string{"app=1 is blocked"}},
		"two keys":                      {apigee("app", one+","+credential("2", "approved", -1)), []string{"app=1 and 2"}},
		"keys with two ends":            {apigee("app", one+","+credential("2", "approved", 1900000000000)), []string{"app=1 and 2"}},
		"an application of Axway":       {`{"name":"Parcels","enabled":true,"credentials":[{"credentialType":"apikeys","applicationId":"2f6b1c84-90de-4a3c-8b17-6d5e0f9a7c21","apiKey":"` + key + `1","enabled":true}]}`, []string{"Parcels=1"}},
		"subscriptions of Azure":        {`{"value":[{"name":"acme","properties":{"state":"active","primaryKey":"` + key + `1","secondaryKey":"` + key + `2"}}]}`, []string{"acme=1 and 2"}},
		"attributes alone":              {`{"appId":"x",` + attributes + `}`, []string{"error: the file has no keys"}},
		"one of WSO2":                   {`{"type":"application","data":{"applicationInfo":{"name":"app","keys":[{"keyType":"PRODUCTION","consumerKey":"` + key + `1"}]}}}`, []string{"1: this is an export of WSO2"}},
		"the secret of an OAuth client": {`{"name":"app","clients":[{"type":"oauth","secret":"` + key + `1"}]}`, []string{"error: no column is known"}},
		"keys with labels":              {`[{"customer":"acme","api_keys":[{"name":"live","key":"` + key + `1"}]},{"customer":"b","api_keys":[{"name":"live","key":"` + key + `2"}]}]`, []string{"acme=1", "b=2"}},
		"customers in a named file":     {`{"name":"Shop API","keys":[{"name":"acme","key":"` + key + `1"},{"name":"b","key":"` + key + `2"}]}`, []string{"acme=1", "b=2"}},
		"pages in a list":               {`[{"items":[{"name":"acme","value":"` + key + `1"}]},{"items":[{"name":"b","value":"` + key + `2"}]}]`, []string{"acme=1", "b=2"}},
		"pages one after the other":     {`{"items":[{"id":"1","name":"acme","value":"` + key + `1"}]}{"items":[{"id":"2","name":"b","value":"` + key + `2"}]}`, []string{"acme=1", "b=2"}},
		"keys of customers with ids":    {`[{"id":"cus_1","keys":[{"key":"` + key + `1"}]}]`, []string{"cus_1=1"}},
	} {
		if got := read(t, tt.text, Options{Now: time.Unix(1_800_000_000, 0)}); !slices.EqualFunc(got, tt.want, strings.HasPrefix) {
			t.Errorf("%s:\n%q, want\n%q", name, got, tt.want)
		}
	}
}

// TestColumnsWithinACustomerCanBeNamed checks that -map takes a column by the name that the command
// prints.
func TestColumnsWithinACustomerCanBeNamed(t *testing.T) {
	t.Parallel()
	text := `{"title":"acme","access":[{"consumerKey":"x","pin":"` + key + `1"}]}`
	for _, column := range []string{"pin", "access.pin"} {
		f, err := Open(strings.NewReader(text), Options{Columns: map[string]string{FieldName: "title", FieldKey: column}})
		if err != nil || len(f.Missing) > 0 || !slices.Contains(f.Taken, `key from "access.pin"`) {
			t.Errorf("%s: %+v, %v", column, f, err)
		}
	}
}

// TestExportsOfKong reads keys that are listed apart from their consumers, by id, and the two forms
// of their end.
func TestExportsOfKong(t *testing.T) {
	t.Parallel()
	const id = "0b1c7a52-1f6e-4c36-9f43-0a7be1d6c2f1"
	export := func(ttl string) string {
		return "_format_version: '3.0'\nconsumers:\n- id: " + id + "\n  username: acme\nkeyauth_credentials:\n- consumer: " + id + "\n  key: " + key + "1\n  ttl: " + ttl + "\n"
	}
	for ttl, want := range map[string]string{"1798761600": "2027-01-01T00:00:00Z", "~": "<nil>", "0": "<nil>", "3600": "the column ttl has a number of seconds", "86400": "the column ttl has a number of seconds"} {
		_, rows := rowsOf(t, export(ttl), Options{})
		for _, row := range rows {
			if got := row.Fault + fmt.Sprint(row.Item["expire_time"]); row.Name != "acme" || !strings.HasPrefix(got, want) {
				t.Errorf("ttl %s: %s, %s, want %s", ttl, row.Name, got, want)
			}
		}
	}
	wantTexts(t, "a ttl that does not count", read(t, export("3600"), Options{Columns: map[string]string{FieldExpires: ""}}), "acme=1")
	if got := read(t, "consumer,key,ttl\nacme,"+key+"1,3600\nb,"+key+"2,2027-01-01 00:00:00+00\n", Options{}); len(got) != 2 || !strings.HasPrefix(got[0], "2: the column ttl has") || got[1] != "b=2" {
		t.Errorf("a table of the database: %q", got)
	}
}
