// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net/http"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// unforwarded asks standbys not to forward requests. They redirect to the active node
// instead, as some are configured to do.
type unforwarded struct{ redirected int }

func (u *unforwarded) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Vault-No-Request-Forwarding", "true")
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil && resp.StatusCode == http.StatusTemporaryRedirect {
		u.redirected++
	}
	return resp, err
}

func TestAWriteArrivesWholeByAStandbyThatDoesNotForward(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 2, harness.Options{LogLevel: "debug"})
	leader := withEngine(t, cluster.Leader(t))
	m := enable(t, leader, "apikeys")
	m.role("trading", "overlap_period", "1h")
	standby := cluster.Nodes[0]
	if standby == leader {
		standby = cluster.Nodes[1]
	}
	transport := &unforwarded{}
	client, err := vaultclient.New(vaultclient.Config{Address: standby.Addr, Auth: vaultclient.Token(leader.RootToken), Transport: transport})
	must(t, err)
	var made struct {
		APIKey string `json:"api_key"`
	}
	must(t, client.Write(t.Context(), "keys/acme", fields("role", "trading", "custom_metadata", fields("owner", "blue")), &made))
	issued.add(made.APIKey, "a key made by a standby")
	if v := m.accepts(made.APIKey); v.Name != "acme" || transport.redirected == 0 {
		t.Errorf("the key is %+v, after %d redirects", v, transport.redirected)
	}
}
