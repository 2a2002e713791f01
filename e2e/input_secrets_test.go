// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// helpField is a line of path-help that names a field.
var helpField = regexp.MustCompile(`(?m)^    ([a-z][a-z0-9_]*) \(`)

// A caller who mixes up fields puts a secret where something else belongs. The
// SDK's own decoding would quote it in the error, the log and the audit.
func TestASecretInTheWrongFieldIsNeverEchoed(t *testing.T) {
	t.Parallel()
	// A server of its own, so that a failure names this test.
	srv := withEngine(t, harness.StartDev(t, harness.Options{LogLevel: "trace"}))
	m := enable(t, srv, "apikeys")
	m.role("trading", "ttl", "1h")
	m.key("acme", "trading")
	leasedKey := m.creds("trading")

	const secret = "misplacedSECRETmisplacedSECRET"
	// An answer may repeat a value that was accepted, such as a scope. So the secret is
	// registered only at the end, for the search of what the server has written.
	defer issued.add(secret, "a secret from the wrong field")
	const inQuery = "queriedSECRETqueriedSECRET"
	shapes := map[string]any{
		"text":            secret,
		"list":            []any{secret},
		"list of lists":   []any{[]any{secret}},
		"list of maps":    []any{fields("x", secret)},
		"map":             fields("x", secret),
		"map of lists":    fields("x", []any{secret}),
		"map of maps":     fields("x", fields("y", secret)),
		"mixed list":      []any{1, true, secret, nil},
		"text with pairs": "a=1," + secret,
		"number and text": "12" + secret,
	}
	tried := 0
	for path, item := range openAPI(t, m) {
		example := strings.NewReplacer("{name}", "acme", "{role}", "trading", "{key_id}", leasedKey.keyID).Replace(path)
		help, _ := m.call(http.MethodGet, example+"?help=1", nil).body["help"].(string)
		names := []string{"colour"}
		for _, found := range helpField.FindAllStringSubmatch(help, -1) {
			names = append(names, found[1])
		}
		if slices.Contains([]string{"sweep", "info", "metrics"}, example) {
			names = append(names, "name")
		} else if len(names) < 2 {
			t.Errorf("%s: no fields in its help: %s", path, help)
		}
		for _, name := range names {
			for shape, value := range shapes {
				if _, isText := value.(string); isText && slices.Contains(textsByRight, name) {
					continue
				}
				for _, method := range []string{"POST", "PATCH"} {
					if _, ok := item[strings.ToLower(method)]; !ok {
						continue
					}
					tried++
					a := m.call(method, example, fields(name, value))
					// Data may repeat a value that was accepted, such as a scope.
					// Errors and warnings may not.
					if told := strings.Join(append(a.errs, a.warns...), ""); !a.ok() && strings.Contains(a.text, secret) || strings.Contains(told, secret) {
						t.Errorf("%s %s with a %s in %s echoes it: %s", method, example, shape, name, a.text)
					}
					if a.status >= 500 {
						t.Errorf("%s %s with a %s in %s: %d %v", method, example, shape, name, a.status, a.errs)
					}
				}
			}
			if _, ok := item["get"]; ok {
				// Vault itself writes queries to its audit device in clear.
				if a := m.call(http.MethodGet, example+"?"+name+"="+inQuery, nil); strings.Contains(strings.Join(a.errs, ""), inQuery) {
					t.Errorf("GET %s with %s in the query echoes it: %v", example, name, a.errs)
				}
			}
		}
	}
	if strings.Contains(srv.Log(), inQuery) {
		t.Error("the server's log has a query")
	}
	// A secret as the name of a field. Vault itself writes names to its audit
	// device in clear, so this one is not looked for there.
	const named = "keyLIKEkeyLIKEkeyLIKEkeyLIKE"
	for _, path := range []string{"config", "roles/trading", "keys/acme", "rotate/acme", "verify"} {
		for _, body := range []any{fields(named, "x"), fields("custom_metadata", fields(named+" ", "x"))} {
			if a := m.call(http.MethodPost, path, body); strings.Contains(a.text, named) {
				t.Errorf("POST %s echoes the name of a field: %s", path, a.text)
			}
		}
	}
	if strings.Contains(srv.Log(), named) {
		t.Error("the server's log has the name of a field")
	}
	t.Logf("%d requests, on %d paths", tried, len(slices.Collect(maps.Keys(openAPI(t, m)))))
}

// textsByRight are the fields that take a name. The engine may store and repeat any
// text there, because it cannot tell a secret from a name.
var textsByRight = []string{"name", "role"}
