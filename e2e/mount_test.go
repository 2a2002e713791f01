// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// mount is the engine at a path, used with a token over HTTP. Its methods fail the test
// if the server does not answer as the method's name says.
type mount struct {
	t     testing.TB
	srv   *harness.Server
	path  string
	token string
}

// enable mounts the engine on a server.
func enable(t testing.TB, srv *harness.Server, path string) *mount {
	t.Helper()
	srv.EnableEngine(t, path, harness.PluginName, pluginVersion)
	return &mount{t: t, srv: srv, path: path, token: srv.RootToken}
}

// onDev mounts the engine on the shared dev server, at a path of the test's own.
func onDev(t testing.TB) *mount {
	t.Helper()
	return enable(t, devServer(t), mountName(t))
}

// onRaft mounts the engine on the shared Raft server.
func onRaft(t testing.TB) *mount {
	t.Helper()
	return enable(t, raftServer(t), mountName(t))
}

func mountName(t testing.TB) string {
	return strings.ToLower(strings.NewReplacer("/", "-", "_", "-").Replace(t.Name()))
}

// as is the mount used with another token.
func (m *mount) as(token string) *mount {
	other := *m
	other.token = token
	return &other
}

// at is the mount reached through another server of the cluster.
func (m *mount) at(srv *harness.Server) *mount {
	other := *m
	other.srv = srv
	return &other
}

// answer is what a server answered.
type answer struct {
	status int
	text   string
	data   map[string]any
	errs   []string
	warns  []string
	lease  string
	body   map[string]any
}

func (a *answer) ok() bool { return a.status >= 200 && a.status < 300 }

// send makes a request below /v1/. A body is sent as JSON.
func (m *mount) send(method, path string, body any) (*answer, error) {
	var payload io.Reader
	switch b := body.(type) {
	case nil:
	case string:
		payload = strings.NewReader(b)
	default:
		raw, err := json.Marshal(b)
		if err != nil {
			return nil, err
		}
		payload = bytes.NewReader(raw)
	}
	req, err := http.NewRequest(method, m.srv.Addr+"/v1/"+path, payload)
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-Vault-Token", m.token)
	req.Header.Set("X-Vault-Request", "true")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	a := &answer{status: resp.StatusCode, text: string(raw)}
	if json.Unmarshal(raw, &a.body) == nil {
		a.data, _ = a.body["data"].(map[string]any)
		a.errs, a.warns = texts(a.body["errors"]), texts(a.body["warnings"])
		a.lease, _ = a.body["lease_id"].(string)
		noteKeys(a.body)
	}
	if found := issued.straysIn(raw); len(found) > 0 {
		m.t.Errorf("%s %s answers %d with %v where none is meant to be", method, path, a.status, found)
	}
	return a, nil
}

var httpClient = &http.Client{
	Timeout:       60 * time.Second,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// noteKeys registers every API key in an answer.
func noteKeys(v any) {
	switch v := v.(type) {
	case map[string]any:
		for name, item := range v {
			if s, ok := item.(string); ok && name == "api_key" {
				issued.add(s, "a key that was given out")
			}
			noteKeys(item)
		}
	case []any:
		for _, item := range v {
			noteKeys(item)
		}
	}
}

func texts(v any) []string {
	list, _ := v.([]any)
	var out []string
	for _, item := range list {
		out = append(out, fmt.Sprint(item))
	}
	return out
}

// call makes a request to a path of the mount.
func (m *mount) call(method, path string, body any) *answer {
	m.t.Helper()
	a, err := m.send(method, m.path+"/"+path, body)
	if err != nil {
		m.t.Fatalf("%s %s: %v", method, path, err)
	}
	return a
}

// must makes a request that has to succeed and returns its data.
func (m *mount) must(method, path string, body any) map[string]any {
	m.t.Helper()
	a := m.call(method, path, body)
	if !a.ok() {
		m.t.Fatalf("%s %s: %d %v", method, path, a.status, a.errs)
	}
	return a.data
}

// refuses makes a request that has to fail with this status and an error that
// holds each of the words.
func (m *mount) refuses(status int, method, path string, body any, words ...string) {
	m.t.Helper()
	if text := m.refusedFirst(path, body); text != "" {
		status, words = http.StatusBadRequest, []string{text}
	}
	a := m.call(method, path, body)
	said := strings.Join(a.errs, "; ")
	if a.status != status {
		m.t.Errorf("%s %s: %d %s, want %d", method, shorten(path), a.status, shorten(said), status)
		return
	}
	for _, word := range words {
		if !strings.Contains(said, word) {
			m.t.Errorf("%s %s: %q does not say %q", method, shorten(path), shorten(said), word)
		}
	}
}

func shorten(s string) string {
	const most = 300
	if len(s) > most {
		return s[:most] + "..."
	}
	return s
}

func (m *mount) read(path string) map[string]any {
	m.t.Helper()
	return m.must(http.MethodGet, path, nil)
}

func (m *mount) write(path string, body map[string]any) map[string]any {
	m.t.Helper()
	if body == nil {
		body = map[string]any{}
	}
	return m.must(http.MethodPost, path, body)
}

func fields(pairs ...any) map[string]any {
	body := map[string]any{}
	for i := 0; i+1 < len(pairs); i += 2 {
		body[fmt.Sprint(pairs[i])] = pairs[i+1]
	}
	return body
}

// list is a LIST request.
func (m *mount) list(path string) []string {
	m.t.Helper()
	a := m.call("LIST", path, nil)
	if a.status == http.StatusNotFound {
		return nil
	}
	if !a.ok() {
		m.t.Fatalf("LIST %s: %d %v", path, a.status, a.errs)
	}
	return texts(a.data["keys"])
}

// cli runs a command that has to succeed, as a user types it, and returns what
// it printed.
func (m *mount) cli(args ...string) string {
	m.t.Helper()
	out := m.srv.MustCLI(m.t, m.token, args...)
	noteKeysInText(out)
	return out
}

// cliJSON is cli with -format=json, and returns the data.
func (m *mount) cliJSON(args ...string) map[string]any {
	m.t.Helper()
	out := m.cli(append([]string{args[0], "-format=json"}, args[1:]...)...)
	var body map[string]any
	if err := json.Unmarshal([]byte(out), &body); err != nil {
		m.t.Fatalf("vault %s: %v", strings.Join(args, " "), err)
	}
	noteKeys(body)
	data, _ := body["data"].(map[string]any)
	return data
}

// noteKeysInText registers the API keys in a table that the CLI prints.
func noteKeysInText(out string) {
	for line := range strings.Lines(out) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok && name == "api_key" {
			issued.add(strings.TrimSpace(value), "a key that was given out")
		}
	}
}

// convert reads data into a T by way of JSON.
func convert[T any](data any) (T, error) {
	var out T
	raw, err := json.Marshal(data)
	if err == nil {
		err = json.Unmarshal(raw, &out)
	}
	return out, err
}

// newToken makes a token. It has Vault's default policy too, unless the request says otherwise.
func newToken(t testing.TB, srv *harness.Server, request api.TokenCreateRequest) *api.SecretAuth {
	t.Helper()
	secret, err := srv.Client.Auth().Token().Create(&request)
	if err != nil {
		t.Fatalf("create a token: %v", err)
	}
	return secret.Auth
}

// eventually is harness.Eventually with a check every 100 ms.
func eventually(t testing.TB, timeout time.Duration, check func() error) {
	t.Helper()
	harness.Eventually(t, timeout, 100*time.Millisecond, check)
}

// becomes waits until get returns want. what names the value.
func becomes[T comparable](t testing.TB, timeout time.Duration, what string, want T, get func() T) {
	t.Helper()
	eventually(t, timeout, func() error {
		if got := get(); got != want {
			return fmt.Errorf("%s is %v, want %v", what, got, want)
		}
		return nil
	})
}

// growsTo waits until a count is at least want.
func growsTo[T cmp.Ordered](t testing.TB, timeout time.Duration, what string, want T, get func() T) {
	t.Helper()
	becomes(t, timeout, what, want, func() T { return min(get(), want) })
}

// reaches waits until a moment of an answer is over. Answers have whole seconds, rounded down.
func reaches(t testing.TB, moment time.Time) {
	t.Helper()
	moment = moment.Add(time.Second)
	becomes(t, time.Until(moment)+10*time.Second, "whether "+moment.String()+" is over", true, func() bool { return time.Now().After(moment) })
}

// runUntilEnd calls run in the background. When the test ends, it cancels the context
// of run and waits until run returns.
func runUntilEnd(t testing.TB, run func(ctx context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background()) //nolint:usetesting // the test's own context ends before its clean-up begins
	ran := make(chan struct{})
	go func() {
		defer close(ran)
		_ = run(ctx) // the context's error
	}()
	t.Cleanup(func() {
		cancel()
		<-ran
	})
}

// admin writes to a path of Vault itself as root, and returns the data of the answer.
func (m *mount) admin(path string, pairs ...any) map[string]any {
	m.t.Helper()
	a, err := m.as(m.srv.RootToken).send(http.MethodPost, path, fields(pairs...))
	if err != nil || !a.ok() {
		m.t.Fatalf("POST %s: %v, %v", path, a, err)
	}
	return a.data
}
