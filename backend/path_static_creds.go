// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
)

const (
	staticCredsPattern = "static-creds/(?P<name>.+)" //nolint:gosec // a route, not a credential

	// overdueTTL is how soon a client should look again while a change is overdue.
	overdueTTL = 10 * time.Second
)

func (b *Backend) pathStaticCreds() []*framework.Path {
	return []*framework.Path{{
		Pattern:      staticCredsPattern,
		DisplayAttrs: display("static-credentials"),
		Fields:       nameFields(),
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.ReadOperation: b.forwarded(b.readStaticCreds, "Read the current API key.", "read", answers("The current API key.", fields{
				fieldAPIKey:         always(secret(textField("The current API key."))),
				fieldKeyID:          always(textField("Id of the key.")),
				fieldVersion:        always(intField("Number of the active version.")),
				"ttl":               always(intField("Seconds until the client should read its key again, at least 1.")),
				fieldRotationPeriod: always(intField("Seconds between two automatic rotations, or without these the refresh_interval of the role.")),
				fieldLastRotation:   always(timeField("When this version became active.")),
				fieldNextRotation:   timeField("Next automatic rotation. Absent if none is planned."),
				fieldOverlapPeriod:  always(intField("The overlap_period of the role in seconds.")),
			})),
		},
		HelpSynopsis: "Read the current API key of a client.",
		HelpDescription: `Returns the active version of a key. Vault Agent, Vault Secrets Operator and the SDKs
read it again after ttl seconds: at the next planned change, or after the
refresh_interval of the role.`,
	}}
}

func (b *Backend) readStaticCreds(ctx context.Context, c *call) (*logical.Response, error) {
	if err := b.checkLogin(c); err != nil {
		return nil, err
	}
	k, err := c.key(ctx)
	if err != nil {
		return nil, err
	}
	r, err := c.keeper.RoleOf(ctx, k)
	if err != nil {
		return nil, err
	}
	now := k.Now(c.store.Now())
	active, ok := k.Active()
	if !ok || active.ExpiredAt(now) {
		return nil, missing("key %q has no active version%s: rotate it to make one", k.Name, endedBecause(k, now))
	}
	apiKey, err := c.keeper.Reveal(k, active)
	if err != nil {
		return nil, err
	}
	if apiKey == "" {
		return nil, missing("the plaintext of version %d of key %q is not stored: it was imported by its "+
			"hash, or its role is not retrievable, or a rollback was forced", active.Number, k.Name)
	}
	c.useEvents.given(k, &active)
	data := map[string]any{
		fieldAPIKey: apiKey, fieldKeyID: k.ID, fieldVersion: active.Number,
		"ttl":               seconds(refreshIn(r, r.NextChange(k, now), now)),
		fieldRotationPeriod: seconds(rotationPeriod(r, now)),
		fieldOverlapPeriod:  seconds(r.OverlapPeriod),
	}
	putTime(data, fieldLastRotation, active.ActivatedTime)
	putTime(data, fieldNextRotation, r.PlannedRotation(k, now))
	c.warnClosed(k, r.Policy())
	return &logical.Response{Data: data}, nil
}

// checkLogin refuses a caller with a login name that is a wildcard for the name of the key, such as
// gl* for globex. Before Vault 2.0.1 and OpenBao 2.6.0, a policy with an identity template grants such
// a login every key that matches.
func (b *Backend) checkLogin(c *call) error {
	if c.req.EntityID == "" {
		return nil
	}
	entity, err := b.System().EntityInfo(c.req.EntityID)
	if err != nil {
		return fmt.Errorf("read the caller's entity: %w", err)
	}
	for _, alias := range entity.GetAliases() {
		if prefix, glob := strings.CutSuffix(alias.GetName(), "*"); alias.GetName() == "+" || glob && strings.HasPrefix(c.text(fieldName), prefix) {
			return errWildcardLogin
		}
	}
	return nil
}

// endedBecause returns a text that says how the key lost its active version.
func endedBecause(k *keyring.Key, now time.Time) string {
	var last keyring.Version
	for _, v := range k.Versions {
		if v.ActivatedTime.After(last.ActivatedTime) {
			last = v
		}
	}
	switch state := last.StateAt(now); {
	case last.Number == 0:
		return "" // the version was pruned
	case !state.Final() && last.ExpiredAt(now):
		return fmt.Sprintf(" (version %d reached its version_ttl)", last.Number)
	default:
		return fmt.Sprintf(" (version %d is %s)", last.Number, state)
	}
}

// refreshIn returns when a client should read again: at the next planned change, but after the
// refresh interval at the latest, and soon if a change is overdue. It is rounded up to whole
// seconds, so that a client does not look just before the change, and is never 0.
func refreshIn(r *role.Role, change, now time.Time) time.Duration {
	ttl := r.Refresh()
	if !change.IsZero() {
		left := change.Sub(now)
		if left <= 0 {
			left = overdueTTL
		}
		ttl = min(ttl, left)
	}
	return max(time.Second, (ttl + time.Second - 1).Truncate(time.Second))
}

// rotationPeriod returns how often keys of the role rotate. For a role whose keys are rotated
// by hand it is how often clients should look. It is never 0, because clients take that for a
// secret that does not rotate.
func rotationPeriod(r *role.Role, now time.Time) time.Duration {
	if s := r.Schedule(); s.Automatic() {
		return max(time.Second, s.Interval(now))
	}
	return max(time.Second, r.Refresh())
}
