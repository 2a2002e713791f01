// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
)

const (
	// importUpdated is the result of a row whose key existed, and got the metadata in the file.
	importUpdated = "updated"
	// otherMetadata is how the engine's error begins if an item and the key that exists differ in their metadata.
	otherMetadata = "custom_metadata: key "
)

// updateMetadata handles the items that were refused because the key has other metadata. Values that only the key has
// are no difference, and stay. With -update, those of the file are written, or only counted if try is set. It removes
// custom_metadata from these items, and leaves them refused if they differ in other fields, too.
func (r *importRun) updateMetadata(ctx context.Context, items []map[string]any, results []engine.ImportResult, try bool) error {
	var at []int
	var rest []map[string]any
	var wanted []map[string]string
	for i, item := range items {
		if metadata, ok := item["custom_metadata"].(map[string]string); ok && strings.HasPrefix(results[i].Error, otherMetadata) {
			delete(item, "custom_metadata")
			at, rest, wanted = append(at, i), append(rest, item), append(wanted, metadata)
		}
	}
	if len(at) == 0 {
		return nil
	}
	apart, err := r.engine.Import(ctx, rest, true, r.opts.create)
	if err != nil {
		return err
	}
	return engine.Each(ctx, len(at), func(ctx context.Context, n int) (err error) {
		result := &results[at[n]]
		if *result = apart[n]; result.Result == importUnchanged {
			result.Result, result.Error, err = r.updateOne(ctx, fmt.Sprint(rest[n]["name"]), wanted[n], try)
		}
		return err
	})
}

// updateOne returns the result for a key that exists, and should have this metadata.
func (r *importRun) updateOne(ctx context.Context, name string, wanted map[string]string, try bool) (result, fault string, err error) {
	k, err := r.engine.Key(ctx, name)
	if err != nil {
		return "", "", err
	}
	var differ []string
	for _, field := range sortedKeys(wanted) {
		if has, set := k.Metadata[field]; has != wanted[field] && (set || field != "original_name" || r.opts.update) {
			differ = append(differ, field)
		}
	}
	switch {
	case len(differ) == 0:
		return importUnchanged, "", nil
	case !r.opts.update:
		return importFailed, fmt.Sprintf("the key exists with another %s: add -update to take what the file says", strings.Join(differ, " and ")), nil
	case try:
		return importUpdated, "", nil
	}
	merged := map[string]string{}
	maps.Copy(merged, k.Metadata)
	maps.Copy(merged, wanted)
	if err = r.engine.SetMetadata(ctx, name, merged); engine.IsUnfit(err) {
		return importFailed, engine.Reason(err), nil
	}
	return importUpdated, "", err
}
