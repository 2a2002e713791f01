// SPDX-License-Identifier: MPL-2.0

// Package callerlimit limits how often each of many callers may do something.
package callerlimit

import (
	"net/netip"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/internal/lrucache"
)

// maxCallers bounds how many callers have a limit of their own. The one that was seen longest ago
// makes room.
const maxCallers = 4096

// Limits has a limit for each caller, all alike. It is safe for concurrent use.
type Limits struct {
	// Rate is how much a caller may use in a second, and Burst how much at once.
	Rate    rate.Limit
	Burst   int
	callers *lru.Cache[string, *rate.Limiter]
}

// networkBits is the size of the IPv6 network that a single customer of a provider has at least.
const networkBits = 64

// At names the caller at an address. All addresses of an IPv6 network are one caller, who could
// otherwise have a new limit for each request. The name is empty if the address is not known.
func At(addr netip.Addr) string {
	if addr = addr.Unmap().WithZone(""); addr.Is6() {
		network, _ := addr.Prefix(networkBits)
		return network.String()
	}
	if !addr.IsValid() {
		return ""
	}
	return addr.String()
}

// New returns limits that no caller has used yet.
func New(limit rate.Limit, burst int) *Limits {
	callers := lrucache.New[string, *rate.Limiter](maxCallers)
	return &Limits{Rate: limit, Burst: burst, callers: callers}
}

// Left reports whether a caller has not used up its limit at now.
func (l *Limits) Left(caller string, now time.Time) bool { return l.of(caller).TokensAt(now) >= 1 }

// Spend uses one of the limit of a caller, and reports whether that was left.
func (l *Limits) Spend(caller string, now time.Time) bool { return l.of(caller).AllowN(now, 1) }

// Overdraw uses one of the limit of a caller, even if none is left. The caller then waits longer.
func (l *Limits) Overdraw(caller string, now time.Time) { l.of(caller).ReserveN(now, 1) }

func (l *Limits) of(caller string) *rate.Limiter {
	if known, ok := l.callers.Get(caller); ok {
		return known
	}
	fresh := rate.NewLimiter(l.Rate, l.Burst)
	if former, raced, _ := l.callers.PeekOrAdd(caller, fresh); raced {
		return former
	}
	return fresh
}
