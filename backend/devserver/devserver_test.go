// SPDX-License-Identifier: MPL-2.0

package devserver_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/devserver"
)

// TestTheEngineAnswers also checks that what only Vault has is answered with 501.
func TestTheEngineAnswers(t *testing.T) {
	t.Parallel()
	srv, err := devserver.Start(t.Context(), devserver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Close)
	for _, c := range []struct {
		method, path, wrap, body string
		status                   int
		want                     string
	}{
		{"GET", "sys/policies/acl/reader", "", "", 501, `\"sys/policies/acl/reader\" needs a Vault server`},
		{"POST", "auth/approle/login", "", "", 501, `\"auth/approle/login\" needs a Vault server`},
		{"GET", "secret/data/x", "", "", 501, `\"secret/data/x\" needs a Vault server`},
		{"GET", "apikeys/info", "60", "", 501, "response wrapping needs a Vault server"},
		{"GET", "apikeys/creds/partner", "", "", 501, "a key with a lease needs a Vault server"},
		{"POST", "apikeys/roles/partner", "", `{"prefix": "tm_live", "overlap_period": "1h"}`, 204, ""},
		{"PUT", "apikeys/keys/acme", "", `{"role": "partner"}`, 200, `"api_key":"tm_live_`},
		{"PUT", "apikeys/rotate/acme", "", "", 200, `"overlap_ends":`},
		{"GET", "apikeys/keys?list=true", "", "", 200, `"keys":["acme"]`},
		{"LIST", "apikeys/webhooks", "", "", 404, `{"errors":[]}`},
		{"GET", "apikeys/keys/acme?help=1", "", "", 200, `"help":`},
		{"GET", "apikeys/metrics", "", "", 200, "# HELP "},
		{"POST", "apikeys/claim", "", `{"code": "claim_1"}`, 400, ""},
	} {
		req, err := http.NewRequestWithContext(t.Context(), c.method, srv.Addr+"/v1/"+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"X-Vault-Token": {srv.Token}, "X-Vault-Wrap-Ttl": {c.wrap}}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != c.status || !strings.Contains(string(body), c.want) {
			t.Errorf("%s %s: %d %s, %v\nwant %d with %s", c.method, c.path, resp.StatusCode, body, err, c.status, c.want)
		}
	}
}
