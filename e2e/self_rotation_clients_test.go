// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
)

// TestCustomersReplaceTheirKeys: programs in Go, Python and TypeScript share a key that came by one
// link, and replace it again and again at the gateway, while they send requests. None may fail. The
// programs in Go and Python share a file, the one in TypeScript has a copy. CLIENT_ROTATIONS is the
// number of rotations.
func TestCustomersReplaceTheirKeys(t *testing.T) {
	t.Parallel()
	packages := clientPackages(t)
	rotations := harness.EnvNumber(t, "CLIENT_ROTATIONS", 1, 20)
	const every = 4 * time.Second
	m, _ := embedded(t)
	m.role("partner", "self_rotation", true, "retrievable", true, "overlap_period", "3s")
	m.key("acme", "partner")
	code := fmt.Sprint(m.write("handover/acme", nil)["code"])

	dir := harness.NewDir(t)
	auth, customers := harness.FreeAddr(t), harness.FreeAddr(t)
	link := "http://" + customers + "/acme/"
	config := fmt.Sprintf("verifier {\n  poll_interval   = \"200ms\"\n  report_interval = \"200ms\"\n}\nlistener \"http\" {\n  address = %q\n}\nlistener \"handover\" {\n  address    = %q\n  public_url = %q\n}\nroute \"all\" {\n  path = \"/\"\n}\n",
		auth, customers, link)
	writeFile(t, dir, "gateway.hcl", config)
	harness.StartProgram(t, harness.ProgramOptions{
		Bin: harness.Apikeys(t), Args: []string{"gateway", "-config=gateway.hcl"}, Dir: dir,
		Env:   []string{"VAULT_ADDR=" + m.srv.Addr, "VAULT_TOKEN=" + m.token},
		Ready: func() error { return answers(link, http.StatusOK) },
	})
	server := &apiServer{Server: httptest.NewServer(behindGateway(t, "http://"+auth+"/auth"))}
	t.Cleanup(server.Close)

	file := filepath.Join(dir, "key.json")
	claims := consumer.ClaimsFile(file)
	claims.ReplaceEvery = every
	if _, err := claims.Redeem(t.Context(), link+"#"+code); err != nil {
		t.Fatal(err)
	}
	other := writeFile(t, dir, "copy.json", harness.ReadFile(t, file))
	l := consume(t, server, 1, consumer.Config{Origin: claims})
	env := append(os.Environ(), "PYTHONPATH="+filepath.Join(packages, "python"), fmt.Sprintf("REPLACE_EVERY=%d", every/time.Second))
	clients := map[string]func() outcome{
		"Python":     runClient(t, packages, append(env, "KEY_FILE="+file), "python3", "load.py", server.URL+"/"),
		"TypeScript": runClient(t, packages, append(env, "KEY_FILE="+other), "node", "load.mjs", server.URL+"/"),
	}
	harness.Eventually(t, time.Duration(rotations)*20*time.Second, 200*time.Millisecond, func() error {
		m.write("sweep", nil) // what has waited for its first use becomes the current version
		if now := l.source.Current().Version(); now <= rotations {
			return fmt.Errorf("the key has version %d", now)
		}
		return nil
	})
	l.passes(50)
	for name, end := range clients {
		got := end()
		t.Logf("%s: %+v", name, got)
		if got.Failed > 0 || got.Sent < 5*rotations || got.Version < rotations {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if l.failed.Load() > 0 {
		t.Errorf("%d of %d requests in Go failed", l.failed.Load(), l.sent.Load())
	}
}

// behindGateway returns an API that echoes the requests that a gateway lets pass.
func behindGateway(t testing.TB, auth string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		question, askErr := http.NewRequestWithContext(r.Context(), http.MethodGet, auth, http.NoBody)
		if err = errors.Join(err, askErr); err != nil {
			t.Error(err)
			return
		}
		question.Header.Set("Authorization", r.Header.Get("Authorization"))
		question.Header.Set("X-Forwarded-Method", r.Method)
		question.Header.Set("X-Forwarded-Uri", r.URL.RequestURI())
		answer, err := httpClient.Do(question)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		_ = answer.Body.Close()
		if ends := answer.Header.Get("X-Key-Ends"); ends != "" {
			w.Header().Set("X-Key-Ends", ends)
		}
		w.WriteHeader(answer.StatusCode)
		_, _ = w.Write(body)
	})
}
