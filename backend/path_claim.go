// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/claim"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/claimlink"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	claimPattern = "claim"

	actorClaim = "claim"
)

func (b *Backend) pathClaim() []*framework.Path {
	return []*framework.Path{{
		Pattern:      claimPattern,
		DisplayAttrs: display("claim"),
		Fields: fields{
			"code": required(secret(textField("The claim code, or the link that contains it."))),
			fieldRequestID: textField("A random text that makes the request idempotent: for 10 minutes, the same code and id return " +
				"the same API key again. 1 to 128 of A-Z a-z 0-9 _ . : -."),
		},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.claim, "Exchange a claim code for the API key.", "redeem", answers("The API key.", fields{
				fieldAPIKey:  always(secret(textField("The API key."))),
				fieldKeyID:   always(textField("Id of the key.")),
				fieldName:    textField("Name of the key. Leased keys have none."),
				fieldVersion: always(intField("Number of the version.")),

				fieldOverlapEnds: timeField("End of the old API key. Absent if no old one is in its overlap."),
				fieldOverlapPeriod: durationField("How long the old API key is accepted after the first use of this one. " +
					"Only for a version that a customer has requested and not used yet."),
			})),
		},
		HelpSynopsis: "Exchange a claim code for an API key, without a Vault token.",
		HelpDescription: `Clients without a Vault token fetch their API key here, with a claim code from a webhook
with deliver=claim, or from handover/<name>.

A code works once, and for a limited time. A second attempt gets the same response as an
unknown code, and sends an event.`,
	}}
}

// errNoClaim is the answer to every code that does not work, whatever the reason.
var errNoClaim = badInput("code is not a claim that can be redeemed: it is unknown, was redeemed before, its time is over, or a newer one has replaced it")

func (b *Backend) claim(ctx context.Context, c *call) (*logical.Response, error) {
	if err := b.limitAnonymous(c); err != nil { // a code has 256 bits, so nobody can guess one
		return nil, err
	}
	request := c.req.ID
	if id := c.text(fieldRequestID); id != "" {
		if !requestIDShape.MatchString(id) {
			return nil, badInput("request_id must be 1 to 128 of A-Z a-z 0-9 _ . : -")
		}
		request = claim.ClientRequest(id)
	}
	// The key is read first, so that a code is used up only for a key that can be
	// handed out.
	code := token.Unwrap(c.text("code"))
	if page, inLink := claimlink.Split(code); page != "" || strings.HasPrefix(code, "#") {
		code = inLink
	}
	grant, err := c.claims.Peek(ctx, code, request)
	data := map[string]any{}
	if err == nil {
		if data, err = b.claimed(ctx, c, grant); err == nil {
			version, _ := data[fieldVersion].(int)
			grant, err = c.claims.Redeem(ctx, code, request, version)
		}
	}
	switch {
	case errors.Is(err, claim.ErrReused):
		// Once for each code, so that whoever has a used one cannot fill the history.
		one := grant.EventID + " " + grant.Hook
		if known, _ := c.reusedClaims.ContainsOrAdd(one, struct{}{}); !known {
			if c.addClaimEvent(ctx, grant, keyring.EventClaimReused) != nil {
				c.reusedClaims.Remove(one) // the next use tries again
			}
		}
		return nil, errNoClaim
	case errors.Is(err, claim.ErrUnknown):
		return nil, errNoClaim
	case err != nil:
		return nil, err
	}
	err = c.addClaimEvent(ctx, grant, keyring.EventClaimRedeemed)
	if err == nil {
		err = c.claims.Recorded(ctx, code)
	}
	if err != nil {
		c.logger.Warn("the redemption of a claim code will be recorded later", "key_id", grant.KeyID, "error", err)
	}
	return &logical.Response{Data: data}, nil
}

// claimed returns the answer to a code. It returns errNoClaim if the version is no longer
// accepted, or no longer stored.
func (b *Backend) claimed(ctx context.Context, c *call, grant claim.Grant) (map[string]any, error) {
	k, err := c.store.Key(ctx, grant.KeyID)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, errNoClaim
	}
	v, _ := k.Version(grant.Version)
	if grant.Hook == "" { // a hand-over by a person is of the current version
		if k.HandoverID != grant.EventID {
			return nil, errNoClaim
		}
		if grant.Version == 0 { // a repeated request gets the same version
			v, _ = k.ForHandover()
		}
	}
	apiKey, err := c.keeper.Reveal(k, v)
	if err == nil && apiKey == "" && len(grant.Sealed) > 0 {
		apiKey, err = c.store.Unseal(k.ID, grant.Version, grant.Sealed)
	}
	if err != nil {
		return nil, err
	}
	if apiKey == "" || !v.AcceptedAt(k.Now(c.store.Now())) {
		return nil, errNoClaim
	}
	// The client gets its key even if the role cannot be read.
	if r, err := c.keeper.RoleOf(ctx, k); err == nil {
		c.warnClosed(k, r.Policy())
	}
	data := map[string]any{fieldAPIKey: apiKey, fieldKeyID: k.ID, fieldVersion: v.Number}
	putIfSet(data, fieldName, k.Name)
	putTime(data, fieldOverlapEnds, oldKeyEnds(k, v.Number, c.store.Now()))
	if v.Offered() && v.State == keyring.StatePending {
		data[fieldOverlapPeriod] = seconds(v.PlannedOverlap)
	}
	return data, nil
}

// addClaimEvent adds to the history of a key what was done with a code, unless it is there. By then
// the code is used up. So the client must get its key even if addClaimEvent fails.
func (e *engine) addClaimEvent(ctx context.Context, grant claim.Grant, event keyring.EventType) error {
	detail := "delivered by webhook " + grant.Hook + " as message " + webhook.MessageID(grant.EventID)
	if grant.Hook == "" {
		detail = "by hand-over " + grant.EventID
	}
	err := e.keeper.Emit(ctx, grant.KeyID, actorClaim, func(k *keyring.Key, _ *role.Role, cause keyring.Cause) bool {
		if slices.ContainsFunc(k.History, func(e keyring.Event) bool { return e.Type == event && e.Detail == detail }) {
			return false
		}
		k.AddEvent(cause, event, grant.Version, detail)
		if event == keyring.EventClaimRedeemed {
			k.SetFirstRead(grant.Version, cause.Now)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("note %s of key %s: %w", event, grant.KeyID, err)
	}
	return nil
}
