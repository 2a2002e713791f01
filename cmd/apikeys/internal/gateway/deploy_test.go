// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/deploytest"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierprom"
)

// edgeSeries returns the series of a gateway, which include those of every verifier.
func edgeSeries(t *testing.T) deploytest.Series {
	t.Helper()
	g := newTestGateway(t, testConfig)
	v, err := verifier.New(verifier.Config{Engine: struct{ verifier.Engine }{}, Name: "edge"})
	must(t, err)
	g.metrics.registry.MustRegister(verifierprom.NewCollector(v))
	for _, reason := range Reasons() {
		g.metrics.requests.WithLabelValues(ListenHTTP, "orders", string(reason))
	}
	g.metrics.seconds.WithLabelValues(ListenHTTP)
	families, err := g.metrics.registry.Gather()
	must(t, err)
	return deploytest.SeriesOf("../../../..", families)
}

func TestEdgeAlertsAskForWhatThereIs(t *testing.T) {
	t.Parallel()
	edgeSeries(t).CheckAlerts(t, "apikeys-edge")
}

func TestTheEdgeDashboardAsksForWhatThereIs(t *testing.T) {
	t.Parallel()
	edgeSeries(t).CheckDashboard(t, "apikeys-edge.json")
}
