// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"bufio"
	"crypto/sha1" //nolint:gosec // RFC 6455 requires it
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"time"
)

const (
	socketPath = "/v1/orders/socket"
	streamPath = "/v1/orders/stream"
	// uploadSize is more than proxies accept or keep in memory if nobody tells them to.
	uploadSize = 5 << 20
)

// socket is a WebSocket endpoint that returns each line it gets. It does not split
// the data into frames, because no proxy here reads them.
func socket(w http.ResponseWriter, r *http.Request) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") || !strings.EqualFold(r.Header.Get("Connection"), "upgrade") {
		http.Error(w, "not a WebSocket handshake", http.StatusUpgradeRequired)
		return
	}
	conn, data, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer func() { _ = conn.Close() }()
	_, _ = fmt.Fprintf(data, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: %s\r\n\r\n",
		socketAccept(r.Header.Get("Sec-WebSocket-Key")))
	for {
		if err := data.Flush(); err != nil {
			return
		}
		line, err := data.ReadString('\n')
		if err != nil {
			return
		}
		_, _ = data.WriteString(line)
	}
}

func socketAccept(key string) string {
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")) //nolint:gosec // RFC 6455 requires it
	return base64.StdEncoding.EncodeToString(sum[:])
}

// openSocket sends a handshake through the proxy, and returns the connection if the API accepted it.
func (p *proxied) openSocket(apiKey string) (status int, conn io.ReadWriteCloser) {
	p.t.Helper()
	const key = "dGhlIHNhbXBsZSBub25jZQ=="
	r, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, p.url+socketPath, http.NoBody)
	must(p.t, err)
	r.Header = withKey(apiKey, "Connection", "keep-alive, Upgrade", "Upgrade", "websocket", "Sec-Websocket-Version", "13", "Sec-Websocket-Key", key)
	// http.Client with a timeout would return a body that cannot be written to.
	answer, err := p.client.Transport.RoundTrip(r)
	if err != nil {
		p.t.Fatalf("a WebSocket handshake: %v", err)
	}
	conn, ok := answer.Body.(io.ReadWriteCloser)
	if answer.StatusCode != http.StatusSwitchingProtocols {
		_ = answer.Body.Close()
		return answer.StatusCode, nil
	}
	if got := answer.Header.Get("Sec-Websocket-Accept"); !ok || got != socketAccept(key) {
		p.t.Fatalf("a WebSocket handshake is answered with Sec-WebSocket-Accept: %q", got)
	}
	p.t.Cleanup(func() { _ = conn.Close() })
	return answer.StatusCode, conn
}

// echoes returns nil if the API answers on an open WebSocket.
func echoes(conn io.ReadWriter) error {
	if _, err := io.WriteString(conn, "hello\n"); err != nil {
		return err
	}
	got := make([]byte, len("hello\n"))
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != "hello\n" {
		return fmt.Errorf("%q, %w", got, err)
	}
	return nil
}

// streamsAndUploads sends a large upload, opens a WebSocket, and reads an answer of which
// the API sends each part only after the client has the one before.
func (p *proxied) streamsAndUploads() {
	p.t.Helper()
	apiKey := p.m.key("streams", "partner", "scopes", "orders:read,orders:write")
	upload := strings.Repeat("0123456789abcdef", uploadSize/16)
	got := p.send(http.MethodPost, "/v1/orders", upload, withKey(apiKey))
	p.expect("an upload", got, http.StatusOK)
	if got.seen != nil && got.seen.Body != upload {
		p.t.Errorf("%d bytes of an upload arrived, want %d", len(got.seen.Body), len(upload))
	}
	if got, err := p.try(http.MethodPost, "/v1/orders", upload, withKey("wrong")); err == nil { // or the proxy closed the connection
		p.expect("an upload with a wrong key", got, http.StatusUnauthorized)
	}

	if status, _ := p.openSocket("wrong"); status != http.StatusUnauthorized {
		p.t.Errorf("a WebSocket with a wrong key is answered %d", status)
	}
	if status, conn := p.openSocket(apiKey); status != http.StatusSwitchingProtocols {
		p.t.Errorf("a WebSocket handshake is answered %d", status)
	} else if err := echoes(conn); err != nil {
		p.t.Errorf("a WebSocket: %v", err)
	}
	// Another protocol would carry requests past the check.
	h2c := p.get("/v1/orders", withKey(apiKey, "Connection", "Upgrade, HTTP2-Settings", "Upgrade", "h2c", "Http2-Settings", "AAMAAABkAAQAAP__"))
	p.expect("a change to HTTP/2", h2c, http.StatusOK)
	if h2c.seen != nil && h2c.seen.Fields.Get("Upgrade") != "" {
		p.t.Errorf("the upstream was asked for Upgrade: %s", h2c.seen.Fields.Get("Upgrade"))
	}

	r, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, p.url+streamPath, http.NoBody)
	must(p.t, err)
	r.Header = withKey(apiKey)
	answer, err := p.client.Do(r) // its time is limited
	if err != nil {
		p.t.Fatalf("a streamed answer: %v", err)
	}
	defer func() { _ = answer.Body.Close() }()
	lines := bufio.NewReader(answer.Body)
	for i := range 3 {
		line, err := lines.ReadString('\n')
		if err != nil || line != fmt.Sprintf("data: %d\n", i) {
			p.t.Fatalf("part %d of a streamed answer: %q, %v", i, line, err)
		}
		p.api.next <- true
	}
}

// stream sends an event for each request to go on.
func (u *upstream) stream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for i := range 3 {
		_, _ = fmt.Fprintf(w, "data: %d\n", i)
		if err := http.NewResponseController(w).Flush(); err != nil {
			return
		}
		select {
		case <-u.next:
		case <-r.Context().Done():
			return
		}
	}
}

// outlivesItsKey checks what the docs say of connections that were opened before a
// revocation: they stay open, a new one is refused, and a restart of the proxy ends them.
func (p *proxied) outlivesItsKey() {
	p.t.Helper()
	p.start() // withoutVault has ended the gateway
	apiKey := p.m.key("connected", "partner", "scopes", "orders:read")
	_, conn := p.openSocket(apiKey)
	if conn == nil {
		p.t.Fatal("no WebSocket opens")
	}
	p.m.write("revoke/connected", fields("all", true, "force", true))
	becomes(p.t, 10*time.Second, "the status of a WebSocket with a revoked key", http.StatusUnauthorized, func() int {
		status, _ := p.openSocket(apiKey)
		return status
	})
	if err := echoes(conn); err != nil {
		p.t.Errorf("the docs say that a revocation does not close an open connection: %v", err)
	}
	p.proxy.Signal(p.t, syscall.SIGTERM)
	p.proxy.Wait(p.t, 15*time.Second)
	if err := echoes(conn); err == nil {
		p.t.Error("a WebSocket with a revoked key outlives its proxy")
	}
}
