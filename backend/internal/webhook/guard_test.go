// SPDX-License-Identifier: MPL-2.0

package webhook

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
)

// names is a Resolver that gives its answers one after the other, and repeats the last one.
type names struct {
	mu      sync.Mutex
	answers map[string][][]string
	asked   int
}

func (n *names) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asked++
	answers := n.answers[host]
	if len(answers) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	if len(answers) > 1 {
		n.answers[host] = answers[1:]
	}
	found := make([]netip.Addr, 0, len(answers[0]))
	for _, text := range answers[0] {
		found = append(found, netip.MustParseAddr(text))
	}
	return found, nil
}

// internet is a dialler that connects every address to the same server, and records the
// address.
type internet struct {
	mu      sync.Mutex
	to      string
	dialled []string
}

func (i *internet) dial(ctx context.Context, network, address string) (net.Conn, error) {
	i.mu.Lock()
	i.dialled = append(i.dialled, address)
	i.mu.Unlock()
	return new(net.Dialer).DialContext(ctx, network, i.to)
}

func (i *internet) addresses() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return append([]string(nil), i.dialled...)
}

// secured returns a rig with made-up names and addresses, and a receiver with a certificate
// for example.com.
func secured(t *testing.T, answers map[string][][]string, configure func(*tls.Config)) (*rig, *receiver, *internet) {
	t.Helper()
	net := &internet{}
	roots := x509.NewCertPool()
	r := newRig(t, func(o *Options) {
		o.Resolver, o.Dial, o.RootCAs = &names{answers: answers}, net.dial, roots
	})
	rc := newHandler(r.clock, nil)
	rc.Server = httptest.NewUnstartedServer(rc)
	rc.Config.ErrorLog = log.New(io.Discard, "", 0)
	rc.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if configure != nil {
		configure(rc.TLS)
	}
	rc.StartTLS()
	t.Cleanup(rc.Close)
	roots.AddCert(rc.Certificate())
	net.to = rc.Listener.Addr().String()
	return r, rc, net
}

func public443(h *Hook) { h.URL, h.AllowPrivate = "https://example.com/in", false }

func TestTheAddressThatWasJudgedIsDialled(t *testing.T) {
	t.Parallel()
	r, rc, net := secured(t, map[string][][]string{"example.com": {{"93.184.216.34"}, {"169.254.169.254"}}}, nil)
	r.hook("ops", "", public443)
	if a := r.try("ops"); !a.Delivered() {
		t.Fatalf("first: %+v", a)
	}
	if got := net.addresses(); len(got) != 1 || got[0] != "93.184.216.34:443" {
		t.Errorf("dialled %v", got)
	}
	// A connection to a checked address may be used again. For a new one, the address is
	// checked again.
	r.sender.close()
	if a := r.try("ops"); a.Failure != FailureAddress || a.Status != 0 {
		t.Errorf("when the name leads elsewhere: %+v", a)
	}
	if got := net.addresses(); len(got) != 1 || len(rc.requests()) != 1 {
		t.Errorf("dialled %v, %d requests", got, len(rc.requests()))
	}
}

func TestPrivateAddressesAreNotDialled(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1", "10.0.0.1", "169.254.169.254", "::1", "::ffff:127.0.0.1", "64:ff9b::7f00:1", "2002:7f00:1::", "fd00:ec2::254", "0.0.0.0", "100.64.1.1"} {
		r, rc, net := secured(t, map[string][][]string{"example.com": {{address}}}, nil)
		r.hook("ops", "", public443)
		if a := r.try("ops"); a.Failure != FailureAddress {
			t.Errorf("%s: %+v", address, a)
		}
		if len(net.addresses()) != 0 || len(rc.requests()) != 0 {
			t.Errorf("%s was dialled", address)
		}
	}
	// If a name has both private and public addresses, only the public ones are used.
	r, _, net := secured(t, map[string][][]string{"example.com": {{"10.0.0.1", "93.184.216.34", "::1"}}}, nil)
	r.hook("ops", "", public443)
	if a := r.try("ops"); !a.Delivered() || len(net.addresses()) != 1 || net.addresses()[0] != "93.184.216.34:443" {
		t.Errorf("both kinds: %+v, dialled %v", a, net.addresses())
	}
	// An older release, or a webhook with allow_private, may have stored such an address.
	r, _, net = secured(t, nil, nil)
	r.hook("ops", "https://127.0.0.1/")
	r.queue("ops").edit(func(h *Hook) { h.AllowPrivate = false })
	if a := r.try("ops"); a.Failure != FailureAddress || len(net.addresses()) != 0 {
		t.Errorf("a literal address: %+v", a)
	}
}

// TestTheDiallerRefusesPrivateAddressesItself checks that the dialler also checks the
// address to which the kernel connects.
func TestTheDiallerRefusesPrivateAddressesItself(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(nil)
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	g := newGuard(nil, nil, false)
	if conn, err := g.dial(t.Context(), "tcp", address); !errors.Is(err, errAddress) {
		t.Errorf("%v, %v", conn, err)
	}
	conn, err := newGuard(nil, nil, true).DialContext(t.Context(), "tcp", address)
	must(t, err)
	_ = conn.Close()
}

// TestConnectionsAreNotSharedAcrossTheGuard checks that a webhook that may not reach
// private addresses does not use the open connection of one that may.
func TestConnectionsAreNotSharedAcrossTheGuard(t *testing.T) {
	t.Parallel()
	r, rc, _ := secured(t, map[string][][]string{"example.com": {{"10.0.0.1"}}}, nil)
	r.hook("inside", "https://example.com/in")
	r.hook("outside", "", public443)
	if a := r.try("inside"); !a.Delivered() {
		t.Fatalf("%+v", a)
	}
	if a := r.try("outside"); a.Failure != FailureAddress || len(rc.requests()) != 1 {
		t.Errorf("%+v", a)
	}
}

func TestNamesAndTLS(t *testing.T) {
	t.Parallel()
	known := map[string][][]string{"example.com": {{"93.184.216.34"}}, "other.example": {{"93.184.216.34"}}}
	r, rc, _ := secured(t, known, func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS10, tls.VersionTLS11 })
	r.hook("ops", "", public443)
	if a := r.try("ops"); a.Failure != FailureTLS || len(rc.requests()) != 0 {
		t.Errorf("TLS 1.1: %+v", a)
	}
	r, _, _ = secured(t, known, nil)
	r.hook("ops", "https://unknown.example/", func(h *Hook) { h.AllowPrivate = false })
	equal(t, "an unknown name: %q", r.try("ops").Failure, FailureDNS)
	r.hook("ops", "https://other.example/", func(h *Hook) { h.AllowPrivate = false })
	equal(t, "a certificate of another name: %q", r.try("ops").Failure, FailureTLS)
	r, _, _ = secured(t, known, nil)
	r.hook("ops", "http://example.com/")
	if a := r.try("ops"); a.Delivered() || a.Status != 400 {
		t.Errorf("plain HTTP to a TLS server: %+v", a)
	}
	r, _, net := secured(t, known, nil)
	plain := newReceiver(t, r.clock, nil)
	net.to = plain.Listener.Addr().String()
	r.hook("ops", "", public443)
	equal(t, "TLS to a plain server: %q", r.try("ops").Failure, FailureTLS)
}

func TestProxiesOfTheEnvironmentAreIgnored(t *testing.T) {
	asked := make(chan struct{}, 10)
	proxy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked <- struct{}{} }))
	t.Cleanup(proxy.Close)
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "")
	net := &internet{}
	r := newRig(t, func(o *Options) {
		o.Resolver, o.Dial = &names{answers: map[string][][]string{"example.com": {{"93.184.216.34"}}}}, net.dial
	})
	rc := newReceiver(t, r.clock, nil)
	net.to = rc.Listener.Addr().String()
	r.hook("ops", "http://example.com/")
	if a := r.try("ops"); !a.Delivered() || len(asked) != 0 || len(rc.requests()) != 1 {
		t.Errorf("%+v, %d at the proxy", a, len(asked))
	}
}
