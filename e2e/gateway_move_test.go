// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net/http"
	"strings"
	"testing"
)

// TestAGatewayFollowsAMovedMount follows "Move the mount" of the installation page: named
// keys stay accepted throughout, leased keys end, and a gateway that was restarted with
// the new path follows changes again.
func TestAGatewayFollowsAMovedMount(t *testing.T) {
	t.Parallel()
	e := gatewayEdge(t)
	named := e.m.key("acme", "partner", "scopes", "orders:read")
	leased, _ := e.m.read("creds/partner")["api_key"].(string)
	e.asks(http.StatusOK, named)
	e.asks(http.StatusOK, leased)

	moved := *e.m
	moved.path += "-moved"
	srv := e.m.srv
	srv.Policy(t, "gateway-"+e.m.path, strings.ReplaceAll(policy(t, "verifier"), `"apikeys/`, `"`+moved.path+`/`))
	must(t, srv.Client.Sys().Remount(e.m.path, moved.path))
	moved.accepts(named)
	moved.rejects("REVOKED", leased)
	e.asks(http.StatusOK, named) // for max_stale

	e.m = &moved
	e.file("gateway.hcl", e.fit(docsFile(t, "gateway.hcl")))
	e.stop()
	e.start()
	e.asks(http.StatusOK, named)
	e.asks(http.StatusUnauthorized, leased)
	moved.write("revoke/acme", fields("all", true, "force", true))
	e.becomes(http.StatusUnauthorized, named)
}
