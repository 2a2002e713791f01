// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// pastedForms returns a value as people paste it and as programs export it.
func pastedForms(value string) []string {
	return []string{value, value + "\n", " " + value + "\r\n", `"` + value + `"`, "'" + value + "'\n", "\ufeff" + value, "“" + value + "”"}
}

// TestMapsAreCutAtCommasOnlyWhereEachPartIsAPair writes map fields as the CLI sends them:
// one argument as a text, several as a list. Commas divide a text only if each part is a
// pair. The answer has a warning if version 0.1.0 divided a text that is not divided now.
func TestMapsAreCutAtCommasOnlyWhereEachPartIsAPair(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("webhooks/hook", object{"url": "https://hook.invalid", "enabled": false})
	divided := []string{"note=a=1,b=2", "note=see https://wiki.example.com/p?a=1,b=2", "owner=CN=Jane Doe,OU=Partners,O=Acme", "team=x,hash=ab=="}
	for _, c := range []struct {
		given any
		want  object
	}{
		{"x=1,y=2", object{"x": "1", "y": "2"}},
		{"x=1, y=2\n", object{"x": "1", "y": "2"}},
		{"x=,y=", object{"x": "", "y": ""}},
		{"note=a=1,b=2", object{"note": "a=1,b=2"}},
		{"team=x,hash=ab==", object{"team": "x,hash=ab=="}},
		{"note=see https://wiki.example.com/p?a=1,b=2", object{"note": "see https://wiki.example.com/p?a=1,b=2"}},
		{"owner=CN=Jane Doe,OU=Partners,O=Acme", object{"owner": "CN=Jane Doe,OU=Partners,O=Acme"}},
		{"company=Example Co., Ltd.", object{"company": "Example Co., Ltd."}},
		{"list=a,b,c", object{"list": "a,b,c"}},
		{"end=a,", object{"end": "a,"}},
		{"sum=1+1=2", object{"sum": "1+1=2"}},
		{`{"x":"1,y=2","z":"a=b"}`, object{"x": "1,y=2", "z": "a=b"}},
		{[]any{"x=1,y=2"}, object{"x": "1,y=2"}},
		{[]any{"x=1,y=2", "z=a=b,c=d", "w=,"}, object{"x": "1,y=2", "z": "a=b,c=d", "w": ","}},
		{object{"x": "1,y=2"}, object{"x": "1,y=2"}},
		{"", object{}},
	} {
		for path, field := range map[string]string{"roles/r": "custom_metadata", "keys/acme": "custom_metadata", "webhooks/hook": "metadata"} {
			a := m.send(logical.UpdateOperation, path, object{field: c.given})
			warned := slices.ContainsFunc(a.warnings, func(w string) bool { return strings.HasPrefix(w, field+" was stored as a single pair") })
			if text, ok := c.given.(string); a.status >= 300 || warned != (ok && slices.Contains(divided, text)) {
				t.Errorf("%s of %s: %q is answered %s", field, path, c.given, a)
			}
			wantEqual(t, fmt.Sprintf("%s of %s: %q is kept as", field, path, c.given), m.read(path)[field], c.want)
		}
	}
	for _, bad := range []any{"novalue", "a,b", "=x", "x=1,x=2", []any{"x=1", "novalue"}, []any{5}, `{"x":5}`, "x=1,=2"} {
		m.refused(badStatus, logical.UpdateOperation, "keys/acme", object{"custom_metadata": bad}, "custom_metadata")
	}
}

// TestTheNameOfAKeyMayBeAnEMailAddress uses such a name in every path that takes one.
func TestTheNameOfAKeyMayBeAnEMailAddress(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	const name = "jane.doe+ci@example.com"
	v1 := m.key(name, nil)
	v2 := m.rotate(name, object{"activation_delay": "1h"})
	m.write("promote/"+name, nil)
	m.write("extend/"+name, object{"version": 1, "overlap_period": "30h"})
	m.write("rollback/"+name, nil)
	m.write("confirm/"+name, object{"version": 1})
	wantEqual(t, "static-creds", m.read("static-creds/" + name)["api_key"], v1)
	wantEqual(t, "verify says", m.write("verify", object{"api_key": v2})["name"], name)
	for _, path := range []string{"keys/", "usage/", "history/", "rollovers/"} {
		m.read(path + name)
	}
	m.write("revoke/"+name, object{"version": 2})
	m.patch("keys/"+name, object{"custom_metadata": object{"a": "b"}})
	m.key("bob@example.com", nil)
	wantEqual(t, "the list", m.list("keys", nil), []string{"bob@example.com", name})
	wantEqual(t, "after bob come", m.list("keys", object{"after": "bob@example.com", "role": "r"}), []string{name})
	done := m.write("import", object{"batch_input": []any{object{"name": "eve+1@example.com", "role": "r", "import_key": "legacy-token-0123456789"}}})
	wantEqual(t, "the import", done["imported"], 1)
	m.write("webhooks/hook", object{"url": "https://hook.invalid", "enabled": false, "keys": []any{name, "*@example.com"}})
	m.remove("keys/" + name)

	for _, bad := range []string{"@example.com", "+1", "jane@..", "jane doe@example.com", "jane%40example.com", "jane@exämple.com", "a@" + strings.Repeat("b", 127)} {
		m.refused(badStatus, logical.UpdateOperation, "keys/"+bad, object{"role": "r"}, "name must be 1 to 128", "@")
	}
	m.refused(badStatus, logical.UpdateOperation, "roles/a@b", nil, "role must be 1 to 128")
	m.refused(badStatus, logical.UpdateOperation, "webhooks/a@b", object{"url": "https://hook.invalid", "enabled": false}, "name must be 1 to 128")
}

// TestWhatWrapsAValueDecidesNothing checks that quotes and white space around a value do
// not matter when keys are verified or imported.
func TestWhatWrapsAValueDecidesNothing(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	own := m.key("own", nil)
	m.key("brought", object{"import_key": "legacy-token-0123456789"})
	for _, presented := range []string{own, "legacy-token-0123456789"} {
		for _, form := range pastedForms(presented) {
			m.wantCodes("VALID", form)
			batch := m.write("verify", object{"batch_input": []any{object{"api_key": form}}})
			wantMention(t, fmt.Sprintf("%q in a batch", form), fmt.Sprint(batch["batch_results"]), "VALID")
		}
	}
	m.wantCodes("MALFORMED", own[:20]+"\n"+own[20:])
	m.wantCodes("NOT_FOUND", `"`+own) // a single quote may be part of a token made elsewhere

	for i := range pastedForms("") {
		legacy := fmt.Sprintf("pasted-token-%010d", i)
		wrapped := pastedForms(legacy)[i]
		name := fmt.Sprintf("pasted-%d", i)
		m.write("keys/"+name, object{"role": "r", "import_key": wrapped})
		m.write("keys/"+name, object{"role": "r", "import_key": legacy}) // the import may be repeated in either form
		m.wantCodes("VALID VALID", legacy, wrapped)

		d := token.Sum("digest-of-" + legacy)
		for j, digest := range []string{
			d.Hex(), strings.ToUpper(d.Hex()), base64.StdEncoding.EncodeToString(d[:]), base64.URLEncoding.EncodeToString(d[:]),
			base64.RawStdEncoding.EncodeToString(d[:]), base64.RawURLEncoding.EncodeToString(d[:]), d.Hex() + "  -",
		} {
			key := fmt.Sprintf("digest-%d", i)
			m.write("keys/"+key, object{"role": "r", "import_sha256": pastedForms(digest)[i]})
			if found := m.write("lookup", object{"digests": []any{pastedForms(digest)[i]}}); len(list(t, found["records"])) != 1 {
				t.Errorf("form %d of a digest is not looked up: %v", j, found)
			}
		}
		m.wantCodes("VALID", "digest-of-"+legacy)
	}
	m.refused(badStatus, logical.UpdateOperation, "keys/new", object{"role": "r", "import_sha256": own}, "import_sha256", "base64")
	if id := m.keyID("own"); len(list(t, m.write("lookup", object{"key_ids": []any{" " + id + "\n"}})["records"])) != 1 {
		t.Error("white space round an id hides its key")
	}
}

// TestATokenThatWasImportedInQuotesGoesOnWorking checks that tokens whose quotes were
// imported as part of them are still accepted. An older release did that.
func TestATokenThatWasImportedInQuotesGoesOnWorking(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	const quoted = `"legacy-token-0123456789"`
	d := token.Sum(quoted)
	m.write("keys/acme", object{"role": "r", "import_sha256": d.Hex()})
	m.wantCodes("VALID", quoted)
	m.wantCodes("NOT_FOUND", strings.Trim(quoted, `"`))
	m.write("keys/acme", object{"role": "r", "import_key": quoted})
}

// TestASideFieldThatCannotBeReadWithholdsNoVerdict checks that an invalid source_ip or
// similar field fails a request only if the verdict depends on it.
func TestASideFieldThatCannotBeReadWithholdsNoVerdict(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"read"}, "overlap_period": "1h"})
	free := m.key("free", nil)
	bound := m.key("bound", object{"bound_cidrs": []any{"192.0.2.0/24", "2001:db8::/32"}})
	off := m.key("off", object{"enabled": false, "bound_cidrs": "192.0.2.0/24"})
	unknown := m.key("gone", nil)
	m.remove("keys/gone")

	for _, ip := range []string{"192.0.2.7", "192.0.2.7:443", " 192.0.2.7\n", `"192.0.2.7"`, "[192.0.2.7]", "2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:443", "::ffff:192.0.2.7", "[::ffff:192.0.2.7]:80", "2001:db8::1%eth0"} {
		wantEqual(t, fmt.Sprintf("from %q", ip), m.verdict(bound, object{"source_ip": ip})["code"], "VALID")
	}
	wantEqual(t, "from another address", m.verdict(bound, object{"source_ip": "198.51.100.1:443"})["code"], "FORBIDDEN_SOURCE")

	const junk = "no source é"
	for _, c := range []struct {
		presented string
		side      object
		want      string // a code, or the field that the refusal names
	}{
		{free, object{"source_ip": "192.0.2.7, 198.51.100.1"}, "VALID"},
		{free, object{"source_ip": "[192.0.2.7"}, "VALID"},
		{free, object{"source_ip": "192.0.2.7:http"}, "VALID"},
		{free, object{"source_ip": 5}, "VALID"},
		{free, object{"source": junk}, "VALID"},
		{free, object{"source": []any{"eu"}}, "VALID"},
		{free, object{"source": junk, "source_ip": junk, "scopes": []any{"read"}}, "VALID"},
		{free, object{"source": junk, "scopes": []any{"admin"}}, "INSUFFICIENT_SCOPE"},
		{free, object{"scopes": []any{"not a scope"}}, "scopes"},
		{free, object{"scopes": object{"a": "b"}}, "scopes"},
		{bound, object{"source": junk, "source_ip": "192.0.2.7"}, "VALID"},
		{bound, object{"source_ip": junk}, "source_ip"},
		{bound, object{"source_ip": []any{"192.0.2.7"}}, "source_ip"},
		{bound, object{"source_ip": "198.51.100.1", "scopes": []any{"not a scope"}}, "FORBIDDEN_SOURCE"},
		{off, object{"source_ip": junk, "scopes": []any{"not a scope"}}, "DISABLED"},
		{unknown, object{"source_ip": junk, "scopes": 5, "source": junk}, "NOT_FOUND"},
		{"x", object{"source_ip": junk}, "MALFORMED"},
	} {
		ask := object{"api_key": c.presented}
		maps.Copy(ask, c.side)
		a := m.send(logical.UpdateOperation, "verify", ask)
		item := m.send(logical.UpdateOperation, "verify", object{"batch_input": []any{object{"api_key": free}, ask}})
		second := aMap(t, list(t, item.data["batch_results"])[1])
		if strings.ToLower(c.want) == c.want { // a field
			wantAnswer(t, fmt.Sprint(c.side), a, badStatus, c.want)
			if number(t, second["index"]) != 1 || !strings.Contains(fmt.Sprint(second["error"]), c.want) || second["name"] == nil {
				t.Errorf("%v in a batch is answered %v", c.side, second)
			}
			continue
		}
		if a.status >= 300 || a.data["code"] != c.want || second["code"] != c.want {
			t.Errorf("%v is answered %s, and %v in a batch; want %s", c.side, a, second, c.want)
		}
		warned := strings.Join(a.warnings, " ") + strings.Join(item.warnings, " ")
		for field, value := range c.side {
			readable := field == "scopes" && (c.want == "VALID" || c.want == "INSUFFICIENT_SCOPE") || field == "source_ip" && strings.HasPrefix(fmt.Sprint(value), "19") && c.presented == bound
			if !readable && strings.Count(warned, field+" must")+strings.Count(warned, field+":") < 2 {
				t.Errorf("%v: %s is ignored without a warning, but %q", c.side, field, warned)
			}
		}
		wantMention(t, fmt.Sprint("the warnings of a batch with ", c.side), strings.Join(item.warnings, " "), "index 1")
	}
	m.refused(badStatus, logical.UpdateOperation, "verify", object{"source": junk}, "api_key is required")
	m.refused(badStatus, logical.UpdateOperation, "verify", object{"batch_input": []any{}, "source": 5}, "exclude each other")
}

// TestOfSeveralFaultsTheSameIsNamed checks that the error about a request with several faults does not vary.
func TestOfSeveralFaultsTheSameIsNamed(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	for range 50 {
		m.refused(badStatus, logical.UpdateOperation, "verify", object{"batch_input": []any{}, "source": "a", "scopes": "b"}, "batch_input and scopes")
		m.refused(badStatus, logical.UpdateOperation, "usage", object{"entries": []any{}, "verifier": "a b", "boot": "a b", "sequence": 1}, "verifier must be")
		m.refused(badStatus, logical.UpdateOperation, "webhooks/w", object{"url": "https://example.com/", "roles": "a b", "keys": "a b"}, "roles: each")
	}
}

// TestFaultsInABatchNameTheItem checks that errors in a batch name the item that has them.
func TestFaultsInABatchNameTheItem(t *testing.T) {
	t.Parallel()
	m, apiKey := mountWithAcme(t, nil)
	id := m.read("keys/acme")["key_id"]
	results := list(t, m.write("verify", object{"batch_input": []any{object{"api_key": apiKey}, 5, object{"source": "eu"}}})["batch_results"])
	for i := 1; i <= 2; i++ {
		if r := aMap(t, results[i]); number(t, r["index"]) != i || r["error"] == nil {
			t.Errorf("item %d of verify is answered %v", i, r)
		}
	}
	report := object{"verifier": "v", "boot": "b", "sequence": 1, "entries": []any{
		object{"key_id": id, "version": 1, "count": 1}, object{"key_id": id, "version": 9, "count": 1}, object{"key_id": "short"},
	}}
	faults := list(t, m.write("usage", report)["errors"])
	if len(faults) != 2 {
		t.Fatalf("the report is answered %v", faults)
	}
	first, last := aMap(t, faults[0]), aMap(t, faults[1])
	if number(t, first["index"]) != 1 || first["name"] != "acme" || first["key_id"] != id || number(t, last["index"]) != 2 || last["key_id"] != nil {
		t.Errorf("the entries are answered %v", faults)
	}
	m.refused(badStatus, logical.UpdateOperation, "lookup", object{"key_ids": []any{id, "short"}}, "key_ids", "index 1")
}

func TestFaultsOfDurationsNameDays(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"rollback_window": "30d"})
	wantEqual(t, "30d in seconds", m.read("roles/r")["rollback_window"], 30*24*3600)
	for _, bad := range []any{"1w", "soon", "1.5s", -1, true} {
		m.refused(badStatus, logical.UpdateOperation, "roles/r", object{"rollback_window": bad}, "rollback_window", `"30d"`)
	}
}
