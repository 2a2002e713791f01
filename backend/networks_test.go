// SPDX-License-Identifier: MPL-2.0

package backend

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/logical"
)

// networks returns the client networks of version 1 of a key from a source, and whether there
// were no others.
func (m *mount) networks(name, source string) (found []string, complete bool) {
	m.t.Helper()
	s := mapAt(m.t, m.read("usage/"+name), "versions", "1", "sources", source)
	for _, one := range list(m.t, s["networks"]) {
		found = append(found, fmt.Sprint(aMap(m.t, one)["network"]))
	}
	return found, s["networks_complete"] == true
}

func (m *mount) wantNetworks(name, source string, complete bool, want ...string) {
	m.t.Helper()
	if got, all := m.networks(name, source); !slices.Equal(got, want) || all != complete {
		m.t.Errorf("%s is used from %v at %s, complete %t; want %v, %t", name, got, source, all, want, complete)
	}
}

// TestUsageNamesTheNetworksOfClients checks the networks that verify and reports tell, through
// a restart.
func TestUsageNamesTheNetworksOfClients(t *testing.T) {
	t.Parallel()
	m, acme := mountWithAcme(t, nil)
	verify := func(token, address string) {
		m.write("verify", object{"api_key": token, "source": "eu", "source_ip": address})
		m.clock.Advance(time.Minute)
	}
	verify(acme, "203.0.113.7")
	verify(acme, "2001:db8:1:2::3")
	verify(acme, "::ffff:203.0.113.9")
	m.wantNetworks("acme", "eu", true, "203.0.113.0/24", "2001:db8:1::/48")
	m.flush()
	verify(acme, "198.51.100.1:8080")
	m = m.reopen()
	want := []string{"198.51.100.0/24", "203.0.113.0/24", "2001:db8:1::/48"}
	m.wantNetworks("acme", "eu", true, want...)
	verify(acme, "")
	m.wantNetworks("acme", "eu", false, want...)
	m.flush()
	m.pass(169 * time.Hour)
	verify(acme, "192.0.2.1")
	m.flush()
	m.wantNetworks("acme", "eu", true, "192.0.2.0/24")
	if stored := toJSON(m.read("usage/acme")); strings.Contains(stored, "192.0.2.1") {
		t.Errorf("the address of a client is in %s", stored)
	}

	m.key("other", nil)
	reports := m.reports()
	report := func(more object) object {
		entry := object{fieldKeyID: m.keyID("other"), fieldVersion: 1, "source": "us", "count": 2}
		return m.write("usage", reports(join2(entry, more)))
	}
	report(object{"networks": []any{"203.0.113.0/24", "2001:db8:2::/48"}, "networks_complete": true})
	m.wantNetworks("other", "us", true, "203.0.113.0/24", "2001:db8:2::/48")
	report(object{"count": 0, "networks": []any{"192.0.2.0/24"}, "networks_complete": true})
	m.wantNetworks("other", "us", true, "192.0.2.0/24", "203.0.113.0/24", "2001:db8:2::/48")
	for _, bad := range []any{"home", "203.0.0.0/16", "2001:db8::/32"} {
		wantMention(t, fmt.Sprint("networks=", bad), toJSON(report(object{"networks": []any{bad}})["errors"]), "networks must be in CIDR notation")
	}
	report(nil) // as older verifiers do
	m.wantNetworks("other", "us", false, "192.0.2.0/24", "203.0.113.0/24", "2001:db8:2::/48")
}

// TestClientNetworksCanBeOff checks that no part of an address is kept then, and that verifiers
// are told.
func TestClientNetworksCanBeOff(t *testing.T) {
	t.Parallel()
	m, acme := mountWithAcme(t, nil)
	told := func() any { return m.read("sync")["client_networks"] }
	wantEqual(t, "sync says", told(), "masked")
	m.refused(badStatus, logical.UpdateOperation, "config", object{"client_networks": "full"}, "client_networks must be masked or off")
	m.write("config", object{"client_networks": "off"})
	for range 2 {
		if got := told(); got != "off" || m.read("config")["client_networks"] != "off" {
			t.Errorf("sync says %v", got)
		}
		m.write("verify", object{"api_key": acme, "source": "eu", "source_ip": "203.0.113.7"})
		m.wantNetworks("acme", "eu", false)
		m = m.reopen()
	}
	m.selfRole(nil)
	held := m.key("held", nil)
	if a := m.held(rotateSelfPattern, held, "10.0.0.1", "203.0.113.7"); a.status != http.StatusOK {
		t.Fatalf("rotate-self answers %s", a)
	}
	if told := toJSON(m.read("history/held")); strings.Contains(told, "203.0.113") || !strings.Contains(told, "an unknown address") {
		t.Errorf("the history of an exchange is %s", told)
	}
	m.request(logical.PatchOperation, "config", object{"client_networks": nil})
	wantEqual(t, "after a reset, sync says", told(), "masked")
}

// TestAForgottenServerIsNamed checks that a rollover names the network of the only one of forty servers
// behind a gateway that still uses the old version.
func TestAForgottenServerIsNamed(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "48h"})
	use := func(token string, servers ...int) {
		for _, n := range servers {
			m.write("verify", object{"api_key": token, "source": "gateway", "source_ip": fmt.Sprintf("10.0.%d.7", n)})
		}
		m.clock.Advance(10 * time.Minute)
	}
	all := make([]int, 40)
	for i := range all {
		all[i] = i
	}
	use(v1, all...)
	v2 := m.rotate("acme", nil)
	m.clock.Advance(time.Minute)
	use(v1, all...)
	for range 12 {
		use(v2, append(slices.Clone(all[:17]), all[18:]...)...)
		use(v1, 17)
	}
	m.flush()
	m = m.reopen()
	laggards := list(t, m.read("rollovers/acme")["laggards"])
	if len(laggards) != 1 {
		t.Fatalf("the laggards are %v", laggards)
	}
	if got := toJSON(aMap(t, laggards[0])["networks"]); !strings.Contains(got, `"10.0.17.0/24"`) || strings.Count(got, "/24") != 1 {
		t.Errorf("the networks of the laggard are %s", got)
	}
}

// TestANetworkThatHasMovedIsNotNamed checks a client that used the old version at one gateway, and uses the new
// one at another.
func TestANetworkThatHasMovedIsNotNamed(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "48h"})
	use := func(token, source, address string) {
		m.write("verify", object{"api_key": token, "source": source, "source_ip": address})
		m.clock.Advance(time.Minute)
	}
	v2 := m.rotate("acme", nil)
	m.clock.Advance(time.Minute)
	use(v1, "us", "203.0.113.7")
	use(v1, "us", "198.51.100.7")
	use(v2, "eu", "203.0.113.7")
	m.clock.Advance(time.Hour)
	laggards := toJSON(m.read("rollovers/acme")["laggards"])
	if strings.Contains(laggards, "203.0.113.0/24") || !strings.Contains(laggards, "198.51.100.0/24") {
		t.Errorf("the laggards are %s", laggards)
	}
}

// TestANightlyJobIsNamed checks that a network which rarely uses the old version is named until the next night,
// although all other clients of the same gateway have moved. One that was left before they did is not.
func TestANightlyJobIsNamed(t *testing.T) {
	t.Parallel()
	m, v1 := mountWithAcme(t, object{"overlap_period": "240h"})
	use := func(token, address string) {
		m.write("verify", object{"api_key": token, "source": "gateway", "source_ip": address})
		m.clock.Advance(2 * time.Hour)
	}
	v2 := m.rotate("acme", nil)
	m.clock.Advance(time.Minute)
	use(v1, "198.51.100.7")
	use(v2, "203.0.113.7")
	use(v1, "192.0.2.7")
	for range 10 {
		use(v2, "203.0.113.7")
	}
	r := m.read("rollovers/acme")
	laggards := toJSON(r["laggards"])
	if !strings.Contains(laggards, "192.0.2.0/24") || strings.Count(laggards, "/24") != 1 || r["health"] != "on_track" || r["clients"] != "safe" {
		t.Errorf("the rollover is %s", toJSON(r))
	}
	use(v2, "203.0.113.7")
	use(v2, "203.0.113.7")
	wantEqual(t, "two days later, the laggards", len(list(t, m.read("rollovers/acme")["laggards"])), 0)
	m.clock.Advance(156 * time.Hour)
	use(v2, "203.0.113.7")
	use(v1, "192.0.2.7")
	for range 4 {
		use(v2, "203.0.113.7")
	}
	r = m.read("rollovers/acme")
	if r["health"] != "at_risk" || r["clients"] != "late" || !strings.Contains(toJSON(r["evidence"]), "0 of 1 sources have moved") {
		t.Errorf("late in the overlap, the rollover is %s", toJSON(r))
	}
}
