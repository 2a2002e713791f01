// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

var update = flag.Bool("update", false, "write the generated parts of docs/reference/api*.md")

const (
	referenceDir  = "docs/reference/"
	keysPage      = referenceDir + "api-keys.md"
	rolloversPage = referenceDir + "api-rollovers.md"
	verifyPage    = referenceDir + "api-verify.md"
)

// apiPages describe the paths. The index in api.md has them in this order.
var apiPages = []string{
	referenceDir + "api-roles.md", keysPage, referenceDir + "api-rotation.md", rolloversPage, referenceDir + "api-clients.md", verifyPage,
	referenceDir + "api-verifiers.md", referenceDir + "api-incidents.md", referenceDir + "api-reports.md", referenceDir + "api-webhooks.md",
	referenceDir + "api-mount.md",
}

// paths are the routes of the engine, as the code declares them.
func paths(t *testing.T) []*framework.Path {
	t.Helper()
	made, err := backend.Factory(t.Context(), &logical.BackendConfig{System: logical.StaticSystemView{}})
	must(t, err)
	b, ok := made.(*backend.Backend)
	if !ok {
		t.Fatalf("Factory returns a %T", made)
	}
	return b.Paths
}

// generated matches a part of a page that is written by this test. Its first line names a
// path by its title, "common fields" or "index".
var generated = regexp.MustCompile(`(?s)<!-- generated: ([^\n]+) -->\n.*?<!-- end -->\n`)

// TestDocsReferenceIsThatOfTheCode compares the generated parts of the API reference with
// the paths that the engine declares. Each path is on one page.
func TestDocsReferenceIsThatOfTheCode(t *testing.T) {
	t.Parallel()
	root := harness.Checkout(t)
	declared := map[string]*framework.Path{}
	for _, p := range paths(t) {
		declared[title(p)] = p
	}
	var all []*pathText
	var index strings.Builder
	index.WriteString("| page | paths |\n|---|---|\n")
	for _, file := range apiPages {
		page := harness.ReadFile(t, root, file)
		heading, _, _ := strings.Cut(page, "\n")
		var links []string
		for _, m := range generated.FindAllStringSubmatch(page, -1) {
			p := declared[m[1]]
			if p == nil {
				t.Errorf("%s describes %s, which the engine does not have, or which is described before", file, m[1])
				continue
			}
			delete(declared, m[1])
			d := describe(t, p, filepath.Base(file), page)
			all = append(all, d)
			links = append(links, fmt.Sprintf("[`%s`](%s#%s)", pathName(p.Pattern), d.page, slug(d.title)))
		}
		fmt.Fprintf(&index, "| [%s](%s) | %s |\n", strings.TrimPrefix(heading, "# API: "), filepath.Base(file), strings.Join(links, ", "))
	}
	for name := range declared {
		t.Errorf("no page describes %s: add the lines \"<!-- generated: %[1]s -->\" and \"<!-- end -->\" to a page of docs/reference/api-*.md, "+
			"and run: go test ./e2e/docstest -run DocsReference -update", name)
	}
	common, homes := sharedFields(all)
	parts := map[string]string{"index": index.String(), "common fields": common}
	for _, d := range all {
		parts[d.title] = d.text(homes)
	}
	for _, file := range append([]string{referenceDir + "api.md"}, apiPages...) {
		compare(t, filepath.Join(root, file), parts)
	}
}

// compare compares the generated parts of a page with what they should be, or writes them.
func compare(t *testing.T, file string, parts map[string]string) {
	t.Helper()
	page := harness.ReadFile(t, file)
	fresh := generated.ReplaceAllStringFunc(page, func(old string) string {
		name := generated.FindStringSubmatch(old)[1]
		return "<!-- generated: " + name + " -->\n" + parts[name] + "<!-- end -->\n"
	})
	if fresh == page {
		return
	}
	if !*update {
		t.Errorf("%s differs from the code; run: go test ./e2e/docstest -run DocsReference -update", file)
		return
	}
	must(t, os.WriteFile(file, []byte(fresh), 0o644))
	t.Logf("%s is written anew", file)
}
