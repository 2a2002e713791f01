// SPDX-License-Identifier: MPL-2.0

package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/consumer"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

func claimAnswer(version int) string {
	return fmt.Sprintf(`{"data":{"api_key":%q,"key_id":"Exam9leKey1d","name":"acme","version":%d}}`, at(version), version)
}

func claimsFile(client *vaultclient.Client, path string) *consumer.Claims {
	claims := consumer.ClaimsFile(path)
	claims.Client = client
	return claims
}

// twoClaims returns an engine at which claim_1 and claim_2 bring these versions.
func twoClaims() *fakeEngine {
	return &fakeEngine{claims: map[string]string{"claim_1": claimAnswer(1), "claim_2": claimAnswer(2)}}
}

func redeem(t *testing.T, claims *consumer.Claims, code string, version int) {
	t.Helper()
	if key, err := claims.Redeem(t.Context(), code); err != nil || key.Version() != version || key.ID() != "Exam9leKey1d" {
		t.Errorf("%v, %v", key, err)
	}
}

// signed returns a message of a webhook.
func signed(t *testing.T, id, secret, body string, at time.Time) *http.Request {
	t.Helper()
	signer, err := standardwebhooks.NewWebhook(secret)
	must(t, err)
	signature, err := signer.Sign(id, at, []byte(body))
	must(t, err)
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(body))
	r.Header = http.Header{"Webhook-Id": {id}, "Webhook-Timestamp": {fmt.Sprint(at.Unix())}, "Webhook-Signature": {signature}}
	return r
}

func TestAClaimBringsTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		f := twoClaims()
		claims := consumer.NewClaims(f.client(t, vaultclient.Anonymous{}))
		s := w.source(func(c *consumer.Config) { c.Origin = claims })
		run(t, s)
		api := w.client(s)
		time.AfterFunc(3*time.Second, func() { redeem(t, claims, "claim_1", 1) })
		accepted(t, api)
		w.rotate(0)
		time.AfterFunc(3*time.Second, func() { redeem(t, claims, "claim_2", 2) }) // the webhook needs some time
		accepted(t, api)
		for _, request := range f.requests {
			if !strings.HasPrefix(request, "PUT /v1/apikeys/claim ") {
				t.Errorf("a client without a token sends %s", request)
			}
		}
		if _, err := claims.Redeem(t.Context(), "claim_2"); !errors.Is(err, consumer.ErrClaim) {
			t.Errorf("redeemed twice: %v", err)
		}
		f.mu.Lock()
		f.status = http.StatusServiceUnavailable
		f.mu.Unlock()
		if _, err := claims.Redeem(t.Context(), "claim_3"); !vaultclient.IsUnavailable(err) || strings.Contains(err.Error(), "claim_3") {
			t.Errorf("while Vault is sealed: %v", err)
		}
	})
}

func TestClaimsBeforeTheSourceAndAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		f := twoClaims()
		claims := consumer.NewClaims(f.client(t, vaultclient.Anonymous{}))
		redeem(t, claims, "claim_1", 1)
		var stored consumer.Key
		s := w.source(func(c *consumer.Config) {
			c.Origin = claims
			c.OnChange = func(_, next consumer.Key) { stored = next }
		})
		equal(t, "version %d", s.Current().Version(), 1)
		// A Fetch that ends after the next code was redeemed does not bring back the old
		// key.
		if got, err := claims.Fetch(t.Context()); err != nil || !got.Key.IsZero() {
			t.Errorf("a look brings %v, %v", got.Key, err)
		}
		synctest.Wait()
		var log bytes.Buffer
		s = w.source(logTo(&log), func(c *consumer.Config) {
			c.Origin, c.Initial = consumer.NewClaims(f.client(t, vaultclient.Anonymous{})), stored
		})
		run(t, s)
		settle(time.Hour)
		if status := post(t, w.client(s), "x"); status != http.StatusOK || log.Len() > 0 {
			t.Errorf("status %d, %s", status, log.String())
		}
	})
}

// TestClaimsInAFile: a second source and a second program have the key too, and a code is not used up
// where its key cannot be stored.
func TestClaimsInAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		f := twoClaims()
		client := f.client(t, vaultclient.Anonymous{})
		if _, err := claimsFile(client, t.TempDir()).Redeem(t.Context(), "claim_1"); err == nil || len(f.requests) > 0 {
			t.Errorf("a folder as the file: %v, %s", err, f.requests)
		}
		path := filepath.Join(t.TempDir(), "acme", "key.json")
		claims := claimsFile(client, path)
		first := w.source(func(c *consumer.Config) { c.Origin = claims })
		second := w.source(func(c *consumer.Config) { c.Origin = claims })
		redeem(t, claims, "claim_1", 1)
		if first.Current().Version() != 1 || second.Current().Version() != 1 {
			t.Errorf("the sources have %v and %v", first.Current(), second.Current())
		}
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%v, %v", info, err)
		}
		other := w.source(func(c *consumer.Config) { c.Origin = claimsFile(client, path) })
		if key, err := other.Key(t.Context()); err != nil || key.Version() != 1 || key.ID() != "Exam9leKey1d" {
			t.Errorf("after a restart: %v, %v", key, err)
		}
		w.rotate(0)
		redeem(t, claims, "claim_2", 2)
		accepted(t, w.client(other))
	})
}

// TestARedeemedKeyIsKeptIfTheEngineDoesNotWait: the code is used up then.
func TestARedeemedKeyIsKeptIfTheEngineDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const secret, body = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", `{"data":{"claim_code":"claim_1"}}`
		f := twoClaims()
		slow := roundTrip(func(r *http.Request) (*http.Response, error) {
			answer, err := f.RoundTrip(r)
			if pass(r.Context(), 2*time.Second) != nil {
				return nil, r.Context().Err()
			}
			return answer, err
		})
		client, err := vaultclient.New(vaultclient.Config{Address: "http://vault.test:8200", Auth: vaultclient.Anonymous{}, Transport: slow})
		must(t, err)
		claims := consumer.NewClaims(client)
		h, err := claims.Handler(nil, secret)
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		h.ServeHTTP(httptest.NewRecorder(), signed(t, "m1", secret, body, time.Now()).WithContext(ctx))
		equal(t, "version %d", newSource(t, consumer.Config{Origin: claims}).Current().Version(), 1)
	})
}

func TestTheHandlerRedeemsWhatIsSigned(t *testing.T) {
	const secret, other = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	f := twoClaims()
	path := filepath.Join(t.TempDir(), "key.json")
	claims := claimsFile(f.client(t, vaultclient.Anonymous{}), path)
	var log bytes.Buffer
	h, err := claims.Handler(slog.New(slog.NewTextHandler(&log, nil)), secret)
	must(t, err)
	send := func(id, secret, body string, at time.Time) int {
		t.Helper()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, signed(t, id, secret, body, at))
		return w.Code
	}
	message := func(code string) string {
		return `{"type":"version.activated","timestamp":"2026-01-01T12:00:00Z","data":{"key_id":"Exam9leKey1d","claim_code":"` + code + `"}}`
	}
	now := time.Now()
	must(t, os.Mkdir(path, 0o700)) // no key can be stored there
	if got := send("m1", secret, message("claim_1"), now); got != 503 || len(f.requests) > 0 {
		t.Errorf("no room for the key: status %d, %d requests", got, len(f.requests))
	}
	must(t, os.Remove(path))
	for _, step := range []struct {
		name, id, secret, body string
		at                     time.Time
		down                   bool
		want                   int
		redeems                int
	}{
		{"a forgery", "m1", other, message("claim_1"), now, false, 401, 0},
		{"an old message", "m1", secret, message("claim_1"), now.Add(-time.Hour), false, 401, 0},
		{"too long", "m1", secret, message(strings.Repeat("x", 1<<17)), now, false, 400, 0},
		{"no JSON", "m1", secret, "hello", now, false, 400, 0},
		{"no code", "m0", secret, `{"type":"key.created","data":{}}`, now, false, 204, 0},
		{"Vault is down", "m1", secret, message("claim_1"), now, true, 503, 1},
		{"it is back", "m1", secret, message("claim_1"), now, false, 204, 1},
		{"delivered twice", "m1", secret, message("claim_1"), now, false, 204, 0},
		{"the next", "m2", secret, message("claim_2"), now, false, 204, 1},
		{"a spent code", "m3", secret, message("claim_1"), now, false, 204, 1},
	} {
		f.mu.Lock()
		f.requests, f.status = nil, 0
		if step.down {
			f.status = 503
		}
		f.mu.Unlock()
		if got := send(step.id, step.secret, step.body, step.at); got != step.want || len(f.requests) != step.redeems {
			t.Errorf("%s: status %d, %d requests", step.name, got, len(f.requests))
		}
	}
	// Another program with the same file gets a message that the first one has handled.
	h, err = claimsFile(f.client(t, vaultclient.Anonymous{}), path).Handler(nil, secret)
	must(t, err)
	f.requests = nil
	if got := send("m2", secret, message("claim_2"), now); got != 204 || len(f.requests) > 0 {
		t.Errorf("delivered to another program: status %d, %s", got, f.requests)
	}
	equal(t, "version %d", newSource(t, consumer.Config{Origin: claims}).Current().Version(), 2)
	if strings.Contains(log.String(), "claim_1") || strings.Contains(log.String(), "secret-of") {
		t.Errorf("the log tells a secret: %s", log.String())
	}
	r := httptest.NewRecorder()
	h.ServeHTTP(r, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	if r.Code != http.StatusMethodNotAllowed {
		t.Errorf("GET: %d", r.Code)
	}
	for _, bad := range [][]string{nil, {""}, {"whsec_!"}} {
		if _, err := claims.Handler(nil, bad...); err == nil {
			t.Errorf("secrets %q are taken", bad)
		}
	}
}
