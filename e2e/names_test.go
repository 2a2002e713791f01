// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// TestAnEMailAddressNamesAKeyAndItsHolder has two people read their keys, by the CLI, by the
// SDK and by URLs that are encoded in each way. Newer servers put no name with + into the
// template of a policy, so that one has a policy of its own, as docs/explanation/security.md says.
func TestAnEMailAddressNamesAKeyAndItsHolder(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("people")
	mounts, err := m.srv.Client.Sys().ListAuth()
	must(t, err)
	m.srv.Policy(t, m.path+"-people", fmt.Sprintf(`path "%s/static-creds/{{identity.entity.aliases.%s.name}}" { capabilities = ["read"] }
path "%[1]s/confirm/{{identity.entity.aliases.%[2]s.name}}" { capabilities = ["update"] }`, m.path, mounts["token/"].Accessor))
	people := []string{"jane.doe+ci@example.com", "bob@example.com"}
	m.srv.Policy(t, m.path+"-jane", fmt.Sprintf(`path "%s/static-creds/%s" { capabilities = ["read"] }
path "%[1]s/confirm/%[2]s" { capabilities = ["update"] }`, m.path, people[0]))
	policies := []string{m.path + "-jane", m.path + "-people"}
	m.admin("auth/token/roles/"+m.path, "allowed_policies", policies, "allowed_entity_aliases", people)

	for i, name := range people {
		apiKey := m.key(name, "people")
		made, err := m.srv.Client.Auth().Token().CreateWithRole(&api.TokenCreateRequest{Policies: policies[i : i+1], EntityAlias: name}, m.path)
		must(t, err)
		holder := m.as(made.Auth.ClientToken)
		if got := strings.TrimSpace(holder.cli("read", "-field=api_key", m.path+"/static-creds/"+name)); got != apiKey {
			t.Errorf("the CLI reads another key for %s", name)
		}
		encoded := strings.NewReplacer("@", "%40", "+", "%2B").Replace(name)
		if got := holder.read("static-creds/" + encoded)["api_key"]; got != apiKey {
			t.Errorf("%s reads another key", encoded)
		}
		client := holder.sdkClient(vaultclient.Token(made.Auth.ClientToken))
		origin := consumer.Vault(client, name)
		if got, err := origin.Fetch(t.Context()); err != nil || got.Key.Reveal() != apiKey {
			t.Errorf("the SDK reads another key for %s: %v", name, err)
		}
		if a := holder.call(http.MethodGet, "static-creds/"+people[1-i], nil); a.status != http.StatusForbidden {
			t.Errorf("%s reads the key of %s: %d", name, people[1-i], a.status)
		}
		if v := m.accepts(apiKey); v.Name != name {
			t.Errorf("verify says %q", v.Name)
		}
	}
	slices.Sort(people)
	if got := m.list("keys"); !slices.Equal(got, people) {
		t.Errorf("the list is %q", got)
	}
}

// TestWhatTheCommandLineSends writes maps and pasted values as Vault's CLI does.
func TestWhatTheCommandLineSends(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("partner")
	for _, c := range []struct {
		args []string
		want map[string]any
	}{
		{[]string{"x=1,y=2"}, fields("x", "1", "y", "2")},
		{[]string{"company=Example Co., Ltd."}, fields("company", "Example Co., Ltd.")},
		{[]string{"formula=a=1,b=2"}, fields("formula", "a=1,b=2")},
		{[]string{"x=1,y=2", "formula=a=1,b=2"}, fields("x", "1,y=2", "formula", "a=1,b=2")},
		{[]string{`{"x":"1,y=2"}`}, fields("x", "1,y=2")},
	} {
		args := []string{"write", m.path + "/roles/partner"}
		for _, arg := range c.args {
			args = append(args, "custom_metadata="+arg)
		}
		m.cli(args...)
		if got := m.read("roles/partner")["custom_metadata"]; fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%q is kept as %v", c.args, got)
		}
	}
	legacy := legacyToken()
	if _, stderr, code := m.srv.CLIInput(t, m.token, legacy+"\n", "write", m.path+"/keys/acme", "role=partner", "import_key=-"); code != 0 {
		t.Fatalf("import_key=-: %s", stderr)
	}
	if out, stderr, code := m.srv.CLIInput(t, m.token, legacy+"\n", "write", "-field=code", m.path+"/verify", "api_key=-"); code != 0 || strings.TrimSpace(out) != "VALID" {
		t.Errorf("api_key=- is %s %s", out, stderr)
	}
}
