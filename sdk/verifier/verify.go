// SPDX-License-Identifier: MPL-2.0

package verifier

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	// negativeLife is how long a digest that belongs to no key is refused without
	// another question to the engine.
	negativeLife = 5 * time.Second
	// retryAfter is the RetryAfter of an Unavailable result.
	retryAfter = time.Second
	// attempts bounds how often one request asks the engine. It asks again if an answer
	// leaves out the key.
	attempts = 3
)

// Verify decides about a request that presents apiKey. For a key that is not cached it asks
// the engine for its record, decides by that, and caches it. The error is nil unless the
// verdict is Unavailable; it then wraps ErrUnavailable.
//
// A key can be accepted from the cache. It is refused only by an answer of the engine
// to a question that was asked after the call of Verify, because an answer of at most 5
// seconds ago said that it belongs to no key, or because no key can look like it.
func (v *Verifier) Verify(ctx context.Context, apiKey string, check Check) (result Result, err error) {
	now, ok := v.byShortcut(apiKey, &check, &result)
	if ok {
		return result, nil
	}
	return v.verifySlowly(ctx, apiKey, check, now)
}

// byShortcut sets result and returns true if a shortcut accepts the key. now is when it was called.
func (v *Verifier) byShortcut(apiKey string, check *Check, result *Result) (now mono, ok bool) {
	// Read the clock first: the instruction for it waits for all instructions before
	// it.
	now = v.now()
	f := v.feed.Load()
	if now >= f.good {
		return now, false
	}
	own := check.Source == "" || check.Source == v.config.Source
	under, key, version, seen := v.shortcuts.accept(apiKey, check, f, now, own)
	switch {
	case under == nil:
		return now, false
	case !own:
		v.usage.hit(key, version, check.Source, now, f.networkOf(check.SourceIP))
	case !seen:
		v.usage.addNetwork(key, version, f.networkOf(check.SourceIP))
	}
	// Set one by one: a copy of the whole struct would have to wait for these writes.
	result.Verdict, result.Code, result.State, result.Scopes = Accepted, record.CodeValid, under.state, under.scopes
	result.Key, result.Version = key, version
	return now, true
}

func accepted(key *record.Record, version *record.Version, state record.State, scopes []string) Result {
	return Result{Verdict: Accepted, Code: record.CodeValid, State: state, Scopes: scopes, Key: key, Version: version}
}

// presented is a key that a request presents, without the plaintext.
type presented struct {
	id     keyID // zero if the token has none
	digest token.Digest
	tag    tag
	query  record.Query
	source string
	// unknown is the code to refuse with if the token belongs to no key.
	unknown record.Code
	paid    charges
}

// verifySlowly is Verify without the shortcuts. It also accepts a key with white space
// or quotes round it.
func (v *Verifier) verifySlowly(ctx context.Context, apiKey string, check Check, arrived mono) (Result, error) {
	if bare := token.Unwrap(apiKey); len(bare) != len(apiKey) {
		var cancel context.CancelFunc
		ctx, cancel = v.withTimeout(ctx) // one for both questions
		defer cancel()
		result, err := v.Verify(ctx, bare, check)
		if err != nil || result.Key != nil || token.ImportableForm(apiKey) != nil {
			return result, err
		}
		// The quotes may be part of the token: some were imported like that.
	}
	return v.verifyExactly(ctx, apiKey, check, arrived)
}

// verifyExactly decides about apiKey as it is written: by the cached record if that
// accepts it, else by askAndJudge.
func (v *Verifier) verifyExactly(ctx context.Context, apiKey string, check Check, arrived mono) (Result, error) {
	p := presented{unknown: record.CodeMalformed, source: check.Source}
	if parsed, err := token.Parse(apiKey); err == nil {
		copy(p.id[:], parsed.KeyID)
		p.unknown = record.CodeNotFound
	} else if token.ImportableForm(apiKey) != nil || v.isMistyped(apiKey, arrived) {
		return v.refuse(record.CodeMalformed), nil
	}
	p.digest = token.Sum(apiKey)
	p.tag = v.shortcuts.key.of(apiKey)
	p.query = record.Query{Digest: p.digest, Scopes: check.Scopes, SourceIP: check.SourceIP}

	id, imported := v.aliases.get(p.digest)
	if !imported {
		id = p.id
	}
	cached := v.cache.find(id)
	if cached != nil {
		if result, ok := v.fromCache(cached, &p, arrived, false); ok {
			return result, nil
		}
	} else if v.isNegative(&p, arrived) {
		v.stats.negatives.Add(1)
		return v.refuse(p.unknown), nil
	} else if !imported && v.isMadeUp(p.id, arrived) {
		return v.refuse(p.unknown), nil
	}
	ctx, cancel := v.withTimeout(ctx)
	defer cancel()
	var reason error
	for range attempts {
		result, err := v.askAndJudge(ctx, &p, cached, imported)
		if err == nil {
			if result.Verdict == Accepted {
				p.paid.refund()
			}
			return result, nil
		}
		if reason = err; !errors.Is(err, errNotLookedUp) {
			break
		}
	}
	// Some records are accepted only since Vault has failed to answer.
	if cached = v.cache.find(id); cached != nil {
		if result, ok := v.fromCache(cached, &p, v.now(), !errors.Is(reason, errNotLookedUp)); ok {
			p.paid.refund()
			return result, nil
		}
	}
	return v.unavailable(reason)
}

// withTimeout returns ctx with the VerifyTimeout of the configuration, if there is one.
func (v *Verifier) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if v.config.VerifyTimeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, v.config.VerifyTimeout)
}

// fromCache accepts a key by its cached record, and adds a shortcut for its token. It
// returns false if the record does not allow that; the engine must be asked then.
// unanswered means that it was, and did not answer.
func (v *Verifier) fromCache(e *entry, p *presented, now mono, unanswered bool) (Result, bool) {
	f := v.feed.Load()
	usable := now < f.good && e.usable(f)
	if !usable && !((unanswered || f.lost) && f.acceptedOffline(e, now)) {
		return Result{}, false
	}
	version := e.record.Find(p.digest)
	if version == nil {
		return Result{}, false
	}
	latest := vaultTime(f.latest(now))
	verdict := e.record.Judge(latest, version, p.query)
	if verdict.Code != record.CodeValid {
		return Result{}, false
	}
	v.usage.hit(e.record, version, p.source, now, f.networkOf(p.query.SourceIP))
	under := e.role.terms(verdict.State, verdict.Scopes, boundTo(e.record))
	if usable {
		v.shortcuts.add(p.tag, e, version, under, unchangedUntil(e.record, version, latest), now.tick())
	}
	return accepted(e.record, version, verdict.State, verdict.Scopes), true
}

// askAndJudge gets the record of a token from the engine's lookup route, and has judge
// decide by it. It asks about the id in the token first, then about its digest, unless the
// mount has no imported tokens. The engine looks tokens up in the same order. cached is the
// entry of the key, or nil. imported means that the digest is known to be that of an
// imported token. Keys that are cached, or that the feed has named lately, are asked about
// in a queue of their own.
func (v *Verifier) askAndJudge(ctx context.Context, p *presented, cached *entry, imported bool) (Result, error) {
	noSuchID := true
	if p.id != (keyID{}) && !imported {
		l, from := v.unknown, &v.budgets.unknownKeys
		if cached != nil && cached.record.Find(p.digest) != nil {
			l, from = v.known, &v.budgets.knownKeys
		} else if cached != nil || v.namedLately(p.id) {
			l, from = v.known, &v.budgets.wrongSecrets
		}
		f, err := l.ask(ctx, subject{id: p.id}, &p.paid, from)
		if err != nil {
			return Result{}, err
		}
		switch f.outcome {
		case unanswered:
			return Result{}, errNotLookedUp
		case missing:
		case found:
			if version := f.record.Find(p.digest); version != nil {
				// It was no guess, but a version that was made a moment ago.
				p.paid.change(&v.budgets.wrongSecrets, &v.budgets.knownKeys, v.now())
				return v.judge(ctx, f, version, p)
			}
			noSuchID = false
		}
		if f.noImports {
			return v.isNobodys(p, f, noSuchID), nil
		}
	}
	if p.id == (keyID{}) && !imported && v.mount.Load().noImports {
		// Only an imported token can have this form, and the last answer said that
		// there are none.
		if f, err := v.unknown.ask(ctx, anyImport, &p.paid, &v.budgets.unknownKeys); err != nil {
			return Result{}, err
		} else if f.noImports {
			return v.isNobodys(p, f, noSuchID), nil
		}
	}
	l, from := v.unknown, &v.budgets.unknownKeys
	if imported {
		l, from = v.known, &v.budgets.knownKeys
	}
	f, err := l.ask(ctx, subject{digest: p.digest}, &p.paid, from)
	if err != nil {
		return Result{}, err
	}
	switch f.outcome {
	case unanswered:
		return Result{}, errNotLookedUp
	case missing:
		if imported {
			v.aliases.remove(p.digest)
		}
		return v.isNobodys(p, f, noSuchID), nil
	case found:
	}
	return v.judge(ctx, f, f.record.Find(p.digest), p)
}

// isNobodys refuses a token that, by the answer f, belongs to no key. If no key has the
// id in it either, the digest is cached as negative: the feed would name a key that is
// made with this id.
func (v *Verifier) isNobodys(p *presented, f *pendingLookup, noSuchID bool) Result {
	if noSuchID {
		v.negatives.put(p.digest, negative{id: p.id, generation: f.generation, seq: f.seq, until: f.clock.sent + mono(negativeLife)})
	}
	return v.refuse(p.unknown)
}

// namedLately reports whether the feed has named a key in the last minute or two. It
// names each key that is made.
func (v *Verifier) namedLately(id keyID) bool {
	v.records.Lock()
	defer v.records.Unlock()
	return v.changes.names(id)
}

// judge decides by the record in f, which was asked for after the request arrived. It
// refuses a version because of its end only once that end has come by every possible
// reading of Vault's clock.
func (v *Verifier) judge(ctx context.Context, f *pendingLookup, version *record.Version, p *presented) (Result, error) {
	now := v.now()
	late := f.record.Judge(vaultTime(f.clock.latest(now)), version, p.query)
	if late.Code == record.CodeValid {
		v.usage.add(useKey{key: f.record.KeyID, version: version.Number, source: p.source}, now, 1, 0, v.feed.Load().networkOf(p.query.SourceIP))
		return accepted(f.record, version, late.State, late.Scopes), nil
	}
	early := f.record.Judge(vaultTime(f.clock.earliest(now)), version, p.query)
	if early.Code == record.CodeValid {
		// The end lies between the two bounds of Vault's time. It has come for certain
		// once the lower bound has reached it, which takes no longer than the answer
		// did.
		v.pause(ctx, wait(f.record, version, f.clock.earliest(now)))
		if ctx.Err() != nil {
			return Result{}, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
		}
		early = f.record.Judge(vaultTime(f.clock.earliest(v.now())), version, p.query)
		if early.Code == record.CodeValid {
			return Result{}, errNotLookedUp
		}
	}
	v.stats.code(early.Code)
	v.usage.add(useKey{key: f.record.KeyID, version: version.Number, source: p.source, code: early.Code}, now, 0, 1, v.feed.Load().networkOf(p.query.SourceIP))
	return Result{
		Verdict: Refused, Code: early.Code, State: early.State, Scopes: early.Scopes, Key: f.record, Version: version,
	}, nil
}

// wait returns the time from now, in Unix nanoseconds, until the version next changes
// by time alone, and a little more.
func wait(r *record.Record, version *record.Version, now int64) time.Duration {
	next := time.Duration(0)
	if change := nextChange(r, version, vaultTime(now)); !change.IsZero() {
		next = change.Sub(vaultTime(now))
	}
	return next + next>>(driftShift-1) + time.Microsecond
}

// isNegative reports whether the digest was found to belong to no key less than
// negativeLife ago, and nothing has changed since.
func (v *Verifier) isNegative(p *presented, now mono) bool {
	n, ok := v.negatives.get(p.digest)
	if !ok {
		return false
	}
	f := v.feed.Load()
	if now >= n.until || now >= f.good || n.generation != f.generation {
		v.negatives.remove(p.digest)
		return false
	}
	if n.id == (keyID{}) {
		return true
	}
	v.records.Lock()
	defer v.records.Unlock()
	return !v.changes.changedAfter(n.id, n.seq)
}

// isMadeUp reports whether no key of the mount can have this id. It returns false for
// the zero id, which stands for a token without one, and if the last marks are too old.
func (v *Verifier) isMadeUp(id keyID, now mono) bool {
	f := v.feed.Load()
	return id != (keyID{}) && len(f.marks) > 0 && now < f.marked && !f.marks.On(id.String())
}

// isMistyped reports whether apiKey has a wrong checksum, and the mount has no imported token that could
// look like that: only then does the feed send marks. Its last answer counts for MaxStale.
func (v *Verifier) isMistyped(apiKey string, now mono) bool {
	f := v.feed.Load()
	return len(f.marks) > 0 && now < f.good && token.Mistyped(token.Unwrap(apiKey))
}

func (v *Verifier) refuse(code record.Code) Result {
	v.stats.code(code)
	return Result{Verdict: Refused, Code: code}
}

func (v *Verifier) unavailable(reason error) (Result, error) {
	v.stats.unavailable.Add(1)
	return Result{Verdict: Unavailable, RetryAfter: retryAfter}, reason
}

// pause waits for d, or until ctx ends or the verifier is closed.
func (v *Verifier) pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-v.life.Done():
	}
}
