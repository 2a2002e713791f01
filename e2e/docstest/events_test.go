// SPDX-License-Identifier: MPL-2.0

package docstest

import (
	"bytes"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	eventsPage   = "docs/reference/events.md"
	receiversDir = "docs/how-to/examples/webhook-receiver"
)

// TestDocsEventsAreThoseOfTheCode compares the table of types with those that
// the engine names where it refuses a filter, and the fields of messages with
// those of messages that it sends.
func TestDocsEventsAreThoseOfTheCode(t *testing.T) {
	t.Parallel()
	listed := captures("(?m)^\\| `([a-z_]+\\.[a-z_]+)` \\|", section(t, eventsPage, "\n## Types\n", "\n## "))
	m := newMount(t)

	_, err := m.Client.Logical().WriteWithContext(t.Context(), "apikeys/webhooks/bad", map[string]any{"url": harness.Away(t), "allow_private": true, "events": "none.such"})
	if err == nil {
		t.Fatal("a filter that matches no event is accepted")
	}
	_, rest, _ := strings.Cut(err.Error(), "there are ")
	declared := regexp.MustCompile(`[a-z_]+\.[a-z_]+`).FindAllString(rest, -1)
	if !slices.Equal(declared, listed) {
		t.Errorf("%s lists the events\n%v, the engine has\n%v", eventsPage, listed, declared)
	}

	var mu sync.Mutex
	seen := map[string]bool{}
	claim := ""
	secret := "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	receiver := httptest.NewServer(harness.Receiver(func(header http.Header, body []byte) int {
		var message struct {
			Type, Timestamp string
			Data            map[string]any
		}
		if err := harness.ReadMessage(secret, header, body, &message); err != nil {
			t.Errorf("a message: %v", err)
		}
		mu.Lock()
		defer mu.Unlock()
		for name := range message.Data {
			seen[name] = true
		}
		if code, ok := message.Data["claim_code"].(string); ok && message.Data["version"] == float64(2) {
			claim = code
		}
		seen[message.Type] = true
		return http.StatusOK
	}))
	t.Cleanup(receiver.Close)
	hook := map[string]any{"url": receiver.URL, "allow_private": true, "secret": secret}
	m.write("webhooks/all", hook)
	hook["deliver"] = "claim"
	m.write("webhooks/claims", hook)
	m.write("webhooks/all/test", nil)
	m.write("roles/partner", map[string]any{"overlap_period": "1h"})
	m.write("keys/acme", map[string]any{"role": "partner", "custom_metadata": map[string]any{"tier": "gold"}})
	m.write("rotate/acme", map[string]any{"reason": "test"})
	await := func(what string, came func() bool) {
		t.Helper()
		harness.Eventually(t, 30*time.Second, 50*time.Millisecond, func() error {
			mu.Lock()
			defer mu.Unlock()
			if !came() {
				return errors.New(what + " has not come")
			}
			return nil
		})
	}
	var code string
	await("a claim code", func() bool { code = claim; return code != "" })
	m.write("claim", map[string]any{"code": code})
	await("claim.redeemed", func() bool { return seen["claim.redeemed"] })
	mu.Lock()
	defer mu.Unlock()
	cells := captures("(?m)^\\| (`[^|]*) \\|", section(t, eventsPage, "`data` has the fields that apply:", "\n## "))
	documented := captures("`([a-z_]+)`", strings.Join(cells, " "))
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		if !strings.Contains(name, ".") && !slices.Contains(documented, name) {
			t.Errorf("%s does not tell of the field %q of messages", eventsPage, name)
		}
	}
	for _, name := range documented {
		if !seen[name] && name != "truncated" && name != "events_missed" {
			t.Errorf("%s tells of the field %q, which no message had", eventsPage, name)
		}
	}
}

// TestDocsHealthIsThatOfTheCode compares the tables of health values with the
// answer that the engine declares.
func TestDocsHealthIsThatOfTheCode(t *testing.T) {
	t.Parallel()
	declared := captures(`([a-z]+(?:_[a-z]+)*)`, strings.ReplaceAll(description(t, "rollovers/:name", "health"), " or ", " "))
	if len(declared) == 0 {
		t.Fatal("rollovers/:name declares no health")
	}
	for page, head := range map[string]string{rolloversPage: "\n| health | when |\n", "docs/how-to/watch-a-rollover.md": "\n| `health` | what to do |\n"} {
		listed := captures("(?m)^\\| `([a-z_]+)` \\|", section(t, page, head, "\n\n"))
		if !slices.Equal(declared, listed) {
			t.Errorf("%s lists the health %v, the engine has %v", page, listed, declared)
		}
	}
}

// TestDocsReceiversCheckMessages sends each example receiver messages that it must
// accept, and others that it must refuse.
func TestDocsReceiversCheckMessages(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(harness.Checkout(t), receiversDir)
	built := filepath.Join(t.TempDir(), "receiver")
	if out, err := exec.Command("go", "build", "-o", built, dir).CombinedOutput(); err != nil {
		t.Fatalf("build the receiver in Go: %v\n%s", err, out)
	}
	for name, args := range map[string][]string{
		"go": {built}, "node": {"node", filepath.Join(dir, "receiver.mjs")}, "python": {"python3", filepath.Join(dir, "receiver.py")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(args[0]); err != nil {
				harness.Missing(t, "%s is not installed, so its receiver is not tested", args[0])
			}
			checkReceiver(t, args)
		})
	}
}

func checkReceiver(t *testing.T, args []string) {
	t.Helper()
	work, url := t.TempDir(), ""
	harness.StartProgram(t, harness.ProgramOptions{Bin: args[0], Args: args[1:], Dir: work, Ready: func() error {
		content, _ := os.ReadFile(filepath.Join(work, "receiver.url"))
		if url = strings.TrimSpace(string(content)); !bytes.HasSuffix(content, []byte("\n")) {
			return errors.New("the receiver has not written its URL")
		}
		return nil
	}})
	const secret, other = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	const body = `{"type":"webhook.test","timestamp":"2026-01-01T12:00:00Z","data":{"webhook":"é"}}`
	sign := func(secret, id string, at time.Time) string {
		wh, err := standardwebhooks.NewWebhook(secret)
		must(t, err)
		signature, err := wh.Sign(id, at, []byte(body))
		must(t, err)
		return signature
	}
	send := func(what, id, body, signature string, at time.Time, want int) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
		must(t, err)
		req.Header.Set("webhook-id", id)
		req.Header.Set("webhook-timestamp", strconv.FormatInt(at.Unix(), 10))
		req.Header.Set("webhook-signature", signature)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		_ = res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%s: status %d, want %d", what, res.StatusCode, want)
		}
	}
	now := time.Now()
	send("without a secret", "a_1", body, sign(secret, "a_1", now), now, http.StatusServiceUnavailable)
	must(t, os.WriteFile(filepath.Join(work, "webhook-secret"), []byte(secret), 0o600))
	send("a good message", "a_1", body, sign(secret, "a_1", now), now, http.StatusNoContent)
	send("its repetition", "a_1", body, sign(secret, "a_1", now), now, http.StatusNoContent)
	send("two signatures", "a_2", body, sign(other, "a_2", now)+" "+sign(secret, "a_2", now), now, http.StatusNoContent)
	send("another secret", "a_3", body, sign(other, "a_3", now), now, http.StatusUnauthorized)
	send("another id", "a_3", body, sign(secret, "a_4", now), now, http.StatusUnauthorized)
	send("another body", "a_3", body+" ", sign(secret, "a_3", now), now, http.StatusUnauthorized)
	old := now.Add(-10 * time.Minute)
	send("an old message", "a_3", body, sign(secret, "a_3", old), old, http.StatusUnauthorized)
	send("no signature", "a_3", body, "", now, http.StatusUnauthorized)

	if events := harness.ReadFile(t, work, "events.log"); events != strings.Repeat(body+"\n", 2) {
		t.Errorf("events.log holds %q, want two messages", events)
	}
}
