// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"regexp"
	"slices"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// description returns what the engine declares of a field in the response of a path.
func description(t *testing.T, path, field string) (text string) {
	t.Helper()
	for _, p := range paths(t) {
		if pathName(p.Pattern) == path {
			for _, op := range p.Operations {
				text = op.Properties().Responses[200][0].Fields[field].Description
			}
		}
	}
	return text
}

// TestDocsVerifyCodesAreThoseOfTheCode compares the table of codes, and its
// order, with what the engine declares.
func TestDocsVerifyCodesAreThoseOfTheCode(t *testing.T) {
	t.Parallel()
	declared := captures(`([A-Z][A-Z_]{3,})`, description(t, "verify", "code"))
	if len(declared) < 2 || declared[0] != "VALID" {
		t.Fatalf("verify declares the codes %v", declared)
	}
	declared = append(declared[1:], "VALID") // named first, decided last
	listed := captures("(?m)^\\| `([A-Z_]+)` \\| (?:yes|no) ", harness.ReadFile(t, harness.Checkout(t), verifyPage))
	if !slices.Equal(declared, listed) {
		t.Errorf("%s lists the codes\n%v, the engine has\n%v", verifyPage, listed, declared)
	}
}

// TestDocsReferenceNamesWhatListsHold changes a key in many ways. The reference must
// name every field and type that its versions and transitions then have, because no
// schema declares them.
func TestDocsReferenceNamesWhatListsHold(t *testing.T) {
	t.Parallel()
	known := map[string]bool{}
	for _, page := range append([]string{eventsPage}, apiPages...) {
		for _, word := range regexp.MustCompile(`[a-z][a-z_.]*[a-z]`).FindAllString(harness.ReadFile(t, harness.Checkout(t), page), -1) {
			known[word] = true
		}
	}
	m := newMount(t)
	seen := map[string]bool{}
	hold := func(path string, data map[string]any, names ...string) {
		t.Helper()
		for _, list := range names {
			items, ok := data[list].([]any)
			if !ok || len(items) == 0 {
				t.Fatalf("%s has no %s: %v", path, list, data)
			}
			for _, item := range items {
				fields, ok := item.(map[string]any)
				if !ok {
					t.Fatalf("%s of %s holds a %T", list, path, item)
				}
				for name := range fields {
					seen[name] = true
				}
				if kind, ok := fields["type"].(string); ok && list == "transitions" {
					seen[kind] = true
				}
			}
		}
	}
	lists := func(path string, names ...string) {
		t.Helper()
		hold(path, m.read(path), names...)
	}
	look := func() {
		t.Helper()
		lists("keys/acme", "versions")
		lists("history/acme", "transitions")
	}
	m.write("webhooks/tickets", map[string]any{"url": harness.Away(t), "allow_private": true})
	m.write("webhooks/tickets/test", nil)
	lists("webhooks/tickets", "deliveries")
	m.write("roles/partner", map[string]any{"overlap_period": "1h", "version_ttl": "48h"})
	key := m.write("keys/acme", map[string]any{"role": "partner"})["api_key"]
	m.write("verify", map[string]any{"api_key": key})
	m.write("rotate/acme", map[string]any{"reason": "test", "activation_delay": "1h"})
	look()
	m.write("promote/acme", nil)
	m.write("verify", map[string]any{"api_key": key, "source": "eu-west"})
	m.write("confirm/acme", map[string]any{"instance": "host-1", "version": 1})
	lists("rollovers/acme", "sources", "instances", "laggards", "versions")
	m.write("keys/brought", map[string]any{"role": "partner", "import_key": "legacy-0123456789"})
	lists("inventory", "keys")
	m.write("extend/acme", map[string]any{"overlap_period": "2h"})
	look()
	m.write("retire/acme", map[string]any{"force": true})
	look()
	m.write("rollback/acme", nil)
	m.write("keys/acme", map[string]any{"custom_metadata": map[string]any{"a": "b"}})
	look()
	m.write("revoke/acme", map[string]any{"version": 2})
	m.write("revoke/acme", map[string]any{"version": 2, "compromised": true})
	look()
	m.write("roles/unread", map[string]any{"retrievable": false}) // nobody could read a successor
	m.write("keys/unread", map[string]any{"role": "unread"})
	leak := map[string]any{"keys": "acme,unread", "mode": "replace", "dry_run": true}
	hold("incidents/leak", m.write("incidents/leak", leak), "would")
	delete(leak, "dry_run")
	m.write("incidents/leak", leak)
	lists("incidents/leak", "checklist", "timeline", "failures")
	m.write("revoke/acme", map[string]any{"all": true, "force": true})
	lists("evidence", "versions")
	for name := range seen {
		if !known[name] {
			t.Errorf("the API reference does not describe %q, which the items of a list have", name)
		}
	}
	versions := section(t, keysPage, "\n### `versions` of `keys/:name`\n", "\n<!-- generated")
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z_]+)`(?:, `([a-z_]+)`)? \\|").FindAllStringSubmatch(versions, -1) {
		for _, name := range row[1:] {
			if name != "" && !seen[name] {
				t.Errorf("%s describes the field %q of a version, which none had", keysPage, name)
			}
		}
	}
}
