// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// client has a key verified all the time, as an API server would.
type client struct {
	t       testing.TB
	version atomic.Int64 // that was accepted last
}

// verifyUntilEnd starts a client that sends what key returns, unless that is empty. The test
// fails if the client is refused even once.
func (m *mount) verifyUntilEnd(key func() string) *client {
	c := &client{t: m.t}
	runUntilEnd(m.t, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(25 * time.Millisecond) {
			apiKey := key()
			if apiKey == "" {
				continue
			}
			v, err := m.tryVerify(apiKey, "source", "eu-1")
			if err != nil || !v.Valid {
				m.t.Errorf("a client that behaves was refused: %s of version %d, %v", v.Code, v.Version, err)
				break
			}
			c.version.Store(int64(v.Version))
		}
		return ctx.Err()
	})
	return c
}

// startClient starts a client that uses the key "acme" as the documentation asks: it reads
// static-creds, uses the key until its ttl is over, and reads again.
func (m *mount) startClient() *client {
	var apiKey string
	var next time.Time
	return m.verifyUntilEnd(func() string {
		if time.Now().Before(next) {
			return apiKey
		}
		creds, err := m.send(http.MethodGet, m.path+"/static-creds/acme", nil)
		if err != nil || !creds.ok() {
			m.t.Errorf("static-creds: %v %v", creds, err)
			return ""
		}
		ttl, _ := creds.data["ttl"].(float64)
		next = time.Now().Add(time.Duration(ttl) * time.Second)
		apiKey, _ = creds.data["api_key"].(string)
		return apiKey
	})
}

// changesOverTo waits until the client is accepted with a version.
func (c *client) changesOverTo(version int, timeout time.Duration) {
	c.t.Helper()
	becomes(c.t, timeout, "the version of the client", int64(version), c.version.Load)
}
