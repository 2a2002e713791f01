// SPDX-License-Identifier: MPL-2.0

package vaultclient_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/mitchellh/go-homedir"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// nobodyAtHome sets a home directory in which nobody has logged in, and returns it.
func nobodyAtHome(t *testing.T) string {
	t.Helper()
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("VAULT_TOKEN", "")
	homedir.DisableCache = true
	return home
}

// asked returns what a client with this Config.Address, and the settings of the environment
// otherwise, sends to Vault.
func asked(t *testing.T, v *fakeVault, address string) string {
	t.Helper()
	var got string
	v.answer = func(w http.ResponseWriter, r *http.Request) {
		got = r.URL.Scheme + "://" + r.URL.Host + " " + r.Header.Get("X-Vault-Namespace") + " " + r.Header.Get("X-Vault-Token")
		_, _ = io.WriteString(w, `{"data":{"colour":"crimson"}}`)
	}
	c := newClient(t, vaultclient.Config{Address: address, Transport: v})
	mustRead(t, c)
	return got
}

// TestOpenBaosVariables checks that they are used, but never take a program to another server
// if Vault's address is set. Version 0.1.0 did not know them.
func TestOpenBaosVariables(t *testing.T) {
	write(t, filepath.Join(nobodyAtHome(t), ".vault-token"), "hvs.stored")
	v := newFakeVault(t)
	for _, token := range []string{"hvs.vault", "hvs.stored", "s.bao"} {
		v.issue(token)
	}
	for _, step := range []struct{ name, value, want string }{
		{"BAO_NAMESPACE", "other", ""},
		{"BAO_SKIP_VERIFY", "true", ""},
		{"BAO_TOKEN", "s.bao", "https://127.0.0.1:8200 other s.bao"},
		{"BAO_ADDR", "http://bao.test:8200", "http://bao.test:8200 other s.bao"},
		{"VAULT_TOKEN", "hvs.vault", "http://bao.test:8200 other hvs.vault"},
		{"VAULT_ADDR", "http://vault.test:8200", "http://vault.test:8200  hvs.vault"},
		{"BAO_AGENT_ADDR", "http://agent.test:8200", "http://vault.test:8200  hvs.vault"},
		{"VAULT_NAMESPACE", "team", "http://vault.test:8200 team hvs.vault"},
		{"VAULT_TOKEN", "", "http://vault.test:8200 team hvs.stored"}, // the token of OpenBao is another server's
		{"BAO_ADDR", "http://vault.test:8200/", "http://vault.test:8200 team s.bao"},
		{"BAO_ADDR", "", "http://vault.test:8200 team s.bao"},
		{"VAULT_ADDR", "", "http://agent.test:8200 team s.bao"},
	} {
		t.Setenv(step.name, step.value)
		if step.want == "" {
			continue
		}
		if got := asked(t, v, ""); got != step.want {
			t.Errorf("with %s=%q it asks %q, want %q", step.name, step.value, got, step.want)
		}
	}
	for name, value := range map[string]string{"BAO_SKIP_VERIFY": "perhaps", "BAO_MAX_RETRIES": "-1", "BAO_CLIENT_TIMEOUT": "soon", "BAO_PROXY_ADDR": "http://user:s3cret@[:1"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			wantBadConfig(t, vaultclient.Config{}, name)
		})
	}
}

// TestOpenBaosVariablesAndAGivenAddress checks that Config.Address counts like VAULT_ADDR: the
// variables of OpenBao change nothing, unless they are about the same server.
func TestOpenBaosVariablesAndAGivenAddress(t *testing.T) {
	write(t, filepath.Join(nobodyAtHome(t), ".vault-token"), "hvs.stored")
	v := newFakeVault(t)
	v.issue("hvs.stored")
	v.issue("s.bao")
	t.Setenv("BAO_NAMESPACE", "other")
	t.Setenv("BAO_TOKEN", "s.bao")
	const given = "http://given.test:8200"
	for _, tt := range []struct{ vaultAddr, baoAddr, want, tokenFrom string }{
		{"", "", given + "  s.bao", "BAO_TOKEN"},
		{"", "http://bao.test:8200", given + "  hvs.stored", ""},
		{"", given, given + " other s.bao", "BAO_TOKEN"},
		{"http://vault.test:8200", given, given + "  s.bao", "BAO_TOKEN"},
		{"http://vault.test:8200", "http://vault.test:8200", given + "  hvs.stored", ""},
	} {
		t.Setenv("VAULT_ADDR", tt.vaultAddr)
		t.Setenv("BAO_ADDR", tt.baoAddr)
		if got := asked(t, v, given); got != tt.want {
			t.Errorf("with VAULT_ADDR=%q and BAO_ADDR=%q it asks %q, want %q", tt.vaultAddr, tt.baoAddr, got, tt.want)
		}
		if got := (vaultclient.Config{Address: given}).TokenVariable(); got != tt.tokenFrom {
			t.Errorf("with VAULT_ADDR=%q and BAO_ADDR=%q the token is from %q, want %q", tt.vaultAddr, tt.baoAddr, got, tt.tokenFrom)
		}
	}
	t.Setenv("VAULT_ADDR", "")
	t.Setenv("BAO_ADDR", "http://bao.test:8200")
	t.Setenv("BAO_CACERT", filepath.Join(t.TempDir(), "missing"))
	if _, err := vaultclient.New(vaultclient.Config{Address: given}); err != nil {
		t.Errorf("it reads the certificates of another server: %v", err)
	}
	wantBadConfig(t, vaultclient.Config{Address: "http://bao.test:8200"}, "") // it reads the certificates of OpenBao
}

func TestTheTokenOfWhoHasLoggedIn(t *testing.T) {
	home := nobodyAtHome(t)
	v := newFakeVault(t)
	for _, token := range []string{"hvs.stored", "s.elsewhere", "hvs.helper", "hvs.environment"} {
		v.issue(token)
	}
	wantBadConfig(t, vaultclient.Config{}, "vault login")
	check := func(want string) {
		t.Helper()
		if got := asked(t, v, ""); !strings.HasSuffix(got, " "+want) {
			t.Errorf("asked %q, want the token %s", got, want)
		}
	}
	write(t, filepath.Join(home, ".vault-token"), "hvs.stored\n")
	check("hvs.stored")
	helper := filepath.Join(home, "helper")
	must(t, os.WriteFile(helper, []byte("#!/bin/sh\n[ \"$1\" = get ] && printf hvs.helper\n"), 0o700))
	write(t, filepath.Join(home, ".vault"), "token_helper = \""+helper+"\"\n")
	check("hvs.helper")
	elsewhere := filepath.Join(home, "elsewhere")
	write(t, elsewhere, "s.elsewhere")
	t.Setenv("BAO_TOKEN_PATH", elsewhere)
	check("s.elsewhere")
	t.Setenv("VAULT_TOKEN", "hvs.environment")
	check("hvs.environment")
}

// TestWhoLogsInAnewIsFollowed checks that the client uses the new token if the stored one
// has expired and somebody logs in again, whenever that happens and whenever Run begins. What
// stands behind "read" happens while Vault looks up the token that it has refused.
func TestWhoLogsInAnewIsFollowed(t *testing.T) {
	file := filepath.Join(nobodyAtHome(t), ".vault-token")
	for _, order := range []string{"run expire login read", "run expire read login", "expire login read run", "expire read run login"} {
		t.Run(order, func(t *testing.T) {
			write(t, file, "hvs.first")
			inBubble(t, func(t *testing.T, v *fakeVault) {
				v.issue("hvs.first")
				var c *vaultclient.Client
				var err error
				happen := func(steps string) {
					for _, step := range strings.Fields(steps) {
						switch step {
						case "run":
							run(t, c)
						case "expire":
							mustRead(t, c)
							v.revokeAll()
						case "login":
							v.set(func() { v.issue("hvs.second") })
							write(t, file, "hvs.second")
						}
						synctest.Wait()
					}
				}
				before, during, _ := strings.Cut(order, "read")
				var reading, lookedUp atomic.Bool
				c, err = vaultclient.New(vaultclient.Config{Address: "http://vault.test:8200", Transport: transport(func(r *http.Request) (*http.Response, error) {
					if reading.Load() && strings.HasSuffix(r.URL.Path, "/lookup-self") && lookedUp.CompareAndSwap(false, true) {
						happen(during)
					}
					return v.RoundTrip(r)
				})})
				must(t, err)
				happen(before)
				reading.Store(true)
				mustRead(t, c)
			})
		})
	}
}

type transport func(*http.Request) (*http.Response, error)

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

// TestABodyFollowsARedirect checks that a write reaches the active node with its body if a
// standby answers with a redirect.
func TestABodyFollowsARedirect(t *testing.T) {
	t.Setenv("VAULT_TOKEN", "")
	v := newFakeVault(t)
	var got string
	v.answer = func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Host != "active.test:8200" {
			w.Header().Set("Location", "http://active.test:8200"+r.URL.RequestURI())
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}
		body, _ := io.ReadAll(r.Body)
		got = r.Method + " " + r.URL.Path + " " + string(body)
		_, _ = io.WriteString(w, `{"data":{"colour":"crimson"}}`)
	}
	var out colour
	if err := v.static().Write(t.Context(), "claim", map[string]string{"code": "a<b"}, &out); err != nil || out.Colour != "crimson" {
		t.Errorf("answered %+v, %v", out, err)
	}
	if want := `PUT /v1/apikeys/claim {"code":"a\u003cb"}`; got != want {
		t.Errorf("the active node got %s, want %s", got, want)
	}
}
