// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
)

// decodePatch is decodeFields for a PATCH, in which null removes a value from a map (RFC 7396). The
// nulls of the result have such values as field/name. An empty text counts as null for the whole
// map, because Vault's command line cannot send null.
func decodePatch(schema map[string]*framework.FieldSchema, raw map[string]any) (*input, error) {
	raw = maps.Clone(raw)
	var removed []string
	for field, value := range raw {
		if schema[field] == nil || schema[field].Type != framework.TypeKVPairs {
			continue
		}
		object, _ := value.(map[string]any)
		if text, ok := value.(string); ok && strings.TrimSpace(text) == "" {
			raw[field] = nil
		} else if ok && json.Unmarshal([]byte(text), &object) != nil {
			continue // name=value pairs
		}
		if object == nil {
			continue
		}
		kept := map[string]any{}
		for name, item := range object {
			if item == nil {
				removed = append(removed, field+"/"+name)
			} else {
				kept[name] = item
			}
		}
		raw[field] = kept
	}
	in, err := decodeFields(schema, raw, false)
	if err != nil {
		return nil, err
	}
	in.nulls = append(in.nulls, removed...)
	return in, nil
}

// pairsOver returns what the request makes of a stored map. A PATCH merges the field into it. A plain
// write replaces it, and warns if that removes values.
func (c *call) pairsOver(field string, stored map[string]string) map[string]string {
	if c.reset(field) {
		return nil
	}
	given := c.pairs(field)
	if c.req.Operation != logical.PatchOperation {
		if lost := slices.DeleteFunc(sortedNames(stored), func(name string) bool { _, kept := given[name]; return kept }); len(lost) > 0 {
			c.warn(fmt.Sprintf("%s was replaced, which removed %s. PATCH changes single values, and keeps the others", field, strings.Join(lost, ", ")))
		}
		return given
	}
	merged := map[string]string{}
	maps.Copy(merged, stored)
	maps.Copy(merged, given)
	maps.DeleteFunc(merged, func(name, _ string) bool { return c.reset(field + "/" + name) })
	return merged
}
