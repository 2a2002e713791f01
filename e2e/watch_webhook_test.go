// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net/http"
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

func TestWebhooksThatCannotBeOrAreNotThere(t *testing.T) {
	t.Parallel()
	m := onDev(t)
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

	m.write("webhooks/all", fields("url", url))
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
