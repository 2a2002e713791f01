// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

func (p *proxied) announces() {
	first := p.m.key("announces", "partner", "scopes", "orders:read")
	second := p.m.rotate("announces")
	got := p.get("/v1/orders", withKey(second))
	p.expect("the new version", got, http.StatusOK)
	if got.fields.Get("Deprecation") != "" {
		p.t.Errorf("the new version was announced: %v", got.fields)
	}
	becomes(p.t, 10*time.Second, "whether the old version is announced", true, func() bool {
		got = p.get("/v1/orders", withKey(first))
		return got.fields.Get("Deprecation") != ""
	})
	p.expect("the old version", got, http.StatusOK)
	var unix int64
	if _, err := fmt.Sscanf(got.fields.Get("Deprecation"), "@%d", &unix); err != nil || time.Since(time.Unix(unix, 0)).Abs() > time.Minute {
		p.t.Errorf("Deprecation: %s", got.fields.Get("Deprecation"))
	}
	ends := p.m.info("announces").Versions[1].OverlapEnds
	if sunset, err := http.ParseTime(got.fields.Get("Sunset")); err != nil || sunset.Sub(ends).Abs() > time.Second {
		p.t.Errorf("Sunset: %s, want %s", got.fields.Get("Sunset"), ends)
	}
	if got.fields.Get("X-Key-Ends") != got.fields.Get("Sunset") {
		p.t.Errorf("X-Key-Ends: %s, want %s", got.fields.Get("X-Key-Ends"), got.fields.Get("Sunset"))
	}
	if link := got.fields.Get("Link"); link != `<https://example.com/docs/rotating-keys>; rel="deprecation"` {
		p.t.Errorf("Link: %s", link)
	}
	if got.seen != nil {
		for name := range got.seen.Fields {
			if strings.Contains(name, "Deprecation") || strings.Contains(name, "Sunset") || strings.HasPrefix(name, "X-Apikeys") {
				p.t.Errorf("the upstream saw %s", name)
			}
		}
	}
}

// rotates has clients send requests without a pause while their key rotates. They
// change to each new version within the overlap, and none may be refused.
func (p *proxied) rotates() {
	var current atomic.Pointer[string]
	first := p.m.key("rotates", "partner", "scopes", "orders:read")
	current.Store(&first)
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()
	var clients sync.WaitGroup
	var sent, failed atomic.Int64
	for range 4 {
		clients.Go(func() {
			for ctx.Err() == nil {
				got, err := p.try(http.MethodGet, "/v1/orders", "", withKey(*current.Load()))
				sent.Add(1)
				if err != nil || got.status != http.StatusOK {
					failed.Add(1)
					p.t.Errorf("a client that behaves: %d, %v", got.status, err)
					return
				}
			}
		})
	}
	for range 4 {
		p.sendMore(&sent, 50)
		fresh := p.m.rotate("rotates", "force", true)
		p.sendMore(&sent, 50) // with the old version
		current.Store(&fresh)
	}
	p.sendMore(&sent, 50)
	cancel()
	clients.Wait()
	p.t.Logf("%s: %d requests through 4 rotations, %d failed", p.name, sent.Load(), failed.Load())
}

func (p *proxied) sendMore(sent *atomic.Int64, n int64) {
	until := sent.Load() + n
	eventually(p.t, 60*time.Second, func() error {
		if got := sent.Load(); got < until && !p.t.Failed() {
			return fmt.Errorf("%d requests sent, not %d", got, until)
		}
		return nil
	})
}

// revokeBound is how long a revoked key may still pass: the 1.25 s that the feed may
// take, and 2 s for a busy machine.
const revokeBound = 1250*time.Millisecond + 2*time.Second

func (p *proxied) revokes() {
	apiKey := p.m.key("revokes", "partner", "scopes", "orders:read")
	p.expect("before the revocation", p.get("/v1/orders", withKey(apiKey)), http.StatusOK)
	p.m.write("revoke/revokes", fields("version", 1, "force", true))
	revoked := time.Now()
	for {
		began := time.Now()
		got := p.get("/v1/orders", withKey(apiKey))
		if got.status == http.StatusUnauthorized {
			break
		}
		if after := began.Sub(revoked); after > revokeBound+p.keeps {
			p.t.Fatalf("a revoked key passes after %s: %d", after, got.status)
		}
	}
	p.t.Logf("%s: refused %s after the revocation", p.name, time.Since(revoked).Round(time.Millisecond))
}
