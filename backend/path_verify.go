// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"time"

	"github.com/hashicorp/vault/sdk/framework"
	"github.com/hashicorp/vault/sdk/helper/consts"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/keyring"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/refusals"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/role"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend/internal/usage"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/token"
)

const (
	verifyPattern = "verify"

	fieldSourceIP = "source_ip"
	fieldSource   = "source"
)

var (
	// verifyItemFields are the fields of one item, verifyFields those of a request.
	verifyItemFields = fields{
		fieldAPIKey:   secret(textField("The API key that the client has sent.")),
		fieldScopes:   listField("Scopes that the request needs, all of which the key must have."),
		fieldSourceIP: textField("IP address of the client, with or without a port. Without it, keys that are bound to IP addresses are refused."),
		fieldSource:   textField("Where the request arrived, such as a region or a gateway. Uses are counted by source."),
	}
	verifyFields = join(verifyItemFields, fields{
		fieldBatchInput: itemsField("To check up to 1000 keys at once: maps with the other fields."),
	})
)

func (b *Backend) pathVerify() []*framework.Path {
	answer := verdictFields()
	for name := range answer {
		answer[name].Required = false // a batch answers batch_results alone
	}
	answer[fieldBatchResults] = itemsField("For a batch, the only field: the results, in the same order. Invalid items have error and index, which " +
		"counts from 0, and the name of the key if known.")
	return []*framework.Path{{
		Pattern:      verifyPattern,
		DisplayAttrs: display("key"),
		Fields:       verifyFields,
		Operations: map[logical.Operation]framework.OperationHandler{
			logical.UpdateOperation: b.forwarded(b.verify, "Check an API key, or a batch of them.", "verify", answers("The result.", answer)),
		},
		HelpSynopsis: "Check an API key.",
		HelpDescription: `Says whether a request with this API key is allowed, and describes the key. If a key is
refused, the response has status 200, valid=false, and the reason in code. For an
unknown key, it has only valid and code.`,
	}}
}

// handleVerify answers a verification without the SDK. The SDK would compare the path with
// every route, convert each field again, and ask Vault twice, over the plugin's connection,
// whether to forward the request. That would take longer than the verification.
func (b *Backend) handleVerify(ctx context.Context, req *logical.Request) (*logical.Response, error) {
	if b.mustForward() {
		return nil, logical.ErrReadOnly
	}
	in, err := decodeVerify(verifyFields, req.Data)
	if err != nil {
		return respond(err)
	}
	answer := func(ctx context.Context, c *call) (*logical.Response, error) { return b.verifyInput(ctx, c, in) }
	resp, err := b.handle(answer)(ctx, req, &framework.FieldData{Raw: in.values, Schema: verifyFields})
	if resp != nil && len(in.ignored) > 0 && !resp.IsError() {
		resp.AddWarning(ignoredWarning(in.ignored))
	}
	return resp, err
}

// sideFields are the fields beside api_key. Not every verdict depends on them.
var sideFields = []string{fieldScopes, fieldSourceIP, fieldSource}

// decodeVerify is decodeFields for a request, or an item, of verify. A side field of the wrong
// type is no error, and is listed in invalid.
func decodeVerify(schema map[string]*framework.FieldSchema, raw map[string]any) (*input, error) {
	in, err := decodeFields(schema, raw, true)
	if err == nil {
		return in, nil
	}
	rest := maps.Clone(raw)
	var invalid []invalidField
	for _, field := range sideFields {
		if rest[field] == nil {
			continue
		}
		if _, fault := decodeValue(schema[field].Type, rest[field]); fault != nil {
			invalid = append(invalid, invalidField{field, badInput("%s must be %s", field, fault)})
			delete(rest, field)
		}
	}
	if in, err = decodeFields(schema, rest, true); err != nil {
		return nil, err
	}
	in.invalid = invalid
	return in, nil
}

// forwarding is the last answer of mustForward, with the clock's Elapsed at that time.
type forwarding struct {
	at   time.Duration
	must bool
}

// forwardingAge is for how long that answer is used. Vault makes a new backend when the role of
// the node changes, so this is for a Vault that does not.
const forwardingAge = time.Second

// mustForward reports whether another node must answer verifications. For other operations the
// SDK finds that out at each request, by ForwardPerformanceStandby and
// ForwardPerformanceSecondary.
func (b *Backend) mustForward() bool {
	now := b.clock.Elapsed()
	if f := b.forwarding.Load(); f != nil && now-f.at < forwardingAge {
		return f.must
	}
	view := b.System()
	state := view.ReplicationState()
	must := state.HasState(consts.ReplicationPerformanceStandby) || state.HasState(consts.ReplicationPerformanceSecondary) && !view.LocalMount()
	b.forwarding.Store(&forwarding{now, must})
	return must
}

// verify is the handler that the route declares. Requests go to handleVerify instead.
func (b *Backend) verify(ctx context.Context, c *call) (*logical.Response, error) {
	return b.verifyInput(ctx, c, &input{values: c.in.Raw})
}

// verifyInput answers a verification, or a batch. Before that it stores the first uses in it,
// so that a crash cannot hide a source.
func (b *Backend) verifyInput(ctx context.Context, c *call, in *input) (*logical.Response, error) {
	resp, err := b.verdicts(ctx, c, in)
	// If storage fails, the clients are answered all the same. Then a crash before the
	// next use, or flush, would hide the source. SaveFirstUses has logged the error.
	_ = c.uses.SaveFirstUses(ctx, c.firsts...)
	if c.fence != nil && c.fence.WritesRefused() {
		return nil, errSuperseded // the write has shown that another node may lead
	}
	return resp, err
}

func (b *Backend) verdicts(ctx context.Context, c *call, in *input) (*logical.Response, error) {
	if c.has(fieldBatchInput) {
		return b.verifyBatch(ctx, c, in)
	}
	answer, err := b.verifyOne(ctx, c, presentedIn(in))
	if err != nil {
		return nil, err
	}
	if len(answer.invalid) > 0 {
		c.warn(invalidWarning + faultsOf(answer.invalid))
	}
	return &logical.Response{Data: answer.data()}, nil
}

// presented is one verification that a request asks for, without the fields that cannot be read.
type presented struct {
	// absent is set if there is no api_key.
	absent bool
	apiKey string
	// query has the fields on which the verdict depends, but for the digest of apiKey.
	query  record.Query
	source string
	// invalid are the fields beside api_key that cannot be read.
	invalid []invalidField
}

// invalidField is a field beside api_key that cannot be read. If the verdict does not depend on
// it, the request is answered all the same, with a warning.
type invalidField struct {
	field string
	fault error
}

// presentedIn returns the fields that decodeVerify has decoded.
func presentedIn(in *input) presented {
	p := presented{invalid: in.invalid}
	var given bool
	p.apiKey, given = in.values[fieldAPIKey].(string)
	p.absent = !given
	scopes, _ := in.values[fieldScopes].([]string)
	sourceIP, _ := in.values[fieldSourceIP].(string)
	source, _ := in.values[fieldSource].(string)
	p.read(scopes, sourceIP, source)
	return p
}

// read sets the fields beside api_key. It leaves out those that cannot be read, and adds them to
// p.invalid. Quotes round the source are removed.
func (p *presented) read(scopes []string, sourceIP, source string) {
	if err := role.CheckRequired(fieldScopes, scopes); err != nil {
		p.addInvalid(fieldScopes, badInput("%s", err))
	} else {
		p.query.Scopes = scopes
	}
	if sourceIP != "" {
		addr, err := record.ParseAddress(sourceIP)
		if err != nil {
			p.addInvalid(fieldSourceIP, badInput("source_ip must be one IPv4 or IPv6 address"))
		}
		p.query.SourceIP = addr
	}
	source = token.Unwrap(source)
	if err := checkLabel(fieldSource, source); err != nil {
		p.addInvalid(fieldSource, err)
	} else {
		p.source = source
	}
}

func (p *presented) addInvalid(field string, fault error) {
	p.invalid = append(p.invalid, invalidField{field, fault})
}

// verifyOne judges one request, and counts the use. If storage may not know yet that the
// version is used from this source, it adds the first use to c.firsts, which verifyInput stores
// before the answer. If the verdict depends on a field that cannot be read, it returns that
// fault, and an answer with nothing but the key's name.
func (b *Backend) verifyOne(ctx context.Context, c *call, p presented) (*verdictAnswer, error) {
	if p.absent {
		p.addInvalid(fieldAPIKey, errors.New("api_key is required: the key that the request presented"))
		return nil, badInput("%s", faultsOf(p.invalid))
	}
	k, digest, code, err := b.findPasted(ctx, c, p.apiKey)
	if err != nil {
		return nil, err
	}
	if k == nil {
		b.count("verifications", "", string(code), 1)
		return refused(code, p.invalid), nil
	}
	limits, err := c.limitsOf(ctx, k)
	if err != nil {
		return nil, err
	}
	now := b.clock.Now()
	p.query.Digest = digest
	verdict := k.Verify(now, limits, p.query)
	if verdict.Version == 0 {
		b.count("verifications", "", string(record.CodeNotFound), 1)
		return refused(record.CodeNotFound, p.invalid), nil
	}
	if fault := p.undecided(verdict.Code); fault != nil {
		return &verdictAnswer{Name: k.Name}, fault
	}
	c.countVerdict(k, verdict, p.query, usage.SourceName(c.caller(), p.source), now)
	b.count("verifications", k.Role, string(verdict.Code), 1)
	answer := answerOf(k, verdict, now)
	answer.invalid = p.invalid
	return answer, nil
}

// countVerdict counts a use of k that was judged, and notes what is remarkable about it.
func (c *call) countVerdict(k *keyring.Key, verdict record.Verdict, q record.Query, source string, now time.Time) {
	if !countsUse {
		return
	}
	if first := c.useEvents.countVerified(now, k, verdict, source, c.networkOf(q.SourceIP)); first != nil {
		c.firsts = append(c.firsts, first)
	}
	if verdict.Code != record.CodeValid {
		c.rememberRefusal(k, refusals.Refusal{
			Code: verdict.Code, Version: verdict.Version, Source: source, SourceIP: q.SourceIP,
			Scopes: missingScopes(verdict.Scopes, q.Scopes), Count: 1, Last: now,
		})
	}
}

// networkOf returns the network of a client's address. It is unknown if none are kept.
func (c *call) networkOf(addr netip.Addr) record.Network {
	if !c.store.KeepsNetworks() {
		return 0
	}
	return record.NetworkOf(addr)
}

// undecided returns the fault of an invalid field on which the verdict depends, else nil. It
// depends on scopes if the key would be accepted, and on the address if the key is refused
// because that is not known.
func (p *presented) undecided(code record.Code) error {
	for _, u := range p.invalid {
		if u.field == fieldScopes && code == record.CodeValid || u.field == fieldSourceIP && code == record.CodeForbiddenSource {
			return u.fault
		}
	}
	return nil
}

// invalidWarning begins the warning about side fields that were ignored.
const invalidWarning = "ignored, because the verdict does not depend on it: "

// faultsOf returns a text with the fault of each field.
func faultsOf(invalid []invalidField) string {
	all := make([]string, 0, len(invalid))
	for _, u := range invalid {
		all = append(all, u.fault.Error())
	}
	return strings.Join(all, "; ")
}
