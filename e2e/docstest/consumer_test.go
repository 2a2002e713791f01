// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// The folders of the programs that the pages about the SDK build.
const (
	consumerDir = "docs/how-to/examples/consumer"
	verifierDir = "docs/how-to/examples/verifier"
)

// buildExamples builds the programs of a page beforehand, with the compiler's cache.
// The shell of a page does not have the cache.
func buildExamples(t *testing.T, dir, to string) {
	t.Helper()
	cmd := exec.Command("go", "build", "-o", to+string(filepath.Separator), "./"+dir+"/...")
	cmd.Dir = harness.Checkout(t)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the examples: %v\n%s", err, out)
	}
}

// TestDocsExamplesAreOnThePage checks that the code on the pages is from the files that
// their commands and other tests run.
func TestDocsExamplesAreOnThePage(t *testing.T) {
	t.Parallel()
	for page, c := range map[string]struct {
		lang  string
		least int
		files []string
	}{
		"use-the-consumer-sdk.md": {"go", 1, []string{consumerDir + "/client/main.go", "sdk/consumer/example_test.go"}},
		"verify-with-the-sdk.md":  {"go", 1, []string{verifierDir + "/main.go", verifierDir + "/main_test.go"}},
		"kubernetes.md":           {"yaml", 2, []string{kubernetesExamples + "vault-secrets-operator.yaml", kubernetesExamples + "external-secrets.yaml"}},
		"vault-agent.md":          {"hcl", 1, []string{"docs/how-to/examples/agent-file.hcl", "docs/how-to/examples/agent-process.hcl"}},
	} {
		code := ""
		for _, file := range c.files {
			code += harness.ReadFile(t, harness.Checkout(t), file)
		}
		shown := slices.DeleteFunc(blocks(t, "docs/how-to/"+page), func(b block) bool { return b.lang != c.lang })
		if len(shown) < c.least {
			t.Errorf("%s has %d blocks of %s, want at least %d", page, len(shown), c.lang, c.least)
		}
		for _, b := range shown {
			if !strings.Contains(code, strings.Join(b.body, "\n")+"\n") {
				t.Errorf("%s:%d is in none of the examples", b.page, b.line)
			}
		}
	}
}
