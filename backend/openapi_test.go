// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// TestOpenAPIHasTheFieldsOfEachOperationInPlace checks the document as Vault gets it from
// an external plugin. It arrives as JSON, and the SDK loses all references when it reads
// that, so each operation must have its fields itself. Each also has a name of its own.
func TestOpenAPIHasTheFieldsOfEachOperationInPlace(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	for _, path := range []string{"", "keys/acme"} { // of the mount, and of a path
		resp, err := m.HandleRequest(t.Context(), m.newRequest(logical.HelpOperation, path, nil))
		stopOn(t, err)
		doc, err := framework.NewOASDocumentFromMap(aMap(t, overTheWire(t, object{"doc": resp.Data["openapi"]})["doc"]))
		stopOn(t, err)
		if len(doc.Components.Schemas) > 0 {
			t.Errorf("schemas without a use: %v", slices.Collect(maps.Keys(doc.Components.Schemas)))
		}
		seen := map[string]string{}
		for url, item := range doc.Paths {
			for _, op := range []*framework.OASOperation{item.Get, item.Post, item.Delete, item.Patch} {
				switch {
				case op == nil:
				case op.OperationID == "" || seen[op.OperationID] != "":
					t.Errorf("%s: the operation id %q is that of %s", url, op.OperationID, seen[op.OperationID])
				default:
					seen[op.OperationID] = url
				}
			}
		}
		checked := 0
		for _, p := range m.Paths {
			if path != "" && p != m.Route(path) {
				continue
			}
			captures := m.captures(p, target(p.Pattern, strings.Repeat("a", token.IDLength)))
			for operation, handler := range p.Operations {
				op := documented(doc, p.Pattern, operation)
				if op == nil {
					if operation != logical.CreateOperation {
						t.Errorf("%s %s is missing", operation, p.Pattern)
					}
					continue
				}
				checked++
				what := fmt.Sprintf("%s %s", operation, p.Pattern)
				if operation == logical.UpdateOperation || operation == logical.PatchOperation {
					body := maps.Clone(p.Fields)
					maps.DeleteFunc(body, func(name string, _ *framework.FieldSchema) bool { return captures[name] != "" })
					if (len(body) > 0) != (op.RequestBody != nil) {
						t.Errorf("%s: the document has a body: %v", what, op.RequestBody != nil)
					} else if len(body) > 0 {
						checkSchema(t, "the request of "+what, op.RequestBody.Content, body, "string")
					}
				}
				for status, responses := range handler.Properties().Responses {
					if len(responses[0].Fields) > 0 {
						checkSchema(t, "the answer of "+what, op.Responses[status].Content, responses[0].Fields, "integer")
					}
				}
			}
		}
		if path == "" && checked < len(published) || checked == 0 {
			t.Errorf("only %d operations were looked at", checked)
		}
	}
}

func checkSchema(t *testing.T, what string, content framework.OASContent, want fields, duration string) {
	t.Helper()
	if content["application/json"] == nil || content["application/json"].Schema == nil {
		t.Errorf("%s has no schema", what)
		return
	}
	schema := content["application/json"].Schema
	if len(schema.Properties) != len(want) || schema.Type != "object" {
		t.Errorf("%s is a %s with %d fields, want %d", what, schema.Type, len(schema.Properties), len(want))
	}
	for name, field := range want {
		p := schema.Properties[name]
		if p == nil || p.Type == "" || p.Description == "" {
			t.Errorf("%s: the field %s is %+v", what, name, p)
			continue
		}
		if field.Type == framework.TypeDurationSecond && p.Type != duration {
			t.Errorf("%s: the duration %s is a %s", what, name, p.Type)
		}
		if slices.Contains(schema.Required, name) != field.Required || p.Deprecated != field.Deprecated {
			t.Errorf("%s: the field %s is wrongly marked as required or deprecated, or not", what, name)
		}
	}
}
