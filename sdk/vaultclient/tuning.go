// SPDX-License-Identifier: MPL-2.0

package vaultclient

import (
	"context"

	"github.com/hashicorp/vault/api"
)

// ReadTuning decodes Vault's settings of the mount, those of "vault secrets tune", into out. It reads
// them where Vault's own command line looks up a mount, which any token with access to the mount may do.
func (c *Client) ReadTuning(ctx context.Context, out any) error {
	path := "sys/internal/ui/mounts/" + c.mount
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if _, err := c.session.wait(ctx); err != nil {
		return &unavailableError{op: "read", path: path, err: err}
	}
	mount := struct {
		Config any `json:"config"`
	}{Config: out}
	return c.once(ctx, "read", path, &mount, func(ctx context.Context, full string) (*api.Response, error) {
		return c.vault.Logical().ReadRawWithContext(ctx, full)
	})
}
