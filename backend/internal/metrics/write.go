// SPDX-License-Identifier: MPL-2.0

package metrics

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	dto "github.com/prometheus/client_model/go"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

// ContentType is the content type of what Write writes.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// maxHooks bounds the webhooks with a series of their own; the others share one.
const maxHooks = 1000

// Sources are functions that return what is under way at a scrape. Those that are nil are left
// out. Only Roles, Rollovers and Incidents may read storage.
type Sources struct {
	// Roles returns the names of the stored roles. It is called until it has succeeded once.
	Roles     func(ctx context.Context) ([]string, error)
	Rollovers Rollovers
	// Incidents returns how many incidents are in each state.
	Incidents func(ctx context.Context) (map[string]int, error)
	// Outbox returns how many events wait for each webhook.
	Outbox func() map[string]int
	// Verifiers returns how many verifiers are alive.
	Verifiers func() int
	// Caches returns how the caches of the store are used.
	Caches func() []store.CacheUse
}

// Write writes all metrics. If the roles, the rollovers or the incidents cannot be read, it leaves
// them out and returns the reason as incomplete.
func (m *Metrics) Write(ctx context.Context, w io.Writer, s Sources) (incomplete, err error) {
	m.sources.Store(&s)
	incomplete = errors.Join(m.beginRoles(ctx, s.Roles), m.judgeRollovers(ctx, s.Rollovers), m.countIncidents(ctx, s.Incidents))
	families, err := m.gather()
	if err != nil {
		return incomplete, fmt.Errorf("gather the metrics: %w", err)
	}
	encoder := expfmt.NewEncoder(w, expfmt.NewFormat(expfmt.TypeTextPlain))
	for _, family := range families {
		if err := encoder.Encode(family); err != nil {
			return incomplete, fmt.Errorf("write the metrics: %w", err)
		}
	}
	return incomplete, nil
}

// beginRoles begins the series of the stored roles at 0. Prometheus sees no increase in a series that
// appears with its first count.
func (m *Metrics) beginRoles(ctx context.Context, list func(ctx context.Context) ([]string, error)) error {
	if list == nil || m.listed.Load() {
		return nil
	}
	names, err := list(ctx)
	for _, name := range names {
		m.role(name)
	}
	m.listed.Store(err == nil)
	return err
}

// countIncidents sets open to what count returns.
func (m *Metrics) countIncidents(ctx context.Context, count func(ctx context.Context) (map[string]int, error)) error {
	if count == nil {
		return nil
	}
	open, err := count(ctx)
	if err != nil {
		m.open.Store(nil)
		return err
	}
	m.open.Store(&open)
	return nil
}

func (m *Metrics) gather() ([]*dto.MetricFamily, error) { return m.registry.Gather() }

// gauges collects the metrics that are read at each scrape and not counted.
type gauges struct{ m *Metrics }

var (
	rolloversDesc = prometheus.NewDesc(prefix+"rollovers",
		fmt.Sprintf("Rollovers under way by health, at most %s old. Those beyond the first %d, or %s of judging, are unknown.", sampleLife, maxJudged, maxTime),
		[]string{"health"}, nil)
	blockedDesc = prometheus.NewDesc(prefix+"rotations_blocked", "Keys whose next rotation waits, of the rollovers that were judged.", nil, nil)
	overlapDesc = prometheus.NewDesc(prefix+"overlap_seconds_left_min",
		"Time until the first superseded version is no longer accepted, of the rollovers that were judged. Absent where no overlap is under way.", nil, nil)
	outboxDesc = prometheus.NewDesc(prefix+"outbox_depth",
		"Events that wait to be delivered, by webhook.", []string{"hook"}, nil)
	verifiersDesc = prometheus.NewDesc(prefix+"verifiers_live",
		"Verifiers at the edge that have asked within the last minute what has changed.", nil, nil)
	incidentsDesc = prometheus.NewDesc(prefix+"incidents",
		"Incidents of leaked keys that are not closed, by state. One in the state decide waits for a person.", []string{"state"}, nil)
	cachesDesc = prometheus.NewDesc(prefix+"cache_requests_total",
		"Look-ups in the caches before storage.", []string{"cache", "result"}, nil)
)

// Describe implements prometheus.Collector.
func (g gauges) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{rolloversDesc, blockedDesc, overlapDesc, outboxDesc, verifiersDesc, incidentsDesc, cachesDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (g gauges) Collect(ch chan<- prometheus.Metric) {
	tell := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	if s := g.m.lastSample(); s != nil {
		for _, h := range healths {
			tell(rolloversDesc, float64(s.byHealth[h]), h)
		}
		tell(blockedDesc, float64(s.blocked))
		if !s.ends.IsZero() {
			tell(overlapDesc, max(0, s.ends.Sub(g.m.clock.Now()).Seconds()))
		}
	}
	if open := g.m.open.Load(); open != nil {
		for state, n := range *open {
			tell(incidentsDesc, float64(n), state)
		}
	}
	from := g.m.sources.Load()
	if from == nil {
		return // there was no scrape yet
	}
	if from.Outbox != nil {
		hooks := from.Outbox()
		rest := 0
		for i, hook := range slices.Sorted(maps.Keys(hooks)) {
			if i < maxHooks {
				tell(outboxDesc, float64(hooks[hook]), hook)
			} else {
				rest += hooks[hook]
			}
		}
		if len(hooks) > maxHooks {
			tell(outboxDesc, float64(rest), "")
		}
	}
	if from.Verifiers != nil {
		tell(verifiersDesc, float64(from.Verifiers()))
	}
	if from.Caches != nil {
		for _, c := range from.Caches() {
			ch <- prometheus.MustNewConstMetric(cachesDesc, prometheus.CounterValue, float64(c.Hits), c.Cache, "hit")
			ch <- prometheus.MustNewConstMetric(cachesDesc, prometheus.CounterValue, float64(c.Misses), c.Cache, "miss")
		}
	}
}

func (m *Metrics) lastSample() *sample {
	m.rolloverMu.Lock()
	defer m.rolloverMu.Unlock()
	return m.rollover
}
