// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

func TestAClaimGivesTheNewKeyOnceToAClientWithoutAToken(t *testing.T) {
	t.Parallel()
	m := onRaft(t)
	m.role("trading", "overlap_period", "1h")
	m.key("other", "trading")
	m.key("acme", "trading", "custom_metadata", fields("owner", "blue"))
	partner, operator := startReceiver(t, nil), startReceiver(t, nil)
	partner.hook(m, "partner", "deliver", "claim", "events", []string{"version.activated"}, "metadata", fields("owner", "blue"))
	operator.hook(m, "operator", "events", []string{"claim.*", "version.activated"})
	m.rotate("other")
	v2 := m.rotate("acme")
	code := partner.waitFor("version.activated").text("claim_code")
	issued.add(code, aClaimCode)
	if operator.waitFor("version.activated").Data["claim_code"] != nil {
		t.Error("a webhook with deliver=event was given a claim code")
	}

	stranger := m.as("")
	got := stranger.write("claim", fields("code", code))
	if got["api_key"] != v2 || got["version"] != 2.0 || got["name"] != "acme" {
		t.Errorf("the claim answered version %v of %v", got["version"], got["name"])
	}

	// A used code is answered like an unknown one, and an event reports the attempt.
	again := stranger.call(http.MethodPost, "claim", fields("code", code))
	for _, unknown := range []string{code[:len(code)-4] + "AAAA", "junk"} {
		if a := stranger.call(http.MethodPost, "claim", fields("code", unknown)); again.status != http.StatusBadRequest || a.status != again.status || !slices.Equal(a.errs, again.errs) {
			t.Errorf("used: %d %v, unknown: %d %v", again.status, again.errs, a.status, a.errs)
		}
	}
	for _, event := range []string{"claim.redeemed", "claim.reused"} {
		if told := operator.waitFor(event); told.text("name") != "acme" || told.Data["version"] != 2.0 {
			t.Errorf("%s: %+v", event, told)
		}
	}
	if all := partner.messages(); len(all) != 1 {
		t.Errorf("the filter let %d messages through", len(all))
	}

	// A code for a version that has ended is answered in the same way.
	code, _ = m.write("handover/acme", nil)["code"].(string)
	issued.add(code, aClaimCode)
	m.write("revoke/acme", fields("all", true, "force", true))
	stranger.refuses(again.status, http.MethodPost, "claim", fields("code", code), again.errs...)
}

// delivers sends a test message to a webhook, and checks the result.
func (m *mount) delivers(hook, result string) {
	m.t.Helper()
	began := time.Now()
	got := m.write("webhooks/"+hook+"/test", nil)
	if got["result"] != result || got["delivered"] != (result == "delivered") {
		m.t.Errorf("%s: %v, want %s", hook, got, result)
	}
	if took := time.Since(began); took > 25*time.Second {
		m.t.Errorf("%s took %s", hook, took)
	}
	if last := m.hookInfo(hook).Deliveries[0]; last.Type != "webhook.test" || last.Result != result {
		m.t.Errorf("%s remembers %+v, want %s", hook, last, result)
	}
}

func TestAReceiverThatMisbehavesHoldsNothingUp(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		result  string
	}{
		"longheader": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Long", strings.Repeat("x", 1<<20))
		}, "header_too_large"},
		"silent": {func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "timeout"},
		"hangsup": {func(w http.ResponseWriter, _ *http.Request) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_ = conn.Close()
			}
		}, "connection_lost"},
		"nohttp": {func(w http.ResponseWriter, _ *http.Request) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_, _ = conn.Write([]byte("SSH-2.0-nobody\r\n\r\n"))
				_ = conn.Close()
			}
		}, "bad_answer"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body) // only then a server sees that the client has gone
				c.handler(w, r)
			}))
			t.Cleanup(server.Close)
			one := *m
			one.t = t
			one.write("webhooks/"+name, fields("url", server.URL, "allow_private", true, "keys", []string{"nobody"}))
			one.delivers(name, c.result)
		})
	}

	// Other webhooks still get their messages, and verifying does not wait.
	good := startReceiver(t, nil)
	good.hook(m, "good")
	began := time.Now()
	m.accepts(m.key("acme", "trading"))
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("a key took %s to make and verify", took)
	}
	good.tellsHistoryOf(m, 20*time.Second, "acme")
}

func TestAFilterThatMatchesNothingTellsNothing(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	m.role("trading")
	m.role("other")
	const bad = http.StatusBadRequest
	url := harness.NamedAway(t)
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "events", []string{"nothing.*"}), "events", "nothing.*", "version.activated")
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "events", []string{"key.*", "key.*"}), "events", "twice")
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "roles", []string{"a b"}), "roles")
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "deliver", "everything"), "deliver", "event", "claim")
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "secret", "whsec_short"), "secret")
	m.refuses(bad, http.MethodPost, "webhooks/new", fields("url", url, "secret", "no prefix"), "secret", "whsec_")
	m.refuses(http.StatusNotFound, http.MethodPatch, "webhooks/absent", fields("url", url), "absent")
	m.refuses(http.StatusNotFound, http.MethodPost, "webhooks/absent/test", map[string]any{}, "absent")

	nobody, keyed, all := startReceiver(t, nil), startReceiver(t, nil), startReceiver(t, nil)
	nobody.hook(m, "nobody", "roles", []string{"no-such-role"}, "metadata", fields("owner", "*"))
	keyed.hook(m, "keyed", "keys", []string{"acme"}, "events", []string{"key.*"})
	all.hook(m, "all")
	m.key("acme", "trading")
	m.key("other", "other")
	all.tellsHistoryOf(m, 20*time.Second, "acme", "other")
	keyed.waitFor("key.created")
	if got := nobody.messages(); len(got) != 0 || m.hookInfo("nobody").Pending != 0 {
		t.Errorf("a filter that matches nothing let %d messages through", len(got))
	}
	if got := keyed.messages(); len(got) != 1 || got[0].Type != "key.created" || got[0].text("name") != "acme" {
		t.Errorf("a filter for key.* of acme let through: %+v", got)
	}
	for range 2 {
		m.must(http.MethodDelete, "webhooks/all", nil)
	}
	if a := m.call(http.MethodGet, "webhooks/all", nil); a.status != http.StatusNotFound {
		t.Errorf("a deleted webhook: %d", a.status)
	}
}

const allOfAWebhook = `{
	"url": "RECEIVER?tenant=1",
	"events": ["version.*", "key.created"],
	"roles": ["trading", "a*"],
	"keys": ["acme-*"],
	"metadata": {"owner": "blue", "region": "eu-*"},
	"deliver": "claim",
	"allow_private": true,
	"enabled": false
}`

func TestWhatTerraformWritesToAWebhookReadsBackEqual(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	all := strings.Replace(allOfAWebhook, "RECEIVER", harness.NamedAway(t), 1)
	m.must(http.MethodPut, "webhooks/plain", fields("url", harness.NamedAway(t), "enabled", false))
	plain := m.read("webhooks/plain")
	m.generic("webhooks/full", all)
	m.generic("webhooks/full", all)
	m.differsFrom("webhooks/full", all, plain, "enabled") // plain is disabled too, so that it gets no messages

	// The secret is never read back: data_json that holds it needs
	// ignore_absent_fields.
	secret := webhookSecret("t")
	issued.add(secret, "the secret of a webhook")
	for range 2 {
		m.must(http.MethodPut, "webhooks/full", fields("secret", secret, "secret_overlap_period", "1h"))
		read := m.read("webhooks/full")
		for _, field := range []string{"secret", "secrets", "secret_overlap_period"} {
			if read[field] != nil {
				t.Errorf("webhooks/full reads %s", field)
			}
		}
	}

	// What is left out keeps its value, and null restores the default.
	m.generic("webhooks/full", `{"roles": [], "metadata": {}, "deliver": "event"}`)
	m.readsBack("webhooks/full", `{"events": ["version.*", "key.created"], "keys": ["acme-*"], "enabled": false, "allow_private": true}`)
	m.must(http.MethodPatch, "webhooks/full", fields("events", nil, "keys", nil, "allow_private", nil))
	m.readsBack("webhooks/full", `{"events": ["*"], "keys": [], "allow_private": false, "enabled": false, "disabled_reason": "an operator disabled it"}`)
	if got := m.list("webhooks"); !slices.Equal(got, []string{"full", "plain"}) {
		t.Errorf("webhooks: %v", got)
	}
}
