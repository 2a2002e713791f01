// SPDX-License-Identifier: MPL-2.0

package operator

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/devserver"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/advice"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/console"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/engine"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// A history is three days of the key acme in a real engine, with a clock that the test moves. Its clients
// and operators act at random, and the test knows the truth about each. population_people_test.go has what
// they do, and population_properties_test.go what must hold each hour.

const (
	// step is the time from one tick to the next, and between two requests of a busy client.
	step         = 10 * time.Minute
	stepsPerHour = int(time.Hour / step)
	historySteps = 72 * stepsPerHour
)

// histories returns how many are run: many with `make model`.
func histories() int {
	if os.Getenv("APIKEYS_MODEL") == "large" {
		return 1000
	}
	return 24
}

// TestAPopulationGetsTrueAdvice checks all properties in each history, and logs in how many each has
// failed, and what the rules could not see. A history is made from its number alone.
func TestAPopulationGetsTrueAdvice(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	counts := map[string]int{}
	t.Cleanup(func() {
		for _, what := range slices.Sorted(maps.Keys(counts)) {
			t.Logf("%4d of %d histories: %s", counts[what], histories(), what)
		}
	})
	for seed := range histories() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := runHistory(t, seed, variation{follows: true})
			mu.Lock()
			defer mu.Unlock()
			for name, fault := range p.faults {
				counts["failed: "+name]++
				t.Errorf("%s: %s", name, fault)
			}
			for name := range p.unseen {
				counts["cannot be seen: "+name]++
			}
			if t.Failed() {
				t.Log(strings.Join(p.story, "\n"))
			}
		})
	}
}

// TestSomeChangesDoNotMatterToAPopulation tells each history again with a change that means nothing, and
// compares what doctor lists each hour.
func TestSomeChangesDoNotMatterToAPopulation(t *testing.T) {
	t.Parallel()
	const restart = 30
	for seed := range histories() / 8 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			plain := runHistory(t, seed, variation{})
			for name, v := range map[string]variation{"a restart": {restartAt: restart}, "two sources for one": {divided: true}, "visits to rotate-self": {visits: true}} {
				for hour, items := range runHistory(t, seed, v).items {
					// The list of refused keys is kept in memory, and doctor says since when it is complete.
					if forgotten := v.restartAt > 0 && hour >= restart && hour <= restart+25; !forgotten && items != plain.items[hour] {
						t.Errorf("with %s, doctor lists in hour %d\n%s\ninstead of\n%s\n%s", name, hour, items, plain.items[hour], strings.Join(plain.story, "\n"))
						break
					}
				}
			}
		})
	}
}

// variation says how a history is told.
type variation struct {
	// follows lets operators paste what doctor proposes.
	follows bool
	// restartAt is an hour at which the engine is restarted, divided sends each request to two sources,
	// and visits lets each client show its former key at lookup-self and rotate-self.
	restartAt       int
	divided, visits bool
}

// population is one history.
type population struct {
	*testing.T
	variation
	rng    *rand.Rand
	server *devserver.Server
	engine *engine.Client
	start  time.Time

	clients []*client
	// networks is set if requests have the address of their client, and settled if the key was used from
	// there for more than ten days.
	networks, settled bool
	// tokens has the API key of each version that somebody has got.
	tokens map[int]string
	// taken has the versions that a person has ended, that have leaked, or that are older than one that has.
	taken map[int]bool
	// code is the claim code that was sent last, at codeTime, and is not used yet.
	code     string
	codeTime time.Time
	// planned has what happens at later steps, and now is the present one.
	planned map[int][]func()
	now     int
	// wellSince is since when each customer is accepted with the current version, zero if one is not.
	wellSince time.Time

	story []string
	// items has what doctor has listed each hour, faults the first fault of each property, and unseen the
	// cases in which a property fails because no engine can know the truth.
	items  []string
	faults map[string]string
	unseen map[string]bool
}

// newPopulation starts an engine, in a test of package synctest.
func newPopulation(t *testing.T) *population {
	t.Helper()
	time.Sleep(time.Until(time.Date(2026, 1, 5, 9, 0, 0, 0, time.UTC)))
	server, err := devserver.New(t.Context(), devserver.Options{})
	must(t, err)
	t.Cleanup(server.Close)
	p := &population{
		T: t, server: server, tokens: map[int]string{}, taken: map[int]bool{}, planned: map[int][]func(){},
		faults: map[string]string{}, unseen: map[string]bool{},
	}
	p.engine = engine.New(p.connect(p))
	return p
}

// connect returns a client that reaches the engine by a transport.
func (p *population) connect(by http.RoundTripper) *vaultclient.Client {
	client, err := vaultclient.New(vaultclient.Config{Address: "http://127.0.0.1", Auth: vaultclient.Token(p.server.Token), Transport: by, ShowReasons: true})
	must(p.T, err)
	return client
}

// RoundTrip passes a request to the engine, without a network.
func (p *population) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r = r.Clone(r.Context()); r.Body == nil {
		r.Body = http.NoBody
	}
	p.server.ServeHTTP(w, r)
	answer := w.Result()
	answer.Request = r
	return answer, nil
}

func runHistory(t *testing.T, seed int, v variation) (p *population) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p = newPopulation(t)
		p.variation, p.rng = v, rand.New(rand.NewPCG(uint64(seed), 0))
		p.populate()
		for p.now = range historySteps {
			time.Sleep(time.Until(p.start.Add(time.Duration(p.now) * step)))
			p.tick()
			if v.restartAt > 0 && p.now == v.restartAt*stepsPerHour {
				p.restart()
			}
			for _, do := range p.planned[p.now] {
				do()
			}
			for _, c := range p.clients {
				c.visit(p)
			}
			if p.now%stepsPerHour == stepsPerHour-1 {
				p.check()
			}
		}
	})
	return p
}

// tick does the work of a minute, and waits for it.
func (p *population) tick() {
	p.server.Tick(p.Context())
	synctest.Wait()
}

func (p *population) restart() {
	p.say("the engine is restarted")
	must(p.T, p.server.Restart(p.Context()))
}

// after plans something for so many steps from now.
func (p *population) after(steps int, do func()) {
	p.planned[p.now+steps] = append(p.planned[p.now+steps], do)
}

// say adds a line to the story.
func (p *population) say(format string, args ...any) {
	p.story = append(p.story, time.Now().UTC().Format("Jan 2 15:04 ")+fmt.Sprintf(format, args...))
}

// fail notes that a property does not hold.
func (p *population) fail(property, format string, args ...any) {
	if p.faults[property] == "" {
		p.say(strings.ToUpper(property)+" FAILS: "+format, args...)
		p.faults[property] = p.story[len(p.story)-1]
	}
}

// reply is an answer of the engine, or its refusal.
type reply struct {
	Data     object
	Warnings []string
	Errors   []string
}

func (r reply) text(field string) string { text, _ := r.Data[field].(string); return text }
func (r reply) number(field string) int  { n, _ := r.Data[field].(float64); return int(n) }

// write sends a request, and lets a second pass, in which the engine finishes what follows from it.
func (p *population) write(path string, body object) reply {
	defer time.Sleep(time.Second)
	return p.send(http.MethodPost, path, body)
}

func (p *population) read(path string) reply { return p.send(http.MethodGet, path, nil) }

func (p *population) send(method, path string, body object) (answer reply) {
	text := p.raw(method, path, body)
	if err := json.Unmarshal(text, &answer); err != nil && len(text) > 0 {
		p.Fatalf("%s: %v", path, err)
	}
	return answer
}

func (p *population) raw(method, path string, body object) []byte {
	data, _ := json.Marshal(body)
	r, _ := http.NewRequestWithContext(p.Context(), method, "/v1/apikeys/"+path, bytes.NewReader(data))
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("X-Vault-Token", p.server.Token)
	w := httptest.NewRecorder()
	p.server.ServeHTTP(w, r)
	if w.Code >= http.StatusInternalServerError {
		p.Fatalf("%s: %s", path, w.Body)
	}
	return w.Body.Bytes()
}

// session returns what a command runs in, and where its output goes.
func (p *population) session() (*session, *strings.Builder) {
	out := &strings.Builder{}
	return &session{Console: &console.Console{Out: out, Err: out, Format: console.Table, Now: time.Now}, engine: p.engine, commands: advice.Commands{Mount: "apikeys"}}, out
}

// typed runs a command of apikeys, and returns what it prints.
func (p *population) typed(c *Command, args ...string) string {
	s, out := p.session()
	rest, err := parse(c.flags(), args)
	if err == nil {
		err = c.run(p.Context(), s, rest)
	}
	if err != nil {
		out.WriteString("Error: " + err.Error())
	}
	return out.String()
}

// pick returns one of these at random.
func pick[T any](p *population, from ...T) T { return from[p.rng.IntN(len(from))] }
