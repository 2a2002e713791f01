// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

var toPro = object{fieldRole: "pro"}

func TestAMovedKeyKeepsItsVersionsAndFollowsItsNewRole(t *testing.T) {
	t.Parallel()
	m := mountWithRole(t, object{"prefix": "basic", fieldScopes: "read", fieldRotationPeriod: "30d"})
	m.write("roles/pro", object{"prefix": "pro", fieldScopes: "read,trade", fieldRotationPeriod: "2h", fieldOverlapPeriod: "1h"})
	first := m.key("acme", nil)
	second := m.rotate("acme", nil)
	m.pass(3 * time.Hour)
	before := m.read("keys/acme")["versions"]
	if a := m.request(logical.UpdateOperation, "keys/acme", toPro); a.status != 204 {
		t.Fatalf("the move answers %s", a)
	}
	m.pass(time.Hour)
	m.write("keys/acme", toPro) // changes nothing, also not the next rotation
	m = m.reopen()
	wantValues(t, "after the move", m.read("keys/acme"), object{"versions": before, fieldNextRotation: "2026-01-05T05:00:00Z"})
	for _, apiKey := range []string{first, second} {
		wantValues(t, "verify", m.verdict(apiKey, nil), object{fieldRole: "pro", fieldScopes: []string{"read", "trade"}})
	}
	m.remove("roles/r")
	m.pass(time.Hour + time.Minute)
	if k := text(t, m.read("static-creds/acme")[fieldAPIKey]); !strings.HasPrefix(k, "pro_") {
		t.Error("the key has not rotated by its new role")
	}
	wantEqual(t, "the history", strings.Count(toJSON(m.read("history/acme")), "role from r to pro"), 1)
}

func TestMovesThatAreRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		path  string
		data  object
		words string
	}{
		"an incident of its role":     {"incidents/leak", object{fieldRole: "r", fieldMode: "decide"}, `incident "leak"`},
		"an incident of the new role": {"incidents/leak", object{fieldRole: "pro", fieldMode: "replace"}, `incident "leak"`},
		"a rotation of its role":      {"roles/r/rotate", nil, "action=stop to roles/r/rotate"},
		"a rotation of the new role":  {"roles/pro/rotate", nil, "action=stop to roles/pro/rotate"},
		"scopes of its own":           {"keys/acme", object{fieldScopes: "export"}, "scopes of its own"},
		"its role is disabled":        {"roles/r", object{fieldEnabled: false}, "enabled=false"},
		"the new role is disabled":    {"roles/pro", object{fieldEnabled: false}, "enabled=false"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMount(t)
			m.still()
			m.role(object{fieldScopes: "read,export"})
			m.write("roles/pro", object{fieldScopes: "read"})
			m.key("acme", object{fieldImportKey: primary})
			m.key("other", toPro)
			m.refused(badStatus, logical.UpdateOperation, "keys/acme", object{fieldRole: "pro", fieldImportKey: primary}, "by an import")
			m.refused(badStatus, logical.PatchOperation, "keys/acme", object{fieldRole: "none"}, "does not exist")
			m.write(c.path, c.data)
			m.refused(badStatus, logical.UpdateOperation, "keys/acme", toPro, c.words)
		})
	}
}

func TestAMoveWarnsOfWhatTheClientLoses(t *testing.T) {
	t.Parallel()
	for words, roles := range map[string][2]object{
		"lacks scopes that the key had: export": {{fieldScopes: "read,export"}, {fieldScopes: "read"}},
		"refused outside of 192.0.2.0/24":       {nil, {fieldBoundCIDRs: "192.0.2.0/24"}},
		"is not stored":                         {{"retrievable": false}, nil},
		"stays stored":                          {nil, {"retrievable": false}},
		"still ends at 2026-02-04":              {{"version_ttl": "30d"}, nil},
		"until 2026-01-05T01:00:00Z":            {nil, {fieldOverlapPeriod: "5m", fieldRotationPeriod: "10m"}},
	} {
		m := mountWithRole(t, roles[0])
		m.write("roles/pro", roles[1])
		m.key("acme", nil)
		if a := m.request(logical.UpdateOperation, "keys/acme", toPro); len(a.warnings) != 1 || !strings.Contains(a.warnings[0], words) {
			t.Errorf("got %s, want a warning with %q", a, words)
		}
		if m.pass(time.Hour); m.current("acme") != 1 {
			t.Errorf("%s: the key has rotated while its client may sleep", words)
		}
	}
}

// TestAFailedMoveLeavesTheKeyInOneRole fails each operation of a move. All that walks over the other role leaves the key alone.
func TestAFailedMoveLeavesTheKeyInOneRole(t *testing.T) {
	t.Parallel()
	for fault := range storetest.AtEach(storetest.Crashes...) {
		m, faulty := faultyMount(t)
		m.still()
		m.write("roles/r", nil)
		m.write("roles/pro", nil)
		apiKey := m.key("mover", nil)
		faulty.Inject(fault)
		m.request(logical.UpdateOperation, "keys/mover", toPro)
		faulty.Heal()
		m = m.reopen()
		own, other := "r", "pro"
		if m.read("keys/mover")[fieldRole] == other {
			own, other = other, own
		}
		rows, _ := m.inventory(nil)
		if n := strings.Count(toJSON(rows), `"mover"`); n != 1 || !slices.Contains(m.list("keys/", object{fieldRole: own}), "mover") ||
			slices.Contains(m.list("keys/", object{fieldRole: other}), "mover") {
			t.Errorf("%s: the key is not listed under %s alone, or %d times in the inventory", fault, own, n)
		}
		m.key("stays", object{fieldRole: other})
		m.write("roles/"+other+"/rotate", object{fieldOverlapPeriod: 0})
		m.tick()
		if would := toJSON(m.write("incidents/leak", object{fieldRole: other, fieldMode: "end", fieldDryRun: true})); strings.Contains(would, "mover") {
			t.Errorf("%s: the preview is %s", fault, would)
		}
		m.write("incidents/leak", object{fieldRole: other, fieldMode: "end"})
		stopOn(t, m.engineNow().incidents.Work(t.Context(), "leak", 0))
		m.wantCodes("VALID", apiKey)
		m.remove("keys/stays")
		m.remove("roles/" + other)
	}
}

func TestMovesAtTheSameTimeLeaveOneMember(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	roles := []string{"r", "pro", "max"}
	for _, name := range roles {
		m.write("roles/"+name, nil)
	}
	m.key("acme", nil)
	var all sync.WaitGroup
	for i := range 60 {
		all.Go(func() { m.write("keys/acme", object{fieldRole: roles[i%3]}) })
	}
	all.Wait()
	if members := m.memory.Paths("member/"); len(members) != 1 || !strings.HasPrefix(members[0], fmt.Sprint("member/", m.read("keys/acme")[fieldRole], "/")) {
		t.Errorf("the members are %v", members)
	}
}

func TestAPatchMergesMapsAndAWriteReplacesThem(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.write("webhooks/h", object{fieldURL: "https://hooks.example.com/", fieldEnabled: false})
	for path, field := range map[string]string{"roles/r": fieldMetadata, "keys/acme": fieldMetadata, "webhooks/h": fieldHookMetadata} {
		m.write(path, object{field: object{"plan": "basic", "team": "blue"}})
		for _, step := range []struct {
			given any
			want  string
		}{
			{object{"plan": "pro"}, `{"plan":"pro","team":"blue"}`},
			{"a=1,b=2", `{"a":"1","b":"2","plan":"pro","team":"blue"}`},
			{object{"a": nil, "never": nil}, `{"b":"2","plan":"pro","team":"blue"}`},
			{`{"b": null, "plan": "max"}`, `{"plan":"max","team":"blue"}`},
			{object{}, `{"plan":"max","team":"blue"}`},
			{"", `{}`},
			{[]any{"a=1", "b=2"}, `{"a":"1","b":"2"}`},
		} {
			if m.patch(path, object{field: step.given}); toJSON(m.read(path)[field]) != step.want {
				t.Errorf("%s after %v: %v, want %s", path, step.given, m.read(path)[field], step.want)
			}
		}
		many := object{}
		for i := range 63 {
			many[fmt.Sprint("n", i)] = "x"
		}
		m.refused(badStatus, logical.PatchOperation, path, object{field: many}, "at most")
		m.wantWarning(m.request(logical.UpdateOperation, path, object{field: "b=3"}), "which removed a.")
		wantEqual(t, fmt.Sprintf("%s after a write", path), toJSON(m.read(path)[field]), `{"b":"3"}`)
	}
}
