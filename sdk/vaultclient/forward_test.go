// SPDX-License-Identifier: MPL-2.0

package vaultclient_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestForwardReturnsVaultsOwnAnswer checks that answers arrive as they are, errors too, and that Vault
// gets the address of the client and no token.
func TestForwardReturnsVaultsOwnAnswer(t *testing.T) {
	t.Parallel()
	want, sent := http.StatusOK, ""
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		sent = r.Method + " " + r.URL.Path + " " + r.Header.Get("X-Forwarded-For") + r.Header.Get("X-Vault-Token") + " " + string(body)
		w.WriteHeader(want)
		_, _ = io.WriteString(w, `{"errors":["as it is"]} `)
	}))
	c := newClient(t, vaultclient.Config{Address: srv.URL, Auth: vaultclient.Token("its-own")})
	for _, want = range []int{http.StatusOK, http.StatusBadRequest, http.StatusForbidden, http.StatusTooManyRequests} {
		status, answer, err := c.Forward(t.Context(), "claim", []byte(`{"code":"x"}`), "192.0.2.7")
		if err != nil || status != want || string(answer) != `{"errors":["as it is"]} ` {
			t.Errorf("%d arrives as %d %q, %v", want, status, answer, err)
		}
		if sent != `PUT /v1/apikeys/claim 192.0.2.7 {"code":"x"}` {
			t.Errorf("Vault gets %s", sent)
		}
	}
	srv.Close()
	if status, _, err := c.Forward(t.Context(), "claim", []byte(`{}`), ""); err == nil || status != 0 {
		t.Errorf("without Vault: %d, %v", status, err)
	}
}
