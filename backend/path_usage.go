// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/verifiers"
)

const (
	usageReportPattern = "usage"
	usagePattern       = "usage/(?P<name>.+)"

	fieldNetworks         = "networks"
	fieldRefusedNetworks  = "refused_networks"
	fieldNetworksComplete = "networks_complete"

	// maxReported bounds one count of a report.
	maxReported = 1_000_000_000
	// maxReportedNetworks bounds the networks of one entry. More than 8 are not kept.
	maxReportedNetworks = 64
	// maxSkew is how far in the future a verifier's times may lie.
	maxSkew = 5 * time.Minute
)

func usageEntryFields() fields {
	return fields{
		fieldKeyID:   textField("Id of the key."),
		fieldVersion: intField("Number of the version."),
		fieldSource:  textField("Where the requests arrived, such as a region or a gateway."),
		"count":      intField("Accepted uses since the last report."),
		"refused":    intField("Refused uses since the last report."),
		"last_used":  textField("When it was last used, RFC 3339."),
		"code":       textField("With which code of verify the refused uses were refused."),
		fieldNetworks: listField("The networks of clients whose accepted uses are first reported here, such as 203.0.113.0/24 and " +
			"2001:db8:1::/48."),
		fieldRefusedNetworks: listField("The networks of clients whose uses were refused."),
		fieldNetworksComplete: boolField("Whether the networks of all accepted uses are in this report and the earlier ones, and " +
			"refused_networks, if given, has those of all refused uses."),
	}
}

func (b *Backend) pathUsage() []*framework.Path {
	return []*framework.Path{
		{
			Pattern:      usageReportPattern,
			DisplayAttrs: display("usage"),
			Fields: fields{
				"verifier": required(textField("Name of the verifier, as in its requests to sync.")),
				"boot":     required(textField("The boot of the verifier, as in its requests to sync.")),
				"sequence": required(intField("Number of this report since the start of the verifier, from 1.")),
				"reported_through": textField("RFC 3339 time until which this report and earlier ones have all uses. Without it, no version counts " +
					"as drained."),
				"entries": itemsField("Up to 1000 maps of key_id, version, source, count, refused, last_used, code, networks, " +
					"refused_networks and networks_complete."),
			},
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.UpdateOperation: b.forwarded(b.reportUsage, "Report uses of keys that a verifier has checked.", "report", answers("What was counted.", fields{
					"counted":   always(intField("Number of entries that were counted.")),
					"duplicate": always(boolField("Whether this report had been counted before.")),
					"errors": always(itemsField("One map for each entry that was not counted, with error, index, which counts from 0, and key_id " +
						"and name if known.")),
				})),
			},
			HelpSynopsis: "Report uses of keys that a verifier has checked.",
			HelpDescription: `Verifiers report here how often each key was used.

Reports are idempotent by verifier, boot and sequence, and can be late and out of order. After a storage error or status 429, send the same report again.

Also report refused uses of ended versions, which send the same events as at "verify".
Do not report API keys that belong to no version, such as those with a wrong secret.

While "sync" returns client_networks=masked, each report has all client networks of its
uses, once.

If an entry with accepted uses is invalid, reported_through is ignored, and the quiet
period of old versions starts again. Entries about unknown keys or versions have no
effect.`,
		},
		{
			Pattern:      usagePattern,
			DisplayAttrs: display("key-usage"),
			Fields:       nameFields(),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ReadOperation: b.forwarded(b.readUsage, "Read the uses of a key by version and source.", "read", answers("The use.", fields{
					fieldKeyID: always(textField("Id of the key.")),
					"versions": always(&framework.FieldSchema{Type: framework.TypeMap, Description: "A map by version. Each " +
						"value has use_count, refused, last_used_time and sources, a map by source. Each source has count, refused, " +
						"last_used_time, and the accepted uses in the minutes of the last hour and in hours, by the time at which each begins. Its " +
						"networks have network, first_used_time and last_used_time, the one that was used last first; networks_complete says " +
						"whether there were no others for usage_retention. If networks of refused uses are known, " +
						"refused_networks and refused_networks_complete say the same about those."}),
					fieldKnownSince: always(timeField("Start of complete counts.")),
				})),
			},
			HelpSynopsis:    "Read the uses of a key by version and source.",
			HelpDescription: `Returns the current counts, including those that are not stored yet.`,
		},
	}
}

func (b *Backend) readUsage(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	use, err := c.uses.Read(ctx, k.ID, b.clock.Now())
	if err != nil {
		return nil, err
	}
	conf, err := c.store.Config(ctx)
	if err != nil {
		return nil, err
	}
	since := b.clock.Now().Add(-conf.UsageRetention)
	names := map[string]bool{} // of all versions, so that a source has the same name in each
	for _, v := range use {
		for name := range v.Sources {
			names[name] = true
		}
	}
	shown, versions := usage.DisplayNames(names), map[string]any{}
	for number, v := range use {
		sources := map[string]any{}
		for name, s := range v.Sources {
			data := map[string]any{
				"count": s.Count, "refused": s.Refused,
				"minutes": series(s.Minutes, time.Minute), "hours": series(s.Hours, time.Hour),
			}
			putTime(data, "last_used_time", s.AcceptedAtLatest())
			data[fieldNetworks], data[fieldNetworksComplete] = clientsOf(s.Networks.Clients()), s.Networks.CompleteSince(since)
			if refused := s.RefusedFrom.Clients(); len(refused) > 0 {
				data[fieldRefusedNetworks], data["refused_networks_complete"] = clientsOf(refused), s.RefusedFrom.CompleteSince(since)
			}
			sources[shown[name]] = data
		}
		data := map[string]any{"use_count": v.Count, "refused": v.Refused, "sources": sources}
		putTime(data, "last_used_time", v.Used())
		versions[strconv.Itoa(number)] = data
	}
	return &logical.Response{Data: map[string]any{
		fieldKeyID: k.ID, "versions": versions, fieldKnownSince: clock.Stamp(c.tracker.KnownSince(k.ID)),
	}}, nil
}

// clientsOf returns client networks as answers have them.
func clientsOf(clients []usage.Client) []any {
	shown := []any{}
	for _, one := range clients {
		shown = append(shown, map[string]any{
			"network": one.Network.String(), "first_used_time": clock.Stamp(one.First), "last_used_time": clock.Stamp(one.Last),
		})
	}
	return shown
}

// series returns counts by the time at which their slots begin.
func series(counts map[string]uint64, slot time.Duration) map[string]any {
	shown := map[string]any{}
	for number, count := range counts {
		if n, err := strconv.ParseInt(number, 10, 64); err == nil {
			shown[clock.Stamp(time.Unix(n*int64(slot/time.Second), 0))] = count
		}
	}
	return shown
}

func (b *Backend) reportUsage(ctx context.Context, c *call) (*logical.Response, error) {
	now := b.clock.Now()
	verifier, boot := c.text("verifier"), c.text("boot")
	if verifier == "" || boot == "" || c.number("sequence") < 1 {
		return nil, badInput("verifier, boot and a sequence from 1 are required: they name the report")
	}
	if err := cmp.Or(checkLabel("verifier", verifier), checkLabel("boot", boot)); err != nil {
		return nil, err
	}
	var through time.Time
	if given := c.text("reported_through"); given != "" {
		var err error
		if through, err = reportTime("reported_through", given, now); err != nil {
			return nil, err
		}
	}
	// The keys are read before the report counts as received. If storage fails,
	// the verifier can send it again.
	entries, faults, uncounted, err := b.usageEntries(ctx, c, now)
	if err != nil {
		return nil, err
	}
	switch {
	case uncounted:
		// This comes before the report counts as received, so that unknown use is
		// at no moment taken for known.
		through = time.Time{}
		c.reports.Lose(now)
		c.warn("reported_through counts for nothing, because accepted uses in this report cannot be counted, see errors: no version that this verifier may have " +
			"seen counts as drained before its quiet time has passed anew")
	case through.IsZero():
		c.warn("reported_through is absent: while it is, no version that this verifier may have seen counts as drained")
	}
	count := func() {
		for _, e := range entries {
			if e.key.Deleted.IsZero() {
				c.tracker.Add(e.lastUsed, e.key.ID, e.version.Number, e.source, usage.Counts{
					Accepted: e.count, Refused: e.refused, Stale: e.stale(), Code: e.reason(), Networks: e.networks, RefusedFrom: e.refusedFrom,
				})
			}
		}
	}
	runID := verifiers.Run{ID: c.verifierID(verifier), Boot: boot}
	counted := c.reports.Accept(runID, uint64(c.number("sequence")), through, now, count) //nolint:gosec // it is at least 1
	if counted {
		for _, e := range entries {
			if e.count > 0 {
				c.verifiers.Used(runID, usage.LabelOf(e.source))
				c.useEvents.queueFirstUse(e.key, e.version.Number)
			}
			if e.refused > 0 {
				c.rememberRefusal(e.key, refusals.Refusal{Code: e.reason(), Version: e.version.Number, Source: e.source, Count: e.refused, Last: e.lastUsed})
			}
			if code := e.ended(); code != "" {
				b.count("reported_refusals", e.key.Role, string(code), int(e.refused)) //nolint:gosec // a report cannot hold more
				c.useEvents.refused(now, e.lastUsed, e.key, &e.version, code, e.source, e.refusedFrom, e.refused)
			}
		}
	}
	// This is done for a repeated report, too, which may have been sent again
	// because this failed. A verifier does not repeat a report that was answered. So
	// the first uses must be stored before the answer, or a crash would hide a source.
	if err := c.uses.RetryFirstUses(ctx, unsavedFirstUses(c.tracker, entries)...); err != nil {
		return nil, fmt.Errorf("what the report says was counted and could not be stored, send it again: %w", err)
	}
	answer := map[string]any{"counted": 0, "duplicate": !counted, "errors": faults}
	if counted {
		answer["counted"] = len(entries)
	}
	return &logical.Response{Data: answer}, nil
}
