// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"sync"
	"testing"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// app is an AppRole, which has an entity of its own and any number of tokens.
type app struct {
	srv      *harness.Server
	mount    string
	roleID   string
	secretID string
}

// newApp enables AppRole at a path of its own with one role that has a policy.
func newApp(t testing.TB, srv *harness.Server, path, policy string) app {
	t.Helper()
	if err := srv.Client.Sys().EnableAuthWithOptions(path, &api.EnableAuthOptions{Type: "approle"}); err != nil {
		t.Fatalf("enable approle: %v", err)
	}
	return addApp(t, srv, path, "app", policy)
}

// addApp makes a role that has a policy, where AppRole is enabled at path.
func addApp(t testing.TB, srv *harness.Server, path, name, policy string) app {
	t.Helper()
	role := "auth/" + path + "/role/" + name
	root := &mount{t: t, srv: srv}
	root.admin(role, "token_policies", policy, "token_ttl", "1h", "role_id", path+"-"+name)
	secretID, _ := root.admin(role + "/secret-id")["secret_id"].(string)
	return app{srv: srv, mount: path, roleID: path + "-" + name, secretID: secretID}
}

func (a app) login(t testing.TB) string {
	t.Helper()
	secret, err := a.srv.Client.Logical().Write("auth/"+a.mount+"/login", map[string]any{"role_id": a.roleID, "secret_id": a.secretID})
	if err != nil {
		t.Fatalf("log in: %v", err)
	}
	return secret.Auth.ClientToken
}

// appRole returns the credentials of the app as a login for the SDK.
func (a app) appRole() vaultclient.AppRole {
	return vaultclient.AppRole{Mount: a.mount, RoleID: a.roleID, SecretID: a.secretID}
}

var approle sync.Mutex

// enableOnce enables an auth method unless another test on the shared server has done so.
func enableOnce(t testing.TB, srv *harness.Server, method string) {
	t.Helper()
	approle.Lock()
	defer approle.Unlock()
	mounts, err := srv.Client.Sys().ListAuth()
	must(t, err)
	if mounts[method+"/"] != nil {
		return
	}
	if _, err := srv.Client.Logical().Write("sys/auth/"+method, map[string]any{"type": method}); err != nil {
		t.Fatal(err)
	}
}
