// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/response"
)

const (
	handoverPattern = "handover/(?P<name>.+)"

	// handoverLife is how long a code works if the request does not say.
	handoverLife = 7 * 24 * time.Hour
	// minHandover and maxHandover bound the ttl of a request.
	minHandover = time.Minute
	maxHandover = 90 * 24 * time.Hour
)

func (b *Backend) pathHandover() []*framework.Path {
	answer := fieldsOf[response.Handover]()
	secret(answer["code"])
	return []*framework.Path{{
		Pattern:      handoverPattern,
		DisplayAttrs: display("handover"),
		Fields: join(nameFields(), reasonFields(), fields{
			"ttl": durationField("Lifetime of the code, from 1 minute to 90 days. By default 7 days."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.handOver, "Create a claim code, with which a client can fetch its key.", "create", answers("The code.", answer)),
		},
		HelpSynopsis: "Create a claim code for a client without access to Vault.",
		HelpDescription: `Creates a code that the client exchanges for its API key at claim, without a Vault token.

The code works once, and returns the version that is active at that time, or a newer one
that the customer has requested at rotate-self and not used yet. A new code invalidates
the previous one. The key is not rotated.`,
	}}
}

func (b *Backend) handOver(ctx context.Context, c *call) (*logical.Response, error) {
	life := handoverLife
	if c.has("ttl") {
		life = c.duration("ttl")
	}
	if life < minHandover || life > maxHandover {
		return nil, badInput("ttl must be between 1m and 90d, got %s", life)
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkHandover(k); err != nil {
		return nil, err
	}
	unique := make([]byte, 8)
	if _, err := io.ReadFull(b.rand, unique); err != nil {
		return nil, fmt.Errorf("make a hand-over: %w", err)
	}
	// The code is stored before the key. A crash between the two leaves a code that
	// the key does not know. It is refused, and nobody has it.
	id := hex.EncodeToString(unique)
	if err := c.store.FlagHandovers(ctx); err != nil {
		return nil, err
	}
	code, expires, err := c.claims.HandOver(ctx, k.ID, id, life)
	if err != nil {
		return nil, err
	}
	_, k, r, err := c.keeper.Update(ctx, k.ID, func(k *keyring.Key, _ *role.Role, now time.Time) (*keyring.Key, error) {
		if err := c.checkHandover(k); err != nil {
			return nil, err
		}
		next := k.Clone()
		next.HandoverID = id
		cause.Now = k.Now(now)
		next.AddEvent(cause, keyring.EventClaimCreated, 0, fmt.Sprintf("hand-over %s, until %s", id, clock.Stamp(expires)))
		return next, nil
	})
	if err != nil {
		return nil, err
	}
	v, _ := k.ForHandover()
	c.warnClosed(k, r.Policy())
	now := k.Now(c.store.Now())
	return responseOf(response.Handover{
		Code: code, Expires: expires, Name: k.Name, KeyID: k.ID, Version: v.Number, KeyState: keyState(k, r, now), OldEnds: oldKeyEnds(k, v.Number, now),
	}), nil
}

// checkHandover returns an error if the key has no version that can be handed over.
func (c *call) checkHandover(k *keyring.Key) error {
	now := k.Now(c.store.Now())
	active, ok := k.Active()
	if !ok || active.ExpiredAt(now) {
		return missing("key %q has no active version%s: rotate it to make one", k.Name, endedBecause(k, now))
	}
	apiKey, err := c.keeper.Reveal(k, active)
	if err != nil {
		return err
	}
	if apiKey == "" {
		return badInput("the plaintext of version %d of key %q is not stored, so it cannot be handed over: rotate the key first", active.Number, k.Name)
	}
	return nil
}
