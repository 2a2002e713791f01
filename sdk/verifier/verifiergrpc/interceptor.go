// SPDX-License-Identifier: MPL-2.0

// Package verifiergrpc verifies the API key of each call to a gRPC server.
//
//	guard, err := verifiergrpc.New(v, verifiergrpc.Options{
//		Scopes: map[string][]string{"/orders.v1.Orders/": {"orders:read"}},
//	})
//	server := grpc.NewServer(grpc.UnaryInterceptor(guard.Unary), grpc.StreamInterceptor(guard.Stream))
//
// The key is in the metadata of the call: under authorization, as "Bearer" and the key,
// or under x-api-key, unless Options name other places. A call that presents several
// keys is refused. Calls that do not pass get the codes Unauthenticated,
// PermissionDenied and Unavailable, with messages that say no more than that. Handlers
// find out about the key with [FromContext].
//
// A client whose version is being replaced is told so in the header of the answer, in
// the fields deprecation, sunset and link, as over HTTP.
package verifiergrpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/peeraddr"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/record"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/internal/refusallog"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

// Options configure a Guard. The zero value requires a key for every call, and no
// scopes.
type Options struct {
	// Fields are the metadata that may have the key. Under authorization, only the
	// schemes in Schemes count. Nil means authorization and x-api-key.
	Fields []string
	// Schemes are the schemes of authorization that may have the key, as in
	// verifierhttp.Options. Nil means only Bearer.
	Schemes []string
	// Scopes are the scopes that calls require, by full method, such as
	// "/orders.v1.Orders/List", or, with a slash at the end, by service. The entry of a
	// method replaces that of its service.
	Scopes map[string][]string
	// Public are the full methods, or services, that need no key.
	Public []string
	// SourceIP returns the address that a call came from. Nil takes the peer of the
	// connection.
	SourceIP func(ctx context.Context) netip.Addr
	// Source is the place where calls arrive, under which uses are counted; see
	// verifier.Check. Empty means the source of the verifier.
	Source string
	// DeprecationLink is a page that tells clients what to do when their version is
	// being replaced.
	DeprecationLink string
	// Logger gets the reasons why calls did not pass, at level info: at most a few
	// lines for each key and code in ten seconds. Nil is slog.Default(). Use
	// slog.DiscardHandler to log nothing.
	Logger *slog.Logger
}

// Guard lets only calls with a valid key through to a handler.
type Guard struct {
	verifier verifierhttp.Verifier
	options  Options
	places   verifierhttp.Places
	log      *refusallog.Log
}

// New returns a Guard. Its error names the option that cannot be used.
func New(v verifierhttp.Verifier, o Options) (*Guard, error) {
	if v == nil {
		return nil, errors.New("a verifier is required")
	}
	for name := range o.Scopes {
		if err := checkName("scopes", name); err != nil {
			return nil, err
		}
	}
	for _, name := range o.Public {
		if err := checkName("public", name); err != nil {
			return nil, err
		}
	}
	places, err := verifierhttp.PlacesOf(o.Fields, o.Schemes, "")
	if err != nil {
		return nil, fmt.Errorf("fields: %w", err)
	}
	if err := verifier.CheckSource(o.Source); err != nil {
		return nil, err
	}
	o.Scopes, o.Public = maps.Clone(o.Scopes), slices.Clone(o.Public)
	if o.SourceIP == nil {
		o.SourceIP = peerOf
	}
	return &Guard{verifier: v, options: o, places: places, log: refusallog.New(o.Logger, time.Now)}, nil
}

func checkName(option, name string) error {
	if !strings.HasPrefix(name, "/") || strings.Count(name, "/") != 2 {
		return errors.New(option + ` must name methods as "/package.Service/Method", or services as "/package.Service/"`)
	}
	return nil
}

// service returns the service of a method, in the form of Options.
func service(method string) string { return method[:strings.LastIndexByte(method, '/')+1] }

func peerOf(ctx context.Context) netip.Addr {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return netip.Addr{}
	}
	return peeraddr.Parse(p.Addr.String())
}

type contextKey struct{}

// FromContext returns what is known about the key of a call that a Guard has let
// through. It returns false for other calls.
func FromContext(ctx context.Context) (verifier.Result, bool) {
	r, ok := ctx.Value(contextKey{}).(verifier.Result)
	return r, ok
}

// fields is the metadata of a call in the form that verifierhttp.Places reads.
type fields metadata.MD

func (f fields) Values(name string) []string { return metadata.MD(f).Get(name) }

var (
	errUnauthenticated = status.Error(codes.Unauthenticated, "unauthorized")
	errDenied          = status.Error(codes.PermissionDenied, "forbidden")
	errUnavailable     = status.Error(codes.Unavailable, "unavailable")
)

// Unary is an interceptor of unary calls.
func (g *Guard) Unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	ctx, header, err := g.check(ctx, info.FullMethod)
	if len(header) > 0 {
		_ = grpc.SetHeader(ctx, header) // it fails where there is nobody to tell
	}
	if err != nil {
		return nil, err
	}
	return next(ctx, request)
}

// Stream is an interceptor of streams. It verifies the key when the stream begins.
func (g *Guard) Stream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	ctx, header, err := g.check(stream.Context(), info.FullMethod)
	if len(header) > 0 {
		_ = stream.SetHeader(header) // it fails where there is nobody to tell
	}
	if err != nil {
		return err
	}
	return next(server, &verifiedStream{stream, ctx})
}

type verifiedStream struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // it is the context of the stream
}

func (s *verifiedStream) Context() context.Context { return s.ctx }

// check verifies the key of a call. It returns the context for the handler, and the
// header for the client.
func (g *Guard) check(ctx context.Context, method string) (context.Context, metadata.MD, error) {
	if slices.Contains(g.options.Public, method) || slices.Contains(g.options.Public, service(method)) {
		return ctx, nil, nil
	}
	md, _ := metadata.FromIncomingContext(ctx)
	source := g.options.SourceIP(ctx)
	apiKey, err := g.places.Find(fields(md), "")
	if err != nil {
		g.tell(ctx, method, verifierhttp.CodeOf(err), &verifier.Result{}, "", source)
		return ctx, nil, errUnauthenticated
	}
	scopes, own := g.options.Scopes[method]
	if !own {
		scopes = g.options.Scopes[service(method)]
	}
	r, err := g.verifier.Verify(ctx, apiKey, verifier.Check{Scopes: scopes, SourceIP: source, Source: g.options.Source})
	header, code := metadata.MD{}, r.Code
	switch verifierhttp.Status(&r, err) {
	case http.StatusOK:
		announced := http.Header{}
		verifierhttp.Announce(announced, r.State, r.Version, g.options.DeprecationLink)
		for name, values := range announced {
			header.Append(name, values...)
		}
		return context.WithValue(ctx, contextKey{}, r), header, nil
	case http.StatusForbidden:
		err = errDenied
	case http.StatusServiceUnavailable:
		err, code = errUnavailable, verifierhttp.CodeUnavailable
		header.Set("retry-after", strconv.FormatInt(max(1, int64((r.RetryAfter+time.Second-1)/time.Second)), 10))
	default:
		err = errUnauthenticated
	}
	g.tell(ctx, method, code, &r, apiKey, source)
	return ctx, header, err
}

// tell logs why a call did not pass.
func (g *Guard) tell(ctx context.Context, method string, code record.Code, r *verifier.Result, apiKey string, source netip.Addr) {
	g.log.Refused(ctx, "a call did not pass", string(code), r, apiKey, slog.String("method", method), source)
}
