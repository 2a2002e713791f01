// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"bytes"
	"context"
	"net/http"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/metrics"
)

const metricsPattern = "metrics"

func (b *Backend) pathMetrics() []*framework.Path {
	return []*framework.Path{{
		Pattern:      metricsPattern,
		DisplayAttrs: display("metrics"),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.readMetrics, "Read the metrics of this mount for Prometheus.", "read",
				answers("The metrics in Prometheus format, not JSON.", nil)),
		},
		HelpSynopsis: "Read the metrics of this mount for Prometheus.",
		HelpDescription: `Returns metrics of this mount and its roles, which Prometheus can scrape with a Vault
token. Counters start at 0 when the plugin starts. On the command line, use vault read
-format=raw.`,
	}}
}

func (b *Backend) readMetrics(ctx context.Context, c *call) (*logical.Response, error) {
	var text bytes.Buffer
	incomplete, err := b.metrics.Write(ctx, &text, metrics.Sources{
		Roles: c.store.Roles, Rollovers: openRollovers{c.engine}, Incidents: c.incidentCounts,
		Outbox: c.outboxDepths, Verifiers: c.verifiers.Live, Caches: c.store.CacheUse,
	})
	if err != nil {
		return nil, err
	}
	if incomplete != nil {
		b.Logger().Warn("the metrics are answered without the rollovers or incidents, which could not be read", "error", incomplete)
	}
	return &logical.Response{Data: map[string]any{
		logical.HTTPContentType: metrics.ContentType,
		logical.HTTPRawBody:     text.Bytes(),
		logical.HTTPStatusCode:  http.StatusOK,
	}}, nil
}

// openRollovers gives the metrics the rollovers under way.
type openRollovers struct{ *engine }

func (o openRollovers) IDs(ctx context.Context) ([]string, error) { return o.store.Rollovers(ctx) }

func (o openRollovers) Judge(ctx context.Context, id string) (metrics.Rollover, error) {
	k, err := o.store.Summary(ctx, id)
	if err != nil {
		return metrics.Rollover{}, err
	}
	if k == nil || !k.RollingOver() {
		return metrics.Rollover{Over: true}, nil
	}
	now := k.Now(o.store.Now())
	all, err := o.watch.Judge(ctx, k, now)
	if err != nil || len(all) == 0 {
		return metrics.Rollover{Over: true}, err
	}
	return metrics.Rollover{Health: all[0].Report.Status, Blocked: k.Blocked != "", Ends: k.NextEnd(now)}, nil
}

// incidentCounts returns how many incidents that are not closed are in each state.
func (e *engine) incidentCounts(ctx context.Context) (map[string]int, error) {
	counts := map[string]int{}
	for _, state := range incident.States {
		if state != incident.Closed {
			counts[string(state)] = 0
		}
	}
	open, err := e.incidents.Unclosed(ctx)
	for _, i := range open {
		counts[string(i.State())]++
	}
	return counts, err
}

// outboxDepths returns how many events wait for each webhook.
func (e *engine) outboxDepths() map[string]int {
	depth := map[string]int{}
	for _, hook := range e.hooks.Statuses() {
		depth[hook.Name] = hook.Pending
	}
	return depth
}
