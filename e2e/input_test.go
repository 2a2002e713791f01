// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// snapshot returns all that can be read of a mount's configuration, roles, keys and
// histories. It leaves out the counts and times of use, which verifying changes.
func (m *mount) snapshot() string {
	m.t.Helper()
	all := map[string]any{"config": m.read("config")}
	for _, kind := range []string{"roles", "keys"} {
		for _, name := range m.list(kind) {
			all[kind+"/"+name] = m.read(kind + "/" + name)
		}
	}
	for _, name := range m.list("keys") {
		all["history/"+name] = m.read("history/" + name)
	}
	raw, err := json.MarshalIndent(all, "", " ")
	must(m.t, err)
	return useCount.ReplaceAllString(string(raw), "")
}

var useCount = regexp.MustCompile(`"(use_count|last_used_time)": .*`)

func TestBadInputGetsAClearErrorAndChangesNothing(t *testing.T) {
	t.Parallel()
	onBoth(t, badInputChangesNothing)
}

func badInputChangesNothing(t *testing.T, m *mount) {
	m.role("trading", "scopes", []string{"orders:read"}, "overlap_period", "1h", "max_overlap_period", "48h")
	v1 := m.key("acme", "trading")
	m.rotate("acme", "request_id", "deploy-7")
	m.key("disabled", "trading", "enabled", false)
	bound := m.key("bound", "trading", "bound_cidrs", "192.0.2.0/24")
	m.key("deleted", "trading")
	m.must(http.MethodDelete, "keys/deleted", nil)
	m.key("pending", "trading")
	m.rotate("pending", "activation_delay", "1h")
	leaked, hashed := legacyToken(), legacyToken()
	m.write("keys/legacy", fields("role", "trading", "import_sha256", digest(leaked)))
	m.write("revoke/legacy", fields("version", 1, "rotate", true, "compromised", true))
	m.must(http.MethodDelete, "keys/legacy", nil)
	m.write("keys/hashed", fields("role", "trading", "import_sha256", digest(hashed)))
	m.write("keys/rotated", fields("role", "trading", "import_sha256", digest(legacyToken())))
	m.rotate("rotated")
	junk := strings.Repeat("x", 1_000_000)
	const bad, gone = http.StatusBadRequest, http.StatusNotFound

	type refusal struct {
		method string
		path   string
		body   any
		status int
		words  []string
	}
	var table []refusal
	add := func(method, path string, body any, status int, words ...string) {
		table = append(table, refusal{method, path, body, status, words})
	}
	role := func(words []string, pairs ...any) {
		add("POST", "roles/new", fields(pairs...), bad, words...)
		add("POST", "roles/trading", fields(pairs...), bad, words...)
		add("PATCH", "roles/trading", fields(pairs...), bad, words...)
	}
	say := func(words ...string) []string { return words }

	// Unknown fields.
	for _, path := range []string{"config", "roles/trading", "keys/acme"} {
		add("PATCH", path, fields("colour", nil), bad, `"colour"`)
		add("GET", path+"?colour=red", nil, bad, `"colour"`)
	}
	add("DELETE", "keys/acme?colour=red", nil, bad, `"colour"`)

	// Names.
	for _, name := range []string{"a/b", "a..b", "..%2fx", "%2e%2e", "%C3%A9", "-a", "a%20b", "%F0%9F%94%91", strings.Repeat("a", 129), strings.Repeat("a", 10_000)} {
		for _, path := range []string{"keys/", "roles/", "rotate/", "static-creds/", "creds/"} {
			method := map[string]string{"static-creds/": "GET", "creds/": "GET"}[path]
			if method == "" {
				method = "POST"
			}
			add(method, path+name, nil, bad, "must be 1 to 128")
		}
	}
	for _, path := range []string{"keys/", "roles/", "rotate/"} {
		add("POST", path, map[string]any{}, bad)
	}
	add("POST", "keys/acme", fields("name", "other"), bad, "name")

	// Durations and numbers.
	for _, value := range []any{-1, "-5m", 1.5, "1.5s", "1h30", "soon", "", "9999999999h", 1e30, "99999999999999999999", true} {
		role(say("overlap_period", "duration"), "overlap_period", value)
	}
	role(say("ttl"), "ttl", "876001h")
	role(say("secret_length", "22"), "secret_length", 21)
	role(say("secret_length", "128"), "secret_length", 129)
	role(say("secret_length", "whole number"), "secret_length", "many")
	role(say("rotation_jitter", "50"), "rotation_jitter", 51)
	role(say("max_accepted_versions", "2"), "max_accepted_versions", 0)
	role(say("max_accepted_versions", "16"), "max_accepted_versions", 17)
	role(say("retrievable", "true or false"), "retrievable", "perhaps")
	add("PATCH", "config", fields("usage_retention", "10s"), bad, "usage_retention", "1h")

	// Fields that do not go together.
	role(say("overlap_period", "max_accepted_versions", "fits"), "rotation_period", "1h", "overlap_period", "24h")

	// Forms.
	role(say("scopes", "twice"), "scopes", []string{"a", "a"})
	role(say("overlap_scopes", "not covered"), "overlap_scopes", []string{"admin"})
	for _, cidr := range []string{"10.0.0.0/33", "localhost", "10.0.0"} {
		role(say("bound_cidrs", "CIDR"), "bound_cidrs", []string{cidr})
		add("POST", "keys/new", fields("role", "trading", "bound_cidrs", []string{cidr}), bad, "bound_cidrs", "CIDR")
		add("POST", "keys/acme", fields("bound_cidrs", []string{cidr}), bad, "bound_cidrs", "CIDR")
	}
	add("POST", "keys/new", fields("role", "trading", "scopes", []string{"admin"}), bad, "scopes", "not covered", `"trading"`)
	add("PATCH", "keys/acme", fields("scopes", []string{"admin"}), bad, "scopes", "not covered")
	add("POST", "keys/new", map[string]any{}, bad, "role is required")
	add("POST", "keys/acme", fields("role", "nobody"), bad, "role", "does not exist")

	// Imports.
	add("POST", "keys/acme", fields("role", "trading", "import_key", legacyToken()), bad, "was not made with this token")
	add("POST", "keys/new", fields("role", "trading", "import_key", v1), bad, "belongs to a key of this mount")
	add("POST", "keys/new", fields("role", "trading", "import_key", hashed), bad, "belongs to a key of this mount")
	add("POST", "keys/new", fields("role", "trading", "import_key", leaked), bad, "compromised")
	for _, token := range []string{"short", "fifteen-letters", strings.Repeat("a", 513), legacyToken() + "\r\nx", "has spaces in between", "ünïcödé-ünïcödé-ünïcödé"} {
		add("POST", "keys/new", fields("role", "trading", "import_key", token), bad, "import_key", "16 to 512")
	}
	add("POST", "keys/new", fields("role", "trading", "import_sha256", strings.Repeat("g", 64)), bad, "import_sha256", "64 hex")
	add("POST", "keys/new", fields("role", "trading", "import_sha256", "abcd"), bad, "import_sha256", "64 hex")
	add("POST", "keys/new", fields("role", "trading", "import_key", legacyToken(), "import_sha256", digest("x")), bad, "exclude each other")
	add("POST", "verify", fields("batch_input", make([]any, 1001)), bad, "batch_input", "1000", "1001")
	add("POST", "verify", map[string]any{}, bad, "api_key is required")
	add("POST", "verify", fields("api_key", "x", "batch_input", []any{}), bad, "exclude each other")
	add("POST", "verify", fields("api_key", bound, "source_ip", "here"), bad, "source_ip")
	add("POST", "verify", fields("api_key", v1, "scopes", []string{"a b"}), bad, "scopes")

	// A megabyte of junk.
	add("POST", "roles/new", fields("prefix", junk), bad, "prefix")
	add("POST", "keys/new", fields("role", junk), bad, "role")
	add("POST", "keys/new", fields("role", "trading", "import_key", junk), bad, "import_key")
	add("POST", "rotate/acme", fields("reason", junk), bad, "reason")
	add("POST", "rotate/acme", fields("request_id", junk), bad, "request_id")
	add("POST", "keys/acme", `"`+junk+`"`, bad)
	add("POST", "keys/acme", `["a", "list"]`, bad)

	// Verbs on keys that are missing or in the wrong state.
	for _, verb := range []string{"rotate", "promote", "rollback", "extend", "retire", "revoke"} {
		for _, name := range []string{"unknown", "deleted"} {
			add("POST", verb+"/"+name, map[string]any{}, gone, fmt.Sprintf("no key named %q", name))
		}
	}
	for _, path := range []string{"static-creds/unknown", "history/deleted"} {
		add("GET", path, nil, gone, "no key named")
	}
	add("POST", "rotate/disabled", map[string]any{}, bad, "disabled", "enabled=true")
	add("POST", "rotate/acme", fields("overlap_period", "49h"), bad, "overlap_period", "48h")
	add("POST", "promote/acme", map[string]any{}, bad, "no pending version")
	add("POST", "rollback/rotated", map[string]any{}, bad, "force=true")
	add("GET", "static-creds/hashed", nil, gone, "imported by its hash", "not stored")
	add("POST", "rotate/acme", fields("request_id", "deploy-7", "overlap_period", 60), bad, "request_id", "other parameters")
	add("POST", "rollback/acme", fields("version", 7), bad, "no version 7")
	add("POST", "rollback/acme", fields("version", 2), bad, "active already")
	add("POST", "extend/acme", fields("overlap_period", "1s"), bad, "never earlier")
	add("POST", "revoke/acme", map[string]any{}, bad, "version", "all=true")
	add("POST", "revoke/acme", fields("version", 1, "all", true), bad, "not both")
	add("POST", "revoke/acme", fields("version", 2), bad, "rotate=true", "force=true")
	add("POST", "roles/nobody/rotate", map[string]any{}, gone, `no role named "nobody"`)
	add("GET", "creds/nobody", nil, gone, `no role named "nobody"`)
	add("DELETE", "roles/trading", nil, bad, "and cannot be deleted")

	// Confirming and watching.
	add("POST", "confirm/acme", fields("instance", "eu-1"), bad, "version")
	add("POST", "confirm/acme", fields("version", 9, "instance", "eu-1"), bad, "no version 9")
	add("POST", "confirm/acme", fields("version", "many", "instance", "eu-1"), bad, "version")
	add("POST", "confirm/acme", fields("version", 1, "instance", "two words"), bad, "instance")
	add("POST", "confirm/acme", fields("version", 1, "instance", junk), bad, "instance")
	for _, path := range []string{"usage/unknown", "rollovers/deleted", "rollovers/unknown"} {
		add("GET", path, nil, gone, "no key named")
	}
	add("POST", "confirm/unknown", fields("version", 1, "instance", "eu-1"), gone, "no key named")
	add("GET", "rollovers/disabled", nil, gone, "no rollover under way")
	add("GET", "rollovers?list=true&limit=-2", nil, bad, "limit")
	add("GET", "webhooks?list=true&limit=some", nil, bad, "limit")

	before := m.snapshot()
	for _, r := range table {
		m.refuses(r.status, r.method, r.path, r.body, r.words...)
		if t.Failed() {
			if after := m.snapshot(); after != before {
				t.Fatalf("%s %s changed something", r.method, shorten(r.path))
			}
		}
	}
	if after := m.snapshot(); after != before {
		t.Errorf("one of %d refused requests changed something:\n%s\nbefore:\n%s", len(table), after, before)
	}
	t.Logf("%d bad requests", len(table))
	m.accepts(v1)
	m.rejects("MALFORMED", junk)
	m.rejects("MALFORMED", "")
}
