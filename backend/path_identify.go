// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/incident"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage/page"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	identifyPattern = "identify"

	fieldSHA256 = "sha256"
)

func (b *Backend) pathIdentify() []*framework.Path {
	return []*framework.Path{{
		Pattern:      identifyPattern,
		DisplayAttrs: display("key"),
		Fields: fields{
			fieldAPIKey:   secret(textField("API key to identify. Set one of api_key, sha256, name and key_id.")),
			fieldSHA256:   textField("SHA-256 of an imported key, in hex or base64."),
			fieldName:     textField("Name of the key to identify."),
			fieldKeyID:    textField("Id of the key to identify."),
			fieldSourceIP: textField("IP address of the refused client, for keys that are bound to IP addresses."),
			fieldScopes:   listField("Scopes that the refused request needed."),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.identify, "Identify a key, and find out why it is refused.", "identify",
				answers("The key.", join(verdictFields(), fieldsOf[response.Identity]()))),
		},
		HelpSynopsis: "Identify a key, and find out why it is refused.",
		HelpDescription: `Shows whose key it is, whether "verify" would accept it, and when and how often it was refused.
The request does not count as use, and sends no event.

This also works for a mistyped or incomplete API key, and for a deleted version, if the
id in the API key is intact.

On a mount with imported keys, a caller can ask about 100 unknown ones at once, and then
about one a second. Above that, questions about imported keys get status 429.`,
	}}
}

// identify answers which key the request is about, and why it is refused. It counts no use and
// raises no alarm.
func (b *Backend) identify(ctx context.Context, c *call) (*logical.Response, error) {
	query, err := c.queryToIdentify()
	if err != nil {
		return nil, err
	}
	found, err := b.requestedKeyWithinLimit(ctx, c)
	if err != nil {
		return nil, err
	}
	k, now := found.key, b.clock.Now()
	if k == nil {
		c.warn(unknownWarning(found.code))
		return &logical.Response{Data: refused(found.code, nil).data()}, nil
	}
	s := &refusals.Subject{Key: k, Role: &role.Role{}, Now: now} // the role of a deleted key may be deleted, too
	if k.Deleted.IsZero() {
		r, err := c.keeper.RoleOf(ctx, k)
		if err != nil {
			return nil, err
		}
		if s, err = c.subject(ctx, k, r, now); err != nil {
			return nil, err
		}
	}
	id, verified := keyIdentity(k, now), refused(found.code, nil)
	if found.code == "" {
		query.Digest = found.digest
		verdict := k.Verify(now, s.Role.Limits(), query)
		if s.Role.Disabled {
			c.warn(fmt.Sprintf("role %q is disabled: all its keys are refused until enabled=true at roles/%s", k.Role, k.Role))
		}
		verified = answerOf(k, verdict, now)
		id.Remedy = remedyOf(s.OfAccepted())
		if verdict.Code == record.CodeForbiddenSource && !query.SourceIP.IsValid() {
			c.warn("the key is bound to addresses: give the source_ip of a request to learn how it is answered")
		} else if verdict.Code != record.CodeValid && k.Deleted.IsZero() {
			lacks := missingScopes(verdict.Scopes, query.Scopes)
			one := s.Judge(refusals.Refusal{Code: verdict.Code, Version: verdict.Version, SourceIP: query.SourceIP, Scopes: lacks, Last: now})
			id.Remedy, id.Decision = remedyOf(one.Advice), decisionOf(&one)
		}
	} else {
		c.warn("the api_key has the id of this key and none of its secrets: it is mistyped, cut off, made up, or of a version that is forgotten")
		id.Remedy = remedyOf(s.Judge(refusals.Refusal{Code: record.CodeNotFound, Last: now}).Advice)
	}
	if k.Deleted.IsZero() { // the use of a deleted key is not counted
		judged := c.judged(s)
		id.CodeSent = s.OfAccepted().Sent // whatever refuses the key now
		id.RoleEnabled, id.Refusals, id.Since = new(!s.Role.Disabled), c.refusalsByCode(s, judged), c.refusals.Since(now)
		if v := refusals.MostUrgent(judged); v != nil && v.Attention.Before(refusals.Attention(id.Attention)) {
			id.Attention = string(v.Attention)
		}
	}
	if active, ok := k.Active(); ok && !active.Collected() {
		id.ClaimWebhook = c.hooks.Undelivered(k.ID)
	}
	for _, number := range k.Accepted(now) {
		if uid, named := s.Suspects[number]; named {
			id.LeakedVersion, id.LeakIncident = number, incident.IDOf(uid)
		}
	}
	data := response.Data(id)
	maps.Copy(data, verified.data())
	return &logical.Response{Data: data}, nil
}

// identified is the key that a request is about. If one of its versions was found, digest is
// that of the version and code is empty. Otherwise code is what verify answers.
type identified struct {
	key    *keyring.Key
	digest token.Digest
	code   record.Code
}

// queryToIdentify returns the fields of a verification that the request gives beside the key.
func (c *call) queryToIdentify() (record.Query, error) {
	var p presented
	p.read(c.list(fieldScopes), c.text(fieldSourceIP), "")
	if len(p.invalid) > 0 {
		return p.query, badInput("%s", faultsOf(p.invalid))
	}
	return p.query, nil
}

// requestedKeyWithinLimit is requestedKey with a limit for guesses of imported keys. Above it, a right guess is
// refused like a wrong one.
func (b *Backend) requestedKeyWithinLimit(ctx context.Context, c *call) (identified, error) {
	imports, err := c.store.HasImports(ctx)
	if err != nil {
		return identified{}, err
	}
	if guess := c.has(fieldSHA256) || c.has(fieldAPIKey) && guessable(c.text(fieldAPIKey)); !imports || !guess {
		return b.requestedKey(ctx, c)
	}
	if err := b.guesses.check(c.caller()); err != nil {
		return identified{}, err
	}
	found, err := b.requestedKey(ctx, c)
	if found.key == nil || found.code != "" {
		b.guesses.Overdraw(c.caller(), b.clock.Now())
	}
	return found, err
}

// requestedKey finds the key that a request is about.
func (b *Backend) requestedKey(ctx context.Context, c *call) (identified, error) {
	given := ""
	for _, field := range []string{fieldAPIKey, fieldSHA256, fieldName, fieldKeyID} {
		if !c.has(field) {
			continue
		}
		if given != "" {
			return identified{}, badInput("%s and %s exclude each other: give one of api_key, sha256, name and key_id", given, field)
		}
		given = field
	}
	switch given {
	case fieldAPIKey:
		return b.keyOfToken(ctx, c, c.text(fieldAPIKey))
	case fieldSHA256:
		digest, err := token.ParseDigest(c.text(fieldSHA256))
		if err != nil {
			return identified{}, badInput("sha256 must be the SHA-256 of an imported token, in 64 hex digits or in base64")
		}
		k, err := b.readImport(ctx, c, digest, false)
		if err == nil && k == nil {
			err = missing("no imported token has this sha256; a key that this mount made is not found by it: ask with its api_key, name or key_id")
		}
		return identified{key: k, digest: digest}, err
	case fieldName:
		k, err := c.keyNamed(ctx, token.Unwrap(c.text(fieldName)))
		return current(k), err
	case fieldKeyID:
		id := token.Unwrap(c.text(fieldKeyID))
		if !token.ValidID(id) {
			return identified{}, badInput("key_id must be %d letters and digits", token.IDLength)
		}
		k, err := b.readID(ctx, c, id)
		if err == nil && !hasRecord(k) {
			err = missing("there is no key with this key_id")
		}
		return current(k), err
	}
	return identified{}, badInput("one of api_key, sha256, name and key_id is required: what to identify")
}

// keyNamed returns the key of a name that came in a field. The error does not repeat a
// name that may be an API key that was pasted there.
func (c *call) keyNamed(ctx context.Context, name string) (*keyring.Key, error) {
	if err := checkKeyName(name); err != nil {
		return nil, err
	}
	k, err := c.store.KeyByName(ctx, name)
	switch {
	case err != nil || k != nil:
		return k, err
	case !redact.MayQuote(name):
		return nil, missing("there is no key of this name; an API key goes into api_key")
	}
	return nil, noKey(name)
}

// current returns k with the version that Key.LastActive returns.
func current(k *keyring.Key) identified {
	v, ok := k.LastActive()
	if !ok {
		return identified{key: k, code: record.CodeNotFound}
	}
	return identified{key: k, digest: v.Digest}
}

// keyOfToken finds the key of a token as verify does. If no key has the token as a secret, it
// returns the key whose id is in it.
func (b *Backend) keyOfToken(ctx context.Context, c *call, presented string) (identified, error) {
	c.silent = true
	k, digest, code, err := b.findPasted(ctx, c, presented)
	if err != nil || k != nil {
		return identified{key: k, digest: digest}, err
	}
	if words := strings.Fields(token.Unwrap(presented)); len(words) > 1 && strings.EqualFold(words[len(words)-2], "Bearer") {
		c.warn("the api_key was taken from behind the word Bearer, which is no part of it: verify refuses it with that word")
		return b.keyOfToken(ctx, c, words[len(words)-1])
	}
	parts := strings.Split(token.Unwrap(presented), "_")
	for i := len(parts) - 1; i > 0 && i > len(parts)-4; i-- {
		if !token.ValidID(parts[i]) {
			continue
		}
		if k, err = b.readID(ctx, c, parts[i]); err != nil || k != nil && k.Deleted.IsZero() {
			return identified{key: k, code: code}, err
		}
	}
	return identified{code: code}, nil
}

// unknownWarning explains the code of a token for which no key was found.
func unknownWarning(code record.Code) string {
	if code == record.CodeMalformed {
		return "this is no API key of this mount: it is mistyped or cut off, or belongs elsewhere"
	}
	return "no key of this mount has or had this API key: it is of another mount, or its key was deleted"
}

// keyIdentity returns the part of the answer that does not depend on the version.
func keyIdentity(k *keyring.Key, now time.Time) response.Identity {
	id := response.Identity{
		KeyID: k.ID, Name: k.Name, Role: k.Role, Enabled: !k.Disabled, Imported: k.Imported, Created: k.MadeTime(),
		BoundCIDRs: k.BoundCIDRs, Metadata: k.CustomMetadata, Remedy: response.Remedy{Help: string(refusals.NoHelp)},
	}
	if active, ok := k.Active(); ok && active.AcceptedAt(k.Now(now)) {
		id.Current = active.Number
	}
	return id
}

// refusalsByCode returns by code how often a key was refused, and when last. For the last day it also
// says whether a client needs help: the most urgent one, and of those the one that was refused last.
func (c *call) refusalsByCode(s *refusals.Subject, judged []refusals.Verdict) map[string]response.Refusal {
	counted := usage.Refusals(s.Use)
	if n, last := c.useEvents.detector.WrongSecrets(s.Key.ID); n > 0 {
		counted[record.CodeNotFound] = usage.RefusalCount{Count: n, Last: last}
	}
	all := map[string]response.Refusal{}
	for code, r := range counted {
		all[string(code)] = response.Refusal{Count: r.Count, Last: r.Last}
	}
	for _, standing := range []bool{false, true} {
		for _, v := range slices.Backward(judged) { // what comes later replaces others with its code
			code := page.KnownRefusal(v.Code)
			if v.Code == record.CodeNotFound {
				code = v.Code
			}
			if v.Standing != standing || counted[code].Count == 0 {
				continue
			}
			one := refusalAnswer(&v)
			if urgent := all[string(code)]; refusals.Attention(urgent.Attention).Before(v.Attention) {
				one = urgent
				one.Last = v.Last
			}
			one.Count, one.Standing = counted[code].Count, new(standing)
			all[string(code)] = one
		}
	}
	return all
}
