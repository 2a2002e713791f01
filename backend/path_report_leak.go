// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"golang.org/x/time/rate"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
)

const (
	reportLeakPattern = "report-leak"

	// maxLeaked bounds the tokens of one report, and maxURL the length of its url in bytes.
	maxLeaked = 100
	maxURL    = 512
	// leakAnswer is how long after its arrival each report is answered, whatever it contains.
	// So the time of an answer does not show which tokens exist.
	leakAnswer = time.Second
)

func (b *Backend) pathReportLeak() []*framework.Path {
	return []*framework.Path{{
		Pattern:      reportLeakPattern,
		DisplayAttrs: display("leak"),
		Fields: fields{
			fieldTokens: required(secret(listField("Up to 100 leaked API keys, separated by commas or line breaks."))),
			fieldSource: textField("Who sends the report, in one line of at most 256 bytes."),
			fieldURL:    textField("Where they were found: an http or https URL of at most 512 bytes, which the engine does not open."),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.reportLeak, "Report API keys that have leaked.", "report", answers("The report was received.", fields{
				"received": always(intField("Number of API keys in the report, valid or not.")),
			})),
		},
		HelpSynopsis: "Report API keys that have leaked, without a Vault token.",
		HelpDescription: `Accepts reports of leaked API keys without a Vault token, if config has
report_leak=true. The leak_response of the role defines the effect, which the response
does not reveal.

If an IP address sends more than leak_rate unknown API keys in a minute, the response
has status 429, and the report may have been processed only in part: retry it. Imported
API keys count as unknown, so that the limit confirms no guess.`,
	}}
}

func (b *Backend) reportLeak(ctx context.Context, c *call) (*logical.Response, error) {
	answerAt := b.clock.After(leakAnswer)
	conf, err := c.store.Config(ctx)
	if err != nil {
		return nil, err
	}
	if !conf.ReportLeak {
		return nil, missing("this mount takes no reports of leaks")
	}
	if err := checkLine(fieldSource, c.text(fieldSource)); err != nil {
		return nil, err
	}
	if err := checkWebAddress(c.text(fieldURL)); err != nil {
		return nil, err
	}
	c.unknownKeys, c.who = b.leakReportLimiterAt(conf.LeakRate), c.anonymousCaller()
	lines := linesOf(c.list(fieldTokens))
	for _, field := range []string{fieldSource, fieldURL} { // viewers read them in the incident
		c.in.Raw[field] = redact.Text(c.text(field))
	}
	// Above the limit, generated keys are still dealt with: a flood must not keep them accepted.
	limited := c.unknownKeys.check(c.who)
	c.guess = func() error { return limited }
	reported := cmp.Or(b.takeReport(ctx, c, lines), limited)
	if input := (*inputError)(nil); errors.As(reported, &input) {
		return nil, reported
	}
	if limited == nil {
		c.chargeGuesses(ctx, lines)
	}
	select {
	case <-answerAt:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if reported != nil {
		return nil, reported
	}
	return &logical.Response{Data: map[string]any{"received": countTokens(lines)}}, nil
}

// chargeGuesses counts each token of a report that may be a guess of an imported key against the limit
// of the caller, whether it was right or not.
func (c *call) chargeGuesses(ctx context.Context, lines []string) {
	if imports, err := c.store.HasImports(ctx); err == nil && !imports {
		return // none was looked up
	}
	for _, line := range lines {
		for _, presented := range tokensOn(line) {
			if guessable(presented) {
				c.unknownKeys.Overdraw(c.who, c.unknownKeys.clock.Now())
			}
		}
	}
}

// leakReportLimiterAt returns the limiter for callers who report leaks. It lets each address cause
// perMinute reads that find nothing.
func (b *Backend) leakReportLimiterAt(perMinute int) *unknownKeyLimiter {
	limit := rate.Limit(float64(perMinute) / 60)
	for {
		now := b.leakReportLimiter.Load()
		if now != nil && now.Rate == limit {
			return now
		}
		if next := newUnknownKeyLimiter(b.clock, limit, perMinute); b.leakReportLimiter.CompareAndSwap(now, next) {
			return next
		}
	}
}

// checkWebAddress checks that a text is the address of a page, or empty.
func checkWebAddress(text string) error {
	if text == "" {
		return nil
	}
	rule := badInput("url must be an http or https URL of at most %d bytes", maxURL)
	if len(text) > maxURL {
		return rule
	}
	// Parse refuses control characters.
	if at, err := url.Parse(text); err != nil || at.Host == "" || at.Scheme != "http" && at.Scheme != "https" {
		return rule
	}
	return nil
}
