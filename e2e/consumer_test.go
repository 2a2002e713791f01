// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// sdkClient runs a client of the mount until the test ends.
func (m *mount) sdkClient(auth vaultclient.Auth) *vaultclient.Client {
	m.t.Helper()
	c, err := vaultclient.New(vaultclient.Config{Address: m.srv.Addr, Mount: m.path, Auth: auth})
	must(m.t, err)
	runUntilEnd(m.t, c.Run)
	return c
}

// confirms waits until an instance has confirmed a version of a key whose
// rollover is under way.
func (m *mount) confirms(name, instance string, version int) {
	m.t.Helper()
	eventually(m.t, 20*time.Second, func() error {
		for _, i := range m.rollover(name).Instances {
			if i.Instance == instance && i.Version == version {
				return nil
			}
		}
		return fmt.Errorf("%s has not confirmed version %d yet", instance, version)
	})
}

func TestConsumerOnTheFileOfAgentThroughRotations(t *testing.T) {
	t.Parallel()
	s := agentOn(onDev(t))
	// Agent cannot be faster: it reads the key again one second after the ttl is over.
	s.role("quick", "overlap_period", "20s", "refresh_interval", "1s", "max_accepted_versions", 16, "max_versions", 20)
	s.key("acme", "quick")
	file, sink := filepath.Join(s.dir, "creds.json"), filepath.Join(s.dir, "token")
	s.sink = fmt.Sprintf("  sink \"file\" { config = { path = %q } }", sink)
	s.start(fmt.Sprintf(`
template {
  contents    = "{{ with secret \"%s/static-creds/acme\" }}{{ .Data | toJSON }}{{ end }}"
  destination = %q
}`, s.path, file))
	eventually(t, 30*time.Second, func() error {
		_, err := os.Stat(file)
		return err
	})
	server := startAPI(t, byVerify(s.mount))
	l := consume(t, server, 4, consumer.Config{
		Origin:    consumer.File(file),
		Confirmer: consumer.Vault(s.sdkClient(vaultclient.TokenFile(sink)), "acme"),
		Instance:  "eu-1",
	})
	l.changesOverTo(1)
	version := 1
	for _, overlap := range []string{"0s", "0s", "0s", "60s", "60s", "60s"} {
		s.rotate("acme", "overlap_period", overlap)
		version++
		l.changesOverTo(version)
		l.passes(20)
	}
	s.confirms("acme", "eu-1", version) // by the token that Agent left in its sink
	l.end()
	t.Logf("%d requests through 6 rotations, %d refused at first", l.sent.Load(), server.refusals.Load())
}

func TestConsumerOnClaimsThroughRotationsWithoutOverlap(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("hard", "overlap_period", 0)
	first, err := consumer.NewKey(m.key("acme", "hard"), 1)
	must(t, err)
	client, err := vaultclient.New(vaultclient.Config{Address: m.srv.Addr, Mount: m.path, Auth: vaultclient.Anonymous{}})
	must(t, err)
	claims := consumer.NewClaims(client)
	var handler atomic.Pointer[http.Handler]
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*handler.Load()).ServeHTTP(w, r) }))
	t.Cleanup(hook.Close)
	secret, _ := m.write("webhooks/acme", fields("url", hook.URL, "allow_private", true, "deliver", "claim", "keys", "acme", "events", "version.activated"))["secret"].(string)
	issued.add(secret, "the secret of a webhook")
	receiver, err := claims.Handler(nil, secret)
	must(t, err)
	handler.Store(&receiver)

	server := startAPI(t, byVerify(m))
	l := consume(t, server, 4, consumer.Config{Origin: claims, Initial: first})
	for version := 2; version <= 11; version++ {
		l.passes(20)
		m.rotate("acme")
		l.changesOverTo(version)
	}
	l.passes(20)
	l.end()
	t.Logf("%d requests through 10 rotations, %d refused at first", l.sent.Load(), server.refusals.Load())
	for _, step := range m.history("acme") {
		if step.Type == "claim.reused" {
			t.Error("a code was redeemed twice")
		}
	}
}

// A client that runs renews a static token of a few seconds. Without Run the token
// expires, and the error says that access was denied, not that Vault is unavailable.
func TestSDKRenewsATokenOfVault(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("hard", "overlap_period", 0)
	m.key("acme", "hard")
	m.srv.Policy(t, m.path+"-client", strings.ReplaceAll(policy(t, "client"), "apikeys/", m.path+"/"))
	short := func(period, ttl string) string {
		return newToken(t, m.srv, api.TokenCreateRequest{Policies: []string{m.path + "-client"}, Period: period, TTL: ttl, NoParent: true}).ClientToken
	}
	renewed := m.sdkClient(vaultclient.Token(short("4s", "")))
	notRun, err := vaultclient.New(vaultclient.Config{Address: m.srv.Addr, Mount: m.path, Auth: vaultclient.Token(short("", "4s"))})
	must(t, err)
	for _, c := range []*vaultclient.Client{renewed, notRun} {
		must(t, c.Read(t.Context(), "static-creds/acme", nil, nil))
	}
	began := time.Now()
	reaches(t, began.Add(12*time.Second))
	if err := renewed.Read(t.Context(), "static-creds/acme", nil, nil); err != nil {
		t.Errorf("after three lives: %v", err)
	}
	err = notRun.Read(t.Context(), "static-creds/acme", nil, nil)
	if status := (*vaultclient.StatusError)(nil); !errors.As(err, &status) || status.Status != http.StatusForbidden || vaultclient.IsUnavailable(err) {
		t.Errorf("a dead token: %v", err)
	}
	if err := renewed.Read(t.Context(), "static-creds/other", nil, nil); err == nil || vaultclient.IsUnavailable(err) || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("what the policy does not allow: %v", err)
	}
}
