// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	terraformPage    = "docs/how-to/terraform.md"
	terraformExample = "docs/how-to/examples/terraform/main.tf"
)

// TestDocsTerraformExampleIsOnThePage checks that page and file are the same. If
// terraform is installed, it also checks the format of the file.
func TestDocsTerraformExampleIsOnThePage(t *testing.T) {
	t.Parallel()
	root := harness.Checkout(t)
	var shown []string
	for _, b := range blocks(t, terraformPage) {
		if b.lang == "hcl" {
			shown = append(shown, strings.Join(b.body, "\n"))
		}
	}
	if page, file := strings.Join(shown, "\n\n")+"\n", harness.ReadFile(t, root, terraformExample); page != file {
		t.Errorf("the hcl blocks of %s, put together, are not %s:\n%s", terraformPage, terraformExample, page)
	}
	terraform, err := exec.LookPath("terraform")
	if err != nil {
		t.Log("SKIP terraform fmt: there is no terraform")
		return
	}
	if out, err := exec.Command(terraform, "fmt", "-check", "-diff", filepath.Join(root, terraformExample)).CombinedOutput(); err != nil {
		t.Errorf("terraform fmt: %v\n%s", err, out)
	}
}

// endpoint is a vault_generic_endpoint of the example.
type endpoint struct {
	path string
	data map[string]any
}

var (
	endpointBlock = regexp.MustCompile(`(?s)resource "vault_generic_endpoint" "\w+" \{\n(.*?)\n\}\n`)
	endpointPath  = regexp.MustCompile(`path\s+= "\$\{vault_mount\.apikeys\.path\}/([^"]+)"`)
	endpointData  = regexp.MustCompile(`(?s)jsonencode\((.*)\n  \}\)`)
	hclName       = regexp.MustCompile(`(?m)^(\s*)(\w+)\s*= `)
)

// oneCustomer returns the example with the values of its customer in place of for_each.
func oneCustomer(t *testing.T) string {
	t.Helper()
	return strings.NewReplacer("${each.key}", "terraform-acme", "each.value.enabled", "true", "each.value.number", `"4711"`, `customer["terraform-acme"]`, "acme").
		Replace(harness.ReadFile(t, harness.Checkout(t), terraformExample))
}

// endpoints reads the example. It understands only the HCL that is used there, objects
// with one attribute on a line, and turns them into JSON as jsonencode does.
func endpoints(t *testing.T) []endpoint {
	t.Helper()
	var found []endpoint
	for _, m := range endpointBlock.FindAllStringSubmatch(oneCustomer(t), -1) {
		path, object := endpointPath.FindStringSubmatch(m[1]), endpointData.FindStringSubmatch(m[1]+"\n")
		if path == nil || object == nil || !strings.Contains(m[1], "ignore_absent_fields = true\n  disable_delete       = true") {
			t.Fatalf("not an endpoint as the page describes it:\n%s", m[1])
		}
		text := hclName.ReplaceAllString(object[1], `$1"$2": `)
		// A comma between the lines, but not after an opening brace or before a closing one.
		text = regexp.MustCompile(`([^{\s])\n(\s*[^}\s])`).ReplaceAllString(text, "$1,\n$2") + "}"
		e := endpoint{path: path[1]}
		decoder := json.NewDecoder(strings.NewReader(text))
		if err := decoder.Decode(&e.data); err != nil {
			t.Fatalf("%s: %v\n%s", e.path, err, text)
		}
		found = append(found, e)
	}
	if len(found) != 3 {
		t.Fatalf("%d endpoints in the example, want the configuration, a role and a key", len(found))
	}
	return found
}

// TestDocsTerraformExampleDoesNotDrift does with the example what the provider
// does: PUT to create and to update, GET, compare each field that was written.
func TestDocsTerraformExampleDoesNotDrift(t *testing.T) {
	t.Parallel()
	m, all := newMount(t), endpoints(t)

	apply := func(e endpoint) {
		t.Helper()
		m.write(e.path, e.data)
		read := m.read(e.path)
		for field, written := range e.data {
			if got, want := asJSON(t, read[field]), asJSON(t, written); got != want {
				t.Errorf("%s: %s was written as %v and reads back as %v: a difference for ever", e.path, field, want, got)
			}
		}
	}
	for _, e := range all {
		apply(e)
	}
	key := all[len(all)-1]
	creds := strings.Replace(key.path, "keys/", "static-creds/", 1)
	before := m.read(creds)
	for _, e := range all {
		apply(e) // the second apply, and every later one
	}
	if m.read(creds)["api_key"] != before["api_key"] {
		t.Error("another apply changed the key")
	}
	// An update answers no data, as the page says about write_fields.
	if written := m.write(key.path, key.data); len(written) > 0 {
		t.Errorf("an update of a key answers: %v", written)
	}
	passedOn(t, m, key.path, creds)
	// A plan sees that somebody has revoked all versions, and applying it revives none.
	m.write(strings.Replace(key.path, "keys/", "revoke/", 1), map[string]any{"all": true, "force": true})
	if ended := m.read(key.path); key.data["ended"] != false || ended["ended"] != true {
		t.Errorf("after the revocation of all versions a plan sees no difference: %v", ended)
	}
	evaluated(t, m, key.path, "revoked", "0")
	if _, err := m.Client.Logical().WriteWithContext(t.Context(), "apikeys/"+key.path, key.data); err == nil || !strings.Contains(err.Error(), "rotate/") {
		t.Errorf("applying it answers %v", err)
	}
}

// passedOn checks that current_version changes with each rotation, because the example
// passes the key on when it does. The answer that has it must hold no key, because
// Terraform stores it in its state.
func passedOn(t *testing.T, m mount, key, creds string) {
	t.Helper()
	versions := map[string]string{}
	for range 2 {
		stored := m.read(key)
		apiKey, _ := m.read(creds)["api_key"].(string)
		if apiKey == "" || strings.Contains(asJSON(t, stored), apiKey) {
			t.Fatalf("%s answers no key, or %s answers one", creds, key)
		}
		version, isNumber := stored["current_version"].(json.Number)
		if other, taken := versions[version.String()]; !isNumber || taken && other != apiKey {
			t.Errorf("current_version is %v for two keys", stored["current_version"])
		}
		versions[version.String()] = apiKey
		evaluated(t, m, key, apiKey, version.String())
		m.write(strings.Replace(key, "keys/", "rotate/", 1), nil)
	}
	if len(versions) != 2 {
		t.Errorf("a rotation left current_version as it was: the new key would not be passed on")
	}
}

// evaluated has terraform evaluate the expressions with which the example passes a key
// on, and reads the path that they lead to. It logs a skip if terraform is not installed.
func evaluated(t *testing.T, m mount, key, wantSecret, wantVersion string) {
	t.Helper()
	terraform, err := exec.LookPath("terraform")
	if err != nil {
		t.Log("SKIP terraform console: there is no terraform")
		return
	}
	example := oneCustomer(t)
	// read returns the attribute data of vault_generic_secret: texts, and other values as JSON.
	read := func(path string) map[string]any {
		data := map[string]any{}
		for name, value := range m.read(path) {
			data[name] = asText(t, value)
		}
		return data
	}
	acme := func(v map[string]any) map[string]any { return map[string]any{"acme": v} }
	known := map[string]any{
		"vault_mount":            map[string]any{"apikeys": map[string]any{"path": "apikeys"}},
		"vault_generic_endpoint": acme(map[string]any{"id": "apikeys/" + key}),
		"data":                   map[string]any{"vault_generic_secret": acme(map[string]any{"data": read(key)})},
	}
	evaluate := func(attribute string) string {
		expression := regexp.MustCompile(`(?s)` + attribute + `\s+= (.*?)\n(?:  \w|})`).FindStringSubmatch(example)
		if expression == nil {
			t.Fatalf("the example has no %s", attribute)
		}
		locals := []byte(asJSON(t, map[string]any{"locals": known}))
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "known.tf.json"), locals, 0o600))
		console := exec.Command(terraform, "console")
		console.Dir = dir
		console.Stdin = strings.NewReader(regexp.MustCompile(`\b(vault_mount|vault_generic_endpoint|(?:data|ephemeral)\.vault_generic_secret)\.`).
			ReplaceAllString(strings.ReplaceAll(expression[1], "\n", " "), "local.$1."))
		out, err := console.Output()
		if err != nil {
			t.Fatalf("terraform console: %s: %v\n%s", expression[1], err, out)
		}
		return strings.Trim(strings.TrimSpace(string(out)), `"`)
	}
	path := evaluate(`ephemeral "vault_generic_secret" "acme" \{.*?\n  path`)
	path, inMount := strings.CutPrefix(path, "apikeys/")
	if !inMount {
		t.Fatalf("the example reads %s", path)
	}
	known["ephemeral"] = map[string]any{"vault_generic_secret": acme(map[string]any{"data": read(path)})}
	if secret, version := evaluate("secret_string_wo"), evaluate("secret_string_wo_version"); secret != wantSecret || version != wantVersion {
		t.Errorf("the example passes on version %s, want %s, or another key", version, wantVersion)
	}
}

// asText returns a string as it is, and any other value as JSON.
func asText(t *testing.T, v any) string {
	t.Helper()
	if s, isText := v.(string); isText {
		return s
	}
	return asJSON(t, v)
}

func asJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	must(t, err)
	return string(b)
}
