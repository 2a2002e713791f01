// SPDX-License-Identifier: MPL-2.0

// Command plugin is the engine with two more paths, for benchmarks alone. The cost of
// verify is compared with noop, an ordinary path of the engine that takes the fields of
// verify and does nothing. The writes of jobs are compared with those of the path writes.
//
// Built with the tag apikeys_uncounted, verify does not count use.
package main

import (
	"context"
	"errors"
	"os"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"github.com/hashicorp/vault/sdk/plugin"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend"
)

func main() {
	meta := &api.PluginAPIClientMeta{}
	if err := meta.FlagSet().Parse(os.Args[1:]); err != nil {
		os.Exit(2)
	}
	err := plugin.ServeMultiplex(&plugin.ServeOpts{
		BackendFactoryFunc: factory,
		TLSProviderFunc:    api.VaultPluginTLSProvider(meta.GetTLSConfig()),
		Logger:             hclog.New(&hclog.LoggerOptions{}),
	})
	if err != nil {
		os.Exit(1)
	}
}

func factory(ctx context.Context, conf *logical.BackendConfig) (logical.Backend, error) {
	made, err := backend.Factory(ctx, conf)
	if err != nil {
		return nil, err
	}
	engine, ok := made.(*backend.Backend)
	if !ok {
		return nil, errors.New("the engine is not a *backend.Backend")
	}
	// The SDK searches the paths in their order, so these come first. It reads them
	// when the first request arrives.
	b := &bare{Backend: engine, writes: &atomic.Int64{}}
	engine.Paths = append([]*framework.Path{noop(), writes(b.writes)}, engine.Paths...)
	return b, nil
}

// bare is the engine on a storage that counts writes.
type bare struct {
	*backend.Backend
	writes *atomic.Int64
}

// Initialize gives the engine the storage that counts writes.
func (b *bare) Initialize(ctx context.Context, req *logical.InitializationRequest) error {
	return b.Backend.Initialize(ctx, &logical.InitializationRequest{Storage: counted{req.Storage, b.writes}})
}

func noop() *framework.Path {
	return &framework.Path{
		Pattern: "noop",
		Fields: map[string]*framework.FieldSchema{
			"api_key": {Type: framework.TypeString},
			"source":  {Type: framework.TypeString},
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: &framework.PathOperation{
				Callback: func(context.Context, *logical.Request, *framework.FieldData) (*logical.Response, error) {
					return &logical.Response{Data: map[string]any{"ok": true}}, nil
				},
			},
		},
	}
}
