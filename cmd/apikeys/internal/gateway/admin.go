// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// readiness is the answer of /-/ready.
type readiness struct {
	Ready    bool `json:"ready"`
	Draining bool `json:"draining"`
	// FeedAge is the time since the last good answer of Vault, in seconds; -1 if there
	// was none.
	FeedAge float64 `json:"feed_age_seconds"`
	// ConfirmedKeys are the cached keys that would be accepted without Vault.
	ConfirmedKeys int `json:"confirmed_keys"`
	CachedKeys    int `json:"cached_keys"`
	// UnusableVaults are the labels of the Vaults whose keys are not accepted. One usable Vault is
	// enough for Ready.
	UnusableVaults []string `json:"unusable_vaults,omitempty"`
	// ConfigCurrent is false while the files cannot be used, and an older configuration
	// is in force. That does not affect Ready.
	ConfigCurrent bool `json:"config_current"`
}

// ready reports whether known keys are accepted and the gateway is not draining.
func (g *Gateway) ready() bool { return g.health().Ready && !g.draining.Load() }

// admin returns the handler for probes and scrapes. Its listener should have an address
// that clients cannot reach.
func (g *Gateway) admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /-/healthy", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("healthy\n"))
	})
	mux.HandleFunc("GET /-/ready", func(w http.ResponseWriter, _ *http.Request) {
		health := g.health()
		answer := readiness{
			Draining: g.draining.Load(), FeedAge: health.FeedAge.Seconds(), UnusableVaults: g.vaults.unusable(),
			ConfirmedKeys: health.ConfirmedKeys, CachedKeys: health.CachedKeys, ConfigCurrent: !g.outdated.Load(),
		}
		if health.FeedAge < 0 {
			answer.FeedAge = -1
		}
		answer.Ready = health.Ready && !answer.Draining
		w.Header().Set("Content-Type", "application/json")
		if !answer.Ready {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(answer) // it fails if the client is gone
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(g.metrics.registry, promhttp.HandlerOpts{Timeout: 10 * time.Second}))
	return mux
}
