// SPDX-License-Identifier: MPL-2.0

package anyserver_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// python is the one for which scripts/packages.sh installs packages.
const python = "/usr/bin/python3"

// frameworks has the command that starts each server of the page. PORT is where it listens.
var frameworks = map[string]string{
	"FastAPI":     python + " -m uvicorn --factory app:create_app --port=PORT",
	"Flask":       python + " -m gunicorn --bind=127.0.0.1:PORT --preload --workers=2 --threads=2 flask_app:app",
	"Django WSGI": python + " -m gunicorn --bind=127.0.0.1:PORT shop.wsgi",
	"Django ASGI": python + " -m uvicorn shop.asgi:application --port=PORT",
	"Express":     "node server.mjs",
	"Hono":        "node hono.mjs",
}

// file matches a block of the page with the name of its file before it.
var file = regexp.MustCompile("`([a-z_.]+\\.(?:hcl|csv|py|m?js))`:\n\n```[a-z]+\n((?s:.*?))```\n")

// project is a folder outside the checkout with the files of the page, the SDKs and the frameworks.
type project struct {
	dir   string
	files map[string]string
	env   []string
}

func newProject(t *testing.T) *project {
	t.Helper()
	harness.Tool(t, "npm", "the servers in JavaScript need Node")
	if out, err := exec.Command(python, "-c", "import django, fastapi, flask, gunicorn, httpx, pytest, uvicorn, wsproto").CombinedOutput(); err != nil {
		harness.Missing(t, "scripts/packages.sh names the frameworks for Python: %v\n%s", err, out)
	}
	root, sdks := harness.Checkout(t), harness.NewDir(t)
	p := &project{dir: filepath.Join(sdks, "project"), files: map[string]string{}, env: []string{"PYTHONPATH=" + filepath.Join(sdks, "python")}}
	if err := os.CopyFS(p.dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	for _, m := range file.FindAllStringSubmatch(harness.ReadFile(t, root, "docs/how-to/check-keys-in-any-server.md"), -1) {
		p.files[m[1]] = m[2]
		p.write(t, m[1], m[2])
	}
	for _, name := range []string{"gateway.hcl", "keys.csv"} {
		if p.files[name] != harness.ReadFile(t, root, "docs/how-to/examples/dev", name) {
			t.Errorf("%s of the page differs from that of the README and the image", name)
		}
	}
	p.run(t, `"$1"/scripts/clients.sh install "$PWD/.."
		npm ci --ignore-scripts --no-audit --no-fund --prefer-offline
		`+python+` -m django startproject shop .
		cat settings.py >>shop/settings.py
		echo 'import views; urlpatterns += [path("orders", views.orders)]' >>shop/urls.py`, root)
	return p
}

func (p *project) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// run runs a script that has to succeed, and returns what it writes.
func (p *project) run(t *testing.T, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...)
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return string(out)
}

// server is a running API server.
type server struct{ name, url string }

// start starts the server of a framework on a free port.
func (p *project) start(t *testing.T, name, command string, env ...string) server {
	t.Helper()
	addr := harness.FreeAddr(t)
	_, port, _ := strings.Cut(addr, ":")
	args := strings.Fields(strings.ReplaceAll(command, "PORT", port))
	if args[0] == "node" {
		p.write(t, port+args[1], strings.ReplaceAll(p.files[args[1]], "8000", port))
		args[1] = port + args[1]
	}
	s := server{name, "http://" + addr}
	// Each program has a folder of its own for its log.
	harness.StartProgram(t, harness.ProgramOptions{
		Bin: "/usr/bin/env", Args: append([]string{"--chdir=" + p.dir}, args...), Dir: harness.NewDir(t), Env: slices.Concat(p.env, env), Ready: s.ready,
	})
	return s
}

func (s server) ready() error {
	_, err := s.send("GET /")
	return err
}

// response is a response with its body.
type response struct {
	http.Header
	status int
	body   string
}

// client keeps no connections: some of the servers close them after a short time.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// send sends a request such as "GET /orders", with these headers and their values.
func (s server) send(request string, fields ...string) (response, error) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, s.url+path, http.NoBody)
	if err != nil {
		return response{}, err
	}
	for field := range slices.Chunk(fields, 2) {
		req.Header.Add(field[0], field[1])
	}
	resp, err := client.Do(req)
	if err != nil {
		return response{}, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	return response{resp.Header, resp.StatusCode, string(body)}, err
}

// answers returns the response, and an error unless it has this status, and what belongs to that.
func (s server) answers(want int, request string, fields ...string) (response, error) {
	r, err := s.send(request, fields...)
	body := map[int]string{200: `{"name":"acme"}`, 401: "unauthorized", 403: "forbidden", 503: "unavailable"}[want]
	needed := map[int]string{200: "Cache-Control", 401: "WWW-Authenticate", 403: "Cache-Control", 503: "Retry-After"}[want]
	if err != nil || r.status != want || strings.Join(strings.Fields(r.body), "") != body || r.Get(needed) == "" || r.Get("X-Consumer-Id") != "" {
		return r, fmt.Errorf("%s: %s with %q: %v, want %d: %w", s.name, request, fields, r, want, err)
	}
	return r, nil
}

func (s server) expect(t *testing.T, want int, request string, fields ...string) response {
	t.Helper()
	r, err := s.answers(want, request, fields...)
	if err != nil {
		t.Error(err)
	}
	return r
}
