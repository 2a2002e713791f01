// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	firstVersion  = "v0.3.0-dev"
	secondVersion = "v0.3.0-dev.2"
)

// site is a server, and the programs that pages call beside it.
type site struct {
	srv *harness.Server
	// content is the text of all blocks that will run here. It decides which tools are made.
	content string
	// tools is a folder for PATH. It has the CLI, and scripts that copy programs in
	// place of building them.
	tools string
}

// newSite prepares a server for pages with this content.
func newSite(t *testing.T, srv *harness.Server, content string) *site {
	t.Helper()
	s := &site{srv: srv, content: content, tools: filepath.Join(srv.Dir, "tools")}
	builds := filepath.Join(srv.Dir, "builds")
	must(t, os.MkdirAll(s.tools, 0o700))
	must(t, os.MkdirAll(builds, 0o700))
	link(t, harness.Binary(t), filepath.Join(s.tools, "vault"))
	if strings.Contains(content, "make build VERSION") {
		for _, version := range []string{firstVersion, secondVersion} {
			link(t, harness.Plugin(t, harness.PluginOptions{Version: version}).Path, filepath.Join(builds, version))
		}
		s.tool(t, "make", fmt.Sprintf("[ \"$1\" = build ] && cp -L \"%s/${2#VERSION=}\" bin/%s", builds, harness.PluginName))
	}
	var cases strings.Builder
	for _, example := range []string{consumerDir, verifierDir} {
		command := "go build -o bin/ ./" + example + "/..."
		if strings.Contains(content, command) {
			built := filepath.Join(builds, filepath.Base(example))
			buildExamples(t, example, built)
			fmt.Fprintf(&cases, "'%s') cp \"%s\"/* bin/ ;;\n", command, built)
		}
	}
	if cases.Len() > 0 {
		s.tool(t, "go", "case \"go $*\" in\n"+cases.String()+"*) exit 1 ;;\nesac")
	}
	return s
}

// register puts the engine into the catalogue without a version, as make dev does.
func register(t *testing.T, srv *harness.Server) {
	t.Helper()
	plugin := harness.Plugin(t, harness.PluginOptions{Version: firstVersion})
	srv.RegisterPlugin(t, harness.PluginName, "", plugin.Path, plugin.SHA256)
}

// mount is the engine on a dev server. Its paths are relative to apikeys/.
type mount struct {
	t *testing.T
	*harness.Server
}

func newMount(t *testing.T) mount {
	t.Helper()
	srv := harness.StartDev(t, harness.Options{})
	register(t, srv)
	srv.EnableEngine(t, "apikeys", harness.PluginName)
	return mount{t, srv}
}

func (m mount) write(path string, data map[string]any) map[string]any {
	m.t.Helper()
	secret, err := m.Client.Logical().WriteWithContext(m.t.Context(), "apikeys/"+path, data)
	must(m.t, err)
	if secret == nil {
		return nil
	}
	return secret.Data
}

func (m mount) read(path string) map[string]any {
	m.t.Helper()
	secret, err := m.Client.Logical().ReadWithContext(m.t.Context(), "apikeys/"+path)
	if err != nil || secret == nil {
		m.t.Fatalf("read %s: %v, %v", path, secret, err)
	}
	return secret.Data
}

// typeUnsealKey has "vault operator unseal" get the unseal key as an argument, because
// it asks for the key at a terminal only.
func (s *site) typeUnsealKey(t *testing.T) {
	t.Helper()
	cli := harness.Binary(t)
	must(t, os.Remove(filepath.Join(s.tools, "vault")))
	s.tool(t, "vault", fmt.Sprintf("[ \"$*\" = 'operator unseal' ] && set -- operator unseal '%s'\nexec '%s' \"$@\"", s.srv.UnsealKey, cli))
}

// tool makes a program of this name out of a script.
func (s *site) tool(t *testing.T, name, script string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(s.tools, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700))
}

// checkout makes a directory that looks like a checkout after a build: bin/
// with the programs, and docs/.
func (s *site) checkout(t *testing.T) string {
	t.Helper()
	dir := harness.NewDir(t)
	must(t, os.Mkdir(filepath.Join(dir, "bin"), 0o755))
	link(t, filepath.Join(harness.Checkout(t), "docs"), filepath.Join(dir, "docs"))
	if strings.Contains(s.content, "bin/apikeys ") {
		link(t, harness.Apikeys(t), filepath.Join(dir, "bin", "apikeys"))
	}
	return dir
}

// token makes a token with policies of docs/policies, by the names of their
// files, or "root".
func (s *site) token(t *testing.T, policies ...string) string {
	t.Helper()
	if len(policies) == 1 && policies[0] == "root" {
		return s.srv.RootToken
	}
	names := make([]string, len(policies))
	for i, policy := range policies {
		names[i] = "docstest-" + policy
		s.srv.Policy(t, names[i], harness.ReadFile(t, harness.Checkout(t), "docs", "policies", policy+".hcl"))
	}
	return s.srv.Token(t, names...)
}

func link(t *testing.T, from, to string) {
	t.Helper()
	must(t, os.Symlink(from, to))
}

// must fails the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
