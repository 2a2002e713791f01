// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/anomaly"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	rotateSelfPattern = "rotate-self"
	lookupSelfPattern = "lookup-self"
)

func (b *Backend) pathRotateSelf() []*framework.Path {
	input := fields{
		fieldAPIKey: required(secret(textField("The customer's API key."))),
		fieldSourceIP: textField("IP address of the customer, set by a gateway. A key that is bound to IP addresses must allow this one and that " +
			"of the sender."),
	}
	found := verdictFields()
	for _, field := range ofOperator {
		delete(found, field)
	}
	found["code"].Description = "VALID. A refused API key is an error instead."
	answer := newKeyFields()
	answer[fieldAPIKey] = always(secret(textField("The new API key.")))
	answer[fieldState] = always(textField("State of the new version: pending until it is first used, then active."))
	answer[fieldOverlapEnds].Description = "End of the old API key. Absent until the first use of the new one."
	answer[fieldOverlapPeriod] = always(durationField("How long the old API key is accepted after the first use of the new one."))
	return []*framework.Path{
		{
			Pattern:      rotateSelfPattern,
			DisplayAttrs: display("key-by-its-holder"),
			Fields:       input,
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.UpdateOperation: b.forwarded(b.rotateSelf, "Exchange an API key for a new one.", "rotate", answers("The new API key.", answer)),
			},
			HelpSynopsis: "Let customers exchange their API keys for new ones, without a Vault token.",
			HelpDescription: `Exchanges an API key for a new one, if the role has self_rotation=true. The old one is
accepted until the first use of the new one, and for overlap_period after that. A test
counts as use.

Until its overlap_ends, each exchange of the old API key returns the same new one, so
that several programs can share a key. The new one can be exchanged when this overlap is
over.`,
		},
		{
			Pattern:      lookupSelfPattern,
			DisplayAttrs: display("key-by-its-holder"),
			Fields:       input,
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.UpdateOperation: b.forwarded(b.lookupSelf, "Read when an API key ends.", "look-up", answers("The API key.", found)),
			},
			HelpSynopsis:    "Let customers see when their API keys end, without a Vault token.",
			HelpDescription: `Works for the same API keys as "rotate-self". The request does not count as use.`,
		},
	}
}

// ofOperator are the fields of verify that are not for the holder of the key.
var ofOperator = []string{fieldName, fieldRole, fieldMetadata}

// errNotHeld is the answer to every API key that its holder cannot replace; see holder.refusal
// for the exception.
var errNotHeld = badInput("api_key is not a key that can be replaced here: it is unknown, has ended, or may not be used from this address, " +
	"or its role does not allow it")

// holder is a caller without a Vault token who has an API key.
type holder struct {
	digest token.Digest
	// addresses are those from which the request came: the one that Vault sees, and source_ip if
	// there is one. The key must be accepted from all of them.
	addresses []netip.Addr
	key       *keyring.Key
	verdict   record.Verdict
}

// from returns the networks of the holder, as the history of the key shows them.
func (h *holder) from(c *call) string {
	text := ""
	for _, ip := range slices.Backward(h.addresses) {
		part := "an unknown address"
		if n := c.networkOf(ip); n != 0 && !ip.Unmap().IsUnspecified() {
			part = n.String()
		}
		switch text {
		case "", part:
			text = part
		default:
			text += " through " + part
		}
	}
	return text
}

// judge returns the verdict on a use of k by the holder. It must be accepted from all addresses.
func (h *holder) judge(k *keyring.Key, limits keyring.Limits, now time.Time) (verdict record.Verdict) {
	q := record.Query{Digest: h.digest}
	for _, q.SourceIP = range h.addresses {
		if verdict = k.Verify(now, limits, q); verdict.Code != record.CodeValid {
			break
		}
	}
	return verdict
}

// version returns the number of the version that the holder has. If the holder may not replace it,
// the error is errNotHeld.
func (h *holder) version(k *keyring.Key, r *role.Role, now time.Time) (int, error) {
	verdict := h.judge(k, r.Limits(), now)
	v, _ := k.Version(verdict.Version)
	narrowed := !record.CoversAll(verdict.Scopes, k.GrantedScopes(r.Limits()))
	if verdict.Code != record.CodeValid || !r.SelfRotation || k.Leased() || v.Imported || k.Exposed(v.Number) || narrowed {
		return 0, errNotHeld
	}
	return v.Number, nil
}

// refusal returns the error for a version that is refused. It says when the version has ended, if its
// holder could replace it before. Who has found a leaked one learns nothing.
func (h *holder) refusal(ctx context.Context, c *call, now time.Time) error {
	k := h.key
	v, _ := k.Version(h.verdict.Version)
	var ended clock.Soonest
	if ended.Add(v.EndedAt(k.Now(now))); k.ExpiredAt(now) {
		ended.Add(k.ExpireTime)
	}
	if ended.IsZero() || !k.Deleted.IsZero() || k.Leased() || v.Imported || k.Exposed(v.Number) {
		return errNotHeld
	}
	if r, err := c.keeper.RoleOf(ctx, k); err != nil || !r.SelfRotation {
		return errNotHeld
	}
	return badInput("api_key is not a key that can be replaced here: it ended at %s", clock.Stamp(ended.Time))
}

// holderOf finds the key that the caller has. That is no use, and no refusal of a client, but a
// version that has ended raises the same alarms. There is an error for each key that the caller may not replace.
func (b *Backend) holderOf(ctx context.Context, c *call) (*holder, error) {
	if err := b.limitAnonymous(c); err != nil {
		return nil, err
	}
	h := &holder{addresses: make([]netip.Addr, 1, 2)}
	if c.req.Connection != nil {
		h.addresses[0], _ = record.ParseAddress(c.req.Connection.RemoteAddr)
	}
	if text := c.text(fieldSourceIP); text != "" {
		addr, err := record.ParseAddress(text)
		if err != nil {
			return nil, badInput("source_ip must be one IPv4 or IPv6 address")
		}
		h.addresses = append(h.addresses, addr)
	}
	var code record.Code
	var err error
	if h.key, h.digest, code, err = b.findPasted(ctx, c, c.text(fieldAPIKey)); err != nil {
		return nil, err
	}
	if h.key == nil {
		b.count("verifications", "", string(code), 1)
		return nil, errNotHeld
	}
	limits, err := c.limitsOf(ctx, h.key)
	if err != nil {
		return nil, err
	}
	now := b.clock.Now()
	switch h.verdict = h.judge(h.key, limits, now); {
	case h.verdict.Version == 0:
		b.count("verifications", "", string(record.CodeNotFound), 1)
		return nil, errNotHeld
	case h.verdict.Code != record.CodeValid:
		if v, _ := h.key.Version(h.verdict.Version); hasEnded(h.key, h.verdict.Code, now) {
			c.useEvents.refused(now, now, h.key, &v, h.verdict.Code, usage.SourceName("", c.req.Path), []record.Network{c.networkOf(h.addresses[len(h.addresses)-1])}, 1)
		}
		b.count("verifications", h.key.Role, string(h.verdict.Code), 1)
		return nil, h.refusal(ctx, c, now)
	}
	r, err := c.keeper.RoleOf(ctx, h.key)
	if err != nil {
		return nil, err
	}
	number, err := h.version(h.key, r, now)
	if err != nil {
		return nil, err
	}
	named, err := c.unfinishedIncidents(ctx)
	if err != nil {
		return nil, err
	}
	if _, leaked := named.versionsOf(h.key, now)[number]; leaked { // the incident has not ended it yet
		return nil, errNotHeld
	}
	return h, nil
}

func (b *Backend) rotateSelf(ctx context.Context, c *call) (*logical.Response, error) {
	h, err := b.holderOf(ctx, c)
	if err != nil {
		return nil, err
	}
	network, now := c.networkOf(h.addresses[len(h.addresses)-1]), c.store.Now()
	seen, unknown, err := c.uses.SeenFrom(ctx, h.key.ID, now)
	if err != nil {
		return nil, err
	}
	doubtful := anomaly.NeverUsedFrom(now, network, seen, unknown)
	result, err := c.keeper.Exchange(ctx, h.key.ID, h.from(c), doubtful, h.version, keyring.Cause{Actor: rotateSelfPattern, Request: c.req.ID})
	if err != nil {
		return nil, err
	}
	if result.Token == "" { // what has taken its place is not stored
		return nil, errNotHeld
	}
	if result.Version != h.verdict.Version {
		c.useEvents.addOnce(useEvent{keyID: h.key.ID, version: h.verdict.Version, kind: sawExchange, network: network})
	}
	v, _ := result.Key.Version(result.Version)
	overlap := result.Role.OverlapPeriod
	if v.State == keyring.StatePending {
		overlap = v.PlannedOverlap
	}
	data := map[string]any{
		fieldAPIKey: result.Token, fieldKeyID: result.Key.ID, fieldVersion: v.Number, fieldState: v.State.String(), fieldOverlapPeriod: seconds(overlap),
	}
	old, _ := result.Key.Version(h.verdict.Version)
	putTime(data, fieldOverlapEnds, old.OverlapEnds)
	return &logical.Response{Data: data}, nil
}

func (b *Backend) lookupSelf(ctx context.Context, c *call) (*logical.Response, error) {
	h, err := b.holderOf(ctx, c)
	if err != nil {
		return nil, err
	}
	data := answerOf(h.key, h.verdict, b.clock.Now()).data()
	for _, field := range ofOperator {
		delete(data, field)
	}
	return &logical.Response{Data: data}, nil
}
