// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/githubleaks"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/cmd/apikeys/internal/handover"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/peeraddr"
	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

const (
	// maxMessage bounds a message of Envoy, which has the header of a request.
	maxMessage = 1 << 20
	// maxStreams bounds the requests of one Envoy at the same time.
	maxStreams = 4096
	// writeTimeout bounds the time from the end of a request's header to the end of the
	// answer, questions to Vault included.
	writeTimeout = 30 * time.Second
	// reportTimeout bounds the last report of use, however many parts it has.
	reportTimeout = 5 * time.Second
)

// server is a listener with the server that uses it, either http or grpc.
type server struct {
	settings Listener
	listener net.Listener
	http     *http.Server // nil for gRPC
	grpc     *grpc.Server
	health   *healthService // of grpc
}

// Run listens and serves until ctx ends, and then drains the gateway: readiness fails,
// requests are still accepted for DrainDelay, those under way are answered, and the
// remaining uses are reported. A signal on reload makes it read the configuration
// again; reload may be nil. Run calls ready once it listens on all addresses.
func (g *Gateway) Run(ctx context.Context, reload <-chan os.Signal, ready func()) error {
	servers, err := g.listen(ctx)
	if err != nil {
		return err
	}
	// What needs Vault runs until the drain is over and use is reported.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var running sync.WaitGroup
	running.Go(func() { g.report("the connection to Vault ended", g.client(background)) })
	running.Go(func() { g.report("the verifier ended", g.run(background)) })

	watched, stopWatching := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { g.watch(watched, reload) })

	var serving errgroup.Group
	failed := make(chan struct{}, len(servers))
	for _, s := range servers {
		serving.Go(func() error {
			err := s.serve()
			if err != nil {
				err = fmt.Errorf("listener %q on %s: %w", s.settings.Type, s.settings.Address, err)
				failed <- struct{}{}
			}
			return err
		})
	}
	for _, s := range servers {
		g.log.Info("listening", "type", s.settings.Type, "address", s.settings.Address)
	}
	tell(daemon.SdNotifyReady)
	if ready != nil {
		ready()
	}
	select {
	case <-ctx.Done():
	case <-failed:
	}
	stopWatching()
	watch.Wait()
	g.drain(servers)
	g.closeVerifier()
	stop()
	waitFor(&running, time.Second)
	return serving.Wait()
}

// closeVerifier closes the verifier, which reports the remaining uses.
func (g *Gateway) closeVerifier() {
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	if err := g.close(ctx); err != nil {
		g.log.Warn("the verifier did not stop cleanly; uses that it could not report are lost", "error", err)
	}
}

func (g *Gateway) report(what string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		g.log.Error(what, "error", err)
	}
}

// waitFor waits for group, but no longer than most.
func waitFor(group *sync.WaitGroup, most time.Duration) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		group.Wait()
	}()
	select {
	case <-done:
	case <-time.After(most):
	}
}

// watch reads the configuration again on signals and when a file has changed, until ctx
// ends.
func (g *Gateway) watch(ctx context.Context, reload <-chan os.Signal) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-reload:
			_ = g.Reload() // it logs its error
		case <-ticker.C:
			_ = g.reloadIfChanged()
		}
	}
}

// drain stops all listeners. Requests that are still under way after DrainTimeout are
// cut off.
func (g *Gateway) drain(servers []*server) {
	g.draining.Store(true)
	tell(daemon.SdNotifyStopping)
	g.log.Info("draining", "delay", g.static.DrainDelay.String(), "timeout", g.static.DrainTimeout.String())
	if g.static.DrainDelay > 0 {
		for _, s := range servers {
			if s.http != nil && s.settings.Type != ListenAdmin {
				s.http.SetKeepAlivesEnabled(false)
			}
		}
		<-time.After(g.static.DrainDelay)
	}
	deadline, cancel := context.WithTimeout(context.Background(), g.static.DrainTimeout)
	defer cancel()
	var group sync.WaitGroup
	for _, s := range servers {
		if s.settings.Type != ListenAdmin {
			group.Go(func() { s.shutdown(deadline, g.log) })
		}
	}
	group.Wait()
	// The admin listener closes last, so that probes and the last scrape are answered.
	for _, s := range servers {
		if s.settings.Type == ListenAdmin {
			_ = s.http.Close()
		}
	}
	g.log.Info("drained")
}

// listen listens on all addresses, or returns an error and listens on none.
func (g *Gateway) listen(ctx context.Context) ([]*server, error) {
	var servers []*server
	secured := 0
	for _, l := range g.static.Listeners {
		s := &server{settings: l}
		var config *tls.Config
		if l.CertFile != "" {
			config = g.serveTLS(secured)
			secured++
		}
		listener, err := listenOn(ctx, l)
		if err != nil {
			for _, s := range servers {
				_ = s.listener.Close()
			}
			return nil, fmt.Errorf("listener %q: %w", l.Type, err)
		}
		s.listener = netutil.LimitListener(listener, l.MaxConnections)
		if l.Type == ListenGRPC {
			s.health = &healthService{gateway: g, closed: make(chan struct{})}
			s.grpc = g.grpcServer(l, config, s.health)
		} else {
			s.http = g.httpServer(l, config)
		}
		servers = append(servers, s)
	}
	return servers, nil
}

// listenOn listens on the address of l: one of TCP, a Unix socket, or a socket that the
// service manager passes on. It replaces a Unix socket at which no program answers.
func listenOn(ctx context.Context, l Listener) (net.Listener, error) {
	if name, held := strings.CutPrefix(l.Address, systemdPrefix); held {
		return inherited(name)
	}
	var config net.ListenConfig
	path, unix := strings.CutPrefix(l.Address, unixPrefix)
	if !unix {
		return config.Listen(ctx, "tcp", l.Address)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == os.ModeSocket {
		dialer := net.Dialer{Timeout: time.Second}
		conn, err := dialer.DialContext(ctx, "unix", path)
		if err == nil {
			_ = conn.Close()
			return nil, fmt.Errorf("another process already listens at %s", path)
		}
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("replace an unused socket: %w", err)
		}
	}
	listener, err := config.Listen(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, l.SocketMode); err != nil {
		_ = listener.Close()
		return nil, err
	}
	return listener, nil
}

func (g *Gateway) httpServer(l Listener, config *tls.Config) *http.Server {
	s := &http.Server{
		Handler:   http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.answer(w, r, l.ProblemJSON) }),
		TLSConfig: config, MaxHeaderBytes: l.MaxHeaderBytes,
		ReadTimeout: l.ReadTimeout, IdleTimeout: l.IdleTimeout, WriteTimeout: writeTimeout,
		ErrorLog: slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
	}
	switch l.Type {
	case ListenAdmin:
		s.Handler = g.admin()
	case ListenHandover:
		s.Handler = handover.Handler(handover.Config{
			Public: l.PublicURL, Client: l.ClientURL, Provider: l.Provider, Contact: l.Contact, Example: l.ExampleURL,
			Places: func() verifierhttp.Places { return g.policy.Load().Places }, Vault: g.customers, Address: g.addressOf, Log: g.log,
		})
	case ListenLeaks:
		s.Handler = githubleaks.Handler(githubleaks.Config{
			Keys:     func() githubleaks.Keys { return g.policy.Load().publicKeys[l.PublicKeysFile] },
			MountsOf: g.vaults.leakMounts, Metrics: g.metrics.leaks, Log: g.log,
		})
	}
	return s
}

// addressOf returns the address of the client that has sent a request, or the zero Addr if that is
// not known.
func (g *Gateway) addressOf(r *http.Request) netip.Addr {
	return g.policy.Load().Proxies.client(peeraddr.Parse(r.RemoteAddr), r.Header[fieldFor])
}

func (g *Gateway) grpcServer(l Listener, config *tls.Config, health *healthService) *grpc.Server {
	options := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxConcurrentStreams(maxStreams), grpc.ConnectionTimeout(l.ReadTimeout),
		grpc.MaxHeaderListSize(uint32(l.MaxHeaderBytes)), //nolint:gosec // build bounds it to a megabyte
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: max(l.IdleTimeout, time.Minute)}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 10 * time.Second, PermitWithoutStream: true}),
	}
	if config != nil {
		options = append(options, grpc.Creds(credentials.NewTLS(config)))
	}
	s := grpc.NewServer(options...)
	authv3.RegisterAuthorizationServer(s, &extAuthz{gateway: g, asJSON: l.ProblemJSON})
	healthpb.RegisterHealthServer(s, health)
	return s
}

// serve serves until the server is shut down, and then returns nil.
func (s *server) serve() error {
	var err error
	switch {
	case s.grpc != nil:
		err = s.grpc.Serve(s.listener)
	case s.http.TLSConfig != nil:
		err = s.http.ServeTLS(s.listener, "", "")
	default:
		err = s.http.Serve(s.listener)
	}
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// shutdown accepts no more connections, and waits for the requests under way until ctx
// ends. Those that are left are cut off.
func (s *server) shutdown(ctx context.Context, log *slog.Logger) {
	if s.http != nil {
		if err := s.http.Shutdown(ctx); err != nil {
			log.Warn("requests were cut off", "address", s.settings.Address, "error", err)
			_ = s.http.Close()
		}
		return
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.health.close()
		s.grpc.GracefulStop()
	}()
	select {
	case <-stopped:
	case <-ctx.Done():
		log.Warn("requests were cut off", "address", s.settings.Address)
		s.grpc.Stop()
		<-stopped
	}
}
