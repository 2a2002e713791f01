// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

// inventory reads one page, and returns its rows and the value of next.
func (m *mount) inventory(data object) (rows []object, next string) {
	m.t.Helper()
	a := m.ok(logical.ReadOperation, "inventory", data)
	for _, row := range list(m.t, a["keys"]) {
		rows = append(rows, aMap(m.t, row))
	}
	next, _ = a["next"].(string)
	return rows, next
}

// inventoryOf reads all pages, and returns the rows by name.
func (m *mount) inventoryOf(data object) map[string]object {
	m.t.Helper()
	all := map[string]object{}
	data = maps.Clone(data)
	for range 10_000 {
		rows, next := m.inventory(data)
		for _, row := range rows {
			name := text(m.t, row[fieldName])
			if all[name] != nil {
				m.t.Fatalf("key %q is listed twice", name)
			}
			all[name] = row
		}
		if next == "" {
			return all
		}
		data["after"] = next
	}
	m.t.Fatal("the inventory never ends")
	return nil
}

func TestInventoryTellsWhatEachKeyTells(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"overlap_period": "1h", "rollback_window": "2h"})
	m.write("roles/auto", object{"rotation_period": "24h", "overlap_period": "1h"})
	m.write("roles/stopped", object{})
	m.write("roles/aged", object{"version_ttl": "30m", "overlap_period": "10m"})
	want := map[string]string{
		"acme": "active", "auto": "active", "brought": "active", "off": "disabled", "of-a-role-that-is-off": "disabled", "trial": "expired",
		"aged": "retired", "ended": "revoked", "leaked": "compromised",
	}
	m.key("acme", object{fieldMetadata: object{"company": `<b>"Example" & Co., Ltd.</b>`}})
	m.write("keys/auto", object{fieldRole: "auto"})
	m.key("brought", object{fieldImportKey: "legacy-token-0123456789", fieldImportPrevious: "legacy-token-9876543210", fieldImportCreated: "2021-05-31T00:00:00Z"})
	m.key("off", object{fieldEnabled: false})
	m.write("keys/of-a-role-that-is-off", object{fieldRole: "stopped"})
	m.write("roles/stopped", object{fieldEnabled: false})
	m.key("trial", object{fieldExpireTime: "20m"})
	m.write("keys/aged", object{fieldRole: "aged"})
	m.key("ended", nil)
	m.write("revoke/ended", object{fieldAll: true, fieldForce: true})
	m.key("leaked", nil)
	m.write("revoke/leaked", object{fieldAll: true, fieldForce: true, fieldCompromised: true})
	m.request(logical.ReadOperation, "creds/r", nil) // a leased key, which has no row
	m.clock.Advance(10 * time.Minute)
	m.rotate("acme", nil)
	m.clock.Advance(30 * time.Minute)

	all := m.inventoryOf(nil)
	if got := slices.Sorted(maps.Keys(all)); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
		t.Fatalf("the inventory has %v", got)
	}
	for name, row := range all {
		key := m.read("keys/" + name)
		accepted := []int{}
		for _, v := range slices.Backward(versions(t, key)) {
			if s := v[fieldState]; s == "active" || s == "retiring" || s == "pending" {
				accepted = append(accepted, number(t, v[fieldVersion]))
			}
		}
		wantValues(t, name, row, object{fieldState: want[name], "accepted_versions": accepted})
		for _, field := range []string{
			fieldKeyID, fieldRole, fieldState, fieldEnabled, "imported", "created_time", fieldCreatedBy, fieldExpireTime, "current_version", fieldLastRotation, fieldNextRotation, fieldScopes, fieldMetadata,
		} {
			wantValues(t, name+" beside the key", row, object{field: key[field]})
		}
		for field := range row {
			if key[field] == nil && field != "planned" && field != "accepted_versions" && field != "collected" && field != "current_imported" {
				t.Errorf("%s: the inventory has a field %s", name, field)
			}
		}
	}
	// A key that was imported with another one beside it is at version 2 before its first rotation.
	wantValues(t, "a key of the engine", all["acme"], object{"current_imported": nil})
	wantValues(t, "an imported key", all["brought"], object{"current_imported": true, "current_version": 2})
	m.rotate("brought", nil)
	wantValues(t, "after the rotation", m.inventoryOf(nil)["brought"], object{"current_imported": false, "imported": true})
}

func TestInventoryPagesHaveEachKeyOnce(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, nil)
	want := map[string][]string{}
	for role, n := range map[string]int{"empty": 0, "few": 3, "some": 150, "large": 3000} {
		m.write("roles/"+role, nil)
		for from := 0; from < n; from += maxItems {
			var items []any
			for i := from; i < min(n, from+maxItems); i++ {
				name := fmt.Sprintf("%s-%04d", role, i)
				items = append(items, object{fieldName: name, fieldRole: role, fieldImportKey: "legacy-key-of-" + name})
				want[role] = append(want[role], name)
			}
			wantValues(t, "the import", m.write("import", object{fieldBatchInput: items}), object{"failed": 0})
		}
	}
	for range 40 {
		m.request(logical.ReadOperation, "creds/some", nil)
	}
	every := slices.Concat(want["few"], want["large"], want["some"])
	for _, limit := range []int{1000, 333, 50} {
		if got := slices.Sorted(maps.Keys(m.inventoryOf(object{"limit": limit}))); !slices.Equal(got, every) {
			t.Errorf("pages of %d have %d keys, want %d", limit, len(got), len(every))
		}
	}
	for role, names := range want {
		if got := slices.Sorted(maps.Keys(m.inventoryOf(object{fieldRole: role, "limit": 70}))); !slices.Equal(got, names) {
			t.Errorf("role %s has %d keys, want %d", role, len(got), len(names))
		}
	}
	// A page of a large role reads only its share of that role, and no other role.
	counting.Reset()
	rows, next := m.inventory(object{fieldRole: "large", "limit": 100})
	if len(rows) != 100 || next == "" {
		t.Fatalf("%d rows, next %q", len(rows), next)
	}
	whole := 0 // if a part happens to have few keys, the request lists which parts have any
	for _, op := range counting.Ops() {
		if op.Path == "member/large/" {
			whole++
		}
		if op.Kind == storetest.List && !strings.HasPrefix(op.Path, "member/large/") && op.Path != "charge/" || whole > 1 {
			t.Errorf("a page of a large role lists %s", op.Path)
		}
	}
	if !slices.IsSortedFunc(rows, func(a, b object) int { return strings.Compare(text(t, a[fieldName]), text(t, b[fieldName])) }) {
		t.Error("a page is not in order by name")
	}
	// A role with few keys is answered in one page, however many parts it has.
	if rows, next := m.inventory(object{fieldRole: "few"}); len(rows) != 3 || next != "" {
		t.Errorf("%d rows of 3, next %q", len(rows), next)
	}
}

func TestInventoryGoesOnWhereAKeyIsGone(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.numberedKeys(20)
	rows, next := m.inventory(object{"limit": 10})
	for _, row := range rows {
		m.remove("keys/" + text(t, row[fieldName]))
	}
	rest, end := m.inventory(object{"after": next})
	if len(rest) != 10 || end != "" {
		t.Errorf("after the last key of a page was deleted the next has %d keys, next %q", len(rest), end)
	}
}

func TestInventoryShowsDamagedKeysAndGoesOn(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	for _, name := range []string{"a", "b", "c"} {
		m.key(name, nil)
	}
	id := m.keyID("b")
	m.damage("b", "{")
	m = m.reopen()
	a := m.request(logical.ReadOperation, "inventory", object{fieldUse: true})
	rows := list(t, a.data["keys"])
	if len(rows) != 3 || !same(rows[0], object{fieldKeyID: id, fieldRole: "r", fieldState: "damaged", "use_unread": true}) {
		t.Errorf("the rows are %v", rows)
	}
	m.wantOnlyWarnings(a, "1 keys")
}

func TestInventoryTellsTheUseOfKeys(t *testing.T) {
	t.Parallel()
	m, counting := mountThatCounts(t, object{"overlap_period": "1h"})
	old := map[string]string{}
	unused := map[string]bool{}
	for i := range 30 {
		name := fmt.Sprintf("k%02d", i)
		old[name] = m.key(name, nil)
		if unused[name] = i%3 == 0; !unused[name] {
			m.code(old[name])
		}
	}
	m.rotate("k01", nil)
	m.flush()
	m = m.reopen()
	m.clock.Advance(45 * time.Minute)
	m.code(old["k01"])
	m.code(old["k02"])
	counting.Reset()
	all := m.inventoryOf(object{fieldUse: "true"})
	wantEqual(t, "reads for the use of 30 keys on one page", counting.Under("usage/").Get, 1)
	for name, row := range all {
		want := any("2026-01-05T00:00:00Z")
		switch {
		case name == "k01" || name == "k02":
			want = "2026-01-05T00:45:00Z"
		case unused[name]:
			want = nil
		}
		health := any(nil)
		if name == "k01" {
			health = m.read("rollovers/k01")["health"]
		}
		wantValues(t, name, row, object{"last_used_time": want, "health": health})
	}
	for _, row := range m.inventoryOf(nil) {
		wantValues(t, "unasked", row, object{"last_used_time": nil, "health": nil})
	}
}

func TestInventoryRefusesBadInput(t *testing.T) {
	t.Parallel()
	m, _ := furnished(t)
	const read = logical.ReadOperation
	for _, limit := range []any{0, -1, 1001, "0", "1001", 99999999} {
		m.refused(badStatus, read, "inventory", object{"limit": limit}, "limit", "1 to 1000")
	}
	m.refused(badStatus, read, "inventory", object{"limit": "many"}, "limit", "whole number")
	for _, after := range []string{"acme", "x", "../..", memberCursor{"r", 256, ""}.text(), memberCursor{"../r", 0, ""}.text()} {
		m.refused(badStatus, read, "inventory", object{"after": after}, "after", "next")
	}
	m.refused(badStatus, read, "inventory", object{fieldRole: "manual", "after": memberCursor{"r", 3, ""}.text()}, "after", "role")
	m.refused(badStatus, read, "inventory", object{fieldRole: "no name"}, "role")
	m.refused(notFoundStatus, read, "inventory", object{fieldRole: "nobody"}, "no such role")
	m.refused(badStatus, read, "inventory", object{fieldUse: "perhaps"}, "use", "true or false")
	m.refused(badStatus, read, "inventory", object{"sort": "age"}, "sort", "accepted")
}

// TestAKeyKeepsWhoHasMadeIt checks that this outlives the history. The history has it for keys
// of an older plugin.
func TestAKeyKeepsWhoHasMadeIt(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{fieldScopes: []any{"a", "b"}})
	m.key("acme", object{fieldScopes: []any{"a"}})
	m.write("import", object{fieldBatchInput: []any{object{fieldName: "globex", fieldRole: "r", fieldImportKey: "legacy-token-0123456789"}}})
	made := func(when, name string, by, id any) {
		t.Helper()
		wantValues(t, when, m.inventoryOf(nil)[name], object{fieldCreatedBy: by})
		wantValues(t, when, m.read("keys/"+name), object{fieldCreatedBy: by, fieldCreatedByID: id})
	}
	older := func(k *keyring.Key, _ *role.Role, _ time.Time) (*keyring.Key, error) {
		k = k.Clone()
		k.CreatedBy, k.CreatedByID = "", ""
		return k, nil
	}
	if _, _, _, err := m.engineNow().keeper.Update(t.Context(), m.keyID("globex"), older); err != nil {
		t.Fatal(err)
	}
	made("at first", "acme", "token-tester", "entity-1")
	made("by an older plugin", "globex", "token-tester", "entity-1")
	for i := range keyring.HistoryLimit {
		for _, name := range []string{"acme", "globex"} {
			m.write("keys/"+name, object{fieldMetadata: object{"n": fmt.Sprint(i)}})
		}
	}
	made("after many changes", "acme", "token-tester", "entity-1")
	made("if nothing says it any more", "globex", nil, nil)
	wantEqual(t, "the scopes", fmt.Sprint(m.inventoryOf(nil)["acme"][fieldScopes], m.inventoryOf(nil)["globex"][fieldScopes]), "[a] [a b]")
}

func TestInventoryFiltersByMetadata(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, nil)
	m.write("roles/other", object{})
	m.key("main", object{fieldMetadata: object{"tenant": "c1", "tariff": "gold"}})
	m.key("longer", object{fieldMetadata: object{"tenant": "c10", "tariff": "gold"}})
	m.key("plain", nil)
	m.write("keys/second", object{fieldRole: "other", fieldMetadata: object{"tenant": "c1"}})
	for _, c := range []struct {
		data object
		want string
	}{
		{object{fieldMetadata: "tenant=c1"}, "main second"},
		{object{fieldMetadata: "tenant=c1", "limit": 1}, "main second"},
		{object{fieldMetadata: "tenant=c1", fieldRole: "other", fieldUse: true}, "second"},
		{object{fieldMetadata: "tenant=c1,tariff=gold"}, "main"},
		{object{fieldMetadata: []string{"tenant=c1", "tariff=gold"}}, "main"}, // as Vault passes a repeated parameter
		{object{fieldMetadata: "tenant="}, ""},
		{object{fieldMetadata: "tenant=*"}, ""},
	} {
		if got := strings.Join(slices.Sorted(maps.Keys(m.inventoryOf(c.data))), " "); got != c.want {
			t.Errorf("%v finds %q, want %q", c.data, got, c.want)
		}
	}
	m.refused(badStatus, logical.ReadOperation, "inventory", object{fieldMetadata: "c1"}, fieldMetadata, "name=value")
}
