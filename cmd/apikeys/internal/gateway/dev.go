// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"net"
	"net/netip"
	"slices"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/vaultclient"
)

// Dev has the settings by which `apikeys dev` overrides a configuration, which may be that of production.
type Dev struct {
	// Engine replaces all Vaults. No cache file is read or written.
	Engine vaultclient.Config
	// Listen, unless it is the zero Addr, replaces the hosts of all TCP listeners, and every sender is then
	// trusted: in a container, requests come from the address of a bridge.
	Listen netip.Addr
}

// NewDev is New for `apikeys dev`.
func NewDev(paths []string, logs *Logs, dev Dev) (*Gateway, error) { return open(paths, logs, &dev) }

// apply changes c, unless d is nil.
func (d *Dev) apply(c *Config) {
	if d == nil {
		return
	}
	only := Vault{Client: d.Engine, Verifier: c.Static.Vaults[0].Verifier}
	only.Verifier.CacheFile = ""
	c.Static.Vaults, c.Static.DrainDelay = []Vault{only}, 0
	if !d.Listen.IsValid() {
		return
	}
	c.Policy.Proxies = proxies{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	for i, l := range c.Static.Listeners {
		if host, port, err := net.SplitHostPort(l.Address); err == nil && host+":" != unixPrefix && host+":" != systemdPrefix {
			c.Static.Listeners[i].Address = net.JoinHostPort(d.Listen.String(), port)
		}
	}
}

// Listeners returns the addresses at which the gateway answers.
func (g *Gateway) Listeners() []Listener { return slices.Clone(g.static.Listeners) }

// Uses returns the scopes that the routes need, and the names of the metadata that the API gets.
func (g *Gateway) Uses() (scopes, metadata []string) {
	p := g.policy.Load()
	for _, route := range p.Routes {
		scopes = append(scopes, route.Scopes...)
	}
	return scopes, slices.Clone(p.identity.metadata)
}
