// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"
	"golang.org/x/time/rate"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/store"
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

const actorReport = "leak report"

// responses are the modes of incidents by the leak_response of a role.
var responses = map[string]incident.Mode{"rotate": incident.Replace, "revoke": incident.End, "alert": incident.Decide}

// takeReport opens incidents for the versions in a report that need one, see unanswered. If an earlier
// report has opened one that does the same, the report is counted there, once. If some tokens could
// not be looked up, it deals with the others and returns errTooManyMisses. If the key of some cannot
// be read, it does the same, and returns that error.
func (b *Backend) takeReport(ctx context.Context, c *call, lines []string) error {
	found, err := b.targetsOf(ctx, c, lines, maxLeaked)
	if err != nil {
		return err
	}
	if err := b.dealWithReported(ctx, c, found); err != nil {
		return err
	}
	if found.unasked {
		return errTooManyMisses
	}
	if len(found.damaged) > 0 { // whether such a token is right is not known, so it opens no incident
		return found.damaged[0].err
	}
	return nil
}

func (b *Backend) dealWithReported(ctx context.Context, c *call, found *foundTargets) error {
	if len(found.targets) == 0 {
		return nil
	}
	// One report at a time, so that two about the same key open one incident.
	c.leakReports.Lock()
	defer c.leakReports.Unlock()
	byMode, again := map[incident.Mode]*affected{}, map[string]bool{}
	for _, t := range found.targets {
		k, err := c.store.Key(ctx, t.KeyID)
		if err != nil {
			return err
		}
		if k == nil || !k.Deleted.IsZero() {
			continue
		}
		mode, err := c.responseTo(ctx, k, found.imported[k.ID])
		if err != nil {
			return err
		}
		if t.Versions, err = c.unanswered(ctx, k, t.Versions, mode, again); err != nil {
			return err
		}
		if len(t.Versions) == 0 {
			continue
		}
		known, err := c.incidents.Reported(ctx, t, mode)
		if err == nil && known != nil { // a failure may have kept the first report from being worked on
			err = c.incidents.Work(ctx, known.ID, maxLeaked)
		}
		if err != nil {
			return err
		}
		if known != nil {
			again[known.UID] = true
			continue
		}
		if byMode[mode] == nil {
			byMode[mode] = &affected{}
		}
		a := byMode[mode]
		a.targets, a.names = append(a.targets, t), append(a.names, k.NameOrID())
	}
	if err := c.incidents.ReportedAgain(ctx, again); err != nil {
		return err
	}
	for _, mode := range incident.Modes {
		if a := byMode[mode]; a != nil {
			if err := b.openReported(ctx, c, mode, a); err != nil {
				return err
			}
		}
	}
	return nil
}

// unanswered returns the reported versions of k for which mode does more than has been done: it would
// end a version that they concern for good, or earlier. The UIDs of the incidents that have dealt with
// the others are added to again.
func (c *call) unanswered(ctx context.Context, k *keyring.Key, reported []int, mode incident.Mode, again map[string]bool) (left []int, err error) {
	now := k.Now(c.store.Now())
	for _, number := range reported {
		needed := slices.ContainsFunc(k.Leaked(keyring.Leak{Versions: []int{number}}, now), func(concerned int) bool {
			v, _ := k.Version(concerned)
			return !v.HasLeaked() || mode.EndsAtOnce() && v.AcceptedAt(now)
		})
		if needed {
			left = append(left, number)
			continue
		}
		v, _ := k.Version(number)
		again[v.Incident] = true
		if v.AcceptedAt(now) {
			text := fmt.Sprintf("version %d of %s was reported as leaked while it is still accepted", number, k.NameOrID())
			if err := c.incidents.AddReport(ctx, v.Incident, actorReport, text); err != nil {
				return nil, err
			}
		}
	}
	return left, nil
}

// responseTo returns what the role of a key says about leaks. For an imported token, which may
// have been guessed, and if the role cannot be read, a person has to decide.
func (c *call) responseTo(ctx context.Context, k *keyring.Key, imported bool) (incident.Mode, error) {
	r, err := c.keeper.RoleOf(ctx, k)
	if errors.Is(err, store.ErrDamaged) {
		return incident.Decide, nil
	}
	if err != nil {
		return "", err
	}
	if mode := responses[r.LeakResponse]; mode != "" && !imported {
		return mode, nil
	}
	return incident.Decide, nil
}

func (b *Backend) openReported(ctx context.Context, c *call, mode incident.Mode, a *affected) error {
	unique := make([]byte, 4)
	if _, err := io.ReadFull(b.rand, unique); err != nil {
		return fmt.Errorf("name an incident: %w", err)
	}
	a.text = namesText(a.names)
	i := &incident.Incident{
		ID:     "report-" + c.store.Now().Format("20060102") + "-" + hex.EncodeToString(unique),
		Reason: "reported as leaked", Actor: actorReport, QuietPeriod: incident.DefaultQuiet,
		Source: c.text(fieldSource), URL: c.text(fieldURL), Reports: 1,
	}
	_, err := b.beginIncident(ctx, c, i, mode, a)
	return err
}
