// SPDX-License-Identifier: MPL-2.0

package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/e2e/harness"
)

func TestWhatIsCutPassesWhenItIsMended(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	conn := l.talk(0, 1, toNodes)

	must(t, l.p.setLink(1, toNodes, false))
	send(t, conn, "during")
	silent(t, conn)
	later := l.dial(2, 1, toNodes)
	send(t, later, "later")
	silent(t, later)
	behind, _ := l.at(1, toNodes)
	if n := behind.connections(); n != 1 {
		t.Errorf("a node that is cut off has got %d connections, want the one from before", n)
	}

	must(t, l.p.setLink(1, toNodes, true))
	send(t, conn, " and after")
	get(t, conn, "during and after")
	get(t, later, "later")
}

func TestWhichWaysAreCut(t *testing.T) {
	t.Parallel()
	type route struct{ from, to, link int }
	routes := []route{
		{outside, 0, toClients}, {outside, 1, toClients}, {0, outside, toClients}, {1, outside, toClients},
		{0, 1, toNodes}, {1, 0, toNodes}, {0, 2, toNodes}, {2, 1, toNodes}, {0, 0, toNodes},
	}
	for _, test := range []struct {
		name string
		set  func(p *proxies, up bool) error
		cut  []route
	}{
		{"nothing", func(*proxies, bool) error { return nil }, nil},
		{"node 0 from clients", func(p *proxies, up bool) error { return p.setLink(0, toClients, up) }, []route{{outside, 0, toClients}, {0, outside, toClients}}},
		{"node 0 from nodes", func(p *proxies, up bool) error { return p.setLink(0, toNodes, up) }, []route{{0, 1, toNodes}, {1, 0, toNodes}, {0, 2, toNodes}}},
		{"nodes 0 and 1", func(p *proxies, up bool) error { return p.setPair(0, 1, up) }, []route{{0, 1, toNodes}, {1, 0, toNodes}}},
		{"nodes 1 and 0", func(p *proxies, up bool) error { return p.setPair(1, 0, up) }, []route{{0, 1, toNodes}, {1, 0, toNodes}}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			conns := map[route]net.Conn{}
			for _, r := range routes {
				conns[r] = l.talk(r.from, r.to, r.link)
			}
			must(t, test.set(l.p, false))
			for _, r := range routes {
				fresh := l.dial(r.from, r.to, r.link)
				send(t, conns[r], "2")
				send(t, fresh, "3")
				if slices.Contains(test.cut, r) {
					silent(t, conns[r])
					silent(t, fresh)
				} else {
					get(t, conns[r], "2")
					get(t, fresh, "3")
				}
			}
			must(t, test.set(l.p, true))
			for _, r := range routes {
				if slices.Contains(test.cut, r) {
					get(t, conns[r], "2")
				}
				send(t, conns[r], "4")
				get(t, conns[r], "4")
			}
		})
	}
}

func TestAFrontOutlivesWhatIsBehindIt(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	behind, front := l.at(1, toClients)
	conn := l.talk(outside, 1, toClients)
	behind.stop()
	ended(t, conn)
	must(t, conn.Close())
	hangsUp(t, front)
	l.hasFlows(0)

	startEcho(t, behind.addr)
	l.talk(outside, 1, toClients)
}

func TestAnEndThatGoesIsNotNoticedThroughACut(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	behind, _ := l.at(1, toNodes)
	stays, goes, resets := l.talk(0, 1, toNodes), l.talk(0, 1, toNodes), l.talk(0, 1, toNodes)
	must(t, l.p.setLink(0, toNodes, false))
	send(t, goes, "2")
	must(t, goes.Close())
	must(t, reset(resets))
	isNew := l.dial(0, 1, toNodes)
	send(t, isNew, "3")
	must(t, isNew.Close())
	behind.stop()
	silent(t, stays)
	silent(t, l.dial(0, 1, toNodes)) // nor does a new connection notice that nobody listens
	must(t, l.p.setLink(0, toNodes, true))
	ended(t, stays)
	must(t, stays.Close())
	l.hasFlows(0)
}

func TestWhoHalfClosesStillGetsTheAnswer(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	conn := l.dial(0, 1, toNodes)
	send(t, conn, "all")
	must(t, conn.CloseWrite())
	get(t, conn, "all")
	ended(t, conn)
	l.hasFlows(0)
}

// If the receiver does not read, the proxy holds little. A cut also stops waiting data,
// and none is lost or repeated.
func TestACutInterruptsWhatIsWaiting(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t, err)
	defer func() { _ = listener.Close() }()
	l.p.place(1).Front(&harness.Server{}, listener.Addr().String(), "")
	conn := l.dial(outside, 1, toClients)
	behind, err := listener.Accept()
	must(t, err)
	defer func() { _ = behind.Close() }()

	block := make([]byte, 1<<20)
	for i := range block {
		block[i] = byte(i * 7 >> 3)
	}
	sent := 0
	for sent < 256<<20 {
		_ = conn.SetWriteDeadline(time.Now().Add(20 * meanwhile))
		at := sent % len(block)
		n, err := conn.Write(block[at:])
		sent += n
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		must(t, err)
	}
	if sent >= 256<<20 {
		t.Fatalf("%d bytes are held that nobody reads", sent)
	}
	for range 3 {
		must(t, l.p.setLink(1, toClients, false))
		must(t, l.p.setLink(1, toClients, true))
	}
	must(t, l.p.setLink(1, toClients, false))
	must(t, conn.CloseWrite())

	// Only data that passed before the cut can be read. The rest comes when the cut is mended.
	got, buffer, mended := 0, make([]byte, 1<<16), false
	for {
		wait := meanwhile
		if mended {
			wait = soon
		}
		_ = behind.SetReadDeadline(time.Now().Add(wait))
		n, err := behind.Read(buffer)
		for rest := buffer[:n]; len(rest) > 0; {
			at := got % len(block)
			size := min(len(rest), len(block)-at)
			if !bytes.Equal(rest[:size], block[at:at+size]) {
				t.Fatalf("other bytes came than were sent, after %d of %d", got, sent)
			}
			got, rest = got+size, rest[size:]
		}
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded) && !mended:
			if got == sent {
				t.Fatal("all has passed through what is cut")
			}
			must(t, l.p.setLink(1, toClients, true))
			mended = true
		case errors.Is(err, io.EOF) && mended:
			if got != sent {
				t.Fatalf("%d bytes came of %d", got, sent)
			}
			return
		case err != nil:
			t.Fatalf("after %d bytes of %d: %v", got, sent, err)
		}
	}
}

func TestWhoIsUnknownIsHungUpOn(t *testing.T) {
	t.Parallel()
	p, err := startProxies(t, 1, func(net.Conn, []string) (int, error) { return 0, errUnknownOwner })
	must(t, err)
	behind := startEcho(t, harness.FreeAddr(t))
	client, nodes := p.place(0).Front(&harness.Server{}, behind.addr, behind.addr)
	hangsUp(t, nodes)
	conn, err := net.Dial("tcp4", client)
	must(t, err)
	defer func() { _ = conn.Close() }()
	send(t, conn, "a client")
	get(t, conn, "a client")
}

func TestProxiesLeaveNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	idle, cut := l.talk(0, 1, toNodes), l.talk(0, 2, toNodes)
	must(t, l.p.setLink(2, toNodes, false))
	send(t, cut, "2")
	waiting := l.dial(1, 2, toNodes)
	l.hasFlows(3)
	l.p.close() // returns when every goroutine has
	for _, conn := range []net.Conn{idle, cut, waiting} {
		ended(t, conn)
	}
	if n := l.flows(); n != 0 {
		t.Errorf("%d flows are left", n)
	}
	for _, addr := range l.where {
		if conn, err := net.Dial("tcp4", addr); err == nil {
			_ = conn.Close()
			t.Errorf("%s still listens", addr)
		}
	}
}

func TestOwner(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/self/net/tcp"); err != nil {
		t.Skipf("SKIP: no Linux: %v", err)
	}
	here, err := os.Getwd()
	must(t, err)
	l, err := listenLoopback()
	must(t, err)
	defer func() { _ = l.Close() }()
	near, err := net.Dial("tcp4", l.Addr().String())
	must(t, err)
	far, err := l.Accept()
	must(t, err)
	defer func() { _ = far.Close() }()
	if number, err := owner(far, []string{"", t.TempDir(), here}); err != nil || number != 2 {
		t.Errorf("the owner is %d and %v, want 2", number, err)
	}
	if _, err := owner(far, []string{"", t.TempDir()}); !errors.Is(err, errUnknownOwner) {
		t.Errorf("nobody that is known: %v", err)
	}
	must(t, near.Close())
	harness.Eventually(t, soon, time.Millisecond, func() error {
		if _, err := owner(far, []string{here}); !errors.Is(err, errEndGone) {
			return fmt.Errorf("an end that has gone: %w", err)
		}
		return nil
	})
}

func TestTheReportNamesTheNetwork(t *testing.T) {
	t.Parallel()
	if text := (&Report{Network: (&proxies{}).String()}).Markdown(); !strings.Contains(text, "Partitions were made with TCP proxies.") {
		t.Error(text)
	}
	if text := (&Report{}).Markdown(); strings.Contains(text, "Partitions") {
		t.Error(text)
	}
}
