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

func TestTokensOfSecondsAreReplacedWithoutAPause(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		v := newFakeVault(t)
		v.ttl, v.maxTTL = 3*time.Second, 5*time.Second
		c := v.client(appRole)
		run(t, c)
		for range 600 {
			mustRead(t, c)
			time.Sleep(500 * time.Millisecond)
		}
		if logins, _, lookups, _ := v.counts(); logins > 200 || lookups != 0 {
			t.Errorf("in 5 minutes: %d logins, and %d look-ups of dead tokens", logins, lookups)
		}
	})
}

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
	inBubble(t, func(t *testing.T) {
		v := &wrapper{fakeVault: newFakeVault(t)}
		v.locked = true
		file, logged := filepath.Join(t.TempDir(), "secret-id"), &sharedLog{}
		write(t, file, "hvs.wrapped\n")
		c, err := vaultclient.New(vaultclient.Config{
			Address: "http://vault.test:8200", Transport: v, Logger: slog.New(slog.NewTextHandler(logged, nil)),
			Auth: vaultclient.AppRole{RoleID: "role", SecretIDFile: file, Wrapped: true},
		})
		if err != nil {
			t.Fatal(err)
		}
		run(t, c)
		time.Sleep(time.Minute)
		v.mu.Lock()
		v.locked = false
		v.mu.Unlock()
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
