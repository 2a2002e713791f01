// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// ofAWS matches what the example needs of AWS, and fromKeys the example from its client's policy on.
var (
	ofAWS    = regexp.MustCompile(`(?s)    aws = \{.*?\}\n|resource "aws_.*`)
	fromKeys = regexp.MustCompile(`(?s)resource "vault_policy".*`)
)

// TestDocsTerraformKeepsTheKeysOfCustomers applies the example with Terraform and the Vault provider, and
// then makes the mistakes that the page lists. The provider comes from a folder, never from the network:
// that of scripts/packages.sh, or TERRAFORM_PROVIDERS, as `terraform providers mirror` fills it.
func TestDocsTerraformKeepsTheKeysOfCustomers(t *testing.T) {
	t.Parallel()
	root := harness.Checkout(t)
	providers := cmp.Or(os.Getenv("TERRAFORM_PROVIDERS"), filepath.Join(cmp.Or(os.Getenv("APIKEYS_CACHE"), filepath.Join(root, ".cache")), "terraform/plugins"))
	terraform, err := exec.LookPath("terraform")
	if _, missing := os.Stat(providers); err != nil || missing != nil {
		t.Skip("SKIP: there is no terraform, or its Vault provider is not in " + providers)
	}
	srv := harness.StartDev(t, harness.Options{})
	plugin := harness.Plugin(t, harness.PluginOptions{Version: firstVersion})
	srv.RegisterPlugin(t, harness.PluginName, firstVersion, plugin.Path, plugin.SHA256)
	srv.Policy(t, "terraform", harness.ReadFile(t, root, filepath.Dir(terraformExample), "policy.hcl"))
	limited, dir := srv.Token(t, "terraform"), t.TempDir()
	run := func(token, config, says string, args ...string) {
		t.Helper()
		must(t, os.WriteFile(filepath.Join(dir, "main.tf"), []byte(config), 0o600))
		command := exec.CommandContext(t.Context(), terraform, append(args, "-no-color", "-input=false")...)
		command.Dir, command.Env = dir, append(srv.Command(token).Env, "CHECKPOINT_DISABLE=1")
		if out, _ := command.CombinedOutput(); !strings.Contains(strings.Join(strings.Fields(string(out)), " "), says) {
			t.Fatalf("terraform %v does not say %q:\n%s", args, says, out)
		}
	}
	example := ofAWS.ReplaceAllString(harness.ReadFile(t, root, terraformExample), "")
	run(limited, example, "successfully initialized", "init", "-plugin-dir="+providers)
	run(limited, example, "5 added", "apply", "-auto-approve")
	apiKey := strings.TrimSpace(srv.MustCLI(t, srv.RootToken, "read", "-field=api_key", "apikeys/static-creds/terraform-acme"))
	if strings.Contains(harness.ReadFile(t, dir, "terraform.tfstate"), apiKey) {
		t.Error("the API key is in the state")
	}
	run(limited, example, "No changes.", "plan")

	core := fromKeys.ReplaceAllString(example, "")
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(core) }
	for _, mistake := range []struct {
		what, token, config, says string
		flag                      string
	}{
		{"destroy", srv.RootToken, core, "Instance cannot be destroyed", "-destroy"},
		{"seal_wrap", srv.RootToken, with("  plugin_version", "seal_wrap = true\nplugin_version"), "Instance cannot be destroyed", "-refresh"},
		{"-replace", srv.RootToken, core, "Apply complete", `-replace=vault_generic_endpoint.customer["terraform-acme"]`},
		{"a renamed role and a removed customer", srv.RootToken, with(`"partner"`, `"plan"`, ".partner", ".plan", "terraform-acme = {", "other = {"), "2 destroyed", "-refresh"},
		{"another path", limited, with(`path           = "apikeys"`, `path = "keys"`), "permission denied", "-refresh"},
		{"no blocks", limited, core[:strings.Index(core, "resource ")], "permission denied", "-refresh"},
	} {
		run(mistake.token, mistake.config, mistake.says, "apply", "-auto-approve", mistake.flag)
		if code := srv.MustCLI(t, srv.RootToken, "write", "-field=code", "apikeys/verify", "api_key="+apiKey, "source_ip=192.0.2.7"); strings.TrimSpace(code) != "VALID" {
			t.Fatalf("after %s, the key is %s", mistake.what, code)
		}
	}

	// With a lost state, Terraform adopts what is there.
	must(t, os.Remove(filepath.Join(dir, "terraform.tfstate")))
	run(limited, example, "1 imported", "apply", "-auto-approve", "-var=mount_exists=true")
	if now := srv.MustCLI(t, srv.RootToken, "read", "-field=api_key", "apikeys/static-creds/terraform-acme"); strings.TrimSpace(now) != apiKey {
		t.Error("the customer has another key")
	}
}
