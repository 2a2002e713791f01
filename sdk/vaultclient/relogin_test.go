// SPDX-License-Identifier: MPL-2.0

package vaultclient_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// wrapper is a fakeVault at which the wrapping token hvs.wrapped works once.
type wrapper struct {
	*fakeVault
	unwraps int
}

func (v *wrapper) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/v1/sys/wrapping/unwrap" {
		return v.fakeVault.RoundTrip(r)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	w := httptest.NewRecorder()
	if v.unwraps++; v.unwraps == 1 && r.Header.Get("X-Vault-Token") == "hvs.wrapped" {
		reply(w, map[string]any{"data": map[string]any{"secret_id": "s3cret"}})
	} else {
		w.WriteHeader(http.StatusBadRequest)
		reply(w, map[string]any{"errors": []string{"wrapping token is not valid or does not exist"}})
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

// TestAnUnwrappedSecretIDIsKept checks that it outlasts a failed login, and a later wrapping token that has
// expired before it was needed.
func TestAnUnwrappedSecretIDIsKept(t *testing.T) {
	inBubble(t, func(t *testing.T, fake *fakeVault) {
		v := &wrapper{fakeVault: fake}
		v.locked = true
		file, logged := filepath.Join(t.TempDir(), "secret-id"), &sharedLog{}
		write(t, file, "hvs.wrapped\n")
		c := newClient(t, vaultclient.Config{
			Address: "http://vault.test:8200", Transport: v, Logger: slog.New(slog.NewTextHandler(logged, nil)),
			Auth: vaultclient.AppRole{RoleID: "role", SecretIDFile: file, Wrapped: true},
		})
		run(t, c)
		time.Sleep(time.Minute)
		v.set(func() { v.locked = false })
		time.Sleep(3 * time.Hour)
		mustRead(t, c)
		write(t, file, "hvs.expired")
		time.Sleep(3 * time.Hour)
		mustRead(t, c)
		v.mu.Lock()
		defer v.mu.Unlock()
		if log := logged.String(); v.unwraps != 2 || strings.Count(log, "the previous secret id stays in use") != 1 || strings.Contains(log, "hvs.") {
			t.Errorf("two wrapping tokens were sent %d times:\n%s", v.unwraps, log)
		}
	})
}
