// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	scripted "github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/internal/world"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// ownProcess is the environment variable of a test that limits the size of files. In the process of go
// test, that would break its log.
const ownProcess = "APIKEYS_TEST_OWN_PROCESS"

// TestScripts runs the scripts that the clients in all languages have to pass.
func TestScripts(t *testing.T) {
	t.Setenv("VAULT_TOKEN", "")
	scripts, err := filepath.Glob("../../testdata/clients/*.txt")
	if err != nil || len(scripts) < 10 {
		t.Fatalf("%d scripts: %v", len(scripts), err)
	}
	for _, name := range scripts {
		script, err := os.ReadFile(filepath.Clean(name))
		must(t, err)
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txt"), func(t *testing.T) {
			if strings.Contains(string(script), "disk full") && os.Getenv(ownProcess) == "" {
				command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
				command.Env = append(os.Environ(), ownProcess+"=1")
				if said, err := command.CombinedOutput(); err != nil {
					t.Errorf("%v\n%s", err, said)
				}
				return
			}
			file := filepath.Join(t.TempDir(), "key")
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(10 * onTheWay) }) // for requests that nobody waits for
				w := scripted.NewWorld(time.Now)
				session := scripted.NewSession(string(script), w, nil)
				p := &player{t: t, world: w, file: file, programs: map[string]*program{}}
				var last scripted.Result
				for {
					command := session.Next(last)
					if command.Do == "over" {
						if command.Failure != "" {
							t.Error(command.Failure)
						}
						return
					}
					last = p.take(command)
				}
			})
		})
	}
}

// player has the clients in a script.
type player struct {
	t        *testing.T
	world    *scripted.World
	file     string
	programs map[string]*program

	mu    sync.Mutex
	heard []string
}

// program is a client in a script. One without an SDK reads the file once an hour.
type program struct {
	claims *consumer.Claims
	api    *http.Client
	stop   func()
	begun  chan []int

	file   string // only without an SDK
	apiKey string
	read   time.Time
}

// onTheWay is how long a request takes to the world, by the clock of synctest. Without it, what
// a client does at once and what it does after an answer would happen in any order.
const onTheWay = time.Millisecond

// RoundTrip passes a request to the world without a network, so that the test can use the
// clock of synctest.
func (p *player) RoundTrip(r *http.Request) (*http.Response, error) {
	answer := make(chan *http.Response, 1)
	go func() {
		defer close(answer)
		defer func() { _ = recover() }() // the world panics to cut an answer off
		time.Sleep(onTheWay)
		recorder := httptest.NewRecorder()
		served := r.Clone(r.Context())
		served.Host = r.URL.Host
		if served.Body == nil {
			served.Body = http.NoBody
		}
		p.world.ServeHTTP(recorder, served)
		answer <- recorder.Result()
	}()
	select {
	case resp, ok := <-answer:
		if !ok {
			return nil, io.ErrUnexpectedEOF
		}
		resp.Request = r
		return resp, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func (p *player) take(c scripted.Command) (result scripted.Result) {
	one := p.programs[c.Program]
	var err error
	switch c.Do {
	case "client":
		err = p.start(c)
	case "exit":
		one.stop()
	case "send":
		result.Statuses = p.send(one, c)
	case "begin":
		one.begun = make(chan []int, 1)
		go func() { one.begun <- p.send(one, c) }()
		settle(10 * onTheWay)
	case "end":
		result.Statuses = <-one.begun
	case "settle":
		settle(time.Second)
	case "advance":
		settle(time.Duration(c.Seconds) * time.Second)
	case "file":
		err = os.WriteFile(p.file, []byte(c.Text), 0o600)
	case "copy":
		var content []byte
		if content, err = os.ReadFile(p.path(c.File)); err == nil {
			err = os.WriteFile(p.path(c.Text), content, 0o600)
		}
	case "disk":
		err = fillDisk(c.Text == "full")
	case "redeem":
		text := c.Text
		if c.Kind == "link" {
			text = "http://127.0.0.1:1/#" + text
		}
		_, err = one.claims.Redeem(p.t.Context(), text)
	case "heard":
		p.mu.Lock()
		defer p.mu.Unlock()
		result.Heard, p.heard = p.heard, nil
	default:
		result.Error = "the client does not know this step"
	}
	if err != nil {
		result.Error = err.Error()
	}
	return result
}

// path returns the path of a file by its name in the script.
func (p *player) path(name string) string {
	if name == "" || name == filepath.Base(p.file) {
		return p.file
	}
	return filepath.Join(filepath.Dir(p.file), name)
}

func (p *player) start(c scripted.Command) error {
	if former := p.programs[c.Program]; former != nil {
		former.stop()
	}
	one := &program{stop: func() {}}
	p.programs[c.Program] = one
	if c.Kind == "hourly" {
		one.file = p.path(c.File)
		return nil
	}
	config := consumer.Config{
		Instance: "eu-1", Logger: slog.New(slog.NewTextHandler(&noSecrets{p.t}, nil)),
		OnChange: func(_, _ consumer.Key) { p.hear("change") },
		OnEnding: func(consumer.Key, time.Time) { p.hear("ending") },
	}
	auth := vaultclient.Auth(vaultclient.Token("t"))
	if c.Kind == "claims" {
		auth = vaultclient.Anonymous{}
	}
	vault, err := vaultclient.New(vaultclient.Config{Address: "http://127.0.0.1:1", Auth: auth, Transport: p})
	if err != nil {
		return err
	}
	switch c.Kind {
	case "vault":
		config.Origin = consumer.Vault(vault, scripted.Name)
	case "claims":
		one.claims = consumer.NewClaims(vault)
		config.Origin = one.claims
	case "link":
		one.claims = consumer.ClaimsFile(p.path(c.File))
		one.claims.Base, one.claims.ReplaceEvery = p, time.Duration(c.Every)*time.Second
		config.Origin = one.claims
	case "file":
		config.Origin = consumer.File(p.file)
	case "keys":
		config.Origin = consumer.KeysFile(p.file)
	}
	source, err := consumer.New(config)
	if err != nil {
		return err
	}
	transport, err := consumer.NewTransport(source, consumer.TransportConfig{Hosts: []string{"http://127.0.0.1:1"}, Base: p})
	if err != nil {
		return err
	}
	one.api = &http.Client{Transport: transport}
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = source.Run(ctx) })
	running.Go(func() { _ = vault.Run(ctx) })
	one.stop = func() { cancel(); running.Wait() }
	p.t.Cleanup(one.stop)
	settle(10 * onTheWay)
	return nil
}

func (p *player) hear(what string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard = append(p.heard, what)
}

// send sends requests at the same time, and returns their statuses.
func (p *player) send(one *program, c scripted.Command) []int {
	api := one.api
	if api == nil {
		api = &http.Client{Transport: p.plain(one)}
	}
	statuses := make([]int, c.Count)
	var all sync.WaitGroup
	for i := range statuses {
		all.Go(func() {
			var body io.Reader = strings.NewReader("order")
			if c.Stream {
				body = io.MultiReader(body) // a body that cannot be read again
			}
			r, err := http.NewRequestWithContext(p.t.Context(), c.Method, "http://127.0.0.1:1"+c.Path, body)
			if err != nil {
				p.t.Error(err)
				return
			}
			resp, err := api.Do(r)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
			statuses[i] = resp.StatusCode
		})
	}
	all.Wait()
	return statuses
}

// plain returns a transport that sends the key in the file as it was in the last hour.
func (p *player) plain(one *program) http.RoundTripper {
	if time.Since(one.read) >= time.Hour {
		var kept struct {
			APIKey string `json:"api_key"`
		}
		content, err := os.ReadFile(one.file)
		if err = errors.Join(err, json.Unmarshal(content, &kept)); err != nil {
			p.t.Error(err)
		}
		one.apiKey, one.read = kept.APIKey, time.Now()
	}
	return roundTrip(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+one.apiKey)
		return p.RoundTrip(r)
	})
}
