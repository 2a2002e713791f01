// SPDX-License-Identifier: MPL-2.0

// Package devserver runs the engine inside the calling process, in memory, behind Vault's HTTP
// API for one mount. It is for tests, demonstrations and first steps, and listens on
// 127.0.0.1 by default:
//
//	srv, err := devserver.Start(ctx, devserver.Options{Mount: "apikeys"})
//	if err != nil {
//		return err
//	}
//	defer srv.Close()
//	// Clients use srv.Addr as VAULT_ADDR and srv.Token as VAULT_TOKEN.
//
// Requests to the engine are answered as by Vault. A request that needs more of Vault, such as a
// lease, response wrapping, a policy or another mount, gets status 501.
package devserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/backend"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/loop"
)

// leaseTTL is Vault's default for the settings default_lease_ttl and max_lease_ttl.
const leaseTTL = 768 * time.Hour

// Options are the settings of a server. The zero value is valid.
type Options struct {
	// Mount is the path of the engine, apikeys by default.
	Mount string
	// Listen is the IP address of the server, 127.0.0.1 by default.
	Listen netip.Addr
	// Port is its port. If it is 0, the system chooses a free one.
	Port int
	// Logger gets the engine's log. Without one, nothing is logged.
	Logger hclog.Logger
}

// Server is a running engine.
type Server struct {
	Addr  string // such as http://127.0.0.1:8200
	Token string // the only token, which may do everything

	mount   string
	logger  hclog.Logger
	started time.Time
	engine  logical.Backend
	storage logical.Storage
	stop    context.CancelFunc
	stopped chan struct{}
}

// Start starts an empty engine, which runs until ctx ends or Close is called.
func Start(ctx context.Context, opts Options) (*Server, error) {
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	host := cmp.Or(opts.Listen, loopback)
	listener, err := net.Listen("tcp", net.JoinHostPort(host.String(), strconv.Itoa(opts.Port)))
	if err != nil {
		return nil, err
	}
	s, err := New(ctx, opts)
	if err != nil {
		_ = listener.Close()
		return nil, err
	}
	if host.IsUnspecified() { // clients cannot connect to that
		host = loopback
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	s.Addr, s.stopped = "http://"+net.JoinHostPort(host.String(), port), make(chan struct{})
	ctx, s.stop = context.WithCancel(ctx)
	web := &http.Server{Handler: s, ReadHeaderTimeout: time.Minute}
	go func() { _ = web.Serve(listener) }() // ends when web is closed
	go func() {
		defer close(s.stopped)
		s.tick(ctx)
		_ = web.Close()
		s.engine.Cleanup(context.WithoutCancel(ctx))
	}()
	return s, nil
}

// New starts an empty engine that has no address and no timer: its caller sends requests to
// ServeHTTP, and calls Tick. In a test of package testing/synctest, it follows that test's clock.
func New(ctx context.Context, opts Options) (*Server, error) {
	s := &Server{
		Token: "dev-" + rand.Text(), mount: cmp.Or(strings.Trim(opts.Mount, "/"), "apikeys"), logger: cmp.Or(opts.Logger, hclog.NewNullLogger()),
		started: time.Now(), storage: &logical.InmemStorage{},
	}
	if err := s.startEngine(ctx); err != nil {
		return nil, fmt.Errorf("start the engine: %w", err)
	}
	return s, nil
}

// ServeHTTP answers a request to Vault's HTTP API.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.serve(w, r) }

// Tick wakes the work of each minute, and does not wait for it.
func (s *Server) Tick(ctx context.Context) {
	req := logical.RollbackRequest("")
	req.Storage = s.storage
	_, _ = s.engine.HandleRequest(ctx, req) // the engine logs its errors
}

// Restart stops the engine of a server from New, and starts it again with what it has stored. No
// request may be under way.
func (s *Server) Restart(ctx context.Context) error {
	s.engine.Cleanup(ctx)
	return s.startEngine(ctx)
}

// Close stops the server, and deletes all that it knew.
func (s *Server) Close() {
	if s.stop == nil {
		s.engine.Cleanup(context.Background())
		return
	}
	s.stop()
	<-s.stopped
}

func (s *Server) startEngine(ctx context.Context) (err error) {
	s.engine, err = backend.Factory(ctx, &logical.BackendConfig{
		StorageView: s.storage, Logger: s.logger,
		System: logical.StaticSystemView{
			DefaultLeaseTTLVal: leaseTTL, MaxLeaseTTLVal: leaseTTL, PluginEnvironment: &logical.PluginEnvironment{VaultVersion: version},
		},
	})
	if err != nil {
		return err
	}
	return s.engine.Initialize(ctx, &logical.InitializationRequest{Storage: s.storage})
}

// tick calls the engine's periodic function once a minute, as Vault does, until ctx ends.
func (s *Server) tick(ctx context.Context) {
	loop.Every(ctx, time.Minute, nil, func() { s.Tick(ctx) })
}
