// SPDX-License-Identifier: MPL-2.0

// Package release tests what people install: the archives and Debian packages of
// `make dist`, and `make install`.
package release

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	version = "v0.2.0"
	// upgrade is a later version.
	upgrade = "v0.3.0"
)

// TestRelease makes a release as two people would who have the same commit, and
// then installs it.
func TestRelease(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("SKIP: releases are made on Linux")
	}
	harness.Tool(t, "dpkg-deb", "releases are made on Debian, or with its package dpkg")
	first := checkout(t)
	second := filepath.Join(t.TempDir(), "another", "place")
	bash(t, "/", nil, `umask 077; git clone --quiet "$1" "$2"`, first, second)

	release := dist(t, first, version)
	sums := harness.ReadFile(t, release, "SHA256SUMS")
	again := dist(t, second, version, "TZ=Asia/Tokyo", "LC_ALL=C.UTF-8", "GOFLAGS=-buildvcs=true", "GOAMD64=v2", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=tar.umask", "GIT_CONFIG_VALUE_0=0")
	if other := harness.ReadFile(t, again, "SHA256SUMS"); other != sums {
		t.Errorf("one commit gives different files in two checkouts:\n%s\n%s", sums, other)
	}

	t.Run("checksums", func(t *testing.T) { checkSums(t, release, sums) })
	bin := filepath.Join(first, "bin")
	for _, name := range []string{"apikeys", harness.PluginName} {
		t.Run(name, func(t *testing.T) { checkCommand(t, release, name, bin) })
	}
	t.Run("make install", func(t *testing.T) { checkInstall(t, first) })
	t.Run("Debian packages", func(t *testing.T) {
		// The later version has a configuration file that was changed, too.
		bash(t, second, nil, `
			echo '# A new default.' >>docs/how-to/gateway/gateway.hcl
			git -c user.name=release -c user.email=release@example.com -c commit.gpgSign=false commit --quiet --all --message="a later version"`)
		checkPackages(t, release, dist(t, second, upgrade))
	})
}

// checkSums checks the checksums, and that the release has no other files.
func checkSums(t *testing.T, release, sums string) {
	bash(t, release, nil, "sha256sum --strict --check SHA256SUMS")
	var listed []string
	for line := range strings.Lines(sums) {
		listed = append(listed, strings.Fields(line)[1])
	}
	arch := runtime.GOARCH
	want := []string{
		"apikeys-sdk-go-0.2.0.tar.gz",
		"apikeys_0.2.0_" + arch + ".deb",
		"apikeys_0.2.0_linux_" + arch + ".cdx.json",
		"apikeys_0.2.0_linux_" + arch + ".tar.gz",
		"vault-apikeys-0.2.0.tgz",
		harness.PluginName + "-0.2.0_0.2.0_" + arch + ".deb",
		harness.PluginName + "_0.2.0_linux_" + arch + ".cdx.json",
		harness.PluginName + "_0.2.0_linux_" + arch + ".tar.gz",
		"vault_apikeys-0.2.0-py3-none-any.whl",
	}
	if !slices.Equal(listed, want) {
		t.Errorf("the release has %q, want %q", listed, want)
	}
	if entries, err := os.ReadDir(release); err != nil || len(entries) != len(want)+1 {
		t.Errorf("beside the checksums there are %d files, want %d: %v", len(entries)-1, len(want), err)
	}
}

// checkCommand unpacks the archive of a command, runs it, and leaves it in bin. The
// SBOM and the licences have what go.mod requires for it.
func checkCommand(t *testing.T, release, name, bin string) {
	base := name + "_0.2.0_linux_" + runtime.GOARCH
	dir := t.TempDir()
	bash(t, dir, nil, `tar --extract --file="$1"; mkdir -p "$3"; cp "$2/$4" "$3/"`, filepath.Join(release, base+".tar.gz"), base, bin, name)
	if out := bash(t, filepath.Join(dir, base), nil, `"./$1" -version`, name); !strings.Contains(out, version+" (") {
		t.Errorf("%s -version: %s", name, out)
	}

	var bom struct {
		Metadata struct {
			Component struct{ Name, Version string }
		}
		Components []struct{ Name, Version string }
	}
	must(t, json.Unmarshal([]byte(harness.ReadFile(t, release, base+".cdx.json")), &bom))
	if bom.Metadata.Component.Version != version {
		t.Errorf("the SBOM is for %+v", bom.Metadata.Component)
	}
	licences, required := harness.ReadFile(t, dir, base, "THIRD-PARTY-LICENSES"), harness.ReadFile(t, harness.Checkout(t), "go.mod")
	found := map[string]bool{}
	for _, c := range bom.Components {
		found[c.Name] = true
		if c.Name == "std" {
			continue
		}
		if !strings.Contains(required, c.Name+" "+c.Version) {
			t.Errorf("the SBOM has %s %s, which go.mod does not", c.Name, c.Version)
		}
		if !strings.Contains(licences, "== "+c.Name+" "+c.Version+": ") {
			t.Errorf("there is no licence of %s %s", c.Name, c.Version)
		}
	}
	main := map[string]string{"apikeys": "github.com/hashicorp/hcl/v2", harness.PluginName: "github.com/hashicorp/vault/sdk"}
	for _, module := range []string{"std", "github.com/hashicorp/vault/api", "google.golang.org/grpc", main[name]} {
		if !found[module] {
			t.Errorf("the SBOM does not name %s", module)
		}
	}
}
