// SPDX-License-Identifier: MPL-2.0

package engine

import (
	"context"
	"slices"
	"strings"
)

// FindImports asks which of some SHA-256 are those of imported keys, by a dry run of the incident with
// this id, which must not exist. It changes nothing.
func (c *Client) FindImports(ctx context.Context, id string, digests []string) (*Incident, error) {
	answer, err := c.WriteIncident(ctx, id, map[string]any{"sha256": strings.Join(digests, "\n"), "mode": "end", "dry_run": true})
	switch {
	case strings.Contains(reasonOf(err), "sha256 is not a field"):
		return nil, errOlder
	case err == nil && (answer.Found == nil || slices.ContainsFunc(answer.Found, func(at int) bool { return at < 0 || at >= len(digests) })):
		return nil, errOtherEngine
	}
	return answer, err
}
