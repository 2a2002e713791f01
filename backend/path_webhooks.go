// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/webhook"
)

const (
	webhooksFolder     = "webhooks/"
	webhooksPattern    = webhooksFolder + "?"
	webhookPattern     = webhooksFolder + "(?P<name>.+)"
	webhookTestPattern = webhooksFolder + "(?P<name>.+)/test"

	fieldURL          = "url"
	fieldSecret       = "secret"
	fieldEvents       = "events"
	fieldRoles        = "roles"
	fieldKeys         = "keys"
	fieldHookMetadata = "metadata"
	fieldDeliver      = "deliver"
	fieldAllowPrivate = "allow_private"
	fieldSecretPeriod = "secret_overlap_period"

	defaultSecretOverlap = 24 * time.Hour
)

func webhookInputFields() fields {
	return fields{
		fieldName: textField("Name of the webhook: 1 to 128 of A-Z a-z 0-9 _ . -, beginning with a letter or digit."),
		fieldURL:  textField("The https URL to which events are sent, or an http URL with allow_private. Required for a new webhook."),
		fieldSecret: secret(textField("Secret for the signatures: whsec_ and 24 to 64 bytes in base64. By default a new webhook gets a random one, " +
			"which only this response shows. After a change, messages have signatures of both secrets for secret_overlap_period.")),
		fieldSecretPeriod: byDefault(durationField("How long messages are also signed with the previous secret after a change."),
			int(seconds(defaultSecretOverlap))),
		fieldEvents:       listField("Types of events to send, such as version.activated or rollover.*. By default all."),
		fieldRoles:        listField("Send only events about keys of these roles: names, or patterns with *."),
		fieldKeys:         listField("Send only events about these keys: names, ids, or patterns with *."),
		fieldHookMetadata: pairsField("Send only events about keys with this custom_metadata. Values can be patterns with *."),
		fieldDeliver:      byDefault(textField("event, or claim. With claim, the event about a new version has a claim code for it."), "event"),
		fieldAllowPrivate: boolField("Allow http, and IP addresses of this machine and of private networks."),
		fieldEnabled:      byDefault(boolField("With false, events are stored for later, up to a limit."), true),
	}
}

func webhookAnswerFields() fields {
	return fields{
		fieldName:         always(textField("Name of the webhook.")),
		fieldURL:          always(textField("The URL to which events are sent.")),
		fieldEvents:       always(listField("Types of events that are sent.")),
		fieldRoles:        always(listField("Filter by roles. Empty for all.")),
		fieldKeys:         always(listField("Filter by keys. Empty for all.")),
		fieldHookMetadata: always(pairsField("Filter by custom_metadata. Empty for all.")),
		fieldDeliver:      always(textField("event or claim.")),
		fieldAllowPrivate: always(boolField("Whether http and private IP addresses are allowed.")),
		fieldEnabled:      always(boolField("Whether events are sent.")),
		"disabled_reason": always(textField("Why the webhook is disabled. Empty if it is enabled.")),
		"created_time":    always(timeField("When the webhook was created.")),
		"pending":         always(intField("Number of events that wait for delivery.")),
		"dropped":         always(intField("Number of events that were dropped because too many were waiting.")),
		"failed":          always(intField("Number of events whose retries have all failed.")),
		"failing_since":   timeField("Start of the current series of failures. Absent if the last attempt succeeded."),
		"deliveries": always(itemsField("The last 100 attempts, newest first. Each has event_id, type, time, attempt, status, result and " +
			"milliseconds.")),
	}
}

// changedWebhook declares the answer of a change. It has no content, unless the write that made
// the webhook failed and took effect all the same: then it has the secret, which nobody has
// yet.
func changedWebhook() map[int][]framework.Response {
	return orEmpty(answers("The secret, if the response to its creation was lost.",
		fields{fieldSecret: secret(textField("The generated secret, only in this response."))}), "Changed.")
}

func (b *Backend) pathWebhooks() []*framework.Path {
	return []*framework.Path{
		{
			Pattern:      webhooksPattern,
			DisplayAttrs: display("webhooks"),
			Fields:       pageFields(),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.ListOperation: b.forwarded(b.listWebhooks, "List the webhooks.", "list", listAnswer("The webhooks.")),
			},
			HelpSynopsis:    "List the webhooks.",
			HelpDescription: "Returns the names of the webhooks.",
		},
		{
			Pattern:        webhookPattern,
			DisplayAttrs:   display("webhook"),
			Fields:         webhookInputFields(),
			ExistenceCheck: exists(b, fieldName, func(e *engine) func(context.Context, string) (*webhook.Hook, error) { return e.hooks.Hook }),
			Operations: map[logical.Operation]framework.OperationHandler{
				logical.CreateOperation: b.forwarded(b.writeWebhook, "Create a webhook.", "write", answers("The secret, if it was generated.",
					fields{fieldSecret: secret(textField("The generated secret, only in this response."))})),
				logical.UpdateOperation: b.forwarded(b.writeWebhook, "Change a webhook; absent fields keep their value.", "write", changedWebhook()),
				logical.PatchOperation:  b.forwarded(b.writeWebhook, "Change a webhook; null sets a field to its default.", "patch", changedWebhook()),
				logical.ReadOperation: b.forwarded(b.readWebhook, "Read a webhook and its last deliveries, without its secret.",
					"read", answers("The webhook.", webhookAnswerFields())),
				logical.DeleteOperation: b.forwarded(b.deleteWebhook, "Delete a webhook and its undelivered events.", "delete", empty("Deleted.")),
			},
			HelpSynopsis: "Create, read, change and delete webhooks.",
			HelpDescription: `A webhook sends events to a URL, signed as in Standard Webhooks 1.0.0.

Events are delivered at least once, in order for each key, with retries for three days.
If the receiver responds with 410, or fails for a long time, the webhook is disabled.

A change of the url or the filters of a webhook with deliver=claim must repeat deliver, and
allow_private if that is true. Any change to another host must repeat allow_private=true, too.`,
		},
	}
}

func (b *Backend) pathWebhookTest() []*framework.Path {
	return []*framework.Path{{
		Pattern:      webhookTestPattern,
		DisplayAttrs: display("webhook"),
		Fields:       fields{fieldName: textField("Name of the webhook.")},
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.testWebhook, "Send a test message now.", "test", answers("The result.", fields{
				"delivered":    always(boolField("Whether the receiver accepted the message.")),
				"status":       always(intField("HTTP status of the receiver's response. 0 if there was none.")),
				"result":       always(textField("delivered, or the reason for the failure.")),
				"milliseconds": always(intField("Duration of the attempt.")),
			})),
		},
		HelpSynopsis: "Send a test message to a webhook now.",
		HelpDescription: `Sends the event webhook.test once, even if the webhook is disabled, and returns the
result. After a success, an enabled webhook also sends its waiting events.`,
	}}
}

func (b *Backend) listWebhooks(ctx context.Context, c *call) (*logical.Response, error) {
	return c.listed(c.hooks.Names(ctx))
}

func (b *Backend) writeWebhook(ctx context.Context, c *call) (*logical.Response, error) {
	name := c.text(fieldName)
	before, err := c.hooks.Hook(ctx, name)
	if c.req.Operation == logical.PatchOperation {
		switch {
		case err != nil:
			return nil, err
		case before == nil:
			return nil, missing("there is no webhook named %q", name)
		}
	}
	newSecret := ""
	_, err = c.hooks.Update(ctx, name, func(h *webhook.Hook) error {
		was := *h // changeWebhook replaces the filters, and does not change them in place
		var err error
		if newSecret, err = b.changeWebhook(c, h); err != nil {
			return err
		}
		if err := h.Validate(); err != nil {
			return err
		}
		if err := c.checkNamedAgain(&was, h); err != nil {
			return err
		}
		return c.store.FlagHooks(ctx) // the flag has to be stored before the first webhook, and only for a valid one
	})
	var refusal *webhook.InputError
	if errors.As(err, &refusal) {
		return nil, badInput("%s", refusal.Text)
	}
	if err != nil {
		return nil, err
	}
	c.warnUnclaimed(ctx, before)
	if newSecret == "" {
		return nil, nil
	}
	return &logical.Response{Data: map[string]any{fieldSecret: newSecret}}, nil
}

// checkNamedAgain refuses a change that puts deliver=claim or allow_private=true to a new use without
// naming them. Vault's policies see only the fields of a request, so such a change would bypass them.
func (c *call) checkNamedAgain(before, after *webhook.Hook) error {
	redirects := after.Redirects(before)
	var absent []string
	if redirects && !c.has(fieldDeliver) {
		absent = append(absent, "deliver=claim")
	}
	if after.AllowPrivate && !c.has(fieldAllowPrivate) && (redirects || after.Host() != before.Host()) {
		absent = append(absent, "allow_private=true")
	}
	if len(absent) == 0 {
		return nil
	}
	return badInput("this changes where webhook %q sends its messages, or for which keys: add %s to the request, so that Vault can check it "+
		"against your policy", after.Name, strings.Join(absent, " and "))
}

// changeWebhook sets the fields of a hook that the request gives. If the hook has no secret, it
// makes one and returns it, also if Vault repeats the request.
func (b *Backend) changeWebhook(c *call, h *webhook.Hook) (newSecret string, err error) {
	given := func(field string) bool { return c.has(field) || c.reset(field) }
	if c.has(fieldURL) {
		h.URL = c.text(fieldURL)
	}
	for field, list := range map[string]*[]string{fieldEvents: &h.Events, fieldRoles: &h.Roles, fieldKeys: &h.Keys} {
		if given(field) {
			*list = c.list(field)
		}
	}
	if len(h.Events) == 0 {
		h.Events = []string{"*"}
	}
	if given(fieldHookMetadata) {
		h.Metadata = c.pairsOver(fieldHookMetadata, h.Metadata)
	}
	if given(fieldDeliver) {
		h.Deliver = c.text(fieldDeliver)
	}
	if given(fieldAllowPrivate) {
		h.AllowPrivate = c.flag(fieldAllowPrivate)
	}
	if given(fieldEnabled) {
		h.Enabled = c.flag(fieldEnabled)
	}
	switch {
	case c.has(fieldSecret):
		value := strings.TrimSpace(c.text(fieldSecret)) // a file mostly ends with a line break
		if _, err := webhook.ParseSecret(value); err != nil {
			return "", err
		}
		h.SetSecret(value, b.clock.Now(), c.duration(fieldSecretPeriod))
	case len(h.Secrets) == 0:
		if newSecret, err = webhook.NewSecret(b.rand); err != nil {
			return "", err
		}
		h.SetSecret(newSecret, b.clock.Now(), 0)
		h.Request = c.req.ID
	case h.Request != "" && h.Request == c.req.ID:
		newSecret = h.Secrets[0].Value // Vault repeats the request because its answer was lost
	}
	return newSecret, nil
}

func (b *Backend) readWebhook(ctx context.Context, c *call) (*logical.Response, error) {
	status, err := c.hooks.Status(ctx, c.text(fieldName))
	if errors.Is(err, webhook.ErrNoHook) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if status.Unreadable != nil {
		return nil, status.Unreadable
	}
	h := status.Hook
	log := []any{}
	for _, a := range status.Log {
		log = append(log, map[string]any{
			"event_id": a.EventID, "type": a.EventType, "time": clock.Stamp(a.Time), "attempt": a.Number,
			"status": a.Status, "result": a.Summary(), "milliseconds": a.Duration.Milliseconds(),
		})
	}
	data := map[string]any{
		fieldName: h.Name, fieldURL: h.URL, fieldEvents: append([]string{}, h.Events...), fieldRoles: append([]string{}, h.Roles...),
		fieldKeys: append([]string{}, h.Keys...), fieldHookMetadata: metadata(h.Metadata), fieldDeliver: h.Deliver,
		fieldAllowPrivate: h.AllowPrivate, fieldEnabled: h.Enabled, "disabled_reason": h.DisabledReason,
		"pending": status.Pending, "dropped": h.Dropped, "failed": h.Failed, "deliveries": log,
	}
	putTime(data, "created_time", h.CreatedTime)
	putTime(data, "failing_since", h.FailingSince)
	return &logical.Response{Data: data}, nil
}

func (b *Backend) deleteWebhook(ctx context.Context, c *call) (*logical.Response, error) {
	before, err := c.hooks.Hook(ctx, c.text(fieldName))
	if err != nil {
		before = nil // a webhook that cannot be read can still be deleted
	}
	if err := c.hooks.Delete(ctx, c.text(fieldName)); err != nil {
		return nil, err
	}
	c.warnUnclaimed(ctx, before)
	return nil, nil
}

// warnUnclaimed is called after a webhook was changed or deleted. It adds a warning with the
// roles whose new keys nobody can claim any more. before is the webhook as it was, nil if that
// is not known.
func (c *call) warnUnclaimed(ctx context.Context, before *webhook.Hook) {
	if before == nil || !before.Enabled || before.Deliver != webhook.DeliverClaim {
		return
	}
	names, err := c.store.Roles(ctx)
	if err != nil {
		return // the change itself has succeeded
	}
	var left []string
	for _, name := range names {
		r, err := c.store.Role(ctx, name)
		if err != nil || r == nil || !r.NeedsClaims() || !before.ClaimsFor(name) {
			continue
		}
		if found, _, err := c.hooks.Claiming(ctx, name); err == nil && !found {
			left = append(left, name)
		}
	}
	if len(left) == 0 {
		return
	}
	c.warn("no enabled webhook with deliver=claim is left for the roles " + namesText(left) + ": rotations of their keys wait until one is")
}

func (b *Backend) testWebhook(ctx context.Context, c *call) (*logical.Response, error) {
	attempt, err := c.hooks.Test(ctx, c.text(fieldName))
	if errors.Is(err, webhook.ErrNoHook) {
		return nil, missing("there is no webhook named %q", c.text(fieldName))
	}
	if err != nil {
		return nil, err
	}
	return &logical.Response{Data: map[string]any{
		"delivered": attempt.Delivered(), "status": attempt.Status, "result": attempt.Summary(), "milliseconds": attempt.Duration.Milliseconds(),
	}}, nil
}
