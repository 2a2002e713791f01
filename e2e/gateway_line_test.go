// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// line is a TCP proxy to Vault. Its connections can be cut, held up, slowed down, and
// led to another node.
type line struct {
	addr  string
	mu    sync.Mutex
	to    string
	cut   bool
	taken int           // connections so far
	delay time.Duration // before an answer of Vault is passed on
	hold  chan struct{}
	open  map[net.Conn]bool
	// refused is when it refused the first connection since this was 0, in Unix nanoseconds.
	refused atomic.Int64
}

func newLine(t testing.TB, to string) *line {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	l := &line{addr: listener.Addr().String(), to: to, open: map[net.Conn]bool{}}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go l.serve(conn)
		}
	}()
	t.Cleanup(func() {
		_ = listener.Close()
		l.release()
		l.setCut(true)
	})
	return l
}

func (l *line) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	l.mu.Lock()
	l.taken++
	to, cut := l.to, l.cut
	l.mu.Unlock()
	if cut { // another program may have the port of a server that has ended
		l.refused.CompareAndSwap(0, time.Now().UnixNano())
		return
	}
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()
	l.mu.Lock()
	if l.cut {
		l.mu.Unlock()
		return
	}
	l.open[conn], l.open[server] = true, true
	l.mu.Unlock()
	done := make(chan struct{}, 2)
	go func() { l.copy(server, conn, false); done <- struct{}{} }()
	go func() { l.copy(conn, server, true); done <- struct{}{} }()
	<-done
	l.mu.Lock()
	delete(l.open, conn)
	delete(l.open, server)
	l.mu.Unlock()
}

// copy passes data from one connection to the other, and waits while the line is held up.
func (l *line) copy(to, from net.Conn, answers bool) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		l.mu.Lock()
		hold, delay := l.hold, l.delay
		l.mu.Unlock()
		if answers {
			time.Sleep(delay)
		}
		if hold != nil {
			<-hold
		}
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

func (l *line) setCut(cut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut = cut
	if cut {
		for conn := range l.open {
			_ = conn.Close()
		}
	}
}

func (l *line) slow(delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delay = delay
}

// leadTo leads new connections to another address.
func (l *line) leadTo(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.to = addr
}

func (l *line) holdUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hold = make(chan struct{})
}

func (l *line) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hold != nil {
		close(l.hold)
		l.hold = nil
	}
}
