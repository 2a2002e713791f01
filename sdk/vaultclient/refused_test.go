// SPDX-License-Identifier: MPL-2.0

package vaultclient_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestARefusedLoginIsNotRepeated checks that a dead secret id is sent only every 15 minutes, and a new
// one at once. Vault would lock out everybody who has the same role.
func TestARefusedLoginIsNotRepeated(t *testing.T) {
	inBubble(t, func(t *testing.T, v *fakeVault) {
		file := filepath.Join(t.TempDir(), "secret-id")
		write(t, file, "s3cret\n")
		c, logged := v.logged(vaultclient.AppRole{RoleID: "role", SecretIDFile: file})
		mustRead(t, c)
		write(t, file, "dead")
		v.revokeAll()
		for range 10 {
			_ = read(t, c)
			time.Sleep(5 * time.Minute)
		}
		synctest.Wait()
		if v.refused != 4 {
			t.Errorf("a secret id that is refused is sent %d times in 50 minutes", v.refused)
		}
		if want := "login refused: invalid role or secret ID; not tried again until " + file + " has changed, or for 15 minutes"; !strings.Contains(logged.String(), want) {
			t.Errorf("the log does not say %q:\n%s", want, logged)
		}
		write(t, file, "s3cret")
		time.Sleep(2 * time.Second)
		mustRead(t, c)
	})
}

// TestARefusedSecretIDWithoutAFileIsTriedRarely checks that 5 refused logins never come together.
func TestARefusedSecretIDWithoutAFileIsTriedRarely(t *testing.T) {
	inBubble(t, func(t *testing.T, v *fakeVault) {
		t.Setenv("SECRET_ID", "dead")
		_, logged := v.logged(vaultclient.AppRole{RoleID: "role", SecretIDEnv: "SECRET_ID"})
		time.Sleep(time.Hour + time.Minute)
		synctest.Wait()
		if v.refused != 5 || !strings.Contains(logged.String(), "not tried again for 15 minutes") {
			t.Errorf("in an hour it is sent %d times:\n%s", v.refused, logged)
		}
	})
}

// TestALoginIsRepeatedUnlessItsSecretIDIsRefused checks that a client says what is in its way, and goes on
// by itself when that is over.
func TestALoginIsRepeatedUnlessItsSecretIDIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret-id")
	write(t, file, "s3cret")
	for says, tt := range map[string]struct {
		auth  vaultclient.Auth
		other string
	}{
		// A 400 of another server, such as one that expects TLS, does not count as a refused secret id.
		"vault answered 400": {vaultclient.AppRole{RoleID: "role", SecretIDFile: file}, "Client sent an HTTP request to an HTTPS server.\n"},
		"login refused: permission denied; 403 may be Vault's user lockout: see sys/locked-users": {appRole, ""},
	} {
		inBubble(t, func(t *testing.T, v *fakeVault) {
			v.other, v.locked = tt.other, tt.other == ""
			c, logged := v.logged(tt.auth)
			time.Sleep(time.Minute)
			synctest.Wait()
			if got := logged.String(); !strings.Contains(got, says) || strings.Contains(got, "login refused") != v.locked {
				t.Errorf("want %q, and the log says:\n%s", says, got)
			}
			v.set(func() { v.other, v.locked = "", false })
			time.Sleep(31 * time.Second)
			mustRead(t, c)
		})
	}
}

// TestAMisplacedAPIKeyIsNotShown checks that no error repeats an API key that stands where a name
// belongs.
func TestAMisplacedAPIKeyIsNotShown(t *testing.T) {
	nobodyAtHome(t)
	const key = "shop_live_0aB3dE6gH9jK_0123456789abcdefghijABCDEFGHIJ012345"
	v := newFakeVault(t)
	c := v.static()
	errs := map[string]error{
		"read":  c.Read(t.Context(), "static-creds/"+key, nil, nil),
		"write": c.Write(t.Context(), key, nil, nil),
	}
	_, errs["a mount"] = vaultclient.New(vaultclient.Config{Mount: key, Auth: appRole})
	_, errs["an address"] = vaultclient.New(vaultclient.Config{Address: "http://127.0.0.1:1/" + key, Auth: appRole})
	_, errs["an auth mount"] = vaultclient.New(vaultclient.Config{Auth: vaultclient.AppRole{Mount: key, RoleID: "r", SecretID: "s"}})
	for what, err := range errs {
		if err == nil || strings.Contains(err.Error(), "0aB3dE6gH9jK") {
			t.Errorf("%s: %v", what, err)
		}
	}
	inBubble(t, func(t *testing.T, v *fakeVault) {
		_, logged := v.logged(vaultclient.TokenFile(key))
		synctest.Wait()
		if got := logged.String(); !strings.Contains(got, "where the name of a file belongs") || strings.Contains(got, "0aB3dE6gH9jK") {
			t.Errorf("the log of a token file says %s", got)
		}
	})
}

// logged returns a running client and its log.
func (v *fakeVault) logged(auth vaultclient.Auth) (*vaultclient.Client, *sharedLog) {
	v.t.Helper()
	logged := &sharedLog{}
	c := newClient(v.t, vaultclient.Config{Address: "http://vault.test:8200", Auth: auth, Transport: v, Logger: slog.New(slog.NewTextHandler(logged, nil))})
	run(v.t, c)
	return c, logged
}

// TestAnErrorNamesWhatMayBeWrong checks errors of requests that never reached Vault.
func TestAnErrorNamesWhatMayBeWrong(t *testing.T) {
	nobodyAtHome(t)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>no route", http.StatusBadGateway) }))
	defer proxy.Close()
	t.Setenv("VAULT_HTTP_PROXY", proxy.URL)
	ask := func(c vaultclient.Config) string {
		c.Auth = vaultclient.Token("hvs.static")
		return newClient(t, c).Read(t.Context(), "info", nil, nil).Error()
	}
	if got, want := ask(vaultclient.Config{Address: "http://vault.test:8200"}), "vault answered 502: this may be the answer of the proxy "+strings.TrimPrefix(proxy.URL, "http://"); !strings.Contains(got, want) {
		t.Errorf("an error page of a proxy: %s", got)
	}
	t.Setenv("VAULT_HTTP_PROXY", "")
	got := ask(vaultclient.Config{Address: strings.Replace(proxy.URL, "http:", "https:", 1) + "/sk_live_4eC39HqLyjWDarjtT1zdp7dc"})
	if !strings.Contains(got, "; the address is https://127.0.0.1:") || strings.Contains(got, "4eC39") {
		t.Errorf("TLS at a port without it: %s", got)
	}
	down := &fakeVault{t: t, down: true}
	if got := ask(vaultclient.Config{Transport: down}); !strings.Contains(got, "VAULT_ADDR is not set, so the address is https://127.0.0.1:8200") {
		t.Errorf("without an address: %s", got)
	}
}

// sharedLog is a log that can be read while it is written.
type sharedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
