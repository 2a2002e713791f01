// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
)

const (
	configPattern = "config"

	fieldReportLeak     = "report_leak"
	fieldLeakRate       = "leak_rate"
	fieldUsageRetention = "usage_retention"

	fieldEvidenceRetention = "evidence_retention"
	fieldClientNetworks    = "client_networks"
	fieldSite              = "site"

	maxLeakRate = 6000
	// Evidence is kept for one day at least, and for ten years at most.
	minEvidenceRetention = 24 * time.Hour
	maxEvidenceRetention = 3650 * 24 * time.Hour
)

func configFields() fields {
	d := store.DefaultConfig()
	return fields{
		fieldReportLeak: byDefault(boolField("Allow reports of leaked keys at report-leak, without a Vault token."), d.ReportLeak),
		fieldLeakRate:   byDefault(intField("Rate limit of report-leak: unknown API keys per minute and IP address, from 1 to 6000."), d.LeakRate),
		fieldUsageRetention: byDefault(durationField("How long hourly counts of uses by version and source are stored, from 1h to 8760h. Total "+
			"counts of each key are always stored for four weeks, to detect anomalies."), int(seconds(d.UsageRetention))),
		fieldEvidenceRetention: byDefault(durationField("How long the evidence of ended versions is stored, from 1d to 3650d. 0 stores none. A "+
			"longer time does not restore deleted evidence."), int(seconds(d.EvidenceRetention))),
		fieldClientNetworks: byDefault(textField("masked stores from which networks API keys are used, for usage_retention: the first 24 bits of "+
			"an IPv4 address, or the first 48 of an IPv6 address. off stores no part of an address; older data is deleted after usage_retention."), d.ClientNetworks),
		fieldSite: textField("Name of your production site. If it is set, scheduled rotations, jobs, incidents and webhooks wait on servers whose " +
			"environment lacks the same name in APIKEYS_SITE, such as a test server with a restored snapshot."),
	}
}

func configAnswerFields() fields {
	answer := configFields()
	for name, f := range answer {
		f.Required = name != fieldSite
	}
	return answer
}

func (b *Backend) pathConfig() []*framework.Path {
	return []*framework.Path{{
		Pattern:      configPattern,
		DisplayAttrs: display("configuration"),
		Fields:       configFields(),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.local(b.readConfig, "Read the configuration of the mount.", "read", answers("The configuration.", configAnswerFields())),
			logical.UpdateOperation: b.forwarded(b.writeConfig, "Change the configuration; absent fields keep their value.",
				"configure", empty("Changed.")),
			logical.PatchOperation: b.forwarded(b.writeConfig, "Change the configuration; null sets a field to its default.", "patch", empty("Changed.")),
		},
		HelpSynopsis: "Configure the mount.",
		HelpDescription: `Settings of the mount: reports of leaked keys, client networks, and retention of uses
and evidence.`,
	}}
}

func (b *Backend) readConfig(ctx context.Context, c *call) (*logical.Response, error) {
	conf, err := c.store.Config(ctx)
	if err != nil {
		return nil, err
	}
	data := map[string]any{
		fieldReportLeak: conf.ReportLeak, fieldLeakRate: conf.LeakRate, fieldUsageRetention: seconds(conf.UsageRetention),
		fieldEvidenceRetention: seconds(conf.EvidenceRetention), fieldClientNetworks: conf.ClientNetworks,
	}
	putIfSet(data, fieldSite, conf.Site)
	return &logical.Response{Data: data}, nil
}

func (b *Backend) writeConfig(ctx context.Context, c *call) (*logical.Response, error) {
	return nil, c.store.UpdateConfig(ctx, func(conf *store.Config) error {
		kept := conf.EvidenceRetention
		if c.has(fieldReportLeak) || c.reset(fieldReportLeak) {
			conf.ReportLeak = c.flag(fieldReportLeak)
		}
		if c.has(fieldLeakRate) || c.reset(fieldLeakRate) {
			conf.LeakRate = c.number(fieldLeakRate)
		}
		if c.has(fieldUsageRetention) || c.reset(fieldUsageRetention) {
			conf.UsageRetention = c.duration(fieldUsageRetention)
		}
		if c.has(fieldEvidenceRetention) || c.reset(fieldEvidenceRetention) {
			conf.EvidenceRetention = c.duration(fieldEvidenceRetention)
		}
		if c.has(fieldClientNetworks) || c.reset(fieldClientNetworks) {
			conf.ClientNetworks = c.text(fieldClientNetworks)
		}
		if c.has(fieldSite) || c.reset(fieldSite) {
			site := c.text(fieldSite)
			if site != "" && site != b.site && site != conf.Site {
				return badInput("site must be empty, or the value of %s in the environment of Vault: set that on every node, and restart them first", siteVariable)
			}
			conf.Site = site
		}
		if n := conf.ClientNetworks; n != store.NetworksMasked && n != store.NetworksOff {
			return badInput("client_networks must be %s or %s", store.NetworksMasked, store.NetworksOff)
		}
		if conf.LeakRate < 1 || conf.LeakRate > maxLeakRate {
			return badInput("leak_rate must be between 1 and %d a minute, got %d", maxLeakRate, conf.LeakRate)
		}
		if conf.UsageRetention < time.Hour || conf.UsageRetention > 8760*time.Hour {
			return badInput("usage_retention must be between 1h and 8760h, got %s", conf.UsageRetention)
		}
		if r := conf.EvidenceRetention; r != 0 && (r < minEvidenceRetention || r > maxEvidenceRetention) {
			return badInput("evidence_retention must be 0, or between 24h (1d) and 87600h (3650d), got %s", r)
		}
		if conf.EvidenceRetention > kept {
			// Older evidence may have been deleted.
			return c.store.MissesEvidence(ctx, c.store.Now().Add(-kept))
		}
		return nil
	})
}
