// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// answerField is a header field of requests. Each value, as NAME=VALUE, is a field that
// the API puts into its answer.
const answerField = "X-Answer"

// upstream is the API behind the proxy. It answers each request with a copy of it.
type upstream struct {
	*httptest.Server
	requests atomic.Int64
	next     chan bool // lets a streamed answer go on
}

// seen is a request as the upstream saw it.
type seen struct {
	Method, URI, Body string
	Fields            http.Header
}

func newUpstream(t testing.TB) *upstream {
	t.Helper()
	u := &upstream{next: make(chan bool)}
	u.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u.requests.Add(1)
		switch r.URL.Path {
		case socketPath:
			socket(w, r)
			return
		case streamPath:
			u.stream(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		for _, field := range r.Header[answerField] {
			name, value, _ := strings.Cut(field, "=")
			w.Header().Add(name, value)
		}
		if r.Method == http.MethodOptions { // a preflight request of a browser
			w.Header().Set("Access-Control-Allow-Methods", "GET, POST")
			w.Header().Set("Access-Control-Allow-Headers", "X-API-Key")
		}
		switch r.URL.Path {
		case "/v1/orders/fails":
			w.WriteHeader(http.StatusInternalServerError)
		case "/v1/orders/refuses":
			w.WriteHeader(http.StatusUnauthorized)
		}
		_ = json.NewEncoder(w).Encode(seen{Method: r.Method, URI: r.RequestURI, Body: string(body), Fields: r.Header})
	}))
	t.Cleanup(u.Close)
	return u
}

func (u *upstream) addr() string { return u.Listener.Addr().String() }

// proxied is a real proxy between a client and the upstream.
type proxied struct {
	*edge
	name   string
	url    string
	api    *upstream
	proxy  *harness.Program
	client *http.Client
	// keeps is how long the proxy keeps an answer of the gateway.
	keeps time.Duration
}

// behind starts a gateway, and a proxy in front of it with the proxy's file of the docs.
func behind(t testing.TB, name string) *proxied {
	t.Helper()
	return behindEdge(t, name, gatewayEdge(t), func(file string) string { return file })
}

// behindEdge is behind for a gateway that runs already. change edits the proxy's file.
func behindEdge(t testing.TB, name string, e *edge, change func(file string) string) *proxied {
	t.Helper()
	const hint = "on Debian: apt-get install nginx caddy haproxy"
	program, cached := strings.CutSuffix(name, thatKeepsAnswers)
	bin := harness.Tool(t, program, hint)
	p := &proxied{edge: e, name: name, api: newUpstream(t)}
	listen := harness.FreeAddr(t)
	p.url = "http://" + listen
	fit := func(file string) string {
		content := docsFile(t, file)
		for _, addr := range []string{docsGateway, docsProxy, docsUpstream} {
			if !strings.Contains(content, addr) {
				t.Fatalf("%s does not name %s", file, addr)
			}
		}
		return p.fit(change(content), docsProxy, listen, docsUpstream, p.api.addr())
	}
	var args []string
	switch program {
	case "nginx":
		// The file of the docs is included by nginx's main configuration, here nginxMain.
		conf, main := fit("nginx.conf"), nginxMain
		if cached {
			conf = keepingAnswers(t, conf)
			p.file("nginx-cache.lua", docsFile(t, "nginx-cache.lua"))
			main, p.keeps = luaModules(t)+main, time.Second
		}
		p.file("api.conf", conf)
		args = []string{"-p", p.dir, "-e", "stderr", "-c", p.file("nginx-main.conf", main)}
	case "caddy":
		args = []string{"run", "--adapter", "caddyfile", "--config", p.file("Caddyfile", fit("Caddyfile"))}
	case "haproxy":
		p.file("apikeys.lua", docsFile(t, "apikeys.lua"))
		args = []string{"-db", "-f", p.file("haproxy.cfg", fit("haproxy.cfg"))}
	}
	p.proxy = harness.StartProgram(t, harness.ProgramOptions{
		Bin: bin, Args: args, Dir: p.dir, Ready: func() error { return answers(p.url+"/health", http.StatusOK) },
	})
	p.client = clientFrom(t, clientAddr)
	return p
}

// nginxMain is nginx's main configuration, which includes the file of the docs. With
// proxy_intercept_errors it allows error pages, as many servers do.
const nginxMain = `
user root; # as who started it, so that it can store uploads; it has no effect for others
daemon off;
pid nginx.pid;
worker_processes 2;
events { worker_connections 512; }
http {
	access_log off;
	proxy_intercept_errors on;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	include api.conf;
}`

// thatKeepsAnswers behind the name of nginx turns on nginx-cache.lua.
const thatKeepsAnswers = " that keeps answers"

// keepingAnswers does with nginx.conf what the docs say, to turn on nginx-cache.lua.
func keepingAnswers(t testing.TB, conf string) string {
	t.Helper()
	if !strings.Contains(conf, "#cache ") {
		t.Fatal("nginx.conf has no lines for nginx-cache.lua")
	}
	return strings.ReplaceAll(conf, "#cache ", "")
}

// luaModules returns the lines that load nginx's Lua module. OpenResty does not need them.
func luaModules(t testing.TB) (lines string) {
	t.Helper()
	for _, module := range []string{"/usr/lib/nginx/modules/ndk_http_module.so", "/usr/lib/nginx/modules/ngx_http_lua_module.so"} {
		if _, err := os.Stat(module); err != nil {
			harness.Missing(t, "nginx has no Lua module (%v); on Debian: apt-get install libnginx-mod-http-lua", err)
		}
		lines += "load_module " + module + ";\n"
	}
	return lines
}

// clientFrom returns a client that connects from an address.
func clientFrom(t testing.TB, addr string) *http.Client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(addr)}, Timeout: 10 * time.Second}
	client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 16}}
	t.Cleanup(client.CloseIdleConnections)
	return client
}

// result is the answer that the client got, and the request as the upstream saw it, or
// nil if none arrived there.
type result struct {
	status int
	fields http.Header
	body   string
	seen   *seen
}

func (p *proxied) try(method, path, body string, fields http.Header) (result, error) {
	return fetch(p.client, method, p.url+path, body, fields)
}

// fetch sends a request, and reads the whole answer.
func fetch(client *http.Client, method, url, body string, fields http.Header) (result, error) {
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return result{}, err
	}
	for name, values := range fields {
		r.Header[name] = values // as it is written, not in canonical form
	}
	answer, err := client.Do(r)
	if err != nil {
		return result{}, err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return result{}, err
	}
	got := result{status: answer.StatusCode, fields: answer.Header, body: string(text)}
	if s := (&seen{}); json.Unmarshal(text, s) == nil && s.Method != "" {
		got.seen = s
	}
	return got, nil
}

// send is try for a request that must be answered.
func (p *proxied) send(method, path, body string, fields http.Header) result {
	p.t.Helper()
	got, err := p.try(method, path, body, fields)
	if err != nil {
		p.t.Fatalf("%s %s: %v", method, path, err)
	}
	return got
}

func (p *proxied) get(path string, fields http.Header) result {
	p.t.Helper()
	return p.send(http.MethodGet, path, "", fields)
}

func withKey(apiKey string, pairs ...string) http.Header {
	h := http.Header{"X-Api-Key": {apiKey}}
	for i := 0; i+1 < len(pairs); i += 2 {
		h[pairs[i]] = append(h[pairs[i]], pairs[i+1])
	}
	return h
}

// expect checks the status of an answer, and that the upstream saw the request
// if and only if it is 200.
func (p *proxied) expect(what string, got result, status int) {
	p.t.Helper()
	if got.status != status || (got.seen != nil) != (status == http.StatusOK) {
		p.t.Errorf("%s: %d, seen by the upstream: %v; want %d", what, got.status, got.seen != nil, status)
	}
}

func TestGatewayBehindNginx(t *testing.T) {
	t.Parallel()
	behind(t, "nginx").judgeAll()
}

func TestGatewayBehindNginxThatKeepsAnswers(t *testing.T) {
	t.Parallel()
	second := harness.FreeAddr(t)
	p := behindEdge(t, "nginx"+thatKeepsAnswers, gatewayEdge(t), func(conf string) string {
		return strings.Replace(conf, "listen "+docsProxy+";", "listen "+docsProxy+"; listen "+second+" http2;", 1)
	})
	p.speaksHTTP2(second)
	p.countsEachUse()
	p.dependsOnAll()
	p.endsOnTime()
	p.judgeAll()
}

func TestGatewayBehindCaddy(t *testing.T) {
	t.Parallel()
	behind(t, "caddy").judgeAll()
}

func TestGatewayBehindHAProxy(t *testing.T) {
	t.Parallel()
	behind(t, "haproxy").judgeAll()
}

func (p *proxied) judgeAll() {
	p.passes()
	p.refuses()
	p.announces()
	p.speaksForItself()
	p.tellsMetadata()
	p.sharesWithPages()
	p.forgeries()
	p.addresses()
	p.streamsAndUploads()
	p.rotates()
	p.revokes()
	p.withoutVault()
	p.outlivesItsKey()
}
