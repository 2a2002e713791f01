// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/lifecycle"
)

const (
	rotatePattern = "rotate/(?P<name>.+)"

	fieldRequestID = "request_id"
)

var requestIDShape = regexp.MustCompile(`^[A-Za-z0-9_.:-]{1,128}$`)

func (b *Backend) pathRotate() []*framework.Path {
	return []*framework.Path{{
		Pattern:      rotatePattern,
		DisplayAttrs: display("key"),
		Fields: join(nameFields(), overrideFields(), reasonFields(), fields{
			fieldRequestID: textField("Makes the request idempotent: a second one with the same id within 24 hours does not rotate the key again. A key keeps its last 16 ids. " +
				"Only the same entity, or the same token if it has none, gets the API key again. 1 to 128 of A-Z a-z 0-9 _ . : -."),
		}),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.rotateKey, "Create a new version of a key; the previous one is accepted for the overlap.",
				"rotate", answers("The new version.", join(newKeyFields(), retiredFields()))),
		},
		HelpSynopsis: "Rotate a key.",
		HelpDescription: `Creates a new version of a key, and returns it. The previous version is still accepted
for overlap_period.

During an activation_delay, the new version is accepted, but static-creds still returns the previous one.`,
	}}
}

func (b *Backend) rotateKey(ctx context.Context, c *call) (*logical.Response, error) {
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	cause, err := c.cause()
	if err != nil {
		return nil, err
	}
	overrides, err := c.overrides(ctx, k.Role)
	if err != nil {
		return nil, err
	}
	if overrides.RequestID = c.text(fieldRequestID); overrides.RequestID != "" && !requestIDShape.MatchString(overrides.RequestID) {
		return nil, badInput("request_id must be 1 to 128 of A-Z a-z 0-9 _ . : -")
	}
	result, err := c.keeper.Rotate(ctx, k.ID, overrides, cause)
	if err != nil {
		return nil, err
	}
	c.warnShortOverlap(result)
	c.warnOfOffer(k, result.Key)
	if !overrides.CutsOver() {
		c.warnOfRecentRotation(k, result.Key)
	}
	if v, ok := result.Key.Version(result.Version); ok && v.State == keyring.StatePending {
		delay := result.Role.ActivationDelay
		if overrides.ActivationDelay != nil {
			delay = *overrides.ActivationDelay
		}
		if v.PromoteAt.Before(v.CreatedTime.Add(delay)) {
			c.warn(fmt.Sprintf("version %d becomes active at %s, before its activation_delay is over, because the active version reaches its version_ttl",
				result.Version, clock.Stamp(v.PromoteAt)))
		}
	}
	if result.Key.SentByAnother(cause, overrides.RequestID) {
		result.Token = ""
		c.warn("another caller has sent this request_id, so the key was not rotated again, and its API key is not shown: " +
			"to get a new one, choose another request_id")
	} else if result.Token == "" {
		c.warn("the API key of this version is not stored and cannot be shown again")
		if _, kept := result.Key.Version(result.Version); !kept {
			c.warn("the version that this request made has ended and is forgotten")
		}
	}
	data := resultAnswer(result)
	putRetired(data, result)
	return &logical.Response{Data: data}, nil
}

// warnShortOverlap adds a warning if the overlap that has now begun ends before all clients
// look for a new version.
func (c *call) warnShortOverlap(m *lifecycle.Result) {
	previous := m.Key.Predecessor(m.Version)
	if previous == nil {
		return
	}
	left := previous.AcceptedUntil.Sub(previous.SupersededTime)
	if refresh := m.Role.LongestRefresh(previous.SupersededTime); left < refresh {
		c.warn(soonRefused(fmt.Sprintf("version %d is", previous.Number), left.Round(time.Second), refresh))
	}
}
