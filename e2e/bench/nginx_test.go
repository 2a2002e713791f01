// SPDX-License-Identifier: MPL-2.0

package bench_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// The budgets: requests per second of nginx with the gateway, against nginx without a
	// check and against nginx with a server that always says yes; and with every tenth key
	// unknown, against valid ones alone. If nginx keeps the gateway's answers, it is compared
	// with Lua and Redis.
	leastOfAlone      = 0.4
	leastOfBare       = 0.8
	leastOfFlooded    = 0.8
	leastOfLua        = 1.2
	leastOfFloodedLua = 1.0
	// revokedWithin is how long a revoked key may still pass if nginx keeps answers.
	revokedWithin = 2250 * time.Millisecond
	// nginxRounds are the turns of each set-up: short ones, so that whatever else the
	// machine does hits all.
	nginxRounds = 7
	nginxTurn   = "1s"
	nginxKeys   = 1000
	// unknownKeys are enough for a turn, so that each is a new one.
	unknownKeys = 8000
	// nginxConnections are those of the load generator.
	nginxConnections = 32
)

// atNginx is an nginx with several servers in front of one API, each with another check.
type atNginx struct {
	*target
	dir, file string
	addr      map[string]string // by set-up
	// accepted requests are those with a valid key that the gateway had to count, without
	// those under way at the end of a turn.
	accepted, turns int
}

// The set-ups. All serve the same API.
const (
	alone       = "nginx without a check"
	bySocket    = "with the gateway at a Unix socket"
	byTCP       = "with the gateway over TCP"
	withBare    = "with a Go server that always says yes"
	byCache     = "that keeps the gateway's answers"
	byLua       = "with Lua and Redis"
	everyTenth  = ", every tenth key unknown"
	luaModule   = "/usr/lib/nginx/modules/ngx_http_lua_module.so"
	redisForLua = "/usr/share/lua/5.1/nginx/redis.lua"
)

// BenchmarkNginx compares the ways to check keys at nginx. All servers run all the
// time, and are measured in turn.
func BenchmarkNginx(b *testing.B) {
	harness.Tool(b, "wrk", "on Debian: apt-get install wrk")
	n := startNginx(b)
	setups := []string{alone, bySocket, bySocket + everyTenth, byTCP, withBare}
	if n.addr[byLua] != "" {
		setups = append(setups, byLua, byCache, byLua+everyTenth, byCache+everyTenth)
	}
	rates := map[string][]float64{}
	for round := range nginxRounds + 1 {
		for _, s := range setups {
			rate := n.load(b, s)
			if round > 0 { // the first round only warms up
				rates[s] = append(rates[s], rate)
			}
		}
		slices.Reverse(setups)
	}
	ratio := func(what, than string, least float64) float64 {
		var all []float64
		for i, rate := range rates[what] {
			all = append(all, rate/rates[than][i])
		}
		slices.Sort(all)
		median, verdict := all[len(all)/2], ""
		if least > 0 {
			verdict = fmt.Sprintf(" | budget at least %.2f | ok", least)
			if median < least {
				verdict = fmt.Sprintf(" | budget at least %.2f | UNDER", least)
				b.Errorf("%s: %.2f of %s, budget %.2f", what, median, than, least)
			}
		}
		_, _ = fmt.Fprintf(os.Stdout, "nginx %s, requests per second as a part of %s: %.2f (median of %d turns, %.2f to %.2f)%s\n",
			what, than, median, len(all), all[0], all[len(all)-1], verdict)
		return median
	}
	_, _ = fmt.Fprintln(os.Stdout)
	b.ReportMetric(ratio(bySocket, alone, leastOfAlone), "ratio")
	ratio(bySocket+everyTenth, bySocket, leastOfFlooded)
	ratio(byTCP, alone, 0)
	ratio(byTCP, withBare, leastOfBare)
	ratio(withBare, alone, 0)
	if n.addr[byLua] != "" {
		ratio(byLua, alone, 0)
		ratio(byLua+everyTenth, alone, 0)
		ratio(byCache, alone, 0)
		ratio(byCache+everyTenth, alone, 0)
		ratio(byCache, byLua, leastOfLua)
		ratio(byCache+everyTenth, byLua+everyTenth, leastOfFloodedLua)
		n.revoke(b)
	}
	n.countsAllUses(b)
	b.ReportMetric(0, "ns/op")
}

// revoke ends a key that the cache knows, and measures until it is refused.
func (n *atNginx) revoke(b *testing.B) {
	b.Helper()
	ask := func() int {
		r, err := http.NewRequestWithContext(b.Context(), http.MethodGet, "http://"+n.addr[byCache]+"/v1/orders/17", http.NoBody)
		must(b, err)
		r.Header.Set("X-API-Key", n.target.keys[0])
		answer, err := n.client.Do(r)
		must(b, err)
		_ = answer.Body.Close()
		if answer.StatusCode == http.StatusOK {
			n.accepted++
		}
		return answer.StatusCode
	}
	if status := ask(); status != http.StatusOK {
		b.Fatalf("a key that will be revoked is answered %d", status)
	}
	n.put(b, "apikeys/revoke/client-0", map[string]any{"all": true, "force": true})
	revoked := time.Now()
	for ask() == http.StatusOK && time.Since(revoked) < 4*revokedWithin {
	}
	took := time.Since(revoked).Round(time.Millisecond)
	_, _ = fmt.Fprintf(os.Stdout, "nginx %s refused a revoked key after %s | budget %s\n", byCache, took, revokedWithin)
	if took > revokedWithin {
		b.Errorf("a revoked key was refused after %s", took)
	}
}

// countsAllUses checks that Vault has counted each request that passed with a key, once.
func (n *atNginx) countsAllUses(b *testing.B) {
	b.Helper()
	most := n.accepted + n.turns*nginxConnections
	var counted int
	harness.Eventually(b, time.Minute, time.Second, func() error {
		counted = 0
		for i := range n.target.keys {
			key, err := n.srv.Client.Logical().Read(fmt.Sprintf("apikeys/keys/client-%d", i))
			if err != nil || key == nil {
				return fmt.Errorf("client-%d: %v, %w", i, key, err)
			}
			versions, _ := key.Data["versions"].([]any)
			for _, v := range versions {
				version, _ := v.(map[string]any)
				uses, _ := version["use_count"].(json.Number)
				count, _ := uses.Int64()
				counted += int(count)
			}
		}
		if counted < n.accepted {
			return fmt.Errorf("%d uses are counted of %d", counted, n.accepted)
		}
		return nil
	})
	_, _ = fmt.Fprintf(os.Stdout, "nginx: %d requests passed with a key, and up to %d more at the end of turns; %d uses are counted\n", n.accepted, most-n.accepted, counted)
	if counted > most {
		b.Errorf("%d uses are counted of %d", counted, n.accepted)
	}
}

// startNginx starts the gateway, the servers that it is compared with, and an nginx
// with a server for each set-up.
func startNginx(b *testing.B) *atNginx {
	b.Helper()
	nginx := harness.Tool(b, "nginx", "on Debian: apt-get install nginx")
	t := start(b)
	t.keys = append(t.keys, t.makeKeys(b, "apikeys", clients, nginxKeys)...)
	n := &atNginx{target: t, dir: harness.NewDir(b), addr: map[string]string{}}
	n.file = n.write(b, "keys", strings.Join(t.keys, "\n")+"\n")

	gateway, admin, bare, upstream := harness.FreeAddr(b), harness.FreeAddr(b), harness.FreeAddr(b), harness.FreeAddr(b)
	socket := "unix:" + filepath.Join(n.dir, "gateway.sock")
	config := n.write(b, "gateway.hcl", fmt.Sprintf(`
vault { address = %q }
listener "http" { address = %q }
listener "http" {
  address     = %q
  socket_mode = "0666"
}
listener "admin" { address = %q }
route "orders" {
  path    = "/v1/orders"
  methods = ["GET"]
  scopes  = ["orders:read"]
}`, t.addr, gateway, socket, admin))
	harness.StartProgram(b, harness.ProgramOptions{
		Bin: harness.Apikeys(b), Args: []string{"gateway", "-config=" + config}, Env: []string{"VAULT_TOKEN=" + t.token}, Dir: n.dir,
		Ready: func() error { return answersOK("http://" + admin + "/-/ready") },
	})
	bareBin := goBuild(b, "./bare")
	harness.StartProgram(b, harness.ProgramOptions{
		Bin: bareBin, Args: []string{bare}, Dir: n.dir, Ready: func() error { return answersOK("http://" + bare) },
	})

	servers := n.server(b, alone, "server { listen LISTEN; location / { proxy_pass http://api; proxy_http_version 1.1; proxy_set_header Connection \"\"; } }")
	docs := harness.ReadFile(b, "../../docs/how-to/gateway/nginx.conf")
	for i, s := range []struct{ name, auth string }{{bySocket, socket}, {byTCP, gateway}, {withBare, bare}} {
		servers += n.server(b, s.name, strings.NewReplacer("127.0.0.1:8000", "LISTEN", "127.0.0.1:9180", s.auth, "127.0.0.1:8080", upstream,
			"apikeys_", fmt.Sprintf("apikeys%d_", i), "upstream api ", fmt.Sprintf("upstream api%d ", i), "http://api;", fmt.Sprintf("http://api%d;", i)).Replace(docs))
	}
	modules, lua := n.luaAndRedis(b, t.keys)
	if lua != "" {
		script, err := filepath.Abs("../../docs/how-to/gateway/nginx-cache.lua")
		must(b, err)
		lua += n.server(b, byCache, strings.NewReplacer("#cache ", "", "/etc/nginx/nginx-cache.lua", script,
			"127.0.0.1:8000", "LISTEN", "127.0.0.1:9180", socket, "127.0.0.1:8080", upstream, "upstream api ", "upstream cached ", "http://api;", "http://cached;").Replace(docs))
	}
	n.write(b, "nginx.conf", fmt.Sprintf(`%s
user root; # as who started it; it has no effect for others
daemon off;
pid nginx.pid;
worker_processes 2;
events { worker_connections 1024; }
http {
	access_log off;
	keepalive_requests 1000000;
	client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	server { listen %s; location / { empty_gif; } }
	upstream api { server %s; keepalive 64; }
	%s
	%s
}`, modules, upstream, upstream, servers, lua))
	harness.StartProgram(b, harness.ProgramOptions{
		Bin: nginx, Args: []string{"-p", n.dir, "-e", "stderr", "-c", filepath.Join(n.dir, "nginx.conf")}, Dir: n.dir,
		Ready: func() error { return answersOK("http://" + upstream) },
	})
	return n
}

// luaAndRedis starts Redis with all keys, and returns the configuration with which
// nginx checks keys by Lua and Redis. If Debian's packages are missing, it prints that
// and returns nothing.
func (n *atNginx) luaAndRedis(b *testing.B, keys []string) (modules, server string) {
	b.Helper()
	redis, err := exec.LookPath("redis-server")
	for _, file := range []string{luaModule, redisForLua} {
		if _, missing := os.Stat(file); err == nil {
			err = missing
		}
	}
	if err != nil {
		_, _ = fmt.Fprintf(os.Stdout, "\nSKIP nginx %s: %v; on Debian: apt-get install redis-server libnginx-mod-http-lua lua-nginx-redis\n", byLua, err)
		return "", ""
	}
	socket := filepath.Join(n.dir, "redis.sock")
	harness.StartProgram(b, harness.ProgramOptions{
		Bin: redis, Args: []string{"--port", "0", "--unixsocket", socket, "--unixsocketperm", "777", "--save", "", "--appendonly", "no", "--dir", n.dir}, Dir: n.dir,
		Ready: func() error { return exec.Command("redis-cli", "-s", socket, "ping").Run() },
	})
	var fill strings.Builder
	for i, key := range keys {
		_, _ = fmt.Fprintf(&fill, "SET key:%s client-%d\n", key, i)
	}
	load := exec.Command("redis-cli", "-s", socket)
	load.Stdin = strings.NewReader(fill.String())
	if out, err := load.CombinedOutput(); err != nil || strings.Count(string(out), "OK") != len(keys) {
		b.Fatalf("fill Redis: %v\n%.300s", err, out)
	}
	conf := harness.ReadFile(b, "nginx/lua_redis.conf")
	return "load_module /usr/lib/nginx/modules/ndk_http_module.so;\nload_module " + luaModule + ";",
		n.server(b, byLua, strings.ReplaceAll(conf, "REDIS", socket))
}

func (n *atNginx) write(b *testing.B, name, content string) string {
	b.Helper()
	path := filepath.Join(n.dir, name)
	must(b, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// server gives the server of a set-up an address, and returns its configuration.
func (n *atNginx) server(b *testing.B, setup, conf string) string {
	n.addr[setup] = harness.FreeAddr(b)
	return strings.ReplaceAll(conf, "LISTEN", n.addr[setup]) + "\n"
}

// load sends requests to a set-up for a turn, and returns how many a second it served. It
// fails where a valid key was refused.
func (n *atNginx) load(b *testing.B, setup string) float64 {
	b.Helper()
	name, flooded := strings.CutSuffix(setup, everyTenth)
	unknown := ""
	if flooded {
		var all strings.Builder
		for range unknownKeys {
			id, err := token.NewID(rand.Reader)
			must(b, err)
			key, err := token.New(rand.Reader, token.Format{Prefix: "tm_live"}, id)
			must(b, err)
			_, _ = all.WriteString(key + "\n")
		}
		unknown = n.write(b, "unknown", all.String())
	}
	wrk := exec.Command("wrk", "-t1", fmt.Sprintf("-c%d", nginxConnections), "-d"+nginxTurn, "-s", "nginx/load.lua", "http://"+n.addr[name])
	wrk.Env = append(os.Environ(), "KEYS="+n.file, "UNKNOWN="+unknown)
	out, err := wrk.CombinedOutput()
	text := string(out)
	number := func(after string) (value float64) {
		if _, rest, found := strings.Cut(text, after); found {
			_, _ = fmt.Sscan(rest, &value) // it stays 0 where there is none
		}
		return value
	}
	rate, refused, most := number("Requests/sec:"), number("Non-2xx or 3xx responses:"), 0.0
	before, _, _ := strings.Cut(text, " requests in ")
	answered, _ := strconv.Atoi(before[strings.LastIndexByte(before, ' ')+1:]) // 0 lets none be refused
	if flooded {
		most = float64(answered+nginxConnections)/10 + 1
	}
	if name == bySocket || name == byTCP || name == byCache {
		n.accepted += answered - int(refused)
		n.turns++
	}
	if err != nil || rate == 0 || refused > most || strings.Contains(text, "Socket errors") {
		b.Fatalf("nginx %s: %.0f refused, at most %.0f were unknown: %v\n%s", setup, refused, most, err, text)
	}
	return rate
}

func answersOK(url string) error {
	answer, err := http.Get(url)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s answers %s", url, answer.Status)
	}
	return nil
}
