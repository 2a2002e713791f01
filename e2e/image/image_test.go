// SPDX-License-Identifier: MPL-2.0

//go:build linux

// Package image builds the image with `make image`, and runs its programs with buildah, which needs no engine.
// It is run by `make image-test`, and not with the other end-to-end tests.
package image

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const version = "v0.2.0"

// store is a storage of images that belongs to the test.
type store struct {
	t       *testing.T
	dir     string
	env     []string
	buildah string
}

// run runs a command in the checkout, and returns its standard output.
func (s *store) run(args ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
	var said strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = harness.Checkout(s.t), slices.Concat(os.Environ(), s.env), &said
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%q: %v\n%s%s", args, err, out, &said)
	}
	return strings.TrimSpace(string(out))
}

func (s *store) write(name, text string) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil { // the image's user reads it
		s.t.Fatal(err)
	}
	return path
}

func TestTheImage(t *testing.T) {
	s := &store{t: t, dir: harness.NewDir(t), buildah: harness.Tool(t, "buildah", "on Debian: apt-get install buildah")}
	if os.Geteuid() != 0 {
		harness.Missing(t, "buildah needs root to run a program as the image's user")
	}
	storage := s.write("storage.conf", fmt.Sprintf("[storage]\ndriver = \"vfs\"\ngraphroot = %q\nrunroot = %q\n", s.dir+"/graph", s.dir+"/run"))
	s.env = []string{"CONTAINERS_STORAGE_CONF=" + storage, "BUILDAH_ISOLATION=chroot", "MAKEFLAGS="}
	s.run("make", "image", "CONTAINER_TOOL=buildah", "VERSION="+version)

	var image struct {
		OCIv1 struct {
			Architecture string
			Config       struct {
				User       string
				Entrypoint []string
			}
		}
	}
	if err := json.Unmarshal([]byte(s.run(s.buildah, "inspect", "--type=image", "localhost/apikeys")), &image); err != nil {
		t.Fatal(err)
	}
	if image.OCIv1.Architecture != runtime.GOARCH || image.OCIv1.Config.User != "65532:65532" {
		t.Errorf("the image is %+v", image)
	}
	container := s.run(s.buildah, "from", "--pull-never", "localhost/apikeys")
	root := s.run(s.buildah, "mount", container)
	if !strings.Contains(harness.ReadFile(t, root, "etc/ssl/certs/ca-certificates.crt"), "BEGIN CERTIFICATE") {
		t.Error("the image has no CA certificates")
	}
	// start runs the image as docker does: buildah itself ignores the entrypoint.
	start := func(t *testing.T, ready func() error, options []string, args ...string) *harness.Program {
		return harness.StartProgram(t, harness.ProgramOptions{
			Bin: s.buildah, Env: s.env, Dir: harness.NewDir(t), Ready: ready,
			Args: slices.Concat([]string{"run"}, options, []string{container, "--"}, image.OCIv1.Config.Entrypoint, args),
		})
	}

	t.Run("the command of the README", func(t *testing.T) {
		found := regexp.MustCompile(`(?s)docker run .*? apikeys[\s\\]+(dev [^\n]*)`).FindStringSubmatch(harness.ReadFile(t, harness.Checkout(t), "README.md"))
		if found == nil {
			t.Fatal("the README has no docker run")
		}
		// The container has this machine's network, so it gets a loopback address of its own.
		host := fmt.Sprintf("127.%d.%d.2", 1+rand.IntN(250), rand.IntN(250))
		key := strings.Split(strings.Split(harness.ReadFile(t, root, "example/keys.csv"), "\n")[1], ",")[1]
		dev := start(t, func() error { return ask(host+":9180", key, 200) }, nil, strings.Fields(strings.Replace(found[1], "0.0.0.0", host, 1))...)
		if err := ask(host+":9180", "wrong", 401); err != nil {
			t.Error(err)
		}
		harness.Eventually(t, 10*time.Second, 20*time.Millisecond, func() error {
			if !strings.Contains(dev.Log(), "VAULT_ADDR=http://"+host+":") {
				return fmt.Errorf("the engine is not at %s:\n%s", host, dev.Log())
			}
			return nil
		})
	})

	t.Run("the gateway writes its cache file", func(t *testing.T) {
		engine, addr := harness.StartEmbedded(t), harness.FreeAddr(t)
		if _, err := engine.Client.Logical().Write("apikeys/roles/partner", nil); err != nil {
			t.Fatal(err)
		}
		made, err := engine.Client.Logical().Write("apikeys/keys/acme", map[string]any{"role": "partner"})
		if err != nil {
			t.Fatal(err)
		}
		config := s.write("gateway.hcl", fmt.Sprintf(`trusted_proxies = ["127.0.0.3"]
			verifier { cache_file = "/var/lib/apikeys/gateway.cache" }
			listener "http" { address = %q }`, addr))
		options := []string{"--volume=" + config + ":/etc/apikeys/gateway.hcl", "--env=VAULT_ADDR=" + engine.Addr, "--env=VAULT_TOKEN=" + engine.RootToken}
		start(t, func() error { return ask(addr, fmt.Sprint(made.Data["api_key"]), 200) }, options, "gateway", "-config=/etc/apikeys/gateway.hcl")
		harness.Eventually(t, time.Minute, 50*time.Millisecond, func() error {
			var info syscall.Stat_t
			if err := syscall.Stat(filepath.Join(root, "var/lib/apikeys/gateway.cache"), &info); err != nil || info.Uid != 65532 {
				return fmt.Errorf("the cache file belongs to %d: %w", info.Uid, err)
			}
			return nil
		})
	})

	// The page's lines, with an empty image in place of Vault's.
	lines := regexp.MustCompile(`(?m)^COPY --from=\S+( .* (\S+))$`).FindStringSubmatch(harness.ReadFile(t, harness.Checkout(t), "docs/how-to/install-production.md"))
	if lines == nil {
		t.Fatal("install-production.md has no COPY --from")
	}
	file := s.write("Containerfile", "FROM scratch\nCOPY --from=localhost/apikeys"+lines[1]+"\nUSER 100\n")
	s.run(s.buildah, "build", "--pull=never", "--file="+file, "--tag=with-plugin", t.TempDir())
	if out := s.run(s.buildah, "run", s.run(s.buildah, "from", "--pull-never", "localhost/with-plugin"), "--", lines[2], "-version"); !strings.HasPrefix(out, version+" (") {
		t.Errorf("the plugin says %q", out)
	}
}

// ask asks the gateway about a key. Like the bridge of a container, it does not come from 127.0.0.1.
func ask(gateway, key string, want int) error {
	req, err := http.NewRequest(http.MethodGet, "http://"+gateway+"/auth", http.NoBody)
	if err != nil {
		return err
	}
	req.Header = http.Header{"X-Api-Key": {key}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/orders"}}
	from := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 3)}}
	resp, err := (&http.Transport{DialContext: from.DialContext, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	_ = resp.Body.Close()
	if resp.StatusCode != want {
		return fmt.Errorf("the gateway responds with %s, want %d", resp.Status, want)
	}
	return nil
}
