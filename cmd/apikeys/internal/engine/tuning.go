// SPDX-License-Identifier: MPL-2.0

package engine

import "context"

// Tuning has the fields whose values Vault writes to its audit log without hashing them.
type Tuning struct {
	RequestFields  []string `json:"audit_non_hmac_request_keys"`
	ResponseFields []string `json:"audit_non_hmac_response_keys"`
}

// tuned is an API that can read Vault's settings of the mount. A vaultclient.Client is one.
type tuned interface {
	ReadTuning(ctx context.Context, out any) error
}

// Tuning reads Vault's settings of the mount. They are empty if the API cannot read them.
func (c *Client) Tuning(ctx context.Context) (*Tuning, error) {
	t := &Tuning{}
	return t, readTuning(ctx, c.api, t)
}

func readTuning(ctx context.Context, api API, out any) error {
	if vault, ok := api.(tuned); ok {
		return vault.ReadTuning(ctx, out)
	}
	return nil
}
