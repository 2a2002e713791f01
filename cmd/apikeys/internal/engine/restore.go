// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"context"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

// savedBatch is how many exported keys one request has. OpenBao takes 1,000 strings, and each key has up to 7.
const savedBatch = 100

// Info reads what the plugin says of itself. An older one leaves out what it does not know.
func (c *Client) Info(ctx context.Context) (*response.Info, error) {
	info := &response.Info{}
	return info, c.api.Read(ctx, "info", nil, info)
}

// Export asks inventory for a page of exported keys, for those of key_ids, or for the changes since epoch and seq.
func (c *Client) Export(ctx context.Context, fields map[string]any) (*response.Export, error) {
	export := &response.Export{}
	return export, c.api.Write(ctx, "inventory", fields, export)
}

// Restore applies exported keys in their order, and returns the results of those that differed, also after an error. It calls
// done with the number of keys so far.
func (c *Client) Restore(ctx context.Context, keys []response.SavedKey, giveBack, try bool, done func(int)) (all []response.RestoredKey, err error) {
	n := 0
	for batch := range slices.Chunk(keys, savedBatch) {
		var restored response.Restored
		if err := c.api.Write(ctx, "restore", map[string]any{"batch_input": batch, "give_back": giveBack, "dry_run": try}, &restored); err != nil {
			return all, err
		}
		all, n = append(all, restored.Keys...), n+len(batch)
		done(n)
	}
	return all, nil
}

// Settings reads config, and each role, webhook and open incident, by their paths.
func (c *Client) Settings(ctx context.Context) (map[string]map[string]any, error) {
	paths := []string{"config"}
	for _, folder := range []string{"roles", "webhooks"} {
		names, err := c.api.List(ctx, folder, nil)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			paths = append(paths, folder+"/"+name)
		}
	}
	all := map[string]map[string]any{}
	for _, path := range paths {
		var fields map[string]any
		if err := c.api.Read(ctx, path, nil, &fields); err == nil {
			all[path] = fields
		} else if !IsMissing(err) {
			return nil, err
		}
	}
	_, open, err := c.Incidents(ctx)
	for id, i := range open {
		all["incidents/"+id] = map[string]any{"mode": i.Mode, "reason": i.Reason}
	}
	return all, err
}

// SetRole changes fields of a role.
func (c *Client) SetRole(ctx context.Context, path string, fields map[string]any) error {
	return c.api.Write(ctx, path, fields, nil)
}
