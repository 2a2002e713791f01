// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bufio"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// shortLogins are logins whose tokens last for shortLife at most.
type shortLogins struct {
	agentSetup
	policy, jwtMount, jwtFile, sinkFile string
}

const shortLife = 3 * time.Second

// TestEachLoginOutlivesItsTokens checks that clients in all languages get in again after their tokens have
// reached their greatest age, and after they were revoked.
func TestEachLoginOutlivesItsTokens(t *testing.T) {
	t.Parallel()
	dir := clientPackages(t)
	s := newShortLogins(t)
	s.role("clients", "refresh_interval", "24h")
	s.key("acme", "clients")

	clients := map[string]func() error{"python": s.program(dir, "python3", "logins.py"), "node": s.program(dir, "node", "logins.mjs")}
	batch := addApp(t, s.srv, s.app.mount, "batch", s.policy)
	s.admin("auth/"+s.app.mount+"/role/batch", "token_type", "batch", "token_ttl", shortLife.String())
	deleted, replaced := s.wrapped("deleted"), s.wrapped("replaced")
	for name, auth := range map[string]vaultclient.Auth{
		"approle": s.app.appRole(), "batch": batch.appRole(), "token file": vaultclient.TokenFile(s.sinkFile),
		"kubernetes": vaultclient.Kubernetes{Mount: s.jwtMount, Role: "pod", TokenFile: s.jwtFile},
		"wrapped":    s.wrapped("kept"), "wrapped, deleted": deleted, "wrapped, replaced": replaced,
	} {
		c := s.sdkClient(auth)
		clients[name] = func() error { return c.Read(t.Context(), "static-creds/acme", nil, nil) }
	}
	allGetIn := func(when string) {
		t.Helper()
		for name, ask := range clients {
			eventually(t, 30*time.Second, func() error {
				if err := ask(); err != nil {
					return fmt.Errorf("%s, %s: %w", name, when, err)
				}
				return nil
			})
		}
	}
	allGetIn("at the start")

	// Only the new wrapping token has a secret id that works. Another file is deleted after use.
	old := s.secretIDsOf("replaced")
	s.wrapped("replaced")
	s.admin("auth/"+s.app.mount+"/role/replaced/secret-id-accessor/destroy", "secret_id_accessor", old[0])
	must(t, os.Remove(deleted.SecretIDFile))
	time.Sleep(shortLife + time.Second)
	allGetIn("after the greatest age")

	for _, method := range []string{s.app.mount, s.jwtMount} {
		s.admin("sys/leases/revoke-prefix/auth/" + method)
	}
	allGetIn("after a revocation")
}

func newShortLogins(t *testing.T) *shortLogins {
	t.Helper()
	s := &shortLogins{agentSetup: agentOn(onDev(t))}
	s.policy, s.jwtMount, s.sinkFile = s.path+"-client", s.path+"-jwt", filepath.Join(s.dir, "sink")
	s.admin("auth/"+s.app.mount+"/role/app", "token_ttl", "2s", "token_max_ttl", shortLife.String())
	s.sink = fmt.Sprintf("sink \"file\" {\n  config = { path = %q }\n}", s.sinkFile)
	s.start("")

	// The auth method jwt has the same login as kubernetes, and needs no cluster.
	public, private, err := ed25519.GenerateKey(nil)
	der, derErr := x509.MarshalPKIXPublicKey(public)
	must(t, errors.Join(err, derErr))
	s.admin("sys/auth/"+s.jwtMount, "type", "jwt")
	s.admin("auth/"+s.jwtMount+"/config", "jwt_supported_algs", "EdDSA", "jwt_validation_pubkeys", []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))})
	s.admin("auth/"+s.jwtMount+"/role/pod", "role_type", "jwt", "user_claim", "sub", "bound_subject", "pod", "token_policies", s.policy,
		"token_ttl", "2s", "token_max_ttl", shortLife.String())
	encode := base64.RawURLEncoding.EncodeToString
	jwt := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":"pod","nbf":%d,"exp":%d}`, time.Now().Unix(), time.Now().Add(time.Hour).Unix()))
	s.jwtFile = writeFile(s.t, s.dir, "jwt", jwt+"."+encode(ed25519.Sign(private, []byte(jwt))))
	return s
}

// wrapped writes a new wrapped secret id of a role, which it creates if necessary, to the file of that role.
func (s *shortLogins) wrapped(name string) vaultclient.AppRole {
	s.t.Helper()
	role := "auth/" + s.app.mount + "/role/" + name
	s.admin(role, "role_id", name, "token_policies", s.policy, "token_ttl", "2s", "token_max_ttl", shortLife.String())
	wrapping := s.srv.ClientFor(s.t, s.srv.RootToken)
	wrapping.SetWrappingLookupFunc(func(string, string) string { return "10m" })
	secret, err := wrapping.Logical().Write(role+"/secret-id", nil)
	must(s.t, err)
	return vaultclient.AppRole{Mount: s.app.mount, RoleID: name, SecretIDFile: writeFile(s.t, s.dir, name, secret.WrapInfo.Token), Wrapped: true}
}

// secretIDsOf returns the accessors of the secret ids of a role.
func (s *shortLogins) secretIDsOf(name string) []string {
	s.t.Helper()
	listed, err := s.srv.Client.Logical().List("auth/" + s.app.mount + "/role/" + name + "/secret-id")
	must(s.t, err)
	return texts(listed.Data["keys"])
}

// program starts a client of testdata/clients, and returns a function that makes it use all its logins.
func (s *shortLogins) program(dir, command, name string) func() error {
	s.t.Helper()
	hour := newToken(s.t, s.srv, api.TokenCreateRequest{Policies: []string{s.policy}, TTL: "1h"})
	client := exec.CommandContext(s.t.Context(), command, filepath.Join(dir, name))
	client.Env = append(os.Environ(), "VAULT_ADDR="+s.srv.Addr, "PYTHONPATH="+filepath.Join(dir, "python"), "MOUNT="+s.path, "HOUR_TOKEN="+hour.ClientToken,
		"APPROLE="+s.app.mount, "ROLE_ID="+s.app.roleID, "SECRET_ID="+s.app.secretID, "JWT_MOUNT="+s.jwtMount, "JWT_FILE="+s.jwtFile, "SINK="+s.sinkFile)
	client.Stderr = s.t.Output()
	in, inErr := client.StdinPipe()
	out, outErr := client.StdoutPipe()
	must(s.t, errors.Join(inErr, outErr, client.Start()))
	s.t.Cleanup(func() { _ = client.Wait() }) // the end of the test has ended it
	lines := bufio.NewScanner(out)
	return func() error {
		_, _ = fmt.Fprintln(in)
		if !lines.Scan() || lines.Text() != "ok" {
			return fmt.Errorf("it says %q", lines.Text())
		}
		return nil
	}
}
