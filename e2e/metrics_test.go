// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

var deployDir = filepath.Join("..", "deploy")

func deployed(t testing.TB, parts ...string) string {
	t.Helper()
	return harness.ReadFile(t, append([]string{deployDir}, parts...)...)
}

// metricsToken is a token for Prometheus, with the policy that is shipped.
func metricsToken(t testing.TB, m *mount) string {
	t.Helper()
	hcl := strings.ReplaceAll(policy(t, "metrics"), "apikeys/", m.path+"/")
	return newToken(t, m.srv, api.TokenCreateRequest{Policies: []string{writePolicy(t, m, "metrics", hcl)}, NoDefaultPolicy: true, Period: "1h"}).ClientToken
}

// replace replaces the first from in text, and fails the test if there is none.
func replace(t testing.TB, text, from, to string) string {
	t.Helper()
	if !strings.Contains(text, from) {
		t.Fatalf("the example has no %q", from)
	}
	return strings.Replace(text, from, to, 1)
}

// scrapeJobs returns the parts of the example configuration: the text before the jobs,
// the job for the engine, and the jobs for gateways and verifiers.
func scrapeJobs(t testing.TB) (global, engine, edge string) {
	t.Helper()
	config := deployed(t, "prometheus", "prometheus.yml")
	config = replace(t, config, "scrape_interval: 30s", "scrape_interval: 1s")
	config = replace(t, config, "evaluation_interval: 30s", "evaluation_interval: 1s")
	global, jobs, found := strings.Cut(config, "scrape_configs:\n")
	engine, edge, cut := strings.Cut(jobs, "  # The admin listeners")
	if !found || !cut {
		t.Fatal("the example has no scrape_configs, or none of gateways")
	}
	return global + "scrape_configs:\n", engine, "  # The admin listeners" + edge
}

// scrapeConfig returns the example configuration for an engine, with the addresses and
// files of the test.
func scrapeConfig(t testing.TB, m *mount) string {
	t.Helper()
	global, engine, _ := scrapeJobs(t)
	config := global + engine
	config = replace(t, config, "scheme: https", "scheme: http")
	config = replace(t, config, "/v1/apikeys/metrics", "/v1/"+m.path+"/metrics")
	config = replace(t, config, "/etc/prometheus/apikeys-token", "apikeys-token")
	config = replace(t, config, "vault.example.com:8200", strings.TrimPrefix(m.srv.Addr, "http://"))
	return replace(t, config, "mount: apikeys", "mount: "+m.path)
}

func TestPrometheusScrapesTheMetricsThroughVault(t *testing.T) {
	t.Parallel()
	harness.Tool(t, "prometheus", "on Debian: apt-get install prometheus")
	m := onDev(t)
	m.role("trading", "overlap_period", "1h")
	m.write("webhooks/siem", fields("url", harness.Away(t), "allow_private", true))
	first := m.key("acme", "trading")
	prometheus := harness.StartPrometheus(t, map[string]string{
		"prometheus.yml":    scrapeConfig(t, m),
		"apikeys.rules.yml": deployed(t, "prometheus", "apikeys.rules.yml"),
		"apikeys-token":     metricsToken(t, m) + "\n",
	})

	// Prometheus does not count an increase that came before its first scrape.
	sampled(t, prometheus, `apikeys_verifications_total{role="trading",code="COMPROMISED"}`, "0")
	for range 3 {
		m.accepts(first)
	}
	second := m.rotate("acme")
	m.accepts(second)
	m.accepts(first)
	m.rejects("MALFORMED", "nobody's")
	m.write("revoke/acme", fields("version", 1, "compromised", true))
	m.rejects("COMPROMISED", first)

	for expr, want := range map[string]string{
		`apikeys_verifications_total{role="trading",code="VALID"}`:                     "5",
		`apikeys_verifications_total{role="trading",code="COMPROMISED"}`:               "1",
		`apikeys_verifications_total{role="",code="MALFORMED"}`:                        "1",
		`apikeys_verifications_total{role="trading",code="RETIRED"}`:                   "0",
		`apikeys_rotations_total{role="trading",trigger="manual"}`:                     "1",
		`sum(apikeys_rotations_total)`:                                                 "1",
		`apikeys_transitions_total{type="version.activated"}`:                          "2",
		`apikeys_build_info{version="` + pluginVersion + `",commit="e2e"}`:             "1",
		`apikeys_outbox_depth{hook="siem"} > bool 0`:                                   "1",
		`count(apikeys_rollovers)`:                                                     "5",
		`sum(apikeys_cache_requests_total{cache="keys",result="hit"}) > bool 0`:        "1",
		`up{mount="` + m.path + `"}`:                                                   "1",
		`sum(increase(apikeys_verifications_total{code="COMPROMISED"}[10m])) > bool 0`: "1",
	} {
		sampled(t, prometheus, expr, want)
	}

	// The alert for a compromised key fires, and no rule has an error.
	sampled(t, prometheus, `ALERTS{alertname="ApikeysCompromisedKeyUsed",alertstate="firing"}`, "1")
	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Health, LastError string }
		}
	}
	eventually(t, 60*time.Second, func() error {
		if err := prometheus.Get("rules", nil, &rules); err != nil {
			return err
		}
		for _, group := range rules.Groups {
			for _, rule := range group.Rules {
				if rule.Health != "ok" {
					return fmt.Errorf("rule %s is %s: %s", rule.Name, rule.Health, rule.LastError)
				}
			}
		}
		return nil
	})
	if len(rules.Groups) == 0 {
		t.Error("Prometheus has no rules")
	}
	checkDashboard(t, prometheus, "apikeys.json", 10)

	// Prometheus learns the names of metrics, roles and codes, but not of keys.
	for _, label := range []string{"__name__", "role", "code", "type", "hook"} {
		var values []string
		must(t, prometheus.Get("label/"+label+"/values", nil, &values))
		for _, value := range values {
			if strings.Contains(value, "acme") || strings.Contains(value, m.info("acme").KeyID) {
				t.Errorf("label %s has %q", label, value)
			}
		}
	}
}

// sampled waits until a query has exactly one sample, with this value.
func sampled(t *testing.T, prometheus *harness.Prometheus, expr, want string) {
	t.Helper()
	eventually(t, 60*time.Second, func() error {
		samples, err := prometheus.Query(expr)
		if err == nil && (len(samples) != 1 || samples[0].Value != want) {
			err = fmt.Errorf("%s is %v, want %s", expr, samples, want)
		}
		return err
	})
}

// checkDashboard runs every query of a dashboard. None may fail, and at least want of
// them must return data.
func checkDashboard(t *testing.T, prometheus *harness.Prometheus, name string, want int) {
	t.Helper()
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	must(t, json.Unmarshal([]byte(deployed(t, "grafana", name)), &board))
	variables := strings.NewReplacer("$__rate_interval", "1m", "$__range", "6h", "$job", ".*", "$mount", ".*", "$instance", ".*", "$role", ".*")
	answered := 0
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			samples, err := prometheus.Query(variables.Replace(target.Expr))
			if err != nil {
				t.Errorf("panel %q: %v", panel.Title, err)
			}
			if len(samples) > 0 {
				answered++
			}
		}
	}
	if answered < want {
		t.Errorf("%d queries of %s have an answer, want %d", answered, name, want)
	}
}

func TestPromtoolIsContentWithMetricsRulesAndConfig(t *testing.T) {
	t.Parallel()
	harness.Tool(t, "promtool", "on Debian: apt-get install prometheus")
	m := onDev(t)
	m.role("trading", "overlap_period", "1h")
	apiKey := m.key("acme", "trading")
	m.rotate("acme")
	m.accepts(apiKey)

	scraper := m.as(metricsToken(t, m))
	a := scraper.call(http.MethodGet, "metrics", nil)
	if a.status != http.StatusOK || !strings.HasPrefix(a.text, "# HELP apikeys_") {
		t.Fatalf("metrics: %d %s", a.status, shorten(a.text))
	}
	if out, err := harness.Promtool(t, ".", a.text, "check", "metrics"); err != nil || out != "" {
		t.Errorf("promtool check metrics: %v\n%s", err, out)
	}
	if !strings.Contains(a.text, "apikeys_rollovers{health=") || !strings.Contains(a.text, "\napikeys_overlap_seconds_left_min 35") {
		t.Errorf("nothing of the rollover in:\n%s", a.text)
	}
	if out := m.cli("read", "-format=raw", m.path+"/metrics"); !strings.Contains(out, "\napikeys_build_info{") {
		t.Errorf("the CLI shows %s", shorten(out))
	}

	dir := filepath.Join(deployDir, "prometheus")
	for _, args := range [][]string{
		{"check", "rules", "apikeys.rules.yml"},
		{"test", "rules", "apikeys.rules.test.yml"},
		{"check", "rules", "apikeys-edge.rules.yml"},
		{"test", "rules", "apikeys-edge.rules.test.yml"},
		{"check", "config", "--syntax-only", "prometheus.yml"},
	} {
		if out, err := harness.Promtool(t, dir, "", args...); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

func TestMetricsPolicyReadsTheMetricsAndNothingElse(t *testing.T) {
	t.Parallel()
	m := onDev(t)
	scraper := m.as(metricsToken(t, m))
	got, err := fetch(httpClient, http.MethodGet, m.srv.Addr+"/v1/"+m.path+"/metrics", "", http.Header{"Authorization": {"Bearer " + scraper.token}})
	if media := got.fields.Get("Content-Type"); err != nil || got.status != http.StatusOK || !strings.HasPrefix(media, "text/plain; version=0.0.4") {
		t.Errorf("metrics: %d, %s, %v", got.status, media, err)
	}
	scraper.refuses(http.StatusForbidden, http.MethodGet, "metrics/x", nil) // everyRequest has the other paths
}
