// SPDX-License-Identifier: MPL-2.0

package harness_test

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

func TestEachNodeWaitsForTheLeadOnce(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.Options{})
	for _, node := range cluster.Nodes {
		// A second loop that waits for the lead would be a fault: see Unseal.
		if n := strings.Count(node.Log(), "entering standby mode"); n != 1 {
			t.Errorf("%s has begun to wait for its lead %d times, want once", node.Addr, n)
		}
	}
}

func TestNoServerOutlivesAKilledTest(t *testing.T) {
	t.Parallel()
	if os.Getenv("HARNESS_ABANDON") != "" {
		srv := harness.StartDev(t, harness.Options{})
		if err := os.WriteFile(os.Getenv("HARNESS_ABANDON"), []byte(srv.Addr+" "+srv.Dir), 0o600); err != nil {
			t.Fatal(err)
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // no clean-up runs
	}
	harness.Binary(t)
	file := filepath.Join(t.TempDir(), "addr")
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "HARNESS_ABANDON="+file)
	out, err := child.CombinedOutput()
	b, readErr := os.ReadFile(file)
	if err == nil || readErr != nil {
		t.Fatalf("the child was to start a server and be killed: %v, %v\n%s", err, readErr, out)
	}
	addr, dir, _ := strings.Cut(string(b), " ")
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	harness.Eventually(t, 10*time.Second, 50*time.Millisecond, func() error {
		resp, err := http.Get(addr + "/v1/sys/health")
		if err != nil {
			return nil
		}
		_ = resp.Body.Close()
		return errors.New("the server still answers")
	})
}
