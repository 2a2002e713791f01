// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/clock"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/panics"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/redact"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

// call is one request while it is handled.
type call struct {
	*engine
	req   *logical.Request
	in    *framework.FieldData
	nulls []string
	// warnings are added to the answer, if there is one.
	warnings []string
	// who caches the result of caller.
	who string
	// firsts are first uses that have to be stored before the request is answered.
	firsts []*usage.FirstUse
	// silent keeps a wrong secret from counting as a refusal and from raising an alarm.
	silent bool
	// unknownKeys replaces Backend.unknownKeys as the limit of reads that find nothing, if it is set.
	unknownKeys *unknownKeyLimiter
	// guess replaces that limit for tokens that only an import can have, if it is set. It is called
	// before each is looked up, so that the limit shows no difference between right and wrong guesses.
	guess func() error
}

type nullsKey struct{}

// handlerFunc handles one operation. respond turns its errors into answers.
type handlerFunc func(ctx context.Context, c *call) (*logical.Response, error)

// handle returns the function that the SDK calls for a handler.
func (b *Backend) handle(h handlerFunc) framework.OperationFunc {
	return func(ctx context.Context, req *logical.Request, data *framework.FieldData) (*logical.Response, error) {
		e, err := b.engine(ctx, req.Storage)
		if err != nil {
			return nil, err
		}
		if e.fence != nil && e.fence.Superseded(ctx) { // another process has taken charge of the mount
			return nil, errSuperseded
		}
		nulls, _ := ctx.Value(nullsKey{}).([]string)
		c := &call{engine: e, req: req, in: data, nulls: nulls}
		resp, err := h(ctx, c)
		if errors.Is(err, panics.Err) { // in another goroutine of the request
			b.Logger().Error("panic in a request", "operation", req.Operation, "error", err)
			return nil, errInternal
		}
		if err != nil {
			return respond(err)
		}
		for _, w := range c.warnings {
			if resp == nil {
				resp = &logical.Response{}
			}
			resp.AddWarning(redact.Text(w))
		}
		return resp, nil
	}
}

// exists returns the existence check of a path. get returns what reads the thing that the field names.
func exists[T any](b *Backend, field string, get func(*engine) func(context.Context, string) (*T, error)) framework.ExistenceFunc {
	return func(ctx context.Context, req *logical.Request, data *framework.FieldData) (bool, error) {
		e, err := b.engine(ctx, req.Storage)
		if err != nil {
			return false, err
		}
		found, err := get(e)(ctx, valueOf[string](data, field))
		return found != nil, err
	}
}

// cause returns who changes something by this call, and why. It has the id of the request: if
// Vault repeats the request, because the plugin's process died in it, no second version is
// made.
func (c *call) cause() (keyring.Cause, error) {
	reason := ""
	if _, has := c.in.Schema[fieldReason]; has {
		reason = c.text(fieldReason)
	}
	if err := checkLine(fieldReason, reason); err != nil {
		return keyring.Cause{}, err
	}
	actor := cmp.Or(c.req.DisplayName, "unknown")
	cause := keyring.Cause{Actor: actor, EntityID: c.req.EntityID, Reason: reason, Request: c.req.ID}
	if cause.EntityID == "" {
		cause.Accessor = c.accessor()
	}
	return cause, nil
}

// accessor identifies the token of the request. A batch token has no accessor, so one is derived
// from the salted hash of the token that Vault passes to plugins.
func (c *call) accessor() string {
	if c.req.ClientTokenAccessor != "" || c.req.ClientToken == "" {
		return c.req.ClientTokenAccessor
	}
	return "batch-" + token.Sum(c.req.ClientToken).Hex()[:24]
}

// caller returns a name for the entity that makes the request, or for its token if there is
// none.
func (c *call) caller() string {
	switch {
	case c.who != "":
	case c.req.EntityID != "":
		c.who = "entity:" + c.req.EntityID
	case c.req.ClientTokenAccessor != "":
		c.who = "token:" + c.req.ClientTokenAccessor
	default:
		c.who = "display:" + c.req.DisplayName
	}
	return c.who
}

func (c *call) has(field string) bool {
	_, ok := c.in.Raw[field]
	return ok
}

// reset reports whether a PATCH set the field to null. In a plain write null is
// the same as absent.
func (c *call) reset(field string) bool {
	return c.req.Operation == logical.PatchOperation && slices.Contains(c.nulls, field)
}

// valueOf returns a field, or its default, or the zero value. decodeFields has converted every
// field to the one Go type of its kind.
func valueOf[T any](data *framework.FieldData, field string) T {
	v, ok := data.Raw[field].(T)
	if !ok {
		v, _ = data.Get(field).(T)
	}
	return v
}

func (c *call) text(field string) string { return valueOf[string](c.in, field) }

func (c *call) flag(field string) bool { return valueOf[bool](c.in, field) }

func (c *call) number(field string) int { return valueOf[int](c.in, field) }

func (c *call) number64(field string) int64 { return valueOf[int64](c.in, field) }

func (c *call) numbers(field string) []int { return valueOf[[]int](c.in, field) }

func (c *call) list(field string) []string { return valueOf[[]string](c.in, field) }

func (c *call) pairs(field string) map[string]string { return valueOf[map[string]string](c.in, field) }

func (c *call) items(field string) []any { return valueOf[[]any](c.in, field) }

func (c *call) duration(field string) time.Duration {
	return time.Duration(c.number(field)) * time.Second
}

// optionalDuration returns nil if the field was not given.
func (c *call) optionalDuration(field string) *time.Duration {
	if !c.has(field) {
		return nil
	}
	return new(c.duration(field))
}

func (c *call) warn(text string) { c.warnings = append(c.warnings, text) }

// key returns the key that the path names.
func (c *call) key(ctx context.Context) (*keyring.Key, error) {
	name := c.text(fieldName)
	k, err := c.store.KeyByName(ctx, name)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, noKey(name)
	}
	return k, nil
}

// existingRole returns the role of this name, or the error that absent makes of the name.
func (c *call) existingRole(ctx context.Context, name string, absent func(name string) error) (*role.Role, error) {
	r, err := c.store.Role(ctx, name)
	if err == nil && r == nil {
		err = absent(name)
	}
	return r, err
}

// page returns the part of a sorted list that after and limit ask for.
func (c *call) page(names []string) ([]string, error) {
	limit := c.number(fieldLimit)
	if limit < -1 { // OpenBao's command line sends -1 where none is given
		return nil, badInput("limit must be a positive whole number, or 0 or -1 for no limit")
	}
	if after := c.text(fieldAfter); after != "" {
		i, found := slices.BinarySearch(names, after)
		if found {
			i++
		}
		names = names[i:]
	}
	if limit > 0 && len(names) > limit {
		names = names[:limit]
	}
	return names, nil
}

// listed answers a list of names, of which it returns the part that after and limit ask for. It
// takes the results of the function that has read them.
func (c *call) listed(names []string, err error) (*logical.Response, error) {
	if err != nil {
		return nil, err
	}
	if names, err = c.page(names); err != nil {
		return nil, err
	}
	return logical.ListResponse(names), nil
}

// putIfSet adds a text or a number to data unless it is zero.
func putIfSet[T string | int](data map[string]any, field string, value T) {
	if value != *new(T) {
		data[field] = value
	}
}

// putTime adds a time to data unless it is zero.
func putTime(data map[string]any, field string, t time.Time) {
	if !t.IsZero() {
		data[field] = clock.Stamp(t)
	}
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// answers declares the fields in the answer of an operation.
func answers(description string, fields map[string]*framework.FieldSchema) map[int][]framework.Response {
	return map[int][]framework.Response{http.StatusOK: {{Description: description, Fields: fields}}}
}

// empty declares an operation whose answer has no content.
func empty(description string) map[int][]framework.Response {
	return map[int][]framework.Response{http.StatusNoContent: {{Description: description}}}
}

// orEmpty declares an operation whose answer may have no content.
func orEmpty(something map[int][]framework.Response, description string) map[int][]framework.Response {
	maps.Copy(something, empty(description))
	return something
}

// local declares an operation that any node may answer: a plain read of metadata.
func (b *Backend) local(h handlerFunc, summary, verb string, responses map[int][]framework.Response) *framework.PathOperation {
	return &framework.PathOperation{
		Callback: b.handle(h), Summary: summary, Responses: responses,
		DisplayAttrs: &framework.DisplayAttributes{OperationVerb: verb},
	}
}

// forwarded declares an operation that only the active node of the primary cluster answers: one
// that writes, or that needs what is only in that node's memory.
func (b *Backend) forwarded(h handlerFunc, summary, verb string, responses map[int][]framework.Response) *framework.PathOperation {
	op := b.local(h, summary, verb, responses)
	op.ForwardPerformanceStandby, op.ForwardPerformanceSecondary = true, true
	return op
}

func display(suffix string) *framework.DisplayAttributes {
	return &framework.DisplayAttributes{OperationPrefix: operationPrefix, OperationSuffix: suffix}
}

// captures returns the parts of a URL path that the route's pattern names.
func (b *Backend) captures(path *framework.Path, urlPath string) map[string]string {
	re := b.named[path]
	if re == nil {
		return nil
	}
	captures := map[string]string{}
	match := re.FindStringSubmatch(urlPath)
	for i, name := range re.SubexpNames() {
		if name != "" && i < len(match) {
			captures[name] = match[i]
		}
	}
	return captures
}

// namedParts compiles the patterns that name parts of the URL.
func namedParts(paths []*framework.Path) map[*framework.Path]*regexp.Regexp {
	named := map[*framework.Path]*regexp.Regexp{}
	for _, p := range paths {
		if re := regexp.MustCompile("^" + p.Pattern + "$"); re.NumSubexp() > 0 {
			named[p] = re
		}
	}
	return named
}
