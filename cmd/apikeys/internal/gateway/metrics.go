// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/githubleaks"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/version"
)

// metrics are the metrics of the gateway itself. No label has a value that a stranger
// can choose.
type metrics struct {
	registry *prometheus.Registry
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	reloads  *prometheus.CounterVec
	current  prometheus.Gauge
	lastGood prometheus.Gauge
	noVault  prometheus.Counter
	leaks    *githubleaks.Metrics
}

func newMetrics(logs *Logs) *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apikeys_gateway_requests_total", Help: "Decisions, by protocol, route and code.",
		}, []string{"protocol", "route", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "apikeys_gateway_request_duration_seconds", Help: "Time for a decision.",
			Buckets: []float64{0.00001, 0.00003, 0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10},
		}, []string{"protocol"}),
		reloads: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apikeys_gateway_config_reloads_total", Help: "Reloads of the configuration, by result.",
		}, []string{"result"}),
		noVault: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "apikeys_gateway_keys_without_vault_total", Help: "Requests that were refused because no vault block has the prefix of their key.",
		}),
		current: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "apikeys_gateway_config_last_reload_successful", Help: "0 if the last reload failed, and the previous configuration still applies.",
		}),
		lastGood: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "apikeys_gateway_config_last_reload_timestamp_seconds", Help: "Time of the last successful reload.",
		}),
	}
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "apikeys_gateway_build_info", Help: "Always 1; the labels tell the build.",
		ConstLabels: prometheus.Labels{"version": version.Version, "commit": version.Commit},
	})
	build.Set(1)
	m.reloads.WithLabelValues("success")
	m.reloads.WithLabelValues("failure")
	m.registry.MustRegister(m.requests, m.seconds, m.reloads, m.noVault, m.current, m.lastGood, build,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for name, s := range map[string]*stream{"stdout": &logs.stdout, "stderr": &logs.stderr} {
		m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "apikeys_gateway_log_lines_lost_total", Help: "Lines of the logs that could not be written, by stream.",
			ConstLabels: prometheus.Labels{"stream": name},
		}, func() float64 { return float64(s.lost.Load()) }))
	}
	m.leaks = githubleaks.NewMetrics(m.registry)
	return m
}

func (m *metrics) reloaded(now time.Time) {
	m.reloads.WithLabelValues("success").Inc()
	m.current.Set(1)
	m.lastGood.Set(float64(now.UnixMilli()) / 1000)
}

func (m *metrics) reloadFailed() {
	m.reloads.WithLabelValues("failure").Inc()
	m.current.Set(0)
}

// observe counts a request, and logs it if the access log asks for that. Neither the
// metrics nor the log get the key, the path, or any text that the client chose, except for the id in
// a key that is well-formed.
func (g *Gateway) observe(ctx context.Context, p *policy, protocol string, q *authRequest, d *decision, took time.Duration) {
	status := d.reason.Status()
	route := "none"
	if d.route != nil {
		route = d.route.Name
	}
	g.metrics.requests.WithLabelValues(protocol, route, string(d.reason)).Inc()
	g.metrics.seconds.WithLabelValues(protocol).Observe(took.Seconds())
	if d.noVault {
		g.metrics.noVault.Inc()
	}

	if p.AccessLog == LogOff || p.AccessLog == LogRefused && status == http.StatusOK {
		return
	}
	attrs := make([]slog.Attr, 0, 12)
	attrs = append(attrs,
		slog.String("protocol", protocol), slog.Int("status", status), slog.String("code", string(d.reason)), slog.String("route", route))
	if isMethod(q.method) {
		attrs = append(attrs, slog.String("method", q.method))
	}
	if q.client.IsValid() {
		attrs = append(attrs, slog.String("client", q.client.String()))
	}
	if d.vault != "" {
		attrs = append(attrs, slog.String("vault", d.vault))
	}
	if key := d.result.Key; key != nil {
		attrs = append(attrs, slog.String("key_id", key.KeyID), slog.String("name", key.Name))
	} else if d.keyID != "" {
		attrs = append(attrs, slog.String("key_id", d.keyID))
	}
	if v := d.result.Version; v != nil {
		attrs = append(attrs, slog.Int("version", v.Number), slog.String("state", d.result.State.String()))
	}
	attrs = append(attrs, slog.Int64("microseconds", took.Microseconds()))
	g.access.LogAttrs(ctx, slog.LevelInfo, "request", attrs...)
}
