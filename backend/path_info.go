// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/version"
)

const infoPattern = "info"

// VersionString returns the version of this build.
func VersionString() string { return version.String() }

func (b *Backend) pathInfo() []*framework.Path {
	return []*framework.Path{{
		Pattern:      infoPattern,
		DisplayAttrs: display("info"),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.local(b.readInfo, "Read the version of the plugin.", "read", answers("The plugin.", fieldsOf[response.Info]())),
		},
		HelpSynopsis: "Read the version of the plugin.",
		HelpDescription: `Returns the version of the plugin, whether it can write to storage, and whether the mount
is a copy.`,
	}}
}

func (b *Backend) readInfo(ctx context.Context, c *call) (*logical.Response, error) {
	info := response.Info{Version: version.Version, Commit: version.Commit, Schema: keyring.Schema, ReadOnly: c.fence != nil && c.fence.ReadOnly()}
	conf, _ := c.store.Config(ctx) // the rest is answered without storage
	if info.Followed = conf.ExportFollowed; conf.Site != b.site {
		info.CopyOf = conf.Site
	}
	return responseOf(info), nil
}
