// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestNetworksOfRefusedUsesAreKeptApart checks that they tell an attacker from the client, survive a restart,
// never displace those of accepted uses, and end as those do.
func TestNetworksOfRefusedUsesAreKeptApart(t *testing.T) {
	t.Parallel()
	m, acme := mountWithAcme(t, nil)
	verify := func(address string) {
		m.clock.Advance(time.Minute)
		m.write("verify", object{"api_key": acme, "source": "eu", "source_ip": address})
	}
	reports := m.reports()
	report := func(more object) {
		m.clock.Advance(time.Minute)
		entry := object{fieldKeyID: m.keyID("acme"), fieldVersion: 1, "source": "eu", "refused": 1, "code": "COMPROMISED"}
		m.write("usage", without(reports(join2(entry, more)), "reported_through"))
	}
	refusedFrom := func(complete bool, want ...string) {
		t.Helper()
		s := mapAt(t, m.read("usage/acme"), "versions", "1", "sources", "eu")
		var got []string
		if s["refused_networks"] != nil {
			for _, one := range list(t, s["refused_networks"]) {
				got = append(got, text(t, aMap(t, one)["network"]))
			}
		}
		if !slices.Equal(got, want) || (s["refused_networks_complete"] == true) != complete {
			t.Errorf("refused from %v, complete %v; want %v, %t", got, s["refused_networks_complete"], want, complete)
		}
	}
	verify("203.0.113.7")
	m.write("incidents/leak", object{"tokens": acme, "mode": "replace"})
	m.engineTick()
	verify("192.0.2.1")
	report(object{"refused_networks": "198.51.100.0/24", "networks_complete": true})
	m.engineTick()
	m.flush()
	m = m.reopen()
	refusedFrom(true, "198.51.100.0/24", "192.0.2.0/24")
	wantMention(t, "the incident says", evidenceOfItem(t, m.read("incidents/leak"), "quiet"), "from eu, by a client in 198.51.100.0/24;")
	report(object{"networks_complete": true}) // as released verifiers do
	refusedFrom(false, "198.51.100.0/24", "192.0.2.0/24")

	var last []string
	for i := range 70 {
		verify(fmt.Sprintf("10.0.%d.1", i))
		last = slices.Insert(last, 0, fmt.Sprintf("10.0.%d.0/24", i))
	}
	m.flush()
	refusedFrom(false, last[:8]...)
	m.wantNetworks("acme", "eu", true, "203.0.113.0/24")

	m.write("config", object{"client_networks": "off"})
	m.pass(169 * time.Hour)
	report(object{"refused_networks": "198.51.100.0/24", "networks_complete": true})
	verify("192.0.2.1")
	m.flush()
	refusedFrom(false)
}
