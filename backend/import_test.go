// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	primary   = "primary-key-0123456789"
	secondary = "secondary,key-0123456789" // a comma may be part of a token
	tertiary  = "tertiary-key-0123456789"
)

// importOne imports a single item, and returns its result without its key_id.
func (m *mount) importOne(item object) object {
	m.t.Helper()
	a := m.write("import", object{"batch_input": []any{item}})
	result := aMap(m.t, list(m.t, a["batch_results"])[0])
	failed := 0
	if result["result"] == "failed" {
		failed = 1
	}
	wantValues(m.t, "an import", a, object{"failed": failed, "imported": 1 - failed})
	return without(result, "key_id")
}

func TestOtherTokensOfAClientAreImportedBesideTheActiveOne(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	// Three versions are accepted at once. If all of them counted, there would be no room
	// for a rotation.
	m.role(object{"overlap_period": "2h", "max_accepted_versions": 2, "rollback_window": "4h"})
	if got := m.importOne(object{"name": "acme", "role": "r", "import_key": primary, "import_previous": []any{tertiary, secondary}}); toJSON(got) != `{"name":"acme","result":"created","state":"active","version":3}` {
		t.Fatalf("an import with others beside it answers %s", toJSON(got))
	}
	m.wantStates("acme", "retiring retiring active")
	if got := m.list("rollovers/", nil); len(got) != 0 {
		t.Errorf("an import is listed as a rollover: %v", got)
	}
	wantValues(t, "static-creds", m.read("static-creds/acme"), object{"api_key": primary})
	m.refused(badStatus, logical.UpdateOperation, "rollback/acme", nil, "no earlier version")
	m.refused(badStatus, logical.UpdateOperation, "extend/acme", object{"version": 1, "overlap_period": "1h"}, "first rotation")
	m.pass(30 * 24 * time.Hour)
	m.wantCodes("VALID VALID VALID", primary, secondary, tertiary)
	for _, presented := range []string{primary, secondary, tertiary} {
		r := m.lookedUp("acme", []string{presented})
		wantEqual(t, "a verifier", r.Verify(m.clock.Now(), record.Query{Digest: token.Sum(presented)}).Code, record.CodeValid)
	}

	m.rotate("acme", nil)
	m.wantStates("acme", "retiring retiring retiring active")
	m.wantCodes("VALID VALID VALID", primary, secondary, tertiary)
	m.pass(2 * time.Hour)
	m.wantCodes("RETIRED RETIRED RETIRED", primary, secondary, tertiary)
	m.write("extend/acme", object{"version": 2, "overlap_period": "1h"}) // a client was left behind
	m.wantCodes("RETIRED VALID RETIRED", primary, secondary, tertiary)
	m.rotate("acme", nil) // this takes no room from the extended version
	m.write("rollback/acme", object{"version": 1, "force": true})
	wantValues(t, "static-creds", m.read("static-creds/acme"), object{"api_key": tertiary})
	m.remove("keys/acme")
	m.wantCodes("NOT_FOUND NOT_FOUND NOT_FOUND", primary, secondary, tertiary)
	m.key("again", object{"import_key": tertiary, "import_previous": []any{primary}})
	m.wantCodes("VALID NOT_FOUND VALID", primary, secondary, tertiary)
}

// TestASecondaryKeyThatWasRetiredComesBack checks that a secondary key can be restored if a client
// still needs it after somebody has retired it, although the key was never rotated.
func TestASecondaryKeyThatWasRetiredComesBack(t *testing.T) {
	t.Parallel()
	for _, restore := range []string{"extend/acme", "rollback/acme"} {
		m := mountWithRole(t, object{"overlap_period": "2h", "rollback_window": "4h"})
		m.key("acme", object{"import_key": primary, "import_previous": []any{secondary}})
		m.pass(24 * time.Hour)
		m.write("retire/acme", object{"version": 1, "force": true})
		m.wantCodes("VALID RETIRED", primary, secondary)
		m.pass(time.Hour)
		m.write(restore, object{"version": 1})
		m.wantCodes("VALID VALID", primary, secondary)
		m.pass(2 * time.Hour)
		want := map[string]string{"extend/acme": "VALID RETIRED", "rollback/acme": "RETIRED VALID"}
		m.wantCodes(want[restore], primary, secondary)
	}
}

// TestARollbackEndsNoOtherSecondaryKey checks that a secondary key is accepted until the first
// rotation, also if another one was made current before.
func TestARollbackEndsNoOtherSecondaryKey(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "2h"})
	m.key("acme", object{"import_key": primary, "import_previous": []any{secondary, tertiary}})
	m.write("rollback/acme", object{"version": 1})
	m.pass(3 * time.Hour)
	m.wantCodes("RETIRED VALID VALID", primary, secondary, tertiary)
	m.rotate("acme", nil)
	m.wantCodes("RETIRED VALID VALID", primary, secondary, tertiary)
	m.pass(3 * time.Hour)
	m.wantCodes("RETIRED RETIRED RETIRED", primary, secondary, tertiary)
}

// TestWhatIsImportedBesideALeakedKeyGetsAnOverlap checks that the former token of a client
// still gets an overlap when the active one is revoked, because the client may use it.
func TestWhatIsImportedBesideALeakedKeyGetsAnOverlap(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "2h"})
	m.key("acme", object{"import_key": primary, "import_previous": secondary[:9] + "-key-0123456789"})
	beside := secondary[:9] + "-key-0123456789"
	m.write("revoke/acme", object{"version": 2, "compromised": true, "rotate": true})
	m.wantCodes("COMPROMISED VALID", primary, beside)
	m.pass(2 * time.Hour)
	m.wantCodes("COMPROMISED RETIRED", primary, beside)

	m.key("globex", object{"import_key": tertiary, "import_previous": []any{"another-key-0123456789"}})
	m.rotate("globex", object{"overlap_period": 0})
	m.wantCodes("RETIRED RETIRED", tertiary, "another-key-0123456789")
}

func TestImportPreviousIsChecked(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.key("taken", object{"import_key": tertiary})
	hash := func(s string) string { return token.Sum(s).Hex() }
	for _, c := range []struct {
		fields object
		words  string
	}{
		{object{"import_previous": []any{secondary}}, "import_key"},
		{object{"import_key": primary, "import_previous": []any{"a-key-0123456789a", "a-key-0123456789b", "a-key-0123456789c"}}, "at most 2 tokens, got 3"},
		{object{"import_key": primary, "import_previous": []any{"short"}}, "item 1 must be 16 to 512"},
		{object{"import_key": primary, "import_previous": []any{secondary, primary}}, "item 2 is there twice"},
		{object{"import_key": primary, "import_previous": secondary}, "JSON list"},
		{object{"import_key": primary, "import_previous": []any{tertiary}}, "belongs to a key"},
		{object{"import_sha256": hash(primary), "import_previous": []any{secondary}}, "SHA-256"},
		{object{"import_created_time": "2020-01-01T00:00:00Z"}, "import_created_time"},
		{object{"import_key": primary, "import_created_time": "2020"}, "import_created_time must be a time as in RFC 3339"},
		{object{"import_key": primary, "import_created_time": "2027-01-01T00:00:00Z"}, "future"},
	} {
		m.refused(badStatus, logical.UpdateOperation, "keys/acme", join2(object{"role": "r"}, c.fields), "import_", c.words)
	}
	m.key("hashed", object{"import_sha256": hash(primary), "import_previous": hash(secondary), "import_created_time": "2021-05-31T02:00:00+02:00"})
	m.wantCodes("VALID VALID", primary, secondary)
	wantValues(t, "a key that was made elsewhere", m.read("keys/hashed"), object{"created_time": "2021-05-31T00:00:00Z", "import_created_time": "2021-05-31T00:00:00Z"})
}

// TestImportingAgain repeats an import with one field changed, or after its key has
// changed.
func TestImportingAgain(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"a", "b"}, "overlap_period": "1h", "rollback_window": 0, "max_versions": 3})
	item := object{
		"name": "acme", "role": "r", "import_key": primary, "import_previous": []any{secondary}, "scopes": []any{"a", "b"}, "bound_cidrs": []any{"10.0.0.0/8"},
		"custom_metadata": object{"tier": "gold"}, "enabled": true, "expire_time": "90d", "import_created_time": "2021-05-31T00:00:00Z",
	}
	want := func(item object, result, words string) {
		t.Helper()
		before := m.snapshot()
		got := m.importOne(item)
		if got["result"] != result || !strings.Contains(toJSON(got), words) {
			t.Errorf("an import is answered %s, want %s with %s", toJSON(got), result, words)
		}
		if diff := before.diff(m.snapshot()); result != "created" && diff != "" {
			t.Errorf("an import that is %s changes %s", result, diff)
		}
		if result == "failed" && (number(t, got["index"]) != 0 || got["name"] != "acme") {
			t.Errorf("an error of an import is of item %v, %v", got["index"], got["name"])
		}
	}
	want(item, "created", `"version":2`)
	m.clock.Advance(time.Hour)
	want(item, "unchanged", `"state":"active"`)
	want(object{"name": "acme", "import_key": primary}, "unchanged", `"version":2`) // only fields in the request are compared
	for field, other := range map[string]any{
		"scopes": []any{"a"}, "bound_cidrs": []any{}, "custom_metadata": object{"tier": "silver"}, "enabled": false, "expire_time": "2027-01-01T00:00:00Z",
		"import_created_time": "2021-06-01T00:00:00Z", "import_previous": []any{tertiary}, "import_key": tertiary, "role": "other",
	} {
		want(join2(item, object{field: other}), "failed", field)
	}
	want(object{"name": "acme", "import_key": primary, "scopes": []any{"b", "a"}}, "unchanged", "") // the order has no meaning
	m.rotate("acme", nil)
	want(item, "unchanged", `"state":"retiring"`)
	m.pass(time.Hour)
	want(item, "unchanged", `"state":"retired"`)
	for range 3 {
		m.rotate("acme", object{"overlap_period": 0})
	}
	want(item, "unchanged", `"state":"retired"`) // the key no longer has the version
	m.remove("keys/acme")

	want(item, "created", "")
	m.write("revoke/acme", object{"version": 1})
	want(item, "failed", "import_previous")
	m.write("revoke/acme", object{"version": 2, "rotate": true})
	want(item, "failed", "revoked")
	for range 3 {
		m.rotate("acme", object{"overlap_period": 0})
	}
	want(item, "failed", "revoked")
	m.remove("keys/acme")
	want(item, "created", "")
	m.write("revoke/acme", object{"version": 2, "compromised": true, "rotate": true})
	want(item, "failed", "compromised")
}

// TestImportingAgainWhatHasLeaked checks that an import cannot be repeated once the last
// overlap of its leaked token is over, even if nothing has recorded that yet.
func TestImportingAgainWhatHasLeaked(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	item := object{"name": "acme", "role": "r", "import_key": primary, "import_previous": []any{tertiary}}
	m.importOne(item)
	m.write("incidents/i", object{"tokens": tertiary, "mode": "rotate", "overlap_period": "10m"})
	wantValues(t, "in the last overlap the import", m.importOne(item), object{"result": "unchanged"})
	m.clock.Advance(11 * time.Minute)
	wantSaid(t, "after the last overlap the import", toJSON(m.importOne(item)), "import_previous: item 1", "compromised")
}

// TestADryRunAnswersWhatTheImportWould checks that a dry run compares the items with each other, too.
func TestADryRunAnswersWhatTheImportWould(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"scopes": []any{"a", "b"}})
	items := []any{
		object{"name": "acme", "role": "r", "import_key": primary, "import_previous": []any{secondary}, "scopes": []any{"a"}, "expire_time": "90d"},
		object{"name": "acme", "role": "r", "import_key": primary, "expire_time": "90d"},
		object{"name": "acme", "import_key": primary},
		object{"name": "acme", "role": "r", "import_key": tertiary},
		object{"name": "acme", "role": "r", "import_key": primary, "scopes": []any{"b"}},
		object{"name": "globex", "role": "r", "import_sha256": token.Sum(primary).Hex()},
		object{"name": "globex", "role": "r", "import_key": secondary},
		object{"name": "globex", "role": "r", "import_key": tertiary, "import_previous": []any{primary}},
		object{"name": "globex", "role": "r", "import_key": tertiary}, // those before it have failed
	}
	results := func(try bool) (all []string) {
		for _, one := range list(t, m.write("import", object{"batch_input": items, "dry_run": try})["batch_results"]) {
			result := aMap(t, one)
			all = append(all, fmt.Sprint(result["name"], " ", result["result"], " ", result["error"]))
		}
		return all
	}
	before := m.snapshot()
	said := results(true)
	m.wantSameStorage("a dry run", before)
	for i, done := range results(false) {
		if said[i] != done {
			t.Errorf("item %d: the dry run says %q, and the import %q", i, said[i], done)
		}
	}
}

func TestErrorsInBatchesNameTheItem(t *testing.T) {
	t.Parallel()
	m, acme := mountWithAcme(t, nil)
	for path, items := range map[string][]any{
		"import": {object{"name": "new", "role": "r", "import_key": primary}, "not a map", object{"name": "acme", "role": "r", "import_key": "short"}, object{"role": "r"}},
		"verify": {object{"api_key": acme}, "not a map", object{"api_key": acme, "scopes": []any{"no scope"}}, object{"scopes": []any{"a"}}},
	} {
		results := list(t, m.write(path, object{"batch_input": items})["batch_results"])
		for i, name := range []any{nil, nil, "acme", nil} {
			result := aMap(t, results[i])
			if (result["error"] != nil) != (i > 0) {
				t.Errorf("item %d of %s is answered %v", i, path, result)
			}
			if i > 0 && (fmt.Sprint(result["index"]) != fmt.Sprint(i) || result["name"] != name) {
				t.Errorf("the error of item %d of %s has the index %v and the name %v, want %v", i, path, result["index"], result["name"], name)
			}
		}
	}
}
