// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// nodeReceiver is the receiver of testdata/webhook-receiver, which verifies
// with the package standardwebhooks for Node.
type nodeReceiver struct {
	t               testing.TB
	node, dir, addr string
	program         *harness.Program
}

// nodeMessage is a line that the receiver prints for a request.
type nodeMessage struct {
	message
	Refused    bool  `json:"refused"`
	Accepted   bool  `json:"accepted"`
	SignedBy   []int `json:"signed_by"`
	Signatures int   `json:"signatures"`
}

// needsNode returns the receiver, with its packages installed from the lockfile. If
// that is not possible it skips the test, or fails it where nothing may be missing.
func needsNode(t testing.TB) *nodeReceiver {
	t.Helper()
	r := &nodeReceiver{t: t, node: harness.Tool(t, "node", "on Debian: apt-get install nodejs npm"), dir: harness.NewDir(t), addr: harness.FreeAddr(t)}
	for _, name := range []string{"package.json", "package-lock.json", ".npmrc", "receiver.mjs"} {
		writeFile(t, r.dir, name, harness.ReadFile(t, "testdata", "webhook-receiver", name))
	}
	install := exec.CommandContext(t.Context(), "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")
	install.Dir = r.dir
	if said, err := install.CombinedOutput(); err != nil {
		harness.Missing(t, "no receiver in another language to test with: npm ci: %v\n%s", err, said)
	}
	return r
}

// start starts the receiver with its secrets, on the port that it had before.
func (r *nodeReceiver) start(secrets ...string) {
	r.t.Helper()
	_, port, _ := strings.Cut(r.addr, ":")
	r.program = harness.StartProgram(r.t, harness.ProgramOptions{
		Bin: r.node, Args: append([]string{"receiver.mjs", port}, secrets...), Dir: r.dir, Ready: func() error { return r.behaves(`{}`) },
	})
}

// kill ends the receiver as a crash would.
func (r *nodeReceiver) kill() {
	r.t.Helper()
	r.program.Signal(r.t, syscall.SIGKILL)
	r.program.Wait(r.t, 10*time.Second)
}

func (r *nodeReceiver) url() string { return "http://" + r.addr + "/" }

// behaves sets how the receiver answers from now on.
func (r *nodeReceiver) behaves(how string) error {
	_, err := fetch(httpClient, http.MethodPost, r.url()+"behave", how, nil)
	return err
}

// all are the requests so far. The log has those of earlier starts too.
func (r *nodeReceiver) all() (requests []nodeMessage) {
	for line := range strings.Lines(r.program.Log()) {
		var m nodeMessage
		if json.Unmarshal([]byte(line), &m) == nil && m.ID != "" {
			requests = append(requests, m)
		}
	}
	return requests
}

// accepted are the messages that were accepted, each id once.
func (r *nodeReceiver) accepted() []message {
	var list []message
	for _, m := range r.all() {
		if m.Accepted && !slices.ContainsFunc(list, func(o message) bool { return o.ID == m.ID }) {
			list = append(list, m.message)
		}
	}
	return list
}

// seen waits for a request for which the function which returns true, and returns it.
// It ignores requests before the index first.
func (r *nodeReceiver) seen(what string, first int, which func(nodeMessage) bool) nodeMessage {
	r.t.Helper()
	var found nodeMessage
	eventually(r.t, 30*time.Second, func() error {
		for _, m := range r.all()[first:] {
			if which(m) {
				found = m
				return nil
			}
		}
		return fmt.Errorf("no %s among %d requests", what, len(r.all()))
	})
	return found
}

// webhookSecret returns a signing secret that is valid but easy to guess.
func webhookSecret(fill string) string {
	return "whsec_" + base64.StdEncoding.EncodeToString([]byte(strings.Repeat(fill, 32)))
}

func TestAReceiverInAnotherLanguageIsToldEverythingInOrder(t *testing.T) {
	t.Parallel()
	r := needsNode(t)
	m := onRaft(t)
	m.role("trading")
	first, second := webhookSecret("a"), webhookSecret("b")
	r.start(first)
	m.write("webhooks/node", fields("url", r.url(), "allow_private", true, "secret", first, "keys", []string{"acme*"}))
	if test := m.write("webhooks/node/test", nil); test["delivered"] != true || test["status"] != 204.0 || test["result"] != "delivered" {
		t.Errorf("the test message: %v", test)
	}
	if m := r.seen("test message", 0, func(m nodeMessage) bool { return m.Type == "webhook.test" }); m.Signatures != 1 || m.Data["webhook"] != "node" {
		t.Errorf("the test message arrived as %+v", m)
	}

	m.key("acme", "trading", "custom_metadata", fields("owner", "blue"))
	told := r.seen("version.activated", 0, func(m nodeMessage) bool { return m.Type == "version.activated" })
	metadata, _ := told.Data["custom_metadata"].(map[string]any)
	if told.text("name") != "acme" || told.text("role") != "trading" || metadata["owner"] != "blue" || told.Data["version"] != 1.0 {
		t.Errorf("a message: %+v", told)
	}

	// The receiver is down, then answers with errors, then is too slow. All events of
	// that time arrive once it works again.
	r.kill()
	m.rotate("acme")
	failedWith := func(result string) {
		t.Helper()
		eventually(t, 40*time.Second, func() error {
			for _, d := range m.hookInfo("node").Deliveries {
				if strings.HasPrefix(d.Result, result) {
					return nil
				}
			}
			return fmt.Errorf("no delivery has failed with %s: %+v", result, m.hookInfo("node").Deliveries)
		})
	}
	failedWith("connect")
	r.start(first)
	must(t, r.behaves(`{"status": 500}`))
	m.key("acme2", "trading") // a new key, whose first message need not wait for a retry
	failedWith("status 500")
	must(t, r.behaves(`{"slow": true}`))
	m.key("acme3", "trading")
	failedWith("timeout")
	must(t, r.behaves(`{}`))
	// A message that has failed twice is tried again only in five minutes. Enabling the
	// webhook again makes that happen at once.
	m.must(http.MethodPatch, "webhooks/node", fields("enabled", false))
	m.must(http.MethodPatch, "webhooks/node", fields("enabled", true))
	for _, name := range []string{"acme", "acme2", "acme3"} {
		id := m.info(name).KeyID
		eventually(t, 30*time.Second, func() error { return sameAsHistory(m.history(name), byKey(r.accepted(), id)) })
	}

	// The secret is rotated with an overlap, as our own keys are.
	issued.add(first, "the first secret of a webhook")
	issued.add(second, "the second secret of a webhook")
	m.write("webhooks/node", fields("secret", second, "secret_overlap_period", "1h"))
	at := len(r.all())
	m.rotate("acme2")
	r.seen("message with two signatures", at, func(m nodeMessage) bool { return m.Accepted && m.Signatures == 2 && slices.Equal(m.SignedBy, []int{0}) })
	r.kill()
	r.start(second)
	at = len(r.all())
	m.rotate("acme3")
	r.seen("message that the new secret signed", at, func(m nodeMessage) bool { return m.Accepted && m.Signatures == 2 })
	m.write("webhooks/node", fields("secret", webhookSecret("c"), "secret_overlap_period", 0))
	at = len(r.all())
	m.write("webhooks/node/test", nil)
	// The first secret is still within its overlap, but the second, which the receiver has, is not.
	r.seen("refusal", at, func(m nodeMessage) bool { return m.Refused })

	if h := m.hookInfo("node"); !h.Enabled || h.DisabledReason != "" || h.Dropped != 0 || h.Failed != 0 {
		t.Errorf("the webhook in the end: %+v", h)
	}
}
