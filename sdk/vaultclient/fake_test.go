// SPDX-License-Identifier: MPL-2.0

package vaultclient_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// fakeVault answers logins, lookups and renewals of tokens as Vault does, and one path of
// the mount as the test wants it. It is an http.RoundTripper, so that tests can use the
// clock of synctest.
type fakeVault struct {
	t testing.TB

	mu       sync.Mutex
	ttl      time.Duration        // of tokens from a login
	maxTTL   time.Duration        // the longest life after renewals; 0: not renewable
	born     map[string]time.Time // valid tokens
	dies     map[string]time.Time
	jwts     []string // those that logins have presented
	logins   int
	renewals int
	lookups  int
	down     bool   // nothing answers
	noLookup bool   // tokens may not look themselves up
	locked   bool   // the role is locked out
	refused  int    // logins with a wrong secret id
	other    string // what a server that is not Vault answers to logins
	answer   http.HandlerFunc
	served   int // requests to the mount with a valid token
}

func newFakeVault(t testing.TB) *fakeVault {
	return &fakeVault{
		t: t, ttl: time.Hour, born: map[string]time.Time{}, dies: map[string]time.Time{},
		answer: crimson,
	}
}

func (v *fakeVault) client(auth vaultclient.Auth) *vaultclient.Client {
	v.t.Helper()
	return newClient(v.t, vaultclient.Config{Address: "http://vault.test:8200", Auth: auth, Transport: v})
}

// static returns a client with a valid token of its own.
func (v *fakeVault) static() *vaultclient.Client {
	v.t.Helper()
	v.issue("hvs.static")
	return v.client(vaultclient.Token("hvs.static"))
}

func newClient(t testing.TB, config vaultclient.Config) *vaultclient.Client {
	t.Helper()
	c, err := vaultclient.New(config)
	must(t, err)
	return c
}

// set changes the Vault while a client runs.
func (v *fakeVault) set(change func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change()
}

func crimson(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, `{"data":{"colour":"crimson"}}`)
}

// run runs a client until the test ends.
func run(t testing.TB, c *vaultclient.Client) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != context.Canceled { //nolint:errorlint // it is the very error
			t.Errorf("Run returned %v", err)
		}
	})
}

func (v *fakeVault) RoundTrip(r *http.Request) (*http.Response, error) {
	v.mu.Lock()
	down := v.down
	v.mu.Unlock()
	if down {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, fmt.Errorf("dial tcp: connection refused")
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	done := make(chan struct{})
	go func() {
		defer close(done)
		v.serve(w, r)
	}()
	select {
	case <-done:
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

func (v *fakeVault) serve(w http.ResponseWriter, r *http.Request) {
	token := r.Header.Get("X-Vault-Token")
	v.mu.Lock()
	live := v.alive(token)
	switch {
	case strings.HasPrefix(r.URL.Path, "/v1/auth/") && strings.HasSuffix(r.URL.Path, "/login"):
		defer v.mu.Unlock()
		if token != "" {
			v.t.Error("a login carries a token")
		}
		v.logIn(w, r)
	case r.URL.Path == "/v1/auth/token/lookup-self":
		defer v.mu.Unlock()
		v.lookups++
		if !live || v.noLookup {
			deny(w)
			return
		}
		left := int(time.Until(v.dies[token]).Seconds())
		reply(w, map[string]any{"data": map[string]any{"ttl": left, "renewable": v.maxTTL > 0}})
	case r.URL.Path == "/v1/auth/token/renew-self":
		defer v.mu.Unlock()
		if !live || v.maxTTL == 0 {
			deny(w)
			return
		}
		v.renewals++
		dies := time.Now().Add(v.ttl)
		if last := v.born[token].Add(v.maxTTL); dies.After(last) {
			dies = last
		}
		v.dies[token] = dies
		v.replyAuth(w, token)
	case !live && v.born != nil:
		defer v.mu.Unlock()
		deny(w)
	default:
		v.served++
		answer := v.answer
		v.mu.Unlock()
		answer(w, r)
	}
}

func (v *fakeVault) logIn(w http.ResponseWriter, r *http.Request) {
	var body struct {
		RoleID   string `json:"role_id"`
		SecretID string `json:"secret_id"`
		JWT      string `json:"jwt"`
		Role     string `json:"role"`
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		v.t.Error(err)
	}
	known := body.RoleID == "role" && body.SecretID == "s3cret" && r.URL.Path == "/v1/auth/approle/login" ||
		body.Role == "web" && strings.HasPrefix(body.JWT, "jwt-") && r.URL.Path == "/v1/auth/kubernetes/login"
	if v.other != "" {
		http.Error(w, v.other, http.StatusBadRequest)
		return
	}
	if v.locked {
		deny(w)
		return
	}
	if !known {
		v.refused++
		w.WriteHeader(http.StatusBadRequest)
		reply(w, map[string]any{"errors": []string{"invalid role or secret ID", "got " + body.SecretID}})
		return
	}
	if body.JWT != "" {
		v.jwts = append(v.jwts, body.JWT)
	}
	v.logins++
	token := fmt.Sprintf("hvs.token%d", v.logins)
	v.issue(token)
	v.replyAuth(w, token)
}

func (v *fakeVault) issue(token string) {
	v.born[token] = time.Now()
	v.dies[token] = time.Now().Add(v.ttl)
}

func (v *fakeVault) alive(token string) bool {
	dies, ok := v.dies[token]
	return ok && time.Now().Before(dies)
}

func (v *fakeVault) revokeAll() { v.set(func() { clear(v.dies) }) }

func (v *fakeVault) replyAuth(w http.ResponseWriter, token string) {
	reply(w, map[string]any{"auth": map[string]any{
		"client_token": token, "renewable": v.maxTTL > 0, "lease_duration": int(time.Until(v.dies[token]).Seconds()),
	}})
}

func deny(w http.ResponseWriter) {
	w.WriteHeader(http.StatusForbidden)
	reply(w, map[string]any{"errors": []string{"permission denied"}})
}

func reply(w http.ResponseWriter, body any) {
	_ = json.NewEncoder(w).Encode(body)
}

// counts returns how many requests of each kind there were.
func (v *fakeVault) counts() (logins, renewals, lookups, served int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.logins, v.renewals, v.lookups, v.served
}

var appRole = vaultclient.AppRole{RoleID: "role", SecretID: "s3cret"}

// inBubble runs a test with a Vault of its own, and a clock that moves on when all goroutines wait.
func inBubble(t *testing.T, test func(t *testing.T, v *fakeVault)) {
	t.Helper()
	t.Setenv("VAULT_TOKEN", "") // not the token of the developer
	synctest.Test(t, func(t *testing.T) { test(t, newFakeVault(t)) })
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
