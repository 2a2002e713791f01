// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// otherMounts returns the paths of the API keys engines to which the token has access, if it has none to mount. It
// asks as Vault's own command line and UI do, which needs no policy. It returns nothing if that fails.
func otherMounts(ctx context.Context, config vaultclient.Config, mount string) []string {
	config.Mount, config.Timeout = "sys", 5*time.Second
	client, err := vaultclient.New(config)
	if err != nil {
		return nil
	}
	var visible struct {
		Secret map[string]struct{ Type string }
	}
	if client.Read(ctx, "internal/ui/mounts", nil, &visible) != nil || visible.Secret[mount+"/"].Type != "" {
		return nil
	}
	var paths []string
	for path, engine := range visible.Secret {
		if strings.Contains(engine.Type, "apikeys") { // the name under which the plugin was registered
			paths = append(paths, strings.TrimSuffix(path, "/"))
		}
	}
	slices.Sort(paths)
	return paths
}
