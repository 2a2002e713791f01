// SPDX-License-Identifier: MPL-2.0

package githubleaks

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/githubtest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
)

// engine is a fake engine that looks up keys and accepts reports of leaks.
type engine struct {
	t  *testing.T
	mu sync.Mutex
	// records has the keys with tokens in the engine's format, by their ids. imported has the
	// others, by the digests of their tokens.
	records  map[string]*record.Record
	imported map[token.Digest]*record.Record
	// most is how many items of a look-up are answered at once, or 0 for all.
	most    int
	lookups int
	leaks   []leak
	// fails, if it is set, returns the error for a call of this path.
	fails func(path string) error
}

func (e *engine) Lookup(ctx context.Context, r verifier.LookupRequest) (a verifier.LookupAnswer, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lookups++
	if n := len(r.KeyIDs) + len(r.Digests); n == 0 || n > lookupItems {
		e.t.Errorf("a look-up of %d items", n)
	}
	if e.fails != nil {
		err = e.fails("lookup")
	}
	if err = errors.Join(err, ctx.Err()); err != nil {
		return a, err
	}
	told := func(known *record.Record, asked string) {
		switch {
		case e.most > 0 && len(a.Records)+len(a.Missing) == e.most:
		case known != nil:
			a.Records = append(a.Records, known)
		default:
			a.Missing = append(a.Missing, asked)
		}
	}
	for _, id := range r.KeyIDs {
		told(e.records[id], id)
	}
	for _, d := range r.Digests {
		told(e.imported[d], d.Hex())
	}
	return a, nil
}

func (e *engine) Write(ctx context.Context, path string, body, _ any) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	sent, ok := body.(leak)
	if path != "report-leak" || !ok || len(sent.Tokens) == 0 || len(sent.Tokens) > reportTokens || len(sent.URL) > reportURL || sent.Source != "github" {
		e.t.Errorf("%s is sent %d tokens of %q", path, len(sent.Tokens), sent.Source)
	}
	if e.fails != nil {
		if err := e.fails(path); err != nil {
			return err
		}
	}
	e.leaks = append(e.leaks, sent)
	return ctx.Err()
}

// key makes a key with a version in each of these states, and returns their tokens.
func (e *engine) key(states ...record.State) (tokens []string) {
	e.t.Helper()
	id, err := token.NewID(rand.Reader)
	must(e.t, err)
	r := &record.Record{KeyID: id}
	for i, state := range states {
		tokens = append(tokens, newToken(e.t, id))
		r.Versions = append(r.Versions, record.Version{Number: i + 1, Digest: token.Sum(tokens[i]), Life: record.Life{State: state}})
	}
	e.records[id] = r
	return tokens
}

func newToken(t *testing.T, id string) string {
	t.Helper()
	made, err := token.New(rand.Reader, token.Format{Prefix: "tm_live"}, id)
	must(t, err)
	return made
}

// bench is a receiver with a fake engine, and a sender that signs as GitHub does. No
// answer, log or metric may have one of the secrets.
type bench struct {
	t        *testing.T
	engine   *engine
	github   *githubtest.Sender
	handler  http.Handler
	registry *prometheus.Registry
	log      bytes.Buffer
	secrets  []string
}

func newBench(t *testing.T) *bench {
	t.Helper()
	b := &bench{t: t, github: githubtest.New(t, "current"), registry: prometheus.NewRegistry()}
	b.engine = &engine{t: t, records: map[string]*record.Record{}, imported: map[token.Digest]*record.Record{}}
	keys, err := ParseKeys([]byte(githubtest.PublicKeys(t, githubtest.New(t, "former"), b.github)))
	if err != nil || len(keys) != 2 {
		t.Fatalf("%d keys: %v", len(keys), err)
	}
	mounts := []*Mount{{Records: b.engine, Reports: b.engine}}
	b.handler = Handler(Config{
		Keys: func() Keys { return keys }, MountsOf: func(string) []*Mount { return mounts },
		Metrics: NewMetrics(b.registry), Log: slog.New(slog.NewJSONHandler(&b.log, nil)),
	})
	t.Cleanup(func() {
		told := b.log.String() + b.metrics()
		for _, secret := range b.secrets {
			if strings.Contains(told, secret) {
				t.Error("the log or the metrics have a token")
			}
		}
	})
	return b
}

func (b *bench) metrics() string {
	b.t.Helper()
	families, err := b.registry.Gather()
	must(b.t, err)
	var text strings.Builder
	for _, family := range families {
		_, err := expfmt.MetricFamilyToText(&text, family)
		must(b.t, err)
	}
	return text.String()
}

func (b *bench) send(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	b.handler.ServeHTTP(w, r)
	for _, secret := range b.secrets {
		if strings.Contains(w.Body.String(), secret) {
			b.t.Error("the answer has a token")
		}
	}
	return w
}

// found sends a signed message with these matches and returns the label of each.
func (b *bench) found(matches ...match) (status int, labels []string) {
	b.t.Helper()
	for _, m := range matches {
		if len(m.Token) > 16 && len(b.secrets) < 20 {
			b.secrets = append(b.secrets, token.Unwrap(m.Token))
		}
	}
	body, err := json.Marshal(matches)
	must(b.t, err)
	w := b.send(b.github.Message("/leaks", string(body)))
	if w.Code != http.StatusOK {
		return w.Code, nil
	}
	var answer []label
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || len(answer) != len(matches) {
		b.t.Fatalf("%d labels for %d matches: %v", len(answer), len(matches), err)
	}
	for i, m := range matches {
		if want := (label{token.Sum(m.Token).Hex(), m.Type, answer[i].Label}); answer[i] != want {
			b.t.Errorf("label %d is %+v, want %+v", i, answer[i], want)
		}
		labels = append(labels, answer[i].Label)
	}
	return w.Code, labels
}

func TestRealKeysAreReportedWithTheirPlaces(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	versions := b.engine.key(record.StateRetired, record.StateCompromised, record.StateActive)
	other := b.engine.key(record.StateActive)[0]
	legacy, elsewhere := "legacy-key-0123456789,with-a-comma", newToken(t, "0aB3dE6gH9jK")
	b.engine.imported[token.Sum(legacy)] = &record.Record{KeyID: "Imported0001", Versions: []record.Version{
		{Number: 1, Digest: token.Sum(legacy), Life: record.Life{State: record.StateActive}},
	}}
	const page, long = "https://github.com/octocat/hello/blob/1a2b/config.yml", "https://github.com/octocat/hello/blob/1a2b/"
	matches := []struct {
		match
		label string
	}{
		{match{versions[2], "tm_key", page}, truePositive},
		{match{versions[2], "tm_key", "https://github.com/octocat/another"}, truePositive}, // its first place counts
		{match{versions[1], "tm_key", page}, truePositive},                                 // compromised: nothing is left to do
		{match{versions[0], "other <b>type</b>", page}, truePositive},
		{match{`"` + other + `"`, "tm_key", long + strings.Repeat("folder/", 80) + "x"}, truePositive},
		{match{legacy, "tm_key", ""}, truePositive},
		{match{elsewhere, "tm_key", page}, falsePositive},
		{match{newToken(t, b.engine.idOf(other)), "tm_key", page}, falsePositive}, // a secret that the key never had
		{match{versions[0][:40], "tm_key", page}, falsePositive},
		{match{"", "", "javascript:alert(1)"}, falsePositive},
	}
	var sent []match
	var want []string
	for _, m := range matches {
		sent, want = append(sent, m.match), append(want, m.label)
	}
	status, got := b.found(sent...)
	if status != http.StatusOK || !slices.Equal(got, want) {
		t.Errorf("%d with %v\nwant %v", status, got, want)
	}
	places := map[string][]string{}
	for _, l := range b.engine.leaks {
		places[l.URL] = l.Tokens
	}
	folder := (long + strings.Repeat("folder/", 80))[:len(long)+7*((reportURL-len(long))/7)]
	if want := map[string][]string{page: {versions[2], versions[0]}, folder: {other}, "": {legacy}}; len(b.engine.leaks) != 3 || !reflect.DeepEqual(places, want) {
		t.Errorf("%d reports, of the places %q", len(b.engine.leaks), slices.Sorted(maps.Keys(places)))
	}
	for _, line := range []string{
		`apikeys_gateway_leak_messages_total{result="taken"} 1`, `apikeys_gateway_leaked_tokens_total{label="true_positive"} 6`,
		`apikeys_gateway_leaked_tokens_total{label="false_positive"} 4`,
	} {
		if !strings.Contains(b.metrics(), line+"\n") {
			t.Errorf("the metrics have no %s", line)
		}
	}
}

func (e *engine) idOf(made string) string {
	parsed, err := token.Parse(made)
	must(e.t, err)
	return parsed.KeyID
}

// TestOnlyWhatGitHubHasSignedIsRead sends messages that are not signed by GitHub or are
// malformed. The engine is not asked about any of them.
func TestOnlyWhatGitHubHasSignedIsRead(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	leaked := b.engine.key(record.StateActive)[0]
	b.secrets = []string{leaked}
	body := `[{"token":"` + leaked + `","type":"tm_key","url":""}]`
	signed := func(change func(r *http.Request)) *http.Request {
		r := b.github.Message("/", body)
		change(r)
		return r
	}
	set := func(field string, values ...string) *http.Request {
		return signed(func(r *http.Request) { r.Header[field] = values })
	}
	huge := `"` + strings.Repeat("x", maxBody) + `"`
	for _, c := range []struct {
		what   string
		r      *http.Request
		status int
		result string
	}{
		{"no signature", set(githubtest.Signature), 401, resultUnsigned},
		{"no identifier", set(githubtest.Identifier), 401, resultUnsigned},
		{"two identifiers", set(githubtest.Identifier, "current", "current"), 401, resultUnsigned},
		{"an unknown identifier", set(githubtest.Identifier, "next"), 401, resultUnknownKey},
		{"the other key's identifier", set(githubtest.Identifier, "former"), 401, resultUnsigned},
		{"a signature that is no base64", set(githubtest.Signature, "\x00"), 401, resultUnsigned},
		{"a signature that is none", set(githubtest.Signature, "AAAA"), 401, resultUnsigned},
		{"a forged body", signed(func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader(body + " ")) }), 401, resultUnsigned},
		{"another's key under the same name", githubtest.New(t, "current").Message("/", body), 401, resultUnsigned},
		{"1 MB of a stranger", githubtest.New(t, "current").Message("/", huge[:1<<20]), 401, resultUnsigned},
		{"too much, as it says", b.github.Message("/", huge), 413, resultMalformed},
		{"too much, without a length", func() *http.Request { r := b.github.Message("/", huge); r.ContentLength = -1; return r }(), 413, resultMalformed},
		{"a body that is cut off", signed(func(r *http.Request) {
			r.Body = io.NopCloser(io.MultiReader(strings.NewReader("["), iotest.ErrReader(io.ErrUnexpectedEOF)))
		}), 400, resultMalformed},
		{"binary", b.github.Message("/", "\x00\x01\xff"), 400, resultMalformed},
		{"nothing", b.github.Message("/", ""), 400, resultMalformed},
		{"null", b.github.Message("/", "null"), 400, resultMalformed},
		{"an object", b.github.Message("/", `{"token":"`+leaked+`"}`), 400, resultMalformed},
		{"a token that is no text", b.github.Message("/", `[{"token":{"x":"`+leaked+`"}}]`), 400, resultMalformed},
	} {
		before := b.metrics()
		w := b.send(c.r)
		if w.Code != c.status || !strings.HasPrefix(w.Body.String(), `{"error":"`) {
			t.Errorf("%s: %d %s, want %d", c.what, w.Code, w.Body, c.status)
		}
		if count(b.metrics(), c.result) != count(before, c.result)+1 {
			t.Errorf("%s is not counted as %s", c.what, c.result)
		}
	}
	if b.engine.lookups > 0 || len(b.engine.leaks) > 0 {
		t.Errorf("%d look-ups and %d reports", b.engine.lookups, len(b.engine.leaks))
	}
	if lines := strings.Count(b.log.String(), "\n"); lines != 1 {
		t.Errorf("strangers have filled the log with %d lines", lines)
	}
	if w := b.send(signed(func(r *http.Request) { r.Method = http.MethodGet })); w.Code != http.StatusMethodNotAllowed || w.Header().Get("Allow") != "POST" {
		t.Errorf("a look at the address: %d", w.Code)
	}
	if w := b.send(b.github.Message("/", " [] ")); w.Code != http.StatusOK || w.Body.String() != "[]\n" || b.engine.lookups > 0 {
		t.Errorf("an empty list: %d %s", w.Code, w.Body)
	}
}

func count(metrics, result string) (n int) {
	_, rest, _ := strings.Cut(metrics, `apikeys_gateway_leak_messages_total{result="`+result+`"} `)
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// TestManyTokensInOneMessage checks that no token of a large message is lost or reported twice.
func TestManyTokensInOneMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		keys, repeated, places, most int
		reports, urls                int
	}{
		"101 in one file":             {keys: 101, places: 1, reports: 2, urls: 1},
		"5000 in one file":            {keys: 5000, places: 1, reports: 50, urls: 1},
		"5000 in as many files":       {keys: 5000, places: 5000, reports: maxPlaces + 45, urls: maxPlaces + 1},
		"one, a hundred times":        {keys: 1, repeated: 99, places: 100, reports: 1, urls: 1},
		"of which Vault answers some": {keys: 300, places: 3, most: 299, reports: 3, urls: 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.engine.most = c.most
				var matches []match
				for i := range c.keys {
					matches = append(matches, match{b.engine.key(record.StateActive)[0], "tm_key", fmt.Sprintf("https://github.com/%d", i%c.places)})
				}
				for i := range c.repeated {
					matches = append(matches, match{matches[0].Token, "tm_key", fmt.Sprintf("https://github.com/%d", i+1)})
				}
				status, labels := b.found(matches...)
				if status != http.StatusOK || slices.Contains(labels, falsePositive) {
					t.Fatalf("%d, with %d labels", status, len(labels))
				}
				seen, urls := map[string]bool{}, map[string]bool{}
				for _, l := range b.engine.leaks {
					urls[l.URL] = true
					for _, one := range l.Tokens {
						if seen[one] {
							t.Fatal("a token is reported twice")
						}
						seen[one] = true
					}
				}
				if len(seen) != c.keys || len(b.engine.leaks) != c.reports || len(urls) != c.urls {
					t.Errorf("%d tokens in %d reports of %d places", len(seen), len(b.engine.leaks), len(urls))
				}
			})
		})
	}
}

// TestAMessageWaitsForVault checks that a message waits while Vault does not answer. If
// that takes too long, GitHub is asked to send it again.
func TestAMessageWaitsForVault(t *testing.T) {
	t.Parallel()
	away := &vaultclient.StatusError{Status: http.StatusServiceUnavailable}
	for name, c := range map[string]struct {
		path   string
		back   time.Duration
		fails  error
		status int
		took   time.Duration
		says   string
	}{
		"a failover before the look-up":  {"lookup", 8 * time.Second, away, 200, 8 * time.Second, `"real":1`},
		"a failover before the report":   {"report-leak", 8 * time.Second, away, 200, 8 * time.Second, `"real":1`},
		"no Vault":                       {"lookup", time.Hour, away, 503, Patience, "send its message again"},
		"too many unknown keys":          {"report-leak", time.Hour, &vaultclient.StatusError{Status: 429}, 503, Patience, "send its message again"},
		"a mount that takes no reports":  {"report-leak", time.Hour, &vaultclient.StatusError{Status: 404}, 503, 0, "report_leak=true"},
		"a policy that forbids look-ups": {"lookup", time.Hour, &vaultclient.StatusError{Status: 403}, 503, 0, "vault answered 403"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				start := time.Now()
				b.engine.fails = func(path string) error {
					if path == c.path && time.Since(start) < c.back {
						return c.fails
					}
					return nil
				}
				status, _ := b.found(match{Token: b.engine.key(record.StateActive)[0]})
				if took := time.Since(start); status != c.status || took != c.took || !strings.Contains(b.log.String(), c.says) {
					t.Errorf("%d after %s, and the log says %s", status, took, b.log.String())
				}
				if (len(b.engine.leaks) == 1) != (status == http.StatusOK) {
					t.Errorf("%d reports", len(b.engine.leaks))
				}
			})
		})
	}
}

// TestALeakIsReportedThoughGitHubHangsUp checks that a leak is reported even if GitHub
// does not wait for the answer.
func TestALeakIsReportedThoughGitHubHangsUp(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	r := b.github.Message("/", `[{"token":"`+b.engine.key(record.StateActive)[0]+`"}]`)
	ctx, hangUp := context.WithCancel(r.Context())
	hangUp()
	b.send(r.WithContext(ctx))
	if len(b.engine.leaks) != 1 {
		t.Error("the leak is not reported")
	}
}

// TestStrangersCannotFillTheMemory checks the limit for all messages together whose
// signatures are not checked yet.
func TestStrangersCannotFillTheMemory(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	handler, _ := b.handler.(*receiver)
	handler.unverified.Store(maxUnverified - 1)
	if w := b.send(b.github.Message("/", "[ ]")); w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
		t.Errorf("with no room: %d", w.Code)
	}
	if left := handler.unverified.Load(); left != maxUnverified-1 {
		t.Errorf("of a message that is done, %d bytes are counted", left-(maxUnverified-1))
	}
	handler.unverified.Store(0)
	if w := b.send(b.github.Message("/", "[ ]")); w.Code != http.StatusOK {
		t.Errorf("with room again: %d", w.Code)
	}
}

// must ends the test if there is an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
