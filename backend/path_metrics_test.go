// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/storetest"
)

func TestTheSeriesOfStoredRolesBeginAtZeroAfterAStart(t *testing.T) {
	t.Parallel()
	m, _ := mountWithAcme(t, nil)
	m.clock.Advance(time.Minute)
	m.reopen().shows(`apikeys_verifications_total{code="COMPROMISED",role="r"} 0`, `apikeys_reported_refusals_total{code="COMPROMISED",role="r"} 0`,
		`apikeys_start_time_seconds 1.76757126e+09`)
}

func TestMetricsTellWhatAMountDid(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("roles/trading", object{"overlap_period": "1h", "rollback_window": 0})
	m.write("roles/yearly", object{"rotation_period": "240h", "overlap_period": "1h"})
	first := m.made("keys/acme", object{fieldRole: "trading"})
	m.write("keys/globex", object{fieldRole: "yearly"})
	m.shows(
		`apikeys_transitions_total{type="key.created"} 2`, `apikeys_rotations_total{role="trading",trigger="manual"} 0`,
		`apikeys_rollovers{health="on_track"} 0`, `apikeys_verifications_total{code="COMPROMISED",role="trading"} 0`,
	)

	second := m.made("rotate/acme", object{})
	for _, apiKey := range []string{first, second, second} {
		m.write("verify", object{fieldAPIKey: apiKey})
	}
	m.write("verify", object{fieldBatchInput: []any{
		object{fieldAPIKey: second, fieldScopes: []any{"nothing:has:it"}},
		object{fieldAPIKey: "nonsense"},
		object{fieldAPIKey: second[:len(second)-1]},
		object{}, // not a verification
	}})
	before := only(m.scrape(), "apikeys_verifications")
	m.write("identify", object{fieldAPIKey: second})
	wantEqual(t, "verifications after identify", only(m.scrape(), "apikeys_verifications"), before)
	m.clock.Advance(30 * time.Second)
	m.shows(
		`apikeys_verifications_total{code="VALID",role="trading"} 3`,
		`apikeys_verifications_total{code="INSUFFICIENT_SCOPE",role="trading"} 1`,
		`apikeys_verifications_total{code="MALFORMED",role=""} 2`,
		`apikeys_rotations_total{role="trading",trigger="manual"} 1`,
		`apikeys_rollovers{health="on_track"} 1`, `apikeys_rollovers{health="unknown"} 0`, `apikeys_overlap_seconds_left_min 3570`,
	)

	m.write("revoke/acme", object{fieldVersion: 2, "compromised": true, "rotate": true})
	m.write("verify", object{fieldAPIKey: second})
	m.write("roles/trading/rotate", object{})
	m.write("sweep", object{})
	m.shows(
		`apikeys_verifications_total{code="COMPROMISED",role="trading"} 1`,
		`apikeys_rotations_total{role="trading",trigger="emergency"} 1`,
		`apikeys_rotations_total{role="trading",trigger="job"} 1`,
		`apikeys_rotations_total{role="trading",trigger="manual"} 1`,
		`apikeys_transitions_total{type="version.compromised"} 1`,
	)

	m.clock.Advance(240 * time.Hour)
	m.write("sweep", object{})
	m.shows(
		`apikeys_rotations_total{role="yearly",trigger="scheduled"} 1`, `apikeys_rotations_total{role="yearly",trigger="manual"} 0`,
		`apikeys_transitions_total{type="version.retiring"} 3`,
	)
	text := m.scrape()
	for _, want := range []string{`apikeys_cache_requests_total{cache="keys",result="hit"} `, `apikeys_tick_duration_seconds_count `} {
		if lines := only(text, want); lines == "" || strings.HasSuffix(lines, " 0") {
			t.Errorf("%s counts nothing: %q", want, lines)
		}
	}
	for _, key := range []string{"acme", "globex", m.keyID("acme")} {
		if strings.Contains(text, key) {
			t.Errorf("the metrics tell of the key %s", key)
		}
	}
}

func TestMetricsTellHowLateDueWorkIs(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("roles/hourly", object{"rotation_period": "1h", "overlap_period": "10m", "notify_before": 0})
	m.write("keys/acme", object{fieldRole: "hourly"})
	m.clock.Advance(time.Hour + 7*time.Minute)
	m.write("sweep", object{})
	m.shows(`apikeys_tick_lag_seconds 420`, `apikeys_tick_keys_total 1`)
	m.write("sweep", object{})
	m.shows(`apikeys_tick_lag_seconds 0`)
}

func TestMetricsAreAnsweredWhereRolloversCannotBeListed(t *testing.T) {
	t.Parallel()
	m, storage := faultyMount(t)
	storage.Inject(storetest.Fault{At: 1, Rest: true})
	text := m.scrape()
	if strings.Contains(text, "apikeys_rollovers{") || !strings.Contains(text, "apikeys_build_info{") {
		t.Errorf("answered\n%s", text)
	}
	wantMention(t, "the log", m.logs.String(), "without the rollovers")
}

func TestMetricsTellHowManyEventsWait(t *testing.T) {
	t.Parallel()
	m := newMount(t)
	m.write("roles/trading", object{})
	m.write("webhooks/siem", object{"url": "http://127.0.0.1:1/", "allow_private": true, "enabled": false})
	m.shows(`apikeys_outbox_depth{hook="siem"} 0`)
	m.write("keys/acme", object{fieldRole: "trading"})
	m.tell()
	if strings.Contains(m.scrape(), `apikeys_outbox_depth{hook="siem"} 0`) {
		t.Fatal("no event waits, although its receiver is disabled")
	}
}

func TestEachMountHasMetricsOfItsOwn(t *testing.T) {
	t.Parallel()
	one, other := newMount(t), newMount(t)
	one.write("roles/trading", object{})
	one.write("verify", object{fieldAPIKey: one.made("keys/acme", object{fieldRole: "trading"})})
	if text := other.scrape(); strings.Contains(text, "trading") {
		t.Errorf("one mount tells of another:\n%s", text)
	}
}
