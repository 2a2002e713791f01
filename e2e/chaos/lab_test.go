// SPDX-License-Identifier: MPL-2.0

package chaos

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

const (
	// soon is the time limit for what must happen.
	soon = 30 * time.Second
	// meanwhile is how long to wait for what must not happen.
	meanwhile = 100 * time.Millisecond
)

// lab has proxies, and servers that echo in place of the nodes.
type lab struct {
	t     *testing.T
	p     *proxies
	nodes []*echo
	out   *echo // a server outside the cluster, for connections of nodes
	where []string

	mu    sync.Mutex
	known sync.Cond
	who   map[string]int // the node that has dialed, by the address of its connection
}

// echo is a server that sends back what it gets. It keeps its address after stop.
type echo struct {
	addr string

	mu       sync.Mutex
	listener net.Listener
	conns    []net.Conn
	served   int
}

func newLab(t *testing.T) *lab {
	t.Helper()
	l := &lab{t: t, who: map[string]int{}}
	l.known.L = &l.mu
	p, err := startProxies(t, 3, func(conn net.Conn, _ []string) (int, error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for {
			if who, ok := l.who[conn.RemoteAddr().String()]; ok {
				return who, nil
			}
			l.known.Wait() // dial records it just after it has connected
		}
	})
	must(t, err)
	l.p = p
	for node := range 3 {
		api, cluster := startEcho(t, harness.FreeAddr(t)), startEcho(t, harness.FreeAddr(t))
		frontAPI, frontCluster := p.place(node).Front(&harness.Server{}, cluster.addr, api.addr)
		// The node listens at other ports now. The addresses of its fronts stay the same.
		if a, b := p.place(node).Front(&harness.Server{}, api.addr, cluster.addr); a != frontAPI || b != frontCluster {
			t.Fatal("a node has to be reached elsewhere than before")
		}
		l.nodes, l.where = append(l.nodes, api, cluster), append(l.where, frontAPI, frontCluster)
	}
	listener, addr, err := p.listen()
	must(t, err)
	l.out = &echo{}
	l.out.serve(listener)
	t.Cleanup(l.out.stop)
	l.where = append(l.where, addr)
	return l
}

// at returns the server behind a link of a node, and the address of its front. For
// outside it returns the server outside the cluster.
func (l *lab) at(node, link int) (behind *echo, front string) {
	if node == outside {
		return l.out, l.where[6]
	}
	return l.nodes[2*node+link], l.where[2*node+link]
}

// dial connects to a front as a node, or as a client if as is outside.
func (l *lab) dial(as, node, link int) *net.TCPConn {
	l.t.Helper()
	_, front := l.at(node, link)
	addr, err := net.ResolveTCPAddr("tcp4", front)
	must(l.t, err)
	conn, err := net.DialTCP("tcp4", nil, addr)
	must(l.t, err)
	l.mu.Lock()
	l.who[conn.LocalAddr().String()] = as
	l.mu.Unlock()
	l.known.Broadcast()
	l.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// talk dials, and checks that the connection passes data.
func (l *lab) talk(as, node, link int) *net.TCPConn {
	l.t.Helper()
	conn := l.dial(as, node, link)
	send(l.t, conn, "hello")
	get(l.t, conn, "hello")
	return conn
}

func startEcho(t testing.TB, addr string) *echo {
	t.Helper()
	l, err := net.Listen("tcp4", addr)
	must(t, err)
	e := &echo{}
	e.serve(l)
	t.Cleanup(e.stop)
	return e
}

func (e *echo) serve(l net.Listener) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.listener, e.addr = l, l.Addr().String()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			e.mu.Lock()
			e.conns = append(e.conns, conn)
			e.served++
			e.mu.Unlock()
			go func() {
				_, _ = io.Copy(conn, conn)
				_ = conn.Close()
			}()
		}
	}()
}

// stop closes the listener and all connections, as the end of a process does.
func (e *echo) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	_ = e.listener.Close()
	for _, conn := range e.conns {
		_ = conn.Close()
	}
	e.conns = nil
}

func (e *echo) connections() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.served
}

func send(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(conn, text)
	must(t, err)
}

// get fails the test unless it reads the text.
func get(t *testing.T, conn net.Conn, want string) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(soon))
	got := make([]byte, len(want))
	if n, err := io.ReadFull(conn, got); err != nil || string(got) != want {
		t.Fatalf("got %q and %v, want %q", got[:n], err, want)
	}
}

// silent fails the test if anything arrives, even the end of the connection.
func silent(t *testing.T, conn net.Conn) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(meanwhile))
	if n, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %d bytes and %v through what is cut", n, err)
	}
}

// ended fails the test unless the connection ends, with or without an error.
func ended(t *testing.T, conn net.Conn) {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(soon))
	if n, err := conn.Read(make([]byte, 1)); n != 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %d bytes and %v, want the end", n, err)
	}
}

// hangsUp fails the test unless a new connection to addr is closed at once.
func hangsUp(t *testing.T, addr string) {
	t.Helper()
	conn, err := net.Dial("tcp4", addr)
	if err != nil {
		return // it was closed before Dial returned
	}
	defer func() { _ = conn.Close() }()
	ended(t, conn)
}

// must fails the test on an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *lab) flows() int {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	return len(l.p.flows)
}

// hasFlows waits until there are so many flows.
func (l *lab) hasFlows(want int) {
	l.t.Helper()
	harness.Eventually(l.t, soon, time.Millisecond, func() error {
		if n := l.flows(); n != want {
			return fmt.Errorf("%d flows, want %d", n, want)
		}
		return nil
	})
}
