// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/peeraddr"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// extAuthz implements Envoy's external authorization service.
type extAuthz struct {
	authv3.UnimplementedAuthorizationServer
	gateway *Gateway
	// asJSON means that refusals are answered with problem details.
	asJSON bool
}

// Check answers whether a request may pass.
func (s *extAuthz) Check(ctx context.Context, req *authv3.CheckRequest) (answer *authv3.CheckResponse, _ error) {
	g := s.gateway
	p := g.policy.Load()
	defer func() {
		if g.rescue(ListenGRPC, recover()) {
			answer = p.deny(&decision{reason: ReasonUnavailable}, s.asJSON)
		}
	}()
	start := g.clock()
	q, d := p.askEnvoy(ctx, req)
	if d.reason == "" {
		d = p.decide(ctx, g.verifier, q)
	}
	if d.passes() {
		answer = p.accept(&d, req.GetAttributes().GetRequest().GetHttp())
	} else {
		answer = p.deny(&d, s.asJSON)
		shared := http.Header{}
		p.Origins.share(shared, q.headers)
		denied := answer.GetDeniedResponse()
		denied.Headers = append(denied.Headers, fieldsOf(shared)...)
	}
	g.observe(ctx, p, ListenGRPC, &q, &d, g.clock().Sub(start))
	return answer, nil
}

// envoyHeaders are the header fields of a request in the form in which Envoy sends
// them: names in lower case, and the values of repeated fields joined by commas.
type envoyHeaders struct {
	joined map[string]string
	each   []*corev3.HeaderValue
}

// Values implements verifierhttp.Headers.
func (h envoyHeaders) Values(name string) []string {
	if len(h.each) > 0 {
		var values []string
		for _, f := range h.each {
			if strings.EqualFold(f.GetKey(), name) {
				values = append(values, valueOfField(f))
			}
		}
		return values
	}
	if v, found := h.joined[strings.ToLower(name)]; found {
		return []string{v}
	}
	return nil
}

func valueOfField(f *corev3.HeaderValue) string {
	if raw := f.GetRawValue(); len(raw) > 0 {
		return string(raw)
	}
	return f.GetValue()
}

func (h envoyHeaders) names() []string {
	names := slices.Collect(maps.Keys(h.joined))
	for _, f := range h.each {
		names = append(names, strings.ToLower(f.GetKey()))
	}
	return names
}

func headersOf(r *authv3.AttributeContext_HttpRequest) envoyHeaders {
	return envoyHeaders{joined: r.GetHeaders(), each: r.GetHeaderMap().GetHeaders()}
}

// askEnvoy is ask for Envoy. The message has Envoy's own description of the request, so
// nothing comes from header fields of the client.
func (p *policy) askEnvoy(ctx context.Context, req *authv3.CheckRequest) (authRequest, decision) {
	if from, ok := peer.FromContext(ctx); ok && from.Addr != nil {
		if addr := peeraddr.Parse(from.Addr.String()); addr.IsValid() && !p.Proxies.trust(addr) {
			return authRequest{client: addr}, decision{reason: ReasonUntrusted}
		}
	}
	attributes := req.GetAttributes()
	r := attributes.GetRequest().GetHttp()
	h := headersOf(r)
	q := authRequest{method: r.GetMethod(), host: r.GetHost(), uri: r.GetPath(), headers: h}
	// An address that is missing or cannot be read stays unknown.
	if addr, err := netip.ParseAddr(attributes.GetSource().GetAddress().GetSocketAddress().GetAddress()); err == nil {
		q.client = p.Proxies.client(addr.Unmap(), h.Values(fieldFor))
	}
	return q, decision{}
}

// accept returns an answer that lets the request pass, and says how Envoy changes it.
// The identity replaces what the client has sent. Fields of the identity without a
// value are removed in any spelling, and so is the key if it is to be hidden.
func (p *policy) accept(d *decision, r *authv3.AttributeContext_HttpRequest) *authv3.CheckResponse {
	identity, toClient := http.Header{}, http.Header{}
	p.Origins.share(toClient, headersOf(r))
	verifierhttp.Announce(toClient, d.result.State, d.result.Version, p.DeprecationLink)
	p.identity.identify(identity, d, sizeOf(toClient))
	ok := &authv3.OkHttpResponse{Headers: fieldsOf(identity), ResponseHeadersToAdd: additionsOf(toClient)}
	remove := map[string]bool{}
	for _, field := range p.identity.fields {
		if identity[field] == nil {
			remove[strings.ToLower(field)] = true
		}
	}
	for _, name := range headersOf(r).names() {
		if p.identity.forges(name) && identity[http.CanonicalHeaderKey(name)] == nil {
			remove[name] = true
		}
	}
	if p.Hide {
		for _, field := range p.Places.Fields {
			remove[strings.ToLower(field)] = true
		}
		if p.presentsInAuthorization(r) {
			remove["authorization"] = true
		}
		if p.Places.Query != "" {
			ok.QueryParametersToRemove = []string{p.Places.Query}
		}
	}
	for name := range remove {
		ok.HeadersToRemove = append(ok.HeadersToRemove, name)
	}
	slices.Sort(ok.HeadersToRemove)
	return &authv3.CheckResponse{
		Status:       &statuspb.Status{Code: int32(codes.OK)},
		HttpResponse: &authv3.CheckResponse_OkResponse{OkResponse: ok},
	}
}

// presentsInAuthorization reports whether Authorization has credentials of a scheme
// that keys use, even if they are not well-formed, as may happen on a public route. It
// returns false for other schemes, and for a user's token beside the key: the upstream may need them.
func (p *policy) presentsInAuthorization(r *authv3.AttributeContext_HttpRequest) bool {
	credentials, err := verifierhttp.Places{Bearer: p.Places.Bearer, Schemes: p.Places.Schemes}.Find(headersOf(r), "")
	_, query, _ := strings.Cut(r.GetPath(), "?")
	if key, failed := p.Places.Find(headersOf(r), query); failed == nil {
		return key == credentials
	}
	return !errors.Is(err, verifierhttp.ErrNoKey)
}

// deny returns the answer for a request that does not pass.
func (p *policy) deny(d *decision, asJSON bool) *authv3.CheckResponse {
	h := http.Header{}
	body := p.refuse(h, d, asJSON)
	status, code := d.reason.Status(), codes.PermissionDenied
	switch status {
	case http.StatusUnauthorized:
		code = codes.Unauthenticated
	case http.StatusServiceUnavailable:
		code = codes.Unavailable
	}
	return &authv3.CheckResponse{
		Status: &statuspb.Status{Code: int32(code)},
		HttpResponse: &authv3.CheckResponse_DeniedResponse{DeniedResponse: &authv3.DeniedHttpResponse{
			Status: &typev3.HttpStatus{Code: typev3.StatusCode(status)}, Headers: fieldsOf(h), Body: body, //nolint:gosec // 401, 403 or 503
		}},
	}
}

// lists are the fields that an answer may have several times, each with a part of the
// list.
var lists = []string{"link", "vary", "access-control-expose-headers"}

// additionsOf returns fields that Envoy adds without replacing those of the upstream.
// Envoy before 1.31 knows only the older switch, which can do this only for lists.
func additionsOf(h http.Header) []*corev3.HeaderValueOption {
	fields := fieldsOf(h)
	for _, f := range fields {
		f.AppendAction = corev3.HeaderValueOption_ADD_IF_ABSENT
		if slices.Contains(lists, f.GetHeader().GetKey()) {
			f.AppendAction = corev3.HeaderValueOption_APPEND_IF_EXISTS_OR_ADD
			f.Append = wrapperspb.Bool(true) //nolint:staticcheck // older versions of Envoy need it
		}
	}
	return fields
}

// fieldsOf returns fields that replace others of the same name.
func fieldsOf(h http.Header) []*corev3.HeaderValueOption {
	var fields []*corev3.HeaderValueOption
	for name, values := range h {
		for _, v := range values {
			fields = append(fields, &corev3.HeaderValueOption{
				Header:       &corev3.HeaderValue{Key: strings.ToLower(name), Value: v},
				AppendAction: corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD,
			})
		}
	}
	slices.SortFunc(fields, func(a, b *corev3.HeaderValueOption) int {
		return strings.Compare(a.GetHeader().GetKey(), b.GetHeader().GetKey())
	})
	return fields
}
