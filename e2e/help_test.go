// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// described is the schema of a request or an answer in OpenAPI.
type described struct {
	Content map[string]struct {
		Schema struct {
			Type       string `json:"type"`
			Properties map[string]struct {
				Type        string `json:"type"`
				Description string `json:"description"`
			} `json:"properties"`
		} `json:"schema"`
	} `json:"content"`
}

type parameter struct{ Name string }

// check fails the test unless each field is there with its type and a description.
// Vault does not publish schemas to which the plugin only refers.
func (d described) check(t *testing.T, what string) {
	t.Helper()
	for _, media := range d.Content {
		if media.Schema.Type != "object" || len(media.Schema.Properties) == 0 {
			t.Errorf("%s has no fields", what)
		}
		for name, field := range media.Schema.Properties {
			if field.Type == "" || field.Description == "" {
				t.Errorf("%s: the field %s is %+v", what, name, field)
			}
		}
	}
}

func TestEveryPathHasHelpAndAppearsInOpenAPI(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	for path, item := range openAPI(t, m) {
		var description string
		_ = json.Unmarshal(item["description"], &description)
		if description == "" {
			t.Errorf("%s has no description", path)
		}
		for _, method := range []string{"get", "post", "patch", "delete"} {
			raw, ok := item[method]
			if !ok {
				continue
			}
			var op struct {
				Summary     string               `json:"summary"`
				OperationID string               `json:"operationId"`
				RequestBody described            `json:"requestBody"`
				Responses   map[string]described `json:"responses"`
				Parameters  []parameter          `json:"parameters"`
			}
			must(t, json.Unmarshal(raw, &op))
			if op.Summary == "" || op.OperationID == "" || len(op.Responses) == 0 {
				t.Errorf("%s %s: summary %q, id %q, responses %v", method, path, op.Summary, op.OperationID, op.Responses)
			}
			op.RequestBody.check(t, "the request of "+method+" "+path)
			for status, answer := range op.Responses {
				answer.check(t, "the answer "+status+" of "+method+" "+path)
				if status == "200" && method != "delete" && path != "metrics" && len(answer.Content) == 0 {
					t.Errorf("%s %s answers 200 without a schema", method, path)
				}
			}
			if strings.HasSuffix(path, "s/") {
				params := []string{"after", "limit"}
				if path == "keys/" {
					params = append(params, "role")
				}
				for _, name := range params {
					if !slices.Contains(op.Parameters, parameter{name}) {
						t.Errorf("LIST %s does not tell of %s", path, name)
					}
				}
			}
		}
		example := strings.NewReplacer("{name}", "x", "{role}", "x", "{key_id}", strings.Repeat("x", 12)).Replace(path)
		a := m.call(http.MethodGet, example+"?help=1", nil)
		help, _ := a.body["help"].(string)
		if !strings.Contains(help, "Matching Route:") || !strings.Contains(help, "## DESCRIPTION") || strings.Contains(help, "<no synopsis>") || strings.Contains(help, "<no description>") {
			t.Errorf("path-help %s: %s", example, help)
		}
	}
	if out := m.cli("path-help", m.path+"/rotate/x"); !strings.Contains(out, "Rotate a key.") || !strings.Contains(out, "request_id") {
		t.Errorf("vault path-help rotate/x: %s", out)
	}
	if out := m.cli("path-help", m.path); !strings.Contains(out, "without downtime") {
		t.Errorf("vault path-help: %s", out)
	}
}

func TestNewKeyCanBeWrappedAndIsUnwrappedOnce(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	var body map[string]any
	out := m.cli("write", "-format=json", "-wrap-ttl=60s", m.path+"/keys/acme", "role=trading")
	must(t, json.Unmarshal([]byte(out), &body))
	wrap, _ := body["wrap_info"].(map[string]any)
	token, _ := wrap["token"].(string)
	if token == "" || strings.Contains(out, "api_key") {
		t.Fatal("the answer is not wrapped")
	}
	// The wrapping token is enough to get the key.
	apiKey, _ := m.as(token).cliJSON("unwrap")["api_key"].(string)
	m.accepts(apiKey)
	if _, stderr, code := m.srv.CLI(t, token, "unwrap"); code == 0 || !strings.Contains(stderr, "wrapping token is not valid") {
		t.Errorf("unwrapped twice: exit %d, %s", code, stderr)
	}

	rotated := m.cli("write", "-f", "-field=wrapping_token", "-wrap-ttl=60s", m.path+"/rotate/acme")
	second, _ := m.as(strings.TrimSpace(rotated)).cliJSON("unwrap")["api_key"].(string)
	m.accepts(second)
	if v := m.accepts(apiKey); v.SupersededBy != 2 || time.Until(v.AcceptedUntil) < 23*time.Hour {
		t.Errorf("the former version: %+v", v)
	}
}
