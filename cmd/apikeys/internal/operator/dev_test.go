// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
)

// TestTheCommandsThatDevPrintsWork pastes what `apikeys dev` prints into a shell.
func TestTheCommandsThatDevPrintsWork(t *testing.T) {
	curl, err := exec.LookPath("curl")
	if err != nil {
		t.Skip("SKIP: there is no curl")
	}
	tools := t.TempDir() // without a vault, the commands are those for curl
	must(t, os.Symlink(curl, filepath.Join(tools, "curl")))
	bash, err := exec.LookPath("bash")
	must(t, err)
	t.Setenv("PATH", tools)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	printed, ended := make(chan string, 1), make(chan error, 1)
	go func() {
		ended <- runDev(ctx, &session{Console: &console.Console{Out: prints(printed), Err: os.Stderr}}, &devOptions{})
	}()
	var script strings.Builder
	for line := range strings.SplitSeq(<-printed, "\n") {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			script.WriteString(command + "\n")
		}
	}
	out, err := exec.Command(bash, "-c", script.String()).Output()
	if err != nil || strings.Count(string(out), `"api_key":"tm_live_`) != 2 || !strings.Contains(script.String(), "orders:read") {
		t.Errorf("%s\nanswered %v:\n%s", &script, err, out)
	}
	stop()
	must(t, <-ended)
}

// TestDevLeavesProductionAlone gives `apikeys dev` the configuration of a real gateway, and mistakes.
func TestDevLeavesProductionAlone(t *testing.T) {
	var asked atomic.Bool
	production := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked.Store(true) }))
	defer production.Close()
	t.Setenv("VAULT_ADDR", production.URL)
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	addr, dir := free.Addr().String(), t.TempDir()
	_ = free.Close()
	file := func(name, text string) string { return writeFile(t, filepath.Join(dir, name), text) }
	const key = "test-acme-4f9XbQ7zLm2Rk8Tw"
	cache := filepath.Join(dir, "gateway.cache")
	config := file("gateway.hcl", fmt.Sprintf(`
		vault "eu" {
			address  = %q
			prefixes = ["tm_eu"]
			auth "token_file" { path = %q }
		}
		verifier { cache_file = %q }
		listener "http" { address = %q }
		trusted_proxies = ["192.0.2.1"]
		drain_delay     = "1h"
		route "all" { scopes = ["own"] }`, production.URL, file("token", "hvs.production"), cache, addr))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	printed, ended := make(chan string, 10), make(chan error, 1)
	run := func(o *devOptions) error {
		return runDev(ctx, &session{Console: &console.Console{Out: prints(printed), Err: io.Discard, Format: console.Table, Now: time.Now}}, o)
	}
	for name, o := range map[string]*devOptions{
		"a missing configuration": {gateways: []string{filepath.Join(dir, "missing.hcl")}},
		"a refused row":           {gateways: []string{config}, keys: file("short.csv", "name,key\nacme,short\n")},
	} {
		if run(o) == nil {
			t.Errorf("%s is no error", name)
		}
	}
	go func() {
		ended <- run(&devOptions{gateways: []string{config}, keys: file("keys.csv", "name,key\nfirst,"+key+"\n"), listen: netip.MustParseAddr("127.0.0.1")})
	}()
	for text := ""; !strings.Contains(text, "rotate/first"); {
		select {
		case text = <-printed:
		case err := <-ended:
			t.Fatal(err)
		}
	}
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/auth", http.NoBody)
	req.Header = http.Header{"X-Api-Key": {key}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	_ = resp.Body.Close()
	if got := resp.Header.Get("X-Consumer-Scopes"); got != "orders:read orders:write own" {
		t.Errorf("the imported key gets %s, with the scopes %q", resp.Status, got)
	}
	stop()
	must(t, <-ended)
	if _, err := os.Stat(cache); err == nil || asked.Load() {
		t.Errorf("the cache file was written (%t), or Vault was asked (%t)", err == nil, asked.Load())
	}
}

// prints hands over what a command prints.
type prints chan string

func (p prints) Write(text []byte) (int, error) {
	p <- string(text)
	return len(text), nil
}
