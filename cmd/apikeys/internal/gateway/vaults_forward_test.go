// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

func TestALinkWorksWithAnEngineThatHasNoRequestID(t *testing.T) {
	t.Parallel()
	// engine has one code. An older one answers as 414e115a does.
	engine := func(code string, older bool) *vault {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var asked map[string]string
			_ = json.NewDecoder(r.Body).Decode(&asked)
			answer := reply{status: http.StatusOK, body: fmt.Appendf(nil, `{"data":{"api_key":"key of %s"}}`, code)}
			if _, has := asked["request_id"]; has && older {
				answer = refusedReply(`"request_id" is not a field of this path; accepted: code`)
			} else if asked["code"] != code || !has && !older {
				answer = refusedReply("code is not a claim that can be redeemed")
			}
			w.WriteHeader(answer.status)
			_, _ = w.Write(answer.body)
		}))
		t.Cleanup(server.Close)
		v, err := newVault(Vault{
			Client: vaultclient.Config{Address: server.URL, Auth: vaultclient.Anonymous{}}, Verifier: verifier.Config{Name: "edge"},
		}, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
		must(t, err)
		return v
	}
	vs := &vaults{all: []*vault{engine("eu", true), engine("us", false)}}
	for code, want := range map[string]string{"eu": "key of eu", "us": "key of us", "used": "not a claim"} {
		_, answer, err := vs.Forward(t.Context(), "claim", fmt.Appendf(nil, `{"code":%q,"request_id":"1-2"}`, code), "")
		if err != nil || !strings.Contains(string(answer), want) {
			t.Errorf("the code %s is answered %s, %v", code, answer, err)
		}
	}
}
