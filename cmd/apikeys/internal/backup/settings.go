// SPDX-License-Identifier: MPL-2.0

package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/cidr"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
)

// notSettings are the fields of roles and webhooks that nobody writes.
var notSettings = strings.Fields(`name scan_pattern disabled_by disabled_time disabled_reason pending failed dropped failing_since deliveries created_time`)

// Settings reads what is compared beside keys.
func Settings(ctx context.Context, c *engine.Client) (map[string]map[string]any, error) {
	all, err := c.Settings(ctx)
	for _, fields := range all {
		maps.DeleteFunc(fields, func(name string, _ any) bool { return slices.Contains(notSettings, name) })
	}
	return all, err
}

// Difference is something that the export has in another state than the mount.
type Difference struct {
	// Path is that of a role, a webhook, an incident, or config.
	Path string `json:"path"`
	// Lost is set if the mount does not have it, and Deleted if the export does not.
	Lost    bool `json:"lost,omitempty"`
	Deleted bool `json:"deleted,omitempty"`
	// Restrictions are the fields of a role to write, so that it allows no more than in the export. Others are the other values in the export.
	Restrictions map[string]any `json:"restrictions,omitempty"`
	Others       map[string]any `json:"others,omitempty"`
}

// Compare returns how the settings of an export differ from those of the mount, by path.
func Compare(exported, present map[string]map[string]any) (all []Difference) {
	for path := range present {
		if exported[path] == nil && !strings.HasPrefix(path, "incidents/") {
			all = append(all, Difference{Path: path, Deleted: true})
		}
	}
	for path, was := range exported {
		is := present[path]
		d := Difference{Path: path, Lost: is == nil, Restrictions: map[string]any{}, Others: map[string]any{}}
		for field, value := range was {
			if reflect.DeepEqual(value, is[field]) {
				continue
			}
			stricter := restriction(field, value, is[field])
			if d.Lost || !strings.HasPrefix(path, "roles/") {
				stricter = nil
			}
			if stricter != nil {
				d.Restrictions[field] = stricter
			}
			if Text(stricter) != Text(value) {
				d.Others[field] = value
			}
		}
		if len(d.Restrictions)+len(d.Others) > 0 {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b Difference) int { return strings.Compare(a.Path, b.Path) })
	return all
}

// restriction returns the value with which a field of a role allows no more than it was, or nil if it does not as it is.
func restriction(field string, was, is any) any {
	switch {
	case field == "enabled" && was == false, field == "bound_cidrs" && !cidr.Covers(texts(was), texts(is)):
		return was
	case field == "scopes" && !record.CoversAll(texts(was), texts(is)):
		return record.Intersect(texts(was), texts(is))
	}
	return nil
}

func texts(list any) (all []string) {
	items, _ := list.([]any)
	for _, item := range items {
		all = append(all, fmt.Sprint(item))
	}
	return all
}

// Text returns a value or fields for people.
func Text(value any) string {
	text, _ := json.Marshal(value) // it has come from JSON
	return string(text)
}
