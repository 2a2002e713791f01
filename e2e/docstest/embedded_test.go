// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/vaultcli"
)

const tutorial = "docs/tutorial/first-rollover.md"

// asVault is set where this test binary is called as the program vault.
const asVault = "DOCSTEST_AS_VAULT"

func TestMain(m *testing.M) {
	if os.Getenv(asVault) == "" {
		os.Exit(m.Run())
	}
	client, err := api.NewClient(nil)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	os.Exit(vaultcli.Run(context.Background(), client, os.Args[1:], os.Stdout, os.Stderr))
}

// withoutVault returns a site whose program vault is this test binary.
func withoutVault(t *testing.T, srv *harness.Server) *site {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	s := &site{srv: srv, tools: filepath.Join(srv.Dir, "tools")}
	must(t, os.MkdirAll(s.tools, 0o700))
	s.tool(t, "vault", fmt.Sprintf("%s=1 exec '%s' \"$@\"", asVault, self))
	return s
}

// TestDocsTutorialOnTheEmbeddedEngine follows the tutorial on the engine inside this process. It
// needs no Vault.
func TestDocsTutorialOnTheEmbeddedEngine(t *testing.T) {
	t.Parallel()
	at := withoutVault(t, harness.StartEmbedded(t))
	follow(t, tutorial, at, at.checkout(t))
}

// TestDocsTutorialAnswersAsVault follows the tutorial on the embedded engine and on a real
// Vault, and makes the same mistakes on both. All answers must be the same but for keys, ids
// and times.
func TestDocsTutorialAnswersAsVault(t *testing.T) {
	t.Parallel()
	vault := newMount(t).Server
	var got [2][]string
	t.Run("servers", func(t *testing.T) {
		for i, srv := range []*harness.Server{harness.StartEmbedded(t), vault} {
			t.Run([]string{"embedded", "vault"}[i], func(t *testing.T) {
				t.Parallel()
				answers := record(t, srv)
				at := withoutVault(t, srv)
				follow(t, tutorial, at, at.checkout(t))
				for _, r := range requests {
					send(t, srv, r)
				}
				got[i] = answers()
			})
		}
	})
	if len(got[0]) != len(got[1]) || len(got[0]) < len(requests) {
		t.Fatalf("%d answers of the embedded engine, %d of Vault", len(got[0]), len(got[1]))
	}
	for i := range got[0] {
		if got[0][i] != got[1][i] {
			t.Errorf("the embedded engine answers\n%s\nand Vault\n%s", got[0][i], got[1][i])
		}
	}
}

// request is a request as "METHOD path body", with a token in place of the right one, if any.
type request struct{ line, token, contentType string }

// requests are what the tutorial does not ask, and mistakes.
var requests = []request{
	{line: "POST apikeys/roles/same prefix=x"},
	{line: `POST apikeys/roles/same {"prefix": "tm_test", "overlap_period": "1h"}`},
	{line: `POST apikeys/roles/same {"prefix": "tm_test", "overlap_period": "-1h"}`},
	{line: `POST apikeys/roles/same {"prefix": 7, "nonsense": 1}`},
	{line: `POST apikeys/roles/same/ {"prefix": "tm_test"}`},
	{line: `PATCH apikeys/roles/same {"overlap_period": "2h"}`, contentType: "application/merge-patch+json"},
	{line: `PATCH apikeys/roles/none {"overlap_period": "2h"}`, contentType: "application/merge-patch+json"},
	{line: `PATCH apikeys/roles/same {"overlap_period": "2h"}`, contentType: "application/json"},
	{line: `PATCH apikeys/roles/same {"overlap_period": "2h"}`},
	{line: "GET apikeys/roles/same"},
	{line: "GET apikeys/roles/none"},
	{line: "GET apikeys/roles?list=true"},
	{line: "GET apikeys/roles?list=perhaps"},
	{line: "LIST apikeys/roles"},
	{line: "LIST apikeys/roles/"},
	{line: "LIST apikeys/webhooks"},
	{line: "LIST apikeys/info"},
	{line: "GET apikeys/nowhere"},
	{line: "GET apikeys/rotate/none"},
	{line: "GET apikeys/metrics/more"},
	{line: "GET apikeys"},
	{line: "GET apikeys?help=1"},
	{line: "GET apikeys/rotate/acme?help=1"},
	{line: "GET apikeys/nowhere?help=1"},
	{line: `POST apikeys/rotate/none {}`},
	{line: "POST apikeys/rotate/none"},
	{line: `POST apikeys/verify [1]`},
	{line: `POST apikeys/verify {"api_key" "none"}`},
	{line: `PUT apikeys/verify {"api_key": "none"}`},
	{line: `POST apikeys/verify {"api_key": "none"}`, token: "wrong"},
	{line: `POST apikeys/claim {"code": "none"}`},
	{line: `POST apikeys/claim {"code": "none"}`, token: "wrong"},
	{line: "DELETE apikeys/keys/none"},
	{line: "DELETE apikeys/info"},
	{line: "DELETE apikeys/roles/same"},
	{line: "GET auth/token/lookup-self"},
	{line: "GET auth/token/lookup-self", token: "wrong"},
	{line: "POST auth/token/renew-self {}"},
	{line: "GET sys/health"},
	{line: "GET sys/seal-status"},
	{line: "GET sys/leader"},
}

func send(t *testing.T, srv *harness.Server, r request) {
	t.Helper()
	method, rest, _ := strings.Cut(r.line, " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, srv.Addr+"/v1/"+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("X-Vault-Token", srv.RootToken)
	if r.token != "" {
		req.Header.Set("X-Vault-Token", r.token)
	}
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	_ = resp.Body.Close()
}

// random matches ids of requests, and accessors of tokens.
var random = regexp.MustCompile(`\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|"(accessor|created_by_id)":"[^"]+"`)

// own are the fields of Vault's own paths that describe the server, not the request.
var own = []string{
	"id", "creation_time", "issue_time", "version", "build_date", "cluster_name", "cluster_id",
	"server_time_utc", "echo_duration_ms", "clock_skew_ms", "last_wal",
}

// likeness returns an answer without what differs from server to server.
func likeness(path string, body []byte) string {
	var fields map[string]any
	if json.Unmarshal(body, &fields) == nil {
		delete(fields, "openapi") // of help; Vault writes what it gets from a plugin in another form
		if data, _ := fields["data"].(map[string]any); !strings.HasPrefix(path, "/v1/apikeys") {
			for _, name := range own {
				delete(fields, name)
				delete(data, name)
			}
		}
		body, _ = json.Marshal(fields)
	}
	return normal(random.ReplaceAllString(string(body), "<random>"))
}

// record puts a proxy in front of a server, and returns a function with all answers up to then.
func record(t *testing.T, srv *harness.Server) func() []string {
	t.Helper()
	target, err := url.Parse(srv.Addr)
	must(t, err)
	var mu sync.Mutex
	var answers []string
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ModifyResponse: func(resp *http.Response) error {
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				return err
			}
			resp.Body = io.NopCloser(bytes.NewReader(body))
			r := resp.Request
			mu.Lock()
			defer mu.Unlock()
			answers = append(answers, fmt.Sprintf("%s %s: %d %s %s %s", r.Method, r.URL.RequestURI(), resp.StatusCode,
				resp.Header.Get("Content-Type"), resp.Header.Get("Cache-Control"), likeness(r.URL.Path, body)))
			return nil
		},
	})
	t.Cleanup(proxy.Close)
	srv.Addr = proxy.URL
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return answers
	}
}
