// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

// TestPrometheusWatchesTheEdge scrapes a gateway that is well, one that has never
// reached Vault, and a server without metrics, by the example configuration.
func TestPrometheusWatchesTheEdge(t *testing.T) {
	t.Parallel()
	harness.Tool(t, "prometheus", "on Debian: apt-get install prometheus")
	e := gatewayEdge(t)
	apiKey := e.m.key("acme", "partner", "scopes", "orders:read")

	away := newLine(t, strings.TrimPrefix(e.m.srv.Addr, "http://"))
	away.setCut(true)
	lost := harness.FreeAddr(t)
	config := strings.NewReplacer(e.http, harness.FreeAddr(t), e.grpc, harness.FreeAddr(t), e.admin, lost, e.vault.addr, away.addr).
		Replace(e.fit(docsFile(t, "gateway.hcl")))
	e.launch(e.file("lost.hcl", config), lost+"/-/healthy")
	bare := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(bare.Close)

	global, _, edge := scrapeJobs(t)
	edge = replace(t, edge, "gateway-1.example.com:9182", e.admin)
	edge = replace(t, edge, "gateway-2.example.com:9182", lost)
	edge = replace(t, edge, "orders-1.example.com:9090", bare.Listener.Addr().String())
	prometheus := harness.StartPrometheus(t, map[string]string{
		"prometheus.yml":         global + edge,
		"apikeys-edge.rules.yml": deployed(t, "prometheus", "apikeys-edge.rules.yml"),
	})
	eventually(t, 60*time.Second, func() error {
		e.asks(http.StatusOK, apiKey)
		e.asks(http.StatusUnauthorized, "nobody's")
		samples, err := prometheus.Query(`count(rate(apikeys_verifier_verifications_total{code="VALID"}[1m]) > 0)`)
		if err == nil && len(samples) != 1 {
			err = fmt.Errorf("not scraped yet: %v", samples)
		}
		return err
	})
	// An alert is pending at first. promtool tests that it fires in time.
	for alert, instance := range map[string]string{"ApikeysEdgeNotReady": lost, "ApikeysEdgeDown": bare.Listener.Addr().String()} {
		eventually(t, 60*time.Second, func() error {
			samples, err := prometheus.Query(`ALERTS{alertname="` + alert + `"}`)
			if err == nil && (len(samples) != 1 || samples[0].Labels["instance"] != instance) {
				err = fmt.Errorf("%s is raised by %v, want %s alone", alert, samples, instance)
			}
			return err
		})
	}
	checkDashboard(t, prometheus, "apikeys-edge.json", 15)
}
